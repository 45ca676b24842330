//! The call `Append`: whole batches for one partition, answered in their order.
//!
//! The call ends with the refusal of the first batch that is not stored. The partition stores no later batch of the
//! call then, so the client can send the rest again without changing the order.

use std::pin::Pin;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesOrdered, unfold};
use futures_util::{FutureExt, Stream, StreamExt};
use liftbridge_auth::Action;
use liftbridge_broker::{
    Acked, AppendBatches, BatchPublisher, BatchRefusal, CheckedBatch, Duplicate, EncodedBatch, PublishError,
    PublishOutcome, PublishedBatch,
};
use liftbridge_gate::{Delay, Need, Pass, Protocol, Refusal, RefusalKind};
use liftbridge_listener::Counted;
use liftbridge_proto::v1::{AppendRequest, AppendResponse};
use liftbridge_types::{Offset, Stamp};
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tonic::{Code, Status};

use super::admission::Call;
use super::request_messages::RequestMessages;
use super::{ApiService, convert, status};
use crate::metrics::{StoredLatency, count_publish_stream, request_finished};

/// The name of the call in metrics.
const APPEND: &str = "Append";
/// How many batches of one call may wait for their answers. At this limit the server reads no more of them.
const UNDER_WAY_MAX: usize = 64;
/// The same limit in bytes.
const UNDER_WAY_BYTES_MAX: usize = 16 * 1024 * 1024;

/// The answers of one call.
pub(super) type Appended = Pin<Box<dyn Stream<Item = Result<AppendResponse, Status>> + Send>>;

impl ApiService {
    pub(super) fn on_append(&self, Call { caller, request }: Call<RequestMessages<AppendRequest>>) -> Appended {
        let mut pass = caller.pass();
        let (answers, receiver) = mpsc::channel(UNDER_WAY_MAX);
        let appending = Appending {
            answers,
            delay: pass.first_delay(),
            pass,
            stream: String::new(),
            requests: request.into_inner(),
            publisher: None,
            queued: None,
            taking: None,
            under_way: FuturesOrdered::new(),
            under_way_bytes: 0,
            end: None,
            stored: StoredLatency::of(APPEND),
            _counted: count_publish_stream(),
            service: self.clone(),
        };
        // A task, because other streams on the subject must get each stored batch, even if the client is gone.
        let cut = self.lifetime.cut.clone();
        let (report_end, end) = oneshot::channel();
        self.lifetime.tasks.spawn(caller.in_turns(self.lifetime.publishes.track_future(async move {
            if let Some(end) = cut.run_until_cancelled(appending.run()).await {
                // The client may be gone.
                let _ = report_end.send(end);
            }
        })));
        // The server's stop waits for the answers.
        Box::pin(answers_and_end(receiver, end, self.lifetime.publishes.token()))
    }
}

/// The answers of a call, and then the end that its task reports. The status `OK` says that all batches are stored, so
/// a task that has panicked or was cut off ends the call with an error. `held` is dropped with the stream.
fn answers_and_end(
    answers: mpsc::Receiver<AppendResponse>,
    end: oneshot::Receiver<Result<(), Status>>,
    held: impl Send,
) -> impl Stream<Item = Result<AppendResponse, Status>> + Send {
    unfold(Some((answers, end, held)), |call| async move {
        let (mut answers, end, held) = call?;
        if let Some(answer) = answers.recv().await {
            return Some((Ok(answer), Some((answers, end, held))));
        }
        let end = end.await.unwrap_or_else(|_| Err(status::append(&PublishError::Stopped)));
        Some((Err(end.err()?), None))
    })
}

/// A batch that may be handed to its partition.
struct Checked {
    publisher: Arc<BatchPublisher>,
    batch: liftbridge_broker::Checked<CheckedBatch>,
    stamp: Option<Stamp>,
}

/// A batch whose outcome is known.
struct Done {
    outcome: PublishOutcome,
    /// The messages, if anything besides the partition gets them.
    for_others: Option<EncodedBatch>,
    stamp: Option<Stamp>,
    bytes: usize,
    arrived_at: Instant,
}

/// A batch that the partition has. Its outcome comes later.
type UnderWay = BoxFuture<'static, Done>;

/// A running call.
struct Appending {
    service: ApiService,
    pass: Pass,
    /// While the client is over its quota, no batch is read.
    delay: Option<Delay>,
    /// The stream that the first request has named.
    stream: String,
    requests: RequestMessages<AppendRequest>,
    /// Closed when the client is gone.
    answers: mpsc::Sender<AppendResponse>,
    /// Set once the first request has named the partition.
    publisher: Option<Arc<BatchPublisher>>,
    /// A batch that waits for its turn in the quota. So batches of many calls pass one by one.
    queued: Option<(Checked, Instant)>,
    /// The batch that is being handed over. This can take a while, and earlier batches are answered meanwhile.
    taking: Option<BoxFuture<'static, Result<(UnderWay, usize), Status>>>,
    /// The batches that wait for their outcome, in order.
    under_way: FuturesOrdered<UnderWay>,
    under_way_bytes: usize,
    /// Why no more batches are accepted. The call ends with this after the last answer.
    end: Option<Result<(), Status>>,
    stored: StoredLatency,
    _counted: Counted,
}

impl Appending {
    /// Answers the batches. Returns how the call ends.
    async fn run(mut self) -> Result<(), Status> {
        while let Some(answer) = self.next().await {
            let answer = answer.inspect_err(|refusal| self.pass.caller().note_refusal(&refusal.message()))?;
            // If the client is gone, the batches that the partition has are still followed to their end.
            let _ = self.answers.send(answer).await;
        }
        Ok(())
    }

    /// The next answer, or the error that ends the call. `None` at the end of a call whose batches are all stored.
    async fn next(&mut self) -> Option<Result<AppendResponse, Status>> {
        loop {
            if self.under_way.is_empty()
                && let Some(end) = self.end.take()
            {
                return end.err().map(Err);
            }
            let has_room = self.under_way.len() < UNDER_WAY_MAX && self.under_way_bytes < UNDER_WAY_BYTES_MAX;
            let takes_more = has_room && self.taking.is_none() && self.delay.is_none() && self.end.is_none();
            tokio::select! {
                biased;
                Some(done) = self.under_way.next(), if !self.under_way.is_empty() => return Some(self.answer(done).await),
                // The client may have begun another call. Batches of this one must not be stored after those.
                () = self.answers.closed(), if self.end.is_none() => {
                    (self.queued, self.taking) = (None, None);
                    self.end = Some(Ok(()));
                }
                taken = taken(&mut self.taking), if self.taking.is_some() => {
                    self.taking = None;
                    match taken {
                        Ok((under_way, bytes)) => {
                            self.under_way_bytes += bytes;
                            self.under_way.push_back(under_way);
                        }
                        Err(refusal) => self.end = Some(Err(refusal)),
                    }
                }
                () = taken(&mut self.delay), if self.delay.is_some() => self.end_delay(),
                // The stop reaches the call through its requests.
                () = self.service.lifetime.stopping.cancelled(), if self.delay.is_some() => self.end_delay(),
                request = self.requests.next(), if takes_more => match request {
                    Some(Ok(request)) => self.take_in(request).await,
                    None => self.end = Some(Ok(())),
                    Some(Err(error)) => self.end = Some(Err(not_received(&error))),
                },
            }
        }
    }

    async fn answer(&mut self, done: Done) -> Result<AppendResponse, Status> {
        let Done { outcome, for_others, stamp, bytes, arrived_at } = done;
        self.under_way_bytes -= bytes;
        let took = arrived_at.elapsed();
        match outcome {
            Ok(Acked { offset, received_at, copies, duplicate, .. }) => {
                if let (Some(publisher), Some(batch)) = (&self.publisher, for_others) {
                    publisher.tell_others(&batch, stamp).await;
                }
                self.stored.add(took);
                Ok(AppendResponse {
                    base_offset: offset.get(),
                    append_time: received_at.as_nanos(),
                    copies: copies.count,
                    synced: copies.synced,
                    duplicate: duplicate.is_some(),
                    duplicate_id: duplicate.is_some_and(Duplicate::is_by_id),
                })
            }
            Err(error) => Err(not_stored(&error, arrived_at)),
        }
    }

    /// Checks a batch and begins to hand it to its partition.
    async fn take_in(&mut self, request: AppendRequest) {
        let arrived_at = Instant::now();
        match self.checked(request).await {
            Ok(checked) if self.delay.is_some() => self.queued = Some((checked, arrived_at)),
            Ok(checked) => self.begin_taking(checked, arrived_at),
            Err(refusal) => self.refuse(refusal, arrived_at),
        }
    }

    fn end_delay(&mut self) {
        self.delay = None;
        let Some((checked, arrived_at)) = self.queued.take() else { return };
        // The client may have lost its right while the batch waited.
        match self.pass.caller().confirm(&Need::on(Action::Publish, &self.stream)) {
            Ok(()) => self.begin_taking(checked, arrived_at),
            Err(refusal) => self.refuse(refused(refusal), arrived_at),
        }
    }

    fn begin_taking(&mut self, checked: Checked, arrived_at: Instant) {
        self.taking = Some(hand_over(checked, arrived_at, self.service.lifetime.giving_up.clone()).boxed());
        // The next batch stays with the client until this one is paid for.
        self.delay = self.pass.first_delay();
    }

    fn refuse(&mut self, refusal: Status, arrived_at: Instant) {
        request_finished(APPEND, refusal.code(), arrived_at.elapsed());
        self.end = Some(Err(refusal));
    }

    async fn checked(&mut self, request: AppendRequest) -> Result<Checked, Status> {
        let AppendRequest { stream, partition, ack_policy, expected_offset, batch, after, first } = request;
        let publisher = match &self.publisher {
            Some(publisher) => {
                self.pass.admit(Need::on(Action::Publish, &self.stream)).map_err(refused)?;
                Arc::clone(publisher)
            }
            None => {
                self.stream.clone_from(&stream);
                let begun = Arc::new(begin(&self.service, &mut self.pass, (stream, partition, ack_policy)).await?);
                Arc::clone(self.publisher.insert(begun))
            }
        };
        let checked_bytes = EncodedBatch::bytes_to_check(&batch);
        let batch = publisher.check(batch, expected_offset.map(Offset::new)).await;
        let batch = batch.inspect_err(|_| self.pass.count_refused(checked_bytes)).map_err(|error| {
            if let BatchRefusal::Message(message) = &error {
                Protocol::Grpc.publishes().count_refused_batch(&message.refusal);
            }
            let passes = liftbridge_broker::Classified::class(&error).kind.passes();
            if passes {
                status::not_stored_yet(status::of(&error))
            } else {
                status::refused_for_good(status::of(&error))
            }
        })?;
        let encoded = batch.get().encoded();
        let stamp = encoded.producer().map(|it| it.to_stamp(after, first));
        let stamp = stamp
            .transpose()
            .inspect_err(|_| self.pass.count_refused(checked_bytes))
            .map_err(|error| status::refused_for_good(status::invalid(&error)))?;
        // Empty messages take room, too.
        self.delay = self.pass.take_turn(encoded.payload_bytes().max(encoded.bytes()));
        Ok(Checked { publisher, batch, stamp })
    }
}

/// Finds the partition that the first request of a call names.
async fn begin(
    service: &ApiService,
    pass: &mut Pass,
    (stream, partition, ack_policy): (String, i32, i32),
) -> Result<BatchPublisher, Status> {
    let ack_policy = convert::batch_ack_policy(ack_policy);
    let ack_policy = ack_policy.map_err(|error| status::refused_for_good(status::invalid(&error)))?;
    let asked = pass.admit(AppendBatches { stream, partition, ack_policy }).map_err(refused)?;
    service.broker.publishing().append_batches(asked).await.map_err(|error| status::append(&error))
}

/// The end of a call whose next batch the gate has refused.
fn refused(refusal: Refusal) -> Status {
    match refusal.kind() {
        RefusalKind::Unavailable => status::not_stored_yet(status::refused(refusal)),
        RefusalKind::Unauthenticated | RefusalKind::Denied => status::refused_for_good(status::refused(refusal)),
    }
}

/// Counts a batch that the broker has not stored, and returns the end of its call.
fn not_stored(error: &PublishError, arrived_at: Instant) -> Status {
    let refusal = status::append(error);
    request_finished(APPEND, refusal.code(), arrived_at.elapsed());
    Protocol::Grpc.publishes().count_refused_batch(error);
    refusal
}

/// The outcome of a wait. Never comes if there is none.
async fn taken<F: Future + Unpin>(taking: &mut Option<F>) -> F::Output {
    match taking {
        Some(taking) => taking.await,
        None => std::future::pending().await,
    }
}

/// Hands a batch to its partition. Returns the wait for its outcome, and its size.
async fn hand_over(
    Checked { publisher, batch, stamp }: Checked,
    arrived_at: Instant,
    giving_up: CancellationToken,
) -> Result<(UnderWay, usize), Status> {
    let bytes = batch.get().encoded().bytes();
    let published = publisher.publish(batch, stamp).await;
    let PublishedBatch { outcome, for_others } = published.map_err(|error| not_stored(&error, arrived_at))?;
    let under_way = async move {
        let outcome = match giving_up.run_until_cancelled(outcome).await {
            Some(outcome) => outcome.unwrap_or(Err(PublishError::Closed)),
            None => Err(PublishError::Stopped),
        };
        Done { outcome, for_others, stamp, bytes, arrived_at }
    };
    Ok((under_way.boxed(), bytes))
}

/// The end of a call whose next request could not be received. A request that is too large or malformed is the
/// client's mistake. Otherwise the server is stopping, or the client has broken off.
fn not_received(error: &Status) -> Status {
    // The transport calls bytes that it cannot decode an internal error. Errors of the connection have a source.
    let is_malformed = error.code() == Code::Internal && std::error::Error::source(error).is_none();
    if is_malformed || matches!(error.code(), Code::OutOfRange | Code::InvalidArgument) {
        return status::refused_for_good(status::invalid(&error.message()));
    }
    status::not_stored_yet(Status::with_metadata(error.code(), error.message(), error.metadata().clone()))
}

#[cfg(test)]
mod tests {
    use liftbridge_proto::{NOT_STORED, NOT_STORED_REFUSED, NOT_STORED_YET};
    use tonic::body::Body;

    use super::*;
    use crate::grpc::publishing_route::decode_append;

    /// The end of a call whose queue of answers is full when its task ends. `None` = the task reports nothing.
    async fn end_after_a_full_queue(reported: Option<Result<(), Status>>) -> Option<Status> {
        let (answers, receiver) = mpsc::channel(UNDER_WAY_MAX);
        while answers.try_send(AppendResponse::default()).is_ok() {}
        let (report_end, end) = oneshot::channel();
        match reported {
            Some(reported) => report_end.send(reported).unwrap(),
            None => drop(report_end),
        }
        drop(answers);
        let mut items: Vec<_> = answers_and_end(receiver, end, ()).collect().await;
        let end = items.split_off(UNDER_WAY_MAX).pop();
        assert!(items.iter().all(Result::is_ok));
        end.map(Result::unwrap_err)
    }

    #[tokio::test]
    async fn a_malformed_request_is_refused_for_good_and_a_broken_connection_is_not() {
        let advice = |error: &Status| not_received(error).metadata().get(NOT_STORED).cloned().unwrap();
        let (no_protobuf, bad_flag) = (&b"\0\0\0\0\x03\xff\xff\xff"[..], &b"\x07\0\0\0\0"[..]);
        for bytes in [no_protobuf, bad_flag] {
            let mut requests = RequestMessages::new(Body::new(axum::body::Body::from(bytes)), 100, decode_append);
            assert_eq!(advice(&requests.next().await.unwrap().unwrap_err()), NOT_STORED_REFUSED);
        }
        let mut reset = Status::internal("h2 protocol error");
        reset.set_source(Arc::new(std::io::Error::from(std::io::ErrorKind::ConnectionReset)));
        assert_eq!(advice(&reset), NOT_STORED_YET);
    }

    #[tokio::test]
    async fn a_call_ends_with_ok_only_if_its_task_says_so() {
        assert!(end_after_a_full_queue(Some(Ok(()))).await.is_none());
        let refused = end_after_a_full_queue(Some(Err(Status::not_found("no such stream")))).await;
        assert_eq!(refused.unwrap().code(), Code::NotFound);
        let cut_off = end_after_a_full_queue(None).await.unwrap();
        assert_eq!(cut_off.code(), Code::DeadlineExceeded);
        assert!(cut_off.metadata().get(NOT_STORED).is_none(), "the batches may be stored");
    }
}
