//! The state of the connections to the NATS servers, and what operators are told about it.

use std::fmt;

use async_nats::Event;
use metrics::{Counter, Gauge};
use parking_lot::Mutex;

use super::metrics::{connected, describe};
use crate::dropped::{Dropped, dropped};

/// After the first failure, operators are told again when there were this many in a row. That takes about half a
/// minute.
const FAILURES_TOLD_MIN: u32 = 32;

/// One of the two connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ConnectionKind {
    /// The connection that brings messages for streams.
    In,
    /// The client library's connection, for everything else.
    Out,
}

/// Why each connection is missing; `None` = it is there.
#[derive(Debug)]
struct Troubles {
    way_in: Option<String>,
    way_out: Option<String>,
    /// The refused subscription of a partition.
    refusal: Option<String>,
    /// Failures since both connections were last there.
    failures: u32,
}

impl Troubles {
    fn of(&mut self, way: ConnectionKind) -> &mut Option<String> {
        match way {
            ConnectionKind::In => &mut self.way_in,
            ConnectionKind::Out => &mut self.way_out,
        }
    }

    /// Why a connection is missing; `None` = both are there.
    fn first(&self) -> Option<&String> {
        self.way_in.as_ref().or(self.way_out.as_ref())
    }
}

/// The state of both connections. Operators see them as one, which is there when both are.
pub(super) struct ConnectionState {
    /// The addresses of the NATS servers, for log messages.
    servers: String,
    troubles: Mutex<Troubles>,
    /// The metric; `None` = this server is not attached to NATS servers itself.
    connected: Option<Gauge>,
    overloaded: Counter,
}

impl ConnectionState {
    /// Before the first connection.
    pub(super) fn new(servers: String) -> Self {
        describe();
        let not_yet = || Some("there was no connection yet".to_owned());
        let troubles = Troubles { way_in: not_yet(), way_out: not_yet(), refusal: None, failures: 0 };
        let connection_state = Self::over(without_secrets(&servers), troubles, Some(connected()));
        connection_state.show(0.0);
        connection_state
    }

    /// The connection of a server that reaches NATS servers only through other servers of the cluster.
    pub(super) fn through_others() -> Self {
        let not_yet = Some("no server of the cluster is attached to NATS servers".to_owned());
        let troubles = Troubles { way_in: not_yet, way_out: None, refusal: None, failures: 0 };
        Self::over("those of another server of the cluster".to_owned(), troubles, None)
    }

    fn over(servers: String, troubles: Troubles, connected: Option<Gauge>) -> Self {
        Self { servers, troubles: Mutex::new(troubles), connected, overloaded: dropped(Dropped::Overloaded) }
    }

    fn show(&self, is_connected: f64) {
        if let Some(connected) = &self.connected {
            connected.set(is_connected);
        }
    }

    /// The message for operators: why there is no connection, or which partition gets no messages over it; `None` =
    /// all is well.
    pub(super) fn trouble(&self) -> Option<String> {
        let troubles = self.troubles.lock();
        troubles.first().or(troubles.refusal.as_ref()).cloned()
    }

    /// Whether both connections are there.
    pub(super) fn is_connected(&self) -> bool {
        self.troubles.lock().first().is_none()
    }

    /// Notes a partition whose subscription is refused; `None` = none is refused.
    pub(super) fn note_refusal(&self, refusal: Option<String>) {
        self.troubles.lock().refusal = refusal;
    }

    /// Handles an event of the client library, whose connection is [`ConnectionKind::Out`].
    pub(super) fn on_event(&self, event: &Event) {
        match event {
            Event::Connected => self.restore(ConnectionKind::Out),
            Event::Disconnected | Event::Closed => self.lose(ConnectionKind::Out, "the connection broke"),
            Event::ClientError(error) => self.lose(ConnectionKind::Out, &error.to_string()),
            // The server refuses one operation, for example a subscription. The connection stays.
            Event::ServerError(error) => self.on_refusal(&error.to_string()),
            // Each of these events stands for one message that the client library has dropped.
            Event::SlowConsumer(_) => self.overloaded.increment(1),
            Event::LameDuckMode => tracing::info!(servers = self.servers, "a NATS server is about to stop"),
            Event::Draining => {}
        }
    }

    /// Logs an error that the server has sent.
    pub(super) fn on_refusal(&self, reason: &str) {
        tracing::warn!(servers = self.servers, reason, "a NATS server refuses");
    }

    /// Notes that a connection was made.
    pub(super) fn restore(&self, way: ConnectionKind) {
        let mut troubles = self.troubles.lock();
        let was_whole = troubles.first().is_none();
        *troubles.of(way) = None;
        if troubles.first().is_none() {
            troubles.failures = 0;
            self.show(1.0);
            if !was_whole {
                tracing::info!(servers = self.servers, "attached to NATS");
            }
        }
    }

    /// Notes that a connection broke, or that connecting failed. It is logged as a warning at first. If it lasts,
    /// it is logged as an error, at intervals that double.
    pub(super) fn lose(&self, way: ConnectionKind, reason: &str) {
        let mut troubles = self.troubles.lock();
        *troubles.of(way) = Some(reason.to_owned());
        troubles.failures = troubles.failures.saturating_add(1);
        let failures = troubles.failures;
        drop(troubles);
        self.show(0.0);
        let servers = self.servers.as_str();
        match is_told(failures) {
            true if failures == 1 => {
                tracing::warn!(servers, reason, "cut off from NATS; trying again until it is back");
            }
            true => {
                tracing::error!(servers, reason, failures, "still cut off from NATS; trying again until it is back")
            }
            false => tracing::debug!(servers, reason, "still cut off from NATS"),
        }
    }
}

/// Whether operators are told of this failure in a row. They are told of the first one. Beginning with
/// [`FAILURES_TOLD_MIN`] they are told each time the number has doubled.
fn is_told(failure: u32) -> bool {
    failure == 1 || (failure >= FAILURES_TOLD_MIN && failure.is_power_of_two())
}

/// The addresses without the part before an `@`, which may be a password.
fn without_secrets(servers: &str) -> String {
    let shown = |server: &str| match server.rsplit_once('@') {
        Some((_, host)) => format!("***@{host}"),
        None => server.to_owned(),
    };
    servers.split(", ").map(shown).collect::<Vec<String>>().join(", ")
}

impl fmt::Debug for ConnectionState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Link").field("servers", &self.servers).field("trouble", &self.trouble()).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use async_nats::ClientError;

    use super::*;

    #[test]
    fn operators_are_told_ever_more_seldom() {
        let told: Vec<u32> = (1..1000).filter(|failure| is_told(*failure)).collect();
        assert_eq!(told, [1, 32, 64, 128, 256, 512]);
    }

    #[test]
    fn trouble_is_known_from_the_beginning_until_there_is_a_connection_and_after_it_broke() {
        let connection_state = ConnectionState::new("nats://u:secret@a:1, b".to_owned());
        assert!(connection_state.trouble().is_some());
        assert!(!format!("{connection_state:?}").contains("secret"), "{connection_state:?}");
        connection_state.on_event(&Event::Connected);
        assert!(connection_state.trouble().is_some(), "nothing comes in yet");
        connection_state.restore(ConnectionKind::In);
        assert_eq!(connection_state.trouble(), None);
        connection_state.on_event(&Event::SlowConsumer(1));
        assert_eq!(connection_state.trouble(), None);
        connection_state.on_event(&Event::Disconnected);
        connection_state.on_event(&Event::ClientError(ClientError::Other("refused".to_owned())));
        assert!(connection_state.trouble().unwrap().contains("refused"));
    }
}
