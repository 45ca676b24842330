//! Rule: below the high watermark, all replicas have the same records at all times.

use std::collections::BTreeMap;
use std::ops::Range;

use liftbridge_types::{Damage, Offset};

use super::Verdict;
use crate::cluster::words::{PartitionKey, key_of};

/// All records that a server has shown as committed, with the first server that did.
#[derive(Debug, Default)]
pub(in crate::cluster) struct Replicas {
    partitions: BTreeMap<PartitionKey, BTreeMap<Offset, (u64, Vec<u8>)>>,
    /// The lost offsets that were not committed when an operator ended the wait for them.
    gaps: BTreeMap<PartitionKey, Damage>,
}

impl Replicas {
    /// Checks a record that a reader has got.
    pub(in crate::cluster) fn check_read(&self, partition: PartitionKey, offset: Offset, value: &[u8]) -> Verdict {
        match self.partitions.get(&partition).and_then(|committed| committed.get(&offset)) {
            Some((_, known)) if known != value => {
                Err(format!("offset {offset} of {partition} is read as another message"))
            }
            _ => Ok(()),
        }
    }

    /// The committed records of a partition, as far as servers have shown them.
    pub(in crate::cluster) fn values(&self, partition: PartitionKey) -> impl Iterator<Item = (Offset, &[u8])> {
        self.partitions.get(&partition).into_iter().flatten().map(|(offset, (_, value))| (*offset, &value[..]))
    }

    /// The end of the last message before `end` that no later one of its key has replaced.
    pub(in crate::cluster) fn end_of_unreplaced(&self, partition: PartitionKey, end: Offset) -> Offset {
        let committed = self.partitions.get(&partition).into_iter().flatten();
        let newest = BTreeMap::from_iter(committed.map(|(offset, (_, value))| (key_of(value), *offset)));
        newest.into_values().filter(|offset| *offset < end).max().map_or(Offset::ZERO, Offset::next)
    }

    /// Notes that an operator ends the wait for `lost`. The offsets before `committed_end` must still come back.
    pub(in crate::cluster) fn on_wait_ended(
        &mut self,
        partition: PartitionKey,
        lost: &Range<Offset>,
        committed_end: Offset,
    ) {
        let start = lost.start.max(committed_end);
        if start < lost.end {
            self.gaps.entry(partition).or_default().add(start..lost.end);
        }
    }

    /// The first offset from `from` on that an ended wait has not left without a record.
    pub(in crate::cluster) fn end_of_gap(&self, partition: PartitionKey, from: Offset) -> Offset {
        let Some(gap) = self.gaps.get(&partition).and_then(|gaps| gaps.at(from)) else { return from };
        // A follower may have supplied a part of the lost records, which was committed after the election.
        let supplied = self.partitions.get(&partition).and_then(|committed| committed.range(from..gap.end).next());
        supplied.map_or(gap.end, |(offset, _)| *offset)
    }

    /// Checks a record that a server shows as committed.
    pub(in crate::cluster) fn on_committed(
        &mut self,
        partition: PartitionKey,
        server: u64,
        offset: Offset,
        value: &[u8],
    ) -> Verdict {
        let committed = self.partitions.entry(partition).or_default();
        let (first, known) = committed.entry(offset).or_insert_with(|| (server, value.to_vec()));
        if known == value {
            return Ok(());
        }
        Err(format!("offset {offset} of {partition} is committed on server {server} and differs from server {first}"))
    }
}

#[cfg(test)]
mod tests {
    use liftbridge_types::{PartitionId, StreamId};

    use super::*;

    #[test]
    fn an_ended_wait_excuses_only_offsets_that_were_never_committed() {
        let partition = PartitionKey { stream: StreamId::new(1), partition: PartitionId::default() };
        let ends = |replicas: &Replicas| {
            [1, 2, 3, 4, 5, 6].map(|from| replicas.end_of_gap(partition, Offset::new(from)).get())
        };
        let mut replicas = Replicas::default();
        assert_eq!(ends(&replicas), [1, 2, 3, 4, 5, 6]);
        replicas.on_wait_ended(partition, &(Offset::new(1)..Offset::new(6)), Offset::new(3));
        assert_eq!(ends(&replicas), [1, 2, 6, 6, 6, 6]);
        replicas.on_committed(partition, 1, Offset::new(4), b"supplied").unwrap();
        assert_eq!(ends(&replicas), [1, 2, 4, 4, 6, 6]);
    }
}
