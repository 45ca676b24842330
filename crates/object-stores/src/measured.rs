//! Repeats requests that failed for a passing reason, and counts all of them.

use std::fmt::Debug;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use liftbridge_tiered_storage::metrics::{REQUEST_SECONDS, REQUESTS};
use liftbridge_tiered_storage::{Cause, Listed, Operation, Store, StoreError, StoreFuture};
use tokio::time::Instant;

use crate::turns::{Ticket, Turns};

/// A repeated request has the same name and bytes, so it does no harm if the first one got through.
const TRIES_MAX: u32 = 6;
const FIRST_PAUSE: Duration = Duration::from_millis(50);
/// No further try begins after tries have taken this time. Waiting for a turn does not count.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Why one request has failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Failed {
    pub(crate) cause: Cause,
    /// Whether the same request may succeed a moment later.
    pub(crate) is_passing: bool,
}

impl From<Cause> for Failed {
    fn from(cause: Cause) -> Self {
        Self { is_passing: matches!(cause, Cause::Throttled | Cause::Unreachable(_)), cause }
    }
}

/// The requests of [`Store`], each sent once.
pub(crate) trait Requests: Debug + Send + Sync {
    fn url(&self) -> &str;
    fn put(&self, name: &str, content: Bytes) -> impl Future<Output = Result<(), Failed>> + Send;
    fn get(&self, name: &str, range: Option<Range<u64>>) -> impl Future<Output = Result<Bytes, Failed>> + Send;
    fn size(&self, name: &str) -> impl Future<Output = Result<u64, Failed>> + Send;
    fn list(&self, folder: &str) -> impl Future<Output = Result<Vec<Listed>, Failed>> + Send;
    fn folders(&self) -> impl Future<Output = Result<Vec<String>, Failed>> + Send;
    fn delete(&self, name: &str) -> impl Future<Output = Result<(), Failed>> + Send;
}

#[derive(Debug)]
pub(crate) struct Measured<R> {
    requests: R,
    turns: Turns,
}

impl<R: Requests> Measured<R> {
    pub(crate) fn new(requests: R) -> Self {
        Self { requests, turns: Turns::default() }
    }

    async fn run<T, F>(&self, operation: Operation, request: impl Fn() -> F) -> Result<T, StoreError>
    where
        F: Future<Output = Result<T, Failed>>,
    {
        let (ticket, mut spent, mut tries) = (self.turns.ticket(operation), Duration::ZERO, 0);
        loop {
            let (result, took) = self.try_once(operation, ticket, request()).await;
            (spent, tries) = (spent + took, tries + 1);
            match result {
                Err(Failed { is_passing: true, .. }) if tries < TRIES_MAX && spent < TIMEOUT => {}
                result => {
                    let url = self.requests.url();
                    return result.map_err(|Failed { cause, .. }| StoreError { url: url.to_owned(), operation, cause });
                }
            }
            let pause = (FIRST_PAUSE * (1 << (tries - 1))).mul_f64(rand::random_range(0.5..1.5));
            tokio::time::sleep(pause).await;
        }
    }

    /// Sends a request in its turn. Returns the result, and the time that the store took.
    async fn try_once<T>(
        &self,
        operation: Operation,
        ticket: Ticket,
        request: impl Future<Output = Result<T, Failed>>,
    ) -> (Result<T, Failed>, Duration) {
        let turn = self.turns.take(ticket).await;
        let began = Instant::now();
        let (result, took) = (request.await, began.elapsed());
        match &result {
            Err(Failed { cause: Cause::Throttled, .. }) => turn.note_answer(true),
            // A timeout or a fault of the store is no sign that it takes more.
            Err(Failed { is_passing: true, .. }) => {}
            _ => turn.note_answer(false),
        }
        let outcome = result.as_ref().map_or_else(|failed| label(&failed.cause), |_| "ok");
        metrics::counter!(REQUESTS, "operation" => operation.name(), "result" => outcome).increment(1);
        metrics::histogram!(REQUEST_SECONDS, "operation" => operation.name()).record(took);
        (result, took)
    }
}

fn label(cause: &Cause) -> &'static str {
    match cause {
        Cause::Throttled => "throttled",
        Cause::Denied { .. } | Cause::Credentials(_) | Cause::ClockSkew(_) => "denied",
        Cause::Missing | Cause::NoBucket => "missing",
        Cause::Unreachable(_) => "timeout",
        Cause::WrongRegion(_) | Cause::Frozen | Cause::Full | Cause::Other(_) => "other",
    }
}

impl<R: Requests> Store for Measured<R> {
    fn url(&self) -> &str {
        self.requests.url()
    }

    fn put<'a>(&'a self, name: &'a str, content: Bytes) -> StoreFuture<'a, ()> {
        Box::pin(self.run(Operation::Put, move || self.requests.put(name, content.clone())))
    }

    fn get<'a>(&'a self, name: &'a str, range: Option<Range<u64>>) -> StoreFuture<'a, Bytes> {
        Box::pin(self.run(Operation::Get, move || self.requests.get(name, range.clone())))
    }

    fn size<'a>(&'a self, name: &'a str) -> StoreFuture<'a, u64> {
        Box::pin(self.run(Operation::Get, || self.requests.size(name)))
    }

    fn list<'a>(&'a self, folder: &'a str) -> StoreFuture<'a, Vec<Listed>> {
        Box::pin(self.run(Operation::List, move || self.requests.list(folder)))
    }

    fn folders(&self) -> StoreFuture<'_, Vec<String>> {
        Box::pin(self.run(Operation::List, || self.requests.folders()))
    }

    fn delete<'a>(&'a self, name: &'a str) -> StoreFuture<'a, ()> {
        let delete = move || async move {
            self.requests
                .delete(name)
                .await
                .or_else(|failed| if failed.cause == Cause::Missing { Ok(()) } else { Err(failed) })
        };
        Box::pin(self.run(Operation::Delete, delete))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use futures_util::future::join_all;
    use tokio::sync::{Notify, Semaphore};
    use tokio::time::timeout;

    use super::*;
    use crate::folder::FolderStore;

    #[tokio::test(start_paused = true)]
    async fn readers_and_uploads_settle_at_the_number_of_requests_that_a_slow_store_takes() {
        let store = Measured::new(FolderStore::new(String::new(), "unused".into()));
        let (room, answers, throttled) = (Semaphore::new(4), Notify::new(), AtomicUsize::new(0));
        let request = || async {
            let taken = room.try_acquire();
            answers.notified().await;
            throttled.fetch_add(usize::from(taken.is_err()), Ordering::Relaxed);
            taken.map(drop).map_err(|_| Cause::Throttled.into())
        };
        let repeat = async |operation| {
            for _ in 0..20 {
                store.run(operation, request).await.unwrap();
            }
        };
        let mut all = join_all([Operation::Get; 16].into_iter().chain([Operation::Put]).map(repeat));
        while timeout(Duration::from_secs(1), &mut all).await.is_err() {
            answers.notify_waiters();
        }
        assert!(throttled.load(Ordering::Relaxed) < 17 * 20 / 5, "{throttled:?} requests were throttled");
    }
}
