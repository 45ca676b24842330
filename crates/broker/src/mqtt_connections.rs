//! The MQTT connections of this server, so that other servers can end them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use liftbridge_mqtt_state::Eviction;
use liftbridge_types::Timestamp;
use parking_lot::{Mutex, RwLock};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::mqtt_candidates::CandidateOutbox;

/// How long the server of an earlier connection may be silent. Then the next connection goes on without its last save.
pub(crate) const EVICTION_TIMEOUT: Duration = Duration::from_secs(1);
/// After this time, that server answers that the connection still works on its client's last packets.
pub(crate) const EVICTION_ANSWER_TIME: Duration = Duration::from_millis(800);

#[derive(Debug, Default)]
pub(crate) struct MqttConnections {
    connections: Mutex<Connections>,
    pub(crate) pauses: RwLock<Pauses>,
    /// Their retained messages.
    pub(crate) candidates: Arc<CandidateOutbox>,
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
    by_number: BTreeMap<u64, EvictionSender>,
    /// The numbers of the connections that have a session, by the partition of `__mqtt` that has given it.
    opened: BTreeMap<u32, BTreeSet<u64>>,
    last_number: u64,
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
        connections.by_number.insert(number, eviction);
        number
    }

    pub(crate) fn on_opened(&self, number: u64, partition: u32) {
        let mut connections = self.connections.lock();
        if connections.by_number.contains_key(&number) {
            connections.opened.entry(partition).or_default().insert(number);
        }
    }

    pub(crate) fn remove(&self, number: u64) {
        let mut connections = self.connections.lock();
        connections.by_number.remove(&number);
        for numbers in connections.opened.values_mut() {
            numbers.remove(&number);
        }
    }

    pub(crate) fn has_had_any(&self) -> bool {
        self.connections.lock().last_number > 0
    }

    pub(crate) fn contains(&self, number: u64) -> bool {
        self.connections.lock().by_number.contains_key(&number)
    }

    pub(crate) fn opened_in(&self, partition: u32) -> BTreeSet<u64> {
        self.connections.lock().opened.get(&partition).cloned().unwrap_or_default()
    }

    pub(crate) fn evict(&self, number: u64, reason: Eviction) -> Option<EvictionSender> {
        let eviction = self.connections.lock().by_number.get(&number)?.clone();
        eviction.send_replace(Some(reason));
        Some(eviction)
    }

    pub(crate) fn evict_all(&self, reason: Eviction) {
        for eviction in self.connections.lock().by_number.values() {
            eviction.send_replace(Some(reason));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partition_lists_the_connections_that_it_has_opened_while_they_last() {
        let connections = MqttConnections::default();
        let add = |()| connections.add(watch::Sender::new(None), Timestamp::from_nanos(0));
        let [open, elsewhere, closed, closed_early, _connecting] = [(); 5].map(add);
        connections.on_opened(open, 1);
        connections.on_opened(elsewhere, 2);
        connections.on_opened(closed, 1);
        connections.remove(closed);
        connections.remove(closed_early);
        connections.on_opened(closed_early, 1);
        assert_eq!(connections.opened_in(1), BTreeSet::from([open]));
    }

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
