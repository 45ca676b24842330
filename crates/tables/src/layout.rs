//! The columns for the fields of messages. All files of an export share them.
//!
//! Invariant: a column that is in a file keeps its name, and its type only becomes wider. So a query over all files
//! finds each field in one column.

use std::collections::{BTreeMap, HashMap, HashSet};

use liftbridge_ingest_formats::{JsonMember, json_string};
use liftbridge_schemas::{DataField, DataType, RecordType};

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

#[derive(Debug)]
pub(crate) struct Layout {
    columns: Vec<Column>,
    positions: HashMap<String, usize>,
    /// In lower case, because DuckDB and Spark do not tell `id` from `ID`.
    taken_names: HashSet<String>,
    /// For each schema, the column of each field. `None` = the field has none.
    schemas: BTreeMap<(i32, RecordType), HashMap<String, Option<usize>>>,
    /// Whether it has changed since [`Self::fix`].
    has_grown: bool,
}

#[derive(Debug)]
struct Column {
    field: DataField,
    certainty: Certainty,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Certainty {
    /// Only [`BLANKS`] were seen, so any type can take its place.
    Blank,
    /// No file has it yet.
    Open,
    Written,
}

impl Layout {
    /// With the columns that earlier files have.
    pub(crate) fn new(written: Vec<DataField>) -> Self {
        let own = HEAD.into_iter().chain(TAIL).map(|(name, _)| name.to_owned());
        Self {
            positions: written.iter().enumerate().map(|(position, it)| (it.name.clone(), position)).collect(),
            taken_names: own.chain(written.iter().map(|it| it.name.to_lowercase())).collect(),
            columns: written.into_iter().map(|field| Column { field, certainty: Certainty::Written }).collect(),
            schemas: BTreeMap::new(),
            has_grown: false,
        }
    }

    pub(crate) fn has_grown(&self) -> bool {
        self.has_grown
    }

    /// The columns for the next file.
    pub(crate) fn fix(&mut self) -> Vec<DataField> {
        self.has_grown = false;
        self.columns.iter_mut().for_each(|column| column.certainty = Certainty::Written);
        self.columns.iter().map(|column| column.field.clone()).collect()
    }

    /// Makes room for the members of a value, and returns the column of each. `None` = no column takes it.
    pub(crate) fn place(&mut self, content: Content<'_>, members: &[JsonMember<'_>]) -> Vec<Option<usize>> {
        let Content::Decoded(decoded, DataType::Record(fields)) = content else {
            return members.iter().map(|member| self.place_by_value(member)).collect();
        };
        let schema = (decoded.schema_id, decoded.record);
        let known = self.schemas.remove(&schema).unwrap_or_else(|| {
            fields.iter().map(|it| (it.name.clone(), self.admit(&it.name, &it.data_type, Certainty::Open))).collect()
        });
        let place =
            |member: &JsonMember<'_>| known.get(&*member.name).copied().unwrap_or_else(|| self.place_by_value(member));
        let places = members.iter().map(place).collect();
        if self.schemas.len() == SCHEMAS_MAX {
            self.schemas.clear();
        }
        self.schemas.insert(schema, known);
        places
    }

    /// Without a schema, objects and arrays stay JSON, and so does a text that looks like a time.
    fn place_by_value(&mut self, JsonMember { name, json }: &JsonMember<'_>) -> Option<usize> {
        let is_blank = || json.len() <= 6 && json_string(json).is_some_and(|text| BLANKS.contains(&&*text));
        let (data_type, certainty) = match json.as_bytes().first()? {
            b'n' => return None,
            b'"' if is_blank() => (DataType::Text, Certainty::Blank),
            b'"' => (DataType::Text, Certainty::Open),
            b't' | b'f' => (DataType::Boolean, Certainty::Open),
            b'{' | b'[' => (DataType::Json, Certainty::Open),
            _ if json.parse::<i64>().is_ok() => (DataType::Long, Certainty::Open),
            _ => (DataType::Double, Certainty::Open),
        };
        self.admit(name, &data_type, certainty)
    }

    fn admit(&mut self, name: &str, data_type: &DataType, certainty: Certainty) -> Option<usize> {
        let Some(&position) = self.positions.get(name) else { return self.add(name, data_type, certainty) };
        let column = &mut self.columns[position];
        let old = &column.field.data_type;
        let new = match (column.certainty, certainty) {
            (_, Certainty::Blank) => return matches!(old, DataType::Text | DataType::Json).then_some(position),
            (Certainty::Blank, _) => data_type.clone(),
            _ if old == data_type => return Some(position),
            (Certainty::Written, _) => wider(old, data_type)?,
            (Certainty::Open, _) => wider(old, data_type).unwrap_or(if fits_text(old) && fits_text(data_type) {
                DataType::Text
            } else {
                DataType::Json
            }),
        };
        self.has_grown |= new != *old;
        column.field.data_type = new;
        if column.certainty == Certainty::Blank {
            column.certainty = Certainty::Open;
        }
        Some(position)
    }

    fn add(&mut self, name: &str, data_type: &DataType, certainty: Certainty) -> Option<usize> {
        let position = self.columns.len();
        let has_room = position < COLUMNS_MAX && (1..=NAME_BYTES_MAX).contains(&name.len());
        (has_room && self.taken_names.insert(name.to_lowercase())).then_some(())?;
        self.columns
            .push(Column { field: DataField { name: name.to_owned(), data_type: data_type.clone() }, certainty });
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

/// Whether the text of each value says what the value is.
fn fits_text(data_type: &DataType) -> bool {
    !matches!(data_type, DataType::Bytes | DataType::List(_) | DataType::Map(_) | DataType::Record(_) | DataType::Json)
}
