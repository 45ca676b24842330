//! Moving replicas of partitions to other servers.

use liftbridge_proto::v1 as wire;
use tonic::Code;

use crate::cluster::AdminClient;
use crate::error::{CallError, MoveReplicasError};
use crate::{Client, PartitionId};

/// Which replicas to move.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReplicaChange {
    /// Moves one partition to these servers. The first one becomes the preferred leader.
    Partition {
        /// Its stream.
        stream: String,
        /// Its number.
        partition: PartitionId,
        /// The servers, as many as the stream has replicas.
        servers: Vec<String>,
    },
    /// Changes the number of replicas of each partition of a stream.
    ReplicationFactor {
        /// The stream.
        stream: String,
        /// The new number of replicas.
        factor: u32,
    },
    /// Moves all replicas away from a server, as far as other servers can take them. The server gets no new ones.
    Drain {
        /// Its id.
        server: String,
    },
    /// Allows a drained server to get replicas again. The result has the moves of its drain that this cancels.
    Undrain {
        /// Its id.
        server: String,
    },
    /// Spreads replicas over racks, and evens out bytes, replicas and leaderships.
    Rebalance,
}

/// The servers that keep a partition before and after a change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaMove {
    /// The stream.
    pub stream: String,
    /// The partition.
    pub partition: PartitionId,
    /// The servers that keep it now.
    pub from: Vec<String>,
    /// The servers that are to keep it.
    pub to: Vec<String>,
}

/// The moves that a call has started or cancelled, or would start.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MovePlan {
    /// The moves.
    pub moves: Vec<PlannedMove>,
    /// The number of further moves, which are of streams that this client may not see, or did not fit into the answer.
    pub unlisted_count: u64,
}

/// A move with its reason and its cost.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PlannedMove {
    /// The partition and its servers.
    pub replicas: ReplicaMove,
    /// A word such as `drain` or `racks`. `None` from a server of an earlier release.
    pub reason: Option<String>,
    /// How much the new replicas copy in all, if that is known.
    pub bytes: Option<u64>,
}

impl Client {
    /// Moves replicas to other servers. With `trial` it only returns what would change. Returns when the change is
    /// committed to the metadata log. A server removes its replica only when the new replicas have all messages, see
    /// [`PartitionCounts::moving`](crate::PartitionCounts::moving).
    ///
    /// # Errors
    /// When there is no such stream, partition or server, the change is impossible, or no broker answers.
    pub async fn move_replicas(
        &self,
        change: ReplicaChange,
        trial: bool,
    ) -> Result<Vec<ReplicaMove>, MoveReplicasError> {
        let plan = self.request_moves(change, trial).await?;
        Ok(plan.moves.into_iter().map(|planned| planned.replicas).collect())
    }

    /// Like [`Client::move_replicas`], with the reason and the size of each move. [`Client::list_moves`] shows how far
    /// they have come.
    ///
    /// # Errors
    /// As for [`Client::move_replicas`].
    pub async fn start_moves(&self, change: ReplicaChange) -> Result<MovePlan, MoveReplicasError> {
        self.request_moves(change, false).await
    }

    /// What [`Client::start_moves`] would do now.
    ///
    /// # Errors
    /// As for [`Client::move_replicas`].
    pub async fn preview_moves(&self, change: ReplicaChange) -> Result<MovePlan, MoveReplicasError> {
        self.request_moves(change, true).await
    }

    async fn request_moves(&self, change: ReplicaChange, trial: bool) -> Result<MovePlan, MoveReplicasError> {
        let request = wire::MoveReplicasRequest { trial, change: Some(wire_change(change)) };
        let call = self
            .router()
            .call_any(request, |mut admin: AdminClient, request| async move { admin.move_replicas(request).await });
        let (response, _) = call.await.map_err(refused)?;
        Ok(move_plan(response))
    }
}

fn wire_change(change: ReplicaChange) -> wire::move_replicas_request::Change {
    use wire::move_replicas_request::Change;
    match change {
        ReplicaChange::Partition { stream, partition, servers } => {
            Change::Partition(wire::PartitionReplicas { stream, partition: partition.to_wire(), replicas: servers })
        }
        ReplicaChange::ReplicationFactor { stream, factor } => {
            Change::ReplicationFactor(wire::ReplicationFactor { stream, factor })
        }
        ReplicaChange::Drain { server } => Change::Drain(server),
        ReplicaChange::Undrain { server } => Change::Undrain(server),
        ReplicaChange::Rebalance => Change::Rebalance(true),
    }
}

pub(crate) fn refused(error: CallError) -> MoveReplicasError {
    match error.code {
        Code::NotFound | Code::FailedPrecondition | Code::InvalidArgument => {
            MoveReplicasError::Refused { reason: error.message }
        }
        _ => MoveReplicasError::Call(error),
    }
}

pub(crate) fn move_plan(wire: wire::MoveReplicasResponse) -> MovePlan {
    MovePlan { moves: wire.moves.into_iter().filter_map(planned_move).collect(), unlisted_count: wire.unlisted }
}

/// `None` for a negative partition number.
pub(crate) fn planned_move(wire: wire::ReplicaMove) -> Option<PlannedMove> {
    let partition = PartitionId::from_wire(wire.partition)?;
    Some(PlannedMove {
        replicas: ReplicaMove { stream: wire.stream, partition, from: wire.from, to: wire.to },
        reason: Some(wire.reason).filter(|reason| !reason.is_empty()),
        bytes: wire.bytes,
    })
}
