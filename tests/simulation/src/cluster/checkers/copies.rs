//! Rule: no move lowers the number of whole copies. A replica that has every committed record leaves its partition
//! only if as many whole copies remain as there were, or as the partition is to have.

use std::collections::{BTreeMap, BTreeSet};

use liftbridge_metadata_raft::{Applied, ClusterEvent, Partition};
use liftbridge_types::BrokerId;

use super::Verdict;
use crate::cluster::words::PartitionKey;

/// The whole copies of each partition, as each server knows them. Only one process sees changes without a gap.
#[derive(Debug, Default)]
pub(in crate::cluster) struct WholeCopies {
    known: BTreeMap<u64, BTreeMap<PartitionKey, BTreeSet<BrokerId>>>,
}

impl WholeCopies {
    /// Checks a change that a server applied.
    pub(in crate::cluster) fn on_applied(&mut self, server: u64, applied: &Applied) -> Verdict {
        let known = self.known.entry(server).or_default();
        for event in &applied.events {
            match event {
                ClusterEvent::Replaced => known.clear(),
                // The operator has given up the copies of that server.
                ClusterEvent::BrokerRemoved(id) => known.values_mut().for_each(|whole| whole.retain(|it| it != id)),
                ClusterEvent::StreamCreated(stream) => {
                    for (partition, agreed) in stream.numbered_partitions() {
                        known.insert(PartitionKey { stream: stream.id, partition }, whole_copies(agreed));
                    }
                }
                ClusterEvent::PartitionsReassigned(reassigned) => {
                    for (partition, agreed) in &reassigned.partitions {
                        let key = PartitionKey { stream: reassigned.stream, partition: *partition };
                        let before = known.insert(key, whole_copies(agreed)).unwrap_or_default();
                        check_change(key, &before, agreed)?;
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Forgets a server whose process has ended.
    pub(in crate::cluster) fn forget(&mut self, server: u64) {
        self.known.remove(&server);
    }
}

fn whole_copies(agreed: &Partition) -> BTreeSet<BrokerId> {
    agreed.isr.iter().chain(agreed.eligible.iter()).cloned().collect()
}

fn check_change(key: PartitionKey, before: &BTreeSet<BrokerId>, after: &Partition) -> Verdict {
    let Some(gone) = before.iter().find(|id| !after.replicas.contains(id)) else { return Ok(()) };
    if whole_copies(after).len() >= before.len().min(after.staying().count()) {
        return Ok(());
    }
    Err(format!("{key} has fewer whole copies than {before:?}, because server {gone} has left: {after:?}"))
}
