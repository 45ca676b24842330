//! The MQTT connections of this server, so that other servers can end them.

use std::collections::{BTreeMap, BTreeSet};

use liftbridge_mqtt_state::Eviction;
use liftbridge_types::Timestamp;
use parking_lot::Mutex;
use tokio::sync::watch;

#[derive(Debug, Default)]
pub(crate) struct MqttConnections(Mutex<Connections>);

#[derive(Debug, Default)]
struct Connections {
    by_number: BTreeMap<u64, Connection>,
    last_number: u64,
}

#[derive(Debug)]
struct Connection {
    eviction: EvictionSender,
    /// The partition of `__mqtt` that has given it a session.
    opened_in: Option<u32>,
}

/// It is closed when its connection has saved the session for the last time.
type EvictionSender = watch::Sender<Option<Eviction>>;

impl MqttConnections {
    /// Returns the number of the connection. Numbers follow the clock, because message ids are made of them, and a
    /// restored cluster counts its incarnations anew.
    pub(crate) fn add(&self, eviction: EvictionSender, now: Timestamp) -> u64 {
        let mut connections = self.0.lock();
        let number = now.as_nanos().unsigned_abs().max(connections.last_number + 1);
        connections.last_number = number;
        connections.by_number.insert(number, Connection { eviction, opened_in: None });
        number
    }

    pub(crate) fn on_opened(&self, number: u64, partition: u32) {
        self.0.lock().by_number.entry(number).and_modify(|connection| connection.opened_in = Some(partition));
    }

    pub(crate) fn remove(&self, number: u64) {
        self.0.lock().by_number.remove(&number);
    }

    pub(crate) fn has_had_any(&self) -> bool {
        self.0.lock().last_number > 0
    }

    pub(crate) fn contains(&self, number: u64) -> bool {
        self.0.lock().by_number.contains_key(&number)
    }

    pub(crate) fn opened_in(&self, partition: u32) -> BTreeSet<u64> {
        let connections = self.0.lock();
        connections.by_number.iter().filter(|(_, it)| it.opened_in == Some(partition)).map(|(it, _)| *it).collect()
    }

    pub(crate) fn evict(&self, number: u64, reason: Eviction) -> Option<EvictionSender> {
        let eviction = self.0.lock().by_number.get(&number)?.eviction.clone();
        eviction.send_replace(Some(reason));
        Some(eviction)
    }

    pub(crate) fn evict_all(&self, reason: Eviction) {
        for connection in self.0.lock().by_number.values() {
            connection.eviction.send_replace(Some(reason));
        }
    }
}
