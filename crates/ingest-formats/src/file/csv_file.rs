//! Feeds a file or a pipe of CSV to a [`Parser`].

use std::io::{self, Read};

use super::exported::ExportedMessage;
use super::{FileError, FileMessage};
use crate::bad_row::{BadRow, InputLocation, Reach};
use crate::csv::TypeReport;
use crate::options::{Layout, Options};
use crate::parser::{FORMAT_HEADER, Parser, Row};
use crate::text_decoder::why_file_is_no_text;

/// The most bytes of one read.
const PIECE_BYTES: usize = 64 * 1024;

/// A message for each record after the header row.
pub struct CsvFile<R, N> {
    source: R,
    reading: CsvReading,
    notify: N,
    parser: Parser,
    keeps_rows: bool,
    row_count: u64,
    piece: Vec<u8>,
    is_at_start: bool,
    is_at_end: bool,
    has_told_header: bool,
}

/// How a source is read.
#[derive(Clone, Copy, Debug)]
pub struct CsvReading {
    /// Whether reading never has to wait for data.
    pub is_file: bool,
    /// Whether reading goes on after a bad row, where that is possible.
    pub skips_bad_rows: bool,
    /// Whether each row is an [`ExportedMessage`].
    pub is_exported: bool,
}

/// What the user should know about a file, although its messages can be read.
#[derive(Debug)]
pub enum Notice {
    /// The header row was found.
    Header {
        /// Its line.
        line: u64,
        /// The names of the columns.
        names: Vec<String>,
    },
    /// A bad row was skipped.
    Skipped(BadRow),
    /// So many rows have repeated the header.
    RepeatedHeaders(u64),
    /// So many cells look marked by an export, and have kept their mark.
    KeptMarks(u64),
    /// All rows are read, and have become JSON objects with these types.
    Types(TypeReport),
}

impl<R: Read, N: FnMut(Notice)> CsvFile<R, N> {
    /// Reads `source` with the options of CSV. `notify` gets each notice as soon as it is known.
    pub fn new(source: R, options: Options, reading: CsvReading, notify: N) -> Self {
        Self {
            source,
            reading,
            notify,
            keeps_rows: matches!(&options.layout, Layout::Csv(csv) if csv.keeps_rows),
            parser: Parser::new(options),
            row_count: 0,
            piece: vec![0; PIECE_BYTES],
            is_at_start: true,
            is_at_end: false,
            has_told_header: false,
        }
    }

    /// See [`Parser::encoding`].
    #[must_use]
    pub fn encoding(self, encoder: Option<crate::RowEncoder>) -> Self {
        Self { parser: self.parser.encoding(encoder), ..self }
    }

    fn next_message(&mut self) -> Result<Option<FileMessage>, FileError> {
        loop {
            let row = self.parser.next_row();
            self.row_count += u64::from(row.is_some());
            let row = row.map(|row| row.and_then(|row| self.message(row)));
            self.tell_header();
            match row {
                Some(Err(bad)) if self.reading.skips_bad_rows && bad.reach == Reach::Row => {
                    (self.notify)(Notice::Skipped(bad));
                }
                Some(row) => return Ok(Some(row?)),
                None if self.is_at_end => return self.end().map(|()| None),
                None => self.feed()?,
            }
        }
    }

    fn feed(&mut self) -> Result<(), FileError> {
        let piece = match self.source.read(&mut self.piece) {
            Ok(bytes) => &self.piece[..bytes],
            Err(error) if error.kind() == io::ErrorKind::Interrupted => return Ok(()),
            Err(source) => return Err(source.into()),
        };
        // The parser refuses these files too, but with advice for HTTP.
        if std::mem::take(&mut self.is_at_start)
            && let Some(reason) = why_file_is_no_text(piece)
        {
            return Err(FileError::in_line(1, reason));
        }
        self.parser.push(piece);
        self.is_at_end = piece.is_empty();
        if self.is_at_end {
            self.parser.finish();
        } else if !self.reading.is_file && piece.len() < PIECE_BYTES {
            self.parser.hurry();
        }
        Ok(())
    }

    fn message(&mut self, Row { mut message, .. }: Row) -> Result<FileMessage, BadRow> {
        let place = self.parser.place_of_last();
        let (line, number) = (line_of(place), self.row_count);
        if self.reading.is_exported {
            let bad =
                |reason: &str| BadRow { place, number, column: None, reason: reason.to_owned(), reach: Reach::Row };
            let ExportedMessage { time, message } = ExportedMessage::read(&message.value).map_err(bad)?;
            return Ok(FileMessage { message, line, stored_at: Some(time) });
        }
        // Readers take a message with this header for a JSON object.
        message.headers.retain(|header| !self.keeps_rows || header.name != FORMAT_HEADER);
        Ok(FileMessage { message, line, stored_at: None })
    }

    fn tell_header(&mut self) {
        let Some(line) = self.parser.place_of_header().and_then(line_of) else { return };
        if !std::mem::replace(&mut self.has_told_header, true) {
            (self.notify)(Notice::Header { line, names: self.parser.columns().unwrap_or_default().to_vec() });
        }
    }

    fn end(&mut self) -> Result<(), FileError> {
        if let count @ 1.. = self.parser.repeated_header_count() {
            (self.notify)(Notice::RepeatedHeaders(count));
        }
        if let count @ 1.. = self.parser.kept_mark_count() {
            (self.notify)(Notice::KeptMarks(count));
        }
        if let Some(report) = self.parser.type_report().filter(|_| self.row_count > 0 && !self.reading.is_exported) {
            (self.notify)(Notice::Types(report));
        }
        self.parser.columns().map(drop).ok_or_else(|| FileError::in_line(1, "there is no header row"))
    }
}

impl<R: Read, N: FnMut(Notice)> Iterator for CsvFile<R, N> {
    type Item = Result<FileMessage, FileError>;

    fn next(&mut self) -> Option<Self::Item> {
        self.next_message().transpose()
    }
}

fn line_of(place: InputLocation) -> Option<u64> {
    match place {
        InputLocation::Line(line) => Some(line),
        InputLocation::Byte(_) => None,
    }
}
