//! Frees the disk space of the single messages that a JetStream stream has removed. Each replica decides alone when it
//! does that, but it drops only what a committed removal record names.

use std::sync::Arc;
use std::time::Duration;

use liftbridge_commitlog::{AppendError, Compaction, HEADER_BYTES, SegmentSummary};
use liftbridge_subject_index::{OffsetSet, SubjectIndex};
use liftbridge_types::Offset;

use crate::housekeeping::maintenance::LogMaintenance;
use crate::partition::Partition;
use crate::turn::Command;

/// A sealed segment is rewritten when one part in so many is removed. So a pass copies at most twice what it frees.
const SEALED_SHARE_DIVISOR: u64 = 3;
/// The newest segment is sealed for that when half of it is removed, and at least so many bytes.
const NEWEST_BYTES_MIN: u64 = 64 * 1024;
/// How long a cleaning waits for a search of the index.
const INDEX_WAIT: Duration = Duration::from_millis(50);

/// What a pass is to free.
#[derive(Debug, Default)]
pub(super) struct Garbage {
    offsets: OffsetSet,
    /// Those of them that are to be erased.
    erased: OffsetSet,
}

impl Partition {
    /// Has the log cleaned now, and not only at its next interval.
    pub fn clean_soon(self: &Arc<Self>) {
        drop(self.command(Command::Clean));
    }
}

impl LogMaintenance<'_> {
    /// The removed messages in the segments that are worth a pass. It seals the newest one if that is among them.
    pub(super) fn find_garbage(&mut self) -> Result<Option<Garbage>, AppendError> {
        let context = &self.partition.context;
        let Some(indexing) = context.indexing.get().filter(|it| it.settings().has_removals) else { return Ok(None) };
        let Some(held) = indexing.of_open_log(&context.published_state, INDEX_WAIT) else {
            self.plan_cleaning();
            return Ok(None);
        };
        let segments = self.replica.open.log.view().segments();
        let mut garbage = Garbage::default();
        let mut has_newest = false;
        for (position, segment) in segments.iter().enumerate() {
            let is_newest = position + 1 == segments.len();
            let erased = Vec::from_iter(held.index.unerased().among(segment.offsets.clone()));
            let removed_bytes = removed_bytes(segment, &held.index);
            let is_worth_it = match is_newest {
                true => removed_bytes >= NEWEST_BYTES_MIN.max(segment.bytes / 2),
                false => removed_bytes > 0 && removed_bytes >= segment.bytes / SEALED_SHARE_DIVISOR,
            };
            if is_worth_it || !erased.is_empty() {
                garbage.offsets.extend(held.index.disposable(&segment.offsets).ranges());
                garbage.erased.extend(erased);
                has_newest |= is_newest;
            }
        }
        let is_index_behind = segments.last().is_some_and(|newest| held.index.end() < newest.offsets.end);
        drop(held);
        if is_index_behind {
            self.plan_cleaning();
        }
        if has_newest {
            self.replica.open.log.seal_segment()?;
        }
        if garbage.offsets.is_empty() {
            return Ok(None);
        }
        // Another pass may be running, and message ids can keep this one from the newest segments.
        self.plan_cleaning();
        Ok(Some(garbage))
    }

    /// Begins the pass that frees the garbage in the segments before `end`.
    pub(super) fn begin_removal(&mut self, garbage: &Garbage, end: Offset) -> Option<Compaction> {
        let open = &mut self.replica.open;
        let pass = open.log.begin_removal(garbage.offsets.ranges().collect(), end)?;
        let sealed = open.log.view().segments().into_iter().rev().skip(1).map(|segment| segment.offsets.end);
        let rewritten_end = sealed.filter(|sealed_end| *sealed_end <= end.min(open.log.durable_end())).max();
        open.erasing = garbage.erased.among(Offset::ZERO..rewritten_end.unwrap_or_default()).collect();
        Some(pass)
    }

    /// A pass has ended. What it has erased must also leave the journal, and the file of the index.
    pub(super) fn finish_erasure(&mut self, pass: &Compaction) {
        let erased = std::mem::take(&mut self.replica.open.erasing);
        let context = &self.partition.context;
        if erased.is_empty() || !pass.has_left_nothing() {
            return;
        }
        context.server.settler.erase_within(Duration::ZERO);
        if let Some(mut held) = context.indexing.get().and_then(|indexing| indexing.held()) {
            held.index.note_erased(&erased);
            // Without the file, readers would wait for a read of the whole stream after the next start.
            held.unsaved_bytes = u64::MAX;
        }
        self.replica.open.index_file.remove(context);
    }
}

/// About how many bytes a pass would free in this segment, and rather too few. The count of its messages misleads if
/// they differ in size, and their bytes mislead if they are compressed. So the larger of both estimates counts.
fn removed_bytes(segment: &SegmentSummary, index: &SubjectIndex) -> u64 {
    let offsets = &segment.offsets;
    let gone_count = index.removed().read().count_among(offsets.clone());
    let needed_count = index.still_needed_count(offsets);
    if gone_count <= needed_count {
        return 0;
    }
    // A takeover can leave a gap that is far larger than the segment.
    let visible_count = index.count_around(offsets).min(offsets.end.since(offsets.start) - gone_count);
    let unread_count = offsets.end.since(index.end().max(offsets.start));
    let other_count = needed_count + unread_count;
    let removed_count = segment.record_count.saturating_sub(visible_count + other_count);
    if removed_count == 0 {
        return 0;
    }
    let average_bytes = segment.bytes / segment.record_count;
    let kept_bytes = index.bytes_around(offsets) + visible_count * HEADER_BYTES as u64 + other_count * average_bytes;
    (removed_count * average_bytes).max(segment.bytes.saturating_sub(kept_bytes))
}
