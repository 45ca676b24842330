//! What a sender can say about its CSV.

/// The options of CSV. With the defaults, the first row has the names, and each field's text decides its type.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CsvOptions {
    /// The separator, an ASCII character. `None` = a line `sep=` or the header row shows it.
    pub delimiter: Option<u8>,
    /// The decimal sign, `.` or `,`. `None` = the point, but a file with semicolons has no numbers, because `1.234` can
    /// mean two numbers there.
    pub decimal: Option<u8>,
    /// How many lines are above the header row.
    pub skipped_lines: u64,
    /// Whether the first row is a header row.
    pub header: HeaderRow,
    /// The names of the columns, in place of a header row.
    pub columns: Option<Vec<String>>,
    /// The type of the columns that `types` does not name.
    pub default_type: ColumnType,
    /// The types of columns, by name.
    pub types: Vec<(String, ColumnType)>,
    /// Whether missing fields at the end of a row are null. Otherwise the row is bad: it may have been cut off.
    pub fills_short_rows: bool,
}

/// Whether the first row is a header row.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum HeaderRow {
    /// With [`CsvOptions::columns`], it is one if it has these names. Otherwise it must be one, and must not begin with
    /// a number.
    #[default]
    Detected,
    /// It is one, whatever it has.
    First,
}

/// The type of a column's values. An empty field without quotes is null in every type.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ColumnType {
    /// A field without quotes is a number or a boolean if it certainly is one. Everything else is text.
    #[default]
    Detected,
    /// Text.
    Text,
    /// A number, also in quotes or between blanks. Any other field is a bad row.
    Number,
}
