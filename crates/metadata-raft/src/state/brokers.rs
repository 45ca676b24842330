//! The brokers of the cluster and how many partitions each keeps and leads. Module `planner` decides where
//! partitions go.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZero;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_types::{BrokerId, BrokerIncarnation, HostPort};

use super::{AgreedSettings, IN_SYNC_MIN_SETTING, KAFKA_LISTENER_SETTING, RankedSettings, in_sync_min_of_rank};
use crate::command::BrokerLife;
use crate::node_id::RaftId;
use crate::state::replica_index::ReplicaIndex;
use crate::state::{Disk, DiskSpeed, Partition};

/// How many partitions a broker keeps and leads, without paused ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Load {
    /// Partitions it has a replica of.
    pub hosted: u32,
    /// Partitions it leads.
    pub led: u32,
}

/// One broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Broker {
    /// The host clients reach it at.
    pub host: String,
    /// The port clients reach it at.
    pub port: u16,
    /// Its current incarnation.
    pub incarnation: BrokerIncarnation,
    /// Whether it sends no heartbeats. A fenced broker leads no partition.
    pub fenced: bool,
    /// The rack it is in, if configured. Servers in one rack tend to fail together.
    pub rack: Option<String>,
    /// The newest feature level it understands.
    pub feature_level: u32,
    /// The fewest in-sync replicas that may commit in partitions it leads, unless the stream sets a number. `None` =
    /// a majority.
    pub in_sync_min: Option<NonZero<u32>>,
    /// How long a heartbeat's answer keeps its session alive. `None` = as long as the controller's configuration
    /// says.
    pub session_timeout: Option<Duration>,
    /// Its raft id. `None` while only software of feature level 1 has registered it.
    pub raft_id: Option<RaftId>,
    /// Whether it should keep no partitions. Other brokers have taken over its replicas as far as they could, and it
    /// gets no new ones.
    pub drained: bool,
    /// The addresses at which Kafka's clients reach this incarnation, one for each listener.
    pub kafka_addresses: Vec<HostPort>,
    /// Whether an operator has put it into maintenance.
    pub is_in_maintenance: bool,
    /// Whether this incarnation has begun to stop.
    pub is_stopping: bool,
    /// How many partitions it keeps and leads, without paused ones.
    pub load: Load,
    /// What is known about its disk.
    pub disk: Disk,
    /// How it is configured. `None` until it has declared that.
    pub settings: Option<Arc<RankedSettings>>,
    /// The brokers that it has reported as unreachable. [`Brokers::are_linked`] goes by the reports of both ends.
    pub unreachable: BTreeSet<BrokerId>,
}

impl Broker {
    /// Whether a replica may move to it now.
    pub fn takes_replicas(&self) -> bool {
        !self.fenced && !self.drained && self.disk.takes_replicas()
    }

    /// `None` until it has declared its settings.
    fn has_kafka_listener(&self) -> Option<bool> {
        self.settings.as_ref()?.get(KAFKA_LISTENER_SETTING).map(|rank| *rank > 0)
    }
}

/// Every broker, by id.
///
/// Invariant: the loads count the unpaused partitions of all streams, without replicas that are about to leave.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Brokers {
    by_id: BTreeMap<BrokerId, Broker>,
    pub(crate) replicas: ReplicaIndex,
    pub(crate) agreed_settings: Option<Arc<AgreedSettings>>,
}

impl Brokers {
    /// The broker with this id.
    pub fn get(&self, id: &BrokerId) -> Option<&Broker> {
        self.by_id.get(id)
    }

    /// Every broker with its id, ascending.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&BrokerId, &Broker)> {
        self.by_id.iter()
    }

    /// How many there are.
    pub fn count(&self) -> u32 {
        u32::try_from(self.by_id.len()).unwrap_or(u32::MAX)
    }

    /// The broker with this id, if this is its current incarnation.
    pub(crate) fn in_life(&self, life: &BrokerLife) -> Option<&Broker> {
        self.get(&life.id).filter(|broker| broker.incarnation == life.incarnation)
    }

    /// Whether the broker exists and sends heartbeats.
    pub fn is_serving(&self, id: &BrokerId) -> bool {
        self.get(id).is_some_and(|broker| !broker.fenced)
    }

    /// Whether the broker should lead only partitions that no other broker can lead.
    pub(crate) fn is_spared(&self, id: &BrokerId) -> bool {
        self.is_impaired(id) || self.lacks_kafka_listener(id)
    }

    /// Whether most brokers have a Kafka listener and this one has none. Kafka's clients cannot reach what it leads.
    pub fn lacks_kafka_listener(&self, id: &BrokerId) -> bool {
        let listening = || self.by_id.values().filter(|broker| broker.has_kafka_listener() == Some(true)).count();
        self.get(id).and_then(Broker::has_kafka_listener) == Some(false) && 2 * listening() > self.by_id.len()
    }

    /// The fewest in-sync replicas that may commit under this leader, unless the stream sets a number. `None` = a
    /// majority.
    pub(crate) fn in_sync_min_under(&self, leader: &Broker) -> Option<u32> {
        let agreed = self.agreed_settings.as_ref().and_then(|agreed| agreed.rank_of(IN_SYNC_MIN_SETTING));
        agreed.map_or(leader.in_sync_min.map(Into::into), in_sync_min_of_rank)
    }

    /// Whether the broker is in maintenance, stops, or has a slow disk.
    pub(crate) fn is_impaired(&self, id: &BrokerId) -> bool {
        self.get(id).is_some_and(|broker| {
            broker.is_in_maintenance || broker.is_stopping || broker.disk.speed != DiskSpeed::Normal
        })
    }

    /// Whether the broker sends heartbeats, and its disk is marked neither as slow nor as hung.
    pub fn has_normal_disk(&self, id: &BrokerId) -> bool {
        self.get(id).is_some_and(|broker| !broker.fenced && broker.disk.speed == DiskSpeed::Normal)
    }

    /// How many partitions a broker leads.
    pub(crate) fn led_by(&self, id: &BrokerId) -> u32 {
        self.get(id).map_or(0, |broker| broker.load.led)
    }

    /// Forgets all reports that this broker is unreachable.
    pub(crate) fn forget_links_to(&mut self, id: &BrokerId) {
        for broker in self.by_id.values_mut() {
            broker.unreachable.remove(id);
        }
    }

    pub(crate) fn insert(&mut self, id: BrokerId, broker: Broker) {
        self.by_id.insert(id, broker);
    }

    pub(crate) fn get_mut(&mut self, id: &BrokerId) -> Option<&mut Broker> {
        self.by_id.get_mut(id)
    }

    pub(crate) fn remove(&mut self, id: &BrokerId) -> Option<Broker> {
        self.by_id.remove(id)
    }

    /// Adds a partition that is now open to the loads.
    pub(crate) fn count_open(&mut self, partition: &Partition) {
        self.change_load(partition, |count| *count = count.saturating_add(1));
    }

    /// Removes a partition that is no longer open from the loads.
    pub(crate) fn count_closed(&mut self, partition: &Partition) {
        self.change_load(partition, |count| *count = count.saturating_sub(1));
    }

    fn change_load(&mut self, partition: &Partition, change: impl Fn(&mut u32)) {
        for id in partition.staying() {
            if let Some(broker) = self.by_id.get_mut(id) {
                change(&mut broker.load.hosted);
            }
        }
        if let Some(broker) = partition.leader.as_ref().and_then(|id| self.by_id.get_mut(id)) {
            change(&mut broker.load.led);
        }
    }
}
