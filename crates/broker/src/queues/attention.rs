//! Finds what needs attention in the queues whose states are kept here.

use std::collections::BTreeMap;
use std::time::Duration;

use liftbridge_boxed::boxed;
use liftbridge_queues::QueueError;
use tokio::time::{Instant, timeout_at};

use super::DescribedQueue;
use crate::attention::{Attention, AttentionItem, AttentionKind, LetterCount, ReaderState};
use crate::broker::QueueCalls;
use crate::histories::CountedLetters;
use crate::samples::Reader;

/// For this long a result is used again.
const FRESH_FOR: Duration = Duration::from_secs(2);
/// How long all queues together may count dead letters. The next look goes on with the others.
const COUNTING_TIME_MAX: Duration = Duration::from_secs(1);

impl QueueCalls<'_> {
    #[boxed]
    pub(crate) async fn attention(self) -> Attention {
        let clock = &self.node.replicas.clock;
        let mut latest = self.node.histories.queue_attention.lock().await;
        if latest.measured_at.is_some_and(|at| clock.elapsed().saturating_sub(at) < FRESH_FOR) {
            return latest.found.clone();
        }
        let queues = self.describe_kept().await;
        let mut found = Attention::default();
        let deadline = Instant::now() + COUNTING_TIME_MAX;
        for described in &queues {
            let name = &described.queue.name;
            found.items.extend(self.backlog_attention(described));
            found.is_partial |= described.partitions.iter().any(|partition| !partition.is_current);
            match timeout_at(deadline, self.waiting_letters(described, &mut latest.letters)).await {
                Ok(Ok(count)) => found.items.extend(
                    count.complaint().map(|it| AttentionKind::DeadLetters.item(name, format!("Queue `{name}` {it}."))),
                ),
                Ok(Err(_)) | Err(_) => found.is_partial = true,
            }
        }
        latest.letters.retain(|id, _| self.with_id(*id).is_some());
        latest.measured_at = Some(clock.elapsed());
        latest.found = found.clone();
        found
    }

    fn backlog_attention(self, described: &DescribedQueue) -> Option<AttentionItem> {
        let queue = &described.queue;
        let name = &queue.name;
        // An operator knows of a pause. The backlog of a held stream is that of another cluster.
        if queue.settings().is_paused {
            return None;
        }
        let partitions = described.partitions.iter().filter(|it| !self.is_held(queue, it.stream.as_str()));
        let is_deserted = !queue.settings().reports && !described.lacks_workers && described.workers.is_empty();
        let mut state = ReaderState { is_deserted, ..ReaderState::default() };
        let mut cause = None;
        for partition in partitions {
            let progress = &partition.progress;
            state.waiting = state.waiting.saturating_add(partition.backlog.unwrap_or(0)) + progress.waiting;
            state.waited = state.waited.max(partition.backlog_age.unwrap_or_default());
            state.is_beyond_end |= partition.is_current && partition.backlog.is_none() && progress.trouble.is_some();
            let stream = progress.head.id.stream_partition.stream;
            let has_advanced =
                || self.node.histories.charts.lock().has_advanced(stream, Reader::Queue(name.to_string()));
            state.is_deserted = state.is_deserted && progress.in_flight == 0 && !has_advanced();
            cause = cause.or(progress.trouble.as_ref());
        }
        let complaint = state.complaint("workers")?;
        let cause = cause.or(described.troubles.first()).map(|cause| format!(" ({cause})")).unwrap_or_default();
        Some(AttentionKind::Queue.item(name, format!("Queue `{name}` {complaint}{cause}.")))
    }

    async fn waiting_letters(
        self,
        described: &DescribedQueue,
        counted: &mut BTreeMap<u64, CountedLetters>,
    ) -> Result<LetterCount, QueueError> {
        let queue = &described.queue;
        let made_count = described.partitions.iter().flat_map(|it| it.progress.head.totals.dead).sum();
        if made_count == 0 {
            return Ok(LetterCount::Exactly(0));
        }
        let latest = self.count_letters(queue, made_count, counted.get(&queue.id)).await?;
        let waiting = latest.waiting;
        counted.insert(queue.id, latest);
        Ok(waiting)
    }
}
