//! The offsets of the messages that were removed one by one, and what removal records say about them.

use std::ops::Range;
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use liftbridge_types::Offset;

use crate::offset_set::OffsetSet;
use crate::removal::{Erasure, Removal};

/// The most ranges in one record, so that it is no larger than an ordinary message.
const RECORD_RANGES_MAX: usize = if cfg!(test) { 2 } else { 8192 };
/// The rest of a record and of its batch takes about as many bytes as this many ranges.
const RECORD_OVERHEAD_RANGES: usize = if cfg!(test) { 0 } else { 32 };
/// So many of the newest records that ask for erasure are not superseded, for the replicas that are away.
const ERASING_RECORDS_MAX: usize = if cfg!(test) { 2 } else { 1024 };

/// The offsets of removed messages and of removal records. Clones share them, so that readers can look at them while a
/// long search has the index.
#[derive(Clone, Debug, Default)]
pub struct RemovedOffsets(Arc<RwLock<OffsetSet>>);

impl RemovedOffsets {
    /// The offsets as they are now. The index waits while the result is held.
    pub fn read(&self) -> RwLockReadGuard<'_, OffsetSet> {
        self.0.read().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn write(&self) -> RwLockWriteGuard<'_, OffsetSet> {
        self.0.write().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A removal record that must stay in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct NeededRecord {
    pub(crate) offset: Offset,
    pub(crate) range_count: usize,
    /// The first offset that it names.
    pub(crate) first_named: Offset,
    /// A later record repeats its offsets, but does not ask for their erasure.
    pub(crate) erases: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Removed {
    pub(crate) all: RemovedOffsets,
    /// Those of them that no record names yet.
    pub(crate) unrecorded: OffsetSet,
    /// Those that are to be erased, and may still be on the disk.
    pub(crate) unerased: OffsetSet,
    /// Ascending.
    pub(crate) records: Vec<NeededRecord>,
    /// See [`Self::forget_before`].
    stored_start: Offset,
}

impl Removed {
    pub(crate) fn memory_bytes(&self) -> usize {
        let range_count = self.all.read().range_count() + self.unrecorded.range_count() + self.unerased.range_count();
        range_count * OffsetSet::RANGE_BYTES + size_of_val(&self.records[..])
    }

    /// A newer message has replaced this one.
    pub(crate) fn add_unrecorded(&mut self, offset: Offset) {
        self.all.write().insert(offset..offset.next());
        self.unrecorded.insert(offset..offset.next());
    }

    /// Takes in the record at this offset. Returns the offsets that it had not known as removed, ascending.
    pub(crate) fn add_record(&mut self, offset: Offset, removal: &Removal) -> Vec<Range<Offset>> {
        let mut all = self.all.write();
        let new = Vec::from_iter(removal.offsets.iter().flat_map(|offsets| all.absent_among(offsets)));
        all.extend(new.iter().cloned().chain(std::iter::once(offset..offset.next())));
        drop(all);
        removal.offsets.iter().for_each(|offsets| self.unrecorded.remove(offsets.clone()));
        if removal.erasure == Erasure::Soon {
            self.unerased.extend(removal.offsets.iter().cloned());
        }
        if removal.supersedes_before > Offset::ZERO {
            self.forget_superseded(removal);
        }
        self.records.push(NeededRecord {
            offset,
            range_count: removal.offsets.len(),
            first_named: removal.offsets.first().map_or(offset, |first| first.start),
            erases: removal.erasure == Erasure::Soon,
        });
        new
    }

    fn forget_superseded(&mut self, removal: &Removal) {
        let erasing = self.records.iter().rev().filter(|record| record.erases).take(ERASING_RECORDS_MAX);
        let erasing_from = erasing.last().map_or(Offset::MAX, |record| record.offset);
        // A mirror can have messages from before the leader's start, and the new record says nothing about those.
        let has_earlier_messages = self.stored_start < removal.start;
        self.records.retain(|record| {
            record.offset >= removal.supersedes_before
                || record.erases && record.offset >= erasing_from
                || has_earlier_messages && record.first_named < removal.start
        });
    }

    /// The log no longer has anything before this offset, in any tier.
    pub(crate) fn forget_before(&mut self, start: Offset) {
        let gone = Offset::ZERO..start;
        if start > self.stored_start && !self.all.read().is_empty() {
            self.stored_start = start;
            self.all.write().insert(gone.clone());
            self.unrecorded.remove(gone.clone());
            self.unerased.remove(gone);
            self.records.retain(|record| record.offset >= start);
        }
    }

    /// Those of these offsets whose records may leave the disk.
    pub(crate) fn disposable(&self, offsets: &Range<Offset>) -> OffsetSet {
        let mut disposable = OffsetSet::from_iter(self.all.read().among(offsets.clone()));
        self.still_needed(offsets).for_each(|offsets| disposable.remove(offsets));
        disposable
    }

    /// The removed offsets among these whose records must stay on the disk. They do not overlap.
    pub(crate) fn still_needed(&self, offsets: &Range<Offset>) -> impl Iterator<Item = Range<Offset>> {
        let position_of = |offset| self.records.partition_point(|record| record.offset < offset);
        let records = self.records.get(position_of(offsets.start)..position_of(offsets.end)).unwrap_or_default();
        self.unrecorded.among(offsets.clone()).chain(records.iter().map(|record| record.offset..record.offset.next()))
    }

    /// Whether the needed records and one with so many ranges would be twice as large as a single list of all offsets.
    /// Such a list then replaces them, so the records that it takes in all grow no faster than the removals.
    pub(crate) fn should_restate(&self, range_count: usize) -> bool {
        let sizes = self.records.iter().map(|record| record.range_count).chain([range_count]);
        let erasing_count = self.records.iter().filter(|record| record.erases).take(ERASING_RECORDS_MAX).count();
        let staying_size = erasing_count * (1 + RECORD_OVERHEAD_RANGES);
        sizes.map(|size| size + RECORD_OVERHEAD_RANGES).sum::<usize>()
            >= staying_size + 2 * self.all.read().range_count()
    }
}

/// The records that name these offsets, and are otherwise like the `pattern`. In this order, a message is named no
/// later than the one that has replaced it. So no message returns if only the first few records are stored.
pub(crate) fn records_for(offsets: &OffsetSet, pattern: &Removal) -> Vec<Removal> {
    let ranges = Vec::from_iter(offsets.ranges());
    ranges.chunks(RECORD_RANGES_MAX).map(|part| Removal { offsets: part.to_vec(), ..pattern.clone() }).collect()
}
