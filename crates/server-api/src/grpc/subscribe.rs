//! The call `Subscribe`: the checks, and then the records as fast as the client reads them. Messages are written by
//! hand, see [`message`].

mod codec;
mod message;
mod route;

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use futures_util::Stream;
use liftbridge_broker::{Delivery, Record, Subscription, SubscriptionEnd, record_bytes};
use liftbridge_proto::{STARTS_AT, api};
use liftbridge_types::Offset;
use tokio_util::sync::ReusableBoxFuture;
use tonic::{Code, Request, Response, Status};

use super::admission::Call;
use super::delivery_guard::DeliveryGuard;
use super::service::unary;
use super::{ApiService, convert, status};
pub(super) use codec::RequestDecoder;
pub(super) use message::{Delivered, Envelope};
pub(super) use route::SubscribeRoute;

impl ApiService {
    /// Begins a subscription. The caller's deadline applies only to that. After it the client decides when the
    /// subscription ends.
    pub(super) async fn begin_subscription(
        &self,
        request: Request<api::SubscribeRequest>,
    ) -> Result<Response<Messages>, Status> {
        let mut subscribed = unary!(self.on_subscribe(request) as "Subscribe")?;
        if let Some(offset) = subscribed.get_ref().moved_to {
            subscribed.metadata_mut().insert(STARTS_AT, offset.get().into());
        }
        Ok(subscribed)
    }

    async fn on_subscribe(&self, Call { caller, request }: Call<api::SubscribeRequest>) -> Result<Messages, Status> {
        let insisted = self.check_insistence(&request);
        let subscribe = convert::subscribe(request.into_inner()).map_err(|error| status::invalid(&error))?;
        let (guard, subscribe) = DeliveryGuard::admit(&caller, subscribe)?;
        let subscription =
            self.broker.reading().subscribe(subscribe).await.map_err(|error| status::subscribe(&error))?;
        // Any other refusal tells the client more.
        insisted.map(|()| Messages::new(subscription, guard))
    }
}

type Pulled = (Subscription, Result<Delivery, SubscriptionEnd>);

/// The messages of one subscription. The first one is empty and tells the client that the subscription has started.
///
/// Invariant: this holds at most one delivery, and requests the next one only when the client has read all of it.
/// Dropping the stream ends the subscription.
pub(crate) struct Messages {
    is_greeted: bool,
    /// Where the messages start, if that differs from the requested start.
    moved_to: Option<Offset>,
    envelope: Arc<Envelope>,
    delivered: std::vec::IntoIter<Record>,
    /// `None` once the subscription has ended.
    running: Option<(ReusableBoxFuture<'static, Pulled>, DeliveryGuard)>,
}

impl Messages {
    fn new(subscription: Subscription, guard: DeliveryGuard) -> Self {
        Self {
            is_greeted: false,
            moved_to: subscription.moved_to(),
            envelope: Arc::new(Envelope::new(subscription.route())),
            delivered: Vec::new().into_iter(),
            running: Some((ReusableBoxFuture::new(pull(subscription)), guard)),
        }
    }

    /// The next record, or the status with which the subscription ends.
    fn poll_record(&mut self, context: &mut Context<'_>) -> Poll<Result<Record, Status>> {
        let Some((next, guard)) = &mut self.running else { return Poll::Ready(Err(Status::ok(""))) };
        ready!(guard.poll_turn(context))?;
        loop {
            if let Some(record) = self.delivered.next() {
                guard.spend(record_bytes(&record));
                return Poll::Ready(Ok(record));
            }
            // The check comes after the read, so that nothing is delivered that was stored after a revocation.
            let pulled = next.poll(context);
            guard.check(context)?;
            let (subscription, pulled) = ready!(pulled);
            self.delivered = pulled.map_err(|end| status::subscription_end(&end))?.into_iter();
            next.set(pull(subscription));
        }
    }
}

async fn pull(mut subscription: Subscription) -> Pulled {
    let pulled = subscription.next().await;
    (subscription, pulled)
}

impl Stream for Messages {
    type Item = Result<Delivered, Status>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();
        if !this.is_greeted {
            this.is_greeted = true;
            return Poll::Ready(Some(Ok(Delivered::Greeting)));
        }
        Poll::Ready(match ready!(this.poll_record(context)) {
            Ok(record) => Some(Ok(Delivered::Record(record, Arc::clone(&this.envelope)))),
            Err(status) => {
                this.running = None;
                (status.code() != Code::Ok).then_some(Err(status))
            }
        })
    }
}

impl fmt::Debug for Messages {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Messages").field("envelope", &self.envelope).finish_non_exhaustive()
    }
}
