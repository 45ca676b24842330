//! Steps through the files of a log for offline tools, without changing them.
//!
//! Opening a log tells a torn tail from rot. This scan does not: it reports both as [`ScanItem::Damaged`].

use std::sync::Arc;

use liftbridge_types::Offset;

use crate::batch::{Batch, BatchError};
use crate::batch_scanner::{BatchScanner, Scanned};
use crate::error::LogError;
use crate::file_names;
use crate::storage::Storage;

/// An entry that the scan found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ScanItem {
    /// A batch with matching checksums. Its records are those that were checked when it was appended.
    Batch {
        /// Position of the batch in its file.
        file_position: u64,
        /// The batch.
        batch: Batch,
    },
    /// Bytes that do not verify.
    Damaged {
        /// Position of the bytes in the file.
        file_position: u64,
        /// The number of bytes.
        bytes: u64,
        /// The first unreadable offset.
        first: Offset,
        /// The offset of the next valid batch. `None` if there is none in this file.
        resume: Option<Offset>,
        /// The error in these bytes.
        error: BatchError,
    },
}

/// One log file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogFile {
    /// The name of the file.
    pub name: String,
    /// The length of the file in bytes.
    pub bytes: u64,
    /// The offset of the first record.
    pub base: Offset,
}

/// The log files in `storage`, ascending.
///
/// # Errors
/// When the directory cannot be read.
pub fn log_files(storage: &dyn Storage) -> Result<Vec<LogFile>, LogError> {
    let entries = storage.list().map_err(|e| LogError::new("list", ".", e))?;
    let mut files: Vec<LogFile> = entries
        .into_iter()
        .filter_map(|entry| {
            let base = file_names::parse_log(&entry.name)?;
            Some(LogFile { name: entry.name, bytes: entry.bytes, base })
        })
        .collect();
    files.sort_by_key(|file| file.base);
    Ok(files)
}

/// Scans one log file from its beginning. Calls `visit` with every entry until it returns false.
///
/// # Errors
/// When the file cannot be read.
pub fn scan_file(
    storage: &dyn Storage,
    log_file: &LogFile,
    mut visit: impl FnMut(ScanItem) -> bool,
) -> Result<(), LogError> {
    let file: Arc<_> = storage.open(&log_file.name).map_err(|e| LogError::new("open", &log_file.name, e))?;
    let mut scanner = BatchScanner::new(&*file, &log_file.name, 0, log_file.bytes, log_file.base);
    let mut expected = log_file.base;
    while let Some(scanned) = scanner.step()? {
        let item = match scanned {
            Scanned::Batch { file_position, batch } => ScanItem::Batch { file_position, batch },
            Scanned::Damaged { file_position, resume, error, .. } => {
                let end = resume.map_or(log_file.bytes, |(position, _)| position);
                let resume = resume.map(|(_, offset)| offset);
                ScanItem::Damaged { file_position, bytes: end - file_position, first: expected, resume, error }
            }
        };
        expected = match &item {
            ScanItem::Batch { batch, .. } => batch.header().end_offset(),
            ScanItem::Damaged { resume, .. } => resume.unwrap_or(expected),
        };
        if !visit(item) {
            return Ok(());
        }
    }
    Ok(())
}
