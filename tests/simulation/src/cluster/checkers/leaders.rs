//! Rule: in one leader epoch of a partition there is one leader, in one of its incarnations.

use std::collections::{BTreeMap, BTreeSet};

use liftbridge_types::{BrokerIncarnation, LeaderEpoch};

use super::Verdict;
use crate::cluster::words::{Leadership, PartitionKey};

/// The leader of each partition in each epoch.
#[derive(Debug, Default)]
pub(in crate::cluster) struct Leaders {
    leaders: BTreeMap<(PartitionKey, LeaderEpoch), (u64, BrokerIncarnation)>,
}

impl Leaders {
    /// Checks a server that begins to lead.
    pub(in crate::cluster) fn on_leads(&mut self, partition: PartitionKey, leadership: Leadership) -> Verdict {
        let Leadership { epoch, server, incarnation } = leadership;
        match self.leaders.insert((partition, epoch), (server, incarnation)) {
            Some(before) if before != (server, incarnation) => Err(format!(
                "server {server} in life {incarnation} leads {partition} in epoch {epoch}, and so did server {} in life {}",
                before.0, before.1
            )),
            Some(_) | None => Ok(()),
        }
    }

    /// The newest epoch in which a server has led a partition.
    pub(in crate::cluster) fn newest(&self, partition: PartitionKey) -> LeaderEpoch {
        let epochs = self.leaders.keys().filter(|(of, _)| *of == partition);
        epochs.map(|(_, epoch)| *epoch).next_back().unwrap_or_default()
    }

    /// The partitions that had a leader.
    pub(in crate::cluster) fn partitions(&self) -> BTreeSet<PartitionKey> {
        self.leaders.keys().map(|(partition, _)| *partition).collect()
    }

    /// The number of leaderships.
    pub(in crate::cluster) fn count(&self) -> usize {
        self.leaders.len()
    }
}
