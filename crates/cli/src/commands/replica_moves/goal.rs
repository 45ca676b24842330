//! What a command wants to reach by its moves, and whether a partition has reached it.

use std::collections::BTreeSet;

use liftbridge_client::{PartitionInfo, ReplicaChange, ReplicaMove};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Goal {
    /// The partition is on the servers that the user has named.
    Assignment(ReplicaMove),
    /// The server keeps no partition, and has given up its vote.
    Drain { server: String },
    /// Nothing has to move for it.
    Undrain,
    /// The moves are done, and the leaderships have followed them.
    Balance,
    /// The moves are done, also those of other commands and of automatic balancing.
    AllMoves,
}

/// The state of a partition after its move has ended.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Arrival<'a> {
    Complete,
    /// This new replica is not in sync yet. A dead replica is dropped before its successor has caught up.
    Behind {
        server: &'a str,
    },
    Missed,
}

impl Goal {
    pub(super) fn of(change: &ReplicaChange) -> Self {
        match change.clone() {
            ReplicaChange::Partition { stream, partition, servers } => {
                Self::Assignment(ReplicaMove { stream, partition, from: servers.clone(), to: servers })
            }
            ReplicaChange::ReplicationFactor { .. } => Self::AllMoves,
            ReplicaChange::Drain { server } => Self::Drain { server },
            ReplicaChange::Undrain { .. } => Self::Undrain,
            ReplicaChange::Rebalance => Self::Balance,
        }
    }

    /// Whether the goal depends on this move, even if an earlier command has started it.
    pub(super) fn depends_on(&self, moved: &ReplicaMove) -> bool {
        match self {
            Self::Assignment(own) => own.stream == moved.stream && own.partition == moved.partition,
            Self::Drain { server } => moved.from.contains(server) && !moved.to.contains(server),
            Self::Undrain => false,
            Self::Balance | Self::AllMoves => true,
        }
    }

    pub(super) fn arrival<'a>(&self, moved: &ReplicaMove, now: &'a PartitionInfo) -> Arrival<'a> {
        let is_on = |servers: &[String]| BTreeSet::from_iter(servers) == BTreeSet::from_iter(&now.replicas);
        let is_missed = match self {
            Self::Assignment(own) => !is_on(&own.to),
            Self::Drain { server } => now.replicas.contains(server),
            // Automatic balancing may have taken the partition further, which is no failure.
            Self::Undrain | Self::Balance | Self::AllMoves => is_on(&moved.from) && !is_on(&moved.to),
        };
        let behind = now.replicas.iter().find(|server| !moved.from.contains(server) && !now.isr.contains(server));
        match behind {
            _ if is_missed => Arrival::Missed,
            Some(server) if !now.paused => Arrival::Behind { server },
            _ => Arrival::Complete,
        }
    }
}

#[cfg(test)]
mod tests {
    use liftbridge_client::{EventTimes, Offset, PartitionId};

    use super::*;

    fn servers(letters: &str) -> Vec<String> {
        letters.chars().map(String::from).collect()
    }

    fn from_a_to_c() -> ReplicaMove {
        let partition = PartitionId::new(0).unwrap();
        ReplicaMove { stream: "orders".to_owned(), partition, from: servers("ab"), to: servers("cb") }
    }

    #[track_caller]
    fn check(goal: &Goal, replicas: &str, in_sync: &str, expected: &Arrival<'_>) {
        let now = PartitionInfo {
            id: from_a_to_c().partition,
            leader: None,
            replicas: servers(replicas),
            isr: servers(in_sync),
            high_watermark: Offset::new(0),
            log_end: Offset::new(0),
            paused: false,
            readonly: false,
            messages_received: EventTimes::default(),
            pause_changes: EventTimes::default(),
            readonly_changes: EventTimes::default(),
        };
        assert_eq!(&goal.arrival(&from_a_to_c(), &now), expected);
    }

    #[test]
    fn a_move_is_complete_when_its_new_replicas_are_in_sync() {
        for goal in [Goal::Balance, Goal::Drain { server: "a".to_owned() }, Goal::Assignment(from_a_to_c())] {
            check(&goal, "bc", "b", &Arrival::Behind { server: "c" });
            check(&goal, "bc", "c", &Arrival::Complete);
            check(&goal, "ba", "ab", &Arrival::Missed);
        }
    }

    #[test]
    fn only_an_assignment_insists_on_its_servers() {
        check(&Goal::Balance, "db", "db", &Arrival::Complete);
        check(&Goal::Drain { server: "a".to_owned() }, "db", "db", &Arrival::Complete);
        check(&Goal::Assignment(from_a_to_c()), "db", "db", &Arrival::Missed);
    }
}
