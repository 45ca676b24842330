//! Lets tasks share one request for the metadata of a stream.
//!
//! When a leader goes away, the task of each of its partitions wants the new leaders. With thousands of partitions, a
//! request of its own for each would keep the remaining brokers from doing anything else.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::task::JoinSet;

/// The requests that are under way, by the name of their stream.
#[derive(Debug)]
pub(super) struct SharedRefreshes<T>(Mutex<HashMap<String, Weak<Turns<T>>>>);

#[derive(Debug)]
struct Turns<T> {
    begun: AtomicU64,
    /// The number and the outcome of the last request. It is locked while a request runs.
    last: tokio::sync::Mutex<Option<(u64, T)>>,
}

impl<T> Default for SharedRefreshes<T> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<T: Clone + Send + 'static, E: Clone + Send + 'static> SharedRefreshes<Result<T, E>> {
    /// The answer to a request that has begun after this call: `request`, or that of another task. The failure of a
    /// request that was under way counts too, so that no task waits for two timeouts. Cancel safe.
    pub(super) async fn answer(
        &self,
        name: &str,
        request: impl Future<Output = Result<T, E>> + Send + 'static,
    ) -> Result<T, E> {
        let turns = self.turns_of(name);
        // The lock is taken in a task. An application may stop polling a subscription for any time, and all other
        // calls for this stream would wait for it. Dropping the set ends the task.
        let mut task = JoinSet::new();
        task.spawn(async move {
            let earlier = turns.begun.load(Ordering::Relaxed);
            let mut last = turns.last.lock().await;
            let counts =
                |(number, outcome): &&(u64, Result<T, E>)| *number > earlier || *number == earlier && outcome.is_err();
            if let Some((_, outcome)) = last.as_ref().filter(counts) {
                return outcome.clone();
            }
            let number = turns.begun.fetch_add(1, Ordering::Relaxed) + 1;
            last.insert((number, request.await)).1.clone()
        });
        match task.join_next().await {
            Some(Ok(outcome)) => outcome,
            Some(Err(error)) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
            // The runtime is shutting down, and drops the caller too.
            _ => std::future::pending().await,
        }
    }

    fn turns_of(&self, name: &str) -> Arc<Turns<Result<T, E>>> {
        let mut all = self.0.lock();
        all.get(name).and_then(Weak::upgrade).unwrap_or_else(|| {
            // Finished requests are cleared away only before the map would grow, so that costs little for each.
            if all.len() == all.capacity() {
                all.retain(|_, turns| turns.strong_count() > 0);
            }
            let turns = Arc::new(Turns { begun: AtomicU64::new(0), last: tokio::sync::Mutex::default() });
            all.insert(name.to_owned(), Arc::downgrade(&turns));
            turns
        })
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;
    use futures_util::future::join_all;

    use super::*;

    /// The outcomes of four tasks that ask at once. `outcome` gets the number of each request that is really made.
    async fn outcomes(outcome: fn(u64) -> Result<u64, u64>) -> Vec<Result<u64, u64>> {
        let (refreshes, count) = (SharedRefreshes::default(), Arc::new(AtomicU64::new(0)));
        let request = |count: Arc<AtomicU64>| async move {
            tokio::task::yield_now().await;
            outcome(count.fetch_add(1, Ordering::Relaxed))
        };
        join_all((0..4).map(|_| refreshes.answer("orders", request(Arc::clone(&count))))).await
    }

    #[tokio::test]
    async fn tasks_that_come_during_a_request_share_the_next_one() {
        assert_eq!(outcomes(Ok).await, [Ok(0), Ok(1), Ok(1), Ok(1)]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_caller_that_is_not_polled_holds_up_no_other() {
        let refreshes = SharedRefreshes::<Result<u64, u64>>::default();
        let request = |number| tokio::task::yield_now().map(move |()| Ok(number));
        let mut unpolled = std::pin::pin!(refreshes.answer("orders", request(1)));
        assert_eq!(unpolled.as_mut().now_or_never(), None);
        let other = tokio::time::timeout(std::time::Duration::from_secs(1), refreshes.answer("orders", request(2)));
        assert_eq!(other.await, Ok(Ok(2)));
    }

    #[tokio::test]
    async fn they_share_its_failure() {
        assert_eq!(outcomes(Err).await, [Err(0); 4]);
    }
}
