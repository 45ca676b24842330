//! The messages of a partition, in whole batches.

use std::collections::VecDeque;
use std::sync::Arc;

use futures_util::StreamExt;
use liftbridge_commitlog::OpenBatch;
use liftbridge_proto::{api as wire, v1};
use liftbridge_types::Offset;
use tonic::{Request, Response, Status, Streaming};

use crate::cluster::{BatchesClient, Router};
use crate::error::SubscribeError;
use crate::retry::Patience;
use crate::subscribe::Subscribe;
use crate::subscribe::reading::{ReadCall, Reading};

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
pub struct BatchReader {
    reading: Reading<BatchCall>,
    /// Batches of the last answer.
    batches: VecDeque<OpenBatch>,
}

/// The call `Read`.
#[derive(Debug)]
struct BatchCall;

impl ReadCall for BatchCall {
    type Service = BatchesClient;
    type Answer = v1::ReadResponse;
    type Item = VecDeque<OpenBatch>;

    async fn call(
        mut service: BatchesClient,
        request: Request<wire::SubscribeRequest>,
    ) -> Result<Response<Streaming<v1::ReadResponse>>, Status> {
        service.read(request).await
    }

    fn read(answer: v1::ReadResponse) -> Result<(VecDeque<OpenBatch>, Option<Offset>), SubscribeError> {
        let batches = answer.batches.iter().map(OpenBatch::parse).collect::<Result<VecDeque<_>, _>>();
        let batches = batches.map_err(|_| SubscribeError::Malformed { what: "a batch that does not verify" })?;
        let last = batches.back().and_then(|batch| batch.header().end_offset().previous());
        Ok((batches, last))
    }
}

impl BatchReader {
    pub(crate) async fn begin(router: Arc<Router>, subscribe: Subscribe) -> Result<Self, SubscribeError> {
        let reading = Reading::begin(router, subscribe, Patience::Full).await?;
        Ok(Self { reading, batches: VecDeque::new() })
    }

    /// The next batch. Waits for it if necessary. `None` at the end, or after an error. Cancel safe.
    ///
    /// # Errors
    /// Why reading ended.
    pub async fn next(&mut self) -> Option<Result<OpenBatch, SubscribeError>> {
        loop {
            if let Some(batch) = self.batches.pop_front() {
                return Some(Ok(batch));
            }
            match self.reading.next().await? {
                Ok(batches) => self.batches = batches,
                Err(error) => return Some(Err(error)),
            }
        }
    }
}
