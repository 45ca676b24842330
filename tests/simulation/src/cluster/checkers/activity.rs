//! Rule: every change is published, and for the first time in the order of the changes, whichever server is the
//! controller.

use std::collections::BTreeSet;

use bytes::Bytes;
use liftbridge_metadata_raft::{ActivityBacklog, ActivityEvent, Applied, ClusterEvent, ClusterState};

use super::Verdict;

/// The indexes of the changes, and what was published of them.
#[derive(Debug, Default)]
pub(in crate::cluster) struct PublishedActivity {
    happened: BTreeSet<u64>,
    /// The first and the latest event that was published.
    published: Option<(u64, u64)>,
}

impl PublishedActivity {
    /// Notes a change that a server applied.
    pub(in crate::cluster) fn on_applied(&mut self, applied: &Applied) {
        let is_told = |event: &ClusterEvent| {
            matches!(
                event,
                ClusterEvent::StreamCreated(_)
                    | ClusterEvent::StreamDeleted(_)
                    | ClusterEvent::PartitionsPaused(_)
                    | ClusterEvent::PartitionsResumed(_)
                    | ClusterEvent::ReadonlyChanged { .. }
                    | ClusterEvent::BrokerRegistered { .. }
                    | ClusterEvent::BrokerFenced(_)
                    | ClusterEvent::BrokerUnfenced(_)
                    | ClusterEvent::BrokerRemoved(_)
                    | ClusterEvent::PartitionsReassigned(_)
            )
        };
        if applied.events.iter().any(is_told) {
            self.happened.insert(applied.index.get());
        }
    }

    /// The value of an event's record.
    pub(in crate::cluster) fn encode(event: &ActivityEvent) -> Bytes {
        [event.index.get(), event.missed].map(u64::to_be_bytes).concat().into()
    }

    /// Checks a committed record of the stream.
    pub(in crate::cluster) fn on_published(&mut self, value: &[u8]) -> Verdict {
        let ([index, missed], []) = value.as_chunks() else { return Err(format!("{value:?} is no event")) };
        let (index, missed) = (u64::from_be_bytes(*index), u64::from_be_bytes(*missed));
        let (first, last) = self.published.unwrap_or((index, index));
        self.published = Some((first, last.max(index)));
        match self.happened.range(last + 1..index.max(last + 1)).next() {
            Some(missing) => Err(format!("what happened at {index} is published after {last}, without {missing}")),
            None if missed > 0 => Err(format!("{missed} events were not kept before {index}")),
            None => Ok(()),
        }
    }

    /// Checks that the metadata still has all changes that are not published yet, at the end of the run.
    pub(in crate::cluster) fn check_end(&self, state: &ClusterState) -> Verdict {
        let Some((_, last)) = self.published else { return Ok(()) };
        let waiting: BTreeSet<u64> =
            state.activity().into_iter().flat_map(ActivityBacklog::iter).map(|event| event.index.get()).collect();
        match self.happened.range(last + 1..).find(|index| !waiting.contains(index)) {
            Some(lost) => Err(format!("what happened at {lost} will never be published")),
            None => Ok(()),
        }
    }
}
