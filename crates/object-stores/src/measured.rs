//! Repeats requests that failed for a passing reason, and counts all of them.

use std::fmt::Debug;
use std::ops::Range;
use std::time::{Duration, Instant};

use bytes::Bytes;
use liftbridge_tiered_storage::metrics::{REQUEST_SECONDS, REQUESTS};
use liftbridge_tiered_storage::{Cause, Listed, Operation, Store, StoreError, StoreFuture};

/// A repeated request has the same name and bytes, so it does no harm if the first one got through.
const TRIES_MAX: u32 = 6;
const FIRST_PAUSE: Duration = Duration::from_millis(50);
/// No further try begins after this time.
const PATIENCE: Duration = Duration::from_secs(10);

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
    fn list(&self, folder: &str) -> impl Future<Output = Result<Vec<Listed>, Failed>> + Send;
    fn folders(&self) -> impl Future<Output = Result<Vec<String>, Failed>> + Send;
    fn delete(&self, name: &str) -> impl Future<Output = Result<(), Failed>> + Send;
}

#[derive(Debug)]
pub(crate) struct Measured<R>(pub(crate) R);

impl<R: Requests> Measured<R> {
    async fn run<T, F>(&self, operation: Operation, request: impl Fn() -> F) -> Result<T, StoreError>
    where
        F: Future<Output = Result<T, Failed>>,
    {
        let (first_began, mut tries) = (Instant::now(), 0);
        loop {
            let began = Instant::now();
            let result = request().await;
            let outcome = result.as_ref().map_or_else(|failed| label(&failed.cause), |_| "ok");
            metrics::counter!(REQUESTS, "operation" => operation.name(), "result" => outcome).increment(1);
            metrics::histogram!(REQUEST_SECONDS, "operation" => operation.name()).record(began.elapsed());
            tries += 1;
            match result {
                Err(Failed { is_passing: true, .. }) if tries < TRIES_MAX && first_began.elapsed() < PATIENCE => {}
                result => {
                    let url = self.0.url();
                    return result.map_err(|Failed { cause, .. }| StoreError { url: url.to_owned(), operation, cause });
                }
            }
            let pause = (FIRST_PAUSE * (1 << (tries - 1))).mul_f64(rand::random_range(0.5..1.5));
            tokio::time::sleep(pause).await;
        }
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
        self.0.url()
    }

    fn put<'a>(&'a self, name: &'a str, content: Bytes) -> StoreFuture<'a, ()> {
        Box::pin(self.run(Operation::Put, move || self.0.put(name, content.clone())))
    }

    fn get<'a>(&'a self, name: &'a str, range: Option<Range<u64>>) -> StoreFuture<'a, Bytes> {
        Box::pin(self.run(Operation::Get, move || self.0.get(name, range.clone())))
    }

    fn list<'a>(&'a self, folder: &'a str) -> StoreFuture<'a, Vec<Listed>> {
        Box::pin(self.run(Operation::List, move || self.0.list(folder)))
    }

    fn folders(&self) -> StoreFuture<'_, Vec<String>> {
        Box::pin(self.run(Operation::List, || self.0.folders()))
    }

    fn delete<'a>(&'a self, name: &'a str) -> StoreFuture<'a, ()> {
        let delete = move || async move {
            self.0
                .delete(name)
                .await
                .or_else(|failed| if failed.cause == Cause::Missing { Ok(()) } else { Err(failed) })
        };
        Box::pin(self.run(Operation::Delete, delete))
    }
}
