//! Describes brokers, streams and partitions to clients. Combines the committed metadata with the positions of the
//! partitions on this broker.

use std::sync::Arc;

use liftbridge_auth::Authorized;
use liftbridge_boxed::boxed;
use liftbridge_metadata_raft as metadata;
use liftbridge_metadata_raft::{ChangeTimes, Partition as AgreedPartition, Stream};
use liftbridge_partition::{EventTimes, PartitionStatus, RunState};
use liftbridge_types::{BrokerId, DescribedSetting, PartitionId};

use crate::broker::AdminCalls;
use crate::errors::DescribeError;
use crate::requests::{BrokerDescription, PartitionDescription, StreamDescription};
use crate::streams::{LocalStream, Purpose};

impl AdminCalls<'_> {
    /// The brokers of the cluster that clients can use, this one first.
    pub fn describe_brokers(self, _request: &Authorized<()>) -> Vec<BrokerDescription> {
        let node = &self.node;
        let describe = |(id, broker): (&BrokerId, &metadata::Broker)| {
            // This broker may have moved, and not have registered its new address yet.
            let agreed = || (broker.host.clone(), broker.port);
            let (host, port) = if *id == node.member.id { node.advertised.clone() } else { agreed() };
            let (partition_count, leader_count) = (broker.load.hosted, broker.load.led);
            BrokerDescription { id: id.clone(), host, port, partition_count, leader_count }
        };
        let state = node.member.metadata.state();
        let is_listed = |(id, _): &(&BrokerId, _)| **id == node.member.id || state.brokers().is_of_use_to_clients(id);
        let mut brokers: Vec<BrokerDescription> = state.brokers().iter().filter(is_listed).map(describe).collect();
        drop(state);
        // The controller fences silent brokers. When it is silent itself, only the links show which ones are gone.
        if node.member.is_cut_off() {
            brokers.retain(|broker| broker.id == node.member.id || node.member.peers.is_linked(&broker.id));
        }
        brokers.sort_by_key(|broker| broker.id != node.member.id);
        brokers
    }

    /// All streams, ordered by name, including the reserved ones.
    pub fn describe_all_streams(self, _request: &Authorized<()>) -> Vec<StreamDescription> {
        // Copy the list first, so that the metadata is not locked while the streams are described.
        let streams: Vec<Arc<Stream>> = self.node.member.metadata.state().streams().iter().cloned().collect();
        streams.iter().map(|stream| self.describe(stream)).collect()
    }

    /// One stream; `None` = no stream has this name.
    pub fn describe_stream(self, _request: &Authorized<()>, name: &str) -> Option<StreamDescription> {
        let stream = self.broker.agreed(name)?;
        Some(self.describe(&stream))
    }

    /// Whether this broker has stopped [naming itself](crate::Broker::names_as_leader) as the leader of a partition.
    pub fn withholds_leader(self, stream: &str, partition: i32) -> bool {
        self.holds_for(stream, partition, |agreed| !self.broker.names_as_leader(agreed))
    }

    /// Whether another broker has a replica of a partition.
    pub fn has_other_replicas(self, stream: &str, partition: i32) -> bool {
        self.holds_for(stream, partition, |agreed| agreed.replicas.iter().any(|id| *id != self.node.member.id))
    }

    fn holds_for(self, stream: &str, partition: i32, rule: impl FnOnce(&AgreedPartition) -> bool) -> bool {
        let found = self.broker.agreed(stream).zip(PartitionId::from_wire(partition));
        found.is_some_and(|(stream, id)| stream.partition(id).is_some_and(rule))
    }

    /// The settings that apply to a stream on this broker; `None` = no stream has this name.
    pub fn stream_settings(self, _request: &Authorized<()>, name: &str) -> Option<Vec<DescribedSetting>> {
        let stream = self.broker.agreed(name)?;
        Some(self.node.replicas.defaults.applied().streams.describe(&stream.overrides))
    }

    /// One partition, from its leader.
    ///
    /// # Errors
    /// Fails if the partition does not exist, or if this broker does not lead it at the moment. No broker counts as
    /// the leader of a paused partition.
    #[boxed]
    pub async fn describe_partition(
        self,
        _request: &Authorized<()>,
        stream: &str,
        partition: i32,
    ) -> Result<PartitionDescription, DescribeError> {
        let stream = self.broker.agreed(stream).ok_or(DescribeError::NotFound)?;
        let id = PartitionId::from_wire(partition).ok_or(DescribeError::NotFound)?;
        let agreed = stream.partition(id).ok_or(DescribeError::NotFound)?;
        let here = self.node.replicas.streams.get_with_id(&stream.name, stream.id).ok_or(DescribeError::NotLeader)?;
        self.node.look_for_newest((stream.id, id)).await;
        let leading = here.partition(id).and_then(|partition| partition.replica_for(Purpose::Answer));
        match leading.ok_or(DescribeError::NotLeader)?.status().state {
            RunState::Open | RunState::Offline { .. } => Ok(describe_partition(id, agreed, Some(&here))),
            RunState::Paused | RunState::Released | RunState::Deleted | RunState::Stopped => {
                Err(DescribeError::NotLeader)
            }
        }
    }

    fn describe(self, stream: &Stream) -> StreamDescription {
        let here = self.node.replicas.streams.get_with_id(&stream.name, stream.id);
        let partitions = stream.numbered_partitions();
        StreamDescription {
            name: stream.name.clone(),
            subject: stream.subject.clone(),
            created_at: stream.created_at,
            key_hash: liftbridge_types::KeyHash::of(&stream.overrides.topic_configs),
            partitions: partitions.map(|(id, agreed)| describe_partition(id, agreed, here.as_deref())).collect(),
        }
    }
}

fn describe_partition(id: PartitionId, agreed: &AgreedPartition, here: Option<&LocalStream>) -> PartitionDescription {
    let replica = here.and_then(|stream| stream.partition(id)).and_then(|partition| partition.replica());
    let status = replica.map(|replica| replica.status());
    PartitionDescription {
        id,
        leader: agreed.leader.clone(),
        replicas: agreed.replicas.to_vec(),
        isr: agreed.isr.to_vec(),
        visible_end: status.as_ref().map(PartitionStatus::visible_end),
        newest_end: status.as_ref().map(PartitionStatus::newest_end),
        decided_end: status.as_ref().map(|status| status.decided.decided_end),
        paused: agreed.paused,
        readonly: agreed.readonly,
        messages_received: status.map_or_else(EventTimes::default, |status| status.messages_received),
        pause_changes: event_times(agreed.pause_changes),
        readonly_changes: event_times(agreed.readonly_changes),
    }
}

fn event_times(times: Option<ChangeTimes>) -> EventTimes {
    EventTimes { first: times.map(|times| times.first), latest: times.map(|times| times.latest) }
}
