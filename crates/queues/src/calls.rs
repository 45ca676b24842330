//! What one server asks another about a queue. The server of the client has checked its rights.

use std::ops::Range;
use std::time::Duration;

use liftbridge_auth::Owner;
use liftbridge_commitlog::Batch;
use liftbridge_types::{Offset, Timestamp};

use crate::progress::Progress;
use crate::state::{State, StreamPartition};
use crate::ticket::Settlement;

/// A request to the [`Store`](crate::Store) that has the states of a queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoreCall {
    /// The id of the queue.
    pub queue: u64,
    /// What to do.
    pub action: StoreAction,
    /// The states, or their heads.
    pub states: Vec<State>,
}

/// What a [`StoreCall`] does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoreAction {
    /// Returns these states, and refuses the writes of all earlier loads. A state that does not exist becomes the one
    /// in the call. One that a later leadership has loaded is left out.
    Load,
    /// Stores these changes, and returns the heads of those that were not refused.
    Save,
    /// Returns those of these states that exist.
    Read,
    /// Returns the progress of all states of the queue.
    Describe,
}

/// The answer to a [`StoreCall`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoreAnswer {
    /// See [`StoreAction`].
    pub states: Vec<State>,
    /// See [`StoreAction::Describe`].
    pub progress: Vec<Progress>,
    /// Whether the store's server has no memory for more pending messages of the queue.
    pub is_full: bool,
}

/// Asks a leader for messages, for a worker without a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Take {
    /// The id of the queue.
    pub queue: u64,
    /// The version of the queue whose streams the client may read.
    pub version: u64,
    /// The client.
    pub owner: Option<Owner>,
    /// The most messages. With 0, the call only waits until there is one.
    pub limit: u64,
    /// About the most bytes.
    pub bytes_max: usize,
    /// How long to wait for the first message.
    pub wait: Duration,
    /// Whether the worker has messages of other leaders. Then it gets no suspect.
    pub holds_others: bool,
}

/// Messages of one partition that are delivered together.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Delivery {
    /// The partition.
    pub stream_partition: StreamPartition,
    /// Has these messages and no others.
    pub batch: Batch,
    /// Their offsets, ascending.
    pub offsets: Vec<Range<Offset>>,
    /// The number of this attempt, from 1.
    pub tries: u16,
    /// See [`Ticket::serial`](crate::Ticket::serial).
    pub serial: u64,
    /// Whether it is a suspect, which must not run beside the suspects of other leaders.
    pub is_suspect: bool,
}

impl Delivery {
    /// The number of its messages.
    pub fn count(&self) -> u64 {
        self.batch.header().record_count.into()
    }

    /// About the size of its messages without compression.
    pub fn uncompressed_bytes(&self) -> usize {
        self.batch.unpacked_bytes().max(self.batch.bytes().len())
    }
}

/// Hands verdicts to the leader of their partitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SettleTickets {
    /// The id of the queue.
    pub queue: u64,
    /// The verdicts.
    pub settlements: Vec<Settlement>,
}

/// What has become of one [`Settlement`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RangeResult {
    /// The messages whose ticket no longer counts.
    pub expired: Vec<Range<Offset>>,
    /// Whether the verdict for the other ones was not confirmed. They may come again.
    pub is_in_doubt: bool,
}

/// Asks a leader about a queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AskProgress {
    /// The id of the queue.
    pub queue: u64,
    /// Whether the leader loads the queue, because dead letters wait or the stored figures are out of date.
    pub activates: bool,
}

/// A queue as one leader knows it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LeaderProgress {
    /// The partitions that it has loaded.
    pub partitions: Vec<Progress>,
    /// The names of the workers that it has.
    pub workers: Vec<String>,
    /// Why it cannot load, save or copy.
    pub trouble: Option<String>,
}

/// An operator's change of one partition, for its leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChangePartition {
    /// The id of the queue.
    pub queue: u64,
    /// The version of the queue that the caller knows.
    pub version: u64,
    /// The partition.
    pub stream_partition: StreamPartition,
    /// The change.
    pub change: PartitionChange,
}

/// What an operator changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PartitionChange {
    /// The messages before this offset are done, and all later ones are delivered.
    Seek(Offset, DelayedMessages),
    /// These messages become available again, with a delivery count of 0.
    Redeliver(Vec<OriginalMessage>),
}

/// What a seek does with the delayed messages before its offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DelayedMessages {
    /// They are delivered when they are due.
    Keep,
    /// They are done.
    Skip,
}

/// The message that a dead letter is a copy of. Its time tells it from another message at the same offset, also after
/// a restore, which gives its stream another id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct OriginalMessage {
    /// Its offset.
    pub offset: Offset,
    /// Its time.
    pub time: Timestamp,
}

/// The answer to a [`ChangePartition`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartitionChanged {
    /// The originals that the partition no longer has.
    pub gone: Vec<OriginalMessage>,
}
