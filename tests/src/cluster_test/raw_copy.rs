//! Reads a partition's data from the disk of a server.

use std::fs;
use std::ops::Range;
use std::path::Path;

use bytes::Bytes;
use liftbridge_commitlog::scan::{ScanItem, log_files, scan_file};
use liftbridge_commitlog::{DiskVolume, Volume as _};

use super::Failure;

/// The batches of a partition below a high watermark, as they are on one disk.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct RawCopy {
    pub(super) node: String,
    /// The batches, each with its header.
    pub(super) batches: Vec<Bytes>,
    /// Descriptions of the damaged batches among them.
    pub(super) damaged: Vec<String>,
}

impl RawCopy {
    /// Reads the batches that begin at these offsets from the data directory of a server that is not running.
    pub(super) fn read(
        node: &str,
        data: &Path,
        stream: &str,
        partition: usize,
        offsets: &Range<u64>,
    ) -> Result<Self, Failure> {
        let failed = |why: String| Failure::new(format!("partition {partition} on the disk of {node}"), why);
        let mut copy = Self { node: node.to_owned(), ..Self::default() };
        if offsets.end == 0 {
            // A log without records has no folder.
            return Ok(copy);
        }
        let folder = stream_folder(data, stream).map_err(|error| failed(error.to_string()))?;
        let folder = folder.ok_or_else(|| failed(format!("there is no folder of `{stream}`")))?;
        let storage = DiskVolume::new(data).directory(&format!("streams/{folder}/{partition}"));
        for file in log_files(&*storage).map_err(|error| failed(error.to_string()))? {
            scan_file(&*storage, &file, |item| copy.take(item, offsets)).map_err(|error| failed(error.to_string()))?;
        }
        Ok(copy)
    }

    /// Keeps an item if it is at these offsets. Returns whether more may follow.
    fn take(&mut self, item: ScanItem, &Range { start, end }: &Range<u64>) -> bool {
        match item {
            ScanItem::Batch { batch, .. } if batch.header().base_offset.get() < start => true,
            ScanItem::Batch { batch, .. } if batch.header().base_offset.get() < end => {
                self.batches.push(batch.bytes().clone());
                true
            }
            ScanItem::Damaged { first, error, .. } if first.get() < end => {
                self.damaged.push(format!("offset {first} does not verify ({error})"));
                true
            }
            ScanItem::Batch { .. } | ScanItem::Damaged { .. } => false,
        }
    }
}

/// The first offset of each log file of a partition, ascending. Empty if the server has no log of it.
pub(super) fn file_starts(data: &Path, stream: &str, partition: usize) -> Vec<u64> {
    let Ok(Some(folder)) = stream_folder(data, stream) else { return Vec::new() };
    let storage = DiskVolume::new(data).directory(&format!("streams/{folder}/{partition}"));
    log_files(&*storage).unwrap_or_default().iter().map(|file| file.base.get()).collect()
}

/// The name of a stream's folder: `<id>-<name>`.
fn stream_folder(data: &Path, stream: &str) -> std::io::Result<Option<String>> {
    for entry in fs::read_dir(data.join("streams"))? {
        let name = entry?.file_name().to_string_lossy().into_owned();
        if name.split_once('-').is_some_and(|(_, name)| name == stream) {
            return Ok(Some(name));
        }
    }
    Ok(None)
}
