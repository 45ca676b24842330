//! What this server knows of share groups besides their queues: the members that it coordinates, and the sessions of
//! those that fetch from it. Both are only in memory. After a restart, clients join and open again.

mod members;
mod sessions;

use liftbridge_pool::{Pool, Purpose};
use parking_lot::Mutex;

pub(crate) use members::{AssignedTopic, Heartbeat, Members};
pub(crate) use sessions::{SessionKey, Sessions, ShareSession};

const MEMORY: Purpose =
    Purpose { label: "share_groups", refusal: "the members and sessions of share groups fill their memory" };
const MEMORY_BYTES: usize = 64 * 1024 * 1024;

#[derive(Debug)]
pub(crate) struct ShareGroups {
    pub(crate) memory: Pool,
    pub(crate) members: Mutex<Members>,
    pub(crate) sessions: Mutex<Sessions>,
}

impl ShareGroups {
    pub(crate) fn new() -> Self {
        Self { memory: Pool::of_bytes(MEMORY, MEMORY_BYTES), members: Mutex::default(), sessions: Mutex::default() }
    }

    /// Ends the sessions that a connection has opened.
    pub(crate) fn on_connection_end(&self, connection: u64, is_stopping: bool) {
        let ended = self.sessions.lock().remove_by_connection(connection);
        // The stop of a server is not the fault of the records.
        if is_stopping {
            for session in &ended {
                session.worker.leave(liftbridge_queues::LeaveReason::Closed);
            }
        }
    }
}
