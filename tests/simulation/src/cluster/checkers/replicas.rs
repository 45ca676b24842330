//! Rule: below the high watermark, all replicas have the same records at all times.

use std::collections::BTreeMap;

use liftbridge_types::Offset;

use super::Verdict;
use crate::cluster::words::{PartitionKey, key_of};

/// All records that a server has shown as committed, with the first server that did.
#[derive(Debug, Default)]
pub(in crate::cluster) struct Replicas {
    partitions: BTreeMap<PartitionKey, BTreeMap<Offset, (u64, Vec<u8>)>>,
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

    /// The end of the last message before `end` that no later one of its key has replaced.
    pub(in crate::cluster) fn end_of_unreplaced(&self, partition: PartitionKey, end: Offset) -> Offset {
        let committed = self.partitions.get(&partition).into_iter().flatten();
        let newest = BTreeMap::from_iter(committed.map(|(offset, (_, value))| (key_of(value), *offset)));
        newest.into_values().filter(|offset| *offset < end).max().map_or(Offset::ZERO, Offset::next)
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
