//! The life of a move: it is queued, starts when its servers have room, and is completed or cancelled.
//!
//! Example: a partition moves from `a b c` to `a b d`. At the start its replicas become `a b d c`, and `c` is leaving.
//! The move is complete when `d` is in sync and `c` has left. If it is cancelled before, `d` leaves instead.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZero;

use liftbridge_types::BrokerId;

use crate::cluster_event::ClusterEvent;
use crate::cluster_state::ClusterState;
use crate::command::{Command, MoveSelection, NETWORK_LEVEL, PartitionName, SetBalancing};
use crate::failover::ReplicaRoles;
use crate::log_index::LogIndex;
use crate::state::{Brokers, MOVES_MAX, Move, MoveOrigin, MoveReason, MoveStage, Partition};

/// Whether a queued move may be able to start after this command, even if no moving partition has changed.
pub(crate) fn can_start_moves(command: &Command) -> bool {
    matches!(
        command,
        Command::QueueMoves(_)
            | Command::CancelMoves(_)
            | Command::SetBalancing(_)
            | Command::AssignReplicas(_)
            | Command::SetReplicaCount(_)
            | Command::DeleteStream(_)
            | Command::Link(_)
            | Command::RegisterBroker(_)
            | Command::FenceBroker(_)
            | Command::UnfenceBroker(_)
            | Command::DrainBroker(_)
            | Command::RemoveBroker(_)
            | Command::SetMaintenance(_)
            | Command::SetDisk(_)
    )
}

impl ClusterState {
    /// Queues those moves of a plan that still fit the state.
    pub(crate) fn queue_moves(&mut self, index: LogIndex, moves: Vec<Move>) -> Vec<ClusterEvent> {
        let may_balance = self.balancing_hold().is_none();
        let mut events = Vec::new();
        for one in moves {
            let is_automatic = one.origin == MoveOrigin::Balancer;
            let is_for_evenness = one.reason == MoveReason::Evenness;
            let is_taken = self.placement.pinned.contains(&one.partition.key())
                || self.moves().get(one.partition.stream_id, one.partition.partition).is_some();
            if !self.still_fits(&one) || is_automatic && (!may_balance || is_for_evenness && is_taken) {
                continue;
            }
            if is_for_evenness {
                self.placement.pinned.remove(&one.partition.key());
            }
            events.extend(self.queue_move(index, one));
        }
        events
    }

    /// A plan is made outside the log, so other commands may have come between.
    fn still_fits(&self, one: &Move) -> bool {
        let Ok(partition) = self.partition(&one.partition) else { return false };
        let wanted = self.streams.get(one.partition.stream.as_str()).map_or(0, |stream| stream.replica_count as usize);
        let takes_it = |id| self.brokers.get(id).is_some_and(|broker| !broker.drained && !broker.disk.is_full);
        partition.staying().eq(&*one.from)
            && (one.from.len().max(1)..=wanted).contains(&one.to.len())
            && BTreeSet::from_iter(&*one.to).len() == one.to.len()
            && one.arriving().all(takes_it)
            && (self.moves().len() < MOVES_MAX || one.reason.is_urgent())
    }

    /// Queues a move in the place of the partition's earlier one. It starts at once if it copies nothing, or if the
    /// earlier one is running.
    pub(super) fn queue_move(&mut self, index: LogIndex, one: Move) -> Vec<ClusterEvent> {
        match self.placement.moves.remove(one.partition.key()) {
            Some(earlier) if earlier.stage == MoveStage::Running => {
                self.start_move(index, Move { from: earlier.from, ..one })
            }
            _ if one.arriving().next().is_none() => self.start_move(index, one),
            _ => {
                self.placement.moves.insert(Move { stage: MoveStage::Queued, ..one });
                Vec::new()
            }
        }
    }

    pub(super) fn start_move(&mut self, index: LogIndex, one: Move) -> Vec<ClusterEvent> {
        self.placement.moves.remove(one.partition.key());
        let events = self.place_on(index, &one.partition, &one.to);
        if self.partition(&one.partition).is_ok_and(|partition| !is_complete(&one, partition)) {
            self.placement.moves.insert(Move { stage: MoveStage::Running, ..one });
        }
        events
    }

    /// Gives a partition these replicas. Others that have every record stay until these have them too.
    pub(super) fn place_on(
        &mut self,
        index: LogIndex,
        name: &PartitionName,
        replicas: &[BrokerId],
    ) -> Vec<ClusterEvent> {
        let Ok(partition) = self.partition(name) else { return Vec::new() };
        let roles = ReplicaRoles::of(partition).kept_by(replicas);
        if roles == ReplicaRoles::of(partition) {
            return Vec::new();
        }
        self.seat_one(index, name, roles).unwrap_or_default()
    }

    /// Forgets the moves that these events have completed. Returns whether any partition with a move has changed.
    pub(crate) fn end_complete_moves(&mut self, events: &[ClusterEvent]) -> bool {
        let mut has_any_changed = false;
        for event in events {
            let ClusterEvent::PartitionsReassigned(reassigned) = event else { continue };
            for (number, _) in &reassigned.partitions {
                let Some(one) = self.moves().get(reassigned.stream, *number) else { continue };
                has_any_changed = true;
                if one.stage == MoveStage::Running
                    && self.partition(&one.partition).is_ok_and(|it| is_complete(one, it))
                {
                    let key = one.partition.key();
                    self.placement.moves.remove(key);
                }
            }
        }
        has_any_changed
    }

    /// Starts the queued moves whose servers have room, the most important ones first.
    pub(crate) fn start_queued_moves(&mut self, index: LogIndex) -> Vec<ClusterEvent> {
        let mut queued = Vec::from_iter(self.moves().iter().filter(|one| one.stage == MoveStage::Queued));
        if queued.is_empty() {
            return Vec::new();
        }
        let may_balance = self.balancing_hold().is_none();
        queued.retain(|one| may_balance || one.origin == MoveOrigin::Operator);
        queued.sort_by_key(|one| one.reason);
        let mut copies = Copies::new(self);
        self.moves().running().for_each(|one| copies.count(one));
        let starting = Vec::from_iter(queued.into_iter().filter(|one| copies.admit(one)).cloned());
        starting.into_iter().flat_map(|one| self.start_move(index, one)).collect()
    }

    /// The replica that must be in sync before this queued move starts. The start would delete a departing replica
    /// that only lacks the seconds of a restart, and the move could not end without a staying one.
    pub fn replica_awaited_by<'a>(&self, one: &'a Move) -> Option<&'a BrokerId> {
        let partition = self.partition(&one.partition).ok().filter(|_| one.reason.can_wait())?;
        let can_catch_up = |id| self.brokers.get(id).is_some_and(|it| it.fenced || it.disk.takes_replicas());
        one.from.iter().find(|id| !partition.isr.contains(id) && can_catch_up(*id))
    }

    pub(crate) fn cancel_moves(&mut self, index: LogIndex, selection: &MoveSelection) -> Vec<ClusterEvent> {
        let cancelled = self.placement.moves.take(|one| selection.has(one));
        if cancelled.is_empty() {
            return Vec::new();
        }
        if !matches!(selection, MoveSelection::ToBroker(_) | MoveSelection::QueuedAutomatic) {
            self.placement.cancelled_at = index;
        }
        // The controller plans a replica that is missing now. Only it knows the sizes, and so where one would fit.
        self.turn_back(index, cancelled)
    }

    /// Gives the partitions of moves that were taken from the list their old replicas again.
    pub(super) fn turn_back(&mut self, index: LogIndex, moves: Vec<Move>) -> Vec<ClusterEvent> {
        let mut events = Vec::new();
        for one in moves.iter().filter(|one| one.stage == MoveStage::Running) {
            let Ok(partition) = self.partition(&one.partition) else { continue };
            let mut replicas = way_back(one, partition, &self.brokers);
            // Earlier releases do not do this, and all servers must agree.
            if self.feature_level >= NETWORK_LEVEL {
                keep_whole_leavers(&mut replicas, one.to.len(), partition);
            }
            events.extend(self.place_on(index, &one.partition, &replicas));
        }
        events
    }

    pub(crate) fn set_balancing(&mut self, index: LogIndex, command: SetBalancing) -> Vec<ClusterEvent> {
        let balancing = &mut self.placement.balancing;
        balancing.is_on = command.is_on.unwrap_or(balancing.is_on);
        balancing.bytes_per_second = command.bytes_per_second.map_or(balancing.bytes_per_second, NonZero::new);
        balancing.moves_per_server = command.moves_per_server.unwrap_or(balancing.moves_per_server);
        if balancing.is_on { Vec::new() } else { self.cancel_moves(index, &MoveSelection::QueuedAutomatic) }
    }

    /// Keeps automatic balancing and a move that is under way from undoing an operator's choice of the leader.
    pub(super) fn pin_leader(&mut self, name: &PartitionName, leader: &BrokerId) {
        if !self.queues_moves() {
            return;
        }
        self.placement.pinned.insert(name.key());
        if let Some(mut one) = self.placement.moves.remove(name.key()) {
            for replicas in [&mut one.from, &mut one.to] {
                std::sync::Arc::make_mut(replicas).sort_by_key(|id| id != leader);
            }
            self.placement.moves.insert(one);
        }
    }
}

fn is_complete(one: &Move, partition: &Partition) -> bool {
    partition.leaving.is_empty() && one.arriving().all(|id| partition.isr.contains(id))
}

/// The replicas of a partition whose move is cancelled. A new replica that has every record takes the place of an old
/// one that lacks some, so that cancelling never trades a whole copy for a broken one.
fn way_back(one: &Move, partition: &Partition, brokers: &Brokers) -> Vec<BrokerId> {
    let is_whole = |id: &BrokerId| partition.isr.contains(id) || partition.eligible.contains(id);
    let mut arrived = one.arriving().filter(|id| is_whole(id));
    let mut replicas = Vec::new();
    for id in &*one.from {
        let stays = is_whole(id) || one.to.contains(id);
        let instead = if stays { None } else { arrived.next() };
        replicas.extend(instead.or(brokers.get(id).and(Some(id))).cloned());
    }
    let missing = one.to.len().saturating_sub(replicas.len());
    replicas.extend(arrived.take(missing).cloned());
    if replicas.len() > one.to.len() {
        // The stream has fewer replicas by now.
        replicas.sort_by_key(|id| (partition.leader.as_ref() != Some(id), !is_whole(id)));
        replicas.truncate(one.to.len());
    }
    if replicas.is_empty() { one.to.to_vec() } else { replicas }
}

/// A replica can have been leaving before a move began. If it has every record, it stays in the place of one that the
/// cancelled move would have added. Otherwise the partition would drop a whole copy, and then make a new one.
fn keep_whole_leavers(replicas: &mut Vec<BrokerId>, wanted_count: usize, partition: &Partition) {
    for id in partition.leaving.iter() {
        let is_whole = partition.isr.contains(id) || partition.eligible.contains(id);
        if is_whole && replicas.len() < wanted_count && !replicas.contains(id) {
            replicas.push(id.clone());
        }
    }
}

/// One of the counts that `moves_per_server` limits.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Direction<'a> {
    From(&'a BrokerId),
    To(&'a BrokerId),
}

#[derive(Default)]
struct CopyCount {
    all: u32,
    urgent: u32,
}

/// How many partitions each broker sends and receives.
struct Copies<'a> {
    state: &'a ClusterState,
    counts: BTreeMap<Direction<'a>, CopyCount>,
}

impl<'a> Copies<'a> {
    fn new(state: &'a ClusterState) -> Self {
        Self { state, counts: BTreeMap::new() }
    }

    /// Counts the copies of a move. One that only waits, for a server or for a handover, holds up no other.
    fn count(&mut self, one: &'a Move) {
        let state = self.state;
        let Ok(partition @ Partition { leader: Some(leader), .. }) = state.partition(&one.partition) else { return };
        for id in one.arriving().filter(|id| !partition.isr.contains(id) && state.brokers.is_serving(id)) {
            for direction in [Direction::From(leader), Direction::To(id)] {
                let count = self.counts.entry(direction).or_default();
                count.all += 1;
                count.urgent += u32::from(one.reason.is_urgent());
            }
        }
    }

    /// Counts a queued move if it can start. An urgent one waits only for other urgent ones, because the others can
    /// take hours.
    fn admit(&mut self, one: &'a Move) -> bool {
        let state = self.state;
        let has_room = |direction| {
            let count =
                self.counts.get(&direction).map_or(0, |it| if one.reason.is_urgent() { it.urgent } else { it.all });
            count < state.balancing().moves_per_server.get()
        };
        let can_send = |partition: &'a Partition| {
            state.replica_awaited_by(one).is_none()
                && partition.loss.is_none()
                && partition.leader.as_ref().is_some_and(|id| has_room(Direction::From(id)))
        };
        let can_receive =
            |id| state.brokers.get(id).is_some_and(|broker| !broker.fenced && broker.disk.takes_replicas());
        let can_start = one.arriving().all(|id| has_room(Direction::To(id)) && can_receive(id))
            && state.partition(&one.partition).is_ok_and(can_send);
        if can_start {
            self.count(one);
        }
        can_start
    }
}

#[cfg(test)]
mod tests;
