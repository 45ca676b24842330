//! Gives partitions the number of replicas that their stream should have. These functions run while a command is
//! applied.

use std::sync::Arc;

use liftbridge_types::{BrokerId, PartitionId};

use super::servers::{ServerNumber, Servers};
use crate::cluster_state::ClusterState;
use crate::state::{Brokers, Move, MoveOrigin, MoveReason, MoveStage, Partition, Stream};

/// The place of one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Placement {
    /// Its replicas, with the preferred leader first.
    pub(crate) replicas: Arc<[BrokerId]>,
}

/// Places new partitions. Each placement counts for the next.
///
/// The preferred leader is the replica that leads the fewest partitions of this stream, then one that sends
/// heartbeats, then the one that leads the fewest of all streams. A broker without heartbeats can be preferred too: it
/// leads when it is back. One with a full disk cannot.
///
/// Returns an empty list if there are fewer brokers than replicas, or if no replicas are wanted.
pub(crate) fn place(brokers: &Brokers, replica_count: usize, partitions: u32) -> Vec<Placement> {
    let mut servers = Servers::new(brokers);
    if replica_count == 0 || replica_count > servers.all().len() {
        return Vec::new();
    }
    let mut placements: Vec<Placement> = Vec::new();
    for _ in 0..partitions {
        let mut chosen = Vec::with_capacity(replica_count);
        while chosen.len() < replica_count
            && let Some(next) = servers.choose(servers.all(), &chosen, &[])
        {
            chosen.push(next);
        }
        chosen.sort_by_key(|number| {
            let server = &servers[*number];
            (server.disk.is_full, server.in_stream.led, server.is_absent(), server.load.led)
        });
        for (position, number) in chosen.iter().enumerate() {
            servers[*number].change(|load| &mut load.hosted, 1);
            servers[*number].change(|load| &mut load.led, i32::from(position == 0));
        }
        let placement = Placement { replicas: servers.ids(&chosen).collect() };
        // On a single server all partitions share one list.
        placements.push(placements.last().filter(|last| **last == placement).cloned().unwrap_or(placement));
    }
    placements
}

impl ClusterState {
    /// Whether a partition has too few replicas although a server could take one.
    pub fn can_add_replicas(&self) -> bool {
        !missing_replicas(self, |_| true).is_empty()
    }
}

/// The moves that add the missing replicas of the chosen streams, as far as there are servers for them.
pub(crate) fn missing_replicas(state: &ClusterState, is_chosen: impl Fn(&Stream) -> bool) -> Vec<Move> {
    let mut servers = Servers::new(&state.brokers);
    let takers = Vec::from_iter(servers.takers());
    let mut moves = Vec::new();
    for stream in state.streams.iter().filter(|stream| is_chosen(stream)) {
        let wanted = stream.replica_count as usize;
        let lacks_some = |partition: &Partition| partition.replicas.len() < wanted + partition.leaving.len();
        let lacking = Vec::from_iter(stream.numbered_partitions().filter(|(_, partition)| lacks_some(partition)));
        if lacking.is_empty() {
            continue;
        }
        let targets = Vec::from_iter(lacking.iter().map(|(number, _)| target(state, &servers, stream, *number)));
        servers.turn_to(targets.iter().map(Vec::as_slice));
        for ((number, partition), mut replicas) in lacking.into_iter().zip(targets) {
            let count_before = replicas.len();
            let leaving = servers.numbers(&*partition.leaving);
            while replicas.len() < wanted
                && let Some(next) = servers.choose(takers.iter().copied(), &replicas, &leaving)
            {
                add(&mut servers, &mut replicas, next);
            }
            if replicas.len() > count_before {
                moves.push(resizing(stream, number, partition, servers.ids(&replicas).collect()));
            }
        }
    }
    moves
}

/// The new replica becomes the preferred leader if that makes the stream more even. Example: one server has created a
/// stream and two more join. In the end each is the preferred leader of a third.
fn add(servers: &mut Servers, replicas: &mut Vec<ServerNumber>, added: ServerNumber) {
    servers[added].change(|load| &mut load.hosted, 1);
    match replicas.first() {
        Some(&first) if servers[first].in_stream.led > servers[added].in_stream.led + 1 => {
            servers[first].change(|load| &mut load.led, -1);
            servers[added].change(|load| &mut load.led, 1);
            replicas.insert(0, added);
        }
        _ => replicas.push(added),
    }
}

/// The moves that take the surplus replicas of a stream away. Those on absent servers go first, then those that share
/// a rack, then those that lack records. The leader stays if it can.
pub(crate) fn surplus_replicas(state: &ClusterState, stream: &Stream) -> Vec<Move> {
    let mut servers = Servers::new(&state.brokers);
    let wanted = stream.replica_count as usize;
    let mut moves = Vec::new();
    for (number, partition) in stream.numbered_partitions() {
        let mut replicas = target(state, &servers, stream, number);
        let count_before = replicas.len();
        while replicas.len() > wanted {
            let dispensable = |number: &ServerNumber| {
                let server = &servers[*number];
                let lacks_records = !partition.isr.contains(&server.id);
                let follows = partition.leader.as_ref() != Some(&server.id);
                (server.is_absent(), servers.neighbours(*number, &replicas), lacks_records, follows, server.load.hosted)
            };
            let Some(dropped) = replicas.iter().copied().max_by_key(dispensable) else { break };
            replicas.retain(|number| *number != dropped);
            servers[dropped].change(|load| &mut load.hosted, -1);
        }
        if replicas.len() < count_before {
            moves.push(resizing(stream, number, partition, servers.ids(&replicas).collect()));
        }
    }
    moves
}

/// The replicas that a partition has once its move is complete.
pub(super) fn target(
    state: &ClusterState,
    servers: &Servers,
    stream: &Stream,
    number: PartitionId,
) -> Vec<ServerNumber> {
    match state.moves().get(stream.id, number) {
        Some(one) => servers.numbers(&*one.to),
        None => servers.numbers(stream.partition(number).into_iter().flat_map(Partition::staying)),
    }
}

fn resizing(stream: &Stream, number: PartitionId, partition: &Partition, to: Arc<[BrokerId]>) -> Move {
    Move {
        partition: stream.name_of(number),
        from: partition.staying().cloned().collect(),
        to,
        reason: MoveReason::ReplicaCount,
        stage: MoveStage::Queued,
        origin: MoveOrigin::Operator,
    }
}

/// Chooses the successors of a removed broker. Each choice counts for the next.
pub(crate) struct Replacements(Servers);

impl Replacements {
    pub(crate) fn new(brokers: &Brokers) -> Self {
        Self(Servers::new(brokers))
    }

    /// The broker that takes the place of `gone`. It can be one that was about to leave the partition.
    pub(crate) fn next(&mut self, partition: &Partition, gone: &BrokerId) -> Option<BrokerId> {
        let servers = &mut self.0;
        let others = servers.numbers(partition.staying().filter(|id| *id != gone));
        let chosen = servers.choose(servers.takers(), &others, &servers.numbers(&*partition.leaving))?;
        servers[chosen].load.hosted += 1;
        Some(servers[chosen].id.clone())
    }
}

#[cfg(test)]
mod tests;
