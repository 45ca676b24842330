//! Checks whether the newest keys of a stream are where its key hash puts them. If they are not, a message that follows
//! the hash misses the older ones of its key: it overtakes them, and in a compacted stream it does not replace them.
//!
//! It reads only replicas on this server, so it waits for no other server, and counts as no delivery.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;
use liftbridge_auth::Authorized;
use liftbridge_boxed::boxed;
use liftbridge_partition::{Isolation, ReadBatches, RunState};
use liftbridge_types::{KeyHash, Offset, PartitionId};
use tokio::time::timeout;

use crate::broker::ReadCalls;
use crate::histories::KeyCheck;
use crate::read::LedPartition;
use crate::requests::StreamOutline;

/// How many partitions are read, and how much of each.
const PARTITIONS_MAX: usize = 16;
const OFFSETS_MAX: u64 = 32;
const BYTES_MAX: usize = 128 * 1024;
/// A publisher waits for the check, and a warning is not worth more.
const TIMEOUT: Duration = Duration::from_millis(500);
/// Stands for all checks in the cache of the archive.
const CONNECTION: u64 = u64::MAX;

/// The newest messages of one partition.
struct Tail {
    partition: PartitionId,
    offsets: std::ops::Range<Offset>,
    read: ReadBatches,
}

/// Counts keys by the hash that explains their partition. A key that both hashes put there tells nothing.
#[derive(Debug, Default)]
struct KeyCounts {
    by_own_hash: usize,
    by_other_hash: usize,
    by_neither: usize,
}

impl ReadCalls<'_> {
    /// What does not fit, with the cure. A result that is younger than `age_max` is used again. `own_start` names the
    /// first offset that the caller has just published to a partition, because its own keys fit in any case.
    #[boxed]
    pub async fn check_keys(
        self,
        request: &Authorized<()>,
        stream: &StreamOutline,
        age_max: Duration,
        own_start: &(dyn Fn(u32) -> Option<Offset> + Sync),
    ) -> Option<String> {
        if stream.partition_count <= 1 {
            return None;
        }
        let checks = &self.node.histories.key_checks;
        let now = self.node.replicas.clock.elapsed();
        if let KeyCheck::Known(warning) = checks.lock().begin(stream, now, age_max) {
            return warning;
        }
        let counts = timeout(TIMEOUT, self.count_keys(request, stream, own_start)).await.ok()?;
        let warning = counts.warning(stream.name.as_str(), stream.key_hash);
        checks.lock().finish(stream, warning.clone());
        warning
    }

    async fn count_keys(
        self,
        request: &Authorized<()>,
        stream: &StreamOutline,
        own_start: &(dyn Fn(u32) -> Option<Offset> + Sync),
    ) -> KeyCounts {
        let with_messages = |number: u32| {
            let mut replica = self.led_or_followed(request, stream.name.as_str(), number.cast_signed()).ok()?;
            replica.isolation = Isolation::ReadUncommitted;
            let status = replica.status();
            let end = replica.readable_end().min(own_start(number).unwrap_or(Offset::MAX));
            let start = Offset::new(end.get().saturating_sub(OFFSETS_MAX)).max(status.log_start);
            // Reading would resume a paused partition.
            (status.state == RunState::Open && start < end).then(|| read_tail(replica, start..end))
        };
        let reads = Vec::from_iter((0..stream.partition_count).filter_map(with_messages).take(PARTITIONS_MAX));
        let tails = join_all(reads).await;
        let key_hash = stream.key_hash;
        let partition_count = stream.partition_count;
        let count = move || {
            let mut counts = KeyCounts::default();
            for Tail { partition, offsets, read } in tails.into_iter().flatten() {
                let records = read.batches.iter().flat_map(|batch| batch.records().flatten());
                let keys = records.filter(|it| offsets.contains(&it.offset)).filter_map(|it| it.key);
                for key in BTreeSet::from_iter(keys) {
                    counts.add(key_hash, |hash| hash.partition_of(&key, partition_count) == partition);
                }
            }
            counts
        };
        self.node.compute.run(request.owner(), count).await
    }
}

async fn read_tail(replica: LedPartition, offsets: std::ops::Range<Offset>) -> Option<Tail> {
    let read = replica.read(offsets.start, BYTES_MAX, CONNECTION).await.ok()?;
    Some(Tail { partition: replica.id().1, offsets, read })
}

fn other_than(hash: KeyHash) -> KeyHash {
    if hash == KeyHash::Crc32 { KeyHash::Murmur2 } else { KeyHash::Crc32 }
}

impl KeyCounts {
    fn add(&mut self, own: KeyHash, fits: impl Fn(KeyHash) -> bool) {
        match (fits(own), fits(other_than(own))) {
            (true, true) => {}
            (true, false) => self.by_own_hash += 1,
            (false, true) => self.by_other_hash += 1,
            (false, false) => self.by_neither += 1,
        }
    }

    fn warning(&self, stream: &str, own: KeyHash) -> Option<String> {
        let other = other_than(own);
        let cause = if self.by_other_hash + self.by_neither == 0 {
            return None;
        } else if self.by_neither >= self.by_other_hash {
            "some of its newest keys fit no hash, because producers name their partitions, or partitions were added. \
             Name the partition that has the key"
                .to_owned()
        } else if self.by_other_hash > self.by_own_hash {
            format!(
                "its newest keys were hashed by {other}, and its setting is {own}. Run `liftbridge-admin streams alter \
                 {stream} --key-hash {other}`"
            )
        } else {
            format!(
                "its setting is {own}, but some of its newest keys were hashed by {other}. Make all producers hash by \
                 {own}"
            )
        };
        Some(format!(
            "a key may be in another partition of `{stream}` than its older messages: {cause}. `streams delete-key` \
             finds a key in any partition"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The warning for a stream of six partitions, in which each of these functions has placed 30 keys.
    fn warning(own: KeyHash, producers: &[fn(&[u8]) -> u32]) -> Option<String> {
        let mut counts = KeyCounts::default();
        for (index, producer) in producers.iter().enumerate() {
            for key in (0..30).map(|number| format!("key-{index}-{number}").into_bytes()) {
                counts.add(own, |hash| hash.partition_of(&key, 6).get() == producer(&key));
            }
        }
        counts.warning("orders", own)
    }

    fn java(key: &[u8]) -> u32 {
        KeyHash::Murmur2.partition_of(key, 6).get()
    }

    fn librdkafka(key: &[u8]) -> u32 {
        KeyHash::Crc32.partition_of(key, 6).get()
    }

    #[test]
    fn keys_that_fit_get_no_warning() {
        assert_eq!(warning(KeyHash::Crc32, &[]), None);
        assert_eq!(warning(KeyHash::Crc32, &[librdkafka]), None);
        assert_eq!(warning(KeyHash::Murmur2, &[java]), None);
    }

    #[test]
    fn each_cause_has_its_own_cure() {
        let cure = |own, producers| warning(own, producers).unwrap();
        assert!(cure(KeyHash::Crc32, &[java]).contains("streams alter orders --key-hash murmur2"));
        assert!(cure(KeyHash::Murmur2, &[librdkafka]).contains("streams alter orders --key-hash crc32"));
        assert!(cure(KeyHash::Murmur2, &[java, java, librdkafka]).contains("Make all producers hash by murmur2"));
        assert!(cure(KeyHash::Crc32, &[|_| 0]).contains("Name the partition"));
    }
}
