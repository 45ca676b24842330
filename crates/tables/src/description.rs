//! What an export remembers between its runs.
//!
//! From format 2 on, it is in the footer of each Parquet file, because Polars reads no folder that has another kind of
//! file with content. Format 1 has it in `_export.json`. Format 3 adds the identities of fields.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::ErrorKind;
use std::ops::RangeInclusive;
use std::path::Path;

use liftbridge_schemas::{DataField, NamedTypes};
use parquet::file::metadata::{KeyValue, ParquetMetaDataReader};
use serde::{Deserialize, Serialize};

use crate::error::TableError;
use crate::options::{TableOptions, TimesOfDay};
use crate::renames::Renames;

const FORMAT: u32 = 3;
const FOOTER_KEY: &str = "liftbridge.export";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Description {
    format: u32,
    pub(crate) stream: String,
    /// In nanoseconds. It tells the stream from an earlier one of its name.
    pub(crate) created: Option<i64>,
    /// It counts the files. The description with the highest number holds.
    #[serde(default)]
    pub(crate) sequence: u64,
    #[serde(default = "usual_prefix")]
    pub(crate) column_prefix: String,
    #[serde(default)]
    pub(crate) times_of_day: TimesOfDay,
    #[serde(default = "named_types_of_format_1")]
    pub(crate) named_types: NamedTypes,
    #[serde(default)]
    pub(crate) renames: Renames,
    pub(crate) columns: Vec<DataField>,
    /// The fields with an integer that a double would round.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) large_integers: BTreeSet<String>,
    /// Only in format 1: how far a partition was read, where that is beyond its files.
    #[serde(default, skip_serializing)]
    pub(crate) passed: BTreeMap<u32, u64>,
}

fn usual_prefix() -> String {
    "_".to_owned()
}

/// Its columns have the types that store them, and must go on getting their values.
fn named_types_of_format_1() -> NamedTypes {
    NamedTypes::Stored
}

impl Description {
    pub(crate) fn new(stream: &str, created: Option<i64>, options: &TableOptions) -> Self {
        Self {
            format: FORMAT,
            stream: stream.to_owned(),
            created,
            sequence: 0,
            column_prefix: options.column_prefix.clone().unwrap_or_else(usual_prefix),
            times_of_day: options.times_of_day.unwrap_or_default(),
            named_types: NamedTypes::Decoded,
            renames: Renames::Joined,
            columns: Vec::new(),
            large_integers: BTreeSet::new(),
            passed: BTreeMap::new(),
        }
    }

    /// The description for the next file.
    pub(crate) fn next(&self, columns: Vec<DataField>, large_integers: BTreeSet<String>) -> Self {
        Self { format: FORMAT, sequence: self.sequence.saturating_add(1), columns, large_integers, ..self.clone() }
    }

    pub(crate) fn has_identities(&self) -> bool {
        self.format >= 3
    }

    pub(crate) fn agrees_with(&self, options: &TableOptions) -> bool {
        options.column_prefix.as_ref().is_none_or(|prefix| *prefix == self.column_prefix)
            && options.times_of_day.is_none_or(|form| form == self.times_of_day)
    }

    pub(crate) fn footer(&self) -> KeyValue {
        KeyValue::new(FOOTER_KEY.to_owned(), serde_json::to_string(self).expect("a description is always JSON"))
    }

    /// `None` for a file of format 1.
    pub(crate) fn in_footer(path: &Path) -> Result<Option<Self>, TableError> {
        let file = File::open(path).map_err(TableError::at(path))?;
        let footer = ParquetMetaDataReader::new().parse_and_finish(&file).map_err(|error| unreadable(path, &error))?;
        let mut entries = footer.file_metadata().key_value_metadata().into_iter().flatten();
        let text = entries.find(|entry| entry.key == FOOTER_KEY).and_then(|entry| entry.value.as_ref());
        text.map(|text| Self::parse(path, text.as_bytes(), 2..=FORMAT)).transpose()
    }

    pub(crate) fn of_format_1(path: &Path) -> Result<Option<Self>, TableError> {
        let bytes = match fs::read(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            read => read.map_err(TableError::at(path))?,
        };
        Self::parse(path, bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&bytes), 1..=1).map(Some)
    }

    fn parse(path: &Path, json: &[u8], formats: RangeInclusive<u32>) -> Result<Self, TableError> {
        let found: Self = serde_json::from_slice(json).map_err(|error| unreadable(path, &error))?;
        if formats.contains(&found.format) {
            Ok(found)
        } else {
            Err(unreadable(path, &format!("it has format {}", found.format)))
        }
    }
}

fn unreadable(path: &Path, reason: &dyn std::fmt::Display) -> TableError {
    TableError::Unreadable { path: path.to_owned(), reason: reason.to_string() }
}
