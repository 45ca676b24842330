//! Raft without its thread, for a simulation that controls the time.

use std::sync::mpsc::Receiver;
use std::time::Duration;

use super::{Metadata, Request, Shared, timeout};
use crate::log_index::LogIndex;
use crate::raft_node::RaftNode;

/// What the thread would own.
pub(super) struct Stepped {
    pub(super) node: RaftNode,
    pub(super) requests: Receiver<Request>,
    /// The caller's time at the first step.
    began: Option<Duration>,
    /// The node's time at its last work, and when it has work without a request.
    now: Duration,
    due: Option<Duration>,
}

impl Stepped {
    pub(super) fn new(node: RaftNode, requests: Receiver<Request>) -> Self {
        Self { node, requests, began: None, now: Duration::ZERO, due: Some(Duration::ZERO) }
    }

    pub(super) fn close(mut self, shared: &Shared) {
        match shared.work(&mut self.node, self.now, self.requests.try_iter()) {
            Ok(_) => self.node.close(shared.carried_out()),
            Err(failure) => drop(shared.fail(self.node, failure.to_string())),
        }
    }
}

impl Metadata {
    /// Does what the thread would have done by `now`, which counts from any fixed moment. A panic reaches the caller.
    pub fn step(&self, now: Duration) {
        let mut slot = self.shared.stepped.lock();
        let Some(Stepped { node, requests, began, now: worked_at, due }) = &mut *slot else { return };
        let now = now.saturating_sub(*began.get_or_insert(now));
        let first = requests.try_recv().ok();
        if first.is_none() && due.is_none_or(|due| now < due) {
            return;
        }
        *worked_at = now;
        match self.shared.work(node, now, first.into_iter().chain(requests.try_iter())) {
            Ok(_) => *due = timeout(node, now).map(|timeout| now + timeout),
            Err(failure) => drop(slot.take().map(|stepped| self.shared.fail(stepped.node, failure.to_string()))),
        }
    }

    /// Ends a node without a thread as a crash does.
    pub fn abandon(&self) {
        drop(self.shared.stepped.lock().take());
    }

    /// The last entry that the state contains.
    pub fn applied(&self) -> LogIndex {
        self.shared.state.look(|_| ()).0
    }
}
