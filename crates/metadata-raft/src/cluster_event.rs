//! The events that report what a committed command changed. The broker acts on them.

use std::collections::BTreeMap;
use std::sync::Arc;

use liftbridge_types::{BrokerId, BrokerIncarnation, GroupId, PartitionId, SettingOverrides, StreamId, StreamName};

use crate::log_index::LogIndex;
use crate::node_id::RaftId;
use crate::state::{AgreedSettings, Node, Partition, Stream};

/// A stream with other settings than before.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AlteredStream {
    /// Its id.
    pub id: StreamId,
    /// Its name.
    pub name: StreamName,
    /// All settings that the stream overrides now.
    pub overrides: SettingOverrides,
}

/// One change of the cluster's metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClusterEvent {
    /// A broker started.
    BrokerRegistered {
        /// Its id.
        id: BrokerId,
        /// Its new incarnation.
        incarnation: BrokerIncarnation,
    },
    /// A stream was created. It is shown as it was at that time, without later changes.
    StreamCreated(Arc<Stream>),
    /// A stream got more partitions. It is shown as it was right after that.
    PartitionsAdded(Arc<Stream>),
    /// A stream and its data were deleted.
    StreamDeleted(DeletedStream),
    /// Partitions were paused. Partitions that were already paused are not listed.
    PartitionsPaused(ChangedPartitions),
    /// Partitions were resumed. Partitions that were not paused are not listed.
    PartitionsResumed(ChangedPartitions),
    /// Partitions were made read-only or writable. Partitions that did not change are not listed.
    ReadonlyChanged {
        /// The partitions.
        partitions: ChangedPartitions,
        /// Whether they are read-only now.
        readonly: bool,
    },
    /// The settings of a stream changed.
    StreamAltered(AlteredStream),
    /// A broker stopped sending heartbeats, or announced that it shuts down.
    BrokerFenced(BrokerId),
    /// A broker sends heartbeats again.
    BrokerUnfenced(BrokerId),
    /// A broker will never come back.
    BrokerRemoved(BrokerId),
    /// Partitions of one stream have another leader, other replicas or other in-sync replicas.
    PartitionsReassigned(ReassignedPartitions),
    /// The replicas of partitions begin at a later offset. The records before it were removed, or are in the archive.
    /// Or they may remove more tombstones.
    PartitionTrimmed(ReassignedPartitions),
    /// Partitions have other pointers to the archive.
    PartitionsArchived(ReassignedPartitions),
    /// Partitions hide other offsets from their readers than before.
    OffsetsHidden(ChangedPartitions),
    /// A server joined the raft group, or its vote or its address changed.
    NodeChanged {
        /// Its raft id.
        id: RaftId,
        /// The current entry of the server.
        node: Node,
    },
    /// A server left the raft group.
    NodeRemoved {
        /// Its raft id.
        id: RaftId,
        /// The broker it was.
        broker: BrokerId,
    },
    /// Every server understands this feature level, and it may be used from now on.
    FeatureLevelRaised(u32),
    /// The servers go by other settings.
    SettingsAgreed(Arc<AgreedSettings>),
    /// A consumer group was created or removed, or its members, coordinator or assignment changed.
    GroupChanged(GroupId),
    /// This server was so far behind that it received a snapshot of the whole state. Anything may have changed, so
    /// the receiver must read the state again.
    Replaced,
}

/// A deleted stream, with what is needed to find its data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeletedStream {
    /// Its id.
    pub id: StreamId,
    /// The name it had.
    pub name: StreamName,
}

/// Partitions of one stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChangedPartitions {
    /// The stream's id.
    pub stream: StreamId,
    /// The stream's name.
    pub name: StreamName,
    /// The partitions, ascending.
    pub partitions: Vec<PartitionId>,
}

/// Partitions of one stream as they were right after this event, without later changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReassignedPartitions {
    /// The stream's id.
    pub stream: StreamId,
    /// The stream's name.
    pub name: StreamName,
    /// The partitions, ascending.
    pub partitions: Vec<(PartitionId, Partition)>,
    /// The earlier states of those partitions that the command reassigned more than once, in the order of the changes.
    /// The simulator checks them, and no server acts on them. Empty unless several events were merged into this one.
    pub superseded: Vec<(PartitionId, Partition)>,
}

impl ReassignedPartitions {
    pub(crate) fn new(stream: &Stream, partitions: Vec<(PartitionId, Partition)>) -> Self {
        Self { stream: stream.id, name: stream.name.clone(), partitions, superseded: Vec::new() }
    }

    /// Sorts the partitions, and moves all but the last state of each to `superseded`.
    fn keep_last_states(&mut self) {
        if self.partitions.is_sorted_by(|(one, _), (next, _)| one < next) {
            return;
        }
        let mut last_states = BTreeMap::new();
        for (number, state) in self.partitions.drain(..) {
            if let Some(earlier) = last_states.insert(number, state) {
                self.superseded.push((number, earlier));
            }
        }
        self.partitions.extend(last_states);
    }
}

/// The index of an applied command and what it changed. A rejected command has no events.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Applied {
    /// The command's index in the metadata log.
    pub index: LogIndex,
    /// The changes, in order.
    pub events: Vec<ClusterEvent>,
}

/// Merges the reassignments of one command into one event for each stream, with the last state of each partition.
/// Its earlier states go to [`ReassignedPartitions::superseded`].
///
/// A command can change a partition twice, and both states have the same epoch. A broker would ignore the second one.
pub(crate) fn merge_reassignments(events: Vec<ClusterEvent>) -> Vec<ClusterEvent> {
    let mut merged: Vec<ClusterEvent> = Vec::new();
    let mut positions: BTreeMap<StreamId, usize> = BTreeMap::new();
    for mut event in events {
        if let ClusterEvent::PartitionsReassigned(later) = &mut event {
            let position = *positions.entry(later.stream).or_insert(merged.len());
            if let Some(ClusterEvent::PartitionsReassigned(first)) = merged.get_mut(position) {
                first.partitions.append(&mut later.partitions);
                continue;
            }
        }
        merged.push(event);
    }
    for event in &mut merged {
        if let ClusterEvent::PartitionsReassigned(reassigned) = event {
            reassigned.keep_last_states();
        }
    }
    merged
}
