//! Watching and cancelling moves of replicas.

use std::time::Duration;

use liftbridge_proto::v1 as wire;

use crate::balancing::{BalancingSettings, settings};
use crate::cluster::OperationsClient;
use crate::error::{CallError, MoveReplicasError};
use crate::replicas::{MovePlan, PlannedMove, move_plan, planned_move, refused};
use crate::{Client, PartitionId};

/// The moves of a cluster. A figure is `None` if it is not known.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MovesReport {
    /// Running moves come first. The list is bounded, and has only streams that this client may see.
    pub moves: Vec<MoveProgress>,
    /// The number of all running moves.
    pub running_count: u64,
    /// The number of all queued moves.
    pub queued_count: u64,
    /// What all moves still have to copy.
    pub bytes_left: Option<u64>,
    /// The measured rate of all moves together.
    pub bytes_per_second: Option<u64>,
    /// An estimate for all moves.
    pub time_left: Option<Duration>,
    /// The limits in effect.
    pub settings: BalancingSettings,
    /// One for each drained server.
    pub drains: Vec<DrainProgress>,
    /// The number of leaderships that are about to go to a better leader.
    pub leaderships_to_move: u64,
}

/// How far one move has come.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MoveProgress {
    /// The move.
    pub plan: PlannedMove,
    /// Whether it has begun.
    pub stage: MoveStage,
    /// What its new replicas have, if that is known.
    pub bytes_copied: Option<u64>,
    /// An estimate, if there is one.
    pub time_left: Option<Duration>,
    /// What has to happen next, in words.
    pub waits_for: String,
}

/// Whether a move has begun.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum MoveStage {
    /// It waits until its servers take part in fewer moves.
    Queued,
    /// The new replicas copy.
    Running,
}

impl MoveStage {
    /// `queued` or `running`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Queued => "queued",
            Self::Running => "running",
        }
    }
}

/// How far the drain of one server has come.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DrainProgress {
    /// The id of the server.
    pub server: String,
    /// The partitions that it still keeps.
    pub kept_count: u32,
    /// Those of them that no move takes away.
    pub staying_count: u32,
    /// Whether it still votes, and is about to give up its vote.
    pub gives_up_vote: bool,
}

/// Which moves to cancel.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum MoveSelection {
    /// Those of all streams.
    All,
    /// Those of one stream.
    Stream {
        /// Its name.
        stream: String,
    },
    /// That of one partition.
    Partition {
        /// Its stream.
        stream: String,
        /// Its number.
        partition: PartitionId,
    },
}

impl Client {
    /// The running and queued moves, with their progress.
    ///
    /// # Errors
    /// When no broker answers, or the broker that answers refuses.
    pub async fn list_moves(&self) -> Result<MovesReport, CallError> {
        let call = |mut it: OperationsClient, request| async move { it.list_moves(request).await };
        let listed = self.call_upgraded(wire::ListMovesRequest {}, call).await?;
        Ok(MovesReport {
            moves: listed.moves.into_iter().filter_map(move_progress).collect(),
            running_count: listed.running,
            queued_count: listed.queued,
            bytes_left: listed.bytes_left,
            bytes_per_second: listed.bytes_per_second,
            time_left: listed.time_left_ms.map(Duration::from_millis),
            settings: settings(listed.settings.unwrap_or_default()),
            drains: listed.drains.into_iter().map(drain_progress).collect(),
            leaderships_to_move: listed.leaderships_to_move,
        })
    }

    /// Cancels moves, so that the old replicas stay, and returns them. Moves that change the number of replicas go on,
    /// and a drained server stays drained. Automatic balancing may plan the same moves again later.
    ///
    /// # Errors
    /// When there is no such stream or partition, the feature level is below 21, or no broker answers.
    pub async fn cancel_moves(&self, selection: MoveSelection) -> Result<MovePlan, MoveReplicasError> {
        let request = match selection {
            MoveSelection::All => wire::CancelMovesRequest::default(),
            MoveSelection::Stream { stream } => wire::CancelMovesRequest { stream: Some(stream), partition: None },
            MoveSelection::Partition { stream, partition } => {
                wire::CancelMovesRequest { stream: Some(stream), partition: Some(partition.to_wire()) }
            }
        };
        let call = |mut it: OperationsClient, request| async move { it.cancel_moves(request).await };
        self.call_upgraded(request, call).await.map(move_plan).map_err(refused)
    }
}

fn move_progress(wire: wire::ListedMove) -> Option<MoveProgress> {
    Some(MoveProgress {
        plan: planned_move(wire.plan?)?,
        stage: if wire.queued { MoveStage::Queued } else { MoveStage::Running },
        bytes_copied: wire.bytes_copied,
        time_left: wire.time_left_ms.map(Duration::from_millis),
        waits_for: wire.waits_for,
    })
}

fn drain_progress(wire: wire::DrainProgress) -> DrainProgress {
    DrainProgress {
        server: wire.server,
        kept_count: wire.partitions_kept,
        staying_count: wire.partitions_staying,
        gives_up_vote: wire.gives_up_vote,
    }
}
