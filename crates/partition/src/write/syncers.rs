//! The threads that sync the files of logs beside their partitions' turns. `turn::durability` decides when they do.

use std::io;
use std::sync::Arc;

use liftbridge_commitlog::PendingSync;
use parking_lot::Mutex;

use crate::turn::{Abandoned, AfterTurn, Job};

/// A sync that has run outside of a turn.
#[derive(Debug)]
pub(crate) struct Synced {
    pub(crate) sync: Arc<PendingSync>,
    pub(crate) outcome: SyncOutcome,
}

#[derive(Debug)]
pub(crate) enum SyncOutcome {
    OfOwnFile(io::Result<()>),
    /// The journal has the bytes, from a round of this many logs.
    Journaled {
        log_count: usize,
    },
    /// The log has to sync its own file.
    JournalFailed,
}

/// Takes the outcome of a sync.
type Report = Box<dyn FnOnce(Synced) + Send>;

/// One sync of one log's file.
pub(crate) struct SyncJob {
    sync: Arc<PendingSync>,
    report: Mutex<Option<Report>>,
}

impl SyncJob {
    pub(crate) fn new(sync: Arc<PendingSync>, report: impl FnOnce(Synced) + Send + 'static) -> Arc<Self> {
        Arc::new(Self { sync, report: Mutex::new(Some(Box::new(report))) })
    }

    fn report(&self, outcome: io::Result<()>) {
        let Some(report) = self.report.lock().take() else { return };
        report(Synced { sync: Arc::clone(&self.sync), outcome: SyncOutcome::OfOwnFile(outcome) });
    }
}

impl Job for SyncJob {
    type Scratch = ();

    fn run(self: Arc<Self>, (): &mut ()) -> AfterTurn {
        self.report(self.sync.run());
        AfterTurn::Rest
    }

    fn abandon(self: Arc<Self>, cause: Abandoned) {
        // A stop is no failure of the medium, which would have the log cut. The calls of the publishers end with it.
        if cause == Abandoned::Panicked {
            self.report(Err(io::Error::other("internal error, see the server's log")));
        }
    }
}
