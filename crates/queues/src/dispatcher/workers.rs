//! The workers of a queue on this server, and the order in which those that wait are woken.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;

use liftbridge_coordinator::Millis;
use liftbridge_types::Offset;

use super::Dispatcher;
use crate::state::{Head, PendingRange, Phase, StreamPartition};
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

/// How a worker processes its messages. That tells which failures may be another message's fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WorkerKind {
    /// It gets further messages while it works, and may fail several for one cause.
    Stream,
    /// The same, but it asks for a retry only because of that very message.
    IndependentJobs,
    /// It is one request of a client without a connection, which may fail the answer as a whole.
    Batch,
    /// The same when other leaders have added to that answer. So it gets no suspect.
    RestOfBatch,
    /// It is a share consumer of Kafka. It takes batches, and has no tickets.
    ShareSession,
}

impl WorkerKind {
    pub(super) fn takes_batches(self) -> bool {
        matches!(self, Self::Batch | Self::RestOfBatch | Self::ShareSession)
    }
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
    /// The server stops. The worker keeps its locks, and no attempt counts if it does not come back.
    Interrupted,
}

#[derive(Debug)]
pub(super) struct Worker {
    name: String,
    assignment: Assignment,
    is_waiting: bool,
    pub(super) kind: WorkerKind,
}

impl Worker {
    pub(super) fn reads(&self, head: &Head) -> bool {
        match &self.assignment {
            Assignment::StreamsAt(version) => head.id.generation <= *version,
            Assignment::Partitions(stream_partitions) => stream_partitions.contains(&head.id.stream_partition),
        }
    }
}

/// The last failure of a worker that still holds other messages, and has acked none since.
#[derive(Debug)]
pub(super) struct LastFailure {
    pub(super) stream_partition: StreamPartition,
    pub(super) offsets: Range<Offset>,
    pub(super) has_raised_suspicion: bool,
}

/// How many suspects the workers get, and when: see `suspects`.
#[derive(Debug, Default)]
pub(super) struct SuspectPacing {
    pub(super) acks_in_a_row: u64,
    /// Since when only suspects were delivered.
    pub(super) turn_began_at: Option<Millis>,
    pub(super) draining: Option<Draining>,
}

/// A busy queue may never have a worker that holds nothing. So while a suspect needs one, one worker is drained: it
/// gets no further messages until it has settled those that it holds.
#[derive(Clone, Copy, Debug)]
pub(super) struct Draining {
    pub(super) worker: WorkerId,
    /// When another worker is drained instead, because this one may be busy for an hour.
    pub(super) until: Millis,
    /// It doubles each time that it was too short.
    pub(super) length: Millis,
}

impl SuspectPacing {
    pub(super) fn on_ack(&mut self, count: u64) {
        self.acks_in_a_row += count;
    }

    pub(super) fn on_failure(&mut self) {
        self.acks_in_a_row = 0;
    }

    pub(super) fn stop_draining(&mut self, worker: WorkerId) {
        self.draining.take_if(|draining| draining.worker == worker);
    }
}

#[derive(Debug, Default)]
pub(super) struct Workers {
    pub(super) all: BTreeMap<WorkerId, Worker>,
    last_id: WorkerId,
    /// Those that wait for messages, the longest first.
    waiting: VecDeque<WorkerId>,
    pub(super) last_failures: BTreeMap<WorkerId, LastFailure>,
}

impl Workers {
    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// Only a worker without a connection holds messages after it has left.
    pub(super) fn kind_of(&self, worker: WorkerId) -> WorkerKind {
        self.all.get(&worker).map_or(WorkerKind::Batch, |worker| worker.kind)
    }
}

impl Dispatcher {
    /// Adds a worker. Operators see its name.
    pub fn join(&mut self, name: String, assignment: Assignment, kind: WorkerKind) -> WorkerId {
        self.workers.last_id += 1;
        self.workers.all.insert(self.workers.last_id, Worker { name, assignment, is_waiting: false, kind });
        self.workers.last_id
    }

    /// Changes what a worker reads. It keeps the messages that it holds.
    pub fn set_assignment(&mut self, worker: WorkerId, assignment: Assignment) {
        self.workers.all.entry(worker).and_modify(|worker| worker.assignment = assignment);
    }

    /// Removes a worker.
    pub fn leave(&mut self, worker: WorkerId, leave_reason: LeaveReason) {
        self.stop_waiting(worker);
        self.suspects.stop_draining(worker);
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
                    self.fail_unanswered(stream_partition, pending, "the member has left without an answer")
                }
                LeaveReason::Interrupted => {
                    let until = if let Phase::InFlight { until, .. } = pending.phase { until } else { self.now };
                    self.pending.put(stream_partition, PendingRange { phase: self.inherited_lock(until), ..pending });
                    self.end_run_of_failures(worker);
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
        if self.workers.waiting.is_empty() || !self.may_have_offer() {
            return None;
        }
        let worker = self.workers.waiting.iter().copied().find(|worker| self.offer_for(*worker, &[]).is_some())?;
        self.stop_waiting(worker);
        Some(worker)
    }
}
