//! The members of a queue on this server, and the order in which those that wait are woken.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use liftbridge_coordinator::Millis;

use super::Dispatcher;
use crate::state::{Head, StreamPartition};
use crate::ticket::Verdict;

/// Tells the members of one queue on one server apart.
pub type WorkerId = u64;

/// Which partitions a member reads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Assignment {
    /// Those of the streams that the queue had at this version. The member's rights were checked for these.
    StreamsAt(u64),
    /// These.
    Partitions(BTreeSet<StreamPartition>),
}

/// What becomes of the messages of a member that leaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaveReason {
    /// Its connection has ended. Each try has failed without an answer.
    Disconnected,
    /// It has said that it leaves. Its messages are released.
    Closed,
    /// It has said that it leaves, but not which messages it has begun. Each try has failed.
    Abandoned,
    /// It has no connection, and answers by its tickets.
    KeepsLocks,
}

#[derive(Debug)]
pub(super) struct Worker {
    name: String,
    assignment: Assignment,
    is_waiting: bool,
    /// Whether it may be given a suspect.
    pub(super) takes_suspects: bool,
}

impl Worker {
    pub(super) fn reads(&self, head: &Head) -> bool {
        match &self.assignment {
            Assignment::StreamsAt(version) => head.id.generation <= *version,
            Assignment::Partitions(stream_partitions) => stream_partitions.contains(&head.id.stream_partition),
        }
    }
}

/// A busy member would never hold nothing. So while a suspect is due, one member gets no other message.
#[derive(Clone, Copy, Debug)]
pub(super) struct Draining {
    pub(super) worker: WorkerId,
    /// The member may have a job of an hour. Then another one is tried.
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
    /// Adds a member. Operators see its name.
    pub fn join(&mut self, name: String, assignment: Assignment, takes_suspects: bool) -> WorkerId {
        self.workers.last_id += 1;
        self.workers.all.insert(self.workers.last_id, Worker { name, assignment, is_waiting: false, takes_suspects });
        self.workers.last_id
    }

    /// Changes what a member reads. It keeps the messages that it holds.
    pub fn set_assignment(&mut self, worker: WorkerId, assignment: Assignment) {
        self.workers.all.entry(worker).and_modify(|worker| worker.assignment = assignment);
    }

    /// Removes a member.
    pub fn leave(&mut self, worker: WorkerId, parting: LeaveReason) {
        self.stop_waiting(worker);
        self.workers.draining.take_if(|draining| draining.worker == worker);
        if self.workers.all.remove(&worker).is_none() || parting == LeaveReason::KeepsLocks {
            return;
        }
        for key @ (stream_partition, _) in Vec::from_iter(self.pending.held_by(worker).map(|(key, _)| key)) {
            let Some(pending) = self.pending.take(key) else { continue };
            match parting {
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

    /// The names of the members.
    pub fn worker_names(&self) -> impl ExactSizeIterator<Item = &str> {
        self.workers.all.values().map(|worker| worker.name.as_str())
    }

    /// Puts a member that has got no offer behind those that wait already.
    pub fn wait(&mut self, worker: WorkerId) {
        if self.workers.all.get_mut(&worker).is_some_and(|it| !std::mem::replace(&mut it.is_waiting, true)) {
            self.workers.waiting.push_back(worker);
        }
    }

    /// The member no longer asks for messages.
    pub fn stop_waiting(&mut self, worker: WorkerId) {
        if self.workers.all.get_mut(&worker).is_some_and(|it| std::mem::take(&mut it.is_waiting)) {
            let position = self.workers.waiting.iter().position(|waiting| *waiting == worker);
            position.map(|position| self.workers.waiting.remove(position));
        }
    }

    /// The first waiting member that would get an offer now. Call it after each change. One member is enough, because
    /// its request is a change too. So a message does not wake a hundred members.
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
