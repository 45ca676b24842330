//! Reads the messages to publish. A separate thread reads the file, so that async code never blocks on it.

use std::fs::File;
use std::io::{self, BufReader, Read};
use std::path::{Path, PathBuf};
use std::thread;

use bytes::Bytes;
use liftbridge_types::Header;
use tokio::sync::mpsc;

use crate::commands::publish::PublishArguments;
use crate::commands::publish::csv_records::{CsvRecords, Reading};
use crate::commands::publish::lines::Lines;
use crate::commands::publish::saved_text::{NamedEncoding, SavedText};
use crate::failure::Failure;
use crate::output::note;

/// The most messages that are read ahead.
const READ_AHEAD_MAX: usize = 1024;

/// The file name that means standard input.
const STANDARD_INPUT: &str = "-";

/// A message to publish.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) key: Option<Bytes>,
    pub(super) headers: Vec<Header>,
    pub(super) value: Bytes,
    /// The line in which the message begins. `None` if the message is from the command line.
    pub(super) line: Option<u64>,
}

impl Entry {
    fn plain(value: Bytes, line: Option<u64>) -> Self {
        Self { key: None, headers: Vec::new(), value, line }
    }
}

/// The messages to publish, in order.
#[derive(Debug)]
pub(super) struct Input {
    entries: mpsc::Receiver<Result<Entry, Failure>>,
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
        if arguments.csv.csv {
            let options = arguments.csv.options(arguments.encoding.and_then(NamedEncoding::charset));
            let (skips_bad_rows, is_exported) = (arguments.csv.skips_bad_rows(), arguments.csv.exported);
            let reading = Reading { place, is_file, skips_bad_rows, is_exported, tells: true };
            // A file is read twice, so that a bad row stores nothing and the mended file can be published whole.
            if is_file {
                let (file, _) = open_file(&reading.place)?;
                let mut rehearsal = CsvRecords::new(file, options.clone(), Reading { tells: false, ..reading.clone() });
                rehearsal.try_for_each(|entry| entry.map(drop))?;
            }
            return Self::from_iterator(CsvRecords::new(source, options, reading));
        }
        let text = SavedText::open(BufReader::new(source), arguments.encoding, is_file);
        let lines = Lines::new(text.map_err(|source| Failure::ReadFile { path: place.clone(), source })?, place);
        lines.check_text()?;
        Self::from_iterator(lines.zip(1..).map(|(line, number)| Ok(Entry::plain(line?.into(), Some(number)))))
    }

    fn of_one(message: &str) -> Self {
        let (sender, entries) = mpsc::channel(1);
        // The queue has room for one message.
        let _ = sender.try_send(Ok(Entry::plain(message.to_owned().into(), None)));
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
                note!("the input has nothing to publish");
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
