//! The messages that wait for one connection, and how far each partition has been searched for it.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use liftbridge_mqtt_state::{PartitionKey, PartitionOffset};
use liftbridge_pool::Claim;
use liftbridge_subject_tree::{ListIndex, TreeEntry};
use liftbridge_types::Offset;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::message::LoggedMessage;

pub(super) const MAILBOX_BYTES_MAX: usize = 1024 * 1024;
/// Memory is claimed in such steps, so that most messages take no lock that connections share.
const CLAIM_STEP_BYTES: usize = 16 * 1024;

/// Tells a tail from the earlier and later ones of its partition. There can be a gap between two of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct TailId(pub(super) u64);

/// Each matching message before the offset is in the mailbox, or was taken from it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ReadPosition {
    /// This tail brings the later ones. So the same holds for all that it has passed.
    AtTail(Offset, TailId),
    /// The session has to read the later ones by itself.
    CatchingUp(Offset),
}

impl ReadPosition {
    /// The offset before which it has all matching messages, if its tail has `passed` that far.
    pub(super) fn searched_end(self, passed: Option<Offset>) -> Offset {
        match self {
            Self::AtTail(next, _) => next.max(passed.unwrap_or_default()),
            Self::CatchingUp(next) => next,
        }
    }
}

#[derive(Debug)]
pub(super) struct Mailbox {
    pub(super) contents: Mutex<Contents>,
    /// Notified when an empty mailbox gets a message.
    pub(super) filled: Notify,
}

#[derive(Debug)]
pub(super) struct Contents {
    pub(super) positions: BTreeMap<PartitionKey, ReadPosition>,
    pub(super) messages: VecDeque<Arc<LoggedMessage>>,
    bytes: usize,
    claim: Claim,
}

/// An entry in the tree of subscribers.
#[derive(Clone, Debug)]
pub(super) struct Route {
    pub(super) mailbox: Arc<Mailbox>,
    pub(super) place: Arc<ListIndex>,
}

impl TreeEntry for Route {
    fn place(&self) -> &ListIndex {
        &self.place
    }
}

impl Mailbox {
    pub(super) fn new(claim: Claim) -> Self {
        let contents = Contents { positions: BTreeMap::new(), messages: VecDeque::new(), bytes: 0, claim };
        Self { contents: Mutex::new(contents), filled: Notify::new() }
    }

    pub(super) fn is_at_tail(&self, partition: PartitionKey) -> bool {
        matches!(self.contents.lock().positions.get(&partition), Some(ReadPosition::AtTail(..)))
    }

    /// Takes a message from the tail, once however many filters match. Returns `false` if the session is behind.
    pub(super) fn offer(&self, tail: TailId, message: &Arc<LoggedMessage>) -> bool {
        let place = message.place;
        let mut contents = self.contents.lock();
        let next = match contents.positions.get(&place.partition) {
            Some(&ReadPosition::AtTail(next, joined)) if joined == tail => next,
            _ => return false,
        };
        if place.offset < next {
            return true;
        }
        if contents.messages.is_empty() {
            self.filled.notify_one();
        }
        let has_room = contents.push(message);
        let position = if has_room {
            ReadPosition::AtTail(place.offset.next(), tail)
        } else {
            ReadPosition::CatchingUp(place.offset)
        };
        contents.positions.insert(place.partition, position);
        has_room
    }
}

impl Contents {
    /// An empty mailbox takes any message. So a session goes on even if stalled ones hold all memory.
    pub(super) fn push(&mut self, message: &Arc<LoggedMessage>) -> bool {
        let bytes = self.bytes + message.memory_bytes;
        let claimed = bytes.next_multiple_of(CLAIM_STEP_BYTES);
        if self.messages.is_empty() {
            self.claim.force(claimed);
        } else if bytes > MAILBOX_BYTES_MAX || !self.claim.try_resize(claimed) {
            return false;
        }
        self.bytes = bytes;
        self.messages.push_back(Arc::clone(message));
        true
    }

    /// Drops the messages of a partition from this offset on.
    pub(super) fn cut_at(&mut self, end: PartitionOffset) {
        self.messages.retain(|it| it.place.partition != end.partition || it.place.offset < end.offset);
        self.bytes = self.messages.iter().map(|it| it.memory_bytes).sum();
        self.claim.force(self.bytes.next_multiple_of(CLAIM_STEP_BYTES));
    }

    pub(super) fn pop(&mut self) -> Option<Arc<LoggedMessage>> {
        let message = self.messages.pop_front()?;
        self.bytes -= message.memory_bytes;
        self.claim.force(self.bytes.next_multiple_of(CLAIM_STEP_BYTES));
        if self.messages.is_empty() {
            self.messages.shrink_to(64);
        }
        Some(message)
    }
}
