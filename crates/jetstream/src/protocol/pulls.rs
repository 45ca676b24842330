//! A request for the next messages of a pull consumer, from its arrival to its end.

use std::time::Duration;

use liftbridge_types::duration_text;
use serde::Deserialize;

use super::consumer_config::{ConsumerConfig, duration_of};
use super::json::{self, Unsupported};
use super::status::Status;

/// A shorter interval would keep the server busy.
const HEARTBEAT_MIN: Duration = Duration::from_millis(10);

const NO_GROUPS: &str = "consumers have no priority groups";
const UNSUPPORTED: &[Unsupported] = &[
    Unsupported { field: "group", alternative: NO_GROUPS },
    Unsupported { field: "min_pending", alternative: NO_GROUPS },
    Unsupported { field: "min_ack_pending", alternative: NO_GROUPS },
    Unsupported { field: "id", alternative: NO_GROUPS },
    Unsupported { field: "priority", alternative: NO_GROUPS },
];

/// What a client asks for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct PullRequest {
    batch: i64,
    max_bytes: i64,
    expires: i64,
    no_wait: bool,
    idle_heartbeat: i64,
}

impl PullRequest {
    /// Reads JSON, a number of messages, or nothing, which asks for one message.
    pub(crate) fn parse(request: &[u8]) -> Result<Self, Status> {
        let refused = |reason: &str| Status::new(400, &format!("Bad Request - {reason}"));
        if let Some(batch) = str::from_utf8(request).ok().and_then(|text| text.trim().parse().ok()) {
            return Ok(Self { batch, ..Self::default() });
        }
        let mut fields = json::fields_of(request).map_err(|error| refused(&error.description))?;
        json::remove_unsupported(&mut fields, UNSUPPORTED).map_err(|reason| refused(&reason))?;
        let request: Self = json::read(fields).map_err(|error| refused(&error.description))?;
        if request.idle_heartbeat > 0 && request.idle_heartbeat > request.expires / 2 {
            return Err(refused("heartbeat value too large"));
        }
        Ok(request)
    }

    /// Checks it against the limits of its consumer.
    pub(crate) fn check(&self, config: &ConsumerConfig) -> Result<(), Status> {
        let refused = |reason: &str| Err(Status::new(409, reason));
        if config.is_push() {
            return refused("Consumer is push based");
        }
        if config.max_batch > 0 && self.batch > config.max_batch {
            return refused(&format!("Exceeded MaxRequestBatch of {}", config.max_batch));
        }
        if let Some(limit) = duration_of(config.max_expires).filter(|_| self.expires > config.max_expires) {
            return refused(&format!("Exceeded MaxRequestExpires of {}", duration_text(limit)));
        }
        if config.max_bytes > 0 && self.max_bytes > config.max_bytes {
            return refused(&format!("Exceeded MaxRequestMaxBytes of {}", config.max_bytes));
        }
        Ok(())
    }
}

/// A request that waits for messages. Its times count from any fixed moment.
#[derive(Debug)]
pub(crate) struct Pull {
    messages_left: u64,
    bytes_left: Option<u64>,
    has_messages: bool,
    no_wait: bool,
    expires_at: Option<Duration>,
    heartbeat: Option<Duration>,
    /// When its client has last got something.
    answered_at: Duration,
}

/// What to do with a pull.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum PullStep {
    /// Keep it.
    Wait,
    /// Send its client a heartbeat, and keep it.
    Heartbeat,
    /// Drop it. With a status, send that to its client.
    End(Option<Status>),
}

impl Pull {
    pub(crate) fn new(request: PullRequest, now: Duration) -> Self {
        Self {
            messages_left: request.batch.max(1).unsigned_abs(),
            bytes_left: u64::try_from(request.max_bytes).ok().filter(|bytes| *bytes > 0),
            has_messages: false,
            no_wait: request.no_wait,
            expires_at: duration_of(request.expires).map(|time| now + time),
            heartbeat: duration_of(request.idle_heartbeat).map(|interval| interval.max(HEARTBEAT_MIN)),
            answered_at: now,
        }
    }

    /// About how many more messages of this size it takes. One more than fit tells whether it is full.
    pub(crate) fn wanted_count(&self, message_bytes: usize) -> u64 {
        let fitting = self.bytes_left.map_or(u64::MAX, |left| (left / message_bytes.max(1) as u64).saturating_add(1));
        self.messages_left.min(fitting)
    }

    /// Counts a message of this size, which must then be sent. If it has no room for it, returns its last status.
    pub(crate) fn admit(&mut self, bytes: usize, now: Duration) -> Result<(), Status> {
        if let Some(left) = self.bytes_left {
            let rest = left.checked_sub(bytes as u64);
            self.bytes_left = Some(rest.ok_or_else(|| self.last_status(409, "Message Size Exceeds MaxBytes"))?);
        }
        self.messages_left = self.messages_left.saturating_sub(1);
        self.has_messages = true;
        self.answered_at = now;
        Ok(())
    }

    /// What to do after a message was sent for it.
    pub(crate) fn after_message(&self) -> PullStep {
        match (self.messages_left, self.bytes_left) {
            (_, Some(0)) | (0, None) => PullStep::End(None),
            // The client counts the bytes that it has asked for, and must learn that the rest will not come.
            (0, Some(_)) => PullStep::End(Some(self.last_status(409, "Batch Completed"))),
            _ => PullStep::Wait,
        }
    }

    /// What to do when the consumer has no message to deliver.
    pub(crate) fn on_drained(&self) -> PullStep {
        let waits = !self.no_wait || self.expires_at.is_some() && !self.has_messages;
        if waits { PullStep::Wait } else { PullStep::End(Some(Status::new(404, "No Messages"))) }
    }

    /// What to do when the leader of the consumer does not answer.
    pub(crate) fn on_unavailable(&self) -> PullStep {
        let waits = !self.no_wait || self.expires_at.is_some();
        if waits { PullStep::Wait } else { PullStep::End(Some(self.last_status(409, "Leadership Change"))) }
    }

    /// What to do at this time.
    pub(crate) fn on_time(&mut self, now: Duration) -> PullStep {
        if self.expires_at.is_some_and(|end| end <= now) {
            return PullStep::End(Some(self.last_status(408, "Request Timeout")));
        }
        if self.heartbeat.is_some_and(|interval| self.answered_at + interval <= now) {
            self.answered_at = now;
            return PullStep::Heartbeat;
        }
        PullStep::Wait
    }

    /// When [`Self::on_time`] has something to do.
    pub(crate) fn next_time(&self) -> Option<Duration> {
        let heartbeat_at = self.heartbeat.map(|interval| self.answered_at + interval);
        self.expires_at.into_iter().chain(heartbeat_at).min()
    }

    /// A status that ends it, and says how much of it is not served.
    pub(crate) fn last_status(&self, code: u16, description: &str) -> Status {
        let status = Status::new(code, description).with("Nats-Pending-Messages", self.messages_left);
        status.with("Nats-Pending-Bytes", self.bytes_left.unwrap_or(0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pull(request: &str) -> Pull {
        Pull::new(PullRequest::parse(request.as_bytes()).unwrap(), Duration::ZERO)
    }

    fn status(code: u16, description: &str, [messages, bytes]: [u64; 2]) -> Status {
        Status::new(code, description).with("Nats-Pending-Messages", messages).with("Nats-Pending-Bytes", bytes)
    }

    #[test]
    fn a_pull_with_a_limit_on_bytes_says_what_is_left_of_it() {
        let mut pull = pull(r#"{"batch":2,"max_bytes":100}"#);
        assert_eq!(pull.admit(60, Duration::ZERO), Ok(()));
        assert_eq!(pull.after_message(), PullStep::Wait);
        assert_eq!(pull.admit(60, Duration::ZERO), Err(status(409, "Message Size Exceeds MaxBytes", [1, 40])));
        assert_eq!(pull.admit(30, Duration::ZERO), Ok(()));
        assert_eq!(pull.after_message(), PullStep::End(Some(status(409, "Batch Completed", [0, 10]))));
    }

    #[test]
    fn heartbeats_come_only_while_it_is_idle_and_until_it_expires() {
        let millis = Duration::from_millis;
        let mut pull = pull(r#"{"batch":3,"expires":250000000,"idle_heartbeat":100000000}"#);
        assert_eq!(pull.on_time(millis(100)), PullStep::Heartbeat);
        pull.admit(1, millis(180)).unwrap();
        assert_eq!(pull.on_time(millis(200)), PullStep::Wait);
        assert_eq!(pull.next_time(), Some(millis(250)));
        assert_eq!(pull.on_time(millis(250)), PullStep::End(Some(status(408, "Request Timeout", [2, 0]))));
    }

    #[test]
    fn without_waiting_it_ends_when_there_is_no_message() {
        assert_eq!(pull(r#"{"no_wait":true}"#).on_drained(), PullStep::End(Some(Status::new(404, "No Messages"))));
        assert_eq!(pull(r#"{"no_wait":true,"expires":1000}"#).on_drained(), PullStep::Wait);
        assert_eq!(pull("5").wanted_count(1), 5);
        assert_eq!(pull("").wanted_count(1), 1);
    }
}
