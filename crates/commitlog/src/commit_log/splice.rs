//! Writes the file of a segment again. At any point, either the complete old file or the complete new one exists.

use std::io::IoSlice;
use std::ops::Range;

use super::CommitLog;
use crate::batch::Batch;
use crate::error::{AppendError, LogError};
use crate::file_copy::copy_range;
use crate::segment::Segment;
use crate::small_file::{self, TEMPORARY_SUFFIX};
use crate::storage::StorageFile;

impl CommitLog {
    /// Replaces the file of a segment. The new file has the first `kept` bytes of the old one, then `middle`, then
    /// the `rest` of the old bytes. It is durable when this returns. Returns its length.
    pub(super) fn splice(
        &mut self,
        segment: &Segment,
        from: &dyn StorageFile,
        kept: u64,
        middle: &[Batch],
        rest: Range<u64>,
    ) -> Result<u64, AppendError> {
        let name = segment.log_name();
        let temporary = format!("{name}{TEMPORARY_SUFFIX}");
        small_file::remove(self.storage(), &temporary)?;
        let into = self.storage().create(&temporary).map_err(|e| LogError::new("create", &temporary, e))?;
        copy_range(from, name, 0..kept, &*into, &temporary, 0)?;
        let mut position = kept;
        for batch in middle {
            let part = segment.stored(batch.header(), batch.bytes()).map_err(AppendError::Key)?;
            into.append(position, &mut [IoSlice::new(&part)]).map_err(|e| LogError::new("write", &temporary, e))?;
            position += part.len() as u64;
        }
        let bytes = position + (rest.end - rest.start);
        copy_range(from, name, rest, &*into, &temporary, position)?;
        into.sync().map_err(|e| LogError::new("sync", &temporary, e))?;
        self.storage().rename(&temporary, name).map_err(|e| LogError::new("rename", &temporary, e))?;
        self.sync_directory()?;
        Ok(bytes)
    }
}
