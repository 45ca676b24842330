//! Publishes that wait because a work queue or an interest stream is full.
//!
//! Some of its messages may be finished, and only the broker knows which. So the partition asks the broker to remove
//! those, and refuses a publish only if it still does not fit. Later publishes wait behind it, to keep their order.

use liftbridge_types::StreamId;

use crate::errors::PublishError;
use crate::write::proposal::Proposal;
use crate::write::room_requests::{RoomAnswer, RoomRequests};

/// The publishes of one partition. The limit on waiting bytes bounds them.
#[derive(Debug, Default)]
pub(crate) struct WaitingForRoom {
    proposals: Vec<Proposal>,
    /// So many had come when the broker was asked. For later ones, it may have looked at the consumers too early.
    asked_count: usize,
}

impl WaitingForRoom {
    pub(crate) fn is_empty(&self) -> bool {
        self.proposals.is_empty()
    }

    pub(crate) fn push(&mut self, proposal: Proposal) {
        self.proposals.push(proposal);
    }

    /// Asks the broker for room, unless no publish waits or an answer is outstanding.
    pub(crate) fn ask(&mut self, requests: &RoomRequests, stream: StreamId) {
        if self.asked_count == 0 && !self.is_empty() {
            self.asked_count = self.proposals.len();
            requests.add(stream);
        }
    }

    /// Takes all publishes out, after the broker's answer.
    pub(crate) fn take(&mut self, answer: RoomAnswer) -> Vec<Proposal> {
        let Self { mut proposals, asked_count } = std::mem::take(self);
        for proposal in proposals.iter_mut().take(asked_count) {
            proposal.claims.subjects.room_answer = Some(answer);
        }
        proposals
    }

    /// Call this when the leadership ends. None of them is stored.
    pub(crate) fn refuse_all(&mut self) {
        for proposal in std::mem::take(self).proposals {
            proposal.reply.answer(Err(PublishError::NotLeader));
        }
    }
}
