//! Finds the partitions of one broker without a walk over all partitions of the cluster.

use std::collections::BTreeMap;

use liftbridge_types::{BrokerId, PartitionId, StreamName};

use crate::state::Stream;

/// The partitions of which each broker has a replica, including paused and leaving ones.
///
/// Invariant: the numbers ascend, and no list or map in it is empty. So equal states have equal indexes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ReplicaIndex {
    by_broker: BTreeMap<BrokerId, BTreeMap<StreamName, Vec<PartitionId>>>,
}

impl ReplicaIndex {
    /// The streams of which the broker has replicas, by name, each with the numbers of those partitions.
    pub(crate) fn of<'a>(
        &'a self,
        id: &BrokerId,
    ) -> impl Iterator<Item = (&'a StreamName, &'a Vec<PartitionId>)> + use<'a> {
        self.by_broker.get(id).into_iter().flatten()
    }

    /// Adds the partitions of a stream that are not listed yet.
    pub(crate) fn add_stream(&mut self, stream: &Stream) {
        for (number, partition) in stream.numbered_partitions() {
            self.replace(&stream.name, number, &[], &partition.replicas);
        }
    }

    pub(crate) fn remove_stream(&mut self, name: &StreamName) {
        self.by_broker.retain(|_, streams| {
            streams.remove(name);
            !streams.is_empty()
        });
    }

    /// Notes that a partition has other replicas.
    pub(crate) fn replace(&mut self, name: &StreamName, number: PartitionId, before: &[BrokerId], after: &[BrokerId]) {
        for id in after.iter().filter(|id| !before.contains(id)) {
            let numbers = self.by_broker.entry(id.clone()).or_default().entry(name.clone()).or_default();
            if let Err(at) = numbers.binary_search(&number) {
                numbers.insert(at, number);
            }
        }
        for id in before.iter().filter(|id| !after.contains(id)) {
            self.remove(id, name, number);
        }
    }

    fn remove(&mut self, id: &BrokerId, name: &StreamName, number: PartitionId) {
        let Some(streams) = self.by_broker.get_mut(id) else { return };
        let Some(numbers) = streams.get_mut(name) else { return };
        if let Ok(at) = numbers.binary_search(&number) {
            numbers.remove(at);
        }
        if numbers.is_empty() {
            streams.remove(name);
        }
        if streams.is_empty() {
            self.by_broker.remove(id);
        }
    }
}
