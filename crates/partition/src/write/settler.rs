//! Looks after the journal on a thread of its own: syncs the files of its logs, settles it, and erases old messages.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use liftbridge_commitlog::{Journal, LogError, Pacing, StepSize};
use parking_lot::Mutex;

use crate::clock::Clock;
use crate::pacing::{Deadline, Effort, Pacer, Step};
use crate::turn::{Abandoned, AfterTurn, Job, Workers};

/// For how long the journal is not used after it has failed.
const PAUSE_AFTER_FAILURE: Duration = Duration::from_secs(10);
/// Messages that retention or compaction has removed stay in the ring's files for about this long at most.
const ERASE_INTERVAL: Duration = Duration::from_hours(1);
const ERASE_TIME_MIN: Duration = Duration::from_mins(1);
/// For how long an erasing that is due yields to publishers.
const YIELD_TIME_MAX: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(crate) struct Settler {
    thread: Workers<Settling>,
    job: Arc<Settling>,
}

#[derive(Debug)]
pub(crate) struct Settling {
    journal: Arc<Journal>,
    clock: Arc<dyn Clock>,
    pacer: Arc<Pacer>,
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
    /// From when on the settler does not rest any more. `None` unless an erasing is due or under way.
    erase_deadline: Option<Deadline>,
    has_parked_log: bool,
    /// The directories of logs that were removed on purpose while they had entries.
    removed_logs: BTreeSet<String>,
}

impl Settler {
    pub(crate) fn new(
        journal: Arc<Journal>,
        clock: Arc<dyn Clock>,
        pacer: Arc<Pacer>,
        thread: Workers<Settling>,
    ) -> Self {
        let job = Settling { journal, clock, pacer, plan: Mutex::default(), is_queued: AtomicBool::new(false) };
        Self { thread, job: Arc::new(job) }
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

    /// Has all files of the journal removed, because they have deleted messages.
    pub(crate) fn erase_soon(&self) {
        self.job.plan.lock().erase_at = Some(Duration::ZERO);
        self.job.yield_at_most(YIELD_TIME_MAX);
        self.run_soon();
    }

    /// The same without rests, because the server needs their room or their file descriptors.
    pub(crate) fn erase_at_once(&self) {
        self.job.yield_at_most(Duration::ZERO);
        self.erase_soon();
    }

    /// Has them removed within this time, or a minute if that is longer. Some logs delete messages every few seconds.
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

    fn yield_at_most(&self, time: Duration) {
        let deadline = self.pacer.deadline(time);
        let mut plan = self.plan.lock();
        plan.erase_deadline = Some(plan.erase_deadline.map_or(deadline, |earlier| earlier.min(deadline)));
    }

    /// Whether an erasing has yielded for long enough. It may also wait behind the syncs of a settling.
    fn is_erasing_overdue(&self) -> bool {
        if self.is_erasing_due() {
            self.yield_at_most(YIELD_TIME_MAX);
        }
        self.plan.lock().erase_deadline.is_some_and(|deadline| self.pacer.has_passed(deadline))
    }

    fn steps(&self) -> Steps<'_> {
        Steps { settling: self, step: None }
    }

    fn erase(&self) {
        self.yield_at_most(YIELD_TIME_MAX);
        self.plan.lock().erase_at = None;
        let removed_logs = std::mem::take(&mut self.plan.lock().removed_logs);
        // Only settling finds out which logs are missing.
        let mut settled = self.journal.settle_paced(&mut self.steps());
        if self.journal.give_up_missing(|directory| !removed_logs.contains(directory)) {
            settled = self.journal.settle_paced(&mut self.steps()).and(settled);
        }
        // A deadline stays if another erasing has become due meanwhile.
        if !self.is_erasing_due() {
            self.plan.lock().erase_deadline = None;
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

/// The steps of one settling.
struct Steps<'a> {
    settling: &'a Settling,
    step: Option<Step<'a>>,
}

impl Pacing for Steps<'_> {
    fn next_step(&mut self, is_urgent: &dyn Fn() -> bool) -> StepSize {
        let settling = self.settling;
        let is_urgent = || is_urgent() || settling.is_erasing_overdue();
        self.step = None;
        self.step = Some(settling.pacer.step(Effort::Disk, is_urgent));
        if settling.pacer.must_yield() && !is_urgent() { StepSize::OneFile } else { StepSize::ManyFiles }
    }
}

impl Job for Settling {
    type Scratch = ();

    fn run(self: Arc<Self>, (): &mut ()) -> AfterTurn {
        // Reset the flags first: a log that closes from now on may have entries that this run does not cover.
        self.is_queued.store(false, Ordering::Release);
        let has_parked_log = std::mem::take(&mut self.plan.lock().has_parked_log);
        if let Err(error) = self.journal.maintain_paced(&mut self.steps()) {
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
