//! The queues that are at work on this server, each with its dispatcher and the partitions that it reads. `queues` has
//! the tasks and the calls that use them.

mod led_queue;
mod memory;
mod shelves;
mod source;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use liftbridge_coordinator::WARNING_PREFIX;
use parking_lot::Mutex;

pub(crate) use led_queue::{Led, LedQueue, Work, isolation_of};
pub(crate) use memory::QueueMemory;
pub(crate) use shelves::Step;
pub(crate) use source::{Source, Unreadable};

use crate::reports::QueueLoad;

/// The queues that have a member or due work here. Any other queue has no task and no memory.
#[derive(Debug)]
pub(crate) struct LedQueues {
    /// By id. Lock it before a queue.
    pub(crate) all: Mutex<BTreeMap<u64, Arc<LedQueue>>>,
    pub(crate) memory: Arc<QueueMemory>,
    /// Counts the takes of members without a connection, so that each begins at another leader.
    pub(crate) take_count: AtomicUsize,
    /// What the last scrape has measured.
    pub(crate) measured: Mutex<Arc<[QueueLoad]>>,
}

impl LedQueues {
    pub(crate) fn new(bytes_max: u64) -> Self {
        let (all, take_count, measured) = Default::default();
        Self { all, memory: Arc::new(QueueMemory::new(bytes_max)), take_count, measured }
    }

    pub(crate) fn get(&self, id: u64) -> Option<Arc<LedQueue>> {
        self.all.lock().get(&id).cloned()
    }

    /// The queues that are at work here.
    pub(crate) fn loaded(&self) -> Vec<Arc<LedQueue>> {
        self.all.lock().values().cloned().collect()
    }

    /// One line for operators if messages have waited for their copies for too long. It names no queue. It is only a
    /// warning, because any user can cause it with a queue of its own.
    pub(crate) fn trouble(&self) -> Option<String> {
        let count = self.loaded().iter().filter(|queue| queue.is_stuck()).count();
        (count > 0).then(|| {
            format!(
                "{WARNING_PREFIX}{count} of its queues have not been able to copy failed messages for a minute: see \
                 `liftbridge-admin queues describe`"
            )
        })
    }
}
