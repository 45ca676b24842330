//! Reads the messages to publish. A separate thread reads the file, so that async code never blocks on it.

use std::fs::File;
use std::io::{self, BufReader, Read};
use std::path::{Path, PathBuf};
use std::thread;

use liftbridge_commitlog::Record;
use liftbridge_ingest_formats::{BadRow, Charset, CsvFile, FileError, FileMessage, InputLocation, Lines, Notice};
use liftbridge_types::{Message, Offset};
use tokio::sync::mpsc;

use crate::commands::publish::schema_encoding::SchemaEncoding;
use crate::commands::publish::{PublishArguments, indented_json};
use crate::failure::{self, Failure};
use crate::output::{note, printable};
use crate::values;

/// The most messages that are read ahead.
const READ_AHEAD_MAX: usize = 1024;

/// The file name that means standard input.
const STANDARD_INPUT: &str = "-";

/// The messages to publish, in order.
#[derive(Debug)]
pub(super) struct Input {
    entries: mpsc::Receiver<Result<FileMessage, Failure>>,
}

/// An input that is open, and not read yet.
pub(super) struct Source {
    bytes: Box<dyn Read + Send>,
    place: PathBuf,
    is_file: bool,
}

impl Source {
    /// Opens the input that the arguments name. If a file does not exist, the error comes before a server is asked.
    pub(super) fn open(arguments: &PublishArguments) -> Result<Self, Failure> {
        Ok(match &arguments.file {
            Some(path) if path != Path::new(STANDARD_INPUT) => {
                let (file, is_file) = open_file(path)?;
                Self { bytes: Box::new(file), place: path.clone(), is_file }
            }
            _ => Self { bytes: Box::new(io::stdin()), place: PathBuf::from("standard input"), is_file: false },
        })
    }
}

impl Input {
    /// Begins to read. With a `schema`, each message is encoded.
    pub(super) fn read(
        source: Source,
        arguments: &PublishArguments,
        schema: Option<SchemaEncoding>,
    ) -> Result<Self, Failure> {
        if let Some(message) = &arguments.message {
            return Self::of_one(message, schema.as_ref());
        }
        if arguments.csv.csv {
            return Self::of_csv(source, arguments, schema.as_ref());
        }
        let Source { bytes, place, is_file } = source;
        let open = |bytes| {
            Lines::open(BufReader::new(bytes), arguments.encoding, is_file).map_err(|error| refusal(&place, error))
        };
        let lines = open(bytes)?;
        let Some(schema) = schema else { return Self::from_iterator(indented_json::warning_once(lines), place) };
        // As with CSV, a file with a bad line stores nothing.
        if is_file {
            let mut dry_run = open(Box::new(open_file(&place)?.0))?;
            dry_run
                .try_for_each(|entry| schema.encode_line(entry?).map(drop))
                .map_err(|error| refusal(&place, error))?;
        }
        Self::from_iterator(lines.map(move |entry| schema.encode_line(entry?)), place)
    }

    fn of_csv(source: Source, arguments: &PublishArguments, schema: Option<&SchemaEncoding>) -> Result<Self, Failure> {
        let (Source { bytes, place, is_file }, csv) = (source, &arguments.csv);
        let options = match schema {
            Some(schema) => csv.options_for_schema(arguments.encoding, schema.field_names()),
            None if csv.needs_schema() => {
                return Err(Failure::usage("--decimal needs --json-rows, or a stream with a schema"));
            }
            None => csv.options(arguments.encoding),
        };
        let (reading, encoder) = (csv.reading(is_file), || schema.map(SchemaEncoding::for_rows));
        // A file is read twice, so that a bad row stores nothing and the mended file can be published whole.
        if is_file {
            let mut dry_run = CsvFile::new(open_file(&place)?.0, options.clone(), reading, drop).encoding(encoder());
            dry_run.try_for_each(|entry| entry.map(drop)).map_err(|error| refusal(&place, error))?;
        }
        let name = place.clone();
        let rows = CsvFile::new(bytes, options, reading, move |notice| tell(&name, notice));
        Self::from_iterator(rows.encoding(encoder()), place)
    }

    fn of_one(message: &str, schema: Option<&SchemaEncoding>) -> Result<Self, Failure> {
        let (sender, entries) = mpsc::channel(1);
        let message = Message { key: None, value: message.to_owned().into(), headers: Vec::new() };
        let mut entry = FileMessage { message, line: None, stored_at: None };
        if let Some(schema) = schema {
            entry = schema.encode_line(entry).map_err(|error| refusal(Path::new("the message"), error))?;
        }
        // The queue has room for one message.
        let _ = sender.try_send(Ok(entry));
        Ok(Self { entries })
    }

    fn from_iterator(
        source: impl Iterator<Item = Result<FileMessage, FileError>> + Send + 'static,
        place: PathBuf,
    ) -> Result<Self, Failure> {
        let (sender, entries) = mpsc::channel(READ_AHEAD_MAX);
        let read = move || {
            let mut is_empty = true;
            for entry in source.filter_map(|entry| entry.map(unless_expired).transpose()) {
                let entry = entry.map_err(|error| refusal(&place, error));
                let failed = entry.is_err();
                if sender.blocking_send(entry).is_err() || failed {
                    return;
                }
                is_empty = false;
            }
            if is_empty {
                note!("the input has nothing to publish");
            }
        };
        thread::Builder::new().name("input".to_owned()).spawn(read).map_err(Failure::Runtime)?;
        Ok(Self { entries })
    }

    /// The next message. `None` after the last one.
    pub(super) async fn next(&mut self) -> Result<Option<FileMessage>, Failure> {
        self.entries.recv().await.transpose()
    }
}

/// Opens the file. Also returns whether it is a regular file, so that reading never has to wait for data.
fn open_file(path: &Path) -> Result<(File, bool), Failure> {
    let open = || {
        let file = File::open(path)?;
        let is_regular = file.metadata()?.is_file();
        Ok((file, is_regular))
    };
    open().map_err(|source| Failure::ReadFile { path: path.to_owned(), source })
}

/// An exported message keeps only the rest of its time to live. It must not be stored again when that is over.
fn unless_expired(entry: FileMessage) -> Option<FileMessage> {
    let Some(time) = entry.stored_at else { return Some(entry) };
    let Message { key, value, headers } = entry.message;
    let record = Record { offset: Offset::ZERO, time, key, value, headers };
    let Record { key, value, headers, .. } = record.to_store_anew(values::now())?;
    Some(FileMessage { message: Message { key, value, headers }, ..entry })
}

/// Reads the name of an encoding.
pub(super) fn encoding(label: &str) -> Result<Charset, &'static str> {
    Charset::named(label).ok_or("no known encoding; common ones are utf-8, utf-16le, windows-1252 and latin1")
}

fn tell(place: &Path, notice: Notice) {
    match notice {
        Notice::Header { line, names } => {
            note!("header in line {line}, not published: {}", printable(&names.join(", ")))
        }
        Notice::Skipped(bad) => failure::warn(&format!("skipped {}", refusal(place, bad.into()))),
        Notice::RepeatedHeaders(count) => note!("rows that repeat the header, not published: {count}"),
        Notice::KeptMarks(count) => failure::warn(&format!(
            "cells that look marked and have kept their `'`: {count}. That is right for an export with --exact. If \
             another program has saved the file, publish the export itself"
        )),
        Notice::Types(report) => {
            let types = Vec::from_iter(report.columns.iter().map(|it| format!("{}: {}", it.name, it.type_name)));
            note!("types of the columns: {}", printable(&types.join(", ")));
            report.warnings.iter().for_each(|warning| failure::warn(warning));
        }
    }
}

pub(super) fn refusal(file: &Path, error: FileError) -> Failure {
    match error {
        FileError::Read(source) => Failure::ReadFile { path: file.to_owned(), source },
        FileError::Bad(BadRow { place, column, reason, .. }) => {
            let line = if let InputLocation::Line(line) = place { line } else { 1 };
            let column = column.map(|name| format!(", column `{name}`")).unwrap_or_default();
            Failure::BadInput { place: format!("{}, line {line}{column}", file.display()), reason }
        }
    }
}
