//! How a subscription starts: find the server, send the request, and wait for the empty message that confirms it.
//! This module retries, and it interprets refusals that come before the first message.

use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::future::BoxFuture;
use liftbridge_proto::{CLUSTER, GO_ON_AT, NOTHING_TO_READ, PAUSED, REASON};
use liftbridge_types::Offset;
use parking_lot::Mutex;
use tonic::metadata::MetadataMap;
use tonic::{Code, Status, Streaming};
use tracing::debug;

use crate::cluster::{Address, Read, Router};
use crate::error::{CallError, PartitionName, RouteError, SubscribeError};
use crate::retry::RetryFor;
use crate::subscribe::Subscribe;
use crate::subscribe::reading::{Interruption, Polled, ReadCall};

/// A subscription that its server has confirmed.
pub(crate) struct Begun<C: ReadCall> {
    /// The server.
    pub(crate) address: Address,
    pub(crate) call: C,
    /// If the server has lost its cluster: ends when a majority has replaced it. The mutex only makes this `Sync`.
    pub(crate) replaced: Option<Mutex<BoxFuture<'static, ()>>>,
}

impl<C: ReadCall> Begun<C> {
    /// The next item of the call.
    pub(crate) fn poll_item(&mut self, context: &mut Context<'_>) -> Poll<Polled<C::Item>> {
        let polled = self.call.poll_item(context);
        let Some(replaced) = self.replaced.as_mut().filter(|_| polled.is_pending()) else { return polled };
        ready!(replaced.get_mut().as_mut().poll(context));
        Poll::Ready(Err(Status::unavailable("another broker leads the partition now").into()))
    }
}

/// Starts a subscription. Tries again while the leadership moves or servers are unavailable.
pub(crate) async fn begin<C: ReadCall>(
    router: &Arc<Router>,
    subscribe: &Subscribe,
    retry_for: RetryFor,
) -> Result<Begun<C>, SubscribeError> {
    let mut tries = router.limits().tries(retry_for);
    let (mut asked_again, mut refusal) = (false, None);
    loop {
        let error = match begin_once(router, tries.time_left(), subscribe).await {
            Ok(begun) => return Ok(begun),
            Err(error) => error,
        };
        let again = match &error {
            // The client may remember an earlier stream of the same name. Ask again, but only once.
            SubscribeError::NotFound(_)
            | SubscribeError::Route(RouteError::UnknownStream { .. } | RouteError::UnknownPartition(_)) => {
                !std::mem::replace(&mut asked_again, true)
            }
            SubscribeError::Paused(_) => false,
            error => error.retryable(),
        };
        if !again || !tries.go_on() {
            // The last try may have had little time. A server's answer before it says more.
            let is_silence = matches!(&error, SubscribeError::Call(call) if call.code == Code::DeadlineExceeded);
            return Err(refusal.filter(|_| is_silence).unwrap_or(error));
        }
        if matches!(&error, SubscribeError::Call(call) if call.code == Code::Unavailable && !call.never_sent) {
            refusal = Some(error.clone());
        }
        let Subscribe { stream, partition, .. } = subscribe;
        debug!(stream, %partition, %error, try_number = tries.number(), "subscribing again");
        // Do this before the pause. A caller may give up during the pause, and its next attempt must not start with
        // the same mistake.
        router.cache().forget_stream(&subscribe.stream);
        tries.pause().await;
        // If this fails, the next try reports the error.
        let _ = router.refresh(&subscribe.stream).await;
    }
}

async fn begin_once<C: ReadCall>(
    router: &Arc<Router>,
    time: Duration,
    subscribe: &Subscribe,
) -> Result<Begun<C>, SubscribeError> {
    let read = if subscribe.read_isr_replica { Read::InSyncReplica } else { Read::Leader };
    let address = router.read_address(&subscribe.stream, subscribe.partition, read).await?;
    let insists = router.insists();
    let handshake = C::begin(router, &address, subscribe);
    let answered = async {
        let timed_out = |_| CallError::timed_out(&address.to_string(), "no answer in time");
        tokio::time::timeout(time, handshake).await.map_err(timed_out)
    };
    match router.unless_frozen(&address, answered).await.map_err(SubscribeError::Call)? {
        Ok(call) => {
            let replaced = insists.then(|| -> Mutex<BoxFuture<'static, ()>> {
                let router = Arc::clone(router);
                Mutex::new(Box::pin(router.until_replaced(
                    address.clone(),
                    subscribe.stream.clone(),
                    subscribe.partition,
                )))
            });
            Ok(Begun { address, call, replaced })
        }
        Err(Interruption::Status(status)) => {
            if status.metadata().contains_key(CLUSTER) {
                router.turn_away_from(&address);
            }
            Err(refused(subscribe, &address, &status))
        }
        Err(Interruption::Error(error)) => Err(error),
    }
}

/// Waits for the first answer of a call. It is empty, and confirms the subscription.
pub(crate) async fn confirmed<A: Default + PartialEq>(answers: &mut Streaming<A>) -> Result<(), Interruption> {
    let what = match answers.message().await? {
        Some(first) if first == A::default() => return Ok(()),
        Some(_) => "the first message is not empty",
        None => "the stream ended before its first message",
    };
    Err(SubscribeError::Malformed { what }.into())
}

fn refused(subscribe: &Subscribe, address: &Address, status: &Status) -> SubscribeError {
    let error = CallError::from_status(&address.to_string(), status);
    let partition = || PartitionName::new(&subscribe.stream, subscribe.partition);
    let reason = status.metadata().get(REASON);
    match error.code {
        _ if reason.is_some_and(|reason| reason == PAUSED) => SubscribeError::Paused(partition()),
        _ if reason.is_some_and(|reason| reason == NOTHING_TO_READ) => {
            SubscribeError::NothingToRead { message: error.message }
        }
        Code::NotFound => SubscribeError::NotFound(partition()),
        Code::DataLoss => data_loss(status),
        _ => SubscribeError::Call(error),
    }
}

/// Turns a server's report of damaged messages into an error, with the offset at which reading can continue.
pub(crate) fn data_loss(status: &Status) -> SubscribeError {
    SubscribeError::DataLoss { message: status.message().to_owned(), go_on: offset_in(status.metadata(), GO_ON_AT) }
}

/// The offset in the header or trailer of this name.
pub(crate) fn offset_in(metadata: &MetadataMap, name: &'static str) -> Option<Offset> {
    metadata.get(name)?.to_str().ok()?.parse().ok().map(Offset::new)
}
