//! The reads that go to the archive: of offsets that have left the disk, and of those that are damaged on it.

use std::ops::Range;

use liftbridge_types::Offset;

use super::{Read, ReadFailure, Reader};
use crate::archive_reads::ArchivedBlock;
use crate::read::delivery::Form;

/// The most blocks that are fetched ahead. The archive also bounds their bytes.
const AHEAD_MAX: usize = 8;

/// One reader's use of the archive.
#[derive(Debug, Default)]
pub(super) struct ArchiveUse {
    /// The block that it reads. It keeps the block, so that the cache cannot take it away.
    block: Option<ArchivedBlock>,
    /// How many blocks to fetch ahead. It grows with each block, so a reader of a few messages causes one fetch.
    ahead: usize,
    /// Offsets that are damaged in the local files.
    pub(super) damaged_here: Range<Offset>,
}

impl ArchiveUse {
    /// The reader is back at the local files.
    pub(super) fn leave(&mut self) {
        (self.block, self.ahead) = (None, 0);
    }
}

impl Reader {
    /// The end of the archived block that it reads.
    pub(in crate::read) fn block_end(&self) -> Option<Offset> {
        self.archive.block.as_ref().map(|block| block.offsets.end)
    }

    /// The next offset of `span`, if it has to be read from the archive.
    pub(in crate::read) fn next_in_archive(&self, span: &Range<Offset>, form: Form) -> Option<Offset> {
        let is_missing_here =
            |offset: &Offset| *offset < self.view.log_start() || self.archive.damaged_here.contains(offset);
        let next = match form.is_reverse() {
            false => Some(span.start).filter(is_missing_here)?.max(self.log_start()),
            true => span.end.previous()?,
        };
        let is_cold = span.contains(&next) && is_missing_here(&next);
        (is_cold && self.partition.archive_with(&self.view, next).is_some()).then_some(next)
    }

    /// Reads the block that has `offset`, or gets it first. Cancel safe.
    pub(super) async fn read_archive(
        &mut self,
        offset: Offset,
        span: Range<Offset>,
        form: Form,
    ) -> Result<Read, ReadFailure> {
        self.archive.block.take_if(|block| !block.offsets.contains(&offset));
        let Some(block) = &self.archive.block else { return self.get_block(offset, form).await };
        match block.take(offset, form.is_reverse(), form.read_bytes_target()) {
            Ok(batches) => {
                self.hold(span.start.max(block.offsets.start)..span.end.min(block.offsets.end), form, batches)
            }
            Err(lost) => {
                // The local files may have the end of a lost block.
                let local_start = self.view.log_start();
                let readable_here = if offset < local_start { local_start } else { self.archive.damaged_here.end };
                Err(ReadFailure::Damaged(lost.start..lost.end.min(readable_here)))
            }
        }
    }

    async fn get_block(&mut self, offset: Offset, form: Form) -> Result<Read, ReadFailure> {
        // The client's next request would not know of damage in the local files, so it could not wait for that block.
        if let Some(client) = self.client.filter(|_| offset < self.view.log_start()) {
            self.archive.block = self.partition.block_at_hand(&self.view, offset, client);
            return Ok(if self.archive.block.is_some() { Read::Again } else { Read::OnItsWay });
        }
        if let Some((pointer, archive)) = self.partition.archive_with(&self.view, offset) {
            let ahead = if form.is_reverse() { 0 } else { self.archive.ahead };
            self.archive.block = Some(archive.block(pointer, offset, ahead).await.map_err(ReadFailure::Archive)?);
            self.archive.ahead = (2 * self.archive.ahead).clamp(2, AHEAD_MAX);
        }
        Ok(Read::Again)
    }
}
