//! Converts published messages and the answers to them.

use std::collections::HashMap;

use bytes::Bytes;
use liftbridge_broker::{Acked, Duplicate, PartitionRoute, Publish, PublishToSubject};
use liftbridge_proto::api::{self, PublishRequest, PublishToSubjectRequest};
use liftbridge_proto::{COMPRESSION, v1};
use liftbridge_types::{ATOMIC_MESSAGES_MAX, AckPolicy, Compression, Header, Message, Stamp};
use tonic::metadata::MetadataMap;

use super::InvalidRequest;

/// The parts of a request that the answer repeats, so that the publisher can recognise it.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReplyTo {
    pub(crate) correlation_id: String,
    pub(crate) ack_inbox: String,
}

/// Reads a message for one partition. An invalid message gets an answer as well, so the error includes the
/// [`ReplyTo`].
pub(crate) fn publish(wire: PublishRequest) -> Result<(Publish, ReplyTo), (InvalidRequest, ReplyTo)> {
    let reply_to = ReplyTo { correlation_id: wire.correlation_id, ack_inbox: wire.ack_inbox };
    let (ack_policy, stamp) = match ack_policy(wire.ack_policy).and_then(|policy| Ok((policy, stamp(wire.producer)?))) {
        Ok(checked) => checked,
        Err(error) => return Err((error, reply_to)),
    };
    let message = message(wire.key, wire.value, wire.headers);
    let publish = Publish::new(wire.stream.into(), wire.partition, message, ack_policy);
    let is_transactional = wire.producer.is_some_and(|it| it.transactional);
    let publish = Publish { expected_offset: wire.expected_offset, stamp, is_transactional, ..publish };
    Ok((publish, reply_to))
}

/// Reads the messages of an atomic batch.
pub(crate) fn atomic_batch(wire: v1::PublishBatchRequest) -> Result<Publish, InvalidRequest> {
    let ack_policy = batch_ack_policy(wire.ack_policy)?;
    let count = wire.messages.len();
    let mut messages = wire.messages.into_iter().map(|it| message(it.key, it.value, it.headers));
    let first = messages.next().filter(|_| count <= ATOMIC_MESSAGES_MAX).ok_or(InvalidRequest::BatchCount { count })?;
    Ok(Publish {
        expected_offset: wire.expected_offset.map_or(-1, |offset| offset.try_into().unwrap_or(i64::MAX)),
        stamp: stamp(wire.producer)?,
        is_transactional: wire.producer.is_some_and(|it| it.transactional),
        rest: Some(messages.collect()),
        ..Publish::new(wire.stream.into(), wire.partition, first, ack_policy)
    })
}

/// Reads the stamp of a message.
#[inline]
pub(crate) fn stamp(wire: Option<api::ProducerStamp>) -> Result<Option<Stamp>, InvalidRequest> {
    Ok(wire.map(|it| Stamp::from_wire((it.id, it.epoch, it.sequence), it.after, it.first)).transpose()?)
}

/// The compression that a publisher chose for its messages. It applies to streams that leave the choice to
/// publishers.
pub(crate) fn wanted_compression(metadata: &MetadataMap) -> Result<Compression, InvalidRequest> {
    let Some(text) = metadata.get(COMPRESSION) else { return Ok(Compression::NONE) };
    Ok(String::from_utf8_lossy(text.as_bytes()).parse()?)
}

/// Reads a message for all partitions on a subject.
pub(crate) fn publish_to_subject(wire: PublishToSubjectRequest) -> Result<(PublishToSubject, ReplyTo), InvalidRequest> {
    let publish = PublishToSubject {
        ack_policy: ack_policy(wire.ack_policy)?,
        message: message(wire.key, wire.value, wire.headers),
        subject: wire.subject,
    };
    Ok((publish, ReplyTo { correlation_id: wire.correlation_id, ack_inbox: wire.ack_inbox }))
}

/// The ack policy with this number in the API.
pub(crate) fn ack_policy(number: i32) -> Result<AckPolicy, InvalidRequest> {
    match api::AckPolicy::try_from(number) {
        Ok(api::AckPolicy::Leader) => Ok(AckPolicy::Leader),
        Ok(api::AckPolicy::All) => Ok(AckPolicy::All),
        Ok(api::AckPolicy::None) => Ok(AckPolicy::None),
        Err(_) => Err(InvalidRequest::AckPolicy { number }),
    }
}

/// The ack policy of a batch. Each batch gets an answer, so it has to wait for something.
pub(crate) fn batch_ack_policy(number: i32) -> Result<AckPolicy, InvalidRequest> {
    ack_policy(number).map(|policy| if policy == AckPolicy::None { AckPolicy::Leader } else { policy })
}

/// The API does not distinguish a missing key from an empty one. So an empty key becomes a missing one.
fn message(key: Bytes, value: Bytes, headers: HashMap<String, Bytes>) -> Message {
    Message { key: Some(key).filter(|key| !key.is_empty()), value, headers: sorted(headers) }
}

/// Sorts headers by name, so that equal messages are stored as equal bytes.
fn sorted(headers: HashMap<String, Bytes>) -> Vec<Header> {
    let mut headers: Vec<Header> =
        headers.into_iter().map(|(name, value)| Header { name: name.into(), value }).collect();
    headers.sort_unstable_by(|a, b| a.name.cmp(&b.name));
    headers
}

/// The acknowledgement of a stored message.
pub(crate) fn ack(acked: &Acked, policy: AckPolicy, reply_to: ReplyTo) -> api::Ack {
    let route = &acked.route;
    api::Ack {
        stream: route.stream.as_str().to_owned(),
        partition_subject: route.stream_subject.as_str().to_owned(),
        msg_subject: route.partition_subject.as_str().to_owned(),
        offset: super::metadata::inclusive(acked.offset),
        ack_inbox: reply_to.ack_inbox,
        correlation_id: reply_to.correlation_id,
        ack_policy: wire_ack_policy(policy).into(),
        reception_timestamp: acked.received_at.as_nanos(),
        commit_timestamp: acked.acked_at.as_nanos(),
        ack_error: api::ack::Error::Ok.into(),
        duplicate: acked.duplicate.is_some(),
        duplicate_id: acked.duplicate.is_some_and(Duplicate::is_by_id),
    }
}

/// The refusal of a message that was published on `subject`. `route` is the partition that refused it.
pub(crate) fn nack(
    error: api::ack::Error,
    route: Option<&PartitionRoute>,
    subject: String,
    policy: AckPolicy,
    reply_to: ReplyTo,
) -> api::Ack {
    let named = |name: fn(&PartitionRoute) -> &str| route.map(name).unwrap_or_default().to_owned();
    api::Ack {
        stream: named(|route| route.stream.as_str()),
        partition_subject: named(|route| route.stream_subject.as_str()),
        msg_subject: subject,
        ack_inbox: reply_to.ack_inbox,
        correlation_id: reply_to.correlation_id,
        ack_policy: wire_ack_policy(policy).into(),
        ack_error: error.into(),
        ..api::Ack::default()
    }
}

/// The ack policy in the API's format.
pub(crate) fn wire_ack_policy(policy: AckPolicy) -> api::AckPolicy {
    match policy {
        AckPolicy::Leader => api::AckPolicy::Leader,
        AckPolicy::All => api::AckPolicy::All,
        AckPolicy::None => api::AckPolicy::None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn header(name: &'static str, value: &'static str) -> Header {
        Header { name: name.into(), value: value.into() }
    }

    #[test]
    fn headers_are_stored_by_name() {
        let headers = ["b", "a"].map(|name| (name.to_owned(), Bytes::from_static(b"x")));
        let wire = PublishRequest { headers: headers.into(), ..PublishRequest::default() };
        let (publish, _) = publish(wire).unwrap();
        assert_eq!(publish.message.headers, [header("a", "x"), header("b", "x")]);
    }

    #[test]
    fn an_empty_key_is_a_missing_key() {
        let (without, _) = publish(PublishRequest::default()).unwrap();
        assert_eq!(without.message.key, None);
        let (with, _) = publish(PublishRequest { key: "k".into(), ..PublishRequest::default() }).unwrap();
        assert_eq!(with.message.key, Some("k".into()));
    }

    #[test]
    fn an_unknown_ack_policy_is_refused_and_not_guessed() {
        let unknown = publish(PublishRequest { ack_policy: 3, ..PublishRequest::default() });
        assert_eq!(unknown.unwrap_err().0, InvalidRequest::AckPolicy { number: 3 });
        let unknown = publish_to_subject(PublishToSubjectRequest { ack_policy: -1, ..Default::default() });
        assert_eq!(unknown.unwrap_err().to_string(), "Unknown AckPolicy -1");
    }
}
