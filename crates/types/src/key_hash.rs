//! How a key chooses its partition.

use std::fmt;

use crate::names::PartitionId;
use crate::topic_configs::TopicConfigs;

/// The hash by which a stream's keys choose their partitions.
///
/// ```
/// use liftbridge_types::KeyHash;
///
/// assert_eq!(KeyHash::Crc32.partition_of(b"foobar", 1000).get(), 69);
/// assert_eq!(KeyHash::Murmur2.partition_of(b"foobar", 1000).get(), 166);
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum KeyHash {
    /// CRC-32 (IEEE), as in librdkafka and in Liftbridge's Go client.
    #[default]
    Crc32,
    /// MurmurHash2, as in Kafka's Java client.
    Murmur2,
}

impl KeyHash {
    /// The topic config that stores it.
    pub const CONFIG: &str = "liftbridge.key.hash";
    /// The names of all hashes.
    pub const NAMES: &[&str] = &[Self::Crc32.name(), Self::Murmur2.name()];

    /// Its name in settings.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Crc32 => "crc32",
            Self::Murmur2 => "murmur2",
        }
    }

    /// The hash with this name.
    pub fn named(name: &str) -> Option<Self> {
        [Self::Crc32, Self::Murmur2].into_iter().find(|hash| hash.name() == name)
    }

    /// The hash of a stream with these configs.
    pub fn of(configs: &TopicConfigs) -> Self {
        configs.text(Self::CONFIG).and_then(Self::named).unwrap_or_default()
    }

    /// The partition of a key in a stream with `partition_count` partitions.
    pub fn partition_of(self, key: &[u8], partition_count: u32) -> PartitionId {
        if partition_count <= 1 {
            return PartitionId::default();
        }
        let hash = match self {
            Self::Crc32 => crc32fast::hash(key),
            // Java has no unsigned numbers, and drops the sign.
            Self::Murmur2 => murmur2(key) & 0x7fff_ffff,
        };
        PartitionId::new(hash % partition_count).unwrap_or_default()
    }
}

impl fmt::Display for KeyHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The 32-bit MurmurHash2 with Kafka's seed.
fn murmur2(key: &[u8]) -> u32 {
    const SEED: u32 = 0x9747_b28c;
    const FACTOR: u32 = 0x5bd1_e995;

    let (words, tail) = key.as_chunks::<4>();
    let mut hash = SEED ^ u32::try_from(key.len()).unwrap_or(u32::MAX);
    for word in words {
        let word = u32::from_le_bytes(*word).wrapping_mul(FACTOR);
        hash = hash.wrapping_mul(FACTOR) ^ (word ^ (word >> 24)).wrapping_mul(FACTOR);
    }
    if !tail.is_empty() {
        let word = tail.iter().rev().fold(0, |word, byte| (word << 8) | u32::from(*byte));
        hash = (hash ^ word).wrapping_mul(FACTOR);
    }
    hash = (hash ^ (hash >> 13)).wrapping_mul(FACTOR);
    hash ^ (hash >> 15)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// `conformance/kafka/test_key_hash.py` compares many more keys with the real clients.
    #[test]
    fn murmur2_has_the_values_of_kafkas_java_client() {
        let hashes = ["21", "abc", "foobar"].map(|key| murmur2(key.as_bytes()).cast_signed());
        assert_eq!(hashes, [-973_932_308, 479_470_107, -790_332_482]);
    }

    #[test]
    fn a_stream_without_the_config_has_crc32() {
        let mut configs = TopicConfigs::default();
        assert_eq!(KeyHash::of(&configs), KeyHash::Crc32);
        configs.set(KeyHash::CONFIG, "murmur2");
        assert_eq!(KeyHash::of(&configs), KeyHash::Murmur2);
    }

    proptest! {
        #[test]
        fn every_choice_is_a_partition_of_the_stream(key: Vec<u8>, count in 1..i32::MAX.unsigned_abs()) {
            for hash in [KeyHash::Crc32, KeyHash::Murmur2] {
                prop_assert!(hash.partition_of(&key, count).get() < count);
            }
        }
    }
}
