//! Kafka's groups on this server. The leader of each partition of `__kafka_groups` coordinates the groups whose records
//! are there, whether or not it listens for Kafka's clients.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_auth::Authorized;
use liftbridge_boxed::boxed;
use liftbridge_coordinator::{CoordinatorError, Shard};
use liftbridge_groups::kafka::{
    Group, Groups, KAFKA_GROUP_BYTES_MAX, KafkaGroup, KafkaGroupsError, KafkaMove, KafkaOffsetChange,
    KafkaOffsetChanges, MoveKafkaGroup, OffsetSource, partition_of_kafka_group,
};
use liftbridge_metadata_raft::{LogIndex, Stream};
use liftbridge_types::{KAFKA_GROUPS, PartitionId, StreamId};
use tokio::time::{Instant, sleep};

use crate::broker::KafkaCalls;
use crate::cluster::CATCHING_UP_TIMEOUT;
use crate::own_streams::NoTable;
use crate::streams::{GROUPS_OF_KAFKA, definition_of, is_half_restored};

/// How long a move looks for the coordinator. Its client asks again.
const MOVE_TIMEOUT: Duration = Duration::from_secs(3);
/// The pause before the coordinator is asked again.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

impl KafkaCalls<'_> {
    /// The stream, if it exists.
    pub fn groups_stream(self) -> Option<Arc<Stream>> {
        self.stream(KAFKA_GROUPS).filter(|_| self.broker.is_servers_stream(KAFKA_GROUPS))
    }

    /// The stream. Creates it when the first group needs it.
    ///
    /// # Errors
    /// When the cluster cannot create it now, or a user's stream has the name.
    #[boxed]
    pub async fn make_groups_stream(self) -> Result<Arc<Stream>, KafkaGroupsError> {
        let made = self.broker.own_streams().make_table(definition_of(GROUPS_OF_KAFKA, self.now())).await;
        made.map_err(|error| match error {
            NoTable::Taken => KafkaGroupsError::Taken,
            NoTable::NotYet => KafkaGroupsError::NoCoordinator,
        })
    }

    /// The partitions of the stream that this server leads.
    pub fn led_group_partitions(self) -> Vec<i32> {
        let Some(stream) = self.groups_stream() else { return Vec::new() };
        let led = stream.numbered_partitions().filter(|(_, it)| it.leader.as_ref() == Some(self.broker.id()));
        led.map(|(partition, _)| partition.to_wire()).collect()
    }

    /// The groups in this partition of the stream. They are loaded when they are first asked for.
    ///
    /// # Errors
    /// When another server coordinates them.
    #[boxed]
    pub async fn groups_in(self, partition: i32) -> Result<Arc<Shard<Groups>>, CoordinatorError> {
        let partition = PartitionId::from_wire(partition).ok_or(CoordinatorError::NotLeader)?;
        self.broker.own_streams().kept(&self.node.coordinators.kafka_groups, GROUPS_OF_KAFKA, partition).await
    }

    /// The groups among which this one is.
    ///
    /// # Errors
    /// When another server coordinates them.
    #[boxed]
    pub async fn groups_with(self, id: &str) -> Result<Arc<Shard<Groups>>, CoordinatorError> {
        let stream = self.groups_stream().ok_or(CoordinatorError::NotLeader)?;
        self.groups_in(partition_of_kafka_group(id, &stream)).await
    }

    /// The groups in this partition of the stream by id, or `only` one of them with its members and offsets.
    ///
    /// # Errors
    /// See [`KafkaGroupsError`].
    #[boxed]
    pub async fn describe_groups(
        self,
        _request: &Authorized<()>,
        partition: i32,
        only: Option<&str>,
    ) -> Result<Vec<KafkaGroup>, KafkaGroupsError> {
        let describe = |groups: &mut Groups| match only {
            None => groups.iter().map(Group::summary).collect(),
            Some(id) => Vec::from_iter(groups.get(id).map(|group| group.details(|name| self.id_of(name)))),
        };
        Ok(self.groups_in(partition).await?.with(describe).await?)
    }

    fn id_of(self, stream: &str) -> Option<StreamId> {
        self.stream(stream).map(|stream| stream.id)
    }

    /// Whether a restore may still bring offsets in this stream. A consumer that hears "no offset" before that skips
    /// its backlog, and its next commit replaces the restored offset.
    pub fn awaits_offsets(self, stream: &Stream) -> bool {
        is_half_restored(stream)
    }

    /// Sets or deletes offsets of a group without members, on whichever server coordinates it.
    ///
    /// # Errors
    /// See [`KafkaGroupsError`].
    #[boxed]
    pub async fn move_group(self, request: Authorized<MoveKafkaGroup>) -> Result<(), KafkaGroupsError> {
        let owner = request.owner().cloned();
        let MoveKafkaGroup { group, moves } = request.into_request();
        if !(1..=KAFKA_GROUP_BYTES_MAX).contains(&group.len()) {
            return Err(KafkaGroupsError::IllegalId);
        }
        let mut changes = BTreeMap::new();
        for KafkaMove { stream, partition, offset } in moves {
            self.node.replicas.hear_of_stream(&stream).await;
            let has_it = |it: &Arc<Stream>| PartitionId::from_wire(partition).and_then(|id| it.partition(id)).is_some();
            let stream_id = self.stream(&stream).filter(has_it).ok_or(KafkaGroupsError::NoPartition)?.id;
            let offset = offset.map(|it| i64::try_from(it.get()).unwrap_or(i64::MAX));
            let (group, metadata) = (group.clone(), String::new());
            let change = KafkaOffsetChange { group, stream, stream_id, partition, offset, metadata };
            changes.insert((stream_id, partition), change);
        }
        if changes.is_empty() {
            return Ok(());
        }
        let groups = self.make_groups_stream().await?;
        let (groups_partition, changes) = (partition_of_kafka_group(&group, &groups), changes.into_values().collect());
        let changes = KafkaOffsetChanges { groups_partition, source: OffsetSource::Operator, changes, owner };
        self.change_offsets(&changes, MOVE_TIMEOUT).await
    }

    /// Hands changes to their coordinator. Asks again while the partition changes its leader, or is being loaded.
    pub(crate) async fn change_offsets(
        self,
        changes: &KafkaOffsetChanges,
        timeout: Duration,
    ) -> Result<(), KafkaGroupsError> {
        let member = &self.node.member;
        let end = Instant::now() + timeout;
        while Instant::now() < end && member.lifecycle.is_running() {
            let partition = PartitionId::from_wire(changes.groups_partition);
            let outcome = match partition.and_then(|id| self.broker.own_streams().coordinator_of(GROUPS_OF_KAFKA, id)) {
                Some(leader) => member.ask(&leader, changes.clone()).await.ok(),
                None => None,
            };
            match outcome {
                None | Some(Err(KafkaGroupsError::NotLeader | KafkaGroupsError::Loading)) => sleep(RETRY_PAUSE).await,
                Some(outcome) => return outcome,
            }
        }
        Err(KafkaGroupsError::NoCoordinator)
    }

    /// The same on the coordinator's server, once.
    pub(crate) async fn change_offsets_here(self, changes: KafkaOffsetChanges) -> Result<(), KafkaGroupsError> {
        // The id of a stream is the index of its creation. An offset in an unknown stream would not count.
        let newest = changes.changes.iter().map(|change| change.stream_id.get()).max().unwrap_or(0);
        self.node.member.agreement.catch_up_to(LogIndex::new(newest), CATCHING_UP_TIMEOUT).await;
        let groups = self.groups_in(changes.groups_partition).await?;
        groups.with(|groups| groups.change_offsets(changes, |name| self.id_of(name))).await?
    }
}
