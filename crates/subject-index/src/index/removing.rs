//! Removal records: those that the log has, and those that its leader has to write.

use std::ops::Range;

use liftbridge_types::{Offset, Timestamp};

use super::SubjectIndex;
use crate::offset_set::OffsetSet;
use crate::removal::{Erasure, Removal};
use crate::removed::{RemovedOffsets, records_for};

/// The most messages that expire in one removal.
const EXPIRED_AT_ONCE_MAX: usize = 65_536;

impl SubjectIndex {
    /// The offsets whose records readers must not get, besides those before [`Self::start`].
    pub fn removed(&self) -> &RemovedOffsets {
        &self.removed.all
    }

    /// The offset behind the newest removal record. The records say all about the messages before it.
    pub fn removals_end(&self) -> Offset {
        self.after_last_message.end
    }

    /// A count of the messages up to this end, or a later one, is still right unless the start has passed some of them.
    pub fn unchanged_from(&self) -> Offset {
        self.unchanged_from
    }

    /// The bytes of all messages that removal records have named so far.
    pub fn recorded_bytes(&self) -> u64 {
        self.recorded_bytes
    }

    /// The bytes of the replaced messages that no record names yet.
    pub fn unrecorded_bytes(&self) -> u64 {
        self.unrecorded_bytes
    }

    /// Takes in the next record of the log, which is a removal record. One that it knows already is ignored.
    ///
    /// Returns whether the index agrees with the leader. It does not if it has hidden a message that the leader has
    /// kept, for example because a limit was higher then. It must then be built anew, without limits up to
    /// [`Self::removals_end`].
    #[must_use]
    pub fn push_removal(&mut self, offset: Offset, removal: &Removal) -> bool {
        if offset < self.end {
            return true;
        }
        self.end = offset.next();
        self.after_last_message = removal.sequence_end..self.end;
        self.unchanged_from = self.unchanged_from.max(self.end);
        let bytes_before = self.bytes;
        let new = self.removed.add_record(offset, removal);
        self.take_out(&new);
        self.recorded_bytes += bytes_before - self.bytes;
        if self.removed.unrecorded.is_empty() {
            self.recorded_bytes += std::mem::take(&mut self.unrecorded_bytes);
        }
        let has_replaced_more = self.removed.unrecorded.among(removal.start..offset).next().is_some();
        let agrees = !has_replaced_more && self.removed().read().covers(&(removal.start..self.limited_end));
        agrees || !removal.is_last
    }

    /// Takes the messages at these ascending offsets out of their blocks. They are known as removed already.
    fn take_out(&mut self, ranges: &[Range<Offset>]) {
        let mut ends = Vec::from_iter(ranges.iter().flat_map(|it| self.blocks_in(it)).map(|block| block.offsets.end));
        ends.dedup();
        let removed = self.removed.all.clone();
        let removed = removed.read();
        for end in ends {
            let Some(position) = self.position_of(end) else { continue };
            let block = &mut self.blocks[position];
            if removed.covers(&block.offsets) {
                self.remove_block(position);
            } else if block.entries().is_none() {
                self.stale_blocks.insert(end);
            } else {
                let is_named = |offset| {
                    ranges.get(ranges.partition_point(|it| it.end <= offset)).is_some_and(|it| it.contains(&offset))
                };
                let taken = block.take_all(is_named);
                self.on_taken(position, &taken);
            }
        }
    }

    /// Whether its limits may have taken messages that they should not have. A damaged offset can have a removal
    /// record, and the messages that this has removed then still count against the limits.
    pub fn may_have_taken_too_many(&self) -> bool {
        let depends_on_counts = self.limited_end > Offset::ZERO || self.subject_count_bound.is_some_and(|it| it > 1);
        depends_on_counts && self.damaged().next().is_some()
    }

    /// The records that remove the `requested` messages, and name those that were replaced or hidden since the last
    /// removal. None if there is nothing of the first two kinds. They must be stored at [`Self::end`].
    ///
    /// The messages before `stored_start` are gone for good without a record.
    pub fn plan_removal(&self, requested: &OffsetSet, erasure: Erasure, stored_start: Offset) -> Vec<Removal> {
        let all = self.removed().read();
        let mut new = OffsetSet::from_iter(requested.among(self.start..self.end).flat_map(|it| all.absent_among(&it)));
        // Another replica may be able to read these, and no rule has looked at them.
        self.damaged().for_each(|offsets| new.remove(offsets));
        if new.is_empty() && self.removed.unrecorded.is_empty() {
            return Vec::new();
        }
        let start = stored_start.min(self.start);
        let pattern = Removal { start, sequence_end: self.sequence_end(), ..Removal::default() };
        // A message to erase has a record of its own, or all others would be erased with it.
        let erased = if erasure == Erasure::Soon { std::mem::take(&mut new) } else { OffsetSet::default() };
        let mut named = new;
        named.extend(self.removed.unrecorded.ranges());
        named.insert(start..self.start);
        // A damaged offset may have a removal record, whose messages this index does not know.
        let restates = self.damaged().next().is_none() && self.removed.should_restate(named.range_count());
        if restates {
            named.extend(all.among(start..self.end));
        }
        let mut records = records_for(&named, &pattern);
        records.extend(records_for(&erased, &Removal { erasure, ..pattern }));
        if let Some(last) = records.last_mut() {
            last.is_last = true;
            last.supersedes_before = if restates { self.end } else { Offset::ZERO };
        }
        records
    }

    /// Whether [`Self::expired`] may have anything.
    pub fn has_expired(&self, now: Timestamp) -> bool {
        self.expiries.first().is_some_and(|(time, _)| *time <= now)
    }

    /// The messages whose time to live is over, or the first ones of very many.
    pub fn expired(&self, now: Timestamp) -> OffsetSet {
        let due = self.expiries.iter().take_while(|(time, _)| *time <= now).map(|(_, offset)| *offset);
        due.filter(|offset| !self.is_gone(*offset)).take(EXPIRED_AT_ONCE_MAX).map(|it| it..it.next()).collect()
    }

    pub(super) fn forget_needless_expiries(&mut self) {
        while self.expiries.first().is_some_and(|(_, offset)| self.is_gone(*offset)) {
            self.expiries.pop_first();
        }
        if self.expiries.len() as u64 > 2 * self.count {
            let expiries = std::mem::take(&mut self.expiries);
            self.expiries = expiries.into_iter().filter(|(_, offset)| !self.is_gone(*offset)).collect();
        }
    }

    fn is_gone(&self, offset: Offset) -> bool {
        offset < self.start || self.removed().read().contains(offset)
    }

    /// Those of these offsets whose records may leave the disk: a committed record names them, and they are not needed
    /// removal records themselves.
    pub fn disposable(&self, offsets: &Range<Offset>) -> OffsetSet {
        self.removed.disposable(offsets)
    }

    /// How many of these offsets are removed, but not disposable.
    pub fn still_needed_count(&self, offsets: &Range<Offset>) -> u64 {
        self.removed.still_needed(offsets).map(|offsets| offsets.end.since(offsets.start)).sum()
    }

    /// The removed messages that are to be erased from the disk.
    pub fn unerased(&self) -> &OffsetSet {
        &self.removed.unerased
    }

    /// The disk no longer has the messages at these offsets.
    pub fn note_erased(&mut self, offsets: &OffsetSet) {
        offsets.ranges().for_each(|offsets| self.removed.unerased.remove(offsets));
    }

    /// The log has nothing before this offset any more, in any tier.
    pub fn note_stored_start(&mut self, start: Offset) {
        self.removed.forget_before(start);
    }
}
