//! How the partition of a message is chosen.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use liftbridge_types::{KeyHash, PartitionId};

/// How the partition of a message is chosen.
#[derive(Clone, Debug)]
pub enum Partitioner {
    /// Always this partition.
    Fixed(PartitionId),
    /// The partition of the message's key, by the stream's [`KeyHash`].
    ByKey,
    /// The partition of the message's id, by [`partition_of_key`]. A message without an id counts as one without a key.
    ById,
    /// All partitions in turn.
    RoundRobin(RoundRobin),
}

impl Default for Partitioner {
    fn default() -> Self {
        Self::Fixed(PartitionId::default())
    }
}

/// What a [`Partitioner`] needs to know of a stream.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Partitioning {
    pub(crate) count: u32,
    pub(crate) key_hash: KeyHash,
}

impl Partitioner {
    /// Chooses the partition for a message with this key or id.
    pub(crate) fn choose(&self, key: &[u8], Partitioning { count, key_hash }: Partitioning) -> PartitionId {
        match self {
            Self::Fixed(partition) => *partition,
            Self::ByKey => key_hash.partition_of(key, count),
            // A repeated message must find its id, even if the stream's hash has changed meanwhile.
            Self::ById => partition_of_key(key, count),
            Self::RoundRobin(turns) => turns.next(count),
        }
    }
}

/// The next partition in turn. Clones share the turns. Use one per stream.
#[derive(Clone, Debug, Default)]
pub struct RoundRobin(Arc<AtomicU32>);

impl RoundRobin {
    /// Starts with partition 0.
    pub fn new() -> Self {
        Self::default()
    }

    fn next(&self, count: u32) -> PartitionId {
        let turn = self.0.fetch_add(1, Ordering::Relaxed);
        PartitionId::new(turn.checked_rem(count).unwrap_or(0)).unwrap_or_default()
    }
}

/// The partition of a key by the default hash: its CRC-32 (IEEE) modulo the number of partitions.
/// [`KeyHash::partition_of`] has the other one.
pub fn partition_of_key(key: &[u8], count: u32) -> PartitionId {
    KeyHash::Crc32.partition_of(key, count)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_belong_to_the_partitions_other_clients_find_them_in() {
        assert_eq!(partition_of_key(b"foobarbazqux", 2).get(), 1);
        assert_eq!(partition_of_key(b"blah", 2).get(), 0);
        assert_eq!(partition_of_key(b"anything", 0).get(), 0);
    }

    #[test]
    fn turns_go_round_and_are_shared_by_clones() {
        let turns = RoundRobin::new();
        let others = turns.clone();
        let taken: Vec<_> = (0..5).map(|n| if n % 2 == 0 { turns.next(3) } else { others.next(3) }.get()).collect();
        assert_eq!(taken, [0, 1, 2, 0, 1]);
    }

    #[test]
    fn keys_follow_the_hash_of_the_stream_and_ids_do_not() {
        let stream = Partitioning { count: 1000, key_hash: KeyHash::Murmur2 };
        assert_eq!(Partitioner::ByKey.choose(b"foobar", stream), KeyHash::Murmur2.partition_of(b"foobar", 1000));
        assert_eq!(Partitioner::ById.choose(b"foobar", stream), KeyHash::Crc32.partition_of(b"foobar", 1000));
    }
}
