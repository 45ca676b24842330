//! Looks after the journal on a thread of its own: syncs the files of its logs, settles it, and erases old messages.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use liftbridge_commitlog::{Journal, LogError};
use parking_lot::Mutex;

use crate::clock::Clock;
use crate::turn::{Abandoned, AfterTurn, Job, Workers};

/// For how long the journal is not used after it has failed.
const PAUSE_AFTER_FAILURE: Duration = Duration::from_secs(10);
/// Messages that retention or compaction has removed stay in the ring's files for about this long at most.
const ERASE_INTERVAL: Duration = Duration::from_hours(1);
const ERASE_TIME_MIN: Duration = Duration::from_mins(1);

#[derive(Debug)]
pub(crate) struct Settler {
    thread: Workers<Settling>,
    job: Arc<Settling>,
}

#[derive(Debug)]
pub(crate) struct Settling {
    journal: Arc<Journal>,
    clock: Arc<dyn Clock>,
    plan: Mutex<Plan>,
    is_queued: AtomicBool,
}

/// Times are the clock's elapsed time.
#[derive(Debug, Default)]
struct Plan {
    /// `None` while the cluster does not allow the journal.
    usable_from: Option<Duration>,
    /// When all files of the journal are to be removed. `None` if it was not used since they last were.
    erase_at: Option<Duration>,
    has_parked_log: bool,
    /// The directories of logs that were removed on purpose while they had entries.
    removed_logs: BTreeSet<String>,
}

impl Settler {
    pub(crate) fn new(journal: Arc<Journal>, clock: Arc<dyn Clock>, thread: Workers<Settling>) -> Self {
        Self {
            thread,
            job: Arc::new(Settling { journal, clock, plan: Mutex::default(), is_queued: AtomicBool::new(false) }),
        }
    }

    pub(crate) fn journal(&self) -> &Arc<Journal> {
        &self.job.journal
    }

    /// Lets partitions use the journal from now on.
    pub(crate) fn allow_journal(&self) {
        self.job.plan.lock().usable_from.get_or_insert(Duration::ZERO);
    }

    pub(crate) fn is_journal_usable(&self, now: Duration) -> bool {
        self.job.plan.lock().usable_from.is_some_and(|from| from <= now)
    }

    pub(crate) fn on_round_committed(&self) {
        self.job.plan.lock().erase_at.get_or_insert_with(|| self.job.clock.elapsed() + ERASE_INTERVAL);
        self.run_if_due();
    }

    /// The log in `directory` has closed its files. The journal must not keep one of them open.
    pub(crate) fn on_parked(&self, directory: &str) {
        self.job.journal.release(directory);
        self.job.plan.lock().has_parked_log = true;
        self.run_soon();
    }

    /// The log in `directory` was removed. Entries that could not be written back would wait for it for ever.
    pub(crate) fn on_log_removed(&self, directory: &str) {
        if self.job.journal.covers(directory) {
            self.job.plan.lock().removed_logs.insert(directory.to_owned());
            self.erase_soon();
        }
    }

    /// Has all files of the journal removed, because they have deleted messages, or the disk needs their room.
    pub(crate) fn erase_soon(&self) {
        self.job.plan.lock().erase_at = Some(Duration::ZERO);
        self.run_soon();
    }

    /// The same within this time, or a minute if that is longer. Some logs delete messages every few seconds.
    pub(crate) fn erase_within(&self, time: Duration) {
        // The other half is for the work.
        let latest = self.job.clock.elapsed().saturating_add(time.max(ERASE_TIME_MIN) / 2);
        let mut plan = self.job.plan.lock();
        plan.erase_at = plan.erase_at.map(|at| at.min(latest));
    }

    /// Settles the journal and removes its files, on the calling thread.
    pub(crate) fn erase_now(&self) {
        self.job.erase();
    }

    pub(crate) fn run_if_due(&self) {
        let is_due = self.job.journal.needs_maintenance() || self.job.is_erasing_due();
        if is_due && self.is_journal_usable(self.job.clock.elapsed()) {
            self.run_soon();
        }
    }

    fn run_soon(&self) {
        if !self.job.is_queued.swap(true, Ordering::AcqRel) {
            self.thread.queue(Arc::clone(&self.job));
        }
    }

    /// Only for a settler without a thread.
    pub(crate) fn run_queued(&self) {
        self.thread.run_queued();
    }

    pub(crate) fn stop(&self) {
        self.thread.stop(false);
    }
}

impl Settling {
    fn is_erasing_due(&self) -> bool {
        self.plan.lock().erase_at.is_some_and(|at| at <= self.clock.elapsed())
    }

    fn erase(&self) {
        self.plan.lock().erase_at = None;
        let removed_logs = std::mem::take(&mut self.plan.lock().removed_logs);
        // Only settling finds out which logs are missing.
        let mut settled = self.journal.settle();
        if self.journal.give_up_missing(|directory| !removed_logs.contains(directory)) {
            settled = self.journal.settle().and(settled);
        }
        if let Err(error) = settled {
            self.plan.lock().removed_logs.extend(removed_logs);
            self.on_failure(&error);
        }
    }

    fn on_failure(&self, error: &LogError) {
        tracing::warn!(%error, "the journal has failed: each log is synced by itself for a while, and nothing is lost");
        let retry_at = self.clock.elapsed().saturating_add(PAUSE_AFTER_FAILURE);
        let mut plan = self.plan.lock();
        plan.usable_from = plan.usable_from.map(|_| retry_at);
        plan.erase_at = Some(plan.erase_at.map_or(retry_at, |at| at.min(retry_at)));
    }
}

impl Job for Settling {
    type Scratch = ();

    fn run(self: Arc<Self>, (): &mut ()) -> AfterTurn {
        // Reset the flags first: a log that closes from now on may have entries that this run does not cover.
        self.is_queued.store(false, Ordering::Release);
        let has_parked_log = std::mem::take(&mut self.plan.lock().has_parked_log);
        if let Err(error) = self.journal.maintain() {
            self.on_failure(&error);
        }
        // An idle server keeps no ring.
        let is_idle = has_parked_log && !self.journal.has_unsynced_logs();
        if is_idle || self.is_erasing_due() {
            self.erase();
        }
        AfterTurn::Rest
    }

    fn abandon(self: Arc<Self>, _: Abandoned) {}
}
