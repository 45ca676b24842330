//! Messages that wait to be sent to the NATS servers. Their number of bytes is limited, and messages beyond the
//! limit are dropped, so a publisher never waits.

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;

use async_nats::Client;
use async_nats::client::PublishErrorKind;
use async_nats::client::traits::Publisher as _;
use async_nats::connection::State;
use async_nats::message::OutboundMessage;
use bytes::Bytes;
use metrics::Counter;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use super::destination::Destination;
use super::metrics::messages_out;
use crate::dropped::{Dropped, dropped};
use crate::own_messages::Marks;

/// The most bytes that wait to be sent. More messages are dropped and counted.
const BYTES_MAX: usize = 32 * 1024 * 1024;
/// The memory of a waiting message besides its payload.
const MESSAGE_OVERHEAD_BYTES: usize = 512;

/// Messages on their way to the NATS servers.
pub(super) struct Outbox {
    client: Client,
    /// Creates the mark in the headers of each message.
    marks: Marks,
    waiting: Mutex<OutboxState>,
    came: Notify,
    /// Whether nothing waits and nothing is being sent.
    is_empty: watch::Sender<bool>,
    sent: Counter,
}

#[derive(Default)]
struct OutboxState {
    messages: VecDeque<OutboundMessage>,
    bytes: usize,
}

impl Outbox {
    /// An empty outbox.
    pub(super) fn new(client: Client, cluster_id: Arc<str>) -> Self {
        let (waiting, came) = (Mutex::default(), Notify::new());
        let marks = Marks::new(cluster_id, client.new_inbox());
        Self { client, marks, waiting, came, is_empty: watch::Sender::new(true), sent: messages_out() }
    }

    /// Queues a message for sending, or drops it. Never waits.
    pub(super) fn push(&self, subject: &str, reply: Option<&str>, payload: Bytes) {
        if let Err(reason) = self.try_push(subject, reply, payload) {
            // Drops are rare, so looking up the counter here is cheap enough.
            dropped(reason).increment(1);
        }
    }

    fn try_push(&self, subject: &str, reply: Option<&str>, payload: Bytes) -> Result<(), Dropped> {
        let destination = Destination::new(subject, reply).ok_or(Dropped::NoSubject)?;
        if self.client.connection_state() != State::Connected {
            return Err(Dropped::Disconnected);
        }
        if payload.len() > self.client.max_payload() {
            return Err(Dropped::TooLarge);
        }
        // The mark contains the subject once more.
        let cost = (payload.len() + destination.bytes() * 2).saturating_add(MESSAGE_OVERHEAD_BYTES);
        let mut waiting = self.waiting.lock();
        if waiting.bytes.saturating_add(cost) > BYTES_MAX {
            return Err(Dropped::Full);
        }
        let was_empty = waiting.messages.is_empty();
        waiting.bytes += cost;
        // Marked under the lock, so that messages are sent in the order of their marks.
        waiting.messages.push_back(destination.message(&self.marks, payload));
        drop(waiting);
        if was_empty {
            self.came.notify_one();
        }
        Ok(())
    }

    /// Sends messages as they come. Never returns.
    pub(super) async fn run(self: Arc<Self>) {
        loop {
            let batch = std::mem::take(&mut *self.waiting.lock());
            if batch.messages.is_empty() {
                self.is_empty.send_replace(true);
                self.came.notified().await;
                self.is_empty.send_replace(false);
                continue;
            }
            for message in batch.messages {
                match self.client.publish_message(message).await {
                    Ok(()) => self.sent.increment(1),
                    Err(error) => dropped(reason(error.kind())).increment(1),
                }
            }
        }
    }

    /// Waits until all messages are sent.
    pub(super) async fn emptied(&self) {
        // An error means that the outbox itself is gone.
        let _ =
            self.is_empty.subscribe().wait_for(|is_empty| *is_empty && self.waiting.lock().messages.is_empty()).await;
    }
}

/// Why the client library does not send a message.
fn reason(error: PublishErrorKind) -> Dropped {
    match error {
        // The headers made the message too large, or the server has just lowered its limit.
        PublishErrorKind::MaxPayloadExceeded => Dropped::TooLarge,
        PublishErrorKind::InvalidSubject => Dropped::NoSubject,
        PublishErrorKind::Send => Dropped::Disconnected,
    }
}

impl fmt::Debug for Outbox {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Outbox").field("bytes", &self.waiting.lock().bytes).finish_non_exhaustive()
    }
}
