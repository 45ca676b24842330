//! Carries the batches of one partition to its leader, over one `Append` call after the other.
//!
//! The leader answers batches in their order, and ends the call at the first one that it does not store. It stores none
//! behind that one. So the batches without an answer can be sent again in their order, if it is certain that none of
//! them is stored.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use liftbridge_commitlog::BatchBuilder;
use liftbridge_proto::{NOT_STORED, NOT_STORED_REFUSED, api as wire, v1};
use liftbridge_types::{AckPolicy, Offset, Timestamp};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status, Streaming};
use tracing::debug;

use crate::cluster::{Address, BatchesClient, Read};
use crate::error::{CallError, PublishError, RouteError};
use crate::produce::ack::{Fate, Stored};
use crate::produce::line::{Batch, Line};
use crate::retry::Pauses;

/// How many batches of one partition may wait for their answers.
const UNDER_WAY_MAX: usize = 5;

/// Longer timeouts count as this one.
const ACK_TIMEOUT_MAX: Duration = Duration::from_hours(24);

/// An encoded batch, kept until its outcome is known.
struct Encoded {
    bytes: Bytes,
    fate: Arc<Fate>,
    held_bytes: usize,
    /// When it got its first message.
    began_at: Instant,
    /// Why it may be stored already, if it was sent again after that.
    doubt: Option<PublishError>,
}

/// How a call ended.
enum CallEnd {
    /// Every batch is stored, and no more come.
    Finished,
    /// The batches without an answer were certainly not stored. They can be sent again.
    NotStored(CallError),
    /// The first batch without an answer was refused for good. The others were not stored.
    Refused(PublishError),
    /// It is unknown whether the batches without an answer were stored.
    Unknown(PublishError),
}

/// The batches that have no answer yet, in their order, and what a line remembers between its calls.
#[derive(Default)]
struct Batches {
    /// Encodes one batch after the other, because a compressor is expensive to make.
    encoder: BatchBuilder,
    /// Sent on the present call.
    under_way: VecDeque<Encoded>,
    /// To be sent again, before any later one.
    again: VecDeque<Encoded>,
    /// When the leader last answered, or got a batch while it owed no answer.
    heard_at: Option<Instant>,
    /// Whether a leader has stored a batch of this line. Then the cluster has the stream, and knows batches.
    has_stored: bool,
    /// How many calls in a row brought nothing.
    failures: u32,
}

/// Runs until the line has ended and its last batch has an outcome.
pub(super) async fn run(line: Arc<Line>) {
    let mut batches = Batches::default();
    batches.encoder.compress_with(line.options.compression);
    let mut pauses = line.router.limits().retries.pauses();
    loop {
        if batches.again.is_empty() {
            // Without a batch there is no need for a call.
            let Some(batch) = line.next_batch(true).await else { return };
            batches.again.push_back(encoded(&mut batches.encoder, batch));
        }
        let address = line.router.read_address(&line.stream, line.partition, Read::Leader).await;
        let end = match &address {
            Ok(address) => line.converse(address, &mut batches, &mut pauses).await,
            Err(error) => end_without_leader(error, batches.failures),
        };
        if line.after(end, &mut batches) {
            // The leader may have changed, or the stream may be a new one of the same name.
            line.router.cache().forget_stream(&line.stream);
            if let Ok(address) = &address {
                line.router.turn_away_from(address);
            }
            batches.failures += 1;
            pauses.pause().await;
        }
    }
}

fn encoded(encoder: &mut BatchBuilder, batch: Batch) -> Encoded {
    let Batch { mut records, fate, held_bytes, began_at } = batch;
    let compression = encoder.compression();
    encoder.append(&mut records).expect("the encoder is empty");
    encoder.compress_with(compression);
    let bytes = encoder.encode().expect("a batch has at least one message");
    Encoded { bytes, fate, held_bytes, began_at, doubt: None }
}

impl Line {
    /// Makes one call. It lasts until there are no more batches, or until one of them is not stored.
    async fn converse(&self, address: &Address, batches: &mut Batches, pauses: &mut Pauses) -> CallEnd {
        // If the leader's machine is gone, the batches would be lost on the way, and their outcome would stay unknown.
        if let Err(error) = self.router.sign_of_life(address, batches.failures).await {
            return CallEnd::NotStored(error);
        }
        let mut client: BatchesClient = match self.router.service(address) {
            Ok(client) => client,
            Err(error) => return CallEnd::NotStored(error),
        };
        let (requests, queue) = mpsc::channel(UNDER_WAY_MAX);
        let ack_timeout = self.router.limits().ack_timeout.min(ACK_TIMEOUT_MAX);
        let mut answers = match timeout(ack_timeout, client.append(ReceiverStream::new(queue))).await {
            Ok(Ok(answers)) => answers.into_inner(),
            Ok(Err(status)) => return end_of(address, &status, batches.has_stored),
            // No batch was sent yet.
            Err(_) => return CallEnd::NotStored(CallError::timed_out(&address.to_string(), "no answer in time")),
        };
        let mut requests = Some(requests);
        let mut is_first = true;
        loop {
            let Batches { encoder, under_way, again, heard_at, .. } = batches;
            let silent_at = heard_at.filter(|_| !under_way.is_empty()).map(|heard_at| heard_at + ack_timeout);
            let has_room = under_way.len() < UNDER_WAY_MAX;
            tokio::select! {
                biased;
                answer = next_answer(&mut answers) => match answer {
                    Ok(answer) => {
                        *heard_at = Some(Instant::now());
                        if let Some(batch) = under_way.pop_front() {
                            self.settle(&batch.fate, batch.held_bytes, Ok(self.stored(answer)));
                        }
                        pauses.reset();
                        batches.has_stored = true;
                        batches.failures = 0;
                    }
                    Err(status) => return end_of(address, &status, batches.has_stored),
                },
                () = sleep_until(silent_at.unwrap_or_else(Instant::now)), if silent_at.is_some() => {
                    return CallEnd::Unknown(PublishError::AckTimeout { after: ack_timeout });
                }
                next = self.next(again, encoder, under_way.is_empty()), if has_room && requests.is_some() => match next {
                    Some(batch) => {
                        if under_way.is_empty() {
                            *heard_at = Some(Instant::now());
                        }
                        let request = self.request(batch.bytes.clone(), std::mem::replace(&mut is_first, false));
                        under_way.push_back(batch);
                        if let Some(requests) = &requests {
                            // If the call is over, the answers say why.
                            let _ = requests.send(request).await;
                        }
                    }
                    None => requests = None,
                },
            }
            if requests.is_none() && batches.under_way.is_empty() {
                return CallEnd::Finished;
            }
        }
    }

    /// The next batch to send. Cancel safe.
    async fn next(&self, again: &mut VecDeque<Encoded>, encoder: &mut BatchBuilder, is_alone: bool) -> Option<Encoded> {
        match again.pop_front() {
            Some(batch) => Some(batch),
            None => self.next_batch(is_alone).await.map(|batch| encoded(encoder, batch)),
        }
    }

    fn request(&self, batch: Bytes, is_first: bool) -> v1::AppendRequest {
        if !is_first {
            return v1::AppendRequest { batch, ..v1::AppendRequest::default() };
        }
        let ack_policy = match self.options.ack_policy {
            AckPolicy::All => wire::AckPolicy::All,
            AckPolicy::Leader | AckPolicy::None => wire::AckPolicy::Leader,
        };
        v1::AppendRequest {
            stream: self.stream.to_string(),
            partition: self.partition.to_wire(),
            ack_policy: ack_policy.into(),
            expected_offset: None,
            batch,
        }
    }

    fn stored(&self, answer: v1::AppendResponse) -> Stored {
        let v1::AppendResponse { base_offset, append_time, copies, synced } = answer;
        let (offset, time) = (Offset::new(base_offset), Timestamp::from_nanos(append_time));
        Stored { partition: self.partition, offset, time, copies, synced }
    }

    /// Decides about the batches without an answer. Returns whether to pause before the next call.
    fn after(&self, end: CallEnd, batches: &mut Batches) -> bool {
        let Batches { under_way, again, .. } = batches;
        let (error, repeats) = match end {
            CallEnd::Finished => return false,
            CallEnd::Refused(error) => {
                let refused = under_way.pop_front().or_else(|| again.pop_front());
                refused.into_iter().for_each(|batch| self.fail(batch, &error));
                put_back(under_way, again);
                return false;
            }
            CallEnd::NotStored(cause) => (PublishError::NotSent { cause }, true),
            CallEnd::Unknown(error) => {
                for batch in under_way.iter_mut().filter(|batch| batch.doubt.is_none()) {
                    batch.doubt = Some(error.clone());
                }
                (error, self.options.repeats)
            }
        };
        debug!(stream = %self.stream, partition = %self.partition, %error, count = under_way.len(), "an append call is over");
        if repeats {
            put_back(under_way, again);
        } else {
            under_way.drain(..).for_each(|batch| self.fail(batch, &error));
        }
        let is_given_up = |batch: &mut Encoded| batch.began_at.elapsed() >= self.options.give_up_after;
        while let Some(batch) = again.pop_front_if(is_given_up) {
            self.fail(batch, &error);
        }
        true
    }

    /// Gives a batch up. If it may be stored since an earlier try, its publishers hear that.
    fn fail(&self, batch: Encoded, error: &PublishError) {
        self.settle(&batch.fate, batch.held_bytes, Err(error.clone().or_doubt(batch.doubt)));
    }
}

/// Puts the batches of the last call in front of those that wait to be sent again.
fn put_back(under_way: &mut VecDeque<Encoded>, again: &mut VecDeque<Encoded>) {
    under_way.append(again);
    std::mem::swap(under_way, again);
}

async fn next_answer(answers: &mut Streaming<v1::AppendResponse>) -> Result<v1::AppendResponse, Status> {
    let answer = answers.message().await?;
    answer.ok_or_else(|| Status::unavailable("the server has ended the call"))
}

/// What the end of a call says about the batches without an answer.
fn end_of(address: &Address, status: &Status, has_stored: bool) -> CallEnd {
    let cause = CallError::from_status(&address.to_string(), status);
    let not_stored = status.metadata().get(NOT_STORED);
    match not_stored {
        Some(how) if how == NOT_STORED_REFUSED => CallEnd::Refused(refusal(cause)),
        Some(_) => CallEnd::NotStored(cause),
        None if cause.never_sent => CallEnd::NotStored(cause),
        // This leader does not know batches yet, but an earlier one did: the cluster is being updated.
        None if cause.code == Code::Unimplemented && has_stored => CallEnd::NotStored(cause),
        // The server does not know the call, or has not let it in.
        None if cause.is_callers_fault() => CallEnd::Refused(PublishError::Refused(cause)),
        None => CallEnd::Unknown(PublishError::OutcomeUnknown { cause }),
    }
}

fn refusal(cause: CallError) -> PublishError {
    let message = cause.message.clone();
    match cause.code {
        Code::NotFound => PublishError::NotFound { message },
        Code::InvalidArgument => PublishError::BadRequest { message },
        Code::PermissionDenied => PublishError::PermissionDenied { message },
        Code::FailedPrecondition => PublishError::Readonly { message },
        _ => PublishError::Refused(cause),
    }
}

/// What it means that the client knows no leader. `failures` is how many calls before this one brought nothing.
fn end_without_leader(error: &RouteError, failures: u32) -> CallEnd {
    match error {
        RouteError::Call(cause) => CallEnd::NotStored(cause.clone()),
        // A server that has just started may not know the stream yet. So ask again once.
        RouteError::UnknownStream { .. } | RouteError::UnknownPartition(_) if failures > 0 => {
            CallEnd::Refused(PublishError::NotFound { message: error.to_string() })
        }
        error => CallEnd::NotStored(CallError {
            address: "any".to_owned(),
            code: Code::Unavailable,
            message: error.to_string(),
            never_sent: true,
            not_in_group: false,
        }),
    }
}
