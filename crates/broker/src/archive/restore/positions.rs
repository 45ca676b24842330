//! Restores cursors and the positions of groups. Their records name a stream by its id, so they are stored anew.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::try_join_all;
use liftbridge_commitlog::{Record, kafka_time};
use liftbridge_coordinator::{Machine, Millis};
use liftbridge_groups::cursors::{CursorName, stored_cursor};
use liftbridge_groups::kafka::{
    KafkaGroupsError, KafkaOffsetChange, KafkaOffsetChanges, OffsetSource, partition_of_kafka_group,
};
use liftbridge_metadata_raft::CataloguedCursor;
use liftbridge_types::internal_streams::SCHEMAS;
use liftbridge_types::internal_streams::{MQTT_RETAINED, MQTT_SESSIONS};
use liftbridge_types::{AckPolicy, KAFKA_GROUPS, Message, Offset, PartitionId, StreamId, Timestamp, group_of_cursor};

use super::plan::{Plan, Planned};
use crate::broker::Broker;
use crate::errors::ArchiveCallError;
use crate::node::Node;
use crate::streams::{CURSORS, QUEUES};

/// The internal streams whose state a restore brings back.
const TABLES: [&str; 6] =
    [CURSORS.name, KAFKA_GROUPS, QUEUES.name, SCHEMAS.name, MQTT_SESSIONS.name, MQTT_RETAINED.name];
/// So many positions are on their way at once.
const STORED_TOGETHER: usize = 256;
/// How long a restore looks for the coordinator of Kafka's groups.
const COORDINATOR_TIMEOUT: Duration = Duration::from_secs(30);

/// The newest value of each key.
type Table = BTreeMap<Bytes, Bytes>;

/// The old cluster's positions.
#[derive(Default)]
pub(super) struct Positions {
    /// Each with the id of its stream, if it has one.
    cursors: Vec<(CataloguedCursor, Option<StreamId>)>,
    kafka: Table,
    /// One for each partition of `__queues`, because each has its own slots.
    queues: Vec<liftbridge_queues::Store>,
    sessions: Vec<liftbridge_mqtt_state::Sessions>,
    retained: Vec<liftbridge_mqtt_state::Retained>,
}

/// A partition that was just restored.
struct RestoredPartition {
    /// The new name of its stream.
    stream: String,
    stream_id: StreamId,
    /// The offset after its last message.
    end: Offset,
}

pub(super) async fn read(plan: &Plan) -> Result<Positions, ArchiveCallError> {
    let [cursors, kafka, queues, _, sessions, retained] = TABLES;
    let stored = read_table(plan, cursors, None).await?.into_iter().flatten().filter_map(|(key, value)| {
        let (CursorName { cursor, stream, partition }, position, id) = stored_cursor::decode(&key, &value)?;
        Some((CataloguedCursor { cursor, stream, partition, position }, id))
    });
    let imported = plan.catalogue.cursors.iter().map(|cursor| (cursor.clone(), None));
    // Each stream has all that was committed before this time. A later state may count on a copy that is not restored.
    let until = plan.request.at.map_or(plan.catalogue.time, |at| at.min(plan.catalogue.time));
    let queues = machines_of(read_table(plan, queues, Some(until)).await?, 0);
    let sessions = machines_of(read_table(plan, sessions, None).await?, kafka_time(until));
    let retained = machines_of(read_table(plan, retained, None).await?, kafka_time(until));
    let kafka = read_table(plan, kafka, None).await?.into_iter().flatten().collect();
    Ok(Positions { cursors: stored.chain(imported).collect(), kafka, queues, sessions, retained })
}

/// Loads the machine of each partition from its newest records.
fn machines_of<M: Machine + Default>(tables: Vec<Table>, now: Millis) -> Vec<M> {
    let load = |table: Table| {
        let mut machine = M::default();
        for (key, value) in table {
            let record =
                Record { offset: Offset::ZERO, time: Timestamp::EPOCH, key: Some(key), value, headers: Vec::new() };
            // A record that cannot be read counts as lost.
            let _ = machine.replay(&record);
        }
        // This makes a queue check each head against its pages. A missing page would make its messages count as done.
        machine.on_damage(Offset::ZERO);
        machine.begin(now);
        machine
    };
    tables.into_iter().map(load).collect()
}

/// All archived records of the registry, whatever the time of the request: compaction may have left only later ones.
pub(super) async fn read_schemas(plan: &Plan) -> Result<Table, ArchiveCallError> {
    let [.., schemas, _, _] = TABLES;
    Ok(read_table(plan, schemas, None).await?.into_iter().flatten().collect())
}

/// The table of each partition.
async fn read_table(plan: &Plan, name: &str, until: Option<Timestamp>) -> Result<Vec<Table>, ArchiveCallError> {
    let (mut tables, stream) =
        (Vec::new(), plan.catalogue.streams.iter().find(|it| it.definition.name.as_str() == name));
    for pointer in stream.map_or(&[][..], |stream| &stream.pointers) {
        let (mut table, mut next) = (Table::new(), pointer.start);
        while next < pointer.end {
            // If a block is lost, its groups return to their earlier positions.
            let block = plan.archives.block(pointer, next, 2).await?;
            let offsets = next..block.offsets.end;
            for record in block.batches.iter().flat_map(|batch| batch.records().flatten()) {
                let counts = offsets.contains(&record.offset) && until.is_none_or(|until| record.time <= until);
                if let Some(key) = record.key.filter(|_| counts) {
                    // Copies, because a slice would keep its whole block in memory.
                    table.insert(Bytes::copy_from_slice(&key), Bytes::copy_from_slice(&record.value));
                }
            }
            next = offsets.end;
        }
        tables.push(table);
    }
    Ok(tables)
}

impl Positions {
    /// Stores the positions in the restored streams, which have these `ids`. Returns notes for the operator.
    pub(super) async fn store(
        self,
        node: &Arc<Node>,
        plan: &Plan,
        ids: &[StreamId],
    ) -> Result<Vec<String>, ArchiveCallError> {
        let streams: super::queues::Restored<'_> =
            plan.streams.iter().zip(ids).map(|(planned, id)| (planned.old_name.as_str(), (planned, *id))).collect();
        let find = |name: &str, old_id: Option<StreamId>, partition: i32| {
            let (Planned { stream, .. }, id) =
                streams.get(name).filter(|(it, _)| old_id.is_none_or(|id| id == it.stream.id))?;
            let end = stream.pointers.get(usize::try_from(partition).ok()?)?.end;
            Some(RestoredPartition { stream: stream.definition.name.to_string(), stream_id: *id, end })
        };
        let (broker, mut notes) = (Broker::of(Arc::clone(node)), Vec::new());
        let restored = self.cursors.into_iter().filter_map(|(old, id)| {
            let RestoredPartition { stream, stream_id, end } = find(&old.stream, id, old.partition)?;
            let position = within(&old, end)?;
            Some((CursorName { cursor: old.cursor, stream, partition: old.partition }, position, stream_id))
        });
        let restored: Vec<_> = restored.collect();
        match broker.agreed(CURSORS.name).map(|stream| stream.partitions.len()) {
            Some(count) => {
                let records =
                    restored.iter().map(|(name, position, id)| stored_cursor::encode(name, *position, *id, count));
                publish(&broker, CURSORS.name, records.collect()).await?;
            }
            None if restored.is_empty() => {}
            None => notes
                .push(format!("{} positions are left out: set `cursors.stream.partitions` above 0", restored.len())),
        }
        let restored = self.kafka.iter().filter_map(|(key, value)| {
            let old = KafkaOffsetChange::decode(key, value)?;
            let RestoredPartition { stream, stream_id, end } = find(&old.stream, Some(old.stream_id), old.partition)?;
            let offset = old.offset.map(|offset| offset.min(i64::try_from(end.get()).unwrap_or(i64::MAX)));
            Some(KafkaOffsetChange { stream, stream_id, offset, ..old })
        });
        let restored = Vec::from_iter(restored);
        notes.extend(store_for_kafka(&broker, restored).await?);
        // Sessions come before queues, because a shared subscription without members is deleted.
        let of_mqtt = broker.mqtt().restore(plan, &streams, &self.sessions, &self.retained).await;
        notes.extend(of_mqtt.map_err(|error| unfinished(&error))?);
        notes.extend(broker.queues().restore(plan, &streams, &self.queues).await.map_err(|error| unfinished(&error))?);
        Ok(notes)
    }
}

/// Hands the offsets of Kafka's groups to their coordinators. Returns a note for the operator.
async fn store_for_kafka(broker: &Broker, offsets: Vec<KafkaOffsetChange>) -> Result<Option<String>, ArchiveCallError> {
    if offsets.is_empty() {
        return Ok(None);
    }
    let stream = match broker.kafka().make_groups_stream().await {
        Err(error @ KafkaGroupsError::Taken) => {
            return Ok(Some(format!("the offsets of Kafka's groups are left out: {error}")));
        }
        made => made.map_err(|error| unfinished(&error))?,
    };
    let (mut by_partition, mut note) = (BTreeMap::<i32, Vec<_>>::new(), None);
    for offset in offsets {
        by_partition.entry(partition_of_kafka_group(&offset.group, &stream)).or_default().push(offset);
    }
    for (groups_partition, offsets) in by_partition {
        for some in offsets.chunks(STORED_TOGETHER) {
            let changes = KafkaOffsetChanges {
                groups_partition,
                source: OffsetSource::Backup,
                changes: some.to_vec(),
                owner: None,
            };
            match broker.kafka().change_offsets(&changes, COORDINATOR_TIMEOUT).await {
                // Such a coordinator finds the records when it reads its log again.
                Err(KafkaGroupsError::OldCoordinator) => {
                    let (home, now) =
                        (PartitionId::from_wire(groups_partition).unwrap_or_default(), broker.kafka().now());
                    let records = changes.changes.into_iter().map(|change| (home, change.encode(now)));
                    publish(broker, KAFKA_GROUPS, records.collect()).await?;
                    note = Some(
                        "servers of an older release coordinate some of Kafka's groups. Restart these servers before \
                         the consumers start, or the groups lose their restored offsets"
                            .to_owned(),
                    );
                }
                changed => changed.map_err(|error| unfinished(&error))?,
            }
        }
    }
    Ok(note)
}

fn unfinished(reason: &dyn Display) -> ArchiveCallError {
    ArchiveCallError::Refused(format!(
        "the restore has stopped at the positions of groups and queues: {reason}. Repeat the command"
    ))
}

/// The position, set back to the end of the restored partition. That of a group is its last processed message.
fn within(old: &CataloguedCursor, end: Offset) -> Option<i64> {
    let end = i64::try_from(end.get()).unwrap_or(i64::MAX);
    let highest = if group_of_cursor(&old.cursor).is_some() { end - 1 } else { end };
    Some(if old.position > highest { end - 1 } else { old.position }).filter(|position| *position != -1)
}

async fn publish(broker: &Broker, stream: &str, records: Vec<(PartitionId, Message)>) -> Result<(), ArchiveCallError> {
    for some in records.chunks(STORED_TOGETHER) {
        let stored = some
            .iter()
            .map(|(partition, it)| broker.own_streams().publish_own(stream, *partition, it.clone(), AckPolicy::All));
        try_join_all(Vec::from_iter(stored)).await.map_err(|error| unfinished(&error))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use liftbridge_types::internal_streams::{ALL, Keeps, TRANSACTIONS};

    use super::*;

    #[test]
    fn a_restore_brings_back_every_table_but_that_of_transactions() {
        let tables = ALL.iter().filter(|stream| stream.keeps == Keeps::Table).map(|stream| stream.name);
        assert_eq!(Vec::from_iter(tables.filter(|name| *name != TRANSACTIONS.name)), TABLES);
    }
}
