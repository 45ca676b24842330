//! Reading all partitions of a stream at once, without a consumer group.

use std::pin::Pin;
use std::task::{Context, Poll};

use futures_util::Stream;
use futures_util::future::try_join_all;
use futures_util::stream::SelectAll;
use liftbridge_types::PartitionId;

use crate::client::Client;
use crate::error::{RouteError, SubscribeError};
use crate::subscribe::{ReceivedMessage, Subscribe, Subscription};

/// The messages of all partitions of a stream. Messages of one partition come in order, and the partitions take
/// turns.
///
/// It ends when every partition has ended. A partition that cannot be read any further returns one error, and the
/// others go on.
#[derive(Debug)]
#[must_use = "messages arrive only while the stream is polled"]
pub struct StreamSubscription {
    partitions: SelectAll<Subscription>,
}

impl Client {
    /// Starts to read every partition of a stream, each from the start to the stop position of `subscribe`. Ignores
    /// the partition in `subscribe`. Leaves out partitions that have no message between these positions.
    ///
    /// To share the work among several programs and to continue where they stopped, join a consumer group: see
    /// [`Consumer`](crate::Consumer).
    ///
    /// # Errors
    /// When there is no such stream, or one of its partitions cannot be read.
    pub async fn subscribe_all(&self, subscribe: Subscribe) -> Result<StreamSubscription, SubscribeError> {
        // Ask again, because the stream in the cache may have been deleted and created anew. The number of partitions
        // of one stream never changes.
        let stream = self.router().refresh(&subscribe.stream).await.map_err(SubscribeError::Call)?;
        let stream = stream.ok_or_else(|| RouteError::UnknownStream { stream: subscribe.stream.clone() })?;
        let begin = async |partition: PartitionId| match self.subscribe(subscribe.clone().partition(partition)).await {
            Ok(subscription) => Ok(Some(subscription)),
            Err(SubscribeError::NothingToRead { .. }) => Ok(None),
            Err(error) => Err(error),
        };
        let begun = try_join_all(stream.partitions.iter().map(|partition| begin(partition.id))).await?;
        Ok(StreamSubscription { partitions: begun.into_iter().flatten().collect() })
    }
}

impl Stream for StreamSubscription {
    type Item = Result<ReceivedMessage, SubscribeError>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        Pin::new(&mut self.partitions).poll_next(context)
    }
}
