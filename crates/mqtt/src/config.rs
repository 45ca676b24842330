//! The settings of the listener.

use std::time::Duration;

use liftbridge_mqtt_state::Overlaps;
use liftbridge_types::{HostPort, StreamName};

/// The settings of the listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MqttConfig {
    /// Where it listens.
    pub address: HostPort,
    /// The stream for all topics that have no other. The names of the others begin with it.
    pub default_stream: StreamName,
    /// For how long a session outlives its connection at most.
    pub session_expiry_max: Duration,
    /// The most topic filters of all connections.
    pub filters_max: usize,
    /// What holds for each connection.
    pub connection: ConnectionConfig,
}

/// The settings of each connection. Its filters and its messages in flight together must be fewer than 65,535, because
/// each can need a packet id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConnectionConfig {
    /// What a client of 3.1.1 gets for a message that can never be stored.
    pub if_refused: IfRefused,
    /// What a session gets if several of its filters match a message.
    pub overlaps: Overlaps,
    /// The most topic filters of a session.
    pub filters_max: usize,
    /// The most shared subscriptions among them.
    pub shared_filters_max: usize,
    /// The most unacknowledged messages to a client, whatever it would take.
    pub in_flight_max: u16,
}

/// MQTT 3.1.1 has no way to refuse a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IfRefused {
    /// The server closes the connection.
    Close,
    /// The server acknowledges the message, and drops it.
    Drop,
}
