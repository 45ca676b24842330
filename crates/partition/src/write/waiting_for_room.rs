//! Publishes that wait because a work queue or an interest stream is full.
//!
//! Some of its messages may be finished, and only the broker knows which. So the partition asks the broker to remove
//! those, and refuses a publish only if it still does not fit. Later publishes wait behind it, to keep their order.

use std::sync::Arc;

use liftbridge_types::{Offset, StreamId};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

use crate::errors::PublishError;
use crate::partition::Partition;
use crate::state::Core;
use crate::turn::{Command, Event};
use crate::write::proposal::Proposal;

/// How the broker has answered a request for room.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RoomAnswer {
    /// No message before this offset is finished, or beyond a limit.
    SweptUpTo(Offset),
    /// It cannot tell which messages are finished, or cannot remove them.
    Failed,
}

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
            requests.streams.lock().push(stream);
            requests.added.notify_one();
        }
    }

    /// Takes all publishes out, after the broker's answer.
    pub(crate) fn take(&mut self, answer: RoomAnswer) -> Vec<Event> {
        let Self { mut proposals, asked_count } = std::mem::take(self);
        for proposal in proposals.iter_mut().take(asked_count) {
            proposal.claims.subjects.room_answer = Some(answer);
        }
        proposals.into_iter().map(Event::Publish).collect()
    }

    /// Call this when the leadership ends. None of them is stored.
    pub(crate) fn refuse_all(&mut self) {
        for proposal in std::mem::take(self).proposals {
            proposal.reply.answer(Err(PublishError::NotLeader));
        }
    }
}

/// The streams of a server whose publishes wait for room. Each request must get one [`Partition::end_wait_for_room`].
#[derive(Debug, Default)]
pub struct RoomRequests {
    streams: Mutex<Vec<StreamId>>,
    added: Notify,
}

impl RoomRequests {
    /// Waits for requests, and takes them. Cancel safe.
    pub async fn take(&self) -> Vec<StreamId> {
        self.added.notified().await;
        std::mem::take(&mut self.streams.lock())
    }
}

impl Partition {
    /// It does not wait for a turn, and says yes during one.
    pub(crate) fn may_wait_for_room(&self) -> bool {
        let has_none = |mut core: MutexGuard<'_, Core>| {
            core.state.replica().is_none_or(|replica| replica.open.waiting_for_room.is_empty())
        };
        self.jetstream_settings().is_some_and(|it| it.removes_finished()) && !self.core.try_lock().is_some_and(has_none)
    }

    /// Stores or refuses the publishes that have waited for room.
    pub async fn end_wait_for_room(self: &Arc<Self>, answer: RoomAnswer) {
        let Some(indexing) = self.context.indexing.get() else { return };
        // No message may come between the plan for a removal record and that record.
        let _removing = indexing.removing.lock().await;
        self.command(Command::EndWaitForRoom(answer)).await;
    }
}
