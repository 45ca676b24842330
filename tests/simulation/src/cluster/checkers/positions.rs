//! Rule: the position of a consumer group never goes back, whichever server answers, unless the group is moved.

use std::collections::BTreeMap;

use liftbridge_types::Offset;

use super::{GroupPartition, Verdict};

/// The positions that servers have answered. Requests are numbered in their order.
#[derive(Debug, Default)]
pub(in crate::cluster) struct Positions {
    places: BTreeMap<GroupPartition, Told>,
}

#[derive(Debug, Default)]
struct Told {
    /// The positions, each with the number of requests by then.
    said: Vec<(u64, Offset)>,
    /// The number of requests when the group was last moved. An earlier request may get an answer from before the
    /// move.
    moved_at: u64,
}

impl Positions {
    /// Checks the answer to request `asked`: the group goes on at `next`. There have been `count` requests by now.
    pub(in crate::cluster) fn on_told(
        &mut self,
        place: &GroupPartition,
        (asked, count): (u64, u64),
        next: Offset,
    ) -> Verdict {
        let told = self.places.entry(place.clone()).or_default();
        if asked <= told.moved_at {
            return Ok(());
        }
        if let Some((_, before)) = told.said.iter().find(|(at, before)| *at < asked && *before > next) {
            return Err(format!("{place} went back from {before} to {next}"));
        }
        self.on_committed(place, (asked, count), next);
        Ok(())
    }

    /// Notes a commit that was confirmed.
    pub(in crate::cluster) fn on_committed(
        &mut self,
        place: &GroupPartition,
        (asked, count): (u64, u64),
        next: Offset,
    ) {
        let told = self.places.entry(place.clone()).or_default();
        if asked > told.moved_at && told.said.last().is_none_or(|(_, before)| *before < next) {
            told.said.push((count, next));
        }
    }

    /// Notes that the group was moved to `next`.
    pub(in crate::cluster) fn on_moved(&mut self, place: &GroupPartition, count: u64, next: Offset) {
        self.places.insert(place.clone(), Told { said: vec![(count, next)], moved_at: count });
    }

    /// The latest position of each group.
    pub(in crate::cluster) fn places(&self) -> impl Iterator<Item = (&GroupPartition, Offset)> {
        self.places.iter().filter_map(|(place, told)| Some((place, told.said.last()?.1)))
    }
}
