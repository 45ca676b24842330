//! Runs the turns that create, close or remove a log on threads of their own.
//!
//! Each of them takes several syncs, and the partitions of a stream have them all at once. In the queue of the log
//! workers, they would hold up the publishers of every other stream. Clients wait for them, so they are not paced.

use std::sync::Arc;

use parking_lot::Mutex;

use crate::partition::Partition;
use crate::state::Core;
use crate::turn::event::{Command, Event};
use crate::turn::fair_queue::Lane;
use crate::turn::log_job::Scratch;
use crate::turn::workers::{Abandoned, AfterTurn, Job};

/// A turn on its way to a file worker. The partition's mailbox counts it as under way.
#[derive(Debug)]
pub(super) struct FileTurn {
    partition: Arc<Partition>,
    events: Mutex<Vec<Event>>,
}

impl FileTurn {
    /// Whether a turn with these events creates, closes or removes the partition's log.
    pub(super) fn is_needed(core: &mut Core, events: &[Event]) -> bool {
        let log = core.state.replica().map(|replica| &replica.open.log);
        let has_no_files = log.is_some_and(|log| log.is_parked() && log.size_bytes() == 0);
        events.iter().any(|event| match event {
            Event::Publish(_) => has_no_files,
            Event::Peer(event) => has_no_files && event.batch_bytes() > 0,
            Event::Command(command, _) => matches!(command, Command::Pause | Command::Resume | Command::Delete),
            Event::Synced(_) | Event::Duty(_) | Event::Compacted(..) => false,
        })
    }

    pub(super) fn queue(partition: &Arc<Partition>, events: Vec<Event>) {
        let turn = Self { partition: Arc::clone(partition), events: Mutex::new(events) };
        partition.host.file_workers.queue(Arc::new(turn));
    }
}

impl Job for FileTurn {
    type Scratch = Scratch;

    fn run(self: Arc<Self>, scratch: &mut Scratch) -> AfterTurn {
        let partition = &self.partition;
        scratch.events.append(&mut self.events.lock());
        if partition.carry_out(partition.core.lock(), scratch) == AfterTurn::Again {
            partition.host.workers.queue(Arc::clone(partition) as _);
        }
        AfterTurn::Rest
    }

    fn lane(&self) -> Lane {
        self.partition.lane()
    }

    fn abandon(self: Arc<Self>, cause: Abandoned) {
        let events = std::mem::take(&mut *self.events.lock());
        self.partition.abandon_with(events, cause);
    }
}
