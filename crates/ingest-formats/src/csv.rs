//! CSV as people save it. Each row becomes a JSON object with the names of the header row.

mod columns;
mod fields;
mod options;
#[cfg(test)]
mod tests;
mod value;

pub use options::{ColumnType, CsvOptions, HeaderRow};

use crate::bad_row::{Fault, Reach};
use crate::key_field;
use crate::syntax::{Draft, Input, Step, Syntax, too_long};
use columns::Columns;
use fields::{Field, Split};

/// Reads CSV.
pub(crate) struct Csv {
    options: CsvOptions,
    key_field: Option<String>,
    /// Whether a line `sep=` can still come.
    is_at_start: bool,
    has_skipped: bool,
    /// `None` until the header row is read.
    columns: Option<Columns>,
    fields: Vec<Field>,
    /// A field without its doubled quotes.
    unquoted: Vec<u8>,
}

impl Csv {
    pub(crate) fn new(options: CsvOptions, key_field: Option<String>) -> Self {
        Self {
            options,
            key_field,
            is_at_start: true,
            has_skipped: false,
            columns: None,
            fields: Vec::new(),
            unquoted: Vec::new(),
        }
    }

    /// Passes a line before the header row: `sep=;`, which Excel knows, or a title.
    fn pass_title(&mut self, input: Input<'_>) -> Option<Step> {
        if !self.is_at_start && self.options.skipped_lines == 0 {
            return None;
        }
        let Some((line, used)) = fields::physical_line(input) else { return Some(Step::Short) };
        if std::mem::take(&mut self.is_at_start)
            && let [b's', b'e', b'p', b'=', delimiter] = *line
            && delimiter.is_ascii()
        {
            self.options.delimiter.get_or_insert(delimiter);
            return Some(Step::Passed(used));
        }
        self.options.skipped_lines = self.options.skipped_lines.checked_sub(1)?;
        self.has_skipped = true;
        Some(Step::Passed(used))
    }

    /// Takes the columns from the options, or from the first row.
    fn read_header(&mut self, row: &[u8], delimiter: u8) -> Result<Step, Fault> {
        let name = |field: &Field| String::from_utf8_lossy(field.text(row, &mut self.unquoted)).trim().to_owned();
        let first_row: Vec<String> = self.fields.iter().map(name).collect();
        let is_header = self.options.header == HeaderRow::First
            || self.options.columns.as_ref().is_none_or(|names| names.iter().eq(columns::without_trailing(&first_row)));
        if is_header {
            check_utf8(row)?;
        }
        if self.options.columns.is_none() && self.options.header != HeaderRow::First {
            columns::check_looks_like_header(&first_row)?;
        }
        let names = self.options.columns.as_ref().unwrap_or(&first_row);
        self.columns = Some(Columns::new(names, delimiter, &self.options, self.key_field.as_deref())?);
        Ok(Step::Passed(if is_header { row.len() } else { 0 }))
    }

    fn write_row(&mut self, row: &[u8], draft: &mut Draft) -> Result<(), Fault> {
        let Some(columns) = &self.columns else { return Ok(()) };
        check_utf8(row)?;
        let (wanted, found) = (columns.names.len(), self.fields.len());
        let counts =
            || format!("the row has {found} field{}, the header has {wanted}", if found == 1 { "" } else { "s" });
        // Under a title line, a file with another separator would become one column of text.
        let other = |field: &&Field| columns.is_delimiter_assumed && !field.is_quoted;
        if self
            .fields
            .first()
            .filter(other)
            .is_some_and(|field| fields::has_delimiter(field.text(row, &mut self.unquoted)))
        {
            return Err(Fault::new(
                "the row has a separator, and the header has none: are there lines above the header? say `skip=`, or \
                 `delimiter=,` if this is one column",
            ));
        }
        if self.fields.iter().skip(wanted).any(|extra| !extra.is_empty()) {
            let hint = if wanted == 1 {
                "are there lines above the header? say `skip=`"
            } else {
                "quote fields that contain the separator, or say `skip=` if there are lines above the header"
            };
            return Err(Fault::new(format!("{}: {hint}", counts())));
        }
        if found < wanted && !self.options.fills_short_rows {
            let hint = "say `short_rows=null` if fields at the end may be missing";
            return Err(Fault::new(format!("{}: {hint}", counts())));
        }
        for (number, column) in columns.each.iter().enumerate() {
            let field = self.fields.get(number).copied().unwrap_or_default();
            let text = field.text(row, &mut self.unquoted);
            let in_column = |fault: Fault| fault.in_column(columns.names[number].as_bytes());
            if columns.key == Some(number) {
                draft.set_key(Some(text).filter(|key| !key.is_empty()).ok_or_else(|| in_column(key_field::empty()))?);
            }
            draft.value.extend_from_slice(&column.prefix);
            value::write(text, field.is_quoted, column.kind, columns.decimal, &mut draft.value).map_err(in_column)?;
        }
        draft.value.push(b'}');
        Ok(())
    }
}

impl Syntax for Csv {
    fn step(&mut self, input: Input<'_>, draft: &mut Draft) -> Step {
        if input.bytes.is_empty() && input.is_last && self.has_skipped && self.columns.is_none() {
            return Step::fatal(Fault::new("no row is left after the lines of `skip=`"), 0);
        }
        if let Some(step) = self.pass_title(input) {
            return step;
        }
        let known = self.columns.as_ref().map(|columns| columns.delimiter).or(self.options.delimiter);
        let Some(delimiter) =
            known.or_else(|| fields::guess_delimiter(input, self.options.columns.as_ref().map(Vec::len)))
        else {
            return Step::Short;
        };
        match fields::split(input, delimiter, &mut self.fields) {
            Split::Short { open_quote: Some(at) } if input.is_last => Step::fatal(unclosed_quote(), at),
            Split::Unclosed(at) => Step::fatal(unclosed_quote(), at),
            Split::Short { .. } => Step::Short,
            Split::Bad { fault, at, used } => {
                Step::Bad { fault, at, used, reach: if self.columns.is_some() { Reach::Row } else { Reach::Rest } }
            }
            // Excel leaves empty rows and rows of separators behind.
            Split::Row(used) if self.fields.iter().all(|field| field.is_empty() && !field.is_quoted) => {
                Step::Passed(used)
            }
            Split::Row(used)
                if input.bytes[..used].trim_ascii().is_empty()
                    && self.columns().is_none_or(|names| names.len() > 1) =>
            {
                Step::Passed(used)
            }
            Split::Row(used) if self.columns.is_none() => {
                self.read_header(&input.bytes[..used], delimiter).unwrap_or_else(|fault| Step::fatal(fault, 0))
            }
            Split::Row(used) => Step::row(self.write_row(&input.bytes[..used], draft), used),
        }
    }

    fn too_long(&self, input: &[u8], message_bytes_max: usize) -> Step {
        let delimiter = self.columns.as_ref().map_or(b',', |columns| columns.delimiter);
        match fields::split(Input { bytes: input, is_last: false }, delimiter, &mut Vec::new()) {
            Split::Short { open_quote: Some(at) } => {
                let reason = format!("a quote is not closed within the {message_bytes_max} bytes of a message");
                Step::fatal(Fault::new(reason), at)
            }
            _ => Step::fatal(too_long(message_bytes_max), 0),
        }
    }

    fn columns(&self) -> Option<&[String]> {
        self.columns.as_ref().map(|columns| &columns.names[..])
    }
}

fn unclosed_quote() -> Fault {
    Fault::new("a quote is not closed")
}

fn check_utf8(row: &[u8]) -> Result<(), Fault> {
    std::str::from_utf8(row).map(drop).map_err(|error| {
        let byte = error.valid_up_to() + 1;
        Fault::new(format!(
            "not UTF-8 at byte {byte}: if this comes from Excel, send `Content-Type: text/csv; charset=windows-1252`"
        ))
    })
}
