//! Moves replicas to other servers. This file checks the request and reports the changes. The metadata decides which
//! servers get a replica and which lose one.

use liftbridge_auth::Authorized;
use liftbridge_metadata_raft as metadata;
use liftbridge_metadata_raft::{ClusterEvent, ClusterState, Command, LogIndex, Partition, REPAIRS_LEVEL, Rejection};
use liftbridge_types::{BrokerId, PartitionId, StreamName};

use crate::broker::AdminCalls;
use crate::changes::check_minimum;
use crate::errors::{MoveReplicasError, NotAgreed};
use crate::requests::{MoveReplicas, ReplicaChange};
use crate::streams::was_free;

/// The servers that keep a partition, before and after a move.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaMove {
    /// The stream.
    pub stream: StreamName,
    /// The partition.
    pub partition: PartitionId,
    /// The servers that keep it now.
    pub from: Vec<BrokerId>,
    /// The servers that are to keep it. The first one is to lead.
    pub to: Vec<BrokerId>,
}

impl AdminCalls<'_> {
    /// Moves replicas to other brokers. Returns the changes as soon as they are committed, without waiting for the
    /// move itself: an old replica leaves once the new ones have every record. A trial changes nothing.
    ///
    /// # Errors
    /// See [`MoveReplicasError`].
    pub async fn move_replicas(self, request: Authorized<MoveReplicas>) -> Result<Vec<ReplicaMove>, MoveReplicasError> {
        let MoveReplicas { change, is_dry_run } = request.into_request();
        let command = self.command_for(change)?;
        let moves =
            rehearse(&self.node.member.metadata.state(), command.clone()).map_err(MoveReplicasError::Refused)?;
        if !is_dry_run {
            self.broker.reach(command).await.map_err(|error| match error {
                NotAgreed::Unavailable(reason) => MoveReplicasError::Metadata(reason),
                NotAgreed::Rejected(rejection) => MoveReplicasError::Refused(rejection),
            })?;
        }
        Ok(moves)
    }

    fn command_for(self, change: ReplicaChange) -> Result<Command, MoveReplicasError> {
        let server = |id: String| match BrokerId::new(&id) {
            Ok(broker) if self.node.member.metadata.state().brokers().get(&broker).is_some() => Ok(broker),
            _ => Err(MoveReplicasError::NoServer { id }),
        };
        Ok(match change {
            ReplicaChange::OfPartition { stream, partition, replicas } => {
                let (partition, _) =
                    self.broker.agreed_partition(&stream, partition).ok_or(MoveReplicasError::NotFound)?;
                let replicas = replicas.into_iter().map(server).collect::<Result<Vec<BrokerId>, _>>()?;
                let twice =
                    replicas.iter().enumerate().find(|(at, id)| replicas.iter().take(*at).any(|before| before == *id));
                if let Some((_, id)) = twice {
                    return Err(MoveReplicasError::NamedTwice { id: id.clone() });
                }
                Command::AssignReplicas(metadata::AssignReplicas { partition, replicas })
            }
            ReplicaChange::OfStream { stream, count } => {
                let agreed = self.broker.agreed(&stream).ok_or(MoveReplicasError::NoStream { stream })?;
                if agreed.is_internal && was_free(agreed.name.as_str()) {
                    // At a lower level the stream would become an ordinary one, and its feature would stop.
                    self.broker.check_level(REPAIRS_LEVEL).map_err(MoveReplicasError::Level)?;
                }
                if count < agreed.replica_count {
                    check_minimum(&agreed.overrides, count).map_err(MoveReplicasError::Minimum)?;
                }
                let name = agreed.name.clone();
                Command::SetReplicaCount(metadata::SetReplicaCount { name, count })
            }
            ReplicaChange::OfServer { id, drained } => {
                Command::DrainBroker(metadata::DrainBroker { id: server(id)?, drained })
            }
            ReplicaChange::OfAll => Command::RebalanceReplicas,
        })
    }
}

/// The moves that the command would cause at the moment.
fn rehearse(state: &ClusterState, command: Command) -> Result<Vec<ReplicaMove>, Rejection> {
    let events = state.clone().apply(LogIndex::new(u64::MAX), command)?;
    let staying = |partition: &Partition| partition.staying().cloned().collect::<Vec<_>>();
    let mut moves = Vec::new();
    for event in events {
        let ClusterEvent::PartitionsReassigned(reassigned) = event else { continue };
        let Some(before) = state.streams().get(reassigned.name.as_str()) else { continue };
        for (partition, after) in &reassigned.partitions {
            let from = before.partition(*partition).map(staying).unwrap_or_default();
            let to = staying(after);
            if from != to {
                moves.push(ReplicaMove { stream: before.name.clone(), partition: *partition, from, to });
            }
        }
    }
    Ok(moves)
}
