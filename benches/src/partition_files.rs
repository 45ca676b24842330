//! Finds the log files of a partition in a server's data directory, and their size.

use std::fs;
use std::path::{Path, PathBuf};

use crate::Failure;

/// The directory of a stream's only partition.
pub(crate) fn partition(data: &Path, stream: &str) -> Result<PathBuf, Failure> {
    for entry in fs::read_dir(data.join("streams"))? {
        let entry = entry?;
        if entry.file_name().to_string_lossy().split_once('-').is_some_and(|(_, name)| name == stream) {
            return Ok(entry.path().join("0"));
        }
    }
    Err(format!("no folder of `{stream}` in {}", data.display()).into())
}

/// The log files of a partition, oldest first.
pub(crate) fn log_files(partition: &Path) -> Vec<PathBuf> {
    // A partition whose directory does not exist yet has no files.
    let entries = fs::read_dir(partition).into_iter().flatten().flatten();
    let mut files: Vec<PathBuf> =
        entries.map(|entry| entry.path()).filter(|path| path.extension().is_some_and(|found| found == "log")).collect();
    files.sort();
    files
}

/// The total size of the log files.
pub(crate) fn log_bytes(partition: &Path) -> u64 {
    log_files(partition).iter().filter_map(|file| Some(fs::metadata(file).ok()?.len())).sum()
}
