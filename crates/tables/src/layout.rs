//! The columns for the fields of messages. All files of an export share them.
//!
//! Invariant: a column that is in a file keeps its name, and its type only becomes wider. So a query over all files
//! finds each field in one column.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use liftbridge_ingest_formats::{JsonMember, json_string};
use liftbridge_schemas::{DataField, DataType, RecordType};

use crate::cell::{DECIMAL_DIGITS_MAX, is_large_integer};
use crate::row::{Content, HEAD, TAIL};

/// Further fields get no column. Some messages have ids as names.
const COLUMNS_MAX: usize = 1000;
const NAME_BYTES_MAX: usize = 255;
/// The same for the fields of a record within a column.
const RECORD_FIELDS_MAX: usize = 2000;
/// At this number, the layout forgets which schemas it has seen.
const SCHEMAS_MAX: usize = 1024;
/// Texts that stand for "no value" among numbers. They do not make a column of numbers one of texts.
const BLANKS: [&str; 7] = ["", "NA", "N/A", "n/a", "NaN", "null", "-"];
/// Nor do other texts, if there are this many numbers for each.
const NUMBERS_FOR_A_TEXT: u64 = 100;
/// For integers beyond 64 bits.
const HUGE: DataType = DataType::Decimal { precision: DECIMAL_DIGITS_MAX, scale: 0 };

#[derive(Debug)]
pub(crate) struct Layout {
    columns: Vec<Column>,
    positions: HashMap<String, usize>,
    /// In lower case, because DuckDB and Spark do not tell `id` from `ID`.
    taken_names: HashSet<String>,
    /// For each schema, the column of each field. `None` = the field has none.
    schemas: BTreeMap<(i32, RecordType), HashMap<String, Option<usize>>>,
    /// These columns never become doubles. Readers would round their integers, which are usually ids.
    large_integers: BTreeSet<String>,
    /// Whether it has changed since [`Self::fix`].
    has_grown: bool,
}

#[derive(Debug)]
struct Column {
    field: DataField,
    /// What was seen of it. `None` once a file has it.
    sample: Option<Sample>,
}

/// Texts without a schema are only counted. They do not change the type until [`Layout::settle`].
#[derive(Clone, Copy, Debug, Default)]
struct Sample {
    /// Without [`BLANKS`].
    texts: u64,
    others: u64,
}

/// A member of a value, and its column.
pub(crate) struct Placed<'a> {
    pub(crate) member: JsonMember<'a>,
    /// `None` = no column takes it.
    pub(crate) column: Option<usize>,
    /// Whether it is a text in a column of numbers. `_rest` must then keep how it was written.
    pub(crate) is_converted: bool,
}

impl Layout {
    /// With the columns that earlier files have.
    pub(crate) fn new(written: Vec<DataField>, large_integers: BTreeSet<String>) -> Self {
        let own = HEAD.into_iter().chain(TAIL).map(|(name, _)| name.to_owned());
        Self {
            positions: written.iter().enumerate().map(|(position, it)| (it.name.clone(), position)).collect(),
            taken_names: own.chain(written.iter().map(|it| it.name.to_lowercase())).collect(),
            columns: written.into_iter().map(|field| Column { field, sample: None }).collect(),
            schemas: BTreeMap::new(),
            large_integers,
            has_grown: false,
        }
    }

    pub(crate) fn has_grown(&self) -> bool {
        self.has_grown
    }

    pub(crate) fn large_integers(&self) -> &BTreeSet<String> {
        &self.large_integers
    }

    /// The columns for the next file.
    pub(crate) fn fix(&mut self) -> Vec<DataField> {
        self.has_grown = false;
        self.columns.iter_mut().for_each(|column| column.sample = None);
        self.columns.iter().map(|column| column.field.clone()).collect()
    }

    /// Ends the sample. A column in which texts are not rare gets a type that holds them.
    pub(crate) fn settle(&mut self) {
        for Column { field: DataField { data_type, .. }, sample } in &mut self.columns {
            let Some(Sample { texts: texts @ 1.., others }) = *sample else { continue };
            if !is_number(data_type) || others / texts < NUMBERS_FOR_A_TEXT {
                *data_type = if fits_text(data_type) { DataType::Text } else { DataType::Json };
            }
        }
    }

    /// Makes room for the members of a value, and gives each its column.
    pub(crate) fn place<'a>(&mut self, content: Content<'_>, members: Vec<JsonMember<'a>>) -> Vec<Placed<'a>> {
        let Content::Decoded(decoded, DataType::Record(fields)) = content else {
            return members.into_iter().map(|member| self.place_by_value(member)).collect();
        };
        let schema = (decoded.schema_id, decoded.record);
        let known = self.schemas.remove(&schema).unwrap_or_else(|| {
            fields.iter().map(|it| (it.name.clone(), self.admit(&it.name, &it.data_type))).collect()
        });
        let place = |member: JsonMember<'a>| match known.get(&*member.name) {
            Some(&column) => Placed { member, column, is_converted: false },
            None => self.place_by_value(member),
        };
        let places = members.into_iter().map(place).collect();
        if self.schemas.len() == SCHEMAS_MAX {
            self.schemas.clear();
        }
        self.schemas.insert(schema, known);
        places
    }

    /// Without a schema, objects and arrays stay JSON, and so does a text that looks like a time.
    fn place_by_value<'a>(&mut self, member: JsonMember<'a>) -> Placed<'a> {
        let (name, json) = (&*member.name, member.json);
        let column = match json.as_bytes().first() {
            None | Some(b'n') => None,
            Some(b'"') => self.place_text(name, json),
            Some(b't' | b'f') => self.admit(name, &DataType::Boolean),
            Some(b'{' | b'[') => self.admit(name, &DataType::Json),
            _ if is_large_integer(json) => self.place_large_integer(name, json),
            _ if json.parse::<i64>().is_ok() => self.admit(name, &DataType::Long),
            _ if self.large_integers.contains(name) => None,
            _ => self.admit(name, &DataType::Double),
        };
        let is_converted =
            json.starts_with('"') && column.is_some_and(|at| is_number(&self.columns[at].field.data_type));
        Placed { member, column, is_converted }
    }

    fn place_text(&mut self, name: &str, json: &str) -> Option<usize> {
        let position = self.positions.get(name).copied().or_else(|| self.add(name, &DataType::Text))?;
        let Column { field, sample } = &mut self.columns[position];
        if let Some(sample) = sample {
            sample.texts += u64::from(!json_string(json).is_some_and(|text| BLANKS.contains(&&*text)));
        }
        let is_a_number = || json_string(json).is_some_and(|text| text.parse().is_ok_and(f64::is_finite));
        let fits =
            matches!(field.data_type, DataType::Text | DataType::Json) || is_number(&field.data_type) && is_a_number();
        fits.then_some(position)
    }

    fn place_large_integer(&mut self, name: &str, json: &str) -> Option<usize> {
        if self.positions.get(name).is_some_and(|at| self.columns[*at].field.data_type == DataType::Double) {
            return None;
        }
        let data_type = if json.parse::<i64>().is_ok() { DataType::Long } else { HUGE };
        let position = self.admit(name, &data_type)?;
        if [DataType::Long, HUGE].contains(&self.columns[position].field.data_type)
            && !self.large_integers.contains(name)
        {
            self.large_integers.insert(name.to_owned());
        }
        Some(position)
    }

    fn admit(&mut self, name: &str, data_type: &DataType) -> Option<usize> {
        let position = self.positions.get(name).copied().or_else(|| self.add(name, data_type))?;
        let Column { field: DataField { data_type: old, .. }, sample } = &mut self.columns[position];
        sample.iter_mut().for_each(|sample| sample.others += 1);
        let new = match sample {
            _ if old == data_type => return Some(position),
            None => wider(old, data_type)?,
            Some(Sample { others: 1, .. }) => data_type.clone(),
            Some(_) if fits_text(old) && fits_text(data_type) => wider(old, data_type).unwrap_or(DataType::Text),
            Some(_) => wider(old, data_type).unwrap_or(DataType::Json),
        };
        self.has_grown |= new != *old;
        *old = new;
        Some(position)
    }

    fn add(&mut self, name: &str, data_type: &DataType) -> Option<usize> {
        let position = self.columns.len();
        let has_room = position < COLUMNS_MAX && (1..=NAME_BYTES_MAX).contains(&name.len());
        (has_room && self.taken_names.insert(name.to_lowercase())).then_some(())?;
        self.columns.push(Column {
            field: DataField { name: name.to_owned(), data_type: data_type.clone() },
            sample: Some(Sample::default()),
        });
        self.positions.insert(name.to_owned(), position);
        self.has_grown = true;
        Some(position)
    }
}

/// A type for the values of both, which readers can take for the `old` one in earlier files.
fn wider(old: &DataType, new: &DataType) -> Option<DataType> {
    use DataType::{Double, Float, Int, Json, List, Long, Map, Record, Text};
    Some(match (old, new) {
        _ if old == new => old.clone(),
        (Json, _) => Json,
        (Text, _) if fits_text(new) => Text,
        (Int | Long, Int | Long) => Long,
        (DataType::Decimal { .. }, _) | (_, DataType::Decimal { .. }) => wider_decimal(old, new)?,
        (Int | Long | Float | Double, Int | Long | Float | Double) => Double,
        (List(old), List(new)) => List(wider(old, new)?.into()),
        (Map(old), Map(new)) => Map(wider(old, new)?.into()),
        (Record(old), Record(new)) => {
            let mut fields = old.clone();
            for field in new {
                match fields.iter_mut().find(|it| it.name == field.name) {
                    Some(known) => known.data_type = wider(&known.data_type, &field.data_type)?,
                    None => fields.push(field.clone()),
                }
            }
            (fields.len() <= RECORD_FIELDS_MAX).then_some(Record(fields))?
        }
        _ => return None,
    })
}

/// The digits of an exact number before and after its point.
struct Digits {
    whole: usize,
    fraction: usize,
}

/// `None` if it would have too many digits. DuckDB would then round the values of one of the two types.
fn wider_decimal(old: &DataType, new: &DataType) -> Option<DataType> {
    let digits = |data_type: &DataType| match *data_type {
        DataType::Int => Some(Digits { whole: 10, fraction: 0 }),
        DataType::Long => Some(Digits { whole: 19, fraction: 0 }),
        DataType::Decimal { precision, scale } if precision <= DECIMAL_DIGITS_MAX => {
            Some(Digits { whole: precision.checked_sub(scale)?, fraction: scale })
        }
        _ => None,
    };
    let old = digits(old)?;
    let new = digits(new)?;
    let scale = old.fraction.max(new.fraction);
    let precision = old.whole.max(new.whole) + scale;
    (precision <= DECIMAL_DIGITS_MAX).then_some(DataType::Decimal { precision, scale })
}

fn is_number(data_type: &DataType) -> bool {
    matches!(data_type, DataType::Long | DataType::Double) || *data_type == HUGE
}

/// Whether the text of each value says what the value is.
fn fits_text(data_type: &DataType) -> bool {
    !matches!(data_type, DataType::Bytes | DataType::List(_) | DataType::Map(_) | DataType::Record(_) | DataType::Json)
}
