//! Decides how a log is synced, and runs the syncs that do not happen in the partition's turn. There are three ways:
//!
//! | way | when | why |
//! |---|---|---|
//! | beside the turns | many bytes | the partition appends the next batches while the disk works |
//! | by the journal | few bytes, and many partitions wait | one sync serves all of them |
//! | in the turn | otherwise | it saves two changes of threads, and publishers that wait stay one group |

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use liftbridge_commitlog::{Journal, JournaledSync, PendingSync};
use parking_lot::Mutex;

use crate::clock::Clock;
use crate::host_config::SyncRules;
use crate::turn::{Abandoned, AfterTurn, Job, Workers};

/// For how long the journal is not used after it has failed.
const JOURNAL_REST: Duration = Duration::from_secs(10);

/// A sync that has run outside of a turn.
#[derive(Debug)]
pub(crate) struct Synced {
    pub(crate) sync: Arc<PendingSync>,
    pub(crate) outcome: io::Result<()>,
    /// The time since the partition asked for it.
    pub(crate) took: Duration,
}

/// How a sync was started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Started {
    /// It was not. The turn has to run it.
    No,
    Beside,
    ByJournal,
}

/// The threads that sync logs and the journal.
#[derive(Debug)]
pub(crate) struct Syncers {
    rules: SyncRules,
    beside: Workers<SyncJob>,
    /// One thread. The first job of a round syncs the journal, and the others only report the outcome.
    by_journal: Workers<SyncJob>,
    shared: Arc<Shared>,
}

/// What the jobs share.
#[derive(Debug)]
struct Shared {
    journal: Arc<Journal>,
    clock: Arc<dyn Clock>,
    /// How many partitions wait for a sync.
    waiting: AtomicUsize,
    /// From when on the journal may be used, in the clock's elapsed time; `None` = the cluster does not allow it yet.
    journal_from: Arc<Mutex<Option<Duration>>>,
    settler: Workers<Settling>,
    settling: Arc<Settling>,
}

impl Syncers {
    /// Creates the pools, with at most `threads_max` syncs of logs at a time. `None` = no threads: syncs wait for
    /// [`Syncers::run_queued`].
    pub(crate) fn new(
        rules: SyncRules,
        journal: Arc<Journal>,
        clock: Arc<dyn Clock>,
        threads_max: Option<usize>,
    ) -> Self {
        let (beside, by_journal, settler) = match threads_max {
            Some(threads_max) => {
                (Workers::named("syncer", threads_max), Workers::named("journal", 1), Workers::named("settler", 1))
            }
            None => (Workers::without_threads(), Workers::without_threads(), Workers::without_threads()),
        };
        let journal_from = Arc::new(Mutex::new(None));
        let settling = Arc::new(Settling {
            journal: Arc::clone(&journal),
            clock: Arc::clone(&clock),
            journal_from: Arc::clone(&journal_from),
            is_queued: AtomicBool::new(false),
        });
        let shared = Shared { journal, clock, waiting: AtomicUsize::new(0), journal_from, settler, settling };
        Self { rules, beside, by_journal, shared: Arc::new(shared) }
    }

    pub(crate) fn journal(&self) -> &Arc<Journal> {
        &self.shared.journal
    }

    /// Lets partitions use the journal from now on.
    pub(crate) fn allow_journal(&self) {
        self.shared.journal_from.lock().get_or_insert(Duration::ZERO);
    }

    /// Whether many partitions wait. `queued_turns` is how many of them wait for a turn.
    pub(crate) fn is_crowded(&self, queued_turns: usize) -> bool {
        self.shared.waiting.load(Ordering::Relaxed) + queued_turns >= self.rules.journal_waiting_min
    }

    /// Starts the sync of the log in `directory`, unless the turn had better run it. `report` gets the outcome on
    /// another thread.
    pub(crate) fn start(
        &self,
        (directory, sync): (&str, &Arc<PendingSync>),
        is_crowded: bool,
        report: impl FnOnce(Synced) + Send + 'static,
    ) -> Started {
        let shared = &self.shared;
        let is_large = sync.bytes() >= self.rules.beside_bytes_min;
        if !is_large && !is_crowded {
            return Started::No;
        }
        let asked_at = shared.clock.elapsed();
        let may_journal =
            !is_large && shared.journal_from.lock().is_some_and(|from| from <= asked_at) && self.by_journal.can_run();
        let journaled = if may_journal { shared.journal.add(directory, sync) } else { None };
        let (started, pool) = match &journaled {
            Some(_) => (Started::ByJournal, &self.by_journal),
            None if is_large && self.beside.can_run() => (Started::Beside, &self.beside),
            None => return Started::No,
        };
        shared.waiting.fetch_add(1, Ordering::Relaxed);
        let (sync, shared, report) = (Arc::clone(sync), Arc::clone(shared), Mutex::new(Some(Box::new(report) as _)));
        pool.queue(Arc::new(SyncJob { sync, journaled, shared, asked_at, report }));
        started
    }

    /// Runs a sync in the calling turn. Meanwhile its partition counts as waiting.
    pub(crate) fn run_in_turn<T>(&self, sync: impl FnOnce() -> T) -> T {
        self.shared.waiting.fetch_add(1, Ordering::Relaxed);
        let outcome = sync();
        self.shared.waiting.fetch_sub(1, Ordering::Relaxed);
        outcome
    }

    /// The log in `directory` has closed its files. The journal must not keep one of them open, nor the messages of a
    /// log that was deleted.
    pub(crate) fn on_closed(&self, directory: &str) {
        if self.shared.journal.covers(directory) {
            self.shared.settle_soon();
        }
    }

    /// Has the journal settled if that is due, for example after a log has removed files.
    pub(crate) fn settle_if_due(&self) {
        self.shared.settle_if_due();
    }

    /// Drops the journal's entries of logs that are gone, unless their directory `is_wanted`.
    pub(crate) fn give_up_missing(&self, is_wanted: impl Fn(&str) -> bool) {
        if self.shared.journal.give_up_missing(is_wanted) {
            self.shared.settle_soon();
        }
    }

    /// Runs the queued syncs on the calling thread. Only for pools without threads.
    pub(crate) fn run_queued(&self) {
        self.shared.settler.run_queued();
        self.beside.run_queued();
        self.by_journal.run_queued();
    }

    /// Ends the threads. Syncs that have not begun are left out.
    pub(crate) fn stop(&self) {
        self.beside.stop(false);
        self.by_journal.stop(false);
        self.shared.settler.stop(false);
    }

    /// Settles the journal on the calling thread.
    pub(crate) fn settle_journal(&self) {
        self.shared.settling.settle();
    }
}

impl Shared {
    fn settle_if_due(&self) {
        if self.journal.is_due() {
            self.settle_soon();
        }
    }

    fn settle_soon(&self) {
        if !self.settling.is_queued.swap(true, Ordering::AcqRel) {
            self.settler.queue(Arc::clone(&self.settling));
        }
    }
}

/// Takes the outcome of a sync.
type Report = Box<dyn FnOnce(Synced) + Send>;

/// One sync of one log.
struct SyncJob {
    sync: Arc<PendingSync>,
    journaled: Option<JournaledSync>,
    shared: Arc<Shared>,
    asked_at: Duration,
    report: Mutex<Option<Report>>,
}

impl SyncJob {
    fn report(&self, outcome: io::Result<()>) {
        let Some(report) = self.report.lock().take() else { return };
        self.shared.waiting.fetch_sub(1, Ordering::Relaxed);
        let took = self.shared.clock.elapsed().saturating_sub(self.asked_at);
        report(Synced { sync: Arc::clone(&self.sync), outcome, took });
    }
}

impl Job for SyncJob {
    type Scratch = ();

    fn run(self: Arc<Self>, (): &mut ()) -> AfterTurn {
        self.report(self.journaled.as_ref().map_or_else(|| self.sync.run(), JournaledSync::run));
        if self.journaled.is_some() {
            self.shared.settle_if_due();
        }
        AfterTurn::Rest
    }

    fn abandon(self: Arc<Self>, cause: Abandoned) {
        // A stop is no failure of the medium, which would have the log cut. The calls of the publishers end with it.
        if cause == Abandoned::Panicked {
            self.report(Err(io::Error::other("internal error, see the server's log")));
        }
    }
}

/// Syncs the files that have entries in the journal, and empties it.
#[derive(Debug)]
struct Settling {
    journal: Arc<Journal>,
    clock: Arc<dyn Clock>,
    journal_from: Arc<Mutex<Option<Duration>>>,
    is_queued: AtomicBool,
}

impl Settling {
    fn settle(&self) {
        let Err(error) = self.journal.settle() else { return };
        tracing::warn!(%error, "the journal has failed: each log is synced by itself for a while, and nothing is lost");
        if let Some(from) = &mut *self.journal_from.lock() {
            *from = self.clock.elapsed().saturating_add(JOURNAL_REST);
        }
    }
}

impl Job for Settling {
    type Scratch = ();

    fn run(self: Arc<Self>, (): &mut ()) -> AfterTurn {
        // Reset the flag first: a log that closes from now on may have entries that this run does not cover.
        self.is_queued.store(false, Ordering::Release);
        self.settle();
        AfterTurn::Rest
    }

    fn abandon(self: Arc<Self>, _: Abandoned) {}
}
