//! Finds the groups of a request. A partition of `__kafka_groups` is loaded when a client first asks for it.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::{Arc, Weak};
use std::time::Duration;

use liftbridge_broker::{
    AgreedStream, Broker, KafkaGroup, KafkaGroupQuery, KafkaGroups, KafkaGroupsError, KafkaGroupsFuture, KafkaMember,
    RestoredPartition,
};
use liftbridge_commitlog::{kafka_offset, kafka_time};
use liftbridge_kafka_codec::{ErrorCode, consumer_protocol};
use liftbridge_types::{Message, PartitionId, StreamId};
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use super::group::{Deferred, Group, Member, Ticket};
use super::record::{Committed, GroupRecord};
use super::shard::Shard;
use super::state::Groups;
use crate::config::GroupRules;

/// The pause before groups are loaded again after a failed write. On a full disk, every write fails.
const RELOAD_PAUSE: Duration = Duration::from_millis(200);

#[derive(Debug)]
pub(crate) struct Coordinator {
    broker: Broker,
    rules: GroupRules,
    shards: Mutex<HashMap<i32, Arc<Shard>>>,
    stopping: CancellationToken,
}

/// The partition of `__kafka_groups` that has a group. Stored groups rely on it, and so does `liftbridge-client`.
pub(crate) fn partition_of_group(id: &str, stream: &AgreedStream) -> i32 {
    let count = u32::try_from(stream.partitions.len()).unwrap_or(u32::MAX);
    crc32fast::hash(id.as_bytes()).checked_rem(count).unwrap_or_default().cast_signed()
}

impl Coordinator {
    pub(crate) fn start(broker: Broker, rules: GroupRules, stopping: CancellationToken) -> Arc<Self> {
        let rules = GroupRules { record_bytes_max: broker.kafka().message_bytes_max(), ..rules };
        let coordinator = Arc::new(Self { broker, rules, shards: Mutex::default(), stopping });
        coordinator.broker.kafka().attach_groups(Arc::new(ForOperators(Arc::downgrade(&coordinator))));
        coordinator
    }

    /// Applies `change` to the groups among which this one is. Returns when the result is durable.
    pub(crate) async fn with<T>(
        self: &Arc<Self>,
        id: &str,
        change: impl FnOnce(&mut Groups) -> T,
    ) -> Result<T, ErrorCode> {
        self.shard_of(id)?.with(change).await
    }

    /// Like [`Self::with`], for a request that waits for other members.
    pub(crate) async fn deferred(
        self: &Arc<Self>,
        id: &str,
        change: impl FnOnce(&mut Groups, Ticket),
    ) -> Result<Deferred, ErrorCode> {
        self.shard_of(id)?.deferred(change).await
    }

    /// Calls `visit` with every group that this server coordinates.
    pub(crate) async fn visit_all(self: &Arc<Self>, mut visit: impl FnMut(&Group)) -> Result<(), ErrorCode> {
        let Some(stream) = self.broker.kafka().groups_stream() else { return Ok(()) };
        for (partition, agreed) in stream.numbered_partitions() {
            if agreed.leader.as_ref() == Some(self.broker.id()) {
                let shard = self.shard(partition.to_wire()).map_err(|_| ErrorCode::COORDINATOR_LOAD_IN_PROGRESS)?;
                let visited = shard.with(|groups| groups.iter().for_each(&mut visit)).await;
                visited.map_err(|_| ErrorCode::COORDINATOR_LOAD_IN_PROGRESS)?;
            }
        }
        Ok(())
    }

    fn shard_of(self: &Arc<Self>, id: &str) -> Result<Arc<Shard>, ErrorCode> {
        let stream = self.broker.kafka().groups_stream().ok_or(ErrorCode::NOT_COORDINATOR)?;
        self.shard(partition_of_group(id, &stream))
    }

    fn shard(self: &Arc<Self>, partition: i32) -> Result<Arc<Shard>, ErrorCode> {
        let log = self.broker.kafka().group_log(partition).map_err(|_| ErrorCode::NOT_COORDINATOR)?;
        match self.shards.lock().entry(partition) {
            Entry::Occupied(known) if known.get().log.partition().epoch == log.partition().epoch => {
                Ok(Arc::clone(known.get()))
            }
            Entry::Occupied(former) => {
                former.get().wake();
                Err(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS)
            }
            Entry::Vacant(free) => {
                let shard = free.insert(Arc::new(Shard::new(log, kafka_time(self.broker.kafka().now()))));
                tokio::spawn(Arc::clone(self).run(partition, Arc::clone(shard)));
                Ok(Arc::clone(shard))
            }
        }
    }

    async fn run(self: Arc<Self>, partition: i32, shard: Arc<Shard>) {
        self.stopping.run_until_cancelled(shard.run(self.rules.clone())).await;
        shard.end();
        if shard.log.partition().is_still_led() {
            tokio::time::sleep(RELOAD_PAUSE).await;
        }
        self.shards.lock().remove(&partition);
    }
}

/// The coordinator as the broker has it.
#[derive(Debug)]
struct ForOperators(Weak<Coordinator>);

impl KafkaGroups for ForOperators {
    fn restored(
        &self,
        key: &[u8],
        value: &[u8],
        groups: &AgreedStream,
        find: &dyn Fn(&str, Option<StreamId>, i32) -> Option<RestoredPartition>,
    ) -> Option<(PartitionId, Message)> {
        let GroupRecord::Offset(group, (topic, partition), Some(old)) = GroupRecord::decode(key, value).ok()?? else {
            return None;
        };
        let new = find(&topic, Some(StreamId::new(old.stream_id.cast_unsigned())), partition)?;
        let (stream_id, offset) = (new.stream_id.get().cast_signed(), old.offset.min(kafka_offset(new.end)));
        // The epochs of the old cluster mean nothing here.
        let committed = Committed { stream_id, offset, leader_epoch: -1, ..old };
        let home = PartitionId::from_wire(partition_of_group(&group, groups))?;
        Some((home, GroupRecord::Offset(group, (new.stream, partition), Some(committed)).encode()))
    }

    fn describe(&self, partition: i32, query: KafkaGroupQuery) -> KafkaGroupsFuture {
        let coordinator = self.0.upgrade();
        Box::pin(async move {
            let coordinator = coordinator.ok_or(KafkaGroupsError::NotLeader)?;
            let shard = coordinator.shard(partition).map_err(|_| KafkaGroupsError::Loading)?;
            let described = shard.with(|groups| match &query {
                KafkaGroupQuery::All => groups.iter().map(summary).collect(),
                KafkaGroupQuery::One(id) => Vec::from_iter(groups.get(id).map(|it| details(it, &coordinator.broker))),
            });
            described.await.map_err(|_| KafkaGroupsError::Loading)
        })
    }
}

fn summary(group: &Group) -> KafkaGroup {
    let (id, state, member_count) = (group.id.clone(), group.phase.name(), group.members.len());
    KafkaGroup { id, state, generation: group.generation, member_count, ..KafkaGroup::default() }
}

fn details(group: &Group, broker: &Broker) -> KafkaGroup {
    let member = |(id, member): (&String, &Member)| match group.protocol_type == consumer_protocol::PROTOCOL_TYPE {
        true => {
            let streams = member.metadata(group.protocol.as_deref()).and_then(consumer_protocol::subscribed_topics);
            let partitions = consumer_protocol::assigned_partitions(&member.assignment);
            KafkaMember { id: id.clone(), streams: streams.unwrap_or_default(), partitions }
        }
        false => KafkaMember { id: id.clone(), ..KafkaMember::default() },
    };
    let offsets = group
        .offsets
        .iter()
        .filter(|((topic, _), committed)| committed.counts_for(broker.kafka().stream(topic).as_deref()));
    KafkaGroup {
        members: group.members.iter().map(member).collect(),
        offsets: offsets.map(|((topic, partition), committed)| (topic.clone(), *partition, committed.offset)).collect(),
        ..summary(group)
    }
}
