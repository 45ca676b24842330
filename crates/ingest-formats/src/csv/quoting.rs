//! Decides whether quotes enclose a field or belong to its value, where the sender has not said so.
//!
//! Spreadsheets quote fields in files with tabs or `|`. Databases and public data sets write such files without any
//! quoting. Read in the wrong way, a value loses its quotes, or the rows between two quotes become one.

use super::fields::Field;
use super::options::{CsvOptions, Quotes};
use crate::bad_row::{Fault, shown};

/// What the rows so far have shown about their quotes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Quoting {
    #[default]
    Unknown,
    /// A row had quotes that a spreadsheet would have written.
    Likely,
    /// A field without quotes around it had a quote, which a spreadsheet would not have written.
    Doubted,
    /// All names in the header are quoted.
    Certain,
}

impl Quoting {
    /// Whether quotes in a file with this separator can be meant in both ways.
    pub(super) fn is_open(self, delimiter: u8, options: &CsvOptions) -> bool {
        matches!(delimiter, b'\t' | b'|')
            && matches!(options.quotes, Quotes::Detected | Quotes::Unlikely)
            && self != Self::Certain
    }

    /// Refuses a row whose quoted `fields` may be several rows.
    pub(super) fn check_not_merged(
        row: &[u8],
        fields: &[Field],
        delimiter: u8,
        options: &CsvOptions,
    ) -> Result<(), Fault> {
        let quoted = || fields.iter().filter(|field| field.is_quoted).map(|field| field.written(row));
        let Some(lines) = quoted().find(|text| memchr::memchr2(b'\r', b'\n', text).is_some()) else { return Ok(()) };
        // Two whole rows have more separators than one. So some would stand within the quotes.
        if fields.len() > 1 && !options.fills_short_rows && !quoted().any(|text| text.contains(&delimiter)) {
            return Ok(());
        }
        let first_line = lines.split(|byte| [b'\r', b'\n', delimiter].contains(byte)).next().unwrap_or_default();
        Err(undecided(&format!("the quote before `{}` would join several lines", shown(first_line)), options))
    }

    /// Refuses a row with quotes that a spreadsheet would not have needed, and a body that has quotes of both kinds.
    pub(super) fn check_needed(
        &mut self,
        row: &[u8],
        fields: &[Field],
        delimiter: u8,
        options: &CsvOptions,
    ) -> Result<(), Fault> {
        if memchr::memchr(b'"', row).is_none() {
            return Ok(());
        }
        if fields.iter().any(|field| !field.is_quoted && field.written(row).contains(&b'"')) {
            if *self == Self::Likely {
                return Err(undecided(
                    "this row has a quote as a normal character, and an earlier one around a field",
                    options,
                ));
            }
            *self = Self::Doubted;
        }
        // Between tabs, Excel also quotes a field for the separator of its CSV.
        let may_be_excel = delimiter == b'\t' && options.quotes == Quotes::Detected;
        let is_reason =
            |byte: &u8| [b'"', b'\r', b'\n', delimiter].contains(byte) || (may_be_excel && b",;".contains(byte));
        for text in fields.iter().filter(|field| field.is_quoted).map(|field| field.written(row)) {
            if *self == Self::Doubted || !(text.is_empty() || text.iter().any(is_reason)) {
                return Err(undecided(
                    &format!("the quotes around `{}` may belong to the value", shown(text)),
                    options,
                ));
            }
            *self = Self::Likely;
        }
        Ok(())
    }
}

fn undecided(what: &str, options: &CsvOptions) -> Fault {
    let names = options.option_names;
    Fault::new(format!(
        "{what}: say `{}` if quotes are normal characters, or `{}` if they enclose fields",
        names.quotes_none, names.quotes_double
    ))
}
