//! Checks every checksum of a log, and what a server would find when it next opens the log.
//!
//! Neither check is sufficient alone. A server that opens a log trusts the indexes of sealed segments and does not
//! read the records they cover. Checksums cannot show that records are missing, or that a tail was never
//! acknowledged.

#[cfg(test)]
mod tests;
mod verdict;

use std::io;
use std::path::{Path, PathBuf};

use liftbridge_commitlog::Damage;
use liftbridge_commitlog::scan::{LogFile, ScanItem};
use liftbridge_types::Offset;

use crate::error::ToolError;
use crate::found_log::{FoundLog, LogName};
use crate::journal;
use crate::opening::{is_in_use, rehearse};
use crate::progress::Progress;
use crate::undisturbed::undisturbed;
pub use verdict::{DamagedRange, Verdict};

/// Verifies the log in the directory `path`. Damage is no error: it is in the verdict.
pub fn verify(path: &Path, progress: &dyn Fn(Progress)) -> Result<Verdict, ToolError> {
    undisturbed(path, || judge(path, progress), |verdict| verdict.damaged_ranges == 0)
}

/// The damaged files in the journal that the partitions among these logs share. Empty while a server runs, because it
/// overwrites them while they are read.
pub fn damaged_journal_files(logs: &[FoundLog]) -> Result<Vec<PathBuf>, ToolError> {
    match logs.iter().find(|log| !matches!(log.name, LogName::Metadata | LogName::Unreadable { .. })) {
        Some(log) if !is_in_use(&log.directory) => journal::damaged_files(&log.directory),
        _ => Ok(Vec::new()),
    }
}

fn judge(path: &Path, progress: &dyn Fn(Progress)) -> Result<Verdict, ToolError> {
    let was_in_use = is_in_use(path);
    let rehearsal = rehearse(path)?;
    // A server may have started while this tool read the log.
    let in_use = was_in_use || is_in_use(path);
    let mut verdict = Verdict::new(&rehearsal, in_use);
    let mut unseen = rehearsal.report().damaged.iter().cloned().collect();
    let files = rehearsal.files();
    progress(Progress::Total(files.iter().map(|file| file.bytes).sum()));
    for (number, file) in files.iter().enumerate() {
        let mut check = FileCheck::begin(&mut verdict, &mut unseen, file, files.get(number + 1));
        match rehearsal.scan(file, |item| check.take(item).map(|bytes| progress(Progress::Read(bytes))).is_some()) {
            // A server that uses the log may remove old files at any time.
            Err(error) if in_use && error.source.kind() == io::ErrorKind::NotFound => {}
            scanned => scanned?,
        }
    }
    Ok(verdict.finish(&unseen))
}

/// The check of one file, byte by byte.
#[derive(Debug)]
struct FileCheck<'a> {
    verdict: &'a mut Verdict,
    /// Damage that opening the log finds, and that the check of the bytes has not reached yet.
    unseen: &'a mut Damage,
    file: &'a LogFile,
    /// The end of the records in this file that belong to the log.
    end: Offset,
    is_sealed: bool,
}

impl<'a> FileCheck<'a> {
    fn begin(verdict: &'a mut Verdict, unseen: &'a mut Damage, file: &'a LogFile, next: Option<&LogFile>) -> Self {
        verdict.files += 1;
        verdict.bytes += file.bytes;
        let end = next.map_or(Offset::new(verdict.end), |next| next.base);
        Self { verdict, unseen, file, end, is_sealed: next.is_some() }
    }

    /// Counts an item and returns its size in bytes. `None` if the item and everything after it are no longer part
    /// of the log.
    fn take(&mut self, item: ScanItem) -> Option<u64> {
        match item {
            ScanItem::Batch { batch, .. } => {
                let header = batch.header();
                if header.end_offset() > self.end {
                    return None;
                }
                self.verdict.batches += 1;
                self.verdict.records += u64::from(header.record_count);
                Some(u64::from(header.bytes))
            }
            // The log was once cut here, and a crash undid a part of the cut. These bytes lie after the last record
            // of a segment that already reaches up to the next segment.
            ScanItem::Damaged { first, .. } if self.is_sealed && first >= self.end => None,
            ScanItem::Damaged { file_position, bytes, first, resume, error } => {
                let next_good = resume.map_or(self.end, |offset| offset.min(self.end));
                self.unseen.remove(&(first..next_good));
                self.verdict.add(DamagedRange {
                    first_offset: first.get(),
                    next_good_offset: next_good.get(),
                    file: Some(self.file.name.clone()),
                    file_position: Some(file_position),
                    bytes,
                    reason: error.to_string(),
                });
                Some(bytes)
            }
        }
    }
}
