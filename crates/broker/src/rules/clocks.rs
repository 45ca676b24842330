//! Which time a cluster goes by. One wrong clock must neither delete data early nor put a wrong time into a record.
//!
//! Example: the clocks of three servers show 12:00, 12:00 and next week. All three go by 12:00. If one of the first two
//! stops, the others cannot tell who is right, and go on from the time that they had agreed on.

use std::time::Duration;

use liftbridge_types::Timestamp;

/// A server goes by its own clock as long as that is this close to the cluster's time.
pub(crate) const TOLERANCE: Duration = Duration::from_secs(5);
/// Clocks that are further apart have no first agreement, unless a majority lies on one side.
const SPREAD_MAX: Duration = Duration::from_mins(1);

/// What the servers have answered, all converted to the same moment.
#[derive(Clone, Debug)]
pub(crate) struct Readings {
    /// This server's clock.
    pub(crate) own: Timestamp,
    /// The clocks of the other servers that have answered.
    pub(crate) others: Vec<Timestamp>,
    /// The time by the last agreement, of this server or else of another one.
    pub(crate) agreed_before: Option<Timestamp>,
    /// All servers of the cluster.
    pub(crate) server_count: usize,
}

/// The time of the cluster. `None` if too few clocks confirm each other.
pub(crate) fn agreed_time(readings: Readings) -> Option<Timestamp> {
    let Readings { own, others: mut times, agreed_before, server_count } = readings;
    times.push(own);
    times.sort_unstable();
    let majority = server_count.max(times.len()) / 2 + 1;
    // Most clocks have reached the one time, and most have not passed the other. If most are right, so is a time
    // between them.
    let reached = times.len().checked_sub(majority).and_then(|position| times.get(position));
    let Some((&reached, &not_passed)) = reached.zip(times.get(majority - 1)) else { return agreed_before };
    let guess = agreed_before.or_else(|| (not_passed.since(reached) <= SPREAD_MAX).then_some(own))?;
    Some(guess.clamp(reached, not_passed))
}

/// How far two times are apart.
pub(crate) fn distance(one: Timestamp, other: Timestamp) -> Duration {
    one.since(other).max(other.since(one))
}

#[cfg(test)]
mod tests {
    use super::*;

    const RIGHT: u64 = 1_000_000;
    const AHEAD: u64 = 2_000_000;
    const BEHIND: u64 = 0;

    fn agreed(own: u64, others: &[u64], before: Option<u64>, server_count: usize) -> Option<u64> {
        let time = |seconds| Timestamp::EPOCH.plus(Duration::from_secs(seconds));
        let others = others.iter().copied().map(time).collect();
        let readings = Readings { own: time(own), others, agreed_before: before.map(time), server_count };
        agreed_time(readings).map(|time| time.since(Timestamp::EPOCH).as_secs())
    }

    #[test]
    fn one_wrong_clock_of_three_does_not_count() {
        for wrong in [AHEAD, BEHIND] {
            assert_eq!(agreed(wrong, &[RIGHT, RIGHT], None, 3), Some(RIGHT));
            assert_eq!(agreed(RIGHT, &[wrong, RIGHT], Some(wrong), 3), Some(RIGHT));
        }
    }

    #[test]
    fn two_clocks_that_differ_go_on_from_their_agreement_or_have_none() {
        for wrong in [AHEAD, BEHIND] {
            for server_count in [2, 3] {
                assert_eq!(agreed(wrong, &[RIGHT], Some(RIGHT), server_count), Some(RIGHT));
                assert_eq!(agreed(wrong, &[RIGHT], None, server_count), None);
            }
        }
        assert_eq!(agreed(RIGHT, &[RIGHT + 20], None, 2), Some(RIGHT));
    }

    #[test]
    fn a_minority_decides_nothing() {
        assert_eq!(agreed(AHEAD, &[AHEAD], Some(RIGHT), 5), Some(RIGHT));
        assert_eq!(agreed(AHEAD, &[], None, 3), None);
    }

    #[test]
    fn the_cluster_follows_when_most_clocks_are_corrected() {
        assert_eq!(agreed(RIGHT, &[BEHIND, BEHIND], Some(BEHIND), 3), Some(BEHIND));
        assert_eq!(agreed(BEHIND, &[RIGHT, RIGHT], Some(BEHIND), 3), Some(RIGHT));
        assert_eq!(agreed(RIGHT, &[], Some(AHEAD), 1), Some(RIGHT));
    }
}
