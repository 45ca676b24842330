//! The names that columns can have.

use std::borrow::Cow;

/// A field with a longer name gets no column.
pub(crate) const NAME_BYTES_MAX: usize = 255;

/// What the files are for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Target {
    Export,
    /// A `long` cannot become a `double` there. So numbers without a schema are doubles from the start.
    Iceberg,
}

impl Target {
    /// `http.status` becomes `http_status` in a table. Iceberg's readers take a dot for a step into a record, and
    /// refuse the whole table if two columns then have one name. Arrow cuts a name at a NUL.
    pub(crate) fn column_name(self, field: &str) -> Cow<'_, str> {
        let is_illegal = |letter: char| letter == '.' || letter.is_ascii_control();
        match self {
            Self::Iceberg if field.is_empty() => "_".into(),
            Self::Iceberg if field.bytes().any(|byte| is_illegal(byte.into())) => field.replace(is_illegal, "_").into(),
            _ => field.into(),
        }
    }
}
