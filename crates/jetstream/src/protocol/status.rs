//! The messages without a payload that tell a client how its request stands.

use std::fmt::{Display, Write};

use liftbridge_nats::{ApiError, NatsMessage};

/// A header block with a status.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Status(String);

/// The last message that a consumer has delivered.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub(crate) struct Sequences {
    pub(crate) consumer_seq: u64,
    pub(crate) stream_seq: u64,
}

impl Status {
    pub(crate) fn new(code: u16, description: &str) -> Self {
        // A description may repeat what a client has sent.
        Self(format!("NATS/1.0 {code} {}\r\n\r\n", description.replace(['\r', '\n'], " ")))
    }

    /// What a request gets that nothing listens to. For a pull, clients take it to mean that the consumer is gone.
    pub(crate) fn no_responders() -> Self {
        Self("NATS/1.0 503\r\n\r\n".to_owned())
    }

    pub(crate) fn of(error: &ApiError) -> Self {
        Self::new(error.code, &error.description)
    }

    pub(crate) fn heartbeat(last: Sequences) -> Self {
        let status = Self::new(100, "Idle Heartbeat");
        status.with("Nats-Last-Consumer", last.consumer_seq).with("Nats-Last-Stream", last.stream_seq)
    }

    #[must_use]
    pub(crate) fn with(mut self, name: &str, value: impl Display) -> Self {
        self.0.truncate(self.0.len() - "\r\n".len());
        let _ = write!(self.0, "{name}: {value}\r\n\r\n");
        self
    }

    pub(crate) fn to<'a>(&'a self, inbox: &'a str) -> NatsMessage<'a> {
        NatsMessage { subject: inbox, reply: None, headers: Some(self.0.as_bytes()), payload: b"" }
    }
}
