//! The limits of a client, with their defaults.

use std::time::Duration;

use liftbridge_types::{Compression, MESSAGE_BYTES_LIMIT};

use crate::error::CallError;
use crate::retry::{RetryFor, RetryPlan, Tries};

/// How much larger than its message an answer may be: it also has the names of stream and subjects, and the lengths
/// of headers.
const MESSAGE_SLACK_BYTES: usize = 4 * 1024 * 1024;

/// How many messages, and how many bytes of them, may wait for acks. Publishing waits while the window is full. A
/// message that is larger than the whole window may be outstanding alone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerWindow {
    /// Messages; at least 1. Default: 4096.
    pub messages: u32,
    /// Bytes of keys, values and headers; at least 1. Default: 64 MiB.
    pub bytes: u32,
}

impl Default for ProducerWindow {
    fn default() -> Self {
        Self { messages: 4096, bytes: 64 * 1024 * 1024 }
    }
}

/// All limits of a client, and the compression of its messages.
#[derive(Clone, Debug)]
pub(crate) struct Limits {
    pub connect_timeout: Duration,
    pub request_timeout: Duration,
    pub ack_timeout: Duration,
    /// How long a server may take to begin an `Append` call, at the first try.
    pub append_begin_timeout: Duration,
    pub resubscribe_window: Duration,
    pub message_bytes_max: usize,
    pub window: ProducerWindow,
    pub compression: Compression,
    /// Whether `Producer` and `Subscription` use `liftbridge.v1.Batches` where they can.
    pub uses_batches: bool,
    /// Whether producers without a name stamp their messages under `ALL`.
    pub is_idempotent: bool,
    pub retries: RetryPlan,
    pub on_dead_connection: fn(&CallError),
    pub on_lost_cluster: fn(&str),
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            connect_timeout: Duration::from_secs(5),
            request_timeout: Duration::from_secs(10),
            ack_timeout: Duration::from_secs(5),
            append_begin_timeout: Duration::from_secs(1),
            resubscribe_window: Duration::from_secs(30),
            message_bytes_max: MESSAGE_BYTES_LIMIT + MESSAGE_SLACK_BYTES,
            window: ProducerWindow::default(),
            compression: Compression::NONE,
            uses_batches: true,
            is_idempotent: true,
            retries: RetryPlan::DEFAULT,
            on_dead_connection: |_| {},
            on_lost_cluster: |_| {},
        }
    }
}

impl Limits {
    /// The retries of one call.
    pub(crate) fn tries(&self, retry_for: RetryFor) -> Tries {
        self.retries.within(self.request_timeout, retry_for)
    }
}
