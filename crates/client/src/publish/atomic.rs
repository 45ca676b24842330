//! Atomic batches: messages that one partition stores in a row, all of them or none.

use std::sync::Arc;
use std::time::Duration;

use liftbridge_proto::v1;
use liftbridge_types::{ATOMIC_BYTES_MAX, ATOMIC_MESSAGES_MAX, AckPolicy, Offset, PartitionId, Timestamp};
use parking_lot::Mutex;
use tonic::Code;
use tracing::debug;

use crate::cluster::{ProducersClient, Router};
use crate::convert::{self, Answer};
use crate::error::{CallError, PublishError, Reason, may_be_stored};
use crate::idempotence::{Identity, Losses, Repair, Sequencer};
use crate::publish::doubt::Doubt;
use crate::publish::{Ack, Outgoing, Partitioner};
use crate::retry::RetryFor;

/// How many producer ids are kept for later batches.
const IDLE_MAX: usize = 1024;

/// The producers of atomic batches that have no batch at present. Batches are separate calls that may overtake each
/// other, so each needs a producer of its own. A new id for each batch would fill the memory of the servers.
#[derive(Debug, Default)]
pub(super) struct IdleIdentities(Mutex<Vec<Identity>>);

impl IdleIdentities {
    /// Publishes a batch as one of these producers, or as a new one.
    pub(super) async fn publish(
        &self,
        router: &Arc<Router>,
        losses: &Losses,
        stream: &str,
        messages: Vec<Outgoing>,
    ) -> Result<Vec<Ack>, PublishError> {
        let Some(first) = messages.first() else { return Ok(Vec::new()) };
        check_limits(&messages)?;
        let partition = common_partition(router, stream, &messages).await?;
        let (is_stamped, repeats, count) = (first.ack_policy == AckPolicy::All, first.repeats, messages.len());

        let identity = self.0.lock().pop();
        let identity = identity.unwrap_or_else(|| Identity::unnamed(Arc::clone(router), losses.clone()));
        let sequencer = match is_stamped {
            true => identity.sequencer(stream, partition).await.map_err(PublishError::unsent)?,
            false => None,
        };
        let outcome = send(router, partition, request(stream, partition, messages), sequencer, repeats).await;
        let mut idle = self.0.lock();
        if idle.len() < IDLE_MAX {
            idle.push(identity);
        }
        let first = outcome?;
        let of_message = |index: u32| {
            let later = |time: Timestamp| Timestamp::from_nanos(time.as_nanos().saturating_add(index.into()));
            let (offset, received_at) = (first.offset.plus(index.into()), first.received_at.map(later));
            Ack { partition, offset, received_at, committed_at: first.committed_at.max(received_at), ..first.clone() }
        };
        Ok((0..).take(count).map(of_message).collect())
    }
}

fn check_limits(messages: &[Outgoing]) -> Result<(), PublishError> {
    let (count, bytes) = (messages.len(), messages.iter().map(Outgoing::payload_bytes).sum::<usize>());
    let message = if count > ATOMIC_MESSAGES_MAX {
        format!("atomic batch has {count} messages, and the limit is {ATOMIC_MESSAGES_MAX}")
    } else if bytes > ATOMIC_BYTES_MAX {
        format!("atomic batch has {bytes} bytes, and the limit is {ATOMIC_BYTES_MAX}")
    } else if messages.iter().any(|message| message.sequence.is_some()) {
        "a message of an atomic batch cannot have a sequence".to_owned()
    } else {
        return Ok(());
    };
    Err(PublishError::BadRequest { message })
}

/// The partition of the first message, unless another message chooses a different one.
async fn common_partition(
    router: &Arc<Router>,
    stream: &str,
    messages: &[Outgoing],
) -> Result<PartitionId, PublishError> {
    let known = router.stream_of_any_broker(stream).await.map_err(PublishError::unsent)?;
    let partitioning = known.ok_or_else(|| PublishError::no_stream(stream))?.partitioning();
    let partition_of = |message: &Outgoing| message.partition_in(partitioning);
    let partition = messages.first().map(partition_of).unwrap_or_default();
    // A batch takes one turn.
    let chooses = |message: &&Outgoing| {
        message.partitioner.as_ref().is_some_and(|chosen| !matches!(chosen, Partitioner::RoundRobin(_)))
    };
    match messages.iter().filter(chooses).map(partition_of).find(|other| *other != partition) {
        None => Ok(partition),
        Some(other) => Err(PublishError::BadRequest {
            message: format!("atomic batch has messages for the partitions {partition} and {other}"),
        }),
    }
}

fn request(stream: &str, partition: PartitionId, messages: Vec<Outgoing>) -> v1::PublishBatchRequest {
    let first = messages.first();
    let batched =
        |Outgoing { key, value, headers, .. }| v1::BatchedMessage { key: key.unwrap_or_default(), value, headers };
    v1::PublishBatchRequest {
        stream: stream.to_owned(),
        partition: partition.to_wire(),
        ack_policy: convert::ack_policy(first.map(|first| first.ack_policy).unwrap_or_default()).into(),
        expected_offset: first.and_then(|first| first.expected_offset).map(Offset::get),
        producer: None,
        messages: messages.into_iter().map(batched).collect(),
    }
}

/// Sends a batch until it has an outcome. Returns the ack of its first message.
async fn send(
    router: &Arc<Router>,
    partition: PartitionId,
    mut request: v1::PublishBatchRequest,
    sequencer: Option<Sequencer>,
    repeats: bool,
) -> Result<Ack, PublishError> {
    let count = u32::try_from(request.messages.len()).expect("`check_limits` limits the messages");
    let mut tries = router.limits().tries(RetryFor::Full);
    let (mut sequence, mut doubt) = (None, None);
    loop {
        let stamped = sequencer.as_ref().map(|sequencer| {
            sequencer.rewind();
            (sequencer, sequencer.stamp(sequence, count))
        });
        sequence = stamped.map(|(_, stamp)| stamp.sequence);
        request.producer = stamped.map(|(_, stamp)| convert::stamp(stamp));
        let time = tries.time_left().min(router.limits().ack_timeout);
        let error = match (send_once(router, partition, request.clone(), time).await, stamped) {
            (Answer::Acked { ack, is_duplicate_id }, _) => {
                stamped.inspect(|(sequencer, stamp)| sequencer.settle(stamp.sequence, count, !is_duplicate_id));
                return Ok(ack);
            }
            // The partition looks at the stamp before the ids. So no earlier try has stored the batch.
            (Answer::Failed(error @ PublishError::Duplicate { .. }), Some(_)) => return Err(error),
            (Answer::Failed(error), _) => error,
            (Answer::Objected(objection), Some((sequencer, stamp))) => match sequencer.on_objection(stamp, objection) {
                Repair::SendAgainUnlessInDoubt if doubt.is_some() => {
                    return Err(PublishError::behind_refused().or_doubt(doubt));
                }
                Repair::SendAgain | Repair::SendAgainUnlessInDoubt => PublishError::behind_refused(),
                Repair::Passed { last } => return Err(PublishError::OutOfSequence { last }),
                Repair::Fail(error) => return Err(error.or_doubt(doubt)),
            },
            (Answer::Objected(objection), None) => objection.without_stamp(),
        };
        let repeat = error.is_passing() || (error.outcome_unknown() && (repeats || stamped.is_some()));
        if !repeat || !tries.go_on() {
            return Err(error.or_doubt(doubt));
        }
        debug!(stream = request.stream, %error, try_number = tries.number(), "publishing an atomic batch again");
        if error.outcome_unknown() {
            doubt = Some(error);
        }
        tries.pause().await;
    }
}

async fn send_once(
    router: &Arc<Router>,
    partition: PartitionId,
    request: v1::PublishBatchRequest,
    time: Duration,
) -> Answer {
    let address = match router.publish_address(&request.stream, partition).await {
        Ok(address) => address,
        Err(cause) => return Answer::Failed(PublishError::unsent(cause)),
    };
    // Whether the broker itself has refused the batch. Otherwise the connection broke, or no answer came.
    let is_refused = &Mutex::new(false);
    let call = |mut client: ProducersClient, request| async move {
        client.publish_batch(request).await.map_err(|status| {
            let doubt = Doubt::new(true);
            let status = doubt.after_status(status);
            *is_refused.lock() = !doubt.arose();
            status
        })
    };
    let cause = match router.call_within(time, &address, request, call).await {
        Ok(response) => return convert::publish_answer(response.ack, response.error),
        Err(cause) => cause,
    };
    let error = match cause.code {
        _ if cause.never_sent => PublishError::unsent(cause),
        _ if may_be_stored(&cause.message) => PublishError::OutcomeUnknown { cause },
        Code::DeadlineExceeded | Code::Cancelled => PublishError::AckTimeout { after: time },
        _ if *is_refused.lock() => refusal(cause),
        _ => PublishError::OutcomeUnknown { cause },
    };
    if error.retryable() {
        router.turn_away_from(&address);
    }
    Answer::Failed(error)
}

/// The error for a status with which a broker says that it has not stored the batch.
fn refusal(cause: CallError) -> PublishError {
    let message = cause.message.clone();
    let internal = PublishError::Internal { message: message.clone() };
    match cause.code {
        _ if internal.is_of_another_leader() => internal,
        _ if cause.reason() == Some(Reason::WrongOffset) => PublishError::IncorrectOffset,
        Code::NotFound => PublishError::NotFound { message },
        Code::InvalidArgument => PublishError::BadRequest { message },
        Code::PermissionDenied => PublishError::PermissionDenied { message },
        Code::FailedPrecondition => PublishError::Readonly { message },
        Code::Internal => internal,
        _ => PublishError::unsent(cause),
    }
}
