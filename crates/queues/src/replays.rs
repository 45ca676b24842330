//! Which dead letters of one partition wait for a replay. It is a state like that of a queue: the letters from
//! `next_offset` on were never looked at, and the pending ones were skipped by a filter. So no letter is replayed
//! twice, whatever the filters of the replays are.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use liftbridge_types::Offset;

use crate::state::{Head, Page, State};

/// The dead letters of one partition that are not replayed yet.
#[derive(Debug)]
pub struct ReplayState {
    head: Head,
    pages: BTreeMap<u64, Page>,
    changed: BTreeSet<u64>,
}

impl ReplayState {
    /// Begins with a stored state.
    pub fn new(State { head, pages }: State) -> Self {
        Self { head, pages: pages.into_iter().map(|page| (page.number, page)).collect(), changed: BTreeSet::new() }
    }

    /// The first offset that no replay has looked at.
    pub fn next_offset(&self) -> Offset {
        self.head.next_offset
    }

    /// The first offset from `from` on whose letter may wait.
    pub fn next_waiting(&self, from: Offset) -> Offset {
        let mut later = self.pages.range(Page::number_of(from)..).flat_map(|(_, page)| &page.pending);
        later
            .find(|pending| pending.offsets.end > from)
            .map_or(self.head.next_offset, |pending| pending.offsets.start)
            .max(from)
    }

    /// Of the offsets in `span`, only these wait. The span must not begin after [`Self::next_offset`].
    pub fn set_waiting(&mut self, span: &Range<Offset>, waiting: &BTreeSet<Offset>) {
        let known = self.pages.range(Page::number_of(span.start)..=Page::number_of(span.end.max(span.start)));
        let numbers = known.map(|(number, _)| *number).chain(waiting.iter().copied().map(Page::number_of));
        for number in BTreeSet::from_iter(numbers) {
            let others = self.pages.get(&number).into_iter().flat_map(Page::offsets).filter(|it| !span.contains(it));
            let offsets = BTreeSet::from_iter(others.chain(waiting.range(Page::span(number)).copied()));
            self.pages.insert(number, Page::with_pending(number, offsets));
            self.changed.insert(number);
        }
        self.head.next_offset = self.head.next_offset.max(span.end);
    }

    /// The first write after the load.
    pub fn into_change(mut self) -> State {
        let pages = self.changed.iter().filter_map(|number| self.pages.remove(number)).collect();
        State { head: Head { write: 1, next_offset_epoch: self.head.leader_epoch, ..self.head }, pages }
    }
}

#[cfg(test)]
mod tests {
    use liftbridge_types::{LeaderEpoch, PartitionId, StreamId};

    use super::*;
    use crate::state::{StateId, StreamPartition};

    #[test]
    fn a_letter_that_a_filter_has_passed_waits_for_a_later_replay() {
        let stream_partition = StreamPartition { stream: StreamId::new(1), partition: PartitionId::default() };
        let head =
            Head::new(StateId { queue: 1, generation: 0, stream_partition }, LeaderEpoch::default(), Offset::ZERO);
        let mut replays = ReplayState::new(State { head, pages: Vec::new() });
        let next = |replays: &ReplayState| [0, 6, 2001, 3001].map(|from| replays.next_waiting(Offset::new(from)).get());

        replays.set_waiting(&(Offset::ZERO..Offset::new(3000)), &[5, 2000].map(Offset::new).into());
        assert_eq!(next(&replays), [5, 2000, 3000, 3001]);
        replays.set_waiting(&(Offset::new(5)..Offset::new(6)), &BTreeSet::new());
        assert_eq!(next(&ReplayState::new(replays.into_change())), [2000, 2000, 3000, 3001]);
    }
}
