//! What the client remembers of the cluster between calls. A broker can tell all of it again.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use liftbridge_types::PartitionId;
use parking_lot::RwLock;
use tokio::time::Instant;

use crate::cluster::{Address, BrokerInfo, KnownStream, MetadataAnswer, PartitionInfo, Reach, StreamInfo};
use crate::error::{PartitionName, RouteError};

/// How many streams are remembered. At this number the client forgets all of them and has to ask again.
const STREAMS_MAX: usize = 10_000;
/// How many brokers are remembered that the cluster does not list any more.
const FORMER_BROKERS_MAX: usize = 100;

/// The brokers, and the streams that this client has used.
#[derive(Debug)]
pub(crate) struct MetadataCache {
    seeds: Vec<Address>,
    reach: Reach,
    /// The id of the server behind the local socket, and that socket.
    local: OnceLock<(String, Address)>,
    known: RwLock<Known>,
}

#[derive(Debug, Default)]
struct Known {
    /// Ordered, so that a position in the list of addresses keeps its meaning.
    brokers: BTreeMap<String, Address>,
    /// Brokers that the cluster listed earlier. A broker lists only the brokers that it can reach itself. When it is
    /// cut off from the others, this client may still reach them.
    former_brokers: BTreeMap<String, Address>,
    /// Each with the time when the client last asked for it.
    streams: HashMap<String, (Arc<KnownStream>, Instant)>,
}

impl Known {
    fn list_brokers(&mut self, listed: BTreeMap<String, Address>) {
        let before = std::mem::replace(&mut self.brokers, listed);
        self.former_brokers.extend(before);
        self.former_brokers.retain(|id, _| !self.brokers.contains_key(id));
        while self.former_brokers.len() > FORMER_BROKERS_MAX {
            self.former_brokers.pop_first();
        }
    }

    fn broker(&self, id: &str) -> Option<&Address> {
        self.brokers.get(id).or_else(|| self.former_brokers.get(id))
    }
}

impl MetadataCache {
    pub(crate) fn new(seeds: Vec<Address>, reach: Reach) -> Self {
        Self { seeds, reach, local: OnceLock::new(), known: RwLock::default() }
    }

    /// Notes that the broker `id` is reached at this socket, whatever address it advertises.
    pub(crate) fn note_local(&self, id: String, socket: Address) {
        self.local.get_or_init(|| (id, socket));
    }

    /// Stores the answer to a question about the streams `asked`. Streams that are missing in the answer do not
    /// exist. `source` is the broker that answered.
    pub(crate) fn update(&self, answer: &MetadataAnswer, asked: &[String], source: &Address) {
        let metadata = &answer.metadata;
        let address = |broker: &BrokerInfo| match self.local.get() {
            Some((id, socket)) if *id == broker.id => socket.clone(),
            _ => Address::new(&broker.host, broker.port).or_host_of(source),
        };
        let mut known = self.known.write();
        // Keep the known brokers if the answer has none. Otherwise the client could not reach the cluster any more.
        if !metadata.brokers.is_empty() {
            known.list_brokers(metadata.brokers.iter().map(|broker| (broker.id.clone(), address(broker))).collect());
        }
        for name in asked {
            known.streams.remove(name);
        }
        if known.streams.len() + metadata.streams.len() > STREAMS_MAX {
            known.streams.clear();
        }
        for stream in answer.streams().take(STREAMS_MAX) {
            known.streams.insert(stream.name.clone(), (stream, Instant::now()));
        }
    }

    /// Forgets the leaders of all partitions, because a broker does not answer any more.
    pub(crate) fn forget_streams(&self) {
        self.known.write().streams.clear();
    }

    /// Forgets the leaders of a stream's partitions, because one of them is out of date.
    pub(crate) fn forget_stream(&self, name: &str) {
        self.known.write().streams.remove(name);
    }

    /// What the client remembers of a stream; `None` when it remembers nothing.
    pub(crate) fn stream(&self, name: &str) -> Option<Arc<KnownStream>> {
        self.known.read().streams.get(name).map(|(stream, _)| Arc::clone(stream))
    }

    /// Whether the caller should ask for a remembered stream again. Only one caller in each `age_max` gets true.
    pub(crate) fn is_due(&self, name: &str, age_max: Duration) -> bool {
        let is_old = |asked_at: Instant| asked_at.elapsed() >= age_max;
        if !self.known.read().streams.get(name).is_some_and(|(_, asked_at)| is_old(*asked_at)) {
            return false;
        }
        let mut known = self.known.write();
        known.streams.get_mut(name).is_some_and(|(_, asked_at)| is_old(std::mem::replace(asked_at, Instant::now())))
    }

    /// Every address that may answer: first the current brokers, then the addresses that the client was started with,
    /// then the former brokers.
    pub(crate) fn addresses(&self) -> Vec<Address> {
        let known = self.known.read();
        let mut addresses: Vec<Address> = known.brokers.values().cloned().collect();
        for address in self.seeds.iter().chain(known.former_brokers.values()) {
            if !addresses.contains(address) {
                addresses.push(address.clone());
            }
        }
        // The client has connected through a seed within its reach, so one address stays.
        addresses.retain(|address| self.reach.has(address));
        addresses
    }

    /// The addresses that the client was started with.
    pub(crate) fn seeds(&self) -> &[Address] {
        &self.seeds
    }

    /// The address of a broker.
    pub(crate) fn broker(&self, id: &str) -> Option<Address> {
        self.known.read().broker(id).cloned()
    }

    /// The address of a broker that the cluster does not list any more.
    pub(crate) fn former_broker(&self, id: &str) -> Option<Address> {
        self.known.read().former_brokers.get(id).cloned()
    }

    /// The address of a broker that the cluster has just listed.
    pub(crate) fn address_of_broker(&self, broker: &BrokerInfo) -> Address {
        self.broker(&broker.id).unwrap_or_else(|| Address::new(&broker.host, broker.port))
    }

    /// Whether the client remembers the broker at `address` as the leader of a partition.
    pub(crate) fn is_led_from(&self, stream: &str, partition: PartitionId, address: &Address) -> bool {
        self.stream(stream).is_some_and(|known| self.leader_in(&known, partition).is_ok_and(|at| at == *address))
    }

    /// The address of a partition's leader.
    pub(crate) fn leader_in(&self, stream: &StreamInfo, partition: PartitionId) -> Result<Address, RouteError> {
        self.address_of(stream, partition, |info| info.leader.as_slice())
    }

    /// The address of one in-sync replica of a partition.
    pub(crate) fn in_sync_replica_in(
        &self,
        stream: &StreamInfo,
        partition: PartitionId,
    ) -> Result<Address, RouteError> {
        self.address_of(stream, partition, |info| &info.isr)
    }

    fn address_of(
        &self,
        stream: &StreamInfo,
        partition: PartitionId,
        candidates: impl Fn(&PartitionInfo) -> &[String],
    ) -> Result<Address, RouteError> {
        let name = || PartitionName::new(&stream.name, partition);
        let info = stream.partition(partition).ok_or_else(|| RouteError::UnknownPartition(name()))?;
        let known = self.known.read();
        let reachable: Vec<_> = candidates(info).iter().filter_map(|id| known.broker(id)).collect();
        if reachable.is_empty() {
            return Err(RouteError::NoLeader(name()));
        }
        Ok(reachable[rand::random_range(0..reachable.len())].clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::ClusterMetadata;

    fn listed(ids: &[&str]) -> MetadataAnswer {
        let broker = |id: &&str| BrokerInfo {
            id: id.to_string(),
            host: format!("host-{id}"),
            port: 1,
            partition_count: 0,
            leader_count: 0,
        };
        let metadata = ClusterMetadata { brokers: ids.iter().map(broker).collect(), streams: Vec::new() };
        MetadataAnswer { metadata, ..MetadataAnswer::default() }
    }

    #[test]
    fn brokers_that_one_of_them_cannot_reach_are_still_asked_after_the_others() {
        let seed = Address::new("host-b", 1);
        let cache = MetadataCache::new(vec![seed.clone()], Reach::All);
        let addresses = || cache.addresses().iter().map(ToString::to_string).collect::<Vec<_>>();
        cache.update(&listed(&["a", "b", "c"]), &[], &seed);
        assert_eq!(addresses(), ["host-a:1", "host-b:1", "host-c:1"]);
        cache.update(&listed(&["c"]), &[], &seed);
        assert_eq!(addresses(), ["host-c:1", "host-b:1", "host-a:1"]);
        assert_eq!(cache.broker("a"), Some(Address::new("host-a", 1)));
        cache.update(&listed(&["a", "b"]), &[], &seed);
        assert_eq!(addresses(), ["host-a:1", "host-b:1", "host-c:1"]);
    }
}
