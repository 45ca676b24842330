//! Publishes that wait because a work queue or an interest stream is full, and refuses new messages.
//!
//! Some of its messages may be finished, and only the broker knows which. So the partition asks the broker to remove
//! those, and refuses a publish only if it still does not fit. Later publishes wait behind it, to keep their order.

use std::sync::Arc;

use liftbridge_types::StreamId;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::partition::Partition;
use crate::turn::{Command, Event};
use crate::write::proposal::Proposal;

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
    pub(crate) fn take(&mut self) -> Vec<Event> {
        let Self { mut proposals, asked_count } = std::mem::take(self);
        proposals.iter_mut().take(asked_count).for_each(|proposal| proposal.claims.subjects.has_waited = true);
        proposals.into_iter().map(Event::Publish).collect()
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
    /// Stores or refuses the publishes that have waited for room. Call it after the finished messages were removed, or
    /// the attempt has failed.
    pub async fn end_wait_for_room(self: &Arc<Self>) {
        let Some(indexing) = self.context.indexing.get() else { return };
        // No message may come between the plan for a removal record and that record.
        let _removing = indexing.removing.lock().await;
        self.command(Command::EndWaitForRoom).await;
    }
}
