//! Acknowledged messages that wait to be handed to the other streams on their subject. See `publish/late_relay`.

use std::collections::{BTreeMap, VecDeque};

use liftbridge_auth::Owner;
use liftbridge_partition::{Acked, Admission, AdmissionPermit, Publish, PublishReply};
use liftbridge_types::StreamId;
use parking_lot::Mutex;

use crate::external_subscribers::InboxAcks;
use crate::streams::Target;

/// The most memory for messages that are still to be relayed to other streams. Beyond it, their publishers wait.
const WAITING_BYTES_MAX: usize = 16 * 1024 * 1024;

/// The acknowledged messages that other streams do not have yet.
#[derive(Debug)]
pub(crate) struct LateRelay {
    pub(crate) room: Admission,
    /// One queue for each stream that has a task now. A receiver with a slow schema check thus holds up only the
    /// streams on its own subject.
    queues: Mutex<BTreeMap<StreamId, VecDeque<Stored>>>,
}

#[derive(Debug)]
pub(crate) struct Stored {
    pub(crate) target: Target,
    pub(crate) request: Publish,
    pub(crate) publisher: Option<Owner>,
    pub(crate) acks: Option<InboxAcks>,
    pub(crate) acked: Acked,
    pub(crate) reply: PublishReply,
    pub(crate) _room: AdmissionPermit,
}

impl Default for LateRelay {
    fn default() -> Self {
        Self { room: Admission::of_users(WAITING_BYTES_MAX), queues: Mutex::default() }
    }
}

impl LateRelay {
    /// Returns whether a task has to be started for the message's stream.
    pub(crate) fn push(&self, stored: Stored) -> bool {
        let stream = stored.target.stream.id;
        let mut queues = self.queues.lock();
        let is_idle = !queues.contains_key(&stream);
        queues.entry(stream).or_default().push_back(stored);
        is_idle
    }

    /// After `None`, the task has to end.
    pub(crate) fn pop(&self, stream: StreamId) -> Option<Stored> {
        let mut queues = self.queues.lock();
        let next = queues.get_mut(&stream)?.pop_front();
        if next.is_none() {
            queues.remove(&stream);
        }
        next
    }
}
