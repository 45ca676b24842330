//! Rule: a consumer group skips no message. Every message before its position was processed by a member since the
//! group was last moved, or had been removed.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use liftbridge_types::Offset;

use super::{GroupPartition, Verdict};

/// The messages that the members of groups have processed.
#[derive(Debug, Default)]
pub(in crate::cluster) struct Processed {
    places: BTreeMap<GroupPartition, Done>,
}

#[derive(Debug, Default)]
struct Done {
    /// All messages before this offset are processed.
    end: Offset,
    /// The processed messages after that.
    beyond: BTreeSet<Offset>,
}

impl Processed {
    /// Notes messages that a member has processed, or that had been removed when it read.
    pub(in crate::cluster) fn on_processed(&mut self, place: &GroupPartition, offsets: Range<Offset>) {
        let done = self.places.entry(place.clone()).or_default();
        done.beyond.extend((offsets.start.get()..offsets.end.get()).map(Offset::new));
        while done.beyond.remove(&done.end) {
            done.end = done.end.next();
        }
        done.beyond = done.beyond.split_off(&done.end);
    }

    /// Checks that all messages before the group's position are processed.
    pub(in crate::cluster) fn check(&self, place: &GroupPartition, next: Offset) -> Verdict {
        let end = self.places.get(place).map_or(Offset::ZERO, |done| done.end);
        if next <= end { Ok(()) } else { Err(format!("{place} is at {next}, and no consumer has processed {end}")) }
    }

    /// Notes that the group was moved: the messages from `next` on have to be processed again.
    pub(in crate::cluster) fn on_moved(&mut self, place: &GroupPartition, next: Offset) {
        self.places.insert(place.clone(), Done { end: next, beyond: BTreeSet::new() });
    }
}
