//! Finds what needs attention in the queues whose states are kept here.

use std::collections::BTreeMap;
use std::time::Duration;

use liftbridge_boxed::boxed;
use liftbridge_queues::QueueError;
use tokio::time::{Instant, timeout_at};

use super::DescribedQueue;
use crate::attention::{Attention, AttentionItem, AttentionKind, ReaderState};
use crate::broker::QueueCalls;
use crate::histories::{CountedLetters, SeenLoss};
use crate::samples::{Reader, Reading};

/// For this long a result is used again.
const FRESH_FOR: Duration = Duration::from_secs(2);
/// How long all queues together may count dead letters. The next look goes on with the others.
const COUNTING_TIME_MAX: Duration = Duration::from_secs(1);
/// A queue keeps its count of missed messages, so that is listed only for this long after it has grown.
const LOSS_LISTED_FOR: Duration = Duration::from_hours(24);

impl QueueCalls<'_> {
    #[boxed]
    pub(crate) async fn attention(self) -> Attention {
        let clock = &self.node.replicas.clock;
        let mut latest = self.node.histories.queue_attention.lock().await;
        if latest.measured_at.is_some_and(|at| clock.elapsed().saturating_sub(at) < FRESH_FOR) {
            return latest.found.clone();
        }
        let queues = self.describe_kept().await;
        let mut found = Attention { is_partial: queues.len() < self.kept_queue_count(), ..Attention::default() };
        let deadline = Instant::now() + COUNTING_TIME_MAX;
        for described in &queues {
            let name = &described.queue.name;
            let missed = self.recent_loss(described, latest.losses.entry(described.queue.id).or_default());
            found.items.extend(self.backlog_attention(described, missed));
            found.is_partial |= described.partitions.iter().any(|partition| !partition.is_current);
            let counting = timeout_at(deadline, self.update_letter_count(described, &mut latest.letters));
            found.is_partial |= !matches!(counting.await, Ok(Ok(())));
            let complaint = latest.letters.get(&described.queue.id).and_then(|letters| letters.waiting.complaint());
            found
                .items
                .extend(complaint.map(|it| AttentionKind::DeadLetters.item(name, format!("Queue `{name}` {it}."))));
        }
        latest.letters.retain(|id, _| self.with_id(*id).is_some());
        latest.losses.retain(|id, _| self.with_id(*id).is_some());
        latest.measured_at = Some(clock.elapsed());
        latest.found = found.clone();
        found
    }

    fn backlog_attention(self, described: &DescribedQueue, missed: u64) -> Option<AttentionItem> {
        let queue = &described.queue;
        let name = &queue.name;
        let is_deserted = !queue.settings().reports && !described.lacks_workers && described.workers.is_empty();
        // An operator knows of a pause.
        let is_due = |stream: &str| !queue.settings().is_paused && !self.is_done_elsewhere(described, stream);
        let partitions = described.partitions.iter().filter(|it| is_due(it.stream.as_str()));
        let mut state = ReaderState { is_deserted, missed, ..ReaderState::default() };
        let mut cause = None;
        for partition in partitions {
            let progress = &partition.progress;
            state.waiting = state.waiting.saturating_add(partition.backlog.unwrap_or(0)) + progress.waiting;
            state.waited = state.waited.max(partition.backlog_age.unwrap_or_default());
            // The time also counts jobs that run, and those may take long.
            if progress.waiting > 0 && progress.in_flight == 0 {
                state.waited = state.waited.max(partition.pending_for);
            }
            state.is_beyond_end |= partition.is_current && partition.backlog.is_none() && progress.trouble.is_some();
            let stream = progress.head.id.stream_partition.stream;
            let reading = Reading { stream, reader: Reader::Queue(name.to_string()) };
            let has_advanced = || self.node.histories.charts.lock().has_advanced(&reading, state.waited);
            state.is_deserted = state.is_deserted && progress.in_flight == 0 && !has_advanced();
            cause = cause.or(progress.trouble.as_ref());
        }
        let complaint = state.complaint("workers")?;
        let cause = cause.or(described.troubles.first()).map(|cause| format!(" ({cause})")).unwrap_or_default();
        Some(AttentionKind::Queue.item(name, format!("Queue `{name}` {complaint}{cause}.")))
    }

    /// The messages that a queue has missed so far, or 0 if it has missed none lately.
    fn recent_loss(self, described: &DescribedQueue, seen: &mut SeenLoss) -> u64 {
        let now = self.node.replicas.clock.elapsed();
        let own = described.partitions.iter().filter(|it| !self.is_done_elsewhere(described, it.stream.as_str()));
        let count = own.map(|it| it.progress.head.totals.missed).sum();
        if count > std::mem::replace(&mut seen.count, count) {
            seen.at = now;
        }
        if now.saturating_sub(seen.at) < LOSS_LISTED_FOR { count } else { 0 }
    }

    /// A mirror's jobs are done in its source, unless there are workers here.
    fn is_done_elsewhere(self, described: &DescribedQueue, stream: &str) -> bool {
        self.is_held(&described.queue, stream) || described.workers.is_empty() && self.is_mirror(stream)
    }

    /// If it fails, the earlier count stays.
    async fn update_letter_count(
        self,
        described: &DescribedQueue,
        counted: &mut BTreeMap<u64, CountedLetters>,
    ) -> Result<(), QueueError> {
        let queue = &described.queue;
        let made_count = described.partitions.iter().flat_map(|it| it.progress.head.totals.dead).sum();
        if made_count > 0 {
            let latest = self.count_letters(queue, made_count, counted.get(&queue.id)).await?;
            counted.insert(queue.id, latest);
        } else {
            counted.remove(&queue.id);
        }
        Ok(())
    }
}
