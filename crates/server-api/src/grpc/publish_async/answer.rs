//! Writes a `PublishResponse` as bytes. The generated code reads the result as the same answer.

use bytes::BufMut;
use liftbridge_broker::Acked;
use liftbridge_proto::api;
use liftbridge_types::AckPolicy;
use prost::Message as _;

use super::message::CorrelationId;
use crate::grpc::convert::ReplyTo;
use crate::grpc::wire_fields::{DELIMITED, Field, put_tagged};
use crate::grpc::{convert, status};

/// The answer to one message.
#[derive(Debug)]
pub(crate) enum Answer {
    /// The message was stored as its ack policy demands.
    Acked {
        /// Where it was stored.
        acked: Acked,
        /// Its ack policy.
        policy: AckPolicy,
        /// The id by which the publisher recognises the answer.
        correlation_id: CorrelationId,
    },
    /// The message was not stored.
    Refused {
        /// The reason.
        error: api::PublishAsyncError,
        /// The id by which the publisher recognises the answer.
        correlation_id: CorrelationId,
    },
}

const RESPONSE_ACK: u8 = 1 << 3 | DELIMITED;
const RESPONSE_CORRELATION_ID: u8 = 3 << 3 | DELIMITED;
const ACK_STREAM: u8 = 1 << 3 | DELIMITED;
const ACK_PARTITION_SUBJECT: u8 = 2 << 3 | DELIMITED;
const ACK_MSG_SUBJECT: u8 = 3 << 3 | DELIMITED;
const ACK_OFFSET: u8 = 4 << 3;
const ACK_CORRELATION_ID: u8 = 6 << 3 | DELIMITED;
const ACK_ACK_POLICY: u8 = 7 << 3;
const ACK_RECEPTION_TIMESTAMP: u8 = 8 << 3;
const ACK_COMMIT_TIMESTAMP: u8 = 9 << 3;

impl Answer {
    /// Writes the answer.
    pub(super) fn encode(&self, into: &mut impl BufMut) {
        match self {
            Self::Acked { acked, policy, correlation_id } if acked.duplicate.is_none() => {
                encode_acked(acked, *policy, correlation_id, into);
            }
            rare => rare.to_response().encode(into).expect("the buffer grows as needed"),
        }
    }

    /// The answer as the generated type. This is slower, and good enough for refusals and duplicates.
    pub(crate) fn to_response(&self) -> api::PublishResponse {
        let (Self::Acked { correlation_id, .. } | Self::Refused { correlation_id, .. }) = self;
        let correlation_id = String::from_utf8_lossy(correlation_id).into_owned();
        let (ack, async_error) = match self {
            Self::Acked { acked, policy, .. } => {
                let reply_to = ReplyTo { correlation_id: correlation_id.clone(), ack_inbox: String::new() };
                (convert::ack(acked, *policy, reply_to), status::duplicate(acked))
            }
            // Include an empty ack, because older clients read nothing else.
            Self::Refused { error, .. } => (api::Ack::default(), Some(error.clone())),
        };
        api::PublishResponse { ack: Some(ack), async_error, correlation_id }
    }
}

fn encode_acked(acked: &Acked, policy: AckPolicy, correlation_id: &[u8], into: &mut impl BufMut) {
    let route = &acked.route;
    let fields = [
        (ACK_STREAM, Field::Text(route.stream.as_str().as_bytes())),
        (ACK_PARTITION_SUBJECT, Field::Text(route.stream_subject.as_str().as_bytes())),
        (ACK_MSG_SUBJECT, Field::Text(route.partition_subject.as_str().as_bytes())),
        (ACK_OFFSET, Field::Number(convert::inclusive(acked.offset))),
        (ACK_CORRELATION_ID, Field::Text(correlation_id)),
        (ACK_ACK_POLICY, Field::Number(i32::from(convert::wire_ack_policy(policy)).into())),
        (ACK_RECEPTION_TIMESTAMP, Field::Number(acked.received_at.as_nanos())),
        (ACK_COMMIT_TIMESTAMP, Field::Number(acked.acked_at.as_nanos())),
    ];
    put_tagged(RESPONSE_ACK, fields.iter().map(|(_, field)| field.bytes()).sum::<usize>() as u64, into);
    fields.iter().for_each(|(tag, field)| field.put(*tag, into));
    Field::Text(correlation_id).put(RESPONSE_CORRELATION_ID, into);
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use liftbridge_broker::PartitionRoute;
    use liftbridge_types::{Offset, PartitionId, StreamName, Subject, Timestamp};
    use proptest::prelude::*;

    use super::*;

    fn encoded(answer: &Answer) -> api::PublishResponse {
        let mut bytes = Vec::new();
        answer.encode(&mut bytes);
        api::PublishResponse::decode(&bytes[..]).unwrap()
    }

    proptest! {
        #[test]
        fn an_acknowledgement_is_what_the_generated_code_would_write(
            offset in 0..i64::MAX.cast_unsigned(), received: i64, acked: i64, id in ".{0,60}", policy in 0..3,
        ) {
            let policy = [AckPolicy::Leader, AckPolicy::All, AckPolicy::None][policy as usize];
            let route = Arc::new(PartitionRoute {
                stream: StreamName::new("foo-stream").unwrap(),
                partition: PartitionId::from_wire(3).unwrap(),
                stream_subject: Subject::new("foo").unwrap(),
                partition_subject: Subject::new("foo.3").unwrap(),
            });
            let (received_at, acked_at) = (Timestamp::from_nanos(received), Timestamp::from_nanos(acked));
            let (offset, copies) = (Offset::new(offset), Default::default());
            let acked = Acked { route, offset, received_at, acked_at, copies, duplicate: None };
            let ack = api::Ack { correlation_id: id.clone(), ..convert::ack(&acked, policy, Default::default()) };
            let ack = Some(ack);
            let expected = api::PublishResponse { ack, async_error: None, correlation_id: id.clone() };
            let answer = Answer::Acked { acked, policy, correlation_id: CorrelationId::from(id.as_bytes()) };
            let mut bytes = Vec::new();
            answer.encode(&mut bytes);
            prop_assert_eq!(bytes, expected.encode_to_vec());
        }
    }

    #[test]
    fn a_refusal_has_an_empty_ack_for_older_clients() {
        let error = api::PublishAsyncError { code: 2, message: "no such partition".to_owned(), ..Default::default() };
        let refused = Answer::Refused { error: error.clone(), correlation_id: CorrelationId::from(b"7") };
        let expected = api::PublishResponse {
            ack: Some(api::Ack::default()),
            async_error: Some(error),
            correlation_id: "7".to_owned(),
        };
        assert_eq!(encoded(&refused), expected);
    }
}
