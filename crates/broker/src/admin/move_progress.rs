//! Lists the moves of replicas with their progress, and measures the sizes of partitions.
//!
//! `agreed` reads the moves from the metadata. The servers report the sizes of their logs, and how fast they send.
//! `estimate` puts both together.

mod agreed;
mod estimate;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_auth::Authorized;
use liftbridge_boxed::boxed;
use liftbridge_metadata_raft::{MoveReason, MoveStage, PartitionSizes};
use liftbridge_partition::RunState;
use liftbridge_types::{BrokerId, PartitionId, StreamId, StreamName};
use tokio::time::Instant;

use self::agreed::agreed_moves;
use self::estimate::Estimate;
use crate::admin::storage_troubles::storage_of;
use crate::balancing_state::KnownSizes;
use crate::broker::AdminCalls;
use crate::long_work::run_long_work;
use crate::reports::{ReplicaSizes, ReportTopic, ServerReport};

/// The most moves in one list.
const MOVES_LISTED_MAX: usize = 1000;
/// The most sizes in the report of one server. The others are unknown.
const SIZES_REPORTED_MAX: usize = 100_000;
const SIZES_AGE_MAX: Duration = Duration::from_secs(1);

/// The moves of a cluster. A figure is `None` while it is unknown.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MovesReport {
    /// At most 1,000 moves, the running ones first. The other fields cover all moves.
    pub moves: Vec<MoveProgress>,
    /// The number of moves that have begun.
    pub running_count: u64,
    /// The number of moves that wait for a free slot.
    pub queued_count: u64,
    /// The bytes that are still to be copied.
    pub bytes_left: Option<u64>,
    /// What all servers together have sent in the last seconds.
    pub bytes_per_second: Option<u64>,
    /// The time until everything is copied. It is never less than the limit allows.
    pub time_left: Option<Duration>,
}

/// One move. A figure is `None` while it is unknown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MoveProgress {
    /// The stream.
    pub stream: StreamName,
    /// The partition.
    pub partition: PartitionId,
    /// The servers that kept it before the move.
    pub from: Vec<BrokerId>,
    /// The servers that keep it after the move.
    pub to: Vec<BrokerId>,
    /// Why it moves.
    pub reason: MoveReason,
    /// Whether the move has begun.
    pub stage: MoveStage,
    /// The size of the leader's log, once for each new replica.
    pub bytes_total: Option<u64>,
    /// The part of that which the new replicas have.
    pub bytes_copied: Option<u64>,
    /// The time until they have all of it.
    pub time_left: Option<Duration>,
    /// The words that follow "waits for". They name no other stream.
    pub waits_for: String,
}

impl AdminCalls<'_> {
    /// The moves that run or are queued. The caller must leave out what its client may not see.
    #[boxed]
    pub async fn list_moves(self, _request: &Authorized<()>) -> MovesReport {
        let metadata = &self.node.member.metadata;
        let mut moves = run_long_work(|| agreed_moves(&metadata.state()));
        let limit = metadata.state().balancing().bytes_per_second;
        let reports = if moves.is_empty() { BTreeMap::new() } else { self.answers_about(ReportTopic::Moves).await };
        for agreed in &mut moves {
            agreed.note_offline_replica(&reports);
        }
        Estimate::new(&moves, &reports, limit).report()
    }

    /// The size of each partition at its leader. A partition that is paused, or whose leader does not answer, has none.
    pub(crate) async fn partition_sizes(self) -> PartitionSizes {
        let mut sizes = PartitionSizes::default();
        for report in self.answers_about(ReportTopic::Sizes).await.into_values() {
            for ((stream, partition), bytes) in report.sizes {
                sizes.insert(stream, partition, bytes);
            }
        }
        sizes
    }

    /// The same, but shared by calls that follow each other closely. Kafka's clients assign hundreds of partitions one
    /// by one, and asking every server each time would be slow.
    pub(crate) async fn recent_partition_sizes(self) -> Arc<PartitionSizes> {
        let mut known = self.node.balancing.sizes.lock().await;
        if let Some(recent) = known.as_ref().filter(|known| known.measured_at.elapsed() < SIZES_AGE_MAX) {
            return Arc::clone(&recent.sizes);
        }
        let sizes = Arc::new(self.partition_sizes().await);
        *known = Some(KnownSizes { measured_at: Instant::now(), sizes: Arc::clone(&sizes) });
        sizes
    }

    async fn answers_about(self, topic: ReportTopic) -> BTreeMap<BrokerId, ServerReport> {
        let surveyed = self.survey(&Authorized::internal(()), topic).await;
        surveyed.into_iter().filter_map(|(id, reported)| Some((id, *reported.ok()??))).collect()
    }

    /// The sizes of the partitions that this server leads.
    pub(super) fn led_sizes(self) -> ReplicaSizes {
        let member = &self.node.member;
        let state = member.metadata.state();
        let led = state.partitions_on(&member.id).filter(|(.., agreed)| agreed.leader.as_ref() == Some(&member.id));
        let led = led.map(|(stream, id, _)| (stream.id, id)).collect();
        drop(state);
        self.sizes_of(led)
    }

    /// The sizes of this server's replicas of the partitions that move.
    pub(super) fn moving_sizes(self) -> ReplicaSizes {
        self.sizes_of(self.moving_partitions())
    }

    /// Those of these replicas that are offline, each with the reason.
    pub(super) fn moving_offline(self) -> BTreeMap<(StreamId, PartitionId), String> {
        let offline = self.moving_partitions().into_iter().filter_map(|(stream, partition)| {
            let replica = self.node.replicas.streams.replica(stream, partition)?;
            Some(((stream, partition), storage_of(&replica).offline?))
        });
        offline.take(MOVES_LISTED_MAX).collect()
    }

    fn moving_partitions(self) -> Vec<(StreamId, PartitionId)> {
        let state = self.node.member.metadata.state();
        let moving = state
            .partitions_on(&self.node.member.id)
            .filter(|(stream, id, agreed)| !agreed.leaving.is_empty() || state.moves().get(stream.id, *id).is_some());
        moving.map(|(stream, id, _)| (stream.id, id)).collect()
    }

    fn sizes_of(self, partitions: Vec<(StreamId, PartitionId)>) -> ReplicaSizes {
        let sizes = partitions.into_iter().filter_map(|(stream, partition)| {
            let replica = self.node.replicas.streams.replica(stream, partition)?;
            let is_open = replica.status().state == RunState::Open;
            is_open.then(|| ((stream, partition), replica.published_state().stored_bytes()))
        });
        sizes.take(SIZES_REPORTED_MAX).collect()
    }
}

#[cfg(test)]
mod tests;
