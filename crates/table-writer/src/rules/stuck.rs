//! Remembers the partitions that had to wait, and decides when they are tried again.
//!
//! A try can take seconds, so a few such partitions could use up each round. If they all came last, the others could do
//! the same to them. So the one whose try is longest ago comes first, and the rest comes last.

use liftbridge_types::PartitionId;

use crate::trouble::Trouble;

/// The partitions that had to wait at their last try, in the order of those tries.
#[derive(Debug, Default)]
pub(crate) struct StuckPartitions(Vec<Stuck>);

#[derive(Debug)]
struct Stuck {
    partition: PartitionId,
    reason: String,
}

impl StuckPartitions {
    /// Sorts the work of a round, and forgets the partitions that have none.
    pub(crate) fn arrange<T>(&mut self, work: &mut [T], partition_of: impl Fn(&T) -> PartitionId) {
        self.0.retain(|stuck| work.iter().any(|item| partition_of(item) == stuck.partition));
        work.sort_by_cached_key(|item| match self.position_of(partition_of(item)) {
            Some(0) => 0,
            None => 1,
            Some(later) => 1 + later,
        });
    }

    /// Notes a try, with the reason if the partition has to wait.
    pub(crate) fn note(&mut self, partition: PartitionId, reason: Option<String>) {
        self.0.retain(|stuck| stuck.partition != partition);
        self.0.extend(reason.map(|reason| Stuck { partition, reason }));
    }

    pub(crate) fn contains(&self, partition: PartitionId) -> bool {
        self.position_of(partition).is_some()
    }

    /// That of the lowest partition, so that it stays the same from round to round.
    pub(crate) fn trouble(&self) -> Option<Trouble> {
        self.0.iter().min_by_key(|stuck| stuck.partition).map(|stuck| Trouble(stuck.reason.clone()))
    }

    fn position_of(&self, partition: PartitionId) -> Option<usize> {
        self.0.iter().position(|stuck| stuck.partition == partition)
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
