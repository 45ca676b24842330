//! Reads the positions for a link. A part that cannot be read hides no others.
//!
//! A position, its outputs and its pending positions share one record, and are read together. So an answer that no
//! longer has a committed transaction has its position.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join, join_all};
use liftbridge_boxed::boxed;
use liftbridge_commitlog::kafka_offset;
use liftbridge_groups::cursors::{CursorName, Cursors, KeptCursor};
use liftbridge_groups::kafka::{Group, Groups, KafkaGroup};
use liftbridge_groups::{OutputIds, Transaction};
use liftbridge_metadata_raft::Queue;
use liftbridge_types::{BrokerId, KAFKA_GROUPS, PartitionId, StreamId, group_of_cursor};
use tokio::time::timeout;

use super::{FoundPositions, Outputs, PositionKind, Positions, QueueDefinition};
use crate::broker::LinkCalls;
use crate::links::queue_states::StateSummary;
use crate::queue_state::topic_filter::is_shared_subscription;
use crate::queue_state::topic_filter::stays_in_its_cluster;
use crate::streams::CURSORS;

/// How long one partition of a table may take. The server that has asked must still get the others.
const READ_TIMEOUT: Duration = Duration::from_secs(2);

impl LinkCalls<'_> {
    /// The servers that keep cursors, or Kafka's groups. `None` stands for the partitions without a leader.
    pub fn position_coordinators(self) -> BTreeSet<Option<BrokerId>> {
        let tables = [CURSORS.name, KAFKA_GROUPS].into_iter().filter(|name| self.broker.is_servers_stream(name));
        let tables = Vec::from_iter(tables.filter_map(|name| self.broker.agreed(name)));
        tables.iter().flat_map(|table| &table.partitions).map(|partition| partition.leader.clone()).collect()
    }

    /// The positions in these streams that this server keeps. Queues are not among them. A cursor has an entry for each
    /// partition.
    #[boxed]
    pub async fn local_positions(self, streams: &BTreeSet<String>) -> FoundPositions {
        let cursors = self.led_partitions(CURSORS.name).into_iter();
        let cursors = join_all(cursors.map(|id| timeout(READ_TIMEOUT, self.read_cursors(id, streams))));
        let groups = self.led_partitions(KAFKA_GROUPS).into_iter();
        let groups = join_all(groups.map(|id| timeout(READ_TIMEOUT, self.read_kafka_groups(id, streams))));
        let (cursors, groups) = join(cursors, groups).await;

        let mut found = FoundPositions::default();
        for (table, parts) in [(CURSORS.name, cursors), (KAFKA_GROUPS, groups)] {
            for part in parts {
                match part.unwrap_or_else(|_| Err("it has not answered in time".to_owned())) {
                    Ok(groups) => found.groups.extend(groups),
                    Err(reason) => found.failure = Some(format!("a partition of `{table}` cannot be read: {reason}")),
                }
            }
        }
        found
    }

    fn led_partitions(self, table: &str) -> Vec<PartitionId> {
        let table = self.broker.agreed(table).filter(|_| self.broker.is_servers_stream(table));
        let partitions = table.iter().flat_map(|table| table.numbered_partitions());
        partitions.filter(|(_, it)| it.leader.as_ref() == Some(self.broker.id())).map(|(id, _)| id).collect()
    }

    fn id_among(self, streams: &BTreeSet<String>, name: &str) -> Option<StreamId> {
        Some(self.node.replicas.streams.get(streams.get(name)?)?.id)
    }

    async fn read_cursors(self, partition: PartitionId, streams: &BTreeSet<String>) -> Result<Vec<Positions>, String> {
        let look = |cursors: &Cursors| Vec::from_iter(cursors.in_streams(|name| self.id_among(streams, name)));
        let found = self.broker.cursors().look(partition, look).await.map_err(|error| error.to_string())?;
        Ok(found.into_iter().map(|kept| self.of_cursor(kept)).collect())
    }

    fn of_cursor(self, kept: KeptCursor) -> Positions {
        let CursorName { cursor, stream, partition } = kept.name;
        Positions {
            offsets: BTreeMap::from_iter(kept.position.map(|position| (partition.cast_unsigned(), position))),
            is_own: !kept.is_copy,
            has_members: group_of_cursor(&cursor).is_some_and(|id| self.state(|it| it.groups().get(id).is_some())),
            outputs: self.named_outputs(&kept.outputs),
            open_transactions: BTreeSet::from_iter(kept.open_transaction.map(Transaction::number)),
            ..Positions::new(PositionKind::Cursor, cursor, stream)
        }
    }

    async fn read_kafka_groups(
        self,
        partition: PartitionId,
        streams: &BTreeSet<String>,
    ) -> Result<Vec<Positions>, String> {
        let shard = self.broker.kafka().groups_in(partition.to_wire()).await.map_err(|error| error.to_string())?;
        let look = |all: &mut Groups| Vec::from_iter(all.iter().flat_map(|group| self.of_kafka_group(group, streams)));
        shard.with(look).await.map_err(|error| error.to_string())
    }

    /// One entry for each stream that the group reads.
    fn of_kafka_group(self, group: &Group, streams: &BTreeSet<String>) -> Vec<Positions> {
        let id_of = |name: &str| self.id_among(streams, name);
        let KafkaGroup { id, member_count, view, .. } = group.details(id_of);
        let empty = |stream: &str| Positions {
            has_members: member_count > 0,
            ..Positions::new(PositionKind::Kafka, id.clone(), stream.to_owned())
        };
        let mut all = BTreeMap::new();
        for stream in view.streams().into_iter().filter(|name| id_of(name).is_some()) {
            all.insert(stream, empty(stream));
        }
        for (stream, transactions) in group.transactions_in(id_of) {
            let open_transactions = transactions.into_iter().map(Transaction::number).collect();
            all.insert(stream, Positions { open_transactions, is_own: true, ..empty(stream) });
        }
        for ((stream, partition), kept) in group.offsets_in(id_of) {
            let Some(positions) = all.get_mut(stream.as_str()) else { continue };
            let partition = partition.cast_unsigned();
            let text = &kept.committed.metadata;
            positions.offsets.insert(partition, kept.committed.offset);
            if !text.is_empty() {
                positions.texts.insert(partition, text.clone());
            }
            positions.is_own |= !kept.is_copy;
            positions.outputs.add(&self.named_outputs(&kept.outputs));
        }
        all.into_values().collect()
    }

    fn named_outputs(self, outputs: &OutputIds) -> Outputs {
        let OutputIds::Streams(ids) = outputs else { return Outputs::Any };
        let mut names = BTreeSet::new();
        for id in ids {
            if let Some(stream) = self.node.replicas.streams.get_by_id(*id) {
                names.insert(stream.name.to_string());
            } else if !self.node.is_stream_deleted(*id) {
                // The stream is so new that this server does not know its name yet.
                return Outputs::Any;
            }
        }
        Outputs::Streams(names)
    }

    /// The queues that read one of these streams, and that links copy and move. MQTT's shared subscriptions and
    /// JetStream's consumers are not among them.
    pub fn copied_queues(self, streams: &BTreeSet<String>) -> Vec<Arc<Queue>> {
        self.queues_in(streams).filter(|queue| !stays_in_its_cluster(queue)).collect()
    }

    fn queues_in(self, streams: &BTreeSet<String>) -> impl Iterator<Item = Arc<Queue>> {
        let all = self.broker.queues().all().into_iter();
        all.filter(|queue| queue.streams.keys().any(|name| streams.contains(name.as_str())))
    }

    /// The positions of the copied queues in these streams. One that takes reports has offsets only in its stream of
    /// reports. Its other entries say which streams it has.
    #[boxed]
    pub async fn queue_positions(self, streams: &BTreeSet<String>) -> FoundPositions {
        self.positions_of(self.copied_queues(streams), streams).await
    }

    /// The positions of MQTT's shared subscriptions in these streams.
    #[boxed]
    pub async fn shared_subscription_positions(self, streams: &BTreeSet<String>) -> FoundPositions {
        self.positions_of(self.queues_in(streams).filter(|queue| is_shared_subscription(queue)).collect(), streams)
            .await
    }

    async fn positions_of(self, queues: Vec<Arc<Queue>>, streams: &BTreeSet<String>) -> FoundPositions {
        let mut found = FoundPositions::default();
        for result in self.broker.queues().survey_work(queues).await {
            let surveyed = match result {
                Ok(surveyed) => surveyed,
                Err(error) => {
                    found.failure = Some(format!("a queue cannot be read: {error}"));
                    continue;
                }
            };
            let queue = &surveyed.queue;
            for stream in queue.streams.keys().filter(|name| self.id_among(streams, name.as_str()).is_some()) {
                let mut positions = Positions::new(PositionKind::Queue, queue.name.to_string(), stream.to_string());
                positions.queue = QueueDefinition::of(queue);
                if let Some(work) = surveyed.streams.get(stream) {
                    positions.is_own = work.has_delivered();
                    positions.has_members = work.has_workers;
                    positions.has_running_jobs = work.has_running_jobs;
                    for progress in &work.partitions {
                        let partition = progress.head.id.stream_partition.partition;
                        positions.offsets.insert(partition.get(), kafka_offset(progress.oldest));
                        positions.queue.summaries.extend(StateSummary::of(progress));
                    }
                } else if queue.settings().reports {
                    positions.is_own = surveyed.streams.values().any(|work| work.has_delivered());
                } else {
                    continue;
                }
                found.groups.push(positions);
            }
        }
        found
    }
}
