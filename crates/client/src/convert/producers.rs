//! Stamps, the answers to messages that may have one, and descriptions of producers.

use std::time::Duration;

use liftbridge_proto::api::publish_async_error::Code;
use liftbridge_proto::{FENCED, LAST_SEQUENCE, OUT_OF_SEQUENCE, REASON, UNKNOWN_PRODUCER, api as wire, v1};
use liftbridge_types::{Offset, ProducerEpoch, ProducerId, Sequence, Stamp, Timestamp};
use tonic::Status;

use crate::convert::acked;
use crate::error::{PublishError, completed, is_in_doubt, may_be_stored};
use crate::idempotence::{Objection, PartitionProducers, ProducerInfo};
use crate::publish::Ack;

/// A server's answer to one try of a message.
#[derive(Debug)]
pub(crate) enum Answer {
    Acked {
        ack: Ack,
        /// Whether the partition has an earlier message with its id. Its sequence is not stored then.
        is_duplicate_id: bool,
    },
    Objected(Objection),
    Failed(PublishError),
}

pub(crate) fn stamp(stamp: Stamp) -> wire::ProducerStamp {
    wire::ProducerStamp {
        id: stamp.producer.get(),
        epoch: stamp.epoch.get().into(),
        sequence: stamp.sequence.get(),
        after: stamp.after.map(Sequence::get),
        first: stamp.after.is_none(),
        transactional: false,
    }
}

pub(crate) fn publish_answer(ack: Option<wire::Ack>, error: Option<wire::PublishAsyncError>) -> Answer {
    let is_duplicate_id = ack.as_ref().is_some_and(|ack| ack.duplicate_id);
    let acked = |ack: Option<wire::Ack>| {
        let missing = || PublishError::Internal { message: "the server sent an answer without an ack".to_owned() };
        ack.ok_or_else(missing).and_then(acked)
    };
    let stored = |ack| acked(ack).map_or_else(Answer::Failed, |ack| Answer::Acked { ack, is_duplicate_id });
    let Some(error) = error else { return stored(ack) };
    let code = error.code();
    let message = completed(error.message, &error.reason, error.in_doubt);
    Answer::Failed(match code {
        // The client has sent the message again, and the first try had stored it.
        Code::Duplicate if !is_duplicate_id => return stored(ack),
        Code::Duplicate => acked(ack).map_or_else(|error| error, |ack| PublishError::Duplicate { offset: ack.offset }),
        Code::OutOfSequence => match error.last_sequence {
            Some(last) => return Answer::Objected(out_of_sequence(last, may_be_stored(&message))),
            None => PublishError::Internal { message },
        },
        Code::Fenced => return Answer::Objected(Objection::Fenced),
        Code::UnknownProducer => return Answer::Objected(Objection::UnknownProducer),
        Code::NotFound => PublishError::NotFound { message },
        Code::Readonly => PublishError::Readonly { message },
        Code::IncorrectOffset => PublishError::IncorrectOffset,
        Code::BadRequest | Code::TransactionOver => PublishError::BadRequest { message },
        Code::PermissionDenied => PublishError::PermissionDenied { message },
        Code::EncryptionFailed => PublishError::EncryptionFailed { message },
        Code::Internal | Code::Unknown => PublishError::Internal { message },
    })
}

/// The objection with which an `Append` call has ended, if it has ended with one.
pub(crate) fn objection(status: &Status) -> Option<Objection> {
    let trailer = |name| status.metadata().get(name)?.to_str().ok();
    match trailer(REASON)? {
        OUT_OF_SEQUENCE => Some(out_of_sequence(trailer(LAST_SEQUENCE)?.parse().ok()?, is_in_doubt(status))),
        UNKNOWN_PRODUCER => Some(Objection::UnknownProducer),
        FENCED => Some(Objection::Fenced),
        _ => None,
    }
}

fn out_of_sequence(last: u32, may_be_stored: bool) -> Objection {
    Objection::OutOfSequence { last: Sequence::wrapping(last.into()), may_be_stored }
}

pub(crate) fn partition_producers(response: v1::DescribeProducersResponse) -> PartitionProducers {
    PartitionProducers {
        producers: response.producers.into_iter().filter_map(producer_info).collect(),
        producer_count: response.producer_count,
        message_id_count: response.message_id_count,
        duplicate_window: Duration::from_millis(response.duplicate_window_ms),
        kept_window: Duration::from_millis(response.kept_window_ms),
    }
}

/// `None` if a number is outside its range.
fn producer_info(producer: v1::DescribedProducer) -> Option<ProducerInfo> {
    Some(ProducerInfo {
        id: ProducerId::new(producer.id).ok()?,
        epoch: ProducerEpoch::new(producer.epoch).ok()?,
        name: Some(producer.name).filter(|name| !name.is_empty()),
        last_sequence: Sequence::new(producer.last_sequence).ok()?,
        last_offset: Offset::new(producer.last_offset),
        last_time: Timestamp::from_nanos(producer.last_time),
        committed: producer.committed,
    })
}
