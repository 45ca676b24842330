//! Tells a table that falls behind from one that is catching up with a long stream, and a transaction that hangs
//! from the usual ones.

use std::collections::BTreeMap;
use std::time::Duration;

use liftbridge_types::{Offset, PartitionId};

const ROUNDS_MAX: u32 = 10;

/// Compares a table's lag with that of ten rounds before.
#[derive(Debug, Default)]
pub(crate) struct LagWatch {
    /// `None` while each round takes all that it has found.
    earlier: Option<Sample>,
    is_falling_behind: bool,
}

#[derive(Clone, Copy, Debug)]
struct Sample {
    at: Duration,
    lag: u64,
}

impl LagWatch {
    /// Notes the lag after a round that has left messages behind.
    pub(crate) fn note(&mut self, now: Duration, lag: u64, every: Duration) {
        let earlier = *self.earlier.get_or_insert(Sample { at: now, lag });
        if now.saturating_sub(earlier.at) >= every * ROUNDS_MAX {
            self.is_falling_behind = lag >= earlier.lag;
            self.earlier = Some(Sample { at: now, lag });
        }
    }

    pub(crate) fn is_falling_behind(&self) -> bool {
        self.is_falling_behind
    }
}

/// Notices a transaction that stays open for ten rounds.
#[derive(Debug, Default)]
pub(crate) struct TransactionWatch {
    /// When each open transaction was first seen, by its partition and its first offset.
    seen_at: BTreeMap<(PartitionId, Offset), Duration>,
}

impl TransactionWatch {
    /// Notes where the oldest open transaction of each partition begins. Returns a partition in which one hangs.
    pub(crate) fn note(
        &mut self,
        now: Duration,
        open: impl Iterator<Item = (PartitionId, Offset)>,
        every: Duration,
    ) -> Option<PartitionId> {
        self.seen_at = open.map(|start| (start, self.seen_at.get(&start).copied().unwrap_or(now))).collect();
        let hanging = self.seen_at.iter().find(|(_, seen_at)| now.saturating_sub(**seen_at) >= every * ROUNDS_MAX);
        hanging.map(|((partition, _), _)| *partition)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lag_that_has_not_fallen_in_ten_rounds_counts() {
        let mut watch = LagWatch::default();
        let verdicts = [(0, 900), (9, 2000), (10, 800), (20, 800), (25, 10), (30, 700)].map(|(minute, lag)| {
            watch.note(Duration::from_mins(minute), lag, Duration::from_mins(1));
            watch.is_falling_behind()
        });
        assert_eq!(verdicts, [false, false, false, true, true, false]);
    }

    #[test]
    fn only_one_and_the_same_transaction_hangs() {
        let mut watch = TransactionWatch::default();
        let verdicts = [(0, 5), (9, 7), (18, 7), (19, 7), (20, 9)].map(|(minute, start)| {
            let open = [(PartitionId::default(), Offset::new(start))].into_iter();
            watch.note(Duration::from_mins(minute), open, Duration::from_mins(1)).is_some()
        });
        assert_eq!(verdicts, [false, false, false, true, false]);
    }
}
