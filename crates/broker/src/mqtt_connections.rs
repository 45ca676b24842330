//! The MQTT connections of this server, so that other servers can end them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use liftbridge_mqtt_state::Eviction;
use liftbridge_types::Timestamp;
use parking_lot::{Mutex, RwLock};
use tokio::sync::watch;
use tokio::time::Instant;

/// How long an earlier connection may take to save its session. Then the next one goes on without it.
pub(crate) const EVICTION_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(crate) struct MqttConnections {
    connections: Mutex<Connections>,
    pub(crate) pauses: RwLock<Pauses>,
}

/// Notices when the process has stood still for so long that it may have missed an eviction.
#[derive(Debug, Default)]
pub(crate) struct Pauses {
    last_tick: Option<Instant>,
    last_end: Option<Instant>,
}

impl Pauses {
    pub(crate) fn on_tick(&mut self, now: Instant) {
        if self.last_tick.replace(now).is_some_and(|before| now >= before + EVICTION_TIMEOUT) {
            self.last_end = Some(now);
        }
    }

    /// After a pause, a connection may run before the next tick does.
    pub(crate) fn has_any_since(&self, since: Instant, now: Instant) -> bool {
        self.last_end > Some(since) || now >= self.last_tick.map_or(since, |tick| tick.max(since)) + EVICTION_TIMEOUT
    }
}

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
        let mut connections = self.connections.lock();
        let number = now.as_nanos().unsigned_abs().max(connections.last_number + 1);
        connections.last_number = number;
        connections.by_number.insert(number, Connection { eviction, opened_in: None });
        number
    }

    pub(crate) fn on_opened(&self, number: u64, partition: u32) {
        self.connections.lock().by_number.entry(number).and_modify(|connection| connection.opened_in = Some(partition));
    }

    pub(crate) fn remove(&self, number: u64) {
        self.connections.lock().by_number.remove(&number);
    }

    pub(crate) fn has_had_any(&self) -> bool {
        self.connections.lock().last_number > 0
    }

    pub(crate) fn contains(&self, number: u64) -> bool {
        self.connections.lock().by_number.contains_key(&number)
    }

    pub(crate) fn opened_in(&self, partition: u32) -> BTreeSet<u64> {
        let connections = self.connections.lock();
        connections.by_number.iter().filter(|(_, it)| it.opened_in == Some(partition)).map(|(it, _)| *it).collect()
    }

    pub(crate) fn evict(&self, number: u64, reason: Eviction) -> Option<EvictionSender> {
        let eviction = self.connections.lock().by_number.get(&number)?.eviction.clone();
        eviction.send_replace(Some(reason));
        Some(eviction)
    }

    pub(crate) fn evict_all(&self, reason: Eviction) {
        for connection in self.connections.lock().by_number.values() {
            connection.eviction.send_replace(Some(reason));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_is_noticed_before_and_after_the_next_tick() {
        let start = Instant::now();
        let at = |millis| start + Duration::from_millis(millis);
        let mut pauses = Pauses::default();
        [500, 1_000, 1_500].into_iter().for_each(|millis| pauses.on_tick(at(millis)));
        assert!(!pauses.has_any_since(start, at(1_900)));

        assert!(pauses.has_any_since(start, at(4_000)));
        pauses.on_tick(at(4_001));
        assert!(pauses.has_any_since(start, at(4_002)));
        assert!(!pauses.has_any_since(at(4_002), at(4_100)));
    }
}
