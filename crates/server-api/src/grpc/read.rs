//! The call `Read`: a partition in whole batches, as they are stored.

use std::pin::Pin;

use futures_util::Stream;
use futures_util::stream::unfold;
use liftbridge_broker::{BatchDelivery, Subscription};
use liftbridge_proto::{api, v1};
use tonic::{Code, Request, Status};

use super::{ApiService, convert, status};
use crate::gate::identity_of;

/// The answers of one call.
pub(super) type Batches = Pin<Box<dyn Stream<Item = Result<v1::ReadResponse, Status>> + Send>>;

/// What comes next on a call.
enum Next {
    /// The empty answer that tells the reader that it was accepted.
    Greeting(Subscription),
    Batches(Subscription),
    Nothing,
}

impl ApiService {
    pub(super) async fn on_read(&self, request: Request<api::SubscribeRequest>) -> Result<Batches, Status> {
        let identity = identity_of(&request);
        let subscribe = convert::subscribe(request.into_inner()).map_err(|error| status::invalid(&error))?;
        if subscribe.reverse || subscribe.group.is_some() {
            let text = "batches are read forward and without a consumer group: use Subscribe";
            return Err(Status::invalid_argument(text));
        }
        let subscribe = self.gate.admit(&identity, subscribe).map_err(|denied| status::denied(&denied))?;
        let subscription = self.broker.subscribe(subscribe).await.map_err(|error| status::subscribe(&error))?;
        Ok(Box::pin(unfold(Next::Greeting(subscription), answer)))
    }
}

async fn answer(next: Next) -> Option<(Result<v1::ReadResponse, Status>, Next)> {
    let mut subscription = match next {
        Next::Greeting(subscription) => {
            return Some((Ok(v1::ReadResponse::default()), Next::Batches(subscription)));
        }
        Next::Batches(subscription) => subscription,
        Next::Nothing => return None,
    };
    match subscription.next_batches().await {
        Ok(BatchDelivery { batches, high_watermark, .. }) => {
            let batches = batches.iter().map(|batch| batch.bytes().clone()).collect();
            let response = v1::ReadResponse { batches, high_watermark: high_watermark.get() };
            Some((Ok(response), Next::Batches(subscription)))
        }
        Err(end) => {
            let status = status::subscription_end(&end);
            (status.code() != Code::Ok).then_some((Err(status), Next::Nothing))
        }
    }
}
