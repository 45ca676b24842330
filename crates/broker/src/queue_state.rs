//! The queues that are at work on this server, each with its dispatcher and the partitions that it reads. `queues` has
//! the tasks and the calls that use them.

mod active_queue;
mod memory;
mod partition_reader;
mod read_buffers;
pub(crate) mod topic_filter;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use liftbridge_coordinator::WARNING_PREFIX;
use parking_lot::Mutex;

pub(crate) use active_queue::{ActiveQueue, QueueInner, QueueTask, isolation_of};
pub(crate) use memory::QueueMemory;
pub(crate) use partition_reader::{PartitionReader, Unreadable};
pub(crate) use read_buffers::{ByteLimit, TakeStep};

use crate::reports::QueueMetrics;

/// The queues that have a worker or due work here. Any other queue has no task and no memory.
#[derive(Debug)]
pub(crate) struct ActiveQueues {
    /// By id. Lock it before a queue.
    pub(crate) all: Mutex<BTreeMap<u64, Arc<ActiveQueue>>>,
    pub(crate) memory: Arc<QueueMemory>,
    /// Counts the takes of workers without a connection, so that each begins at another leader.
    pub(crate) take_count: AtomicUsize,
    /// What the last scrape has measured.
    pub(crate) measured: Mutex<Arc<[QueueMetrics]>>,
}

impl ActiveQueues {
    pub(crate) fn new(bytes_max: u64) -> Self {
        Self {
            all: Mutex::default(),
            memory: Arc::new(QueueMemory::new(bytes_max)),
            take_count: AtomicUsize::new(0),
            measured: Mutex::default(),
        }
    }

    pub(crate) fn get(&self, id: u64) -> Option<Arc<ActiveQueue>> {
        self.all.lock().get(&id).cloned()
    }

    /// The queues that are at work here.
    pub(crate) fn loaded(&self) -> Vec<Arc<ActiveQueue>> {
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
