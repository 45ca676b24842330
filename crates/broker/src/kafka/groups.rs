//! Lets operators and restores reach Kafka's groups. Every change goes through the running coordinator, which would not
//! see a record that is written behind it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_auth::Authorized;
use liftbridge_metadata_raft::{LogIndex, Stream};
use liftbridge_types::PartitionId;
use tokio::time::{Instant, sleep};

use super::GroupLogError;
use crate::broker::KafkaCalls;
use crate::kafka_groups::{
    KAFKA_GROUP_BYTES_MAX, KafkaGroup, KafkaGroupQuery, KafkaGroups, KafkaGroupsError, KafkaMove, KafkaOffsetChange,
    KafkaOffsetChanges, MoveKafkaGroup, partition_of_kafka_group,
};
use crate::publish::CATCHING_UP_PATIENCE;
use crate::streams::is_half_restored;

/// How long a move looks for the coordinator. Its client asks again.
const MOVE_PATIENCE: Duration = Duration::from_secs(3);
/// The pause before the coordinator is asked again.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

impl KafkaCalls<'_> {
    /// Makes the coordinator known. It must not keep the broker alive.
    pub fn attach_groups(self, groups: Arc<dyn KafkaGroups>) {
        self.node.kafka_groups.get_or_init(|| groups);
    }

    /// Groups in this partition of `__kafka_groups`, by id.
    ///
    /// # Errors
    /// See [`KafkaGroupsError`].
    pub async fn describe_groups(
        self,
        _request: &Authorized<()>,
        partition: i32,
        query: KafkaGroupQuery,
    ) -> Result<Vec<KafkaGroup>, KafkaGroupsError> {
        self.group_log(partition).map_err(|_| KafkaGroupsError::NotLeader)?;
        self.node.kafka_groups.get().ok_or(KafkaGroupsError::Loading)?.describe(partition, query).await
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
        let groups = self.make_groups_stream().await.map_err(|error| match error {
            GroupLogError::Taken => KafkaGroupsError::Taken,
            GroupLogError::Unavailable(_) => KafkaGroupsError::NoCoordinator,
        })?;
        let (groups_partition, changes) = (partition_of_kafka_group(&group, &groups), changes.into_values().collect());
        let changes = KafkaOffsetChanges { groups_partition, is_restored: false, changes, owner };
        self.change_offsets(&changes, MOVE_PATIENCE).await
    }

    /// Hands changes to their coordinator. Asks again while the partition changes its leader, or is being loaded.
    pub(crate) async fn change_offsets(
        self,
        changes: &KafkaOffsetChanges,
        patience: Duration,
    ) -> Result<(), KafkaGroupsError> {
        let (member, end) = (&self.node.member, Instant::now() + patience);
        while Instant::now() < end && member.lifecycle.is_running() {
            let partition = self.groups_stream().zip(PartitionId::from_wire(changes.groups_partition));
            let outcome = match partition.and_then(|(stream, id)| stream.partition(id)?.leader.clone()) {
                Some(leader) if leader == member.id => Some(self.change_offsets_here(changes.clone()).await),
                Some(leader) => member.peers.ask(&leader, changes.clone()).await.ok(),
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
        self.node.member.agreement.catch_up_to(LogIndex::new(newest), CATCHING_UP_PATIENCE).await;
        self.node.kafka_groups.get().ok_or(KafkaGroupsError::Loading)?.change(changes).await
    }
}
