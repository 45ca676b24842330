//! Keeps a running subscription within its client's rights and quota.

use std::task::{Context, Poll, ready};

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use liftbridge_auth::{Authorized, Limit};
use liftbridge_broker::Subscribe;
use liftbridge_gate::{Caller, Delay, Meter, Refusal, Slot};
use tonic::Status;

use super::admission::admit;
use super::status;

/// The gate for one subscription.
pub(super) struct DeliveryGuard {
    refused: BoxFuture<'static, Refusal>,
    meter: Meter,
    delay: Option<Delay>,
    _slot: Option<Slot>,
}

impl DeliveryGuard {
    /// Lets a subscription pass. A denied one has no effect, also not on the reader of its group.
    pub(super) fn admit(caller: &Caller, subscribe: Subscribe) -> Result<(Self, Authorized<Subscribe>), Status> {
        let subscribe = admit(caller, subscribe)?;
        let (slot, mut meter) = (caller.open_subscription().map_err(status::refused)?, caller.meter(Limit::Fetch));
        let (refused, delay) = (caller.until_refused(subscribe.request()), meter.settle());
        Ok((Self { refused, meter, delay, _slot: slot }, subscribe))
    }

    /// Fails when the client has lost its right. The subscription then ends, and must not call this again.
    pub(super) fn check(&mut self, context: &mut Context<'_>) -> Result<(), Status> {
        match self.refused.poll_unpin(context) {
            Poll::Ready(refusal) => Err(status::refused(refusal)),
            Poll::Pending => Ok(()),
        }
    }

    /// Ready when the quota lets the next message go.
    #[inline]
    pub(super) fn poll_turn(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Status>> {
        if self.delay.is_some() {
            self.check(context)?;
            ready!(self.delay.as_mut().map_or(Poll::Ready(()), |delay| delay.poll_unpin(context)));
            self.delay = None;
        }
        Poll::Ready(Ok(()))
    }

    /// Counts what has gone to the client.
    #[inline]
    pub(super) fn spend(&mut self, bytes: usize) {
        self.delay = self.meter.spend(bytes as u64);
    }
}
