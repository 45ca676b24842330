//! Reads the messages to publish. A separate thread reads the file, so that async code never blocks on it.

use std::fs::File;
use std::io::{self, BufReader};
use std::path::{Path, PathBuf};
use std::thread;

use bytes::Bytes;
use tokio::sync::mpsc;

use crate::commands::publish::PublishArguments;
use crate::commands::publish::csv_records::{CsvOptions, CsvRecords};
use crate::commands::publish::lines::Lines;
use crate::commands::publish::saved_text::SavedText;
use crate::failure::Failure;
use crate::output::printable;

/// The most messages that are read ahead.
const READ_AHEAD_MAX: usize = 1024;

/// The file name that means standard input.
const STANDARD_INPUT: &str = "-";

/// A message to publish.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) key: Option<Bytes>,
    pub(super) id: Option<Bytes>,
    pub(super) value: Bytes,
    /// The line in which the message begins. `None` if the message is from the command line.
    pub(super) line: Option<u64>,
}

/// The messages to publish, in order.
#[derive(Debug)]
pub(super) struct Input {
    entries: mpsc::Receiver<Result<Entry, Failure>>,
}

impl Input {
    /// Opens the input that the arguments name. If a file does not exist, the error comes before anything is sent.
    pub(super) fn open(arguments: &PublishArguments) -> Result<Self, Failure> {
        let (text, place) = match (&arguments.message, &arguments.file) {
            (Some(message), _) => return Ok(Self::of_one(message)),
            (None, Some(path)) if path != Path::new(STANDARD_INPUT) => {
                let (file, is_regular) = open_file(path)?;
                (SavedText::open(BufReader::new(file), arguments.encoding, is_regular), path.clone())
            }
            (None, _) => {
                let input = BufReader::new(io::stdin());
                (SavedText::open(input, arguments.encoding, false), PathBuf::from("standard input"))
            }
        };
        let text = text.map_err(|source| Failure::ReadFile { path: place.clone(), source })?;
        let lines = Lines::new(text, place);
        if arguments.csv {
            let options = CsvOptions {
                key_column: arguments.key_column.as_deref(),
                id_column: arguments.id_column.as_deref(),
                delimiter: arguments.delimiter,
                header_line: arguments.header_line,
            };
            let records = CsvRecords::new(lines, options)?;
            let (line, names) = records.header();
            eprintln!("header in line {line}, not published: {}", printable(&names.join(", ")));
            Self::from_iterator(records)
        } else {
            lines.check_text()?;
            let entry = |value: Vec<u8>, number| Entry { key: None, id: None, value: value.into(), line: Some(number) };
            Self::from_iterator(lines.zip(1..).map(move |(line, number)| line.map(|value| entry(value, number))))
        }
    }

    fn of_one(message: &str) -> Self {
        let (sender, entries) = mpsc::channel(1);
        // The queue has room for one message.
        let _ = sender.try_send(Ok(Entry { key: None, id: None, value: message.to_owned().into(), line: None }));
        Self { entries }
    }

    fn from_iterator(source: impl Iterator<Item = Result<Entry, Failure>> + Send + 'static) -> Result<Self, Failure> {
        let (sender, entries) = mpsc::channel(READ_AHEAD_MAX);
        let read = move || {
            let mut is_empty = true;
            for entry in source {
                let failed = entry.is_err();
                if sender.blocking_send(entry).is_err() || failed {
                    return;
                }
                is_empty = false;
            }
            if is_empty {
                eprintln!("the input has nothing to publish");
            }
        };
        thread::Builder::new().name("input".to_owned()).spawn(read).map_err(Failure::Runtime)?;
        Ok(Self { entries })
    }

    /// The next message. `None` after the last one.
    pub(super) async fn next(&mut self) -> Result<Option<Entry>, Failure> {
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
