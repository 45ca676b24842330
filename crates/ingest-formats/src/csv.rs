//! CSV as people save it. Each row becomes a JSON object with the names of the header row, or keeps its bytes.

mod columns;
mod export;
mod field_names;
mod fields;
mod found_types;
mod header;
mod options;
mod quoting;
mod sample;
#[cfg(test)]
mod tests;
mod value;

use bytes::Bytes;
use liftbridge_types::{Header, MESSAGE_ID_BYTES_MAX, MESSAGE_ID_HEADER};

pub use export::Cells;
pub use found_types::{TypeReport, TypedColumn};
pub use options::{ColumnType, ColumnTypes, CsvOptions, HeaderRow, OptionNames, Quotes};

use crate::bad_row::{Fault, Reach};
use crate::key_field;
use crate::syntax::{Draft, Input, Step, Syntax, too_long};
use columns::Columns;
use field_names::FieldNames;
use fields::{Dialect, Field, Split};
use found_types::FoundTypes;
use quoting::Quoting;
use sample::{Sample, TwoHeaders};

/// Old programs mark the end of a text with this byte.
const END_OF_TEXT: u8 = 0x1a;

/// Reads CSV.
#[derive(Default)]
pub(crate) struct Csv {
    options: CsvOptions,
    key_field: Option<String>,
    /// Whether the first line is read, which can be `sep=`.
    is_past_start: bool,
    has_skipped: bool,
    /// Whether the header is judged by the rows that have come.
    is_hurried: bool,
    /// `None` until the header row is read.
    columns: Option<Columns>,
    /// The header row without its line end. It comes again in a file that was joined from several.
    header: Option<Vec<u8>>,
    repeated_header_count: u64,
    kept_mark_count: u64,
    /// For each column, the types in the good rows so far.
    found_types: Vec<FoundTypes>,
    /// The types in the row that is being written. They do not count if it turns out to be bad.
    row_types: Vec<FoundTypes>,
    quoting: Quoting,
    fields: Vec<Field>,
    /// A field without its doubled quotes.
    unquoted: Vec<u8>,
}

impl Csv {
    pub(crate) fn new(mut options: CsvOptions, key_field: Option<String>) -> Self {
        if let HeaderRow::InLine(line) = options.header {
            options.skipped_lines = line.saturating_sub(1);
        }
        Self { options, key_field, ..Self::default() }
    }

    /// Passes a line before the header row: `sep=;`, which Excel knows, or a title.
    fn pass_title(&mut self, input: Input<'_>) -> Option<Step> {
        if self.is_past_start && self.options.skipped_lines == 0 {
            return None;
        }
        let Some((line, used)) = fields::physical_line(input) else { return Some(Step::Short) };
        if !std::mem::replace(&mut self.is_past_start, true)
            && let Some((name, [delimiter, padding @ ..])) = line.split_at_checked(4)
            && name.eq_ignore_ascii_case(b"sep=")
            && delimiter.is_ascii()
            && padding.iter().all(|byte| byte == delimiter)
        {
            self.options.delimiter.get_or_insert(*delimiter);
            if matches!(self.options.header, HeaderRow::InLine(_)) {
                self.options.skipped_lines = self.options.skipped_lines.saturating_sub(1);
            }
            return Some(Step::Passed(used));
        }
        self.options.skipped_lines = self.options.skipped_lines.checked_sub(1)?;
        self.has_skipped = true;
        Some(Step::Passed(used))
    }

    /// Holds the first row against those below it. Returns a step if the row cannot be taken as the header yet.
    fn survey(&mut self, input: Input<'_>, first_row: &[String], dialect: Dialect) -> Result<Option<Step>, Fault> {
        let (sample, is_detected) = (Sample::of(input), self.options.header == HeaderRow::Detected);
        let rows = sample.rows(dialect);
        if !(sample.is_complete || self.is_hurried && rows.len() > 1) {
            return Ok(Some(Step::Short));
        }
        let named = self.key_field.as_ref().or(self.options.id_column.as_ref());
        let fields = FieldNames::new(&self.options.field_names);
        let count_known = |row: &[String]| {
            let called = named.and_then(|name| columns::called(name, row).first().copied());
            (0..row.len()).filter(|column| called == Some(*column) || fields.find(&row[*column]).is_some()).count()
        };
        let knows_names = named.is_some() || !self.options.field_names.is_empty();
        if is_detected && knows_names {
            match sample.header_with(count_known, self.options.delimiter, dialect.has_quoting) {
                Ok(Some(title_bytes @ 1..)) => return Ok(Some(Step::Passed(title_bytes))),
                Ok(_) => {}
                Err(TwoHeaders) => return Err(header::ambiguous(self.options.option_names)),
            }
        }
        if self.options.delimiter.is_none()
            && let Some(better) = sample.better_delimiter(dialect)
        {
            self.options.delimiter = Some(better);
            return Ok(Some(Step::Passed(0)));
        }
        // A row with a column that the sender has named is the header.
        if is_detected && named.is_none() && self.options.types.is_empty() {
            header::check(first_row, rows.get(1).map_or(&[], Vec::as_slice), self.options.option_names)?;
        }
        Ok(None)
    }

    /// Takes the columns from the options, or from the first row, which has `used` bytes.
    fn read_header(&mut self, input: Input<'_>, used: usize, dialect: Dialect) -> Result<Step, Fault> {
        let row = &input.bytes[..used];
        let first_row: Vec<String> = self.fields.iter().map(|field| field.name(row)).collect();
        let is_header = self.options.header != HeaderRow::Detected
            || self.options.columns.as_ref().is_none_or(|names| names.iter().eq(columns::without_trailing(&first_row)));
        if is_header {
            check_utf8(row, self.options.option_names)?;
        }
        if self.options.columns.is_none()
            && let Some(step) = self.survey(input, &first_row, dialect)?
        {
            return Ok(step);
        }
        let names = self.options.columns.as_ref().unwrap_or(&first_row);
        let columns = Columns::new(names, dialect.delimiter, &self.options, self.key_field.as_deref())?;
        // With a single column, a value may well be the same word as the name.
        self.header = (is_header && columns.names.len() > 1).then(|| without_line_end(row).to_vec());
        self.found_types = vec![FoundTypes::NONE; columns.names.len()];
        self.columns = Some(columns);
        if is_header && self.fields.iter().all(|field| field.is_quoted) {
            self.quoting = Quoting::Certain;
        }
        Ok(Step::Passed(if is_header { used } else { 0 }))
    }

    /// The step for the `fields` of a row with `used` bytes. An error ends the body.
    fn take_row(&mut self, input: Input<'_>, used: usize, dialect: Dialect, draft: &mut Draft) -> Result<Step, Fault> {
        let row = &input.bytes[..used];
        // Excel leaves empty rows and rows of separators behind.
        if self.fields.iter().all(|field| field.is_empty() && !field.is_quoted)
            || row.trim_ascii() == [END_OF_TEXT]
            || (row.trim_ascii().is_empty() && self.columns().is_none_or(|names| names.len() > 1))
        {
            return Ok(Step::Passed(used));
        }
        let is_quoting_open = self.quoting.is_open(dialect.delimiter, &self.options);
        if is_quoting_open {
            Quoting::check_not_merged(row, &self.fields, dialect.delimiter, &self.options)?;
        }
        if self.columns.is_none() {
            return self.read_header(input, used, dialect);
        }
        if self.header.as_deref() == Some(without_line_end(row)) {
            self.repeated_header_count += 1;
            return Ok(Step::Passed(used));
        }
        if is_quoting_open {
            self.quoting.check_needed(row, &self.fields, dialect.delimiter, &self.options)?;
        }
        Ok(Step::row(self.check_row(row).and_then(|()| self.write_row(row, draft)), used))
    }

    /// Refuses a row that is no text, or that does not have the fields of the header.
    fn check_row(&self, row: &[u8]) -> Result<(), Fault> {
        let Some(columns) = &self.columns else { return Ok(()) };
        let names @ OptionNames { skip, comma, short_rows, quotes_double, .. } = self.options.option_names;
        check_utf8(row, names)?;
        let (wanted, found) = (columns.names.len(), self.fields.len());
        // Under a title line, a file with another separator would become one column of text.
        let is_other = |field: &Field| !field.is_quoted && fields::has_delimiter(field.written(row));
        if columns.is_delimiter_assumed && self.fields.first().is_some_and(is_other) {
            return Err(Fault::new(format!(
                "the row has a separator, and the header has none: are there lines above the header? say `{skip}`, or \
                 `{comma}` if this is one column"
            )));
        }
        let is_long = self.fields.iter().skip(wanted).any(|extra| !extra.is_empty());
        if !is_long && (found >= wanted || self.options.fills_short_rows) {
            return Ok(());
        }
        let hint = match is_long {
            _ if self.options.quotes == Quotes::None && row.contains(&b'"') => {
                format!("say `{quotes_double}` if quotes enclose fields")
            }
            true if wanted == 1 => format!("are there lines above the header? say `{skip}`"),
            true => {
                format!("quote fields that contain the separator, or say `{skip}` if there are lines above the header")
            }
            false => format!("it may be cut off; say `{short_rows}` if fields at the end may be missing"),
        };
        let plural = if found == 1 { "" } else { "s" };
        Err(Fault::new(format!("the row has {found} field{plural}, the header has {wanted}: {hint}")))
    }

    fn write_row(&mut self, row: &[u8], draft: &mut Draft) -> Result<(), Fault> {
        let Some(columns) = &self.columns else { return Ok(()) };
        let CsvOptions { keeps_rows, option_names, .. } = self.options;
        let has_marks = columns.export_timestamp.map(|column| export::has_marks(&self.fields, column));
        self.row_types.clear();
        for (number, column) in columns.each.iter().enumerate() {
            let field = self.fields.get(number).copied().unwrap_or_default();
            let text = field.text(row, &mut self.unquoted);
            self.kept_mark_count += u64::from(has_marks == Some(false) && export::looks_marked(text));
            let text = if has_marks == Some(true) { export::without_mark(text) } else { text };
            let in_column = |fault: Fault| fault.in_column(columns.names[number].as_bytes());
            if columns.key == Some(number) {
                draft.set_key(Some(text).filter(|key| !key.is_empty()).ok_or_else(|| in_column(key_field::empty()))?);
            }
            if columns.id == Some(number) {
                draft.headers.push(id_header(text).map_err(in_column)?);
            }
            if !keeps_rows {
                draft.value.extend_from_slice(&column.prefix);
                let found =
                    value::write(text, field.is_quoted, column.kind, columns.decimal, option_names, &mut draft.value);
                self.row_types.push(found.map_err(in_column)?);
            }
        }
        for (so_far, found) in self.found_types.iter_mut().zip(&self.row_types) {
            *so_far |= *found;
        }
        draft.value.extend_from_slice(if keeps_rows { without_line_end(row) } else { b"}" });
        Ok(())
    }

    /// `None` until the first row is complete.
    fn dialect(&self, input: Input<'_>) -> Option<Dialect> {
        let has_quoting = self.options.quotes != Quotes::None;
        let known = self.columns.as_ref().map(|columns| columns.delimiter).or(self.options.delimiter);
        let guessed = || fields::guess_delimiter(input, has_quoting, self.options.columns.as_ref().map(Vec::len));
        Some(Dialect { delimiter: known.or_else(guessed)?, has_quoting })
    }

    /// A fault of quoting. In a file that may have no quoting, it names the option for that.
    fn wrong_quote(&self, mut fault: Fault, dialect: Dialect) -> Fault {
        if self.quoting.is_open(dialect.delimiter, &self.options) {
            fault.reason +=
                &format!("; say `{}` if quotes are normal characters", self.options.option_names.quotes_none);
        }
        fault
    }
}

impl Syntax for Csv {
    fn step(&mut self, input: Input<'_>, draft: &mut Draft) -> Step {
        if input.bytes.is_empty() && input.is_last && self.has_skipped && self.columns.is_none() {
            let skip = self.options.option_names.skip;
            return Step::fatal(Fault::new(format!("no row is left after the lines of `{skip}`")), 0);
        }
        if let Some(step) = self.pass_title(input) {
            return step;
        }
        let Some(dialect) = self.dialect(input) else { return Step::Short };
        let unclosed = || Fault::new("a quote is not closed");
        match fields::split(input, dialect, &mut self.fields) {
            Split::Short { open_quote: Some(at) } if input.is_last => {
                Step::fatal(self.wrong_quote(unclosed(), dialect), at)
            }
            Split::Unclosed(at) => Step::fatal(self.wrong_quote(unclosed(), dialect), at),
            Split::Short { .. } => Step::Short,
            Split::Bad { fault, at, used } => {
                // Several lines that are skipped as one bad row may be good rows without quoting.
                let may_be_rows = self.quoting.is_open(dialect.delimiter, &self.options)
                    && memchr::memchr2(b'\r', b'\n', without_line_end(&input.bytes[..used])).is_some();
                let reach = if self.columns.is_some() && !may_be_rows { Reach::Row } else { Reach::Rest };
                Step::Bad { fault: self.wrong_quote(fault, dialect), at, used, reach }
            }
            Split::Row(used) => {
                self.take_row(input, used, dialect, draft).unwrap_or_else(|fault| Step::fatal(fault, 0))
            }
        }
    }

    fn too_long(&self, bytes: &[u8], message_bytes_max: usize) -> Step {
        let input = Input { bytes, is_last: false };
        let dialect = self.dialect(input).unwrap_or(Dialect { delimiter: b',', has_quoting: true });
        match fields::split(input, dialect, &mut Vec::new()) {
            Split::Short { open_quote: Some(at) } => {
                let reason = format!("a quote is not closed within the {message_bytes_max} bytes of a message");
                Step::fatal(self.wrong_quote(Fault::new(reason), dialect), at)
            }
            _ => Step::fatal(too_long(message_bytes_max), 0),
        }
    }

    fn hurry(&mut self) {
        self.is_hurried = true;
    }

    fn decimal_sign(&self) -> Option<u8> {
        self.columns.as_ref()?.decimal
    }

    fn columns(&self) -> Option<&[String]> {
        self.columns.as_ref().map(|columns| &columns.names[..])
    }

    fn type_report(&self) -> Option<TypeReport> {
        let names = self.columns().filter(|_| !self.options.keeps_rows)?;
        Some(TypeReport::new(names, &self.found_types, self.options.option_names))
    }

    fn repeated_header_count(&self) -> u64 {
        self.repeated_header_count
    }

    fn kept_mark_count(&self) -> u64 {
        self.kept_mark_count
    }
}

/// A row ends with CR or LF. The LF of CR LF is not part of it.
fn without_line_end(row: &[u8]) -> &[u8] {
    match row {
        [text @ .., b'\r' | b'\n'] => text,
        _ => row,
    }
}

/// Rows without an id would all count as the same row.
fn id_header(id: &[u8]) -> Result<Header, Fault> {
    if id.trim_ascii().is_empty() || id.len() > MESSAGE_ID_BYTES_MAX {
        return Err(Fault::new(format!("the id needs 1 to {MESSAGE_ID_BYTES_MAX} bytes")));
    }
    Ok(Header { name: Bytes::from_static(MESSAGE_ID_HEADER.as_bytes()), value: Bytes::copy_from_slice(id) })
}

fn check_utf8(row: &[u8], names: &OptionNames) -> Result<(), Fault> {
    std::str::from_utf8(row).map(drop).map_err(|error| {
        let byte = error.valid_up_to() + 1;
        Fault::new(format!("not UTF-8 at byte {byte}: if this comes from Excel, say `{}`", names.windows_1252))
    })
}
