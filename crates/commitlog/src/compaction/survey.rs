//! Reads a log to find the newest record of each key.

use std::ops::Range;
use std::sync::Arc;

use liftbridge_types::Offset;

use crate::batch_scanner::{BatchScanner, Scanned};
use crate::compaction::decisions::Decisions;
use crate::compaction::newest_keys::NewestKeys;
use crate::compaction::{CompactionError, Watch, open};
use crate::segment::Segment;
use crate::storage::Storage;

/// How far a survey came.
pub(crate) struct Surveyed {
    /// The keys are noted up to this offset. It is before the end of `dirty` if the memory for keys ran out.
    pub(crate) end: Offset,
    /// The base offset of the first segment with keys that could not be read. The medium may return them later.
    pub(crate) unread_from: Option<Offset>,
}

/// Notes the keys of the records in `dirty`, in offset order.
pub(crate) fn survey(
    storage: &dyn Storage,
    segments: &[Arc<Segment>],
    dirty: &Range<Offset>,
    log_start: Offset,
    keys: &mut NewestKeys,
    decisions: &mut Decisions,
    watch: &mut Watch<'_>,
) -> Result<Surveyed, CompactionError> {
    let mut unread_from = None;
    for segment in segments.iter().filter(|segment| segment.end() > dirty.start && segment.base() < dirty.end) {
        let file = open(storage, segment)?;
        let mut scanner = BatchScanner::new(&*file, segment.log_name(), 0, segment.log_bytes(), segment.base());
        while let Some(scanned) = scanner.step()? {
            if let Scanned::Damaged { resume, .. } = scanned
                && resume.is_none_or(|(_, offset)| offset > dirty.start.max(log_start))
            {
                unread_from.get_or_insert(segment.base());
            }
            // Bytes that do not verify have no keys. Their segment stays unchanged.
            let Scanned::Batch { batch, .. } = scanned else { continue };
            watch.advance(batch.bytes().len() as u64)?;
            if batch.header().end_offset() <= dirty.start
                || batch.header().base_offset >= dirty.end
                || !decisions.survey(&batch)
            {
                continue;
            }
            let Ok(batch) = segment.open_batch(batch) else { continue };
            let mut full_at = None;
            // Malformed records are found again and reported when the segment is rewritten.
            let _ = batch.visit_keys(|offset, key| {
                if let Some(key) = key
                    && full_at.is_none()
                    && dirty.contains(&offset)
                    && !keys.note(key, offset)
                {
                    full_at = Some(offset);
                }
            });
            if let Some(end) = full_at {
                return Ok(Surveyed { end, unread_from });
            }
        }
    }
    Ok(Surveyed { end: dirty.end, unread_from })
}
