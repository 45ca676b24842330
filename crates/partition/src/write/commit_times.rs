//! Measures how long appended messages take until they are committed. It uses elapsed time: if the system clock is
//! set, the difference would show as lag.

use std::collections::VecDeque;
use std::time::Duration;

use liftbridge_types::Offset;

/// How many batches are remembered one by one. If replicas are further behind, later batches count as appended
/// together with the last of these.
const BATCHES_MAX: usize = 256;

/// When a batch has passed the stages before its commit.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct BatchTimes {
    /// When the partition got its first message.
    pub(crate) handed_over: Duration,
    pub(crate) append_began: Duration,
    pub(crate) appended: Duration,
}

/// The uncommitted batches, oldest first: the end of each, and its times.
#[derive(Debug, Default)]
pub(crate) struct CommitTimes {
    batches: VecDeque<(Offset, BatchTimes)>,
}

impl CommitTimes {
    /// Notes that a batch that ends before `end` was appended.
    pub(crate) fn appended(&mut self, end: Offset, times: BatchTimes) {
        let is_full = self.batches.len() == BATCHES_MAX;
        match self.batches.back_mut() {
            Some((last, _)) if is_full => *last = end,
            _ => self.batches.push_back((end, times)),
        }
    }

    /// Notes that everything before `end` is committed. Returns the times of the newly committed batches.
    pub(crate) fn committed(&mut self, end: Offset) -> impl Iterator<Item = BatchTimes> {
        let count = self.batches.iter().take_while(|(batch_end, _)| *batch_end <= end).count();
        self.batches.drain(..count).map(|(_, times)| times)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> BatchTimes {
        BatchTimes { appended: Duration::from_secs(seconds), ..BatchTimes::default() }
    }

    #[test]
    fn each_batch_is_measured_once_when_its_last_message_is_committed() {
        let mut times = CommitTimes::default();
        times.appended(Offset::new(10), at(1));
        times.appended(Offset::new(20), at(2));
        let mut committed =
            |end, now: u64| times.committed(Offset::new(end)).map(|it| now - it.appended.as_secs()).collect::<Vec<_>>();
        assert_eq!(committed(9, 3), [0; 0]);
        assert_eq!(committed(19, 4), [3]);
        assert_eq!(committed(20, 5), [3]);
        assert_eq!(committed(20, 6), [0; 0]);
    }

    #[test]
    fn a_replica_that_never_confirms_costs_bounded_memory() {
        let mut times = CommitTimes::default();
        (1..=1000).for_each(|end| times.appended(Offset::new(end), at(end)));
        assert_eq!(times.committed(Offset::new(1000)).count(), BATCHES_MAX);
    }
}
