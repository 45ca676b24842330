//! Splits a CSV file into records and takes the key and the id from their columns. The records stay unchanged.

use std::collections::VecDeque;

use bytes::Bytes;
use liftbridge_types::MESSAGE_ID_BYTES_MAX;

use crate::commands::publish::csv_layout::{Fields, Layout, ROWS_MAX, Told, leaves_open};
use crate::commands::publish::input::Entry;
use crate::commands::publish::lines::{LINE_BYTES_MAX, Lines};
use crate::failure::Failure;

const END_OF_TEXT: u8 = 0x1a;

/// The records after the header row. Rows without any value are skipped, because spreadsheets often save such rows
/// after a table. The header row is skipped where it comes again, as in a file that was joined from several.
pub(super) struct CsvRecords {
    lines: Lines,
    layout: Layout,
    fields: Fields,
    /// Records that were read while looking for the header.
    ahead: VecDeque<Record>,
    header: Record,
}

#[derive(Debug, Default)]
struct Record {
    text: Vec<u8>,
    /// The line in which the record begins.
    line: u64,
}

/// The user's options for the file.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct CsvOptions<'a> {
    pub(super) key_column: Option<&'a str>,
    pub(super) id_column: Option<&'a str>,
    pub(super) delimiter: Option<u8>,
    /// The line with the names of the columns.
    pub(super) header_line: Option<u64>,
}

impl CsvRecords {
    /// Reads the rows up to the header and finds the columns with key and id.
    pub(super) fn new(mut lines: Lines, options: CsvOptions<'_>) -> Result<Self, Failure> {
        let CsvOptions { key_column, id_column, delimiter, header_line } = options;
        while lines.number() + 1 < header_line.unwrap_or(1) && lines.next().transpose()?.is_some() {}
        let mut ahead = VecDeque::new();
        lines.check_text()?;
        while let Some(record) = next_record(&mut lines, delimiter)? {
            // A row such as `sep=;`, which declares the delimiter, comes before the header.
            let is_declaration = ahead.is_empty() && record.text.to_ascii_lowercase().starts_with(b"sep=");
            ahead.push_back(record);
            if ahead.len() == ROWS_MAX || !(lines.is_ready() || is_declaration) {
                break;
            }
        }
        let rows: Vec<&[u8]> = ahead.iter().map(|record| &*record.text).collect();
        let told = Told { delimiter, key_column, id_column, is_header_first: header_line.is_some() };
        let layout = Layout::of(&rows, &told).map_err(|(row, reason)| {
            let line = ahead.get(row).map_or(lines.number().max(1), |record| record.line);
            lines.bad_input(line, reason)
        })?;
        let header = ahead.drain(..layout.header_rows).next_back().unwrap_or_default();
        Ok(Self { fields: Fields::new(layout.delimiter), lines, layout, ahead, header })
    }

    /// The number of the header line, and the names of the columns.
    pub(super) fn header(&self) -> (u64, &[String]) {
        (self.header.line, &self.layout.names)
    }

    fn next_filled(&mut self) -> Result<Option<Record>, Failure> {
        // Old programs mark the end of a text with a control character.
        let is_blank =
            |text: &[u8]| text.iter().all(|byte| *byte == self.layout.delimiter || matches!(*byte, b' ' | END_OF_TEXT));
        loop {
            let next = self
                .ahead
                .pop_front()
                .map_or_else(|| next_record(&mut self.lines, Some(self.layout.delimiter)), |record| Ok(Some(record)))?;
            match next {
                Some(record) if is_blank(&record.text) => {}
                // With a single column, a value may well be the same word.
                Some(record) if self.layout.names.len() > 1 && record.text == self.header.text => {
                    eprintln!("the header again in line {}, not published", record.line);
                }
                next => return Ok(next),
            }
        }
    }

    fn entry(&mut self, record: Record) -> Result<Entry, Failure> {
        let key = self.layout.key_column.map(|column| self.field(&record, column, "key")).transpose()?;
        let id = self.layout.id_column.map(|column| self.field(&record, column, "id")).transpose()?;
        // Rows without an id would all count as the same row.
        if id.as_ref().is_some_and(|id| id.trim_ascii().is_empty() || id.len() > MESSAGE_ID_BYTES_MAX) {
            return Err(self.lines.bad_input(record.line, format!("the id needs 1 to {MESSAGE_ID_BYTES_MAX} bytes")));
        }
        Ok(Entry { key, id, value: record.text.into(), line: Some(record.line) })
    }

    fn field(&mut self, record: &Record, column: usize, what: &str) -> Result<Bytes, Failure> {
        let field = self.fields.of(&record.text).nth(column).map(Bytes::copy_from_slice);
        field.ok_or_else(|| self.lines.bad_input(record.line, format!("the {what}'s column is missing")))
    }
}

impl Iterator for CsvRecords {
    type Item = Result<Entry, Failure>;

    fn next(&mut self) -> Option<Self::Item> {
        match self.next_filled() {
            Ok(Some(record)) => Some(self.entry(record)),
            Ok(None) => None,
            Err(error) => Some(Err(error)),
        }
    }
}

/// Reads lines until one ends outside of quotes. Together they are the next record.
fn next_record(lines: &mut Lines, delimiter: Option<u8>) -> Result<Option<Record>, Failure> {
    let mut record = Record { text: Vec::new(), line: 0 };
    let mut is_quoted = false;
    while let Some(line) = lines.next().transpose()? {
        if !is_quoted && line.trim_ascii().is_empty() {
            continue;
        }
        if is_quoted {
            record.text.push(b'\n');
        } else {
            record.line = lines.number();
        }
        record.text.extend_from_slice(&line);
        if record.text.len() > LINE_BYTES_MAX {
            return Err(lines.bad_input(record.line, format!("record is longer than {LINE_BYTES_MAX} bytes")));
        }
        is_quoted = leaves_open(&line, is_quoted, delimiter);
        if !is_quoted {
            check_text(lines, &record)?;
            return Ok(Some(record));
        }
    }
    match is_quoted {
        true => Err(lines.bad_input(record.line, "a quote that opens here is not closed".to_owned())),
        false => Ok(None),
    }
}

/// Refuses a row that is not UTF-8. Readers of the messages could not decode it.
fn check_text(lines: &Lines, record: &Record) -> Result<(), Failure> {
    let Err(error) = std::str::from_utf8(&record.text) else { return Ok(()) };
    let before = record.text.get(..error.valid_up_to()).unwrap_or_default();
    let before = String::from_utf8_lossy(before);
    let near: String = before.chars().rev().take(20).collect::<Vec<_>>().into_iter().rev().collect();
    let reason = format!(
        "not UTF-8 behind `{near}`: say how the file is encoded, as in `--encoding windows-1252`, which older programs on Windows use"
    );
    Err(lines.bad_input(record.line, reason))
}
