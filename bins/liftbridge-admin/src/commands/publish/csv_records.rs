//! Feeds a file or a pipe to the CSV reader that the HTTP API uses too.

use std::io::{self, Read};
use std::path::PathBuf;

use liftbridge_ingest_formats::{BadRow, FORMAT_HEADER, Layout, Options, Parser, Place, Reach, Row};

use crate::commands::publish::input::Entry;
use crate::commands::publish::saved_text::why_no_text;
use crate::failure::{self, Failure};
use crate::output::{note, printable};
use crate::{exported_csv, values};

/// The most bytes of one read.
const PIECE_BYTES: usize = 64 * 1024;

/// The records after the header row.
pub(super) struct CsvRecords<R> {
    source: R,
    reading: Reading,
    parser: Parser,
    keeps_rows: bool,
    row_count: u64,
    piece: Vec<u8>,
    is_at_start: bool,
    is_at_end: bool,
    has_told_header: bool,
}

/// How a source is read.
#[derive(Clone, Debug)]
pub(super) struct Reading {
    /// Its name in errors.
    pub(super) place: PathBuf,
    /// Whether reading never has to wait for data.
    pub(super) is_file: bool,
    pub(super) skips_bad_rows: bool,
    /// Whether each row is a message as `log export` writes it.
    pub(super) is_exported: bool,
    /// Whether the rows that are not published are named on standard error.
    pub(super) tells: bool,
}

impl<R: Read> CsvRecords<R> {
    pub(super) fn new(source: R, options: Options, reading: Reading) -> Self {
        Self {
            source,
            reading,
            keeps_rows: matches!(&options.layout, Layout::Csv(csv) if csv.keeps_rows),
            parser: Parser::new(options),
            row_count: 0,
            piece: vec![0; PIECE_BYTES],
            is_at_start: true,
            is_at_end: false,
            has_told_header: false,
        }
    }

    fn next_entry(&mut self) -> Result<Option<Entry>, Failure> {
        loop {
            let row = self.parser.next_row();
            self.row_count += u64::from(row.is_some());
            let row = row.map(|row| row.and_then(|row| self.entry(row)));
            self.tell_header();
            match row {
                Some(Ok(Some(entry))) => return Ok(Some(entry)),
                Some(Ok(None)) => {}
                Some(Err(bad)) if !self.reading.skips_bad_rows || bad.reach != Reach::Row => {
                    return Err(self.refusal(&bad));
                }
                Some(Err(bad)) if self.reading.tells => failure::warn(&format!("skipped {}", self.refusal(&bad))),
                Some(Err(_)) => {}
                None if self.is_at_end => return self.end().map(|()| None),
                None => self.feed()?,
            }
        }
    }

    fn feed(&mut self) -> Result<(), Failure> {
        let piece = match self.source.read(&mut self.piece) {
            Ok(bytes) => &self.piece[..bytes],
            Err(error) if error.kind() == io::ErrorKind::Interrupted => return Ok(()),
            Err(source) => return Err(Failure::ReadFile { path: self.reading.place.clone(), source }),
        };
        // The reader refuses these files too, but with advice for HTTP.
        if std::mem::take(&mut self.is_at_start)
            && let Some(reason) = why_no_text(piece)
        {
            return Err(self.in_first_line(reason));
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

    /// `None` for an exported message that has expired. It must not be stored again as a new one.
    fn entry(&mut self, Row { mut message, .. }: Row) -> Result<Option<Entry>, BadRow> {
        let place = self.parser.place_of_last();
        let (line, number) = (line_of(place), self.row_count);
        if self.reading.is_exported {
            let bad =
                |reason: &str| BadRow { place, number, column: None, reason: reason.to_owned(), reach: Reach::Row };
            let record = exported_csv::record(&message.value).map_err(bad)?.to_store_anew(values::now());
            return Ok(record.map(|it| Entry { key: it.key, headers: it.headers, value: it.value, line }));
        }
        // Readers take a message with this header for a JSON object.
        message.headers.retain(|header| !self.keeps_rows || header.name != FORMAT_HEADER);
        Ok(Some(Entry { key: message.key, headers: message.headers, value: message.value, line }))
    }

    fn tell_header(&mut self) {
        let Some(line) = self.parser.place_of_header().and_then(line_of) else { return };
        if self.reading.tells && !std::mem::replace(&mut self.has_told_header, true) {
            let names = self.parser.columns().unwrap_or_default().join(", ");
            note!("header in line {line}, not published: {}", printable(&names));
        }
    }

    fn end(&self) -> Result<(), Failure> {
        let count = self.parser.repeated_header_count();
        if self.reading.tells && count > 0 {
            note!("rows that repeat the header, not published: {count}");
        }
        let count = self.parser.kept_mark_count();
        if self.reading.tells && count > 0 {
            failure::warn(&format!(
                "cells that look marked and have kept their `'`: {count}. That is right for an export with --exact. If \
                 another program has saved the file, publish the export itself"
            ));
        }
        self.parser.columns().map(drop).ok_or_else(|| self.in_first_line("there is no header row"))
    }

    fn refusal(&self, bad: &BadRow) -> Failure {
        let line = line_of(bad.place).unwrap_or(1);
        let column = bad.column.as_ref().map(|name| format!(", column `{name}`")).unwrap_or_default();
        let place = format!("{}, line {line}{column}", self.reading.place.display());
        Failure::BadInput { place, reason: bad.reason.clone() }
    }

    fn in_first_line(&self, reason: &str) -> Failure {
        Failure::BadInput { place: format!("{}, line 1", self.reading.place.display()), reason: reason.to_owned() }
    }
}

impl<R: Read> Iterator for CsvRecords<R> {
    type Item = Result<Entry, Failure>;

    fn next(&mut self) -> Option<Self::Item> {
        self.next_entry().transpose()
    }
}

fn line_of(place: Place) -> Option<u64> {
    match place {
        Place::Line(line) => Some(line),
        Place::Byte(_) => None,
    }
}
