//! The settings of the listener.

use std::time::Duration;

use liftbridge_types::{HostPort, StreamName};

/// The settings of the listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MqttConfig {
    /// Where it listens.
    pub address: HostPort,
    /// The stream for all topics that have no other. The names of the others begin with it.
    pub default_stream: StreamName,
    /// What a client of 3.1.1 gets for a message that can never be stored.
    pub if_refused: IfRefused,
    /// For how long a session outlives its connection at most.
    pub session_expiry_max: Duration,
    /// The most topic filters of all connections.
    pub filters_max: usize,
}

/// MQTT 3.1.1 has no way to refuse a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IfRefused {
    /// The server closes the connection.
    Close,
    /// The server acknowledges the message, and drops it.
    Drop,
}
