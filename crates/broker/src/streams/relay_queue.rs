//! Acknowledged messages that wait to be handed to the other streams on their subject. See `publish/late_relay`.

use std::collections::VecDeque;

use liftbridge_partition::{Acked, Admission, AdmissionPermit, Publish, PublishReply};
use parking_lot::Mutex;

use crate::audience::InboxAcks;
use crate::streams::Target;

/// The most memory for messages that are still to be relayed to other streams. Beyond it, their publishers wait.
const WAITING_BYTES_MAX: usize = 16 * 1024 * 1024;

/// The acknowledged messages that other streams do not have yet.
#[derive(Debug)]
pub(crate) struct LateRelay {
    pub(crate) room: Admission,
    /// `None` while no task works on the queue.
    queue: Mutex<Option<VecDeque<Stored>>>,
}

#[derive(Debug)]
pub(crate) struct Stored {
    pub(crate) target: Target,
    pub(crate) request: Publish,
    pub(crate) acks: Option<InboxAcks>,
    pub(crate) acked: Acked,
    pub(crate) reply: PublishReply,
    pub(crate) _room: AdmissionPermit,
}

impl Default for LateRelay {
    fn default() -> Self {
        Self { room: Admission::new(WAITING_BYTES_MAX), queue: Mutex::default() }
    }
}

impl LateRelay {
    /// Returns whether a task has to be started.
    pub(crate) fn push(&self, stored: Stored) -> bool {
        let mut queue = self.queue.lock();
        let is_idle = queue.is_none();
        queue.get_or_insert_default().push_back(stored);
        is_idle
    }

    /// After `None`, the task has to end.
    pub(crate) fn pop(&self) -> Option<Stored> {
        let mut queue = self.queue.lock();
        queue.take_if(|waiting| waiting.is_empty());
        queue.as_mut()?.pop_front()
    }
}
