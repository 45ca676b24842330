//! Commits the journal's rounds, as a job of the log workers.
//!
//! The first entry queues the job behind all turns that wait, so these join the round unless they take long. After the
//! sync, the job queues the turns of its partitions, and then itself again. One thread can do all of this without
//! waking another.

use std::sync::Arc;

use liftbridge_commitlog::{JournaledSync, PendingSync};
use parking_lot::Mutex;

use crate::partition::Partition;
use crate::turn::event::Event;
use crate::turn::log_job::Scratch;
use crate::turn::workers::{Abandoned, AfterTurn, Job};
use crate::write::{SyncOutcome, Synced};

/// During a smaller round, its thread still counts as working. So new requests may gather in their mailboxes.
const LARGE_ROUND_BYTES: u64 = 256 * 1024;

#[derive(Debug, Default)]
pub(crate) struct JournalCommit(Mutex<NextRound>);

#[derive(Debug, Default)]
struct NextRound {
    members: Vec<Member>,
    /// Whether the job is queued or under way.
    is_queued: bool,
}

/// A partition that waits for a round.
#[derive(Debug)]
pub(super) struct Member {
    pub(super) partition: Arc<Partition>,
    pub(super) sync: Arc<PendingSync>,
    pub(super) journaled: JournaledSync,
}

/// The members that wait during a round. Those that a panic leaves here sync their own files.
struct Round(std::vec::IntoIter<Member>);

impl JournalCommit {
    /// Only a turn may call this.
    pub(super) fn join(self: &Arc<Self>, member: Member) {
        let host = Arc::clone(&member.partition.host);
        let mut next = self.0.lock();
        next.members.push(member);
        // Without threads, the commit is a step of its own, so that a simulated crash can come before and after it.
        if host.workers.has_threads() && !std::mem::replace(&mut next.is_queued, true) {
            drop(next);
            host.workers.queue_from_job(Arc::clone(self) as _);
        }
    }

    /// Syncs the next round of the journal, and tells its partitions.
    pub(crate) fn commit_round(&self) {
        let mut round = Round(Vec::from_iter(self.0.lock().members.drain(..)).into_iter());
        let members = round.0.as_slice();
        let Some(host) = members.first().map(|first| Arc::clone(&first.partition.host)) else { return };
        let is_large = members.iter().map(|member| member.sync.bytes()).sum::<u64>() >= LARGE_ROUND_BYTES;
        // The messages of other replicas must not wait for this disk.
        let has_peers = members.iter().any(|member| member.partition.is_replicated());
        // A settling writes rounds too. Their members must not wait for a further one.
        let is_needed = || members.iter().all(|member| member.journaled.outcome().is_none());
        let commit = || host.server.pacer.time_round(|| host.server.settler.journal().commit_next_round(is_needed));
        if is_large || has_peers {
            host.workers.blocking(commit)
        } else {
            commit()
        }

        let mut members = Vec::from_iter(round.0.by_ref());
        self.0.lock().members.extend(members.extract_if(.., |member| member.journaled.outcome().is_none()));
        let is_durable = |member: &Member| member.journaled.outcome() == Some(true);
        let log_count = members.iter().filter(|member| is_durable(member)).count();
        host.server.metrics.journaled_syncs.increment(log_count as u64);
        for member in members {
            let outcome =
                if is_durable(&member) { SyncOutcome::Journaled { log_count } } else { SyncOutcome::JournalFailed };
            member.report(outcome);
        }
        host.server.settler.on_round_committed();
    }

    /// The calls of the waiting publishers end with the server.
    pub(crate) fn stop(&self) {
        let members = std::mem::take(&mut self.0.lock().members);
        drop(members);
    }
}

impl Member {
    fn report(self, outcome: SyncOutcome) {
        self.partition.post_from_job(Event::Synced(Synced { sync: self.sync, outcome }));
    }
}

impl Drop for Round {
    fn drop(&mut self) {
        self.0.by_ref().for_each(|member| member.report(SyncOutcome::JournalFailed));
    }
}

impl Job for JournalCommit {
    type Scratch = Scratch;

    fn run(self: Arc<Self>, _: &mut Scratch) -> AfterTurn {
        self.commit_round();
        let mut next = self.0.lock();
        next.is_queued = !next.members.is_empty();
        if next.is_queued { AfterTurn::Again } else { AfterTurn::Rest }
    }

    fn abandon(self: Arc<Self>, cause: Abandoned) {
        if cause == Abandoned::Panicked {
            let next = std::mem::take(&mut *self.0.lock());
            drop(Round(next.members.into_iter()));
        }
    }
}
