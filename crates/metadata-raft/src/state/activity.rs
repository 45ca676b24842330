//! The changes of the cluster that are still to be published as activity events.
//!
//! They are part of the committed state. So a new controller publishes what its predecessor did not, even if the
//! metadata log was compacted in between.

use std::collections::VecDeque;
use std::sync::Arc;

use liftbridge_types::{BrokerId, ConsumerId, GroupId, LeaderEpoch, PartitionId, StreamName};

use crate::log_index::LogIndex;

/// The most that may wait to be published, counted in names and numbers. It is enough for some thousand events. Every
/// server keeps them in memory and in its snapshots. The limit decides what commands do, so it must be the same in
/// every version. So must the next one.
pub(crate) const BACKLOG_SIZE_MAX: usize = 50_000;
/// The most partitions with changed replicas that one event lists. When a broker goes, a hundred thousand may change.
pub(crate) const REASSIGNED_NAMED_MAX: usize = 1000;

/// One change of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ActivityEvent {
    /// The index of its command in the metadata log.
    pub index: LogIndex,
    /// What changed.
    pub activity: Activity,
    /// The partitions whose leader or in-sync replicas changed because of it.
    pub reassigned: Vec<ReassignedPartition>,
    /// How many more such partitions there are that are not listed.
    pub reassigned_unnamed: u32,
    /// How many events before this one were dropped because too many were waiting.
    pub missed: u64,
}

/// What changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Activity {
    /// A stream was created.
    StreamCreated {
        /// Its name.
        stream: StreamName,
        /// How many partitions it has.
        partitions: u32,
    },
    /// A stream was deleted.
    StreamDeleted {
        /// The name it had.
        stream: StreamName,
    },
    /// Partitions were paused.
    PartitionsPaused {
        /// Their stream.
        stream: StreamName,
        /// The partitions, ascending.
        partitions: Vec<PartitionId>,
        /// Whether resuming one partition resumes all.
        resume_all: bool,
    },
    /// Paused partitions were resumed.
    PartitionsResumed {
        /// Their stream.
        stream: StreamName,
        /// The partitions, ascending.
        partitions: Vec<PartitionId>,
    },
    /// Partitions were made read-only or writable.
    ReadonlyChanged {
        /// Their stream.
        stream: StreamName,
        /// The partitions, ascending.
        partitions: Vec<PartitionId>,
        /// Whether they are read-only now.
        readonly: bool,
    },
    /// A consumer joined a group.
    ConsumerJoined {
        /// The group.
        group: GroupId,
        /// The consumer.
        consumer: ConsumerId,
        /// The names of the streams it reads.
        streams: Vec<StreamName>,
    },
    /// A consumer left its group.
    ConsumerLeft {
        /// The group.
        group: GroupId,
        /// The consumer.
        consumer: ConsumerId,
        /// Whether it was removed because it was silent.
        expired: bool,
    },
    /// A broker started, stopped or was removed.
    BrokerChanged {
        /// The broker.
        broker: BrokerId,
        /// What happened to it.
        change: BrokerChange,
    },
    /// Only partitions changed, as the event lists them.
    PartitionsReassigned,
}

/// What happened to a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BrokerChange {
    /// Its process started.
    Started,
    /// It sends heartbeats and may lead partitions.
    Serving,
    /// It announced that it shuts down, or stopped sending heartbeats.
    Left,
    /// It will never come back.
    Removed,
}

/// The leader and the in-sync replicas of a partition after an event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReassignedPartition {
    /// Its stream.
    pub stream: StreamName,
    /// Its number.
    pub partition: PartitionId,
    /// The leader, if the partition has one.
    pub leader: Option<BrokerId>,
    /// The leader epoch.
    pub leader_epoch: LeaderEpoch,
    /// The in-sync replicas.
    pub in_sync: Arc<[BrokerId]>,
}

impl ActivityEvent {
    fn size(&self) -> usize {
        let named = match &self.activity {
            Activity::PartitionsPaused { partitions, .. }
            | Activity::PartitionsResumed { partitions, .. }
            | Activity::ReadonlyChanged { partitions, .. } => partitions.len(),
            Activity::ConsumerJoined { streams, .. } => streams.len(),
            Activity::StreamCreated { .. }
            | Activity::StreamDeleted { .. }
            | Activity::ConsumerLeft { .. }
            | Activity::BrokerChanged { .. }
            | Activity::PartitionsReassigned => 0,
        };
        let reassigned = self.reassigned.iter().map(|partition| partition.in_sync.len().saturating_add(3));
        reassigned.fold(named.saturating_add(3), usize::saturating_add)
    }
}

/// The events that wait to be published, in order.
///
/// Invariant: their total size is at most `BACKLOG_SIZE_MAX`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ActivityBacklog {
    waiting: VecDeque<Arc<ActivityEvent>>,
    size: usize,
    /// How many events were dropped after the last waiting one.
    missed: u64,
}

impl ActivityBacklog {
    /// The events, the oldest first.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &Arc<ActivityEvent>> {
        self.waiting.iter()
    }

    /// How many events were dropped after the last waiting one.
    pub(crate) fn missed(&self) -> u64 {
        self.missed
    }

    /// Sets how many events were dropped after the last waiting one.
    pub(crate) fn set_missed(&mut self, missed: u64) {
        self.missed = missed;
    }

    /// Adds the latest event. If there is no room, the event is dropped and counted.
    pub(crate) fn push(&mut self, mut event: ActivityEvent) {
        let size = event.size();
        if self.size.saturating_add(size) > BACKLOG_SIZE_MAX {
            self.missed = self.missed.saturating_add(1);
            return;
        }
        event.missed = event.missed.saturating_add(std::mem::take(&mut self.missed));
        self.size = self.size.saturating_add(size);
        self.waiting.push_back(Arc::new(event));
    }

    /// Removes the events up to `index`, which are published.
    pub(crate) fn pass(&mut self, index: LogIndex) {
        while let Some(event) = self.waiting.pop_front_if(|event| event.index <= index) {
            self.size = self.size.saturating_sub(event.size());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_commands::{name, partitions};

    fn event(index: u64, size: usize) -> ActivityEvent {
        let numbers: Vec<u32> = (0..u32::try_from(size).unwrap()).collect();
        ActivityEvent {
            index: LogIndex::new(index),
            activity: Activity::PartitionsResumed { stream: name("s"), partitions: partitions(&numbers) },
            reassigned: Vec::new(),
            reassigned_unnamed: 0,
            missed: 0,
        }
    }

    /// Checks the waiting events, written as `index` or `index after number of dropped events`.
    #[track_caller]
    fn check(backlog: &ActivityBacklog, expected: &[&str]) {
        let waiting = backlog.iter().map(|event| match event.missed {
            0 => event.index.to_string(),
            missed => format!("{} after {missed}", event.index),
        });
        assert_eq!(waiting.collect::<Vec<_>>(), expected);
    }

    #[test]
    fn events_without_room_are_counted_by_the_next_event() {
        let mut backlog = ActivityBacklog::default();
        for (index, size) in [(2, 9000), (3, 40_000), (4, 9000), (5, 9000), (6, 10)] {
            backlog.push(event(index, size));
        }
        check(&backlog, &["2", "3", "6 after 2"]);
        backlog.pass(LogIndex::new(2));
        backlog.push(event(7, 9000));
        check(&backlog, &["3", "6 after 2", "7"]);
        backlog.pass(LogIndex::new(7));
        assert_eq!(backlog, ActivityBacklog::default());
    }
}
