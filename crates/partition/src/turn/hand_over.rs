//! Queues the turns for all partitions of a request at once. One by one, the first would wake a worker, which would
//! commit a round of the journal before the others have come.

use std::cell::RefCell;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;

use crate::turn::log_job::LogJob;
use crate::turn::workers::Workers;

struct DueTurn {
    workers: Arc<Workers<dyn LogJob>>,
    partition: Arc<dyn LogJob>,
}

thread_local! {
    /// `None` outside of [`hand_over_together`].
    static COLLECTED: RefCell<Option<Vec<DueTurn>>> = const { RefCell::new(None) };
}

/// Runs `request`, which publishes to several partitions. They get their turns when it ends or waits for anything.
pub async fn hand_over_together<F: Future>(mut request: Pin<&mut F>) -> F::Output {
    poll_fn(|context| {
        let _collecting = Collecting { outer: COLLECTED.replace(Some(Vec::new())) };
        request.as_mut().poll(context)
    })
    .await
}

/// Queues a turn of the partition, now or with the rest of its request.
pub(crate) fn queue_turn(workers: &Arc<Workers<dyn LogJob>>, partition: Arc<dyn LogJob>) {
    if COLLECTED.with_borrow(Option::is_some) {
        COLLECTED.with_borrow_mut(|all| {
            all.get_or_insert_default().push(DueTurn { workers: Arc::clone(workers), partition })
        });
    } else {
        workers.queue(partition);
    }
}

/// Queues the turns when it is dropped, also by a panic. Their mailboxes count on that.
struct Collecting {
    outer: Option<Vec<DueTurn>>,
}

impl Drop for Collecting {
    fn drop(&mut self) {
        let collected = COLLECTED.replace(self.outer.take()).unwrap_or_default();
        for turns in collected.chunk_by(|one, other| Arc::ptr_eq(&one.workers, &other.workers)) {
            turns[0].workers.queue_all(turns.iter().map(|turn| Arc::clone(&turn.partition)));
        }
    }
}
