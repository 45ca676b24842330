//! Reads the messages to publish. A separate thread reads the file, so that async code never blocks on it.

use std::fs::File;
use std::io::{self, BufReader, Read};
use std::path::{Path, PathBuf};
use std::thread;

use liftbridge_commitlog::Record;
use liftbridge_ingest_formats::{BadRow, Charset, CsvFile, FileError, FileMessage, Lines, Notice, Place};
use liftbridge_types::{Message, Offset};
use tokio::sync::mpsc;

use crate::commands::publish::PublishArguments;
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

impl Input {
    /// Opens the input that the arguments name. If a file does not exist, the error comes before anything is sent.
    pub(super) fn open(arguments: &PublishArguments) -> Result<Self, Failure> {
        let (source, place, is_file): (Box<dyn Read + Send>, _, _) = match (&arguments.message, &arguments.file) {
            (Some(message), _) => return Ok(Self::of_one(message)),
            (None, Some(path)) if path != Path::new(STANDARD_INPUT) => {
                let (file, is_regular) = open_file(path)?;
                (Box::new(file), path.clone(), is_regular)
            }
            (None, _) => (Box::new(io::stdin()), PathBuf::from("standard input"), false),
        };
        if !arguments.csv.csv {
            let lines = Lines::open(BufReader::new(source), arguments.encoding, is_file);
            return Self::from_iterator(lines.map_err(|error| refusal(&place, error))?, place);
        }
        let (options, reading) = (arguments.csv.options(arguments.encoding), arguments.csv.reading(is_file));
        // A file is read twice, so that a bad row stores nothing and the mended file can be published whole.
        if is_file {
            let mut rehearsal = CsvFile::new(open_file(&place)?.0, options.clone(), reading, drop);
            rehearsal.try_for_each(|entry| entry.map(drop)).map_err(|error| refusal(&place, error))?;
        }
        let name = place.clone();
        Self::from_iterator(CsvFile::new(source, options, reading, move |notice| tell(&name, notice)), place)
    }

    fn of_one(message: &str) -> Self {
        let (sender, entries) = mpsc::channel(1);
        let message = Message { key: None, value: message.to_owned().into(), headers: Vec::new() };
        // The queue has room for one message.
        let _ = sender.try_send(Ok(FileMessage { message, line: None, stored_at: None }));
        Self { entries }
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
    }
}

pub(super) fn refusal(file: &Path, error: FileError) -> Failure {
    match error {
        FileError::Read(source) => Failure::ReadFile { path: file.to_owned(), source },
        FileError::Bad(BadRow { place, column, reason, .. }) => {
            let line = if let Place::Line(line) = place { line } else { 1 };
            let column = column.map(|name| format!(", column `{name}`")).unwrap_or_default();
            Failure::BadInput { place: format!("{}, line {line}{column}", file.display()), reason }
        }
    }
}
