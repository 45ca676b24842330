//! What a user chooses for an export. All files of a folder agree on it.

use serde::{Deserialize, Serialize};

/// How a time of day is stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TimesOfDay {
    /// As Parquet's `TIME`.
    #[default]
    Time,
    /// As text, for readers that lack that type.
    Text,
}

/// The choices for a table. `None` leaves a choice as the folder has it, or else at its default.
#[derive(Clone, Debug, Default)]
pub struct TableOptions {
    /// The start of the names of the columns that all tables have, in place of `_`.
    pub column_prefix: Option<String>,
    /// See [`TimesOfDay`].
    pub times_of_day: Option<TimesOfDay>,
}

impl TableOptions {
    pub(crate) fn or(&self, other: &Self) -> Self {
        Self {
            column_prefix: self.column_prefix.clone().or_else(|| other.column_prefix.clone()),
            times_of_day: self.times_of_day.or(other.times_of_day),
        }
    }
}
