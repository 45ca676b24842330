//! What a worker gets with a message, and what it answers.

use std::fmt;
use std::ops::Range;
use std::str::FromStr;
use std::time::Duration;

use liftbridge_types::{Offset, PartitionId, QueueSettings, StreamId};

use crate::error::QueueError;
use crate::state::{Reason, StreamPartition};

/// The most bytes of an error that are kept.
pub const ERROR_BYTES_MAX: usize = 1024;

/// The most offsets that one request settles.
pub const SETTLED_OFFSETS_MAX: u64 = 2 * QueueSettings::OPEN_MAX as u64;

/// Names one attempt of one message. It is valid on every server, and is no proof of a right.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ticket {
    /// The id of the queue.
    pub queue: u64,
    /// The partition.
    pub stream_partition: StreamPartition,
    /// The message.
    pub offset: Offset,
    /// Tells this attempt from all others, also from those under other leaders.
    pub serial: u64,
}

impl fmt::Display for Ticket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { queue, stream_partition: StreamPartition { stream, partition }, offset, serial } = self;
        write!(f, "{queue}-{stream}-{partition}-{offset}-{serial}")
    }
}

impl FromStr for Ticket {
    type Err = QueueError;

    fn from_str(text: &str) -> Result<Self, QueueError> {
        let read = || {
            let numbers: Vec<u64> = text.splitn(5, '-').map(|number| number.parse().ok()).collect::<Option<_>>()?;
            let [queue, stream, partition, offset, serial] = numbers.try_into().ok()?;
            let partition = PartitionId::new(partition.try_into().ok()?)?;
            let stream_partition = StreamPartition { stream: StreamId::new(stream), partition };
            Some(Self { queue, stream_partition, offset: Offset::new(offset), serial })
        };
        let shown = text[..text.floor_char_boundary(100)].escape_debug();
        read()
            .ok_or_else(|| QueueError::Invalid(format!("`{shown}` is no ticket: send it as it came with its message")))
    }
}

/// What a worker says about a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// It is done.
    Ack,
    /// This attempt has failed.
    Retry {
        /// Why.
        error: String,
        /// `None` = the delay of the queue.
        delay: Option<Duration>,
    },
    /// No attempt can succeed.
    Reject {
        /// Why.
        error: String,
        /// The reason in the dead letter.
        reason: Reason,
    },
    /// The worker still works on it. Its lock begins anew.
    Extend,
    /// The worker has not begun it. The attempt does not count.
    Release,
}

impl Verdict {
    /// The verdict that clients know by this name. An error that is too long is cut.
    ///
    /// # Errors
    /// When the name is unknown, or the delay is too long.
    pub fn named(name: &str, error: &str, delay: Option<Duration>) -> Result<Self, QueueError> {
        let error = shortened(error);
        let invalid = |text: &str| Err(QueueError::Invalid(text.to_owned()));
        match name {
            "retry" if delay > Some(QueueSettings::DELAY_MAX) => invalid("the delay of a retry is at most 7d"),
            "retry" => Ok(Self::Retry { error, delay }),
            "ack" | "reject" | "extend" | "release" if delay.is_some() => invalid("only `retry` takes a delay"),
            "ack" => Ok(Self::Ack),
            "reject" => Ok(Self::Reject { error, reason: Reason::Rejected }),
            "extend" => Ok(Self::Extend),
            "release" => Ok(Self::Release),
            _ => invalid("`outcome` is `ack`, `retry`, `reject`, `extend` or `release`"),
        }
    }

    /// Its name for clients.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Ack => "ack",
            Self::Retry { .. } => "retry",
            Self::Reject { .. } => "reject",
            Self::Extend => "extend",
            Self::Release => "release",
        }
    }
}

/// Leaves out the middle of a long error. Java's traces begin with the cause, and Python's end with it.
pub(crate) fn shortened(error: &str) -> String {
    const GAP: &str = " [..] ";
    if error.len() <= ERROR_BYTES_MAX {
        return error.to_owned();
    }
    let start = &error[..error.floor_char_boundary(ERROR_BYTES_MAX / 2)];
    let end_bytes = ERROR_BYTES_MAX - start.len() - GAP.len();
    [start, GAP, &error[error.ceil_char_boundary(error.len() - end_bytes)..]].concat()
}

/// One verdict for neighbouring messages that were delivered together.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settlement {
    /// The partition.
    pub stream_partition: StreamPartition,
    /// The messages.
    pub offsets: Range<Offset>,
    /// See [`Ticket::serial`].
    pub serial: u64,
    /// The verdict.
    pub verdict: Verdict,
}

impl Settlement {
    /// The verdict for one message.
    pub fn of(Ticket { stream_partition, offset, serial, .. }: Ticket, verdict: Verdict) -> Self {
        Self { stream_partition, offsets: offset..offset.next(), serial, verdict }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_error_keeps_its_start_and_its_end() {
        let error = shortened(&format!("Traceback{}ValueError!", "é".repeat(999)));
        assert!(error.starts_with("Traceback") && error.ends_with("ValueError!") && error.len() <= ERROR_BYTES_MAX);
    }

    #[test]
    fn a_ticket_is_read_back_from_its_text_and_other_texts_are_named() {
        let ticket: Ticket = "7-12-3-40-18446744073709551615".parse().unwrap();
        assert_eq!(ticket.to_string().parse(), Ok(ticket));
        for text in ["", "7-12-3-40", "7-12-3-40-1-2", "7-12-4294967295-40-1", "a-b-c-d-e"] {
            assert!(text.parse::<Ticket>().unwrap_err().to_string().starts_with(&format!("`{text}` is no ticket")));
        }
    }
}
