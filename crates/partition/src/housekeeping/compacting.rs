//! Starts the compaction of a partition's log, and puts the compacted parts in place. `compaction_pass` does the long
//! work beside the partition's turns.

use liftbridge_commitlog::{AppendError, Compaction};
use liftbridge_types::Offset;
use tokio::sync::oneshot;

use crate::housekeeping::compaction_pass::{CompactionPass, compact_later};
use crate::housekeeping::maintenance::LogMaintenance;
use crate::housekeeping::removed_messages::Garbage;

impl LogMaintenance<'_> {
    /// Starts a compaction if there is enough to compact.
    pub(crate) fn maybe_compact(&mut self) -> Result<(), AppendError> {
        let high_watermark = self.replica.role.high_watermark();
        let begun = self.find_garbage().and_then(|garbage| self.begin_compaction(garbage.as_ref(), high_watermark));
        let begun = begun.map(|compaction| {
            compaction
                .into_iter()
                .for_each(|compaction| CompactionPass::queue(self.partition, self.settings, Box::new(compaction)));
        });
        let open = &mut self.replica.open;
        // Sealing a segment opens a file. Only parking closes it.
        let begun = begun
            .and_then(|()| if open.parked && !open.log.is_parked() { open.log.park(high_watermark) } else { Ok(()) });
        let rested = if open.parked { begun.and_then(|()| open.rest(high_watermark)) } else { begun };
        self.tolerate_shortage(rested)
    }

    /// A follower learns producers and message ids from the batches of this log. So the pass leaves the messages whose
    /// ids still count, and the headers of the batches that producers may repeat.
    fn begin_compaction(
        &mut self,
        garbage: Option<&Garbage>,
        high_watermark: Offset,
    ) -> Result<Option<Compaction>, AppendError> {
        let clock = &self.partition.context.server.clock;
        if !clock.is_confirmed() {
            return Ok(None);
        }
        let now = clock.now();
        self.replica.open.log.allow_removing_tombstones(self.tombstones_end);
        let begin = |this: &mut Self, end| match garbage {
            Some(garbage) => this.begin_removal(garbage, end),
            None => this.replica.open.log.begin_compaction(now, end),
        };
        let mut compaction = begin(self, high_watermark);
        let open = &mut self.replica.open;
        let mut needed_stamps = Vec::new();
        if compaction.is_some() && open.producers.may_have_any() {
            open.save_producers(high_watermark)?;
            let window = open.producers.window();
            let oldest_id = open.producers.load(&open.log, &mut open.damaged)?.with(|state| {
                let runs = state.table.summaries().flat_map(|producer| producer.runs);
                needed_stamps.extend(runs.map(|run| run.offset..run.end()));
                state.ids.oldest_within(now, window)
            });
            if let Some(oldest_id) = oldest_id {
                drop(compaction);
                compaction = begin(self, high_watermark.min(oldest_id));
            }
        }
        Ok(compaction.map(|mut compaction| {
            compaction.keep_only_stamps_of(needed_stamps);
            compaction
        }))
    }

    /// Puts the compacted part in place. If there is more to do, the compactor thread that waits for `go_on`
    /// continues. Without such a thread, the pass is queued again.
    pub(crate) fn take_compacted(
        &mut self,
        mut compaction: Box<Compaction>,
        go_on: Option<oneshot::Sender<Box<Compaction>>>,
    ) -> Result<(), AppendError> {
        let before = compaction.totals();
        let taken = self.replica.open.log.take_compacted(&mut compaction);
        let (totals, route) = (compaction.totals(), self.partition.route());
        let metrics = &self.partition.context.server.metrics;
        metrics.compacted_messages.increment(totals.records - before.records);
        metrics.compacted_bytes.increment(totals.bytes - before.bytes);
        if let Some(lag) = self.settings.compact_lag_max.filter(|_| totals.records > before.records) {
            self.partition.context.server.settler.erase_within(lag);
        }
        match taken {
            Ok(true) => match go_on {
                // An error means that the compactor thread is gone, and the pass with it.
                Some(go_on) => drop(go_on.send(compaction)),
                None => CompactionPass::queue(self.partition, self.settings, compaction),
            },
            Ok(false) => {
                if totals.damaged_segments > 0 {
                    tracing::warn!(stream = %route.stream, partition = %route.partition,
                        segments = totals.damaged_segments, "damaged parts of the log were not compacted");
                    // Only a scrub of the whole log finds out which messages are damaged, so that they can be
                    // repaired.
                    if !self.partition.published_state().has_failed().1 {
                        drop(self.partition.queue_scrub(self.partition.host.scrub_rate));
                    }
                }
                tracing::debug!(stream = %route.stream, partition = %route.partition,
                    messages = totals.records, bytes = totals.bytes, "log compacted");
                self.finish_erasure(&compaction);
                // There may be more keys than one pass has memory for, or more removals. A removal that has failed to
                // free a segment would begin with the same one again.
                let may_go_on = !self.partition.has_removals() || totals.records > 0 && compaction.has_left_nothing();
                drop(compaction);
                if may_go_on {
                    self.maybe_compact()?;
                } else if self.replica.open.parked {
                    self.replica.open.rest_index();
                }
            }
            Err(error) => {
                compact_later(self.partition, self.settings.cleaner_interval);
                return self.tolerate_shortage(Err(error));
            }
        }
        Ok(())
    }
}
