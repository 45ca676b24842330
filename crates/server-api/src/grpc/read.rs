//! The call `Read`: a partition in whole batches, as they are stored.

mod body;
mod route;

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures_util::stream::{BoxStream, unfold};
use futures_util::{Stream, StreamExt};
use liftbridge_broker::{BatchDelivery, Subscription};
use liftbridge_proto::{PARTITION_SUBJECT, api, v1};
use tonic::metadata::{BinaryMetadataValue, MetadataValue};
use tonic::{Code, Request, Response, Status};

use super::admission::Call;
use super::delivery_guard::DeliveryGuard;
use super::service::unary;
use super::{ApiService, convert, status};
pub(super) use route::{READ_PATH, serve_read};

/// The answers of one call.
pub(crate) struct Batches {
    partition_subject: BinaryMetadataValue,
    answers: BoxStream<'static, Result<Answer, Status>>,
    /// `None` once the gate has ended the call.
    guard: Option<DeliveryGuard>,
    /// Whether the empty first answer has left. No quota delays that one.
    is_greeted: bool,
}

/// One answer, and what it counts for the quota.
#[derive(Default)]
struct Answer {
    response: v1::ReadResponse,
    /// The size of its batches without compression.
    plain_bytes: usize,
}

impl Batches {
    fn poll_answer(&mut self, context: &mut Context<'_>) -> Poll<Result<Option<v1::ReadResponse>, Status>> {
        let Some(guard) = &mut self.guard else { return Poll::Ready(Ok(None)) };
        if !std::mem::replace(&mut self.is_greeted, true) {
            return self.answers.poll_next_unpin(context).map_ok(|answer| answer.response).map(Option::transpose);
        }
        ready!(guard.poll_turn(context))?;
        // The check comes after the read, so that nothing is delivered that was stored after a revocation.
        let answer = self.answers.poll_next_unpin(context);
        guard.check(context)?;
        let answer = ready!(answer).transpose()?;
        guard.spend(answer.as_ref().map_or(0, |answer| answer.plain_bytes));
        Poll::Ready(Ok(answer.map(|answer| answer.response)))
    }
}

impl Stream for Batches {
    type Item = Result<v1::ReadResponse, Status>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        Poll::Ready(ready!(self.poll_answer(context)).inspect_err(|_| self.guard = None).transpose())
    }
}

/// What comes next on a call.
enum Next {
    /// The empty answer that tells the reader that it was accepted.
    Greeting(Subscription),
    Batches(Subscription),
    Nothing,
}

impl ApiService {
    /// Begins a call. The caller's deadline applies only to that. After it the client decides when the call ends.
    pub(super) async fn begin_read(
        &self,
        request: Request<api::SubscribeRequest>,
    ) -> Result<Response<Batches>, Status> {
        let mut response = unary!(self.on_read(request) as "Read")?;
        let subject = response.get_ref().partition_subject.clone();
        response.metadata_mut().insert_bin(PARTITION_SUBJECT, subject);
        Ok(response)
    }

    async fn on_read(&self, Call { caller, request }: Call<api::SubscribeRequest>) -> Result<Batches, Status> {
        let insisted = self.check_insistence(&request);
        let subscribe = convert::subscribe(request.into_inner()).map_err(|error| status::invalid(&error))?;
        if subscribe.reverse || subscribe.group.is_some() {
            let text = "batches are read forward and without a consumer group: use Subscribe";
            return Err(status::invalid(&text));
        }
        let (guard, subscribe) = DeliveryGuard::admit(&caller, subscribe)?;
        let subscription =
            self.broker.reading().subscribe(subscribe).await.map_err(|error| status::subscribe(&error))?;
        // Any other refusal tells the client more.
        insisted?;
        let partition_subject = MetadataValue::from_bytes(subscription.route().partition_subject.as_str().as_bytes());
        let answers = unfold(Next::Greeting(subscription), answer).boxed();
        Ok(Batches { partition_subject, answers, guard: Some(guard), is_greeted: false })
    }
}

async fn answer(next: Next) -> Option<(Result<Answer, Status>, Next)> {
    let mut subscription = match next {
        Next::Greeting(subscription) => {
            return Some((Ok(Answer::default()), Next::Batches(subscription)));
        }
        Next::Batches(subscription) => subscription,
        Next::Nothing => return None,
    };
    match subscription.next_batches().await {
        Ok(BatchDelivery { batches, high_watermark, .. }) => {
            let plain_bytes = batches.iter().map(|batch| batch.unpacked_bytes().max(batch.bytes().len())).sum();
            let batches = batches.iter().map(|batch| batch.bytes().clone()).collect();
            let response = v1::ReadResponse { batches, high_watermark: high_watermark.get() };
            Some((Ok(Answer { response, plain_bytes }), Next::Batches(subscription)))
        }
        Err(end) => {
            let status = status::subscription_end(&end);
            (status.code() != Code::Ok).then_some((Err(status), Next::Nothing))
        }
    }
}
