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
    /// The fields of a schema for the rows. The header may spell them in another case, and may stand below a title.
    pub field_names: Vec<String>,
    /// The type of the columns that `types` does not name.
    pub default_type: ColumnType,
    /// The types of columns, by name.
    pub types: Vec<(String, ColumnType)>,
    /// Whether missing fields at the end of a row are null. Otherwise the row is bad: it may have been cut off.
    pub fills_short_rows: bool,
    /// What a quote at the start of a field means.
    pub quotes: Quotes,
    /// The column with the message id of each row.
    pub id_column: Option<String>,
    /// Whether a message has the bytes of its row, without the line end, instead of a JSON object.
    pub keeps_rows: bool,
    /// How errors spell the options.
    pub option_names: &'static OptionNames,
}

/// What a quote at the start of a field means. Files with tabs or `|` exist in both forms.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Quotes {
    /// As [`Quotes::Double`]. With tabs or `|`, a row is refused if it could be meant in both ways.
    #[default]
    Detected,
    /// As [`Quotes::Detected`], for a sender that has named a format without quoting. A comma in a field is then no
    /// reason for its quotes.
    Unlikely,
    /// It opens a quoted field, in which quotes are doubled.
    Double,
    /// It is a normal character.
    None,
}

impl Quotes {
    /// The form with this name: `double` or `none`.
    pub fn named(name: &str) -> Option<Self> {
        match name {
            "double" => Some(Self::Double),
            "none" => Some(Self::None),
            _ => None,
        }
    }
}

/// What a sender writes to set an option. Errors repeat these texts as advice.
#[derive(Debug, PartialEq, Eq)]
pub struct OptionNames {
    /// There are lines above the header.
    pub skip: &'static str,
    /// The separator is the comma.
    pub comma: &'static str,
    /// The names of the columns follow.
    pub columns: &'static str,
    /// The first row is the header.
    pub header_first: &'static str,
    /// Rows may be short.
    pub short_rows: &'static str,
    /// The decimal sign follows.
    pub decimal: &'static str,
    /// The types of columns follow, without a blank.
    pub types: &'static str,
    /// The text is in Windows' character set for Western Europe.
    pub windows_1252: &'static str,
    /// [`Quotes::Double`].
    pub quotes_double: &'static str,
    /// [`Quotes::None`].
    pub quotes_none: &'static str,
}

impl Default for &'static OptionNames {
    fn default() -> Self {
        &OptionNames {
            skip: "skip=",
            comma: "delimiter=,",
            columns: "columns=",
            header_first: "header=first",
            short_rows: "short_rows=null",
            decimal: "decimal=",
            types: "types=",
            windows_1252: "Content-Type: text/csv; charset=windows-1252",
            quotes_double: "quotes=double",
            quotes_none: "quotes=none",
        }
    }
}

/// Whether the first row is a header row.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum HeaderRow {
    /// With [`CsvOptions::columns`], it is one if it has these names. Otherwise it must look like one, or a row
    /// below a title must have the column of the key or of the id.
    #[default]
    Detected,
    /// It is one, whatever it has.
    First,
    /// The header begins in this line, counted from 1, whatever it has.
    InLine(u64),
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

/// The type of all columns, and those of single ones.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ColumnTypes {
    /// For [`CsvOptions::default_type`].
    pub of_all: ColumnType,
    /// For [`CsvOptions::types`].
    pub named: Vec<(String, ColumnType)>,
}

impl ColumnTypes {
    /// What [`ColumnTypes::parse`] takes.
    pub const ALLOWED: &'static str = "`text`, or a list such as `zip:text,temp:number`";

    /// Reads a list of types.
    pub fn parse(list: &str) -> Option<Self> {
        let mut types = Self::default();
        for entry in list.split(',') {
            match entry.rsplit_once(':') {
                Some((name, "text")) => types.named.push((name.trim().to_owned(), ColumnType::Text)),
                Some((name, "number")) => types.named.push((name.trim().to_owned(), ColumnType::Number)),
                None if entry == "text" => types.of_all = ColumnType::Text,
                _ => return None,
            }
        }
        Some(types)
    }
}
