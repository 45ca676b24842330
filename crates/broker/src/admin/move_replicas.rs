//! Moves replicas to other servers. This file checks the request and reports the changes. The planner decides which
//! servers get a replica and which lose one.

use std::collections::BTreeMap;
use std::sync::Arc;

use liftbridge_auth::Authorized;
use liftbridge_boxed::boxed;
use liftbridge_metadata_raft as metadata;
use liftbridge_metadata_raft::{
    ClusterEvent, ClusterState, Command, DrainBroker, Goal, LogIndex, MOVES_MAX, Move, MoveOrigin, MoveReason,
    MoveStage, PartitionName, PartitionSizes, PlanOptions, REPAIRS_LEVEL, plan, postpone_moves_without_room,
    space_shortage,
};
use liftbridge_partition::{MetadataUnavailable, spawn_blocking};
use liftbridge_types::{BrokerId, PartitionId, StreamName};

use crate::broker::AdminCalls;
use crate::changes::check_minimum;
use crate::errors::MoveReplicasError;
use crate::requests::{MoveReplicas, ReplicaChange};
use crate::rules::DuePlan;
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
    /// Why it moves.
    pub reason: MoveReason,
    /// How much is copied to all new replicas together, if that is known.
    pub bytes: Option<u64>,
}

impl ReplicaMove {
    pub(super) fn without_size(one: &Move) -> Self {
        Self {
            stream: one.partition.stream.clone(),
            partition: one.partition.partition,
            from: one.from.to_vec(),
            to: one.to.to_vec(),
            reason: one.reason,
            bytes: None,
        }
    }

    /// A server that is in sync in `state` needs no copy.
    fn new(one: &Move, state: &ClusterState, sizes: &PartitionSizes) -> Self {
        let PartitionName { stream, stream_id, partition } = &one.partition;
        let agreed = state.streams().get(stream.as_str()).and_then(|stream| stream.partition(*partition));
        let bytes = match one.arriving().filter(|id| agreed.is_none_or(|it| !it.isr.contains(id))).count() as u64 {
            0 => Some(0),
            copies => sizes.get(*stream_id, *partition).map(|bytes| bytes.saturating_mul(copies)),
        };
        Self { bytes, ..Self::without_size(one) }
    }
}

impl AdminCalls<'_> {
    /// Moves replicas to other brokers. Returns the changes as soon as they are committed, without waiting for the
    /// move itself: an old replica leaves once the new ones have every record. A dry run changes nothing. Ending a
    /// drain returns the moves that it cancels.
    ///
    /// # Errors
    /// See [`MoveReplicasError`].
    #[boxed]
    pub async fn move_replicas(self, request: Authorized<MoveReplicas>) -> Result<Vec<ReplicaMove>, MoveReplicasError> {
        let MoveReplicas { change, is_dry_run } = request.into_request();
        let command = self.command_for(change)?;
        let sizes = match command {
            Command::AssignReplicas(_) if !is_dry_run => self.recent_partition_sizes().await,
            _ => Arc::new(self.partition_sizes().await),
        };
        let before = self.node.member.metadata.state().clone();
        let mut after = before.clone();
        let events = after.apply(LogIndex::new(u64::MAX), command.clone()).map_err(MoveReplicasError::Refused)?;
        self.check_majority(&command, &after)?;
        let mut moves = direct_moves(&command, &before, &after, &events);
        if matches!(command, Command::AssignReplicas(_) | Command::SetReplicaCount(_)) {
            check_space(&before, &sizes, &moves)?;
        }
        let goal = goal_of(&command).filter(|_| before.queues_moves());
        if !is_dry_run && goal != Some(Goal::Evenness) {
            self.broker.reach(command).await?;
        }
        if let Some(goal) = goal {
            let state = if is_dry_run { after } else { self.node.member.metadata.state().clone() };
            let is_rebalance = goal == Goal::Evenness;
            let due = DuePlan { goal, dead: self.node.balancing.healing.lock().dead() };
            let planned = self.plan_moves(state, due, PartitionSizes::clone(&sizes)).await?;
            if is_rebalance {
                check_space(&before, &sizes, &planned)?;
            }
            moves.extend(if is_dry_run { planned } else { self.queue_moves(planned).await? });
        }
        Ok(moves.iter().map(|one| ReplicaMove::new(one, &before, &sizes)).collect())
    }

    /// A drained server is about to be stopped, and the cluster must outlive that.
    fn check_majority(self, command: &Command, after: &ClusterState) -> Result<(), MoveReplicasError> {
        let Command::DrainBroker(DrainBroker { id, drained: true }) = command else { return Ok(()) };
        let is_concerned = after.queues_moves() && after.brokers().count() > 1 && after.brokers().is_serving(id);
        if is_concerned && !after.has_majority_without_drained(self.node.balancing.voters) {
            return Err(MoveReplicasError::NoMajorityLeft { id: id.clone() });
        }
        Ok(())
    }

    /// Plans as many moves as the queue has room for. A large cluster takes seconds, so this leaves the runtime.
    pub(crate) async fn plan_moves(
        self,
        state: ClusterState,
        due: DuePlan,
        sizes: PartitionSizes,
    ) -> Result<Vec<Move>, MoveReplicasError> {
        let balancing = &self.node.balancing;
        let options =
            PlanOptions { sizes, dead: due.dead, disk_percent_max: balancing.disk_percent_max, goal: due.goal };
        let turn = Arc::clone(&balancing.planning).lock_owned().await;
        let planning = spawn_blocking(move || {
            let mut moves = plan(&state, &options);
            // Only automatic balancing plans again.
            if matches!(options.goal, Goal::Safety | Goal::Automatic) {
                postpone_moves_without_room(&state, &options.sizes, &mut moves);
            }
            drop(turn);
            let urgent_count = moves.iter().take_while(|one| one.reason.is_urgent()).count();
            moves.truncate(MOVES_MAX.saturating_sub(state.moves().len()).max(urgent_count));
            moves
        });
        planning.await.map_err(|_| MoveReplicasError::Metadata(MetadataUnavailable::ShuttingDown))
    }

    /// Returns the moves that the metadata has taken. It leaves out those whose partitions have changed meanwhile.
    pub(crate) async fn queue_moves(self, mut moves: Vec<Move>) -> Result<Vec<Move>, MoveReplicasError> {
        for command in Command::queueing(moves.clone()) {
            self.broker.reach(command).await?;
        }
        let state = self.node.member.metadata.state();
        moves.retain(|one| destination(&state, &one.partition) == one.to);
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
            ReplicaChange::OfServer { id, drained } => Command::DrainBroker(DrainBroker { id: server(id)?, drained }),
            ReplicaChange::OfAll => Command::RebalanceReplicas,
        })
    }
}

fn check_space(state: &ClusterState, sizes: &PartitionSizes, moves: &[Move]) -> Result<(), MoveReplicasError> {
    space_shortage(state, sizes, moves).map_or(Ok(()), |shortage| Err(MoveReplicasError::NoSpace(shortage)))
}

/// The plan that follows a command.
fn goal_of(command: &Command) -> Option<Goal> {
    match command {
        Command::DrainBroker(DrainBroker { id, drained: true }) => Some(Goal::Drain(id.clone())),
        Command::RebalanceReplicas => Some(Goal::Evenness),
        _ => None,
    }
}

/// The moves that a command causes without a plan.
fn direct_moves(command: &Command, before: &ClusterState, after: &ClusterState, events: &[ClusterEvent]) -> Vec<Move> {
    let reason = match command {
        Command::DrainBroker(DrainBroker { drained: false, .. }) => {
            let is_cancelled =
                |one: &&Move| after.moves().get(one.partition.stream_id, one.partition.partition).is_none();
            return before.moves().iter().filter(is_cancelled).cloned().collect();
        }
        Command::DrainBroker(_) => MoveReason::Drain,
        Command::SetReplicaCount(_) => MoveReason::ReplicaCount,
        Command::AssignReplicas(_) => MoveReason::Requested,
        _ => MoveReason::Evenness,
    };
    let is_new = |one: &&Move| before.moves().get(one.partition.stream_id, one.partition.partition) != Some(one);
    let mut changed = Vec::from_iter(after.moves().iter().filter(is_new).map(|one| one.partition.clone()));
    for event in events {
        let ClusterEvent::PartitionsReassigned(reassigned) = event else { continue };
        let Some(stream) = before.streams().get(reassigned.name.as_str()) else { continue };
        changed.extend(reassigned.partitions.iter().map(|(number, _)| stream.name_of(*number)));
    }
    let in_order = BTreeMap::from_iter(changed.into_iter().map(|name| ((name.stream.clone(), name.partition), name)));
    let moves = in_order.into_values().filter_map(|partition| {
        let to = destination(after, &partition);
        let from = staying(before, &partition);
        let has_changed = to != destination(before, &partition);
        has_changed.then_some(Move {
            partition,
            from,
            to,
            reason,
            stage: MoveStage::Queued,
            origin: MoveOrigin::Operator,
        })
    });
    moves.collect()
}

fn staying(state: &ClusterState, name: &PartitionName) -> Arc<[BrokerId]> {
    let partition = state.streams().get(name.stream.as_str()).and_then(|stream| stream.partition(name.partition));
    partition.into_iter().flat_map(|partition| partition.staying()).cloned().collect()
}

/// The replicas of a partition once its move is complete.
fn destination(state: &ClusterState, name: &PartitionName) -> Arc<[BrokerId]> {
    state.moves().get(name.stream_id, name.partition).map_or_else(|| staying(state, name), |one| Arc::clone(&one.to))
}
