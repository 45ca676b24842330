//! The publishers that wait until their messages are committed, in the order of their offsets.

use std::collections::VecDeque;

use liftbridge_types::{Offset, Timestamp};

use crate::event::ProposalId;

/// A stored proposal whose publisher waits until it is committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PendingAck {
    /// The proposal to acknowledge.
    pub(crate) id: ProposalId,
    /// The offset of its first message.
    pub(crate) offset: Offset,
    /// The offset after its last message.
    pub(crate) end: Offset,
    /// The stored time of its first message.
    pub(crate) received_at: Timestamp,
}

/// The publishers that wait for a commit, by offset.
#[derive(Debug, Default)]
pub(crate) struct PendingAcks(VecDeque<PendingAck>);

impl PendingAcks {
    /// Adds a proposal. Its offsets lie above those of all others.
    pub(crate) fn push(&mut self, ack: PendingAck) {
        debug_assert!(self.0.back().is_none_or(|last| last.end <= ack.offset), "offsets are given in order");
        self.0.push_back(ack);
    }

    /// Adds a proposal whose offsets others may have, too.
    pub(crate) fn insert(&mut self, ack: PendingAck) {
        self.0.insert(self.0.partition_point(|other| other.end <= ack.end), ack);
    }

    /// Takes the first proposal, if all its messages lie before `committed`.
    pub(crate) fn pop_committed(&mut self, committed: Offset) -> Option<PendingAck> {
        self.0.pop_front_if(|ack| ack.end <= committed)
    }

    /// Takes the first proposal, whether it is committed or not.
    pub(crate) fn pop(&mut self) -> Option<PendingAck> {
        self.0.pop_front()
    }

    /// Releases memory that a burst of publishes has left allocated.
    pub(crate) fn shrink(&mut self) {
        self.0.shrink_to_fit();
    }
}
