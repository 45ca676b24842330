//! Compacts a partition's log beside its turns.
//!
//! A compactor thread keeps a pass from its beginning to its end. So no more passes need memory for keys than there
//! are threads. The thread reads a segment and writes the compacted one, for which it does not need the partition.
//! Then a turn of the partition puts the new segment in place, with a few syncs, and hands the pass back. If the
//! log is closed or fails, the pass ends as well, and the next pass goes on from there.

use std::sync::Arc;
use std::time::Duration;

use liftbridge_commitlog::{Compaction, CompactionError};
use liftbridge_types::StreamSettings;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::pacing::{Deadline, Effort};
use crate::partition::Partition;
use crate::turn::{Abandoned, AfterTurn, Duty, Event, Job};

/// A failed compaction is tried again after this many cleaning intervals, unless the log is cleaned before.
const TIMEOUT: u32 = 12;
/// How long a pass yields to publishers at most. With a maximum lag it never does, because that is a promise. Nor does
/// it in a stream with removals, which a few busy keys would otherwise blow up.
const YIELD_TIME_MAX: Duration = Duration::from_secs(30);
/// Bytes to read between two rests.
const WORK_BYTES: u64 = 1024 * 1024;

/// A compaction pass over a partition's log, on its way to a compactor thread.
#[derive(Debug)]
pub(crate) struct CompactionPass {
    partition: Arc<Partition>,
    /// Taken out by the turn that works on the pass.
    compaction: Mutex<Option<Box<Compaction>>>,
    deadline: Deadline,
}

impl Job for CompactionPass {
    type Scratch = ();

    fn run(self: Arc<Self>, (): &mut ()) -> AfterTurn {
        let mut next = self.compaction.lock().take();
        while let Some(compaction) = next {
            next = self.work_on(compaction);
        }
        AfterTurn::Rest
    }

    /// A pass that is dropped leaves a log that is compacted in part.
    fn abandon(self: Arc<Self>, _: Abandoned) {}
}

impl CompactionPass {
    /// Queues a pass for a compactor thread.
    pub(super) fn queue(partition: &Arc<Partition>, settings: &StreamSettings, compaction: Box<Compaction>) {
        let yield_time = if settings.compact_lag_max.is_some() || partition.has_removals() {
            Duration::ZERO
        } else {
            YIELD_TIME_MAX
        };
        let deadline = partition.host.server.pacer.deadline(yield_time);
        let pass = Self { partition: Arc::clone(partition), compaction: Mutex::new(Some(compaction)), deadline };
        partition.host.compactors.queue(Arc::new(pass));
    }

    /// Does the next part of the pass and has the partition put it in place. Returns `None` if the pass has ended.
    fn work_on(&self, mut compaction: Box<Compaction>) -> Option<Box<Compaction>> {
        let (host, route) = (&self.partition.host, self.partition.route());
        let server = &host.server;
        let begin_step = || server.pacer.step(Effort::DiskAndProcessor, || server.pacer.has_passed(self.deadline));
        let mut step = Some(begin_step());
        let mut bytes_read = 0;
        let worked = compaction.run(|bytes| {
            bytes_read += bytes;
            if bytes_read >= WORK_BYTES {
                step.take();
                step = Some(begin_step());
                bytes_read = 0;
            }
            host.may_work()
        });
        drop(step);
        match worked {
            Ok(()) if !host.compactors.has_threads() => self.partition.post(Event::Compacted(compaction, None)),
            Ok(()) => {
                let (go_on, taken) = oneshot::channel();
                self.partition.post(Event::Compacted(compaction, Some(go_on)));
                // Without an answer there is nothing more to compact, or the log is gone.
                return taken.blocking_recv().ok();
            }
            Err(CompactionError::Stopped) => {}
            Err(CompactionError::Storage(error)) if error.is_disk_full() => {
                tracing::warn!(stream = %route.stream, partition = %route.partition, %error,
                    "the log was not compacted as far as it could be, which takes room for a copy of one file: \
                     trying again at a later cleaning, when a shorter retention or a truncated stream may have made \
                     some");
                self.try_later();
            }
            Err(error @ (CompactionError::Storage(_) | CompactionError::Key(_))) => {
                tracing::warn!(stream = %route.stream, partition = %route.partition, %error,
                    "the log was not compacted: trying again at a later cleaning");
                self.try_later();
            }
        }
        None
    }

    fn try_later(&self) {
        let interval = self.partition.core.lock().metadata.settings.cleaner_interval;
        compact_later(&self.partition, interval);
    }
}

/// Schedules another try after a failed compaction, as there may be no other reason to clean the log. The wait is
/// long, because a try may fill the disk up to the last byte for a moment.
pub(super) fn compact_later(partition: &Arc<Partition>, cleaner_interval: Duration) {
    partition.remind(cleaner_interval * TIMEOUT, Duty::Clean);
}
