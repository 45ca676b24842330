//! The call `Work`: one worker of a queue. Its asks, its outcomes and their answers run side by side, so a worker takes
//! more while its acks are being stored.

use std::convert::Infallible;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use liftbridge_auth::{Authorized, Limit};
use liftbridge_broker::{Broker, QueueWorker, SETTLE_TICKETS_MAX, UseQueue};
use liftbridge_gate::Caller;
use liftbridge_proto::v1;
use liftbridge_queues::{
    Delivery, LeaveReason, QueueError, RangeResult, SETTLED_OFFSETS_MAX, Settlement, TakeLimits, WorkerKind,
};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::{Status, Streaming};

use super::{convert, refused};
use crate::grpc::admission::Call;
use crate::grpc::service::ApiService;
use crate::grpc::status;

/// About the most bytes of one delivery.
const DELIVERY_BYTES_MAX: usize = 1024 * 1024;
/// How long an ask waits. The client asks again.
const WAIT_MAX: Duration = Duration::from_mins(1);
/// How many requests of one call may wait for their answers. Beyond that, no request is read.
const UNANSWERED_MAX: usize = 64;

pub(super) type Responses = ReceiverStream<Result<v1::WorkResponse, Status>>;

/// One call.
struct WorkCall {
    broker: Broker,
    caller: Caller,
    worker: QueueWorker,
    responses: mpsc::Sender<Result<v1::WorkResponse, Status>>,
}

type Answer = BoxFuture<'static, Vec<RangeResult>>;

pub(super) fn stopping() -> Status {
    refused(QueueError::unavailable("the server is stopping"))
}

impl ApiService {
    pub(super) async fn on_work(&self, call: Call<Streaming<v1::WorkRequest>>) -> Result<Responses, Status> {
        let (caller, mut requests) = call.into_parts();
        let first = requests.message().await?.filter(|first| first.ask.is_none() && first.outcomes.is_empty());
        let first = first.ok_or_else(|| status::invalid(&"the first request has only `queue` and `member`"))?;
        let used = caller.use_queue(&self.broker, &first.queue).await.map_err(refused)?;
        let slot = caller.open_subscription().map_err(refused)?;
        let kind = if first.has_independent_jobs { WorkerKind::IndependentJobs } else { WorkerKind::Stream };
        let worker = self.broker.queues().join(&used, &first.member, kind).map_err(refused)?;
        let (responses, stream) = mpsc::channel(2);
        let _ = responses.try_send(Ok(v1::WorkResponse::default()));
        let work = WorkCall { broker: self.broker.clone(), caller: caller.clone(), worker, responses };
        let stop = self.lifetime.stopping.clone();
        // A task, because a client that does not read must not keep its locks from ending when its right does.
        self.lifetime.tasks.spawn(caller.in_turns(async move {
            work.run(requests, used, stop).await;
            drop(slot);
        }));
        Ok(ReceiverStream::new(stream))
    }
}

impl WorkCall {
    async fn run(self, requests: Streaming<v1::WorkRequest>, used: Authorized<UseQueue>, stop: CancellationToken) {
        let (asks, asked) = mpsc::channel(1);
        let (answers, unanswered) = mpsc::channel(UNANSWERED_MAX);
        let answering = answer(unanswered, self.responses.clone());
        let responses = self.responses.clone();
        let working = async move {
            let (end, leave_reason) = tokio::select! {
                biased;
                read = self.read_requests(requests, asks, answers) => match read {
                    Ok(leave_reason) => (None, leave_reason),
                    Err(error) => (Some(error), LeaveReason::Disconnected),
                },
                () = stop.cancelled() => (None, LeaveReason::Interrupted),
                // A lost right is not the fault of the messages.
                Err(error) = self.deliver(asked, used) => (Some(error), LeaveReason::Closed),
                () = self.responses.closed() => (None, LeaveReason::Disconnected),
            };
            // A stop also breaks the requests, which looks like a worker that has crashed.
            let has_said_goodbye = leave_reason == LeaveReason::Closed && end.is_none();
            if stop.is_cancelled() && !has_said_goodbye {
                self.worker.leave(LeaveReason::Interrupted);
                return Some(stopping());
            }
            self.worker.leave(leave_reason);
            end
        };
        if let (Some(end), ()) = tokio::join!(working, answering) {
            let _ = responses.send(Err(end)).await;
        }
    }

    /// Applies each outcome as it arrives. Returns how the worker has left.
    async fn read_requests(
        &self,
        mut requests: Streaming<v1::WorkRequest>,
        asks: mpsc::Sender<v1::WorkAsk>,
        answers: mpsc::Sender<Answer>,
    ) -> Result<LeaveReason, Status> {
        while let Some(v1::WorkRequest { ask, outcomes, closes, .. }) = requests.message().await? {
            if !outcomes.is_empty() {
                let answer = self.broker.queues().settle_for(&self.worker, settlements(&outcomes).map_err(refused)?);
                let _ = answers.send(answer.boxed()).await;
            }
            if ask.is_some_and(|ask| ask.limit == 0 || asks.try_send(ask).is_err()) {
                return Err(status::invalid(&"an ask has a `limit`, and comes after the delivery for the one before"));
            }
            if closes {
                return Ok(LeaveReason::Closed);
            }
        }
        Ok(LeaveReason::Disconnected)
    }

    async fn deliver(
        &self,
        mut asked: mpsc::Receiver<v1::WorkAsk>,
        mut used: Authorized<UseQueue>,
    ) -> Result<Infallible, Status> {
        let mut meter = self.caller.meter(Limit::Fetch);
        let mut refusal = self.caller.until_refused(used.request());
        let mut delay = meter.settle();
        loop {
            let taking = async {
                let ask = asked.recv().await?;
                let permit = self.responses.reserve().await.ok()?;
                // The locks begin after the delay.
                futures_util::future::OptionFuture::from(delay.take()).await;
                let want =
                    TakeLimits { count: ask.limit.into(), bytes: DELIVERY_BYTES_MAX, takes_whole_batches: false };
                // After a change of the queue, the worker's rights are checked before it waits for a new stream.
                let waits = ask.waits && self.worker.queue().version == used.request().0.version;
                Some((self.worker.take(want, if waits { WAIT_MAX } else { Duration::ZERO }).await, permit))
            };
            let (deliveries, permit) = tokio::select! {
                biased;
                refusal = &mut refusal => return Err(status::refused(refusal)),
                Some((deliveries, permit)) = taking => (deliveries.map_err(refused)?, permit),
            };
            delay = meter.spend(deliveries.iter().map(|delivery| delivery.uncompressed_bytes() as u64).sum());
            let queue = self.worker.queue();
            if queue.version != used.request().0.version {
                used = self.caller.admit(UseQueue(queue)).map_err(refused)?;
                refusal = self.caller.until_refused(used.request());
                self.worker.assign_streams(&used);
            }
            let delivery = v1::WorkDelivery {
                handouts: deliveries.into_iter().filter_map(|delivery| self.wire_handout(&delivery)).collect(),
                has_more: self.worker.has_offer(),
                lock_ms: crate::grpc::convert::milliseconds(used.request().0.settings().lock),
            };
            permit.send(Ok(v1::WorkResponse { delivery: Some(delivery), answer: None }));
        }
    }

    /// `None` if the partition was unloaded meanwhile. Then the message is available again.
    fn wire_handout(
        &self,
        Delivery { stream_partition, batch, tries, serial, is_suspect, .. }: &Delivery,
    ) -> Option<v1::WorkHandout> {
        let route = self.worker.route(*stream_partition)?;
        Some(v1::WorkHandout {
            stream: route.stream.to_string(),
            stream_id: stream_partition.stream.get(),
            partition: stream_partition.partition.get(),
            subject: route.partition_subject.to_string(),
            serial: *serial,
            is_suspect: *is_suspect,
            tries: (*tries).into(),
            batch: batch.bytes().clone(),
        })
    }
}

fn settlements(outcomes: &[v1::RangeOutcome]) -> Result<Vec<Settlement>, QueueError> {
    let counts = outcomes.iter().filter_map(|it| it.offsets).map(|span| span.end.saturating_sub(span.start));
    if outcomes.len() > SETTLE_TICKETS_MAX || counts.fold(0, u64::saturating_add) > SETTLED_OFFSETS_MAX {
        let text = format!("a request has at most {SETTLE_TICKETS_MAX} outcomes for {SETTLED_OFFSETS_MAX} messages");
        return Err(QueueError::Invalid(text));
    }
    outcomes.iter().map(convert::settlement).collect()
}

async fn answer(mut unanswered: mpsc::Receiver<Answer>, responses: mpsc::Sender<Result<v1::WorkResponse, Status>>) {
    while let Some(outcomes) = unanswered.recv().await {
        let answer = v1::WorkAnswer { results: outcomes.await.into_iter().map(convert::range_result).collect() };
        if responses.send(Ok(v1::WorkResponse { delivery: None, answer: Some(answer) })).await.is_err() {
            return;
        }
    }
}
