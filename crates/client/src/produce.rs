//! Publishing many messages to one stream, in batches that the client encodes ([`StreamProducer`]).
//!
//! Each partition has its own [`line`]: messages are gathered in an open batch, and a task sends full batches over one
//! `Append` call to the partition's leader.

mod ack;
mod append_call;
mod carrier;
mod encoded;
mod line;
mod memory;
mod options;
mod record;
mod sender;
mod transaction_lines;

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use liftbridge_types::KeyHash;
use liftbridge_types::PartitionId;

pub use ack::{PendingAck, Stored};
pub(crate) use append_call::{AppendCall, Appended, Unanswered};
pub use options::StreamProducerBuilder;
pub use record::Record;
pub(crate) use record::stored_headers_of;
pub(crate) use sender::{BatchSource, BatchTry, Broken, Sender};
pub(crate) use transaction_lines::TransactionLines;

use crate::client::Client;
use crate::error::PublishError;
use crate::idempotence::Lost;
use crate::produce::line::{Line, Shared};

impl Client {
    /// Starts to set up a producer for one stream, which publishes in batches. It takes more messages a second
    /// than a [`Producer`](crate::Producer), because it keeps nothing for each message.
    pub fn producer_for(&self, stream: impl Into<String>) -> StreamProducerBuilder {
        StreamProducerBuilder::new(self.clone(), stream.into())
    }
}

/// Publishes many messages to one stream, in batches. Cheap to clone; clones share everything.
///
/// Messages of one partition are stored in the order in which they were sent, also when batches are sent again. A batch
/// that was certainly not stored is sent again until the producer gives up.
///
/// Under [`AckPolicy::All`](crate::AckPolicy::All) the producer is idempotent, as a [`Producer`](crate::Producer) is:
/// it also sends a batch again that may have been stored, and the partition stores it only once. Otherwise such a batch
/// is sent again only with [`StreamProducerBuilder::at_least_once`].
///
/// When the last clone is dropped, the messages that were taken are still sent. [`StreamProducer::flush`] waits for
/// them.
#[derive(Clone)]
pub struct StreamProducer(Arc<Lines>);

/// The lines to the partitions of the stream. Dropping this ends them after their last batch.
struct Lines {
    lines: Vec<Arc<Line>>,
    key_hash: KeyHash,
    shared: Arc<Shared>,
    /// The partition of messages without a key. It changes with each batch.
    turn: AtomicU32,
}

impl StreamProducer {
    fn new(lines: Vec<Arc<Line>>, key_hash: KeyHash, shared: Arc<Shared>) -> Self {
        // Several producers must not all begin with the same partition.
        let turn = AtomicU32::new(rand::random());
        Self(Arc::new(Lines { lines, key_hash, shared, turn }))
    }

    /// Takes a message, and waits while the producer's memory is used up. The returned future resolves to the outcome.
    /// It may be dropped: the message is published all the same.
    ///
    /// # Errors
    /// When the message can never be stored, or there is no such partition.
    pub async fn send(&self, record: Record<'_>) -> Result<PendingAck, PublishError> {
        self.0.shared.memory.has_room().await;
        self.push(record)
    }

    /// Takes a message if there is room for it now. `None` = there is none.
    ///
    /// # Errors
    /// As [`StreamProducer::send`].
    pub fn try_send(&self, record: Record<'_>) -> Result<Option<PendingAck>, PublishError> {
        if self.0.shared.memory.is_full() { Ok(None) } else { self.push(record).map(Some) }
    }

    /// Waits until every message that was taken so far is stored or given up.
    pub async fn flush(&self) {
        for line in &self.0.lines {
            line.flushed().await;
        }
    }

    /// The losses that were found since the last call. Each loss is also logged as a warning.
    pub fn take_losses(&self) -> Vec<Lost> {
        self.0.shared.identity.losses().take()
    }

    fn push(&self, record: Record<'_>) -> Result<PendingAck, PublishError> {
        let lines = &self.0.lines;
        let count = u32::try_from(lines.len()).unwrap_or(u32::MAX);
        let partition = match (record.partition, record.key) {
            (Some(partition), _) => partition,
            (None, Some(key)) => self.0.key_hash.partition_of(key, count),
            (None, None) => self.0.partition_in_turn(&record, count),
        };
        let line = usize::try_from(partition.get()).ok().and_then(|number| lines.get(number));
        let line =
            line.ok_or_else(|| PublishError::NotFound { message: format!("there is no partition {partition}") })?;
        line.push(record)
    }
}

impl Lines {
    /// The partition of the next message without a key. Such messages go to one partition for as long as it has an open
    /// batch with room, because large batches cost less, and then to the next partition.
    fn partition_in_turn(&self, record: &Record<'_>, count: u32) -> PartitionId {
        let mut turn = self.turn.load(Ordering::Relaxed);
        if !self.lines.get(turn as usize).is_some_and(|line| line.has_open_batch_for(record)) {
            turn = turn.wrapping_add(1).checked_rem(count).unwrap_or_default();
            self.turn.store(turn, Ordering::Relaxed);
        }
        PartitionId::new(turn).unwrap_or_default()
    }
}

impl fmt::Debug for StreamProducer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StreamProducer").field("partitions", &self.0.lines.len()).finish_non_exhaustive()
    }
}

impl Drop for Lines {
    fn drop(&mut self) {
        self.lines.iter().for_each(|line| line.end());
    }
}

#[cfg(test)]
mod tests;
