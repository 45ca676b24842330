//! The way out for dead letters, and what operators see and change.

use std::ops::Range;
use std::sync::Arc;

use liftbridge_types::Offset;

use super::{Dispatcher, OPEN_BYTES, Receipt};
use crate::error::QueueError;
use crate::state::{Death, Open, Phase, Progress, Reason, StreamPartition};

const MEMORY_IS_FULL: &str = "the memory for queues is full, so no new message is given: see `limits.queues.bytes`";

/// Messages that are stored as leaving, and wait for their copies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leaving {
    /// The partition.
    pub place: StreamPartition,
    /// The messages.
    pub offsets: Range<Offset>,
    /// How often they were given.
    pub tries: u16,
    /// How they have failed.
    pub death: Arc<Death>,
}

/// What has become of a leaving message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// Its copy is committed.
    Copied,
    /// The queue no longer has a dead letter stream.
    Dropped,
    /// The log no longer has it.
    Missed,
}

impl Dispatcher {
    /// The leaving messages from this offset of this partition on, in order. `None` = all.
    pub fn leaving(&self, from: Option<(StreamPartition, Offset)>) -> impl Iterator<Item = Leaving> {
        self.open.leaving_after(from).filter_map(move |((place, _), open)| {
            let Phase::Leaving { death, write } = &open.phase else { return None };
            let start = from.filter(|(of, _)| *of == place).map_or(Offset::ZERO, |(_, start)| start);
            let offsets = open.offsets.start.max(start)..open.offsets.end;
            let is_stored = self.partitions.get(&place)?.saved_write >= *write;
            is_stored.then(|| Leaving { place, offsets, tries: open.tries, death: Arc::clone(death) })
        })
    }

    /// Ends leaving messages. One that a replay or a seek has changed meanwhile stays as it is.
    pub fn end_leaving(&mut self, Leaving { place, offsets, death, .. }: &Leaving, fate: Fate) {
        let is_same = |open: &Open| matches!(&open.phase, Phase::Leaving { death: its, .. } if Arc::ptr_eq(its, death));
        for open in self.open.cut(*place, offsets, is_same) {
            let totals = &mut self.finish(*place, &open).totals;
            *match fate {
                Fate::Copied => &mut totals.dead[death.reason as usize],
                Fate::Dropped => &mut totals.dropped,
                Fate::Missed => &mut totals.missed,
            } += open.count();
        }
    }

    /// Counts a message that a report of this partition has named, and that has failed for good.
    pub fn count_death(&mut self, place: StreamPartition, reason: Reason) {
        if let Some(totals) = self.partitions.get_mut(&place).map(|partition| &mut partition.head.totals) {
            *if self.settings.dead_letter.is_some() {
                &mut totals.dead[reason as usize]
            } else {
                &mut totals.dropped
            } += 1;
        }
    }

    /// Makes all messages before `offset` done, and no others.
    ///
    /// # Errors
    /// When the queue has members here, or the partition is not loaded.
    pub fn seek(&mut self, place: StreamPartition, offset: Offset) -> Result<Option<Receipt>, QueueError> {
        self.head(place).ok_or_else(not_loaded)?;
        if !self.members.is_empty() {
            return Err(QueueError::HasMembers);
        }
        // A message that has failed for good keeps its claim to a dead letter, unless it cannot be read.
        let is_stuck = self.partitions.get(&place).is_some_and(|partition| partition.trouble.is_some());
        let stays = |open: &Open| matches!(open.phase, Phase::Leaving { .. }) && !is_stuck;
        let mut passed = self.open.cut(place, &(Offset::ZERO..offset), |open| !stays(open));
        passed.extend(self.open.cut(place, &(offset..Offset::MAX), |_| true));
        for open in passed {
            self.touch(place, &open.offsets);
        }
        self.note_trouble(place, None);
        self.postponed.remove(&place);
        self.note_reach(place, Some(offset));
        self.save(place);
        Ok(self.receipt(place))
    }

    /// Opens messages again, without tries. One that is open already, or was never given, needs no change.
    ///
    /// # Errors
    /// When the partition has no room for open messages, or is not loaded.
    pub fn reopen(&mut self, place: StreamPartition, offsets: &[Offset]) -> Result<Option<Receipt>, QueueError> {
        let reach = self.head(place).ok_or_else(not_loaded)?.reach;
        if let Some(limit) = self.limit_in(place).filter(|_| !offsets.is_empty()) {
            return Err(QueueError::Full(limit));
        }
        for offsets in offsets.iter().filter(|offset| **offset < reach).map(|offset| *offset..offset.next()) {
            // The replay may have seen the copy before its leader has heard of the commit.
            self.open.cut(place, &offsets, |open| matches!(open.phase, Phase::Leaving { .. }));
            if self.open.overlapping(place, &offsets).next().is_none() {
                self.touch(place, &offsets);
                self.open.put(place, Open::free(offsets, self.now));
            }
        }
        self.save(place);
        Ok(self.receipt(place))
    }

    /// Notes why a partition cannot be read.
    pub fn note_trouble(&mut self, place: StreamPartition, trouble: Option<String>) {
        self.partitions.entry(place).and_modify(|partition| partition.trouble = trouble);
    }

    /// The progress in each partition.
    pub fn progress(&self) -> Vec<Progress> {
        let of_partition = |(&place, partition): (&StreamPartition, &super::Partition)| {
            let limit = || self.limit_in(place).filter(|_| self.behind.contains(&place));
            let mut progress =
                Progress { trouble: partition.trouble.clone().or_else(limit), ..Progress::of(partition.head) };
            self.open.of(place).for_each(|open| progress.add(open));
            progress
        };
        self.partitions.iter().map(of_partition).collect()
    }

    /// The limit that keeps a partition from opening messages.
    fn limit_in(&self, place: StreamPartition) -> Option<String> {
        let open_max = self.settings.open_max;
        match self.room_in(place) {
            0 if self.room < OPEN_BYTES => Some(MEMORY_IS_FULL.to_owned()),
            0 => Some(format!("{open_max} messages are open, which is `open-max`, so no new message is given")),
            _ => None,
        }
    }
}

fn not_loaded() -> QueueError {
    QueueError::unavailable("the leader of the partition has not loaded the queue")
}
