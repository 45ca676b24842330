//! Finds the empty batches at the end of a log. The archive has them in the place of markers and aborted messages. So a
//! restored, copied or mounted log can end with some, and it knows of no transaction that would explain them.

use std::sync::Arc;

use liftbridge_commitlog::{Batch, LogView};
use liftbridge_types::Offset;

use crate::partition::Partition;

const READ_BYTES: usize = 64 * 1024;

impl Partition {
    /// Lets the status name the newest message, also if empty batches follow it. This reads nothing of a log without
    /// gaps, and nothing twice. The caller limits the time. Cancel safe.
    pub async fn pass_empty_end(self: &Arc<Self>) {
        let Ok((seen, view)) = self.readable() else { return };
        let (mut start, end) = (seen.decided.visible_end, seen.decided.visible_end);
        if self.published_state().empty_end().end == end {
            return;
        }
        while start > self.log_start(&view) && !self.is_dense_before(&view, start) {
            let Some(batches) = self.batches_before(&view, start).await else { return };
            let earlier = batches.iter().map(Batch::header).filter(|header| header.base_offset < start);
            let empty = earlier.take_while(|header| header.record_count == 0);
            let Some(first) = empty.last() else { break };
            start = first.base_offset;
        }
        self.published_state().show_empty_end(start..end);
    }

    /// Whether the offset before `end` is in a file, or in an archive, that has a message at each offset.
    fn is_dense_before(&self, view: &LogView, end: Offset) -> bool {
        let in_files = view.segments().into_iter().rfind(|segment| segment.offsets.start < end);
        match in_files.filter(|_| end > view.log_start()) {
            Some(segment) => segment.record_count == segment.offsets.end.since(segment.offsets.start),
            None => self.published_state().archived().is_none_or(|it| it.messages == it.end.since(it.start)),
        }
    }

    /// Some batches from the one before `end` downward. `None` if they cannot be read.
    async fn batches_before(self: &Arc<Self>, view: &LogView, end: Offset) -> Option<Vec<Batch>> {
        let last = end.previous()?;
        if last < view.log_start() {
            let (pointer, archive) = self.archive_with(view, last)?;
            let block = archive.block(pointer, last, 0).await.ok()?;
            return Some(block.batches.iter().rev().cloned().collect());
        }
        match view.read_tail(last, end, 1) {
            Some(batches) => Some(batches),
            None => self.look_in_files(view, move |view| view.reverse_reader(end).read(READ_BYTES)).await.ok(),
        }
    }
}
