//! Sends clients away while this server has lost its cluster, so that they connect to another one.
//!
//! The server cannot know whether another one is better off, and a NATS client cannot ask. So each client is served
//! for a moment, and then its connection is closed. A client that keeps coming back has no better server, and may stay.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::net::IpAddr;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

/// How long a client may stay that was not sent away lately. That is enough for a tool that makes one request.
const FIRST_STAY: Duration = Duration::from_secs(3);
/// How long it may stay when it comes back. Some libraries and load balancers choose a server at random, so one return
/// proves nothing.
const FURTHER_STAY: Duration = Duration::from_secs(2);
/// A client insists once it has been sent away again and again for this long.
const INSISTING_AFTER: Duration = Duration::from_secs(7);
/// How long it may stay then. Another server may have come back afterwards.
const INSISTING_STAY: Duration = Duration::from_mins(1);
/// How long a client may take to come back. It first tries the other servers, and waits seconds for each.
const RETURN_TIME_MAX: Duration = Duration::from_secs(20);
/// The most clients that are remembered. Others count as new each time.
const CLIENTS_MAX: usize = 65_536;
/// The least time between two searches for clients that can be forgotten.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

/// Recognises a client on its next connection. NATS has no id for that, so similar clients of a host share one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct ClientKey(u64);

impl ClientKey {
    /// The key of a client at this address that says this about itself.
    pub(crate) fn new(address: IpAddr, description: impl Hash) -> Self {
        let mut hasher = DefaultHasher::new();
        (address, description).hash(&mut hasher);
        Self(hasher.finish())
    }
}

/// When a client was sent away, in a series in which it came back each time.
#[derive(Clone, Copy, Debug)]
struct Series {
    first: Instant,
    last: Instant,
}

/// The clients that were sent away lately.
#[derive(Debug, Default)]
struct History {
    clients: HashMap<ClientKey, Series>,
    swept_at: Option<Instant>,
}

/// One connection during an outage.
#[derive(Clone, Copy, Debug)]
struct Visit {
    stay: Duration,
    /// When its client was first sent away; `None` = it is new.
    first_sent_away: Option<Instant>,
}

impl History {
    fn on_arrival(&self, client: ClientKey, now: Instant) -> Visit {
        let series = self.clients.get(&client).filter(|series| now - series.last <= RETURN_TIME_MAX);
        let stay = match series {
            None => FIRST_STAY,
            Some(series) if series.last - series.first < INSISTING_AFTER => FURTHER_STAY,
            Some(_) => INSISTING_STAY,
        };
        Visit { stay, first_sent_away: series.map(|series| series.first) }
    }

    fn on_sent_away(&mut self, client: ClientKey, first_sent_away: Option<Instant>, now: Instant) {
        if self.swept_at.is_none_or(|swept_at| now - swept_at >= SWEEP_INTERVAL) {
            self.clients.retain(|_, series| now - series.last <= RETURN_TIME_MAX);
            self.swept_at = Some(now);
        }
        let first = first_sent_away.unwrap_or(now);
        if let Some(series) = self.clients.get_mut(&client) {
            *series = Series { first: series.first.min(first), last: now };
        } else if self.clients.len() < CLIENTS_MAX {
            self.clients.insert(client, Series { first, last: now });
        }
    }
}

/// Tells each connection when it has to end.
#[derive(Debug, Default)]
pub(crate) struct Dismissals {
    is_cluster_lost: watch::Sender<bool>,
    history: Mutex<History>,
}

impl Dismissals {
    /// Notes that an outage begins or ends.
    pub(crate) fn set_cluster_lost(&self, is_lost: bool) {
        // A client that had no better server during the last outage may have one now.
        *self.history.lock() = History::default();
        self.is_cluster_lost.send_replace(is_lost);
    }

    /// Returns when a client that has just logged in has to leave.
    pub(crate) async fn until_due(&self, client: ClientKey) {
        let mut is_lost = self.is_cluster_lost.subscribe();
        if *is_lost.borrow_and_update() {
            let visit = self.history.lock().on_arrival(client, Instant::now());
            if timeout(visit.stay, is_lost.changed()).await.is_err() {
                return self.history.lock().on_sent_away(client, visit.first_sent_away, Instant::now());
            }
        }
        // The sender is a part of `self`, so this cannot fail.
        let _ = is_lost.wait_for(|is_lost| *is_lost).await;
        self.history.lock().on_sent_away(client, None, Instant::now());
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    const CLIENT: ClientKey = ClientKey(1);

    fn lost() -> Dismissals {
        let dismissals = Dismissals::default();
        dismissals.set_cluster_lost(true);
        dismissals
    }

    /// How many seconds a client stays that connects after this pause.
    async fn stay(dismissals: &Dismissals, client: ClientKey, pause_seconds: u64) -> u64 {
        advance(Duration::from_secs(pause_seconds)).await;
        let arrived_at = Instant::now();
        dismissals.until_due(client).await;
        arrived_at.elapsed().as_secs()
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_gets_several_chances_to_leave_and_then_stays() {
        for (pause_seconds, stays) in [
            (0, [3, 2, 2, 2, 2, 60, 60]),
            (2, [3, 2, 2, 60, 60, 60, 60]),
            (10, [3, 2, 60, 60, 60, 60, 60]),
            (21, [3; 7]),
        ] {
            let dismissals = lost();
            for expected in stays {
                assert_eq!(stay(&dismissals, CLIENT, pause_seconds).await, expected, "pauses of {pause_seconds} s");
            }
            assert_eq!(stay(&dismissals, ClientKey(2), 0).await, 3, "another client is new");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn many_clients_with_one_key_do_not_count_as_one_that_insists() {
        let dismissals = lost();
        futures_util::future::join_all((0..100).map(|_| dismissals.until_due(CLIENT))).await;
        assert_eq!(stay(&dismissals, CLIENT, 0).await, 2);
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_stays_once_the_cluster_is_found_and_leaves_at_the_next_outage() {
        let dismissals = lost();
        let mut due = std::pin::pin!(dismissals.until_due(CLIENT));
        assert!(timeout(FIRST_STAY / 2, due.as_mut()).await.is_err());
        dismissals.set_cluster_lost(false);
        assert!(timeout(Duration::from_hours(1), due.as_mut()).await.is_err());
        dismissals.set_cluster_lost(true);
        timeout(Duration::ZERO, due).await.expect("it leaves at once");
    }

    #[test]
    fn the_history_has_a_bound_and_forgets_clients_that_stay_away() {
        let mut history = History::default();
        let now = Instant::now();
        (0..=CLIENTS_MAX as u64).for_each(|number| history.on_sent_away(ClientKey(number), None, now));
        assert_eq!(history.clients.len(), CLIENTS_MAX);
        history.on_sent_away(CLIENT, None, now + RETURN_TIME_MAX * 2);
        assert_eq!(history.clients.len(), 1);
    }
}
