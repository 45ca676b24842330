//! The outcomes for one publisher that has many publishes under way. The publisher is woken once for many of them.

use std::collections::VecDeque;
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
    /// The publisher to wake at the next outcome. Only set while there are none.
    publisher: Option<Waker>,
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
        let publisher = waiting.publisher.take();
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
        if waiting.outcomes.is_empty() {
            waiting.publisher = Some(context.waker().clone());
            return Poll::Pending;
        }
        std::mem::swap(&mut waiting.outcomes, taken);
        Poll::Ready(())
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
