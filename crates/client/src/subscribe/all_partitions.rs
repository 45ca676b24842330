//! Reading all partitions of a stream at once, without a consumer group.

use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures_util::future::try_join_all;
use futures_util::stream::{self, BoxStream, SelectAll};
use futures_util::{Stream, StreamExt as _};
use liftbridge_types::PartitionId;
use parking_lot::Mutex;

use crate::client::Client;
use crate::cluster::PARTITIONS_AGE_MAX;
use crate::error::{RouteError, SubscribeError};
use crate::subscribe::{ReceivedMessage, Start, Stop, Subscribe, Subscription};

/// The messages of all partitions of a stream. Messages of one partition come in order, and the partitions take
/// turns.
///
/// It ends when every partition has ended. A partition that cannot be read any further returns one error, and the
/// others go on. A read without an end also takes in the partitions that are added later, from their first message.
#[must_use = "messages arrive only while the stream is polled"]
pub struct StreamSubscription {
    partitions: SelectAll<Subscription>,
    /// The mutex only keeps the type `Sync`.
    added: Mutex<BoxStream<'static, Result<Subscription, SubscribeError>>>,
}

impl fmt::Debug for StreamSubscription {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StreamSubscription").field("partitions", &self.partitions).finish_non_exhaustive()
    }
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
        // Ask again, because the stream in the cache may have been deleted and created anew.
        let stream = self.router().refresh(&subscribe.stream).await.map_err(SubscribeError::Call)?;
        let stream = stream.ok_or_else(|| RouteError::UnknownStream { stream: subscribe.stream.clone() })?;
        let begin = async |partition: PartitionId| match self.subscribe(subscribe.clone().partition(partition)).await {
            Ok(subscription) => Ok(Some(subscription)),
            Err(SubscribeError::NothingToRead { .. }) => Ok(None),
            Err(error) => Err(error),
        };
        let begun = try_join_all(stream.partitions.iter().map(|partition| begin(partition.id))).await?;
        let (client, is_endless) = (self.clone(), subscribe.stop == Stop::OnCancel && !subscribe.reverse);
        let added = self.added_partitions(&subscribe.stream, stream.partitions.len()).then(move |partition| {
            let (client, subscribe) = (client.clone(), subscribe.clone().partition(partition).start(Start::Earliest));
            async move { client.subscribe(subscribe).await }
        });
        let added = Mutex::new(if is_endless { added.boxed() } else { stream::pending().boxed() });
        Ok(StreamSubscription { partitions: begun.into_iter().flatten().collect(), added })
    }

    /// The partitions that a stream gets after its first `known_count`. The client asks every five seconds, and passes
    /// over failures. So this never ends.
    pub fn added_partitions(&self, stream: &str, known_count: usize) -> BoxStream<'static, PartitionId> {
        let look = |(client, name, known_count): (Self, String, usize)| async move {
            tokio::time::sleep(PARTITIONS_AGE_MAX).await;
            let found = client.router().refresh(&name).await.ok().flatten();
            let added =
                Vec::from_iter(found.iter().flat_map(|it| it.partitions.iter().skip(known_count)).map(|it| it.id));
            let known_count = known_count + added.len();
            Some((stream::iter(added), (client, name, known_count)))
        };
        stream::unfold((self.clone(), stream.to_owned(), known_count), look).flatten().boxed()
    }
}

impl Stream for StreamSubscription {
    type Item = Result<ReceivedMessage, SubscribeError>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        while let Poll::Ready(Some(added)) = self.added.get_mut().poll_next_unpin(context) {
            self.partitions.push(added?);
        }
        self.partitions.poll_next_unpin(context)
    }
}
