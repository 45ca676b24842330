//! The outcomes for one publisher that has many publishes under way. The publisher is woken once for many of them.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use parking_lot::Mutex;

use crate::write::publish_reply::PublishOutcome;

/// The outcome of one of the publishes that share a queue.
#[derive(Debug)]
pub struct QueuedOutcome {
    /// The number by which the publisher knows this publish.
    pub ticket: usize,
    /// The outcome.
    pub outcome: PublishOutcome,
}

#[derive(Debug, Default)]
struct QueuedReplies {
    outcomes: VecDeque<QueuedOutcome>,
    /// The publisher to wake once there are `awaited_count` outcomes. Only set while there are fewer.
    publisher: Option<Waker>,
    awaited_count: usize,
}

impl QueuedReplies {
    fn poll_count(&mut self, context: &Context<'_>, count: usize) -> Poll<()> {
        if self.outcomes.len() >= count {
            return Poll::Ready(());
        }
        self.publisher = Some(context.waker().clone());
        self.awaited_count = count;
        Poll::Pending
    }
}

/// The queue of one publisher. It is cheap to clone, and all clones are the same queue. The publishes under way
/// bound its length.
#[derive(Clone, Debug, Default)]
pub struct ReplyQueue(Arc<Mutex<QueuedReplies>>);

/// Two values are equal if they are the same queue.
impl PartialEq for ReplyQueue {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl ReplyQueue {
    /// Creates an empty queue.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds outcomes and wakes the publisher once.
    pub(crate) fn push_all(&self, outcomes: impl Iterator<Item = QueuedOutcome>) {
        let mut waiting = self.0.lock();
        waiting.outcomes.extend(outcomes);
        let has_enough = waiting.outcomes.len() >= waiting.awaited_count;
        let publisher = waiting.publisher.take_if(|_| has_enough);
        drop(waiting);
        if let Some(publisher) = publisher {
            publisher.wake();
        }
    }

    /// Frees memory that a burst left behind.
    pub fn shrink(&self) {
        self.0.lock().outcomes.shrink_to_fit();
    }

    /// Swaps all waiting outcomes into `taken`, which must be empty. If there are none, the caller is woken when
    /// there are.
    pub fn poll_take(&self, context: &mut Context<'_>, taken: &mut VecDeque<QueuedOutcome>) -> Poll<()> {
        debug_assert!(taken.is_empty(), "what was not looked at would come after what is newer");
        let mut waiting = self.0.lock();
        waiting.poll_count(context, 1).map(|()| std::mem::swap(&mut waiting.outcomes, taken))
    }

    /// Waits until the queue has `count` outcomes. Only the last of them wakes the caller.
    pub async fn wait_for(&self, count: usize) {
        poll_fn(|context| self.0.lock().poll_count(context, count)).await;
    }

    /// Takes the outcomes that are there now.
    pub fn take(&self) -> VecDeque<QueuedOutcome> {
        std::mem::take(&mut self.0.lock().outcomes)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::task::Wake;

    use super::*;
    use crate::errors::PublishError;

    #[derive(Default)]
    struct Wakes(AtomicUsize);

    impl Wake for Wakes {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::SeqCst);
        }
    }

    #[test]
    fn only_the_last_outcome_of_a_request_wakes_its_publisher() {
        let queue = ReplyQueue::new();
        let wakes = Arc::new(Wakes::default());
        let waker = Waker::from(Arc::clone(&wakes));
        let mut waiting = std::pin::pin!(queue.wait_for(3));
        for ticket in [2, 0, 1] {
            assert!(waiting.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());
            drop(crate::PublishReply::queued(queue.clone(), ticket));
        }
        assert_eq!(wakes.0.load(Ordering::Relaxed), 1);
        assert!(waiting.poll(&mut Context::from_waker(&waker)).is_ready());
        assert_eq!(Vec::from_iter(queue.take().iter().map(|queued| queued.ticket)), [2, 0, 1]);
    }

    #[test]
    fn many_outcomes_wake_their_publisher_once() {
        let (queue, wakes) = (ReplyQueue::new(), Arc::new(Wakes::default()));
        let waker = Waker::from(Arc::clone(&wakes));
        let mut context = Context::from_waker(&waker);
        let mut taken = VecDeque::new();
        for round in 1..=2 {
            assert_eq!(queue.poll_take(&mut context, &mut taken), Poll::Pending);
            for ticket in 0..3 {
                queue.push_all([QueuedOutcome { ticket, outcome: Err(PublishError::Closed) }].into_iter());
            }
            assert_eq!(wakes.0.load(Ordering::SeqCst), round);
            assert_eq!(queue.poll_take(&mut context, &mut taken), Poll::Ready(()));
            assert_eq!(taken.drain(..).map(|outcome| outcome.ticket).collect::<Vec<_>>(), [0, 1, 2]);
        }
    }
}
