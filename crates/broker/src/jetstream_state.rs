//! What the leader of a JetStream stream remembers of its last look at the consumers. `jetstream/retention` uses it.

use std::collections::BTreeMap;
use std::sync::Arc;

use liftbridge_queues::Head;
use liftbridge_subject_index::{OffsetSet, SubjectFilter};
use liftbridge_types::{JetStreamSettings, Offset, StreamId};
use parking_lot::Mutex;
use tokio::time::Instant;

/// The messages that one consumer keeps in its stream.
#[derive(Clone, Debug)]
pub(crate) struct ConsumerNeeds {
    /// The version of its queue.
    pub(crate) version: u64,
    pub(crate) filter: SubjectFilter,
    /// Its unfinished offsets, and all that it has not reached.
    pub(crate) offsets: Arc<OffsetSet>,
    /// The state that they are from. `None` if that is not available, so that it needs every message.
    pub(crate) head: Option<Head>,
}

/// A look at the consumers, after which all messages were removed that they did not need.
#[derive(Debug, Default)]
pub(crate) struct Sweep {
    /// See `StateSnapshot::leadership`.
    pub(crate) leadership: u64,
    /// The end of the messages then.
    pub(crate) end: Offset,
    /// By the ids of their queues.
    pub(crate) consumers: BTreeMap<u64, ConsumerNeeds>,
    /// Since when the state of some consumer has been unavailable in each sweep.
    pub(crate) incomplete_since: Option<Instant>,
    /// The limits that the remaining messages were held to, unless that had to wait.
    pub(crate) limits: Option<Arc<JetStreamSettings>>,
    pub(crate) began_at: Option<Instant>,
    /// When it has removed messages, if there were any.
    pub(crate) removed_at: Option<Instant>,
}

/// The last sweep of each stream. Its lock lets one sweep run at a time.
#[derive(Debug, Default)]
pub(crate) struct Sweeps(Mutex<BTreeMap<StreamId, Arc<tokio::sync::Mutex<Sweep>>>>);

impl Sweeps {
    pub(crate) fn of(&self, stream: StreamId) -> Arc<tokio::sync::Mutex<Sweep>> {
        Arc::clone(self.0.lock().entry(stream).or_default())
    }

    pub(crate) fn keep_only(&self, is_kept: impl Fn(StreamId) -> bool) {
        self.0.lock().retain(|stream, _| is_kept(*stream));
    }
}
