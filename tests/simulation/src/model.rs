//! A simple model of the log's contents, with which the checkers compare the real log. It has no files.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use liftbridge_types::{Offset, Timestamp};

use super::partition::key_of;
use super::read_back::{ReadBack, Seen};

/// A record that the log should have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Kept {
    pub(super) value: Vec<u8>,
    pub(super) time: Timestamp,
    /// The offsets of its batch.
    pub(super) batch: Range<Offset>,
}

/// The contents that the log should have.
#[derive(Clone, Debug, Default)]
pub(super) struct Model {
    records: BTreeMap<Offset, Kept>,
    /// Records that compaction may remove at any time, because a newer record of their key is committed.
    replaceable: BTreeSet<Offset>,
    /// Records that compaction has removed. A crash may bring them back for as long as their files exist.
    replaced: BTreeMap<Offset, Kept>,
    /// Records whose bytes were damaged on purpose. No others may be unreadable.
    rotten: BTreeSet<Offset>,
    /// Offsets at which the log was cut inside damaged bytes. The bytes are still there, right before the offset,
    /// but belong to no record of the log any more.
    scars: BTreeSet<Offset>,
    /// Values that were written at least in part but never promised, by offset. They come from failed writes and
    /// from records that were cut off. A crash may bring such a record back, until its place is written again and
    /// synced.
    phantoms: BTreeSet<(Offset, Vec<u8>)>,
    /// The first offset of the log.
    pub(super) start: Offset,
    /// The offset of the next record.
    pub(super) end: Offset,
    /// The end of the records that the log has reported as durable.
    pub(super) durable_end: Offset,
}

impl Model {
    /// Adds records that were appended.
    pub(super) fn append(&mut self, values: Vec<Vec<u8>>, time: Timestamp) {
        let count = u64::try_from(values.len()).expect("batches are small");
        let batch = self.end..self.end.plus(count);
        for (value, nanos) in values.into_iter().zip(0..) {
            let time = Timestamp::from_nanos(time.as_nanos() + nanos);
            self.records.insert(self.end, Kept { value, time, batch: batch.clone() });
            self.end = self.end.next();
        }
    }

    /// Notes records whose write has failed.
    pub(super) fn fail(&mut self, values: &[Vec<u8>]) {
        let mut offset = self.end;
        for value in values {
            self.phantoms.insert((offset, value.clone()));
            offset = offset.next();
        }
    }

    /// Notes that the records before `durable_end` are durable.
    pub(super) fn sync(&mut self, durable_end: Offset) {
        self.durable_end = self.durable_end.max(durable_end);
    }

    /// Removes all records from `end` on, which were cut off on purpose.
    pub(super) fn truncate(&mut self, end: Offset) {
        self.records.split_off(&end);
        self.forget_replaced(end);
        // A damaged batch that goes on beyond the end stays in the file as a whole, because a part of it is before
        // the end.
        let goes_on = self.rotten.contains(&end) || self.scars.contains(&end);
        self.scars.split_off(&end);
        self.rotten.split_off(&end);
        if goes_on && end.previous().is_some_and(|last| self.may_be_damaged(last)) {
            self.scars.insert(end);
        }
        for kept in self.records.values_mut().rev().take_while(|kept| kept.batch.end > end) {
            kept.batch.end = end;
        }
        self.end = self.end.min(end);
        self.durable_end = self.durable_end.min(end);
    }

    /// Forgets what compaction may have done from `end` on. There are other records now.
    fn forget_replaced(&mut self, end: Offset) {
        self.replaceable.split_off(&end);
        self.replaced.split_off(&end);
    }

    /// Removes all records before `start`, which retention has removed.
    pub(super) fn retain_from(&mut self, start: Offset) {
        self.records = self.records.split_off(&start);
        self.replaceable = self.replaceable.split_off(&start);
        self.replaced = self.replaced.split_off(&start);
        self.rotten = self.rotten.split_off(&start);
        self.scars = self.scars.split_off(&start);
        self.start = self.start.max(start);
    }

    /// Notes that compaction begins. The records before `end` are committed and durable, so it may remove replaced
    /// ones.
    pub(super) fn let_go_before(&mut self, end: Offset) {
        let mut newer = BTreeSet::new();
        for (offset, kept) in self.records.range(..end).rev() {
            if let Some(key) = key_of(&kept.value)
                && !newer.insert(key)
            {
                self.replaceable.insert(*offset);
            }
        }
    }

    /// Notes the records that compaction has removed, and those that a crash has brought back. `found` has all
    /// records that can be read.
    pub(super) fn settle_compaction(&mut self, found: &ReadBack) {
        let seen: BTreeMap<Offset, &Seen> = found.seen.iter().map(|seen| (seen.offset, seen)).collect();
        let is_told =
            |offset: &Offset| seen.contains_key(offset) || found.damaged.iter().any(|range| range.contains(offset));
        for offset in self.replaceable.iter().filter(|offset| !is_told(offset)) {
            if let Some(kept) = self.records.remove(offset) {
                self.replaced.insert(*offset, kept);
            }
        }
        for (offset, kept) in self.replaced.extract_if(.., |offset, _| seen.contains_key(offset)) {
            self.records.insert(offset, kept);
        }
        for (offset, seen) in seen {
            if let Some(kept) = self.records.get_mut(&offset) {
                kept.batch = seen.batch.clone();
            }
        }
    }

    /// The record that compaction has removed from this offset. Readers may still get it from memory.
    pub(super) fn replaced(&self, offset: Offset) -> Option<&Kept> {
        self.replaced.get(&offset)
    }

    /// Notes that the bytes of these records were damaged.
    pub(super) fn rot(&mut self, offsets: Range<Offset>) {
        let known = self.records.range(offsets.clone()).chain(self.replaced.range(offsets));
        let damaged: Vec<Offset> = known.map(|(offset, _)| *offset).collect();
        self.rotten.extend(damaged);
    }

    /// Accepts records as lost that are reported as damaged, if they were not durable and come right after damaged
    /// ones. The log cannot always tell a torn write behind damage from the damage, and a torn write was never
    /// promised.
    pub(super) fn concede(&mut self, reported: &[Range<Offset>]) {
        for range in reported {
            if self.rotten.contains(&range.start) {
                let torn = range.start.max(self.durable_end).get()..range.end.get();
                self.rotten.extend(torn.map(Offset::new));
            }
        }
    }

    /// Whether a record may be unreadable. Either it was damaged, or its batch is between damaged bytes on both
    /// sides. The log may give up such a batch, because no neighbour confirms it.
    pub(super) fn may_be_damaged(&self, offset: Offset) -> bool {
        let stands_alone = |Kept { batch, .. }: &Kept| {
            let rotten = |offset: Option<Offset>| offset.is_some_and(|offset| self.rotten.contains(&offset));
            let before = rotten(batch.start.previous()) || self.scars.contains(&batch.start);
            let after = rotten(Some(batch.end)) || self.scars.contains(&batch.end);
            before && after
        };
        self.rotten.contains(&offset) || self.get(offset).or_else(|| self.replaced(offset)).is_some_and(stands_alone)
    }

    /// Whether any record may be unreadable.
    pub(super) fn has_rot(&self) -> bool {
        !self.rotten.is_empty()
    }

    /// The record that should be at this offset.
    pub(super) fn get(&self, offset: Offset) -> Option<&Kept> {
        self.records.get(&offset)
    }

    /// The records that should be in a range, ascending.
    pub(super) fn range(&self, offsets: Range<Offset>) -> impl DoubleEndedIterator<Item = (Offset, &Kept)> + use<'_> {
        let offsets = offsets.start..offsets.end.max(offsets.start);
        self.records.range(offsets).map(|(offset, kept)| (*offset, kept))
    }

    /// Whether a failed write can have left this record.
    pub(super) fn is_phantom(&self, seen: &Seen) -> bool {
        self.phantoms.contains(&(seen.offset, seen.value.clone()))
    }

    /// Takes over the contents of a log that was just opened, for the records that were not durable before. All of
    /// them are durable now.
    pub(super) fn adopt(&mut self, seen: &[Seen], end: Offset) {
        let gone = self.records.split_off(&end);
        self.phantoms.extend(gone.into_iter().map(|(offset, kept)| (offset, kept.value)));
        self.forget_replaced(end);
        self.rotten.split_off(&end);
        self.scars.split_off(&end.next());
        for seen in seen.iter().filter(|seen| seen.offset >= self.durable_end) {
            self.records
                .insert(seen.offset, Kept { value: seen.value.clone(), time: seen.time, batch: seen.batch.clone() });
        }
        self.end = end;
        self.durable_end = end;
    }
}
