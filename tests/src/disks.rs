//! Reads a partition's batches from the disk of a running server.

use std::path::Path;

use bytes::Bytes;
use liftbridge_commitlog::scan::{LogFile, ScanItem, log_files, scan_file};
use liftbridge_commitlog::{DiskVolume, Volume as _};

/// The batches in a partition's directory, each with its header. `None` if any part cannot be read.
pub fn sound_batches(partition: &Path) -> Option<Vec<Bytes>> {
    let storage = DiskVolume::new(partition).directory("");
    let mut batches = Vec::new();
    for file in log_files(&*storage).ok()? {
        let mut is_sound = true;
        let scanned = scan_file(&*storage, &file, |item| {
            match item {
                ScanItem::Batch { batch, .. } => batches.push(batch.bytes().clone()),
                ScanItem::Damaged { file_position, .. } => is_sound = is_preallocated(partition, &file, file_position),
            }
            is_sound
        });
        if scanned.is_err() || !is_sound {
            return None;
        }
    }
    Some(batches)
}

/// Whether the file has only zeros from this position on.
fn is_preallocated(partition: &Path, file: &LogFile, position: u64) -> bool {
    let content = std::fs::read(partition.join(&file.name)).unwrap_or_default();
    let rest = usize::try_from(position).ok().and_then(|position| content.get(position..));
    rest.is_some_and(|rest| rest.iter().all(|byte| *byte == 0))
}
