//! Heals and balances the cluster without an operator. `rules/healing` says when, the planner of the metadata says
//! what, and this file commits, logs and audits it. Only the controller acts.

use std::collections::BTreeSet;
use std::sync::Weak;
use std::time::Duration;

use liftbridge_auth::Authorized;
use liftbridge_metadata_raft::{ClusterState, Command, Goal, Move, MoveOrigin, MoveSelection, Part};
use liftbridge_types::BrokerId;
use tokio::time::Instant;

use crate::access_follower::Decision;
use crate::admin::UpgradeState;
use crate::broker::Broker;
use crate::errors::MoveReplicasError;
use crate::node::Node;
use crate::rules::DuePlan;

const LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// How many moves of one decision the log and the audit log name.
const NAMED_MAX: usize = 20;

/// What the metadata changes by itself, and an operator should find in the audit log.
#[derive(Default)]
struct Roles {
    /// The servers that moves give a replica.
    targets: BTreeSet<BrokerId>,
    voters: BTreeSet<BrokerId>,
}

impl Roles {
    fn in_state(state: &ClusterState) -> Self {
        Self {
            targets: state.moves().iter().flat_map(Move::arriving).cloned().collect(),
            voters: state.nodes().iter().filter(|(_, it)| it.voter).map(|(_, it)| it.broker.clone()).collect(),
        }
    }
}

/// Runs until the node is gone or stops.
pub(crate) async fn keep_balanced(node: Weak<Node>) {
    let Some(mut raft_status) = node.upgrade().map(|node| node.member.raft_status.clone()) else { return };
    let began = Instant::now();
    let mut before = Roles::default();
    while raft_status.wait_for(|status| !status.alone).await.is_ok() {
        tokio::time::sleep(LOOK_INTERVAL).await;
        let Some(node) = node.upgrade().filter(|node| node.member.sends_heartbeats()) else { return };
        let roles = {
            let state = node.member.metadata.state();
            node.balancing.healing.lock().observe(began.elapsed(), &state);
            Roles::in_state(&state)
        };
        let is_controller = raft_status.borrow().part == Part::Controller;
        if is_controller {
            report_changed_roles(&node, &before, &roles);
            if let Err(error) = act(&Broker::of(node), &roles).await {
                tracing::warn!(%error, "automatic balancing could not commit a decision, and tries again later");
            }
        }
        before = roles;
    }
}

async fn act(broker: &Broker, roles: &Roles) -> Result<(), MoveReplicasError> {
    let node = &broker.node;
    // This happens even if automatic balancing is off, or such a move would never end.
    for id in &roles.targets {
        if node.balancing.healing.lock().has_given_up_on(id) {
            broker.reach(Command::CancelMoves(MoveSelection::ToBroker(id.clone()))).await?;
            report_ended_moves(node, id, "is down, or its disk is slow or full");
            node.balancing.healing.lock().plan_again();
        }
    }
    if !node.member.metadata.state().queues_moves() {
        return Ok(());
    }
    let Some(due) = node.balancing.healing.lock().take_due_plan() else { return Ok(()) };
    if due.goal == Goal::MissingReplicas {
        return add_missing_replicas(broker).await;
    }
    // Two releases can have the same feature level, so only the servers themselves can tell.
    if broker.admin().describe_servers(&Authorized::internal(())).await.state() != UpgradeState::Finalized {
        wait_for_upgrade(broker).await?;
        return add_missing_replicas(broker).await;
    }
    carry_out(broker, due).await
}

async fn add_missing_replicas(broker: &Broker) -> Result<(), MoveReplicasError> {
    if !broker.node.member.metadata.state().can_add_replicas() {
        return Ok(());
    }
    carry_out(broker, DuePlan { goal: Goal::MissingReplicas, dead: BTreeSet::new() }).await
}

async fn wait_for_upgrade(broker: &Broker) -> Result<(), MoveReplicasError> {
    let selection = MoveSelection::QueuedAutomatic;
    tracing::info!("automatic balancing waits for the end of the upgrade");
    if broker.node.member.metadata.state().moves().iter().any(|one| selection.has(one)) {
        broker.reach(Command::CancelMoves(selection)).await?;
        let outcome = "the queued automatic moves are dropped";
        report(&broker.node, Decision { call: "CancelMoves", reason: "an upgrade is under way", outcome });
    }
    Ok(())
}

async fn carry_out(broker: &Broker, due: DuePlan) -> Result<(), MoveReplicasError> {
    let sizes = broker.admin().partition_sizes().await;
    let state = broker.node.member.metadata.state().clone();
    let mut moves = broker.admin().plan_moves(state, due, sizes).await?;
    // The number of replicas is an operator's order, so nothing holds the moves that restore it.
    moves.iter_mut().filter(|one| one.can_be_cancelled()).for_each(|one| one.origin = MoveOrigin::Balancer);
    for same_reason in moves.chunk_by(|one, next| one.reason == next.reason) {
        let queued = broker.admin().queue_moves(same_reason.to_vec()).await?;
        let Some(first) = queued.first() else { continue };
        let named = queued.iter().take(NAMED_MAX).map(|Move { partition, from, to, .. }| {
            format!("{}/{} from {} to {}", partition.stream, partition.partition, listed(&**from), listed(&**to))
        });
        let outcome = format!("{} moves, beginning with {}", queued.len(), Vec::from_iter(named).join("; "));
        report(&broker.node, Decision { call: "Balance", reason: first.reason.name(), outcome: &outcome });
    }
    Ok(())
}

fn report_changed_roles(node: &Node, before: &Roles, now: &Roles) {
    let broker_of = |id| node.member.metadata.state().brokers().get(id).cloned();
    for id in before.targets.difference(&now.targets).filter(|id| broker_of(id).is_some_and(|it| it.disk.is_full)) {
        report_ended_moves(node, id, "has a full disk");
    }
    for id in before.voters.difference(&now.voters) {
        let reason = match broker_of(id) {
            None => continue,
            Some(broker) if broker.drained => "drain",
            Some(broker) if broker.fenced => "dead-server",
            Some(_) => "racks, or the number of voters",
        };
        let outcome = format!("`{id}` has no vote any more; the voters are {}", listed(&now.voters));
        report(node, Decision { call: "MoveVote", reason, outcome: &outcome });
    }
}

fn report_ended_moves(node: &Node, id: &BrokerId, trouble: &str) {
    let outcome = "the moves to it have ended, and the old replicas stay";
    report(node, Decision { call: "CancelMoves", reason: &format!("server `{id}` {trouble}"), outcome });
}

fn report(node: &Node, decision: Decision<'_>) {
    tracing::info!(decision = decision.call, reason = decision.reason, "balancing: {}", decision.outcome);
    if let Some(gate) = node.access.follower() {
        gate.record_decision(decision);
    }
}

fn listed<'a>(ids: impl IntoIterator<Item = &'a BrokerId>) -> String {
    Vec::from_iter(ids.into_iter().map(BrokerId::as_str)).join(",")
}
