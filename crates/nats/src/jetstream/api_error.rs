//! JetStream's errors. Clients go by the two codes, which are those of nats-server.

use liftbridge_broker::{Classified, ErrorKind, JetStreamRefusal, PublishError};
use serde::Serialize;

/// The `error` of an answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct ApiError {
    /// As in HTTP.
    pub code: u16,
    /// Names the error.
    pub err_code: u16,
    /// For people.
    pub description: String,
}

impl ApiError {
    /// An error with these codes.
    pub fn new(code: u16, err_code: u16, description: impl ToString) -> Self {
        Self { code, err_code, description: description.to_string() }
    }

    /// The request cannot be carried out as it is.
    pub fn bad_request(description: impl ToString) -> Self {
        Self::new(400, 10003, description)
    }

    /// The client lacks a right.
    pub fn denied(description: impl ToString) -> Self {
        Self::new(403, 10003, description)
    }

    /// A limit of the server, or the client's share of it, is reached.
    pub fn full(description: impl ToString) -> Self {
        Self::new(503, 10023, description)
    }

    /// The same request may succeed in a moment.
    pub fn unavailable(description: impl ToString) -> Self {
        Self::new(503, 10008, description)
    }

    /// The error for a failure that has no code of its own.
    pub fn of(error: &(impl Classified + ToString)) -> Self {
        let description = error.to_string();
        match error.class().kind {
            ErrorKind::Storage | ErrorKind::Readonly => Self::new(503, 10077, description),
            ErrorKind::Full if error.class().reason == "disk-full" => Self::new(503, 10077, description),
            ErrorKind::Full => Self::full(description),
            ErrorKind::Denied => Self::denied(description),
            kind if kind.passes() => Self::unavailable(description),
            _ => Self::bad_request(description),
        }
    }

    /// The error for a message that was certainly not stored.
    pub(crate) fn of_publish(error: &PublishError) -> Self {
        match error {
            // The sequence of the last message is the offset behind it.
            PublishError::IncorrectOffset { next, .. } => Self::new(400, 10071, format!("wrong last sequence: {next}")),
            PublishError::TooLarge { .. } => Self::new(400, 10054, "message size exceeds maximum allowed"),
            PublishError::PartlyStored => Self::new(400, 10201, error),
            PublishError::JetStream(refusal) => Self::of_refusal(*refusal),
            _ => Self::of(error),
        }
    }

    fn of_refusal(refusal: JetStreamRefusal) -> Self {
        match refusal {
            JetStreamRefusal::MessagesFull | JetStreamRefusal::BytesFull | JetStreamRefusal::SubjectFull => {
                Self::new(503, 10077, refusal)
            }
            JetStreamRefusal::TimesToLiveOff => Self::new(400, 10166, refusal),
            JetStreamRefusal::InvalidTimeToLive | JetStreamRefusal::OutlivesMaxAge => Self::new(400, 10165, refusal),
            JetStreamRefusal::RollupsOff | JetStreamRefusal::InvalidRollup => Self::new(500, 10111, refusal),
            _ => Self::of(&refusal),
        }
    }
}

impl std::fmt::Display for ApiError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.description)
    }
}
