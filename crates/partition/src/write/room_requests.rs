//! How a full work queue or interest stream asks the broker to remove its finished messages: see `waiting_for_room`.

use liftbridge_types::{Offset, StreamId};
use parking_lot::Mutex;
use tokio::sync::Notify;

/// How the broker has answered a request for room.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RoomAnswer {
    /// No message before this offset is finished, or beyond a limit.
    SweptUpTo(Offset),
    /// It cannot tell which messages are finished, or cannot remove them.
    Failed,
}

/// The streams of a server whose publishes wait for room. Each request must get one answer, through
/// [`Partition::end_wait_for_room`](crate::Partition::end_wait_for_room).
#[derive(Debug, Default)]
pub struct RoomRequests {
    streams: Mutex<Vec<StreamId>>,
    added: Notify,
}

impl RoomRequests {
    pub(crate) fn add(&self, stream: StreamId) {
        self.streams.lock().push(stream);
        self.added.notify_one();
    }

    /// Waits for requests, and takes them. Cancel safe.
    pub async fn take(&self) -> Vec<StreamId> {
        self.added.notified().await;
        std::mem::take(&mut self.streams.lock())
    }
}
