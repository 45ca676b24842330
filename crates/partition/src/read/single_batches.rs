//! The quick way to one message of a JetStream stream, as the gets of a bucket need it.

use std::sync::Arc;

use liftbridge_commitlog::Batch;
use liftbridge_types::Offset;

use crate::partition::Partition;

/// How many segments of a partition stay open. `tidy_index` closes them every few seconds.
const OPEN_SEGMENTS_MAX: usize = 8;

impl Partition {
    /// The batch with this committed offset, if memory has it. `None` says nothing about the offset, so the caller then
    /// reads in the usual way.
    pub async fn read_if_cached(self: &Arc<Self>, offset: Offset) -> Option<Batch> {
        let segments = &self.context.indexing.get()?.open_segments;
        let (_, view) = self.readable().ok()?;
        let is_hidden = self.published_state().hidden().iter().any(|offsets| offsets.contains(&offset));
        if is_hidden || offset < self.log_start(&view).max(view.log_start()) {
            return None;
        }
        if let Some(batches) = view.read_tail(offset, offset.next(), 1) {
            return batches.into_iter().next();
        }
        let known = segments.lock().iter().find(|segment| view.has_in(segment, offset)).cloned();
        if let Some(segment) = known {
            return segment.read_if_cached(offset);
        }
        if segments.lock().len() >= OPEN_SEGMENTS_MAX {
            return None;
        }
        let opened = Arc::new(self.look_in_files(&view, move |view| Ok(view.open_segment(offset))).await.ok()??);
        let mut segments = segments.lock();
        if segments.len() < OPEN_SEGMENTS_MAX && !segments.iter().any(|segment| view.has_in(segment, offset)) {
            segments.push(Arc::clone(&opened));
        }
        drop(segments);
        opened.read_if_cached(offset)
    }
}
