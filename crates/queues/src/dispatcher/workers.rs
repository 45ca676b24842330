//! The workers of a queue on this server, and the order in which those that wait are woken.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use liftbridge_coordinator::Millis;

use super::Dispatcher;
use crate::state::{Head, StreamPartition};
use crate::ticket::Verdict;

/// Tells the workers of one queue on one server apart.
pub type WorkerId = u64;

/// Which partitions a worker reads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Assignment {
    /// Those of the streams that the queue had at this version. The worker's rights were checked for these.
    StreamsAt(u64),
    /// These.
    Partitions(BTreeSet<StreamPartition>),
}

/// Whether a worker can take a suspect, which it has to hold alone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Suspects {
    /// It gets one when it holds no other message of this server.
    Accepted,
    /// It gets none, because it holds messages of other servers.
    Refused,
}

/// What becomes of the messages of a worker that leaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaveReason {
    /// Its connection has ended. Each attempt has failed without an answer.
    Disconnected,
    /// It has said that it leaves. Its messages are released.
    Closed,
    /// It has said that it leaves, but not which messages it has begun. Each attempt has failed.
    Abandoned,
    /// It has no connection, and answers by its tickets.
    KeepsLocks,
}

#[derive(Debug)]
pub(super) struct Worker {
    name: String,
    assignment: Assignment,
    is_waiting: bool,
    pub(super) suspects: Suspects,
}

impl Worker {
    pub(super) fn reads(&self, head: &Head) -> bool {
        match &self.assignment {
            Assignment::StreamsAt(version) => head.id.generation <= *version,
            Assignment::Partitions(stream_partitions) => stream_partitions.contains(&head.id.stream_partition),
        }
    }
}

/// A suspect needs a worker that holds nothing, and a busy queue may never have one. So while a suspect is available,
/// one worker is drained: it gets no further messages until it has settled those that it holds.
#[derive(Clone, Copy, Debug)]
pub(super) struct Draining {
    pub(super) worker: WorkerId,
    /// When another worker is drained instead, because this one may be busy for an hour.
    pub(super) until: Millis,
}

#[derive(Debug, Default)]
pub(super) struct Workers {
    pub(super) all: BTreeMap<WorkerId, Worker>,
    last_id: WorkerId,
    /// Those that wait for messages, the longest first.
    waiting: VecDeque<WorkerId>,
    pub(super) draining: Option<Draining>,
}

impl Workers {
    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }
}

impl Dispatcher {
    /// Adds a worker. Operators see its name.
    pub fn join(&mut self, name: String, assignment: Assignment, suspects: Suspects) -> WorkerId {
        self.workers.last_id += 1;
        self.workers.all.insert(self.workers.last_id, Worker { name, assignment, is_waiting: false, suspects });
        self.workers.last_id
    }

    /// Changes what a worker reads. It keeps the messages that it holds.
    pub fn set_assignment(&mut self, worker: WorkerId, assignment: Assignment) {
        self.workers.all.entry(worker).and_modify(|worker| worker.assignment = assignment);
    }

    /// Removes a worker.
    pub fn leave(&mut self, worker: WorkerId, leave_reason: LeaveReason) {
        self.stop_waiting(worker);
        self.workers.draining.take_if(|draining| draining.worker == worker);
        if self.workers.all.remove(&worker).is_none() || leave_reason == LeaveReason::KeepsLocks {
            return;
        }

        for key @ (stream_partition, _) in Vec::from_iter(self.pending.held_by(worker).map(|(key, _)| key)) {
            let Some(pending) = self.pending.take(key) else { continue };
            // These texts call a worker "member". They are stored in dead letters, so their wording stays.
            match leave_reason {
                LeaveReason::Disconnected => {
                    self.fail_unanswered(stream_partition, pending, "the connection of the member has ended")
                }
                LeaveReason::Abandoned => {
                    let error = "the member has left without an answer".to_owned();
                    self.apply(stream_partition, pending, &Verdict::Retry { error, delay: None });
                }
                LeaveReason::Closed | LeaveReason::KeepsLocks => {
                    self.apply(stream_partition, pending, &Verdict::Release)
                }
            }
        }
    }

    /// The names of the workers.
    pub fn worker_names(&self) -> impl ExactSizeIterator<Item = &str> {
        self.workers.all.values().map(|worker| worker.name.as_str())
    }

    /// Puts a worker that has got no offer behind those that wait already.
    pub fn wait(&mut self, worker: WorkerId) {
        if let Some(state) = self.workers.all.get_mut(&worker)
            && !state.is_waiting
        {
            state.is_waiting = true;
            self.workers.waiting.push_back(worker);
        }
    }

    /// The worker no longer asks for messages.
    pub fn stop_waiting(&mut self, worker: WorkerId) {
        if let Some(state) = self.workers.all.get_mut(&worker)
            && state.is_waiting
        {
            state.is_waiting = false;
            if let Some(position) = self.workers.waiting.iter().position(|waiting| *waiting == worker) {
                self.workers.waiting.remove(position);
            }
        }
    }

    /// The first waiting worker that would get an offer now. Call it after each change. One worker is enough, because
    /// its request is a change too. So a message does not wake a hundred workers.
    pub fn next_to_wake(&mut self) -> Option<WorkerId> {
        if self.workers.waiting.is_empty()
            || !self.pending.has_available() && !self.with_backlog.iter().any(|it| self.has_new(*it))
        {
            return None;
        }
        let worker = self.workers.waiting.iter().copied().find(|worker| self.offer_for(*worker, &[]).is_some())?;
        self.stop_waiting(worker);
        Some(worker)
    }
}
