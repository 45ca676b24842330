//! Reads a partition's log through, beside its turns, to find damage that no reader has met yet. A paused or parked
//! partition is not opened for that. Damage is handled in `replica::replicating`, as if a reader had met it.

use std::ops::{ControlFlow, Range};
use std::sync::Arc;

use liftbridge_commitlog::{LogView, Rehearsal, Scrubbed};
use liftbridge_types::Offset;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::housekeeping::pace::Pace;
use crate::partition::Partition;
use crate::platform;
use crate::state::{RunState, StateSnapshot};
use crate::turn::{Abandoned, AfterTurn, Duty, Event, Job, PeerEvent};

/// Opening a file counts as this many bytes, so that many small files are not read at once.
const FILE_BYTES: u64 = 64 * 1024;

/// A scrub of a partition's whole log, on its way to the scrubber thread.
#[derive(Debug)]
pub(crate) struct ScrubPass {
    partition: Arc<Partition>,
    bytes_per_second: u64,
    /// Dropped when the scrub is over.
    over: Mutex<Option<oneshot::Sender<()>>>,
}

impl Job for ScrubPass {
    type Scratch = ();

    fn run(self: Arc<Self>, (): &mut ()) -> AfterTurn {
        if self.partition.host.scrubbers.has_threads() {
            platform::lower_thread_priority();
        }
        self.scrub(&mut Pace::new(&self.partition.host.server, self.bytes_per_second));
        self.over.lock().take();
        AfterTurn::Rest
    }

    fn abandon(self: Arc<Self>, _: Abandoned) {
        self.over.lock().take();
    }
}

impl Partition {
    /// Queues a scrub of its log at this rate, behind those that wait already. The receiver is ready when the scrub
    /// is over, or will never run.
    pub fn queue_scrub(self: &Arc<Self>, bytes_per_second: u64) -> oneshot::Receiver<()> {
        let (over, told) = oneshot::channel();
        let partition = Arc::clone(self);
        self.host.scrubbers.queue(Arc::new(ScrubPass { partition, bytes_per_second, over: Some(over).into() }));
        told
    }
}

impl ScrubPass {
    fn scrub(&self, pace: &mut Pace<'_>) {
        let (seen, view) = self.partition.published_state().view();
        let Some(view) = view.or_else(|| self.view_of_paused(&seen)) else { return };
        let metrics = &self.partition.context.server.metrics;
        let may_go_on = || if self.is_as_seen(&seen) { self.partition.host.may_work() } else { ControlFlow::Break(()) };
        let scrubbed = view.scrub(seen.high_watermark, |scrubbed| match scrubbed {
            Scrubbed::File => pace.rest(FILE_BYTES, may_go_on),
            Scrubbed::Bytes(bytes) => {
                metrics.scrubbed_bytes.increment(bytes);
                pace.rest(bytes, may_go_on)
            }
            Scrubbed::DamagedKey { file } => {
                may_go_on()?;
                self.on_damaged_key(&file);
                ControlFlow::Continue(())
            }
            Scrubbed::Damaged { offsets, file, file_position } => {
                // The log may have been closed meanwhile. Records read since then may belong to another log.
                may_go_on()?;
                self.on_rot(offsets, &file, file_position);
                ControlFlow::Continue(())
            }
        });
        if let Err(error) = scrubbed {
            self.on_unreadable(&seen, &error);
        }
    }

    /// Reports a read error. If the log has released files meanwhile, they are rightly missing, and nothing is
    /// reported.
    fn on_unreadable(&self, seen: &StateSnapshot, error: &dyn std::error::Error) {
        if self.is_as_seen(seen) {
            let route = self.partition.route();
            tracing::error!(stream = %route.stream, partition = %route.partition, %error,
                "scrubbing could not read all of a log");
        }
    }

    /// Whether the log and the state are still those that were seen before.
    fn is_as_seen(&self, before: &StateSnapshot) -> bool {
        let now = self.partition.published_state().seen();
        now.generation == before.generation && now.state == before.state
    }

    /// A view of a paused partition's log, which does not open the partition for other readers.
    fn view_of_paused(&self, seen: &StateSnapshot) -> Option<LogView> {
        let context = &self.partition.context;
        if seen.state != RunState::Paused || !context.server.known_logs.has(context.log_key()) {
            return None;
        }
        match Rehearsal::of(&context.storage()) {
            Ok(rehearsal) => {
                // Records whose key is missing have checksums all the same.
                let _ = rehearsal.unlock(&context.log_keys());
                Some(rehearsal.view())
            }
            Err(error) => {
                self.on_unreadable(seen, &error);
                None
            }
        }
    }

    /// Reports a damaged key file. As long as the log is open, its messages can still be read.
    fn on_damaged_key(&self, file: &str) {
        self.partition.context.server.metrics.scrub_damage.increment(1);
        let route = self.partition.route();
        tracing::error!(stream = %route.stream, partition = %route.partition, file,
            "scrubbing found a damaged key file");
        self.partition.post(Event::Duty(Duty::MendKeys));
    }

    /// Reports damaged records. Damage that is already known is being repaired, or cannot be repaired.
    fn on_rot(&self, offsets: Range<Offset>, file: &str, file_position: u64) {
        let (_, known) = self.partition.published_state().storage();
        if known.at(offsets.start).is_some_and(|known| known.end >= offsets.end) {
            return;
        }
        self.partition.context.server.metrics.scrub_damage.increment(1);
        let route = self.partition.route();
        tracing::error!(stream = %route.stream, partition = %route.partition, start = %offsets.start,
            end = %offsets.end, file, file_position, "scrubbing found stored messages that are damaged");
        self.partition.hear(PeerEvent::Damage { offsets });
    }
}
