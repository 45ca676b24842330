//! Hands partitions the duties that take several syncs and that no client waits for: parking and cleaning.
//!
//! A thousand partitions can be due at the same moment. Their turns would all stand in the queue of the log workers,
//! before those of publishers. So each duty waits here for its step, and only then enters the partition's mailbox.

use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::sync::oneshot;

use crate::pacing::{Deadline, Effort};
use crate::partition::Partition;
use crate::turn::{Abandoned, AfterTurn, Command, Duty, Event, Job, Scratch};

/// How long a duty yields to publishers at most.
const YIELD_TIME_MAX: Duration = Duration::from_secs(30);

/// A duty on its way to a housekeeper thread.
#[derive(Debug)]
struct Chore {
    partition: Weak<Partition>,
    duty: Duty,
    deadline: Deadline,
}

impl Partition {
    /// Sees to it that the partition does this duty.
    pub(crate) fn queue_chore(self: &Arc<Self>, duty: Duty) {
        let host = &self.host;
        if !host.housekeepers.has_threads() || !host.housekeepers.can_run() {
            return self.post(Event::Duty(duty));
        }
        let deadline = host.server.pacer.deadline(YIELD_TIME_MAX);
        host.housekeepers.queue(Arc::new(Chore { partition: Arc::downgrade(self), duty, deadline }));
    }
}

impl Job for Chore {
    type Scratch = Scratch;

    fn run(self: Arc<Self>, _: &mut Scratch) -> AfterTurn {
        let Some(partition) = self.partition.upgrade() else { return AfterTurn::Rest };
        let host = &partition.host;
        let pacer = &host.server.pacer;
        // Only parking closes files, but it may wait behind other duties.
        let _step = pacer.step(Effort::Disk, || pacer.has_passed(self.deadline) || host.active.has_too_many());
        let (done, is_done) = oneshot::channel();
        partition.post(Event::Command(Command::Chore(self.duty), done));
        // Without an answer, the partition has stopped.
        let _ = is_done.blocking_recv();
        AfterTurn::Rest
    }

    /// A stop closes all logs, and the next start cleans them.
    fn abandon(self: Arc<Self>, _: Abandoned) {}
}
