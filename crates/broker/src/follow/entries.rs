//! Packs changes of many partitions into few entries of the metadata log.

use liftbridge_metadata_raft::{BALANCING_LEVEL, Command, MoveLeader, OPERATIONS_LEVEL, PartitionChange};
use liftbridge_types::BrokerId;

/// The most bytes of changes in one entry. The metadata refuses a command of more than 128 KiB.
const ENTRY_BYTES_MAX: usize = 120 * 1024;
/// The most bytes of an encoded change, without its stream's name and its brokers.
const CHANGE_BYTES_MAX: usize = 64;
/// The most bytes of a broker in a change, without its id.
const BROKER_BYTES_MAX: usize = 20;

/// One entry of the metadata log.
#[derive(Debug)]
pub(super) struct Entry {
    pub(super) command: Command,
    /// How many of the changes it has.
    pub(super) change_count: usize,
}

/// The entries for these changes, in their order, that a cluster at this feature level understands.
pub(super) fn of_changes(changes: Vec<PartitionChange>, level: u32) -> Vec<Entry> {
    if level >= BALANCING_LEVEL {
        let entry = |batch: Vec<_>| Entry { change_count: batch.len(), command: Command::ChangePartitions(batch) };
        return batches(changes, bytes_of_change).into_iter().map(entry).collect();
    }
    let commands = changes.into_iter().map(|change| match change {
        PartitionChange::InSync(change) => Command::ChangeInSync(change),
        PartitionChange::Leader(change) => Command::MoveLeader(change),
        PartitionChange::GiveWay(change) => Command::GiveWay(change),
    });
    commands.map(|command| Entry { command, change_count: 1 }).collect()
}

/// The commands for moves of leaders alone, which older clusters take in batches too.
pub(super) fn of_moves(moves: Vec<MoveLeader>, level: u32) -> Vec<Command> {
    if level < OPERATIONS_LEVEL {
        return moves.into_iter().map(Command::MoveLeader).collect();
    }
    batches(moves, bytes_of_move).into_iter().map(Command::MoveLeaders).collect()
}

fn batches<T>(changes: Vec<T>, bytes_of: impl Fn(&T) -> usize) -> Vec<Vec<T>> {
    let mut batches: Vec<Vec<T>> = Vec::new();
    let mut room = 0;
    for change in changes {
        let bytes = bytes_of(&change);
        if let Some(batch) = batches.last_mut().filter(|_| bytes <= room) {
            batch.push(change);
        } else {
            batches.push(vec![change]);
            room = ENTRY_BYTES_MAX;
        }
        room = room.saturating_sub(bytes);
    }
    batches
}

fn bytes_of_change(change: &PartitionChange) -> usize {
    match change {
        PartitionChange::InSync(change) => bytes_of(
            change.partition.stream.as_str(),
            change.in_sync.iter().map(|life| &life.id).chain(&change.damaged),
        ),
        PartitionChange::Leader(change) => bytes_of_move(change),
        PartitionChange::GiveWay(change) => bytes_of(change.partition.stream.as_str(), [&change.to.id]),
    }
}

fn bytes_of_move(change: &MoveLeader) -> usize {
    bytes_of(change.partition.stream.as_str(), [&change.to])
}

fn bytes_of<'a>(stream: &str, brokers: impl IntoIterator<Item = &'a BrokerId>) -> usize {
    let of_brokers: usize = brokers.into_iter().map(|id| BROKER_BYTES_MAX + id.as_str().len()).sum();
    CHANGE_BYTES_MAX + stream.len() + of_brokers
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use liftbridge_commitlog::MemoryVolume;
    use liftbridge_metadata_raft::{BrokerLife, ChangeInSync, PartitionName};
    use liftbridge_types::{BrokerIncarnation, LeaderEpoch, PartitionEpoch, PartitionId, StreamId, StreamName};

    use super::*;
    use crate::broker::Broker;
    use crate::config::BrokerConfig;
    use crate::requests::Shutdown;

    /// A move with the largest numbers, and names of this length.
    fn large_move(name_bytes: usize) -> MoveLeader {
        let name = "n".repeat(name_bytes);
        let partition = PartitionName {
            stream: StreamName::new(&name).unwrap(),
            stream_id: StreamId::new(u64::MAX),
            partition: PartitionId::new(1 << 30).unwrap(),
        };
        MoveLeader { partition, epoch: PartitionEpoch::new(u64::MAX), to: BrokerId::new(&name).unwrap(), leaves: true }
    }

    #[tokio::test]
    async fn the_metadata_takes_the_largest_entries() {
        let config = BrokerConfig::new(Arc::new(MemoryVolume::default()), BrokerId::new("a").unwrap());
        let broker = Broker::start(config).await.unwrap();
        for name_bytes in [1, 200] {
            let MoveLeader { partition, epoch, to, .. } = large_move(name_bytes);
            let in_sync = vec![BrokerLife { id: to.clone(), incarnation: BrokerIncarnation::new(u64::MAX) }; 5];
            let change =
                ChangeInSync { partition, leader_epoch: LeaderEpoch::new(u64::MAX), epoch, in_sync, damaged: vec![to] };
            let entries = of_changes(vec![PartitionChange::InSync(change); 1500], BALANCING_LEVEL);
            assert_eq!(entries.iter().map(|entry| entry.change_count).sum::<usize>(), 1500);
            assert!(entries.len() <= 20, "{}", entries.len());
            let moves = of_moves(vec![large_move(name_bytes); 1500], OPERATIONS_LEVEL);
            for command in entries.into_iter().map(|entry| entry.command).chain(moves) {
                broker.node.member.agreement.agree(command).await.unwrap();
            }
        }
        broker.shutdown(Shutdown::Fast).await;
    }

    #[test]
    fn an_older_cluster_gets_an_entry_for_each_change() {
        let singles = vec![Command::MoveLeader(large_move(1)); 2];
        assert_eq!(of_moves(vec![large_move(1); 2], OPERATIONS_LEVEL - 1), singles);
        let entries = of_changes(vec![PartitionChange::Leader(large_move(1)); 2], BALANCING_LEVEL - 1);
        assert_eq!(Vec::from_iter(entries.into_iter().map(|entry| entry.command)), singles);
    }
}
