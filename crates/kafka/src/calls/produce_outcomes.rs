//! Collects the outcomes of all batches of one `Produce` request. They share one time-out, and wake its task once.

use liftbridge_broker::{PublishOutcome, PublishReply, QueuedOutcome, ReplyQueue};
use tokio::time::{Instant, timeout_at};

/// The batches that a request has handed over. They are numbered from 0.
#[derive(Debug, Default)]
pub(super) struct AwaitedOutcomes {
    queue: ReplyQueue,
    count: usize,
}

impl AwaitedOutcomes {
    pub(super) fn next_number(&self) -> usize {
        self.count
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.count * size_of::<QueuedOutcome>()
    }

    pub(super) fn next_reply(&mut self) -> PublishReply {
        let reply = PublishReply::queued(self.queue.clone(), self.count);
        self.count += 1;
        reply
    }

    /// The outcomes by the numbers of their batches. `None` for a batch that has none at `end`.
    pub(super) async fn wait(self, end: Instant) -> Vec<Option<PublishOutcome>> {
        // The batches that were stored in time are acknowledged in any case.
        let _ = timeout_at(end, self.queue.wait_for(self.count)).await;
        let mut outcomes = vec![None; self.count];
        for QueuedOutcome { ticket, outcome } in self.queue.take() {
            outcomes[ticket] = Some(outcome);
        }
        outcomes
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use liftbridge_broker::PublishError;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_batch_that_times_out_takes_no_outcome_from_the_others() {
        let mut awaited = AwaitedOutcomes::default();
        let first = awaited.next_reply();
        let _unanswered = awaited.next_reply();
        awaited.next_reply().answer(Err(PublishError::DiskFull));
        first.answer(Err(PublishError::NotLeader));
        let outcomes = awaited.wait(Instant::now() + Duration::from_secs(1)).await;
        assert!(matches!(outcomes[..], [Some(Err(PublishError::NotLeader)), None, Some(Err(PublishError::DiskFull))]));
    }
}
