//! Checks the names and the settings that clients give to tables.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use liftbridge_metadata_raft::TableSettings;
use liftbridge_schemas::DataType;
use liftbridge_types::{NAME_BYTES_MAX, parse_duration, readable_duration};

use crate::errors::TableError;

const EVERY: RangeInclusive<Duration> = Duration::from_secs(5)..=Duration::from_hours(1);
/// Less than a day is probably a mistake, because only whole days are dropped.
const KEEP: RangeInclusive<Duration> = Duration::from_hours(24)..=Duration::from_hours(24 * 36_500);
const SNAPSHOTS: RangeInclusive<Duration> = Duration::ZERO..=Duration::from_hours(24 * 365);
/// The metadata of the cluster has them.
const COLUMNS_MAX: usize = 100;
const FOREVER: &str = "forever";

/// Settings as a client writes them. `None` leaves one as it is.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TableChanges {
    /// The time between two rounds.
    pub every: Option<String>,
    /// The age at which days are dropped, or `forever`.
    pub keep: Option<String>,
    /// How far back readers can go.
    pub snapshots: Option<String>,
    /// Further columns with a fixed type.
    pub columns: BTreeMap<String, String>,
    /// Whether the table may have the messages of an encrypted stream.
    pub unencrypted: Option<bool>,
}

impl TableChanges {
    /// The changes that lead to these settings.
    pub fn of(settings: &TableSettings) -> Self {
        Self {
            every: Some(readable_duration(settings.every)),
            keep: Some(settings.keep.map_or_else(|| FOREVER.to_owned(), readable_duration)),
            snapshots: Some(readable_duration(settings.snapshots)),
            columns: settings.columns.clone(),
            unencrypted: Some(settings.allows_unencrypted),
        }
    }

    pub(super) fn applied_to(&self, mut settings: TableSettings) -> Result<TableSettings, TableError> {
        if let Some(text) = &self.every {
            settings.every = time_within("every", text, &EVERY)?;
        }
        if let Some(text) = &self.keep {
            settings.keep = (text != FOREVER).then(|| time_within("keep", text, &KEEP)).transpose()?;
        }
        if let Some(text) = &self.snapshots {
            settings.snapshots = time_within("snapshots", text, &SNAPSHOTS)?;
        }
        for (name, type_name) in &self.columns {
            let type_name = checked_type(name, type_name)?;
            let namesake = settings.columns.iter().find(|(own, _)| own.to_lowercase() == name.to_lowercase());
            if let Some((own, own_type)) = namesake.filter(|present| *present != (name, &type_name)) {
                return Err(column_exists(own, own_type));
            }
            settings.columns.insert(name.clone(), type_name);
            if settings.columns.len() > COLUMNS_MAX {
                return Err(TableError::Invalid(format!("at most {COLUMNS_MAX} columns can have a fixed type")));
            }
        }
        settings.allows_unencrypted = self.unencrypted.unwrap_or(settings.allows_unencrypted);
        Ok(settings)
    }
}

pub(super) fn column_exists(name: &str, type_name: &str) -> TableError {
    let name = name.escape_debug();
    TableError::Refused(format!(
        "the table has the column `{name}` with the type `{type_name}`, and a column keeps its type: create a new table"
    ))
}

fn time_within(setting: &str, text: &str, allowed: &RangeInclusive<Duration>) -> Result<Duration, TableError> {
    parse_duration(text).ok().filter(|time| allowed.contains(time)).ok_or_else(|| {
        let [min, max] = [allowed.start(), allowed.end()].map(|time| readable_duration(*time));
        let or_forever = if setting == "keep" { ", or `forever`" } else { "" };
        TableError::Invalid(format!("`{setting}` is a time from {min} to {max}{or_forever}"))
    })
}

/// The type as a schema writes it.
fn checked_type(column: &str, type_name: &str) -> Result<String, TableError> {
    if !(1..=NAME_BYTES_MAX).contains(&column.len()) || column.starts_with('_') {
        let rule =
            format!("the name of a column has 1 to {NAME_BYTES_MAX} bytes, and only the table's own begin with `_`");
        return Err(TableError::Invalid(rule));
    }
    if column.contains(|letter: char| letter == '.' || letter.is_ascii_control()) {
        let column = column.escape_debug();
        return Err(TableError::Invalid(format!("the column of the field `{column}` has `_` in place of each dot")));
    }
    match DataType::of_iceberg_name(type_name) {
        Some(DataType::Decimal { precision, scale }) => Ok(format!("decimal({precision}, {scale})")),
        Some(_) => Ok(type_name.to_owned()),
        None => {
            let names = DataType::ICEBERG_NAMES.map(|(name, _)| name).join("`, `");
            let column = column.escape_debug();
            Err(TableError::Invalid(format!("the type of `{column}` must be one of `{names}` and `decimal(12,2)`")))
        }
    }
}

fn is_legal(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || letter == '_'
}

/// `mqtt.sensors` becomes `mqtt_sensors`. PyIceberg splits a name at its dots, and SQL needs quotes for most other
/// signs.
pub(crate) fn default_name(stream: &str) -> String {
    stream.replace(|letter| !is_legal(letter), "_")
}

pub(super) fn check_name(name: &str) -> Result<(), TableError> {
    if (1..=NAME_BYTES_MAX).contains(&name.len()) && name.chars().all(is_legal) {
        return Ok(());
    }
    Err(TableError::Invalid(format!("the name of a table has 1 to {NAME_BYTES_MAX} letters, digits and `_`")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_column(name: &str, type_name: &str) -> TableChanges {
        TableChanges { columns: [(name.to_owned(), type_name.to_owned())].into(), ..TableChanges::default() }
    }

    #[test]
    fn shown_settings_can_be_given_again() {
        let changes = TableChanges { keep: Some("365d".to_owned()), ..with_column("price", "decimal(9,2)") };
        let settings = changes.applied_to(TableSettings::default()).unwrap();
        assert_eq!(settings.columns["price"], "decimal(9, 2)");
        for settings in [settings, TableSettings::default()] {
            assert_eq!(TableChanges::of(&settings).applied_to(settings.clone()), Ok(settings));
        }
    }

    #[test]
    fn wrong_settings_are_refused() {
        let settings = with_column("id", "long").applied_to(TableSettings::default()).unwrap();
        let wrong = [
            TableChanges { every: Some("4s".to_owned()), ..TableChanges::default() },
            TableChanges { keep: Some("0".to_owned()), ..TableChanges::default() },
            with_column("id", "string"),
            with_column("ID", "long"),
            with_column("_time", "long"),
            with_column("http.status", "long"),
            with_column("at", "time"),
            with_column("price", "decimal(39,2)"),
        ];
        for changes in wrong {
            assert!(changes.applied_to(settings.clone()).is_err(), "{changes:?}");
        }
    }
}
