//! Writes a row as Avro's bytes.

use super::{Avro, Field, Logical, Record, Shape, Type, TypeId};
use crate::budget::Budget;
use crate::input::{Items, write_count, write_zigzag};
use crate::limits::{DEPTH_MAX, JSON_BYTES_MAX};
use crate::mismatch::Mismatch;
use crate::numbers::{BigInteger, Decimal, float, integer, out_of_range, reads_back};
use crate::row::{Cell, Member, QuotedNumbers, RowRules, given_twice};

/// A refusal is cut before it has named so many branches.
const NAMED_BRANCHES_MAX: usize = 128;

struct Writer<'a> {
    avro: &'a Avro,
    bytes: &'a mut Vec<u8>,
    items: Items,
    budget: &'a Budget,
    loss: Loss,
}

/// How much of a row its bytes lack. A union takes the branch with the least.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Loss {
    dropped_fields: usize,
    rounded_floats: usize,
    rounded_doubles: usize,
    /// Dates of JSON that are not spelled as in RFC 3339. A string would keep them as they are.
    respelled_dates: usize,
}

/// A branch of a union that takes a value only in part.
struct LossyFit {
    loss: Loss,
    bytes: Vec<u8>,
    /// Whether another branch drops as many fields and is no worse.
    is_doubtful: bool,
}

/// Where a value comes from.
#[derive(Clone, Copy, Default)]
struct Source {
    rules: RowRules,
    /// Whether it is a default of the schema. Those have bytes as Latin-1, and no logical types.
    is_default: bool,
    /// Whether a union above it has several branches to choose from. Only then is rounding worth finding.
    has_choice: bool,
    depth: usize,
}

impl Source {
    fn deeper(self) -> Self {
        Self { depth: self.depth + 1, ..self }
    }
}

impl Avro {
    pub(crate) fn takes_member(&self, name: &str) -> bool {
        if let Shape::Record(record) = &self.types[self.root].shape {
            record.positions.contains_key(name)
        } else {
            true
        }
    }

    pub(crate) fn encode(
        &self,
        row: &Cell<'_>,
        rules: RowRules,
        budget: &Budget,
        bytes: &mut Vec<u8>,
    ) -> Result<(), Mismatch> {
        let mut writer = Writer { avro: self, bytes, items: Items::default(), budget, loss: Loss::default() };
        let written = writer.any(self.root, row, Source { rules, ..Source::default() });
        // A union or a default may have given another reason for the failure.
        budget.check()?;
        written
    }
}

impl Writer<'_> {
    fn any(&mut self, id: TypeId, cell: &Cell<'_>, source: Source) -> Result<(), Mismatch> {
        self.items.count(source.depth)?;
        self.budget.spend(reading_steps(cell, source.rules))?;
        if self.bytes.len() > JSON_BYTES_MAX {
            return Err(Mismatch::new("with its defaults the value is too large"));
        }

        let own = &self.avro.types[id];
        match (&own.shape, cell) {
            (Shape::Union(branches), _) => self.union(branches, cell, source),
            (Shape::Record(record), Cell::Object(members)) => self.record(record, members, source.deeper()),
            (Shape::Record(_), _)
                if own.logical == Some(Logical::DecimalWithScale) && source.rules.embedded(cell).is_none() =>
            {
                let Decimal { unscaled, scale } = Decimal::parse(&source.rules.digits(cell, QuotedNumbers::Accepted)?)?;
                write_zigzag(scale.into(), self.bytes);
                self.counted(&unscaled.to_bytes());
                Ok(())
            }
            (Shape::Array(item), Cell::List(cells)) => self.block(cells, |writer, index, cell| {
                writer.any(*item, cell, source.deeper()).map_err(|mismatch| mismatch.within(index))
            }),
            (Shape::Map(value), Cell::Object(members)) => self.block(members, |writer, _, Member { name, cell }| {
                writer.counted(name.as_bytes());
                writer.any(*value, cell, source.deeper()).map_err(|mismatch| mismatch.within(name))
            }),
            (Shape::Record(_) | Shape::Array(_) | Shape::Map(_), _) => match source.rules.embedded(cell) {
                Some(inner) => self.any(id, &inner, Source { rules: source.rules.of_embedded(), ..source }),
                None => Err(cell.is_not(if matches!(own.shape, Shape::Array(_)) { "an array" } else { "an object" })),
            },
            _ => self.scalar(own, cell, source),
        }
    }

    fn scalar(&mut self, own: &Type, cell: &Cell<'_>, source: Source) -> Result<(), Mismatch> {
        let rules = source.rules;
        // Debezium writes counts, so its numbers are never those of a spreadsheet.
        let is_stored_form = source.is_default || own.is_debeziums && matches!(cell, Cell::Number(_));
        let logical = if is_stored_form { None } else { own.logical };
        if source.has_choice
            && !rules.is_csv
            && let (Some(Logical::Time(_)), Cell::Text(text)) = (logical, cell)
        {
            let is_strict = matches!(text.as_bytes(), [_, _, _, _, b'-', _, _, b'-', _, _, ..] | [_, _, b':', ..])
                && !text.contains(['M', 'm']);
            self.loss.respelled_dates += usize::from(!is_strict);
        }
        match &own.shape {
            Shape::Boolean => self.bytes.push(rules.flag(cell)?.into()),
            Shape::Int => {
                let number = i32::try_from(count_of(cell, logical, rules)?).map_err(|_| out_of_range())?;
                write_zigzag(number.into(), self.bytes);
            }
            Shape::Long => write_zigzag(count_of(cell, logical, rules)?, self.bytes),
            Shape::Float => {
                let digits = rules.digits(cell, QuotedNumbers::Refused)?;
                let number = float::<f32>(&digits)?;
                self.loss.rounded_floats += usize::from(source.has_choice && !reads_back(number, &digits));
                self.bytes.extend(number.to_le_bytes());
            }
            Shape::Double => {
                let digits = rules.digits(cell, QuotedNumbers::Refused)?;
                let number = float::<f64>(&digits)?;
                self.loss.rounded_doubles += usize::from(source.has_choice && !reads_back(number, &digits));
                self.bytes.extend(number.to_le_bytes());
            }
            Shape::String => self.counted(cell.text()?.as_bytes()),
            Shape::Bytes => self.counted(&bytes_of(cell, logical, source)?),
            Shape::Fixed(size) => {
                let bytes = bytes_of(cell, logical, source)?;

                // Only a decimal may be shorter than its field. Its sign is extended, which keeps its value.
                let missing = size.checked_sub(bytes.len() as u64).and_then(|it| u16::try_from(it).ok());
                let missing = missing.filter(|count| *count == 0 || logical.is_some());
                let missing = missing.ok_or_else(|| Mismatch::expected(format_args!("{size} bytes"), bytes.len()))?;
                let sign = if bytes.first().is_some_and(|first| *first >= 0x80) { 0xff } else { 0 };
                self.bytes.extend(std::iter::repeat_n(sign, missing.into()).chain(bytes));
            }
            Shape::Enum(symbols) => {
                let position = symbols.positions.get(cell.text()?);
                write_count(*position.ok_or_else(|| Mismatch::new("the enum has no such symbol"))?, self.bytes);
            }
            _ if *cell == Cell::Null => {}
            _ => return Err(cell.is_not("null")),
        }
        Ok(())
    }

    fn counted(&mut self, bytes: &[u8]) {
        write_count(bytes.len(), self.bytes);
        self.bytes.extend_from_slice(bytes);
    }

    fn block<T>(
        &mut self,
        all: &[T],
        mut write: impl FnMut(&mut Self, usize, &T) -> Result<(), Mismatch>,
    ) -> Result<(), Mismatch> {
        if !all.is_empty() {
            write_count(all.len(), self.bytes);
        }
        all.iter().enumerate().try_for_each(|(index, it)| write(self, index, it))?;
        self.bytes.push(0);
        Ok(())
    }

    /// Takes the branch that the value is wrapped in, or else the first one that keeps most of it.
    fn union(&mut self, branches: &[TypeId], cell: &Cell<'_>, source: Source) -> Result<(), Mismatch> {
        self.budget.spend(branches.len() / 2)?;
        let types = &self.avro.types;
        let is_null = |id: &TypeId| matches!(types[*id].shape, Shape::Null);
        let wrapped = match cell {
            Cell::Object(members) if let [Member { name, cell }] = members.as_slice() => {
                let position = branches.iter().position(|id| types[*id].name == *name && !is_null(id));
                position.map(|position| (position, cell))
            }
            _ => None,
        };

        let plain = (0..branches.len()).filter(|position| is_null(&branches[*position]) == matches!(cell, Cell::Null));
        let has_choice = !source.is_default && plain.clone().nth(1).is_some();
        let source = Source { has_choice: source.has_choice || has_choice, ..source };
        let start = self.bytes.len();
        let loss_before = self.loss;
        let mut best = None;
        let mut first = None;
        let mut tried_count = 0;
        for (position, cell) in wrapped.into_iter().chain(plain.map(|position| (position, cell))) {
            let written = self.attempt(|writer| {
                write_count(position, writer.bytes);
                writer.any(branches[position], cell, source)
            });
            let Err(mismatch) = written else {
                let is_named = wrapped.is_some() && tried_count == 0;
                if !has_choice || is_named || self.loss == loss_before {
                    return Ok(());
                }
                self.set_aside(start, &mut best);
                self.loss = loss_before;
                continue;
            };
            if self.items.are_too_many() || self.budget.check().is_err() {
                return Err(mismatch);
            }
            first.get_or_insert(mismatch);
            tried_count += 1;
        }

        if let Some(LossyFit { loss, bytes, is_doubtful }) = best {
            if is_doubtful && loss.dropped_fields > loss_before.dropped_fields {
                return Err(Mismatch::new(r#"several branches fit it in part: name one, as in {"NAME": {…}}"#));
            }
            self.loss = loss;
            self.bytes.extend(bytes);
            return Ok(());
        }
        // If it is clear which branch the sender meant, its mismatch says more than a list of branches.
        if let Some(mismatch) = first
            && (tried_count == 1 || wrapped.is_some())
        {
            return Err(mismatch);
        }
        let names = Vec::from_iter(branches.iter().take(NAMED_BRANCHES_MAX).map(|id| types[*id].name.as_str()));
        Err(cell.is_not(format_args!("a value that fits {}", names.join(" or "))))
    }

    /// Takes back the bytes of a branch from `start` on, and keeps them if it is the best one so far.
    fn set_aside(&mut self, start: usize, best: &mut Option<LossyFit>) {
        let bytes = self.bytes.split_off(start);
        self.budget.count(bytes.len() / 16);
        match best {
            Some(best) if best.loss <= self.loss => best.is_doubtful |= best.loss == self.loss,
            _ => *best = Some(LossyFit { loss: self.loss, bytes, is_doubtful: false }),
        }
    }

    /// Leaves no bytes if it fails.
    fn attempt(&mut self, write: impl FnOnce(&mut Self) -> Result<(), Mismatch>) -> Result<(), Mismatch> {
        let before = self.bytes.len();
        let loss_before = self.loss;
        let written = write(self);
        if let Err(mismatch) = &written {
            self.budget.count(mismatch.memory_bytes() / 8 + (self.bytes.len() - before) / 16);
            self.bytes.truncate(before);
            self.loss = loss_before;
        }
        written
    }

    fn record(&mut self, record: &Record, members: &[Member<'_>], source: Source) -> Result<(), Mismatch> {
        self.budget.spend(record.fields.len() / 8)?;
        let mut cells = vec![None; record.fields.len()];
        for (index, Member { name, cell }) in members.iter().enumerate() {
            let is_in_order = record.fields.get(index).is_some_and(|field| field.name == *name);
            let position = if is_in_order { Some(index) } else { record.positions.get(&**name).copied() };
            match position {
                Some(position) if cells[position].is_some() => return Err(given_twice(name)),
                Some(position) => cells[position] = Some(cell),
                None => {
                    source.rules.extra(name)?;
                    self.loss.dropped_fields += 1;
                }
            }
        }

        for (field, cell) in record.fields.iter().zip(cells) {
            self.field(field, cell, source).map_err(|mismatch| mismatch.within(&field.name))?;
        }
        Ok(())
    }

    /// Writes a field of a record. `cell` is `None` if the row lacks it.
    fn field(&mut self, field: &Field, cell: Option<&Cell<'_>>, source: Source) -> Result<(), Mismatch> {
        let fits =
            |writer: &mut Self, cell: &Cell<'_>| writer.attempt(|it| it.any(field.type_id, cell, source)).is_ok();
        let default = |writer: &mut Self, reason: &str| {
            let text = field.default.as_deref().ok_or_else(|| Mismatch::new(reason))?;
            writer.budget.spend(parsing_steps(text))?;
            let default = Cell::parse(text)?;
            let inner = Source { is_default: true, depth: source.depth, ..Source::default() };
            let written = writer.any(field.type_id, &default, inner);
            if source.is_default {
                // The outermost default names the fault.
                return written;
            }
            written.map_err(|mismatch| {
                Mismatch::new(format_args!("its default in the schema is wrong: {}", mismatch.reason()))
            })
        };

        match cell {
            None if field.default.is_none() && fits(self, &Cell::Null) => Ok(()),
            None => default(self, "it is missing, and has no default"),
            Some(cell) if source.rules.is_csv && cell.is_blank() => {
                // An empty field in quotes is an empty text, and empty columns can make a record of nulls.
                let is_written =
                    matches!(cell, Cell::Text(_)) && fits(self, cell) || fits(self, &Cell::Null) || fits(self, cell);
                if is_written { Ok(()) } else { default(self, "it is empty, and has no default") }
            }
            Some(cell) => self.any(field.type_id, cell, source),
        }
    }
}

/// The steps to try one type for a cell. A union reads the cell again for each branch.
#[inline]
fn reading_steps(cell: &Cell<'_>, rules: RowRules) -> usize {
    match cell {
        Cell::Text(text) if rules.is_csv && text.starts_with(['[', '{']) => parsing_steps(text),
        Cell::Text(text) => text.len() / 8,
        Cell::Number(digits) => digits.len() / 8,
        Cell::Object(members) => {
            // The search for blank columns also reads the inner objects.
            let inner = |cell: &Cell<'_>| {
                if rules.is_csv && matches!(cell, Cell::Object(_)) { reading_steps(cell, rules) } else { 0 }
            };
            members.iter().map(|it| 1 + it.name.len() / 64 + inner(&it.cell)).sum()
        }
        Cell::Null | Cell::Flag(_) | Cell::List(_) => 0,
    }
}

/// [`Cell::parse`] reads a text again for each level of its nesting.
fn parsing_steps(json: &str) -> usize {
    let depth_max = json.bytes().filter(|byte| matches!(byte, b'[' | b'{')).take(DEPTH_MAX).count();
    json.len() * (1 + depth_max / 8)
}

/// An integer. A time may be text, or the stored number.
fn count_of(cell: &Cell<'_>, logical: Option<Logical>, rules: RowRules) -> Result<i64, Mismatch> {
    match (logical, cell) {
        (Some(Logical::Time(time)), Cell::Text(text)) => time.count_of_text(text, rules.dates),
        (Some(Logical::Time(time)), Cell::Number(digits)) => time.count_of_number(digits, rules.dates),
        _ => integer(&rules.digits(cell, QuotedNumbers::Refused)?),
    }
}

fn bytes_of(cell: &Cell<'_>, logical: Option<Logical>, source: Source) -> Result<Vec<u8>, Mismatch> {
    match logical {
        Some(Logical::Decimal { precision, scale }) => {
            let number = BigInteger::scaled(&source.rules.digits(cell, QuotedNumbers::Accepted)?, scale)?;
            if number.digit_count() > precision {
                return Err(Mismatch::new(format_args!("the number has more than {precision} digits")));
            }
            Ok(number.to_bytes())
        }
        _ if source.is_default => {
            let bytes = cell.text()?.chars().map(u8::try_from).collect::<Result<_, _>>();
            bytes.map_err(|_| Mismatch::expected("characters up to U+00FF", "another one"))
        }
        _ => cell.bytes(),
    }
}
