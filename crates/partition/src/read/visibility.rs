//! The one rule of what readers see, at every listener and from every tier: how far they may read, and which of the
//! records up to there are hidden. Where they begin is `PublishedState::log_start`, which the limits of a JetStream
//! stream can move beyond the start of the files. The index of such a stream knows the single messages that it has
//! removed.

use std::ops::Range;

use liftbridge_commitlog::{Batch, BatchError, BatchHeader, BatchOutcome, DecidedEnds, LogView, Record};
use liftbridge_subject_index::RemovedOffsets;
use liftbridge_types::{Offset, Timestamp};

use crate::context::PartitionContext;
use crate::requests::Isolation;
use crate::state::{PublishedState, StateSnapshot};

/// The end of what readers get. Later records may still be aborted, or replaced by another leader.
pub(super) fn readable_end(seen: &StateSnapshot) -> Offset {
    seen.decided.decided_end
}

impl Isolation {
    /// The state for a reader of this kind.
    pub(super) fn sees(self, seen: StateSnapshot) -> StateSnapshot {
        match self {
            Self::ReadCommitted => seen,
            Self::ReadUncommitted => {
                StateSnapshot { decided: DecidedEnds::at(seen.high_watermark), transactional_end: Offset::ZERO, ..seen }
            }
        }
    }

    /// Empties the aborted ones of these batches. This cannot wait for their delivery, because the log forgets the
    /// transactions of the files that it removes. The result ends before a batch whose outcome is not known.
    ///
    /// # Errors
    /// The offsets of the first batch, if it is such a one.
    pub(super) fn screen(self, view: &LogView, mut batches: Vec<Batch>) -> Result<Vec<Batch>, Range<Offset>> {
        if self == Self::ReadUncommitted {
            return Ok(batches);
        }
        let mut decided_count = 0;
        for batch in &mut batches {
            match view.outcome_of(batch) {
                BatchOutcome::Committed => {}
                BatchOutcome::Aborted => *batch = batch.emptied(),
                _ if decided_count > 0 => break,
                _ => return Err(batch.header().base_offset..batch.header().end_offset()),
            }
            decided_count += 1;
        }
        batches.truncate(decided_count);
        Ok(batches)
    }
}

/// Removes the messages at the [hidden](PublishedState::set_hidden) offsets. Unlike aborted ones, they may be in the
/// archive too.
pub(super) fn without_hidden(batches: Vec<Batch>, hidden: &[Range<Offset>]) -> Result<Vec<Batch>, BatchError> {
    if hidden.is_empty() {
        return Ok(batches);
    }
    batches.iter().map(|batch| batch.without_ranges(hidden)).collect()
}

/// The batch without the messages that a JetStream stream has removed.
pub(super) fn without_removed(batch: Batch, removed: Option<&RemovedOffsets>) -> Result<Batch, BatchError> {
    let Some(removed) = removed else { return Ok(batch) };
    let offsets = batch.header().base_offset..batch.header().end_offset();
    let gone = Vec::from_iter(removed.read().among(offsets));
    batch.without_ranges(&gone)
}

/// What the rule needs to know of the batch that a record is in. A reader may keep records longer than their batch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct BatchMarks {
    may_expire: bool,
}

impl BatchMarks {
    pub(super) fn of(header: &BatchHeader) -> Self {
        Self { may_expire: header.may_expire }
    }

    /// The marks for records of two batches that are kept together.
    pub(super) fn and(self, other: Self) -> Self {
        Self { may_expire: self.may_expire || other.may_expire }
    }

    /// No record of a batch without a mark has expired, so they need no look.
    pub(super) fn are_none(self) -> bool {
        self == Self::default()
    }
}

/// Tells which of the records before the [`readable_end`] a reader gets.
pub(crate) struct Visibility<'a> {
    state: &'a PublishedState,
    /// Whether the partition belongs to a JetStream stream.
    is_indexed: bool,
    removed: Option<RemovedOffsets>,
    /// The log the records are in.
    view: &'a LogView,
    /// Records whose time to live has ended by now are hidden.
    now: Timestamp,
    /// [`tombstones_from`] before the read began. The reader may have values that were removed since.
    tombstones_from: Offset,
}

/// Tombstones from this offset on are delivered even if their time has ended, because a reader may get an older record
/// of their keys. The settings do not count: they can change between a value and its tombstone.
pub(crate) fn tombstones_from(state: &PublishedState, view: &LogView) -> Offset {
    // Compaction has compared only the local files. Readers get the archive's copy of the records before those files,
    // and of damaged ones.
    let reads_archive = state.archived().is_some_and(|pointer| {
        let local_start = view.log_start();
        pointer.log_start(local_start) < local_start || state.has_failed().1
    });
    if reads_archive { Offset::ZERO } else { view.compared_end() }
}

impl<'a> Visibility<'a> {
    /// What is visible now to a reader that began with this result of [`tombstones_from`].
    pub(super) fn now(context: &'a PartitionContext, view: &'a LogView, tombstones_from: Offset) -> Self {
        Self {
            state: &context.published_state,
            is_indexed: context.indexing.get().is_some(),
            removed: context.removed(),
            view,
            now: context.server.now(),
            tombstones_from,
        }
    }

    /// Whether a reader does not get this record.
    pub(super) fn hides(&self, marks: BatchMarks, record: &Record) -> bool {
        let is_removed = self.removed.as_ref().is_some_and(|removed| removed.read().contains(record.offset));
        is_removed || marks.may_expire && self.has_expired(record)
    }

    fn has_expired(&self, record: &Record) -> bool {
        // Only a removal record has no key there. It may be newer than the index, and than the clock.
        if self.is_indexed && record.key.is_none() {
            return true;
        }
        let needed_from = || self.tombstones_from.min(tombstones_from(self.state, self.view));
        self.view.has_expired(record, self.now) && !(record.is_tombstone() && record.offset >= needed_from())
    }

    /// The batch without the records that are hidden.
    pub(super) fn visible_part(&self, batch: Batch) -> Result<Batch, BatchError> {
        let batch = without_removed(batch, self.removed.as_ref())?;
        let marks = BatchMarks::of(batch.header());
        if marks.are_none() {
            return Ok(batch);
        }
        let mut gone = Vec::new();
        for record in batch.records() {
            let record = record?;
            if self.hides(marks, &record) {
                gone.push(record.offset);
            }
        }
        if gone.is_empty() { Ok(batch) } else { batch.without(&gone) }
    }
}
