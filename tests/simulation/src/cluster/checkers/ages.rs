//! Rule: while most clocks are right, no server removes a message for its age too early, whatever its own clock shows.
//! It also removes old messages in time.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use liftbridge_types::Offset;

use super::{Contents, Verdict};
use crate::cluster::words::PartitionKey;

/// The state of a leader's clock, judged by the time of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::cluster) enum LeaderClock {
    Right,
    Ahead,
    Behind,
}

/// The time at which a message was published, and the state of its leader's clock.
#[derive(Clone, Copy, Debug)]
pub(in crate::cluster) struct Stamp {
    /// The time by a right clock.
    pub(in crate::cluster) published_at: Duration,
    pub(in crate::cluster) clock: LeaderClock,
}

/// The stamps of all committed messages.
#[derive(Debug, Default)]
pub(in crate::cluster) struct Ages {
    partitions: BTreeMap<PartitionKey, BTreeMap<Offset, Stamp>>,
}

impl Ages {
    /// Notes a committed message.
    pub(in crate::cluster) fn on_committed(&mut self, partition: PartitionKey, offset: Offset, stamp: Stamp) {
        self.partitions.entry(partition).or_default().insert(offset, stamp);
    }

    /// If a log begins at `start` with messages from a clock that was behind, its server cannot know that. It also
    /// takes the messages before them for old. Returns the end of all these.
    pub(in crate::cluster) fn end_of_dated_behind(&self, partition: PartitionKey, start: Offset) -> Offset {
        let stamps = self.partitions.get(&partition).into_iter().flat_map(|stamps| stamps.range(start..));
        let undated = stamps.take_while(|(_, stamp)| stamp.clock != LeaderClock::Right);
        undated.filter(|(_, stamp)| stamp.clock == LeaderClock::Behind).last().map_or(start, |(last, _)| last.next())
    }

    /// Checks the messages that a server removes from the beginning of its log for their age. None may have been
    /// published after `newest`.
    pub(in crate::cluster) fn on_removed(
        &self,
        partition: PartitionKey,
        offsets: Range<Offset>,
        newest: Duration,
    ) -> Verdict {
        let Some(stamps) = self.partitions.get(&partition).filter(|_| offsets.start < offsets.end) else {
            return Ok(());
        };
        for (offset, stamp) in stamps.range(offsets.clone()) {
            if stamp.published_at > newest {
                return Err(format!(
                    "{partition}: offset {offset} of {offsets:?} is removed too early: {stamp:?}, {newest:?}"
                ));
            }
        }
        Ok(())
    }

    /// Checks that a log has removed all messages published before `oldest`.
    pub(in crate::cluster) fn check_old(
        partition: PartitionKey,
        contents: &Contents,
        published_at: impl Fn(&[u8]) -> Option<Duration>,
        oldest: Duration,
    ) -> Verdict {
        let is_too_old = |value: &[u8]| published_at(value).is_some_and(|at| at < oldest);
        match contents.records.iter().find(|(_, value)| is_too_old(value)) {
            None => Ok(()),
            Some((offset, value)) => Err(format!(
                "{partition}: offset {offset} of {:?}, published at {:?}, is still there; {oldest:?} is the oldest there may be",
                contents.offsets,
                published_at(value)
            )),
        }
    }
}
