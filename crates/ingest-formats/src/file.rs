//! Reads messages from a file or a pipe that a person has named.

mod csv_file;
mod exported;
mod lines;
mod saved_text;

use std::io;

use liftbridge_types::{Message, Timestamp};
use thiserror::Error;

pub use csv_file::{CsvFile, CsvReading, Notice};
pub use exported::{ExportedMessage, time_text};
pub use lines::{LINE_BYTES_MAX, Lines};

use crate::bad_row::{BadRow, InputLocation, Reach};

/// A message from a file.
#[derive(Debug, PartialEq, Eq)]
pub struct FileMessage {
    /// The message.
    pub message: Message,
    /// The line in which it begins.
    pub line: Option<u64>,
    /// When it was stored, if the file is an export.
    pub stored_at: Option<Timestamp>,
}

/// Why a file gives no further message.
#[derive(Debug, Error)]
pub enum FileError {
    /// The system cannot read it.
    #[error(transparent)]
    Read(#[from] io::Error),
    /// It has a mistake.
    #[error(transparent)]
    Bad(#[from] BadRow),
}

impl FileError {
    fn in_line(line: u64, reason: impl Into<String>) -> Self {
        let place = InputLocation::Line(line);
        let reason = reason.into();
        Self::Bad(BadRow { place, number: line, column: None, reason, reach: Reach::Rest })
    }
}
