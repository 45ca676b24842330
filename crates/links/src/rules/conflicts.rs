//! Which of two records with one key wins. All clusters decide alike, so they reach the same table.

use std::collections::HashMap;

use bytes::Bytes;
use liftbridge_types::{Offset, ProducerId, Timestamp};
use md5::{Digest, Md5};

/// The lowest bits of a merge's producer id count its partings.
const INCARNATION_BITS: u32 = 8;
/// The memory of a key besides its bytes.
const KEY_BYTES: usize = 128;

/// What a merge does with two records of one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ConflictPolicy {
    /// Both are stored.
    All,
    /// The later one wins, and a loser that arrives is not stored.
    Latest,
    /// The same, and the loser goes to `STREAM.conflicts`.
    Report,
}

impl ConflictPolicy {
    pub(crate) fn from_name(name: &str) -> Option<Self> {
        [Self::All, Self::Latest, Self::Report].into_iter().find(|rule| rule.name() == name)
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::All => "all",
            Self::Latest => "latest",
            Self::Report => "report",
        }
    }
}

/// The id under which other clusters merge this partition. Logs keep it, so the hash never changes.
pub(crate) fn producer_of(identity: i64, partition: u32, incarnation: u32) -> ProducerId {
    let hash = Md5::digest([&identity.to_be_bytes()[..], &partition.to_be_bytes()].concat());
    let hash = hash.iter().take(8).fold(0, |number, byte| number << 8 | u64::from(*byte));
    // The second bit is clear, because an id of only ones means "no producer".
    ProducerId::stored(
        1 << 63 | hash >> (2 + INCARNATION_BITS) << INCARNATION_BITS | u64::from(incarnation % (1 << INCARNATION_BITS)),
    )
}

/// How often the merge with this id has begun anew after a parting, modulo 256.
pub(crate) fn incarnation_of(producer: ProducerId) -> u32 {
    u32::try_from(producer.get() % (1 << INCARNATION_BITS)).unwrap_or_default()
}

/// The id of the same partition after so many partings.
pub(crate) fn with_incarnation(producer: ProducerId, incarnation: u32) -> ProducerId {
    let first = producer.get() >> INCARNATION_BITS << INCARNATION_BITS;
    ProducerId::stored(first | u64::from(incarnation % (1 << INCARNATION_BITS)))
}

/// The greater one wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Version {
    /// When the cluster in which the record was published has stored it.
    time: Timestamp,
    /// Stands for the partition in which the record was published. It decides between equal times.
    origin: u64,
}

impl Version {
    pub(crate) fn new(time: Timestamp, producer: ProducerId) -> Self {
        Self { time, origin: producer.get() >> INCARNATION_BITS }
    }

    pub(crate) fn time(self) -> Timestamp {
        self.time
    }

    /// Whether the record was published in the partition that `producer` stands for, before or after any parting.
    pub(crate) fn is_from(self, producer: ProducerId) -> bool {
        self.origin == producer.get() >> INCARNATION_BITS
    }
}

/// A record of this cluster's log.
#[derive(Clone, Debug)]
pub(crate) struct LocalWrite {
    pub(crate) version: Version,
    pub(crate) offset: Offset,
    /// Its origin as text, for a report. Empty if it was published here.
    pub(crate) origin: Bytes,
}

/// The winner of each key among some records.
#[derive(Debug, Default)]
pub(crate) struct KeyIndex {
    local_writes: HashMap<Box<[u8]>, LocalWrite>,
    /// The approximate size of the index, in bytes.
    bytes: usize,
}

impl KeyIndex {
    pub(crate) fn add(&mut self, key: &[u8], write: LocalWrite) {
        if let Some(known) = self.local_writes.get_mut(key) {
            if known.version < write.version {
                *known = write;
            }
        } else {
            self.bytes += KEY_BYTES + key.len();
            self.local_writes.insert(key.into(), write);
        }
    }

    /// The record against which one with this key and version loses.
    pub(crate) fn winner_over(&self, key: &[u8], version: Version) -> Option<&LocalWrite> {
        self.local_writes.get(key).filter(|write| write.version > version)
    }

    /// Forgets the records that cannot beat one of this time.
    pub(crate) fn forget_before(&mut self, time: Timestamp) {
        self.local_writes.retain(|_, write| write.version.time >= time);
        self.bytes = self.local_writes.keys().map(|key| KEY_BYTES + key.len()).sum();
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn the_producer_id_of_a_merge_never_changes_and_is_none_of_a_client() {
        let id = producer_of(1_800_000_000_000_000_000, 3, 0);
        assert_eq!(id.get(), 9_731_075_873_265_362_432);
        assert!(id.is_merge() && ProducerId::new(id.get()).is_err());
        assert!(Version::new(Timestamp::EPOCH, id).is_from(producer_of(1_800_000_000_000_000_000, 3, 1)));
    }

    proptest! {
        /// A loser is not appended. So the last record of a key is the same whatever the order of arrival.
        #[test]
        fn each_order_gives_the_same_table(
            (one, other) in prop::collection::vec((0..3_u8, 0..4_i64, 0..3_i64), 0..20)
                .prop_flat_map(|all| (Just(all.clone()), Just(all).prop_shuffle()))
        ) {
            let table = |records: Vec<(u8, i64, i64)>| {
                let mut index = KeyIndex::default();
                let mut last = HashMap::new();
                for (key, time, cluster) in records {
                    let version = Version::new(Timestamp::from_nanos(time), producer_of(cluster, 0, 0));
                    if index.winner_over(&[key], version).is_none() {
                        index.add(&[key], LocalWrite { version, offset: Offset::ZERO, origin: Bytes::new() });
                        last.insert(key, version);
                    }
                }
                last
            };
            prop_assert_eq!(table(one), table(other));
        }
    }
}
