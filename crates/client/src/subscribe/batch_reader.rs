//! The messages of a partition, in whole batches.

use std::sync::Arc;

use futures_util::StreamExt;
use liftbridge_commitlog::OpenBatch;

use crate::cluster::Router;
use crate::error::SubscribeError;
use crate::retry::RetryFor;
use crate::subscribe::Subscribe;
use crate::subscribe::batch_call::BatchCall;
use crate::subscribe::reading::Reading;

/// Reads one partition in whole batches, in order. A batch gives its messages as slices:
///
/// ```no_run
/// # async fn example(client: liftbridge_client::Client) -> Result<(), liftbridge_client::SubscribeError> {
/// use liftbridge_client::{Start, Subscribe};
/// let mut reader = client.read(Subscribe::new("orders").start(Start::Earliest)).await?;
/// while let Some(batch) = reader.next().await {
///     for record in &batch? {
///         println!("{}: {:?}", record.offset, record.value());
///     }
/// }
/// # Ok(())
/// # }
/// ```
///
/// It ends, and continues at another server, as a [`Subscription`](crate::Subscription) does.
#[derive(Debug)]
pub struct BatchReader(Reading<BatchCall>);

impl BatchReader {
    pub(crate) async fn begin(router: Arc<Router>, subscribe: Subscribe) -> Result<Self, SubscribeError> {
        Reading::begin(router, subscribe, RetryFor::Full).await.map(Self)
    }

    /// The next batch. Waits for it if necessary. `None` at the end, or after an error. Cancel safe.
    ///
    /// # Errors
    /// Why reading ended.
    pub async fn next(&mut self) -> Option<Result<OpenBatch, SubscribeError>> {
        self.0.next().await
    }
}
