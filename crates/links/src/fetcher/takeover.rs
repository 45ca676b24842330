//! A partition's part of a takeover. It skips the offsets that the source may have given to other messages.

use std::convert::Infallible;

use liftbridge_broker::LedPartition;
use liftbridge_proto::v1::{Gap, StoredTakeover};
use liftbridge_types::Offset;

use super::{Fetcher, stable_end};
use crate::local_log::mark_before;
use crate::losses::{Loss, takeover_text};
use crate::rules::backlogs;
use crate::state::{CopyStatus, State};
use crate::stored::PartitionState;

impl Fetcher {
    /// Commits the gap, and records that the partition is ready. A later leader can go on after any step.
    pub(super) async fn take_over(
        &self,
        led: &LedPartition,
        generation: u64,
        skipped: u64,
    ) -> Result<Infallible, CopyStatus> {
        let partition = self.assignment.partition;
        let end = stable_end(led).await?;
        let state = self.links.partition_state(&self.stream, partition);
        let saved_gap = if state.stored.gap_of == generation { state.gaps.last().copied() } else { None };
        if state.stored.ready_in != generation {
            // The gap is saved before it is appended. So a later leader finishes the same gap, and adds no second one.
            let gap = match saved_gap {
                Some(gap) => gap,
                None => self.save_new_gap(led, end, generation, skipped).await?,
            };
            self.append_gap(end..Offset::new(gap.end), None).await?;
        }

        let set_ready = |state: &mut PartitionState| {
            state.stored.ready_in = generation;
            // The end of this source says nothing about a later one.
            for progress in &mut state.stored.feeds {
                progress.source_end = 0;
                progress.backlog = None;
            }
        };
        self.links.update_partition_state(&self.stream, partition, set_ready).await?;
        self.stats.lock().on_stopped(State::TakingOver.because(""), self.links.local().now());
        // The supervisor ends this task when the controller has promoted the stream.
        std::future::pending().await
    }

    /// Chooses the gap that starts at `end`. Returns the one that the metadata has afterwards.
    async fn save_new_gap(
        &self,
        led: &LedPartition,
        end: Offset,
        generation: u64,
        skipped: u64,
    ) -> Result<Gap, CopyStatus> {
        let partition = self.assignment.partition;
        self.note_position(end);
        // If the source still answers, the gap must also cover what it has stored since the last piece.
        self.survey().await;
        let missed = backlogs::missed(&self.progress(), &self.links.partition_state(&self.stream, partition).gaps);
        let loss = Loss::of_partition(&self.stats.lock().backlog(self.links.local().now()), missed);

        // The skipped offsets count from the source's last known end, because this mirror may have copied far less.
        let known_end = Offset::new(self.progress().source_end).max(self.stats.lock().source_end).max(end);
        let gap_end = if skipped == 0 { end } else { known_end.plus(skipped) };
        let gap = Gap { start: end.get(), end: gap_end.get(), time: self.links.local().now().as_nanos() };
        let summary = StoredTakeover {
            copied_end: end.get(),
            last_time: mark_before(led, end).await?.map(|mark| mark.time),
            missing: loss.count(),
            is_partial: loss.is_partial,
            next_offset: gap.end,
        };

        let save = |state: &mut PartitionState| {
            // An earlier leader's gap may have been committed meanwhile.
            if state.stored.gap_of == generation {
                return;
            }
            state.stored.gap_of = generation;
            // A mirror saves the source's gaps before it copies them. Those that it has not copied are not in this log.
            state.gaps.retain(|known| known.end <= end.get());
            state.keep_strays_in_gaps();
            // An empty gap is saved too: it tells the former source where its strays begin.
            state.gaps.push(gap);
            state.stored.taken_over = takeover_text(summary, loss);
            state.stored.takeover = Some(summary);
        };
        self.links.update_partition_state(&self.stream, partition, save).await?;
        Ok(self.links.partition_state(&self.stream, partition).gaps.pop().unwrap_or(gap))
    }
}
