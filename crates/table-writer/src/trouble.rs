//! Why a table has to wait.

use liftbridge_tables::iceberg::FormatError;
use liftbridge_tiered_storage::ArchiveError;

/// The reason in one line, for operators.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Trouble(pub(crate) String);

impl Trouble {
    /// An object is missing or damaged, so that waiting does not help.
    pub(crate) fn of_loss(path: &str, how: &str) -> Self {
        Self(format!(
            "the object {path} is {how}. Bring it back, or delete the table with `--keep-files` and create it again. \
             No lifecycle rule and no other engine may change a table's folder"
        ))
    }
}

impl From<String> for Trouble {
    fn from(reason: String) -> Self {
        Self(reason)
    }
}

impl From<ArchiveError> for Trouble {
    fn from(error: ArchiveError) -> Self {
        match error {
            ArchiveError::Lost { object, how } => Self::of_loss(&object, how),
            other => Self(other.to_string()),
        }
    }
}

impl From<FormatError> for Trouble {
    fn from(error: FormatError) -> Self {
        Self(format!("a Parquet file cannot be written: {error}"))
    }
}
