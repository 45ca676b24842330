//! The coordinator as the broker has it, for operators and restores.

use std::sync::{Arc, Weak};

use liftbridge_broker::{
    Broker, KafkaGroup, KafkaGroupQuery, KafkaGroups, KafkaGroupsError, KafkaGroupsFuture, KafkaMember,
    KafkaOffsetChange, KafkaOffsetChanges,
};
use liftbridge_commitlog::kafka_time;
use liftbridge_kafka_codec::{ErrorCode, consumer_protocol};
use liftbridge_types::{Message, StreamId, Timestamp};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::coordinator::Coordinator;
use super::group::{Group, Member};
use super::record::{Committed, GroupRecord};
use super::state::OffsetChange;
use crate::config::GroupRules;

/// The coordinator of a server without a Kafka listener, for as long as this value lives. Such a server leads
/// partitions of `__kafka_groups` like any other, so restores and operators need it.
#[derive(Debug)]
pub struct OffsetKeeper {
    _coordinator: Arc<Coordinator>,
    _stopping: DropGuard,
}

impl OffsetKeeper {
    /// Starts it. It lets no offset expire, because no consumer can reach it to use one.
    pub fn start(broker: &Broker) -> Self {
        let (rules, stopping) =
            (GroupRules { offsets_retention_ms: i64::MAX, ..GroupRules::default() }, CancellationToken::new());
        Self {
            _coordinator: Coordinator::start(broker.clone(), rules, stopping.clone()),
            _stopping: stopping.drop_guard(),
        }
    }
}

#[derive(Debug)]
pub(super) struct ForOperators(pub(super) Weak<Coordinator>);

impl KafkaGroups for ForOperators {
    fn describe(&self, partition: i32, query: KafkaGroupQuery) -> KafkaGroupsFuture<Vec<KafkaGroup>> {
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

    fn change(&self, changes: KafkaOffsetChanges) -> KafkaGroupsFuture<()> {
        let (coordinator, KafkaOffsetChanges { groups_partition, is_restored, changes, owner }) =
            (self.0.upgrade(), changes);
        Box::pin(async move {
            let coordinator = coordinator.ok_or(KafkaGroupsError::NotLeader)?;
            let shard = coordinator.shard(groups_partition).map_err(|_| KafkaGroupsError::Loading)?;
            let changes = Vec::from_iter(changes.into_iter().map(offset_change));
            let counts =
                |topic: &str, it: &Committed| it.counts_for(coordinator.broker.kafka().stream(topic).as_deref());
            let changed = shard.with(|groups| match is_restored {
                true => {
                    groups.store_offsets(changes);
                    Ok(())
                }
                false => groups.move_offsets(changes, owner.as_ref(), counts),
            });
            changed.await.flatten().map_err(|code| match code {
                ErrorCode::NON_EMPTY_GROUP => KafkaGroupsError::HasMembers,
                ErrorCode::INVALID_COMMIT_OFFSET_SIZE => KafkaGroupsError::Full,
                _ => KafkaGroupsError::Loading,
            })
        })
    }

    fn decode(&self, key: &[u8], value: &[u8]) -> Option<KafkaOffsetChange> {
        let GroupRecord::Offset(group, (stream, partition), Some(it)) = GroupRecord::decode(key, value).ok()?? else {
            return None;
        };
        let stream_id = StreamId::new(it.stream_id.cast_unsigned());
        Some(KafkaOffsetChange { group, stream, stream_id, partition, offset: Some(it.offset), metadata: it.metadata })
    }

    fn encode(&self, change: KafkaOffsetChange, at: Timestamp) -> Message {
        let OffsetChange { group, place, committed } = offset_change(change);
        GroupRecord::Offset(group, place, committed.map(|it| Committed { at: kafka_time(at), ..it })).encode()
    }
}

/// The offset gets no leader epoch: an operator knows none, and those of another cluster mean nothing here.
fn offset_change(change: KafkaOffsetChange) -> OffsetChange {
    let KafkaOffsetChange { group, stream, stream_id, partition, offset, metadata } = change;
    let stream_id = stream_id.get().cast_signed();
    let committed = offset.map(|offset| Committed { stream_id, offset, leader_epoch: -1, metadata, at: 0 });
    OffsetChange { group, place: (stream, partition), committed }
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
        .map(|(place, kept)| (place, &kept.committed))
        .filter(|((topic, _), committed)| committed.counts_for(broker.kafka().stream(topic).as_deref()));
    KafkaGroup {
        members: group.members.iter().map(member).collect(),
        offsets: offsets.map(|((topic, partition), committed)| (topic.clone(), *partition, committed.offset)).collect(),
        ..summary(group)
    }
}
