//! What the metadata says about each move: which copies are missing, and what the move waits for.

use std::collections::BTreeMap;
use std::fmt;

use liftbridge_metadata_raft::{
    BalancingHold, ClusterState, DiskSpeed, Move, MoveOrigin, MoveReason, MoveStage, Partition, PartitionName,
};
use liftbridge_types::BrokerId;

use crate::reports::ServerReport;

/// A move with the state of its partition.
#[derive(Clone, Debug)]
pub(super) struct AgreedMove {
    pub(super) job: Move,
    pub(super) leader: Option<BrokerId>,
    /// The new replicas that are not in sync yet.
    pub(super) receivers: Vec<BrokerId>,
    pub(super) wait: MoveWait,
}

impl AgreedMove {
    /// Names an offline replica as the cause, if the metadata shows none. Only the replica's own server knows of it.
    pub(super) fn note_offline_replica(&mut self, reports: &BTreeMap<BrokerId, ServerReport>) {
        let key = (self.job.partition.stream_id, self.job.partition.partition);
        let offline = self.leader.iter().chain(self.job.to.iter()).find_map(|id| {
            Some(MoveWait::Offline { server: id.clone(), reason: reports.get(id)?.offline.get(&key)?.clone() })
        });
        if let Some(offline) = offline.filter(|_| self.wait.ends_by_itself() && self.wait != MoveWait::Slot) {
            self.wait = offline;
        }
    }
}

/// What a move waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum MoveWait {
    Slot,
    Balancing(BalancingHold),
    Leader,
    LostRecords,
    ServerDown(BrokerId),
    FullDisk(BrokerId),
    SlowDisk(BrokerId),
    BrokenLink {
        leader: BrokerId,
        follower: BrokerId,
    },
    Offline {
        server: BrokerId,
        reason: String,
    },
    Copy(Vec<BrokerId>),
    PausedCopy(Vec<BrokerId>),
    /// A replica from before the move is out of sync, and must catch up first.
    CatchUp(BrokerId),
    Handover,
}

impl MoveWait {
    /// Whether the move goes on without a repair.
    pub(super) fn ends_by_itself(&self) -> bool {
        matches!(self, Self::Slot | Self::Copy(_) | Self::PausedCopy(_) | Self::CatchUp(_) | Self::Handover)
    }
}

impl fmt::Display for MoveWait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let listed = |ids: &[BrokerId]| ids.iter().map(BrokerId::as_str).collect::<Vec<_>>().join("` and `");
        match self {
            Self::Slot => write!(f, "a free slot on its servers"),
            Self::Balancing(hold) => write!(f, "automatic balancing to go on: {hold}"),
            Self::Leader => write!(f, "a leader of the partition"),
            Self::LostRecords => write!(f, "messages that a replica has lost"),
            Self::ServerDown(id) => write!(f, "`{id}`, which is down"),
            Self::FullDisk(id) => write!(f, "`{id}`, whose disk is full"),
            Self::SlowDisk(id) => write!(f, "`{id}`, whose disk is slow"),
            Self::BrokenLink { leader, follower } => {
                write!(f, "the link between `{leader}` and `{follower}`, which is broken")
            }
            Self::Offline { server, reason } => write!(f, "`{server}`, whose replica is offline: {reason}"),
            Self::Copy(ids) => write!(f, "the copy to `{}`", listed(ids)),
            Self::PausedCopy(ids) => write!(f, "the copy of the paused partition to `{}`", listed(ids)),
            Self::CatchUp(id) => write!(f, "`{id}`, whose replica is not in sync"),
            Self::Handover => write!(f, "the handover of the leadership"),
        }
    }
}

/// All moves, the running ones first.
pub(super) fn agreed_moves(state: &ClusterState) -> Vec<AgreedMove> {
    let mut moves = Vec::new();
    for job in state.moves().iter() {
        let stream = state.streams().get(job.partition.stream.as_str());
        let partition = stream.and_then(|stream| stream.partition(job.partition.partition));
        moves.extend(partition.map(|partition| with_state(state, job.clone(), partition)));
    }
    for stream in state.streams().iter() {
        for (id, partition) in stream.numbered_partitions() {
            if !partition.leaving.is_empty() && state.moves().get(stream.id, id).is_none() {
                let name = PartitionName { stream: stream.name.clone(), stream_id: stream.id, partition: id };
                moves.push(with_state(state, unrecorded_move(state, name, partition), partition));
            }
        }
    }
    moves.sort_by_key(|agreed| agreed.job.stage == MoveStage::Queued);
    moves
}

/// A move that began below the feature level of balancing. The metadata has only its effect on the partition.
fn unrecorded_move(state: &ClusterState, name: PartitionName, partition: &Partition) -> Move {
    let newest = partition.joined.iter().map(|(_, epoch)| *epoch).max();
    let is_new = |id: &BrokerId| {
        let joined = partition.joined.iter().find(|(of, _)| of == id).filter(|_| !partition.leaving.contains(id));
        joined.is_some_and(|(_, epoch)| Some(*epoch) == newest || !partition.isr.contains(id))
    };
    let is_drain = partition.leaving.iter().any(|id| state.brokers().get(id).is_some_and(|broker| broker.drained));
    Move {
        partition: name,
        from: partition.replicas.iter().filter(|id| !is_new(id)).cloned().collect(),
        to: partition.staying().cloned().collect(),
        reason: if is_drain { MoveReason::Drain } else { MoveReason::Requested },
        origin: MoveOrigin::Operator,
        stage: MoveStage::Running,
    }
}

fn with_state(state: &ClusterState, job: Move, partition: &Partition) -> AgreedMove {
    let receivers: Vec<BrokerId> = job.arriving().filter(|id| !partition.isr.contains(id)).cloned().collect();
    let wait = wait_of(state, &job, partition, &receivers);
    AgreedMove { job, leader: partition.leader.clone(), receivers, wait }
}

fn wait_of(state: &ClusterState, job: &Move, partition: &Partition, receivers: &[BrokerId]) -> MoveWait {
    if partition.loss.is_some() {
        return MoveWait::LostRecords;
    }
    let Some(leader) = &partition.leader else { return MoveWait::Leader };
    if state.brokers().get(leader).is_none_or(|broker| broker.fenced) {
        return MoveWait::ServerDown(leader.clone());
    }
    if let Some(trouble) = receivers.iter().find_map(|id| trouble_of(state, leader, id)) {
        return trouble;
    }
    let catch_up = |id: &BrokerId| trouble_of(state, leader, id).unwrap_or_else(|| MoveWait::CatchUp(id.clone()));
    if job.stage == MoveStage::Queued {
        let hold = if job.origin == MoveOrigin::Balancer { state.balancing_hold() } else { None };
        let awaited = state.replica_awaited_by(job).map(catch_up);
        return hold.map(MoveWait::Balancing).or(awaited).unwrap_or(MoveWait::Slot);
    }
    if !receivers.is_empty() {
        let receivers = receivers.to_vec();
        return if partition.paused { MoveWait::PausedCopy(receivers) } else { MoveWait::Copy(receivers) };
    }
    job.to.iter().find(|id| !partition.isr.contains(id)).map_or(MoveWait::Handover, catch_up)
}

/// What keeps the replicas on a server from getting in sync with `leader`.
fn trouble_of(state: &ClusterState, leader: &BrokerId, id: &BrokerId) -> Option<MoveWait> {
    match state.brokers().get(id).filter(|broker| !broker.fenced) {
        None => Some(MoveWait::ServerDown(id.clone())),
        Some(broker) if broker.disk.is_full => Some(MoveWait::FullDisk(id.clone())),
        Some(broker) if broker.disk.speed != DiskSpeed::Normal => Some(MoveWait::SlowDisk(id.clone())),
        Some(_) if !state.brokers().are_linked(leader, id) => {
            Some(MoveWait::BrokenLink { leader: leader.clone(), follower: id.clone() })
        }
        Some(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin::test_links::LinkedCluster;

    #[test]
    fn a_copy_behind_a_broken_link_names_the_link() {
        let mut cluster = LinkedCluster::new();
        let [leader, follower, other] = cluster.servers();
        cluster.break_link(&follower, &leader);
        assert_eq!(trouble_of(&cluster.state, &leader, &other), None);
        let wait = trouble_of(&cluster.state, &leader, &follower).unwrap();
        assert_eq!(wait, MoveWait::BrokenLink { leader, follower });
        assert!(!wait.ends_by_itself());
    }
}
