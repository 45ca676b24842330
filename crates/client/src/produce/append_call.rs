//! One `Append` call: batches for one partition go to its leader, and their answers come back.
//!
//! The leader answers batches in their order, and ends the call at the first one that it does not store. It stores none
//! behind that one. So the batches without an answer can be sent again in their order, if it is certain that none of
//! them is stored.

use std::time::Duration;

use bytes::Bytes;
use liftbridge_proto::{NOT_STORED, NOT_STORED_REFUSED, PARTLY_STORED, REASON, api as wire, v1};
use liftbridge_types::{Offset, PartitionId, Sequence, Stamp, Timestamp};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Status, Streaming};

use crate::cluster::{Address, BatchesClient, Router};
use crate::convert;
use crate::error::CallError;
use crate::idempotence::Objection;
use crate::produce::ack::Stored;

/// How long a server may take to end a call after it has answered all batches.
const END_TIME_MAX: Duration = Duration::from_secs(1);

/// What the end of a call says about the batches without an answer.
#[derive(Debug)]
pub(crate) enum Unanswered {
    /// They are not stored, and can be sent again.
    NotStored(CallError),
    /// They are not stored, and the first one never will be.
    Refused(CallError),
    /// This call has not stored them, because of the stamp of the first one.
    Objected(Objection),
    /// They are not stored, because some messages of the first one are duplicates.
    PartlyStored(CallError),
    /// They may be stored.
    MayBeStored(CallError),
    /// They may be stored. The first one got no answer within this time.
    Late(Duration),
}

/// The answer to a batch.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Appended {
    /// Where its first message is stored.
    pub(crate) first: Stored,
    /// Whether the partition has earlier messages with its ids. Its sequences are not stored then.
    pub(crate) is_duplicate_id: bool,
}

/// A call that its server has begun. Dropping it breaks the call off.
pub(crate) struct AppendCall {
    pub(super) address: Address,
    partition: PartitionId,
    /// What the next request says besides its batch. Only the first one names the partition.
    naming: v1::AppendRequest,
    /// The caller limits the batches that have no answer, and so this queue.
    requests: mpsc::UnboundedSender<v1::AppendRequest>,
    answers: Streaming<v1::AppendResponse>,
}

impl AppendCall {
    /// Begins a call, and waits for at most `time` until the server has begun it, too. This is the server's sign of
    /// life: if its machine were gone, batches would be lost on the way, and their outcome would stay unknown.
    pub(crate) async fn begin(
        router: &Router,
        address: &Address,
        (stream, partition): (&str, PartitionId),
        ack_policy: wire::AckPolicy,
        time: Duration,
    ) -> Result<Self, CallError> {
        let mut client: BatchesClient = router.service(address)?;
        let (requests, queue) = mpsc::unbounded_channel();
        let answers = match timeout(time, client.append(UnboundedReceiverStream::new(queue))).await {
            Ok(Ok(answers)) => answers.into_inner(),
            Ok(Err(status)) => return Err(CallError::from_status(&address.to_string(), &status)),
            Err(_) => return Err(CallError::timed_out(&address.to_string(), "no answer in time")),
        };
        let naming = v1::AppendRequest {
            stream: stream.to_owned(),
            partition: partition.to_wire(),
            ack_policy: ack_policy.into(),
            ..v1::AppendRequest::default()
        };
        Ok(Self { address: address.clone(), partition, naming, requests, answers })
    }

    /// Sends a batch. `stamp` is the stamp in its header, with the message that the batch has to follow.
    pub(super) fn send(&mut self, batch: Bytes, stamp: Option<Stamp>) {
        let after = stamp.and_then(|stamp| stamp.after).map(Sequence::get);
        let first = stamp.is_some() && after.is_none();
        // If the call is over, the next answer says why.
        let _ = self.requests.send(v1::AppendRequest { batch, after, first, ..std::mem::take(&mut self.naming) });
    }

    /// The answer to the oldest batch without one, or the end of the call. Cancel safe.
    pub(super) async fn answer(&mut self) -> Result<Appended, Unanswered> {
        let status = match self.answers.message().await {
            Ok(Some(v1::AppendResponse { base_offset, append_time, copies, synced, duplicate, duplicate_id })) => {
                let (offset, time) = (Offset::new(base_offset), Timestamp::from_nanos(append_time));
                let first = Stored { partition: self.partition, offset, time, copies, synced, duplicate };
                return Ok(Appended { first, is_duplicate_id: duplicate_id });
            }
            Ok(None) => Status::unavailable("the server has ended the call"),
            Err(status) => status,
        };
        if let Some(objection) = convert::objection(&status) {
            return Err(Unanswered::Objected(objection));
        }
        let cause = CallError::from_status(&self.address.to_string(), &status);
        let is_partly_stored = status.metadata().get(REASON).is_some_and(|reason| reason == PARTLY_STORED);
        Err(match status.metadata().get(NOT_STORED) {
            Some(_) if is_partly_stored => Unanswered::PartlyStored(cause),
            Some(how) if how == NOT_STORED_REFUSED => Unanswered::Refused(cause),
            Some(_) => Unanswered::NotStored(cause),
            None => Unanswered::MayBeStored(cause),
        })
    }

    /// Ends a call whose batches are all answered. Servers close a connection on which too many calls are broken off.
    pub(super) fn finish(self) {
        let Self { requests, mut answers, .. } = self;
        drop(requests);
        tokio::spawn(async move { drop(timeout(END_TIME_MAX, answers.message()).await) });
    }
}
