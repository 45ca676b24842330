//! Keeps a leadership from going back and forth over a link that works in only one direction.
//!
//! Example: `a` cannot receive, so it hands a partition to `b`. `b` has restarted and cannot rule out that its files
//! were set back. It hears that `a` has a longer log, and gives way to it. After three such rounds, `a` keeps the
//! partition for a minute. That is safe, because `a` has every committed record. `b` must not decline to give way
//! instead: it would stop waiting for `a` after a while, and go on without those records.

use std::collections::BTreeMap;
use std::time::Duration;

use liftbridge_metadata_raft::{MoveLeader, PartitionName};
use liftbridge_types::{BrokerId, PartitionEpoch, PartitionId, StreamId};

/// How often in a row a partition is handed to a replica that gives it back.
const HANDOVERS_MAX: u32 = 3;
/// A handover that follows the last one within this time is in a row with it.
const GAP_MAX: Duration = Duration::from_secs(5);
/// How long a leader then keeps the partition.
const PAUSE: Duration = Duration::from_mins(1);

/// The latest handovers of one leader. All times are those of one clock that never goes back.
#[derive(Debug, Default)]
pub(crate) struct Handovers {
    latest: BTreeMap<(StreamId, PartitionId), Series>,
}

/// The handovers of one partition to one replica, in a row.
#[derive(Debug)]
struct Series {
    partition: PartitionName,
    to: BrokerId,
    /// The partition's epoch at the last one. A proposal with the same epoch only repeats one that has failed.
    epoch: PartitionEpoch,
    count: u32,
    ends_at: Duration,
}

impl Handovers {
    /// Call this before each round of [`Self::admit`]. A series also ends when its partition has a follower in sync,
    /// because then a handover has worked, or the link is mended.
    pub(crate) fn forget_ended(&mut self, now: Duration, has_follower: impl Fn(&PartitionName) -> bool) {
        self.latest.retain(|_, series| now < series.ends_at && !has_follower(&series.partition));
    }

    /// Whether this handover is to be proposed now. If so, it is counted.
    pub(crate) fn admit(&mut self, now: Duration, handover: &MoveLeader) -> bool {
        let key = (handover.partition.stream_id, handover.partition.partition);
        let count = match self.latest.get(&key).filter(|series| series.to == handover.to) {
            Some(series) if series.epoch == handover.epoch => return true,
            Some(series) if series.count >= HANDOVERS_MAX => return false,
            Some(series) => series.count + 1,
            None => 1,
        };
        let ends_at = now + if count < HANDOVERS_MAX { GAP_MAX } else { PAUSE };
        let MoveLeader { partition, epoch, to, .. } = handover.clone();
        self.latest.insert(key, Series { partition, to, epoch, count, ends_at });
        true
    }
}

#[cfg(test)]
mod tests {
    use liftbridge_types::StreamName;

    use super::*;

    /// At this epoch, the partition has a follower in sync.
    const RECOVERED: u64 = 99;

    /// Which of the handovers are admitted. Each is given as its second, its epoch and its successor.
    fn admitted(handovers: &[(u64, u64, &str)]) -> Vec<bool> {
        let mut rule = Handovers::default();
        let admit = |&(second, epoch, to): &(u64, u64, &str)| {
            let stream = StreamName::new("s").unwrap();
            let partition = PartitionName { stream, stream_id: StreamId::new(1), partition: PartitionId::default() };
            let to = BrokerId::new(to).unwrap();
            let now = Duration::from_secs(second);
            rule.forget_ended(now, |_| epoch == RECOVERED);
            rule.admit(now, &MoveLeader { partition, epoch: PartitionEpoch::new(epoch), to, leaves: true })
        };
        handovers.iter().map(admit).collect()
    }

    #[test]
    fn a_leadership_that_has_come_back_three_times_stays_for_a_minute() {
        let handovers = [(0, 1, "b"), (1, 3, "b"), (2, 5, "b"), (3, 7, "b"), (61, 7, "b"), (62, 7, "b")];
        assert_eq!(admitted(&handovers), [true, true, true, false, false, true]);
    }

    #[test]
    fn repeated_proposals_slow_returns_and_other_successors_are_not_held_up() {
        assert_eq!(admitted(&[(0, 1, "b"), (1, 1, "b"), (2, 1, "b"), (3, 1, "b")]), [true; 4]);
        assert_eq!(admitted(&[(0, 1, "b"), (6, 3, "b"), (12, 5, "b"), (18, 7, "b")]), [true; 4]);
        assert_eq!(admitted(&[(0, 1, "b"), (1, 3, "b"), (2, 5, "b"), (3, 7, "c")]), [true; 4]);
        assert_eq!(admitted(&[(0, 1, "b"), (1, 3, "b"), (2, 5, "b"), (9, RECOVERED, "b")]), [true; 4]);
    }
}
