//! Reads a partition's batches from the disk of a running server.

use std::path::Path;

use bytes::Bytes;
use liftbridge_commitlog::scan::{ScanItem, log_files, scan_file};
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
                ScanItem::Damaged { .. } => is_sound = false,
            }
            is_sound
        });
        if scanned.is_err() || !is_sound {
            return None;
        }
    }
    Some(batches)
}
