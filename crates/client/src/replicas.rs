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
    /// Allows a drained server to get replicas again.
    Undrain {
        /// Its id.
        server: String,
    },
    /// Moves replicas from servers with many partitions to servers with fewer.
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
        let request = wire::MoveReplicasRequest { trial, change: Some(wire_change(change)) };
        let call = self
            .router()
            .call_any(request, |mut admin: AdminClient, request| async move { admin.move_replicas(request).await });
        let (response, _) = call.await.map_err(refused)?;
        Ok(response.moves.into_iter().filter_map(replica_move).collect())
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

fn refused(error: CallError) -> MoveReplicasError {
    match error.code {
        Code::NotFound | Code::FailedPrecondition | Code::InvalidArgument => {
            MoveReplicasError::Refused { reason: error.message }
        }
        _ => MoveReplicasError::Call(error),
    }
}

/// `None` for a negative partition number.
fn replica_move(wire: wire::ReplicaMove) -> Option<ReplicaMove> {
    let partition = PartitionId::from_wire(wire.partition)?;
    Some(ReplicaMove { stream: wire.stream, partition, from: wire.from, to: wire.to })
}
