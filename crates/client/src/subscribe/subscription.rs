//! The messages of a partition, one by one.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_util::Stream;
use liftbridge_types::Offset;

use crate::cluster::Router;
use crate::error::{CallError, SubscribeError};
use crate::retry::RetryFor;
use crate::subscribe::message_call::MessageCall;
use crate::subscribe::reading::Reading;
use crate::subscribe::{ReceivedMessage, Subscribe};

/// The messages of one partition, in order. The subscription ends after the stop position, at the end of a read-only
/// partition, or with one error.
///
/// When the subscription loses its server, it continues with the next message at the partition's new leader. It tries
/// this for the client's resubscribe window. Before the first message has arrived, it continues at the requested
/// start position. With [`crate::Start::NewOnly`] it can therefore miss messages that were published in between.
/// Dropping the subscription ends it.
#[derive(Debug)]
#[must_use = "messages arrive only while the stream is polled"]
pub struct Subscription(Reading<MessageCall>);

impl Subscription {
    pub(crate) async fn begin(
        router: Arc<Router>,
        subscribe: Subscribe,
        retry_for: RetryFor,
    ) -> Result<Self, SubscribeError> {
        Reading::begin(router, subscribe, retry_for).await.map(Self)
    }

    /// Where the consumer group continues after its position turned out to be beyond the end of the partition.
    /// Returns each such position once.
    pub(crate) fn take_moved_to(&mut self) -> Option<Offset> {
        self.0.take_moved_to()
    }

    /// Why the subscription had to begin again: its server was lost, or the object store does not answer. Returns each
    /// reason once. The subscription goes on by itself, so this is only for a log or a display.
    pub fn take_interruption(&mut self) -> Option<CallError> {
        self.0.take_interruption()
    }

    /// The offset of the last delivered message.
    pub fn last_offset(&self) -> Option<Offset> {
        self.0.last_offset()
    }
}

impl Stream for Subscription {
    type Item = Result<ReceivedMessage, SubscribeError>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        Pin::new(&mut self.0).poll_next(context)
    }
}
