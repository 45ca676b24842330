//! A running read of a partition: its position, and how it continues when its server is lost. `handshake` starts it.
//! What its answers hold depends on the call.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::Stream;
use futures_util::future::BoxFuture;
use liftbridge_types::Offset;
use parking_lot::Mutex;
use thiserror::Error;
use tokio::time::Instant;
use tonic::{Code, Status};
use tracing::info;

use crate::cluster::{Address, Router};
use crate::error::{CallError, PartitionName, RouteError, SubscribeError};
use crate::retry::RetryFor;
use crate::subscribe::handshake::{self, Begun};
use crate::subscribe::{Start, Subscribe};

/// The first pause between attempts to continue at another server. Each pause is twice as long as the one before.
const PAUSE_FIRST: Duration = Duration::from_millis(100);
/// The longest pause between attempts.
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// An item with the last offset that it covers. `None` when the server has ended the call without an error.
pub(crate) type Polled<T> = Result<Option<(T, Offset)>, Interruption>;

/// A call that reads a partition at one server.
pub(crate) trait ReadCall: Sized + Send + 'static {
    /// What it delivers.
    type Item;

    /// Makes the call, and waits until the server has confirmed it.
    fn begin(
        router: &Router,
        address: &Address,
        subscribe: &Subscribe,
    ) -> impl Future<Output = Result<Self, Interruption>> + Send;

    /// The actual start, if it differs from the requested one: the consumer group's position was beyond the end of
    /// the partition.
    fn moved_to(&self) -> Option<Offset> {
        None
    }

    /// The next item of the call.
    fn poll_item(&mut self, context: &mut Context<'_>) -> Poll<Polled<Self::Item>>;
}

/// Why a call did not begin, or does not go on.
#[derive(Debug, Error)]
pub(crate) enum Interruption {
    /// The server or the transport has ended it.
    #[error(transparent)]
    Status(#[from] Status),
    /// The client cannot make the call, or cannot use an answer.
    #[error(transparent)]
    Error(#[from] SubscribeError),
}

/// The answers of a call that reads one partition, in order. When it loses its server, it continues behind the last
/// message at the partition's new leader.
#[derive(Debug)]
pub(crate) struct Reading<C: ReadCall> {
    router: Arc<Router>,
    /// The part that is still to be read.
    rest: Subscribe,
    last: Option<Offset>,
    /// Where the consumer group continues, if its position was beyond the end of the partition. Kept until the reader
    /// takes it.
    moved_to: Option<Offset>,
    /// Why the last call was lost. Kept until the reader takes it.
    interruption: Option<CallError>,
    phase: Phase<C>,
}

enum Phase<C: ReadCall> {
    Receiving(Box<Begun<C>>),
    /// Never locked. The mutex only makes the subscription `Sync`, so that futures that use it can move between
    /// threads.
    GoingOn(Mutex<BoxFuture<'static, Result<Option<Begun<C>>, SubscribeError>>>),
    Ended,
}

impl<C: ReadCall> std::fmt::Debug for Phase<C> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Receiving(_) => "Receiving",
            Self::GoingOn(_) => "GoingOn",
            Self::Ended => "Ended",
        })
    }
}

impl<C: ReadCall> Reading<C> {
    pub(crate) async fn begin(
        router: Arc<Router>,
        subscribe: Subscribe,
        retry_for: RetryFor,
    ) -> Result<Self, SubscribeError> {
        let begun = handshake::begin(&router, &subscribe, retry_for).await?;
        let mut subscription =
            Self { router, rest: subscribe, last: None, moved_to: None, interruption: None, phase: Phase::Ended };
        subscription.receive(begun);
        Ok(subscription)
    }

    fn receive(&mut self, begun: Begun<C>) {
        if let Some(offset) = begun.call.moved_to() {
            // The partition does not have the messages any more that were read before.
            (self.last, self.moved_to) = (None, Some(offset));
            self.rest.start = Start::Offset(offset);
        }
        self.phase = Phase::Receiving(Box::new(begun));
    }

    /// Where the consumer group continues after its position turned out to be beyond the end of the partition.
    /// Returns each such position once.
    pub(crate) fn take_moved_to(&mut self) -> Option<Offset> {
        self.moved_to.take()
    }

    pub(crate) fn take_interruption(&mut self) -> Option<CallError> {
        self.interruption.take()
    }

    /// The offset of the last delivered message.
    pub(crate) fn last_offset(&self) -> Option<Offset> {
        self.last
    }

    fn end(&mut self, with: Option<SubscribeError>) -> Option<Result<C::Item, SubscribeError>> {
        self.phase = Phase::Ended;
        with.map(Err)
    }

    /// Handles the end of the stream of messages: the subscription ends, or it continues at another server.
    fn on_error(&mut self, status: &Status, address: &Address) -> Option<Option<Result<C::Item, SubscribeError>>> {
        let error = CallError::from_status(&address.to_string(), status);
        let Subscribe { stream, partition, .. } = &self.rest;
        let end = match error.code {
            Code::Unavailable => {
                info!(%stream, %partition, last = ?self.last, %error, "subscription lost its server");
                self.interruption = Some(error.clone());
                self.go_on(error);
                return None;
            }
            Code::ResourceExhausted => None,
            // Another member of the group reads the partition now.
            Code::Cancelled if self.rest.group.is_some() => None,
            Code::NotFound => Some(SubscribeError::StreamDeleted { stream: stream.clone() }),
            Code::FailedPrecondition => Some(SubscribeError::Paused(PartitionName::new(stream, *partition))),
            Code::DataLoss => Some(handshake::data_loss(status)),
            _ => Some(SubscribeError::Call(error)),
        };
        Some(self.end(end))
    }

    fn go_on(&mut self, cause: CallError) {
        self.phase = match self.last.map_or_else(|| Some(self.rest.clone()), |last| self.rest.after(last)) {
            Some(rest) => {
                self.rest = rest.clone();
                Phase::GoingOn(Mutex::new(Box::pin(go_on(Arc::clone(&self.router), rest, cause))))
            }
            None => Phase::Ended,
        };
    }
}

impl<C: ReadCall> Stream for Reading<C> {
    type Item = Result<C::Item, SubscribeError>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        loop {
            let this = &mut *self;
            match &mut this.phase {
                Phase::Receiving(begun) => match ready!(begun.poll_item(context)) {
                    Ok(Some((item, last))) => {
                        this.last = Some(last);
                        return Poll::Ready(Some(Ok(item)));
                    }
                    Ok(None) => return Poll::Ready(this.end(None)),
                    Err(Interruption::Error(error)) => return Poll::Ready(this.end(Some(error))),
                    Err(Interruption::Status(status)) => {
                        let address = begun.address.clone();
                        if let Some(item) = this.on_error(&status, &address) {
                            return Poll::Ready(item);
                        }
                    }
                },
                Phase::GoingOn(attempt) => match ready!(attempt.get_mut().as_mut().poll(context)) {
                    Ok(Some(begun)) => this.receive(begun),
                    Ok(None) => return Poll::Ready(this.end(None)),
                    Err(error) => return Poll::Ready(this.end(Some(error))),
                },
                Phase::Ended => return Poll::Ready(None),
            }
        }
    }
}

/// Starts the subscription `rest` at any server that can serve it, within the resubscribe window. Returns `None` when
/// there is nothing left to read. `cause` is the error that ended the subscription before.
async fn go_on<C: ReadCall>(
    router: Arc<Router>,
    rest: Subscribe,
    cause: CallError,
) -> Result<Option<Begun<C>>, SubscribeError> {
    let until = Instant::now() + router.limits().resubscribe_window;
    let mut pause = PAUSE_FIRST.min(router.limits().resubscribe_window);
    let mut last_error = SubscribeError::Call(cause);
    router.cache().forget_streams();
    loop {
        match tokio::time::timeout_at(until, handshake::begin(&router, &rest, RetryFor::Full)).await {
            Ok(Ok(begun)) => return Ok(Some(begun)),
            Ok(Err(SubscribeError::NothingToRead { .. })) => return Ok(None),
            Ok(Err(
                SubscribeError::NotFound(PartitionName { stream, .. })
                | SubscribeError::Route(RouteError::UnknownStream { stream }),
            )) => return Err(SubscribeError::StreamDeleted { stream }),
            Ok(Err(error)) if error.retryable() && !matches!(error, SubscribeError::Paused(_)) => last_error = error,
            Ok(Err(error)) => return Err(error),
            Err(_) => return Err(last_error),
        }
        if Instant::now() + pause >= until {
            return Err(last_error);
        }
        // A random pause keeps the subscribers of a lost server from returning all at once.
        tokio::time::sleep(pause.mul_f64(rand::random_range(0.5..1.0))).await;
        pause = (pause * 2).min(PAUSE_MAX);
    }
}
