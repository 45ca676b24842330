//! Remembers the partitions that had to wait, and decides when they are tried again.
//!
//! A try can take seconds, or all of the owner's quota, so such a partition could use up each round. If they always
//! came last, the others could do the same to them. So they come last, but every few rounds the one whose try is
//! longest ago comes first.

use liftbridge_types::PartitionId;

use crate::trouble::Trouble;

/// A stuck partition comes first in one of so many rounds.
const ROUNDS_FOR_A_TRY: u32 = 4;

/// The partitions that had to wait at their last try.
#[derive(Debug, Default)]
pub(crate) struct StuckPartitions {
    /// In the order of those tries.
    all: Vec<Stuck>,
    rounds_since_try: u32,
}

#[derive(Debug)]
struct Stuck {
    partition: PartitionId,
    reason: String,
}

impl StuckPartitions {
    /// Sorts the work of a round, and forgets the partitions that have none.
    pub(crate) fn arrange<T>(&mut self, work: &mut [T], partition_of: impl Fn(&T) -> PartitionId) {
        self.all.retain(|stuck| work.iter().any(|item| partition_of(item) == stuck.partition));
        self.rounds_since_try = (self.rounds_since_try + 1) % ROUNDS_FOR_A_TRY;
        work.sort_by_cached_key(|item| match self.position_of(partition_of(item)) {
            Some(0) if self.rounds_since_try == 0 => 0,
            None => 1,
            Some(position) => 2 + position,
        });
    }

    /// Notes a try, with the reason if the partition has to wait.
    pub(crate) fn note(&mut self, partition: PartitionId, reason: Option<String>) {
        self.all.retain(|stuck| stuck.partition != partition);
        self.all.extend(reason.map(|reason| Stuck { partition, reason }));
    }

    pub(crate) fn contains(&self, partition: PartitionId) -> bool {
        self.position_of(partition).is_some()
    }

    /// That of the lowest partition, so that it stays the same from round to round.
    pub(crate) fn trouble(&self) -> Option<Trouble> {
        self.all.iter().min_by_key(|stuck| stuck.partition).map(|stuck| Trouble(stuck.reason.clone()))
    }

    fn position_of(&self, partition: PartitionId) -> Option<usize> {
        self.all.iter().position(|stuck| stuck.partition == partition)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(number: i32) -> PartitionId {
        PartitionId::from_wire(number).unwrap()
    }

    #[test]
    fn stuck_partitions_take_turns_at_the_front_and_hold_up_no_other() {
        let mut stuck = StuckPartitions::default();
        [2, 0, 1].into_iter().for_each(|number| stuck.note(id(number), Some(format!("{number} waits"))));
        for expected in [[2, 4, 3, 0, 1], [0, 4, 3, 1, 2], [1, 4, 3, 2, 0]] {
            let mut work = [0, 4, 1, 3, 2];
            for _ in 1..ROUNDS_FOR_A_TRY {
                stuck.arrange(&mut work, |number| id(*number));
                assert_eq!(work[..2], [4, 3]);
            }
            stuck.arrange(&mut work, |number| id(*number));
            assert_eq!((work, stuck.trouble()), (expected, Some(Trouble("0 waits".to_owned()))));
            stuck.note(id(work[0]), Some(format!("{} waits", work[0])));
        }
    }

    #[test]
    fn a_partition_is_forgotten_when_it_goes_on_or_has_no_more_work() {
        let mut stuck = StuckPartitions::default();
        [0, 1].into_iter().for_each(|number| stuck.note(id(number), Some("it waits".to_owned())));
        stuck.arrange(&mut [1], |number| id(*number));
        assert!(!stuck.contains(id(0)) && stuck.contains(id(1)));
        stuck.note(id(1), None);
        assert_eq!(stuck.trouble(), None);
    }
}
