//! The flags of `publish --csv`. They mean the same as the parameters of the HTTP API.

use liftbridge_ingest_formats::{
    Charset, ColumnType, ColumnTypes, CsvOptions, CsvReading, HeaderRow, LINE_BYTES_MAX, Layout, OptionNames, Options,
    Quotes,
};

const FLAGS: OptionNames = OptionNames {
    skip: "--header-line",
    comma: "--delimiter ,",
    columns: "--columns",
    header_first: "--header-line 1",
    short_rows: "--short-rows null",
    decimal: "--decimal",
    types: "--types ",
    windows_1252: "--encoding windows-1252",
    quotes_double: "--quotes double",
    quotes_none: "--quotes none",
};

#[derive(Debug, clap::Args)]
pub(super) struct CsvArguments {
    /// The lines are CSV with a header row, which is not published. Each record is published as it stands, or
    /// encoded if the stream has a schema check. A file with a bad record is refused before anything is sent.
    #[arg(long, conflicts_with = "message")]
    pub(super) csv: bool,
    /// Publish each CSV record as a JSON object with the names of the columns, as the HTTP API does.
    #[arg(long, requires = "csv")]
    json_rows: bool,
    /// The CSV is from `log export`: publish its messages, with their keys and headers. They get new offsets and times.
    #[arg(long, requires = "csv", conflicts_with_all = ["json_rows", "key_column", "id_column", "key"])]
    exported: bool,
    /// Take the key of each CSV record from this column. A record with an empty key is bad.
    #[arg(long, alias = "key-field", requires = "csv", conflicts_with = "key", value_name = "NAME")]
    key_column: Option<String>,
    /// Take the message id of each CSV record from this column. A record is not stored if the stream has stored one
    /// with its id within `duplicate-window`, so the command can be run again.
    #[arg(long, requires = "csv", conflicts_with = "round_robin", value_name = "NAME")]
    pub(super) id_column: Option<String>,
    /// What separates the columns of CSV: one character or `tab`. Without it, a `sep=` line or the first rows tell.
    #[arg(long, requires = "csv", value_parser = delimiter, value_name = "CHARACTER")]
    delimiter: Option<u8>,
    /// What a quote means in CSV: `double` quotes enclose fields, and with `none` a quote is a normal character.
    /// Without it, a file with tabs or bars is refused if it can be read in both ways.
    #[arg(long, requires = "csv", value_parser = quotes, value_name = "FORM")]
    quotes: Option<Quotes>,
    /// Line of the CSV header row, where other rows stand above it or it looks like data.
    #[arg(long, requires = "csv", value_parser = clap::value_parser!(u64).range(1..), value_name = "NUMBER")]
    header_line: Option<u64>,
    /// The names of the columns, for CSV without a header row, as in time,host,load.
    #[arg(long, requires = "csv", value_delimiter = ',', value_name = "NAMES")]
    columns: Option<Vec<String>>,
    /// With `null`, a CSV record may lack fields at its end. Otherwise it is bad, because it may have been cut off.
    #[arg(long, requires = "csv", value_parser = ["refuse", "null"], value_name = "RULE")]
    short_rows: Option<String>,
    /// With `skip`, a bad CSV record is named on standard error, and the others are published.
    #[arg(long, requires = "csv", value_parser = ["refuse", "skip"], value_name = "RULE")]
    bad_rows: Option<String>,
    /// The decimal sign of numbers in JSON rows and encoded rows. Without it, numbers in a file with semicolons stay
    /// text.
    #[arg(long, requires = "csv", value_parser = [".", ","], value_name = "SIGN")]
    decimal: Option<String>,
    /// The types in JSON rows: `text` for all columns, or a list such as zip:text,temp:number. A schema has its own.
    #[arg(long, requires = "json_rows", value_parser = types, value_name = "LIST")]
    types: Option<ColumnTypes>,
}

impl CsvArguments {
    /// Whether the input is CSV whose columns a schema can describe.
    pub(super) fn has_rows(&self) -> bool {
        self.csv && !self.exported
    }

    /// Whether a decimal sign is given that only a schema would use.
    pub(super) fn needs_schema(&self) -> bool {
        self.decimal.is_some() && !self.json_rows
    }

    /// The options for rows that are encoded. All fields stay text, so that the schema gives the types.
    pub(super) fn options_for_schema(&self, charset: Option<Charset>, field_names: Vec<String>) -> Options {
        let mut options = self.options(charset);
        if let Layout::Csv(csv) = &mut options.layout {
            (csv.default_type, csv.types, csv.keeps_rows) = (ColumnType::Text, Vec::new(), false);
            csv.field_names = field_names;
        }
        options
    }

    pub(super) fn reading(&self, is_file: bool) -> CsvReading {
        CsvReading { is_file, skips_bad_rows: self.bad_rows.as_deref() == Some("skip"), is_exported: self.exported }
    }

    pub(super) fn options(&self, charset: Option<Charset>) -> Options {
        let types = self.types.clone().unwrap_or_default();
        let csv = CsvOptions {
            field_names: Vec::new(),
            delimiter: self.delimiter,
            decimal: self.decimal.as_ref().and_then(|sign| sign.bytes().next()),
            skipped_lines: 0,
            header: self.header_line.map_or(HeaderRow::Detected, HeaderRow::InLine),
            columns: self.columns.as_ref().map(|names| names.iter().map(|name| name.trim().to_owned()).collect()),
            default_type: if self.exported { ColumnType::Text } else { types.of_all },
            types: types.named,
            fills_short_rows: self.short_rows.as_deref() == Some("null"),
            quotes: self.quotes.unwrap_or_default(),
            id_column: self.id_column.clone(),
            keeps_rows: !self.json_rows && !self.exported,
            option_names: &FLAGS,
        };
        let key_field = self.key_column.clone();
        Options { key_field, charset, message_bytes_max: LINE_BYTES_MAX, ..Options::new(Layout::Csv(csv)) }
    }
}

/// Reads a delimiter, which is one byte.
fn delimiter(text: &str) -> Result<u8, String> {
    match text.as_bytes() {
        b"tab" | b"\\t" => Ok(b'\t'),
        [byte] if byte.is_ascii() && !matches!(byte, b'"' | b'\r' | b'\n') => Ok(*byte),
        _ => Err("one character, or `tab`".to_owned()),
    }
}

fn quotes(text: &str) -> Result<Quotes, &'static str> {
    Quotes::named(text).ok_or("`double` or `none`")
}

fn types(text: &str) -> Result<ColumnTypes, &'static str> {
    ColumnTypes::parse(text).ok_or(ColumnTypes::ALLOWED)
}
