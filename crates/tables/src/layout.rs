//! The columns for the fields of messages. All files of an export or of an Iceberg table share them.
//!
//! Invariant: a column that is in a file keeps its name, and its type only becomes wider. So a query can read all files
//! together.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use liftbridge_ingest_formats::{JsonMember, json_members, json_string};
use liftbridge_schemas::{DataField, DataType, Decoded, RecordType};
use smallvec::SmallVec;

use crate::cell::{DECIMAL_DIGITS_MAX, has_large_integer, is_large_integer};
use crate::description::Description;
use crate::evolution::{Evolution, Rules};
use crate::names::{NAME_BYTES_MAX, Target};
use crate::options::TimesOfDay;
use crate::renames::Renames;
use crate::routes::{Routes, choose};
use crate::row::{Content, DECODED_KEY, MESSAGE_TYPE, Row, with_head_and_tail};
use crate::widening::{fits_text, holds_as_text, promoted_number, wider_number};

/// Further fields get no column. Some messages have ids as names.
const COLUMNS_MAX: usize = 1000;
/// The same for an Iceberg table, with all nested fields. The fields of a schema that would exceed it are taken as
/// plain JSON.
const NESTED_FIELDS_MAX: usize = 1000;
/// And the same for their stored form, with all former names. Each round of a table reads and writes that.
const STORED_BYTES_MAX: usize = 1024 * 1024;
/// When the schemas that it has seen have so many fields together, the layout forgets them.
const SCHEMA_FIELDS_MAX: usize = 65_536;
/// Texts that stand for "no value" among numbers. They do not make a column of numbers one of texts.
const BLANKS: [&str; 7] = ["", "NA", "N/A", "n/a", "NaN", "null", "-"];
/// Nor do other texts, if there are this many numbers for each.
const NUMBERS_FOR_A_TEXT: u64 = 100;
/// For integers beyond 64 bits.
const HUGE: DataType = DataType::Decimal { precision: DECIMAL_DIGITS_MAX, scale: 0 };

#[derive(Debug)]
pub(crate) struct Layout {
    columns: Vec<DataField>,
    /// What was seen of each column. `None` once a file or a schema has given it its type.
    samples: Vec<Option<Sample>>,
    /// The columns that have the names of their fields.
    positions: HashMap<String, usize>,
    /// The column after the one that was found last.
    expected: usize,
    key_column: String,
    message_type_column: String,
    times_of_day: TimesOfDay,
    renames: Renames,
    target: Target,
    /// The columns whose type a user has chosen. They take their fields as they come, whatever a schema says.
    chosen: HashSet<String>,
    /// In lower case, because DuckDB and Spark do not tell `id` from `ID`.
    taken_names: HashSet<String>,
    schemas: BTreeMap<Origin, Routes>,
    schema_field_count: usize,
    /// These columns never become doubles. Readers would round their integers, which are usually ids.
    large_integers: BTreeSet<String>,
    /// Whether it has changed since [`Self::fix`].
    has_grown: bool,
}

/// The schema that some members of a row come from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Origin {
    schema_id: i32,
    record: RecordType,
    part: Part,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Part {
    Key,
    Value,
    /// The whole value is a union, and has the branch with this index.
    Branch(usize),
}

/// Texts without a schema are only counted. They do not change the type until [`Layout::settle`].
#[derive(Clone, Copy, Debug, Default)]
struct Sample {
    /// Without [`BLANKS`].
    texts: u64,
    others: u64,
}

/// A row on its way into its columns.
#[derive(Default)]
pub(crate) struct PlacedRow<'a> {
    pub(crate) members: Vec<Placed<'a>>,
    /// The full name of its Protobuf message.
    pub(crate) message_type: Option<PlacedCell<'a>>,
    /// Whether its value is an object, and so has become members.
    pub(crate) is_object: bool,
}

/// A member of a value, and what its columns get.
pub(crate) struct Placed<'a> {
    pub(crate) member: JsonMember<'a>,
    pub(crate) cells: SmallVec<PlacedCell<'a>, 1>,
    /// Whether `_rest` must keep it, even if its cells fit their columns.
    pub(crate) has_rest: bool,
}

pub(crate) struct PlacedCell<'a> {
    pub(crate) column: usize,
    pub(crate) json: Cow<'a, str>,
}

impl Layout {
    /// For an export, with the columns that earlier files have.
    pub(crate) fn new(description: &Description) -> Self {
        let columns = description.columns.clone();
        let layout = Self::with_columns(&description.column_prefix, columns, description.large_integers.clone());
        Self { times_of_day: description.times_of_day, renames: description.renames, target: Target::Export, ..layout }
    }

    /// The same for an Iceberg table. No column gets one of the `reserved` names.
    pub(crate) fn for_iceberg(columns: Vec<DataField>, large_integers: BTreeSet<String>, reserved: &[&str]) -> Self {
        let mut layout = Self::with_columns("_", columns, large_integers);
        layout.taken_names.extend(reserved.iter().map(|name| (*name).to_owned()));
        layout
    }

    fn with_columns(prefix: &str, columns: Vec<DataField>, large_integers: BTreeSet<String>) -> Self {
        let mut layout = Self {
            columns,
            samples: Vec::new(),
            positions: HashMap::new(),
            expected: 0,
            key_column: format!("{prefix}{DECODED_KEY}"),
            message_type_column: format!("{prefix}{MESSAGE_TYPE}"),
            // Spark reads no table with a column of the type `time`.
            times_of_day: TimesOfDay::Text,
            renames: Renames::Joined,
            target: Target::Iceberg,
            chosen: HashSet::new(),
            taken_names: with_head_and_tail(&[], prefix).iter().map(|column| column.name.to_lowercase()).collect(),
            schemas: BTreeMap::new(),
            schema_field_count: 0,
            large_integers,
            has_grown: false,
        };
        layout.index_new_columns();
        layout
    }

    /// Gives a field a column of this type. Nothing happens if it has another one already, or cannot have any.
    pub(crate) fn choose(&mut self, name: &str, data_type: &DataType) {
        let position = self.find_or_add(name, data_type);
        let Some(position) = position.filter(|at| self.columns[*at].data_type == *data_type) else { return };
        self.samples[position] = None;
        self.chosen.insert(name.to_owned());
    }

    fn index_new_columns(&mut self) {
        for (position, column) in self.columns.iter().enumerate().skip(self.samples.len()) {
            self.positions.extend(column.source.is_none().then(|| (column.name.clone(), position)));
            self.taken_names.insert(column.name.to_lowercase());
            self.samples.push(None);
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
        self.samples.fill(None);
        self.columns.clone()
    }

    /// Ends the sample. A column in which texts are not rare gets a type that holds them.
    pub(crate) fn settle(&mut self) {
        (0..self.columns.len()).for_each(|position| self.settle_column(position));
    }

    fn settle_column(&mut self, position: usize) {
        let Some(Sample { texts, others }) = self.samples[position] else { return };
        let DataField { name, data_type, .. } = &mut self.columns[position];
        if texts > 0 && (!is_number(data_type) || others / texts < NUMBERS_FOR_A_TEXT) {
            *data_type = if fits_text(data_type) { DataType::Text } else { DataType::Json };
        } else if self.target == Target::Iceberg && *data_type == DataType::Long && !self.large_integers.contains(name)
        {
            *data_type = DataType::Double;
        }
    }

    /// Makes room for the key and the value of a row, and gives each member its columns.
    pub(crate) fn place<'a>(&mut self, row: &Row<'a>) -> PlacedRow<'a> {
        let origin = |decoded: &Decoded, part| Origin { schema_id: decoded.schema_id, record: decoded.record, part };
        let mut placed = PlacedRow::default();
        if let Some((key, data_type)) = row.decoded_key {
            let name = self.key_column.clone();
            let member = JsonMember { name: name.clone().into(), json: key.json.trim_ascii() };
            placed.members = self.place_by_schema(
                origin(key, Part::Key),
                || vec![DataField::new(name, data_type.clone())],
                vec![member],
            );
        }
        if let Content::Decoded(Decoded { message_type: Some(name), .. }, _) = row.content {
            placed.message_type = self.place_message_type(name);
        }
        let Some(mut members) = row.content.members() else { return placed };
        placed.is_object = true;
        match row.content {
            Content::Decoded(value, DataType::Record(fields)) => {
                placed.members.extend(self.place_by_schema(origin(value, Part::Value), || fields.clone(), members));
                return placed;
            }
            Content::Decoded(value, DataType::Union(branches))
                if let Some(chosen) = choose(branches, &value.json)
                    && let DataType::Record(fields) = &branches[chosen.index].data_type =>
            {
                let inner = json_members(chosen.json).unwrap_or_default();
                placed.members.extend(self.place_by_schema(
                    origin(value, Part::Branch(chosen.index)),
                    || fields.clone(),
                    inner,
                ));
                // The column of the wrapper tells which branch a row has.
                if branches[chosen.index].wrapper.is_none() {
                    members.clear();
                }
            }
            Content::Plain(_) if self.target == Target::Iceberg && row.is_line_protocol() => {
                members = members.into_iter().flat_map(tags_and_fields).collect();
            }
            _ => {}
        }
        placed.members.extend(members.into_iter().map(|member| self.place_by_value(member)));
        placed
    }

    fn place_message_type<'a>(&mut self, name: &str) -> Option<PlacedCell<'a>> {
        let column = self.admit(&self.message_type_column.clone(), &DataType::Text)?;
        Some(PlacedCell { column, json: serde_json::json!(name).to_string().into() })
    }

    fn place_by_schema<'a>(
        &mut self,
        origin: Origin,
        fields: impl FnOnce() -> Vec<DataField>,
        members: Vec<JsonMember<'a>>,
    ) -> Vec<Placed<'a>> {
        let target = self.target;
        for JsonMember { name, json } in &members {
            let name = target.column_name(name);
            let is_new = !self.large_integers.contains(&*name) && has_large_integer(json);
            if is_new && self.large_integers.len() < COLUMNS_MAX && name.len() <= NAME_BYTES_MAX {
                self.large_integers.insert(name.to_string());
                self.schemas.clear();
            }
        }
        let routes = self.schemas.remove(&origin).unwrap_or_else(|| {
            let mut fields = fields();
            fields.iter_mut().for_each(|field| field.name = target.column_name(&field.name).into_owned());
            self.fit(&fields)
        });
        let place = |member: JsonMember<'a>| {
            let Some(own) = routes.get(&*target.column_name(&member.name)) else { return self.place_by_value(member) };
            let mut has_rest = own.is_empty() && member.json != "null";
            let cells = own
                .iter()
                .map(|route| PlacedCell { column: route.position, json: route.apply(member.json, &mut has_rest) });
            Placed { cells: cells.collect(), member, has_rest }
        };
        let placed = members.into_iter().map(place).collect();
        self.schemas.insert(origin, routes);
        placed
    }

    fn fit(&mut self, fields: &[DataField]) -> Routes {
        self.schema_field_count += 1 + nested_count(fields);
        if self.schema_field_count > SCHEMA_FIELDS_MAX {
            self.schemas.clear();
            self.schema_field_count = 0;
        }
        for name in fields.iter().flat_map(|field| field.identity.names.iter().chain([&field.name])) {
            if let Some(&position) = self.positions.get(name) {
                self.settle_column(position);
                self.samples[position] = None;
            }
        }
        let before = self.columns.clone();
        let Self { times_of_day, renames, target, .. } = *self;
        let rules = Rules { times_of_day, renames, target, has_large_integers: false };
        let mut evolution = Evolution::new(&mut self.columns, COLUMNS_MAX, self.taken_names.clone());
        let is_routed =
            |field: &&DataField| (1..=NAME_BYTES_MAX).contains(&field.name.len()) && !self.chosen.contains(&field.name);
        let fields = Vec::from_iter(fields.iter().filter(is_routed));
        let routes = evolution.fit(&fields, rules, |name| self.large_integers.contains(name));
        if target == Target::Iceberg && self.columns != before && has_outgrown_a_table(&self.columns, &before) {
            self.columns = before;
            return Routes::new();
        }
        self.has_grown |= self.columns != before;
        self.index_new_columns();
        routes
    }

    /// Without a schema, objects and arrays stay JSON, and so does a text that looks like a time.
    fn place_by_value<'a>(&mut self, member: JsonMember<'a>) -> Placed<'a> {
        let name = &*self.target.column_name(&member.name);
        let json = member.json;
        if self.chosen.contains(name) {
            let cells = SmallVec::from_iter([PlacedCell { column: self.positions[name], json: json.into() }]);
            return Placed { member, cells, has_rest: false };
        }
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
        // `_rest` keeps how a number in quotes was written.
        let is_converted = json.starts_with('"') && column.is_some_and(|at| is_number(&self.columns[at].data_type));
        let cells = SmallVec::from_iter(column.map(|column| PlacedCell { column, json: json.into() }));
        Placed { member, cells, has_rest: is_converted || column.is_none() && json != "null" }
    }

    fn place_text(&mut self, name: &str, json: &str) -> Option<usize> {
        let position = self.find_or_add(name, &DataType::Text)?;
        let field = &self.columns[position];
        if let Some(sample) = &mut self.samples[position] {
            sample.texts += u64::from(!json_string(json).is_some_and(|text| BLANKS.contains(&&*text)));
        }
        let is_a_number = || json_string(json).is_some_and(|text| text.parse().is_ok_and(f64::is_finite));
        let fits =
            matches!(field.data_type, DataType::Text | DataType::Json) || is_number(&field.data_type) && is_a_number();
        fits.then_some(position)
    }

    fn place_large_integer(&mut self, name: &str, json: &str) -> Option<usize> {
        if self.positions.get(name).is_some_and(|at| self.columns[*at].data_type == DataType::Double) {
            return None;
        }
        let data_type = if json.parse::<i64>().is_ok() { DataType::Long } else { HUGE };
        let position = self.admit(name, &data_type)?;
        if [DataType::Long, HUGE].contains(&self.columns[position].data_type) && !self.large_integers.contains(name) {
            self.large_integers.insert(name.to_owned());
        }
        Some(position)
    }

    fn admit(&mut self, name: &str, data_type: &DataType) -> Option<usize> {
        let position = self.find_or_add(name, data_type)?;
        let old = &mut self.columns[position].data_type;
        let sample = &mut self.samples[position];
        sample.iter_mut().for_each(|sample| sample.others += 1);
        let new = match sample {
            _ if old == data_type => return Some(position),
            None if self.target == Target::Iceberg => kept_or_promoted(old, data_type)?,
            None => wider(old, data_type)?,
            Some(Sample { others: 1, .. }) => data_type.clone(),
            Some(_) if fits_text(old) && fits_text(data_type) => wider(old, data_type).unwrap_or(DataType::Text),
            Some(_) => wider(old, data_type).unwrap_or(DataType::Json),
        };
        self.has_grown |= new != *old;
        *old = new;
        Some(position)
    }

    /// Most messages have their fields in the order of the columns, and then no name needs to be hashed.
    fn find_or_add(&mut self, name: &str, data_type: &DataType) -> Option<usize> {
        let position = match self.columns.get(self.expected) {
            Some(column) if column.name == name && column.source.is_none() => self.expected,
            _ => self.positions.get(name).copied().or_else(|| self.add(name, data_type))?,
        };
        self.expected = position + 1;
        Some(position)
    }

    fn add(&mut self, name: &str, data_type: &DataType) -> Option<usize> {
        let position = self.columns.len();
        let has_room = position < COLUMNS_MAX && (1..=NAME_BYTES_MAX).contains(&name.len());
        (has_room && self.taken_names.insert(name.to_lowercase())).then_some(())?;
        self.columns.push(DataField::new(name, data_type.clone()));
        self.samples.push(Some(Sample::default()));
        self.positions.insert(name.to_owned(), position);
        self.has_grown = true;
        Some(position)
    }
}

/// A type for the values of both, which readers can take for the `old` one in earlier files.
fn wider(old: &DataType, new: &DataType) -> Option<DataType> {
    if holds_as_text(old, new) { Some(old.clone()) } else { wider_number(old, new) }
}

/// The same in an Iceberg table. A column of numbers that cannot become wider still takes those that fit it.
fn kept_or_promoted(old: &DataType, new: &DataType) -> Option<DataType> {
    let is_numeric = |data_type| wider_number(data_type, data_type).is_some();
    let takes_some = holds_as_text(old, new) || is_numeric(old) && is_numeric(new);
    let promoted = promoted_number(Target::Iceberg, old, new).filter(|_| !matches!(old, DataType::Decimal { .. }));
    promoted.or_else(|| takes_some.then(|| old.clone()))
}

/// The members of `tags` and `fields` in place of these two.
fn tags_and_fields(member: JsonMember<'_>) -> Vec<JsonMember<'_>> {
    let inner = matches!(&*member.name, "tags" | "fields").then(|| json_members(member.json));
    inner.flatten().unwrap_or_else(|| vec![member])
}

fn has_outgrown_a_table(columns: &[DataField], before: &[DataField]) -> bool {
    let stored_bytes = |columns: &[DataField]| serde_json::to_vec(columns).map_or(usize::MAX, |stored| stored.len());
    nested_count(columns) > NESTED_FIELDS_MAX.max(nested_count(before))
        || stored_bytes(columns) > STORED_BYTES_MAX.max(stored_bytes(before))
}

/// The number of these fields, with those of their records.
fn nested_count(fields: &[DataField]) -> usize {
    let count_of = |field: &DataField| match field.data_type.innermost() {
        DataType::Record(inner) => 1 + nested_count(inner),
        _ => 1,
    };
    fields.iter().map(count_of).sum()
}

fn is_number(data_type: &DataType) -> bool {
    matches!(data_type, DataType::Long | DataType::Double) || *data_type == HUGE
}
