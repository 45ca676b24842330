//! Writes a `Message` for a subscriber as bytes. The generated code reads the result as the same message.
//!
//! Every message has the headers `subject` and `reply`. A record stores `subject` only if it differs from the
//! partition's own subject, and `reply` only if it is not empty. So most messages of a subscription end with the same
//! bytes, which are prepared once.

use std::borrow::Cow;
use std::sync::Arc;

use bytes::{BufMut, Bytes};
use liftbridge_broker::{PartitionRoute, Record};
use liftbridge_types::{REPLY_HEADER, SUBJECT_HEADER};

use crate::grpc::convert;
use crate::grpc::wire_fields::{DELIMITED, Field, put_tagged};

const OFFSET: u8 = 1 << 3;
const KEY: u8 = 2 << 3 | DELIMITED;
const VALUE: u8 = 3 << 3 | DELIMITED;
const TIMESTAMP: u8 = 4 << 3;
const STREAM: u8 = 5 << 3 | DELIMITED;
const PARTITION: u8 = 6 << 3;
const SUBJECT: u8 = 7 << 3 | DELIMITED;
const REPLY_SUBJECT: u8 = 8 << 3 | DELIMITED;
const HEADERS: u8 = 9 << 3 | DELIMITED;
/// The fields of an entry of `HEADERS`.
const HEADER_NAME: u8 = 1 << 3 | DELIMITED;
const HEADER_VALUE: u8 = 2 << 3 | DELIMITED;

/// What a subscriber gets.
#[derive(Debug)]
pub(crate) enum Delivered {
    /// The empty message that tells the client that the subscription has started.
    Greeting,
    /// A stored record, and what it shares with the others.
    Record(Record, Arc<Envelope>),
}

impl Delivered {
    /// Writes the message.
    pub(crate) fn encode(&self, into: &mut impl BufMut) {
        if let Self::Record(record, envelope) = self {
            envelope.encode(record, into);
        }
    }
}

/// The parts that all messages of one subscription share.
#[derive(Debug)]
pub(crate) struct Envelope {
    route: Arc<PartitionRoute>,
    /// The last fields of a message without headers of its own.
    rest: Bytes,
}

impl Envelope {
    /// The shared parts of messages from this partition.
    pub(crate) fn new(route: &Arc<PartitionRoute>) -> Self {
        let mut rest = Vec::new();
        put_rest(route, &[], &mut rest);
        Self { route: Arc::clone(route), rest: rest.into() }
    }

    /// The partition that the messages come from.
    pub(crate) fn route(&self) -> &PartitionRoute {
        &self.route
    }

    fn encode(&self, record: &Record, into: &mut impl BufMut) {
        Field::Number(convert::inclusive(record.offset)).put(OFFSET, into);
        Field::Text(record.key.as_deref().unwrap_or_default()).put(KEY, into);
        Field::Text(&record.value).put(VALUE, into);
        Field::Number(record.time.as_nanos()).put(TIMESTAMP, into);
        if record.headers.is_empty() {
            return into.put_slice(&self.rest);
        }
        // Names were UTF-8 when they arrived. Damaged bytes on disk must not end a subscription, so they are replaced.
        let headers = record.headers.iter().map(|header| (text(&header.name), &header.value[..]));
        put_rest(&self.route, &headers.collect::<Vec<_>>(), into);
    }
}

fn text(bytes: &[u8]) -> Cow<'_, [u8]> {
    match String::from_utf8_lossy(bytes) {
        Cow::Borrowed(_) => Cow::Borrowed(bytes),
        Cow::Owned(text) => Cow::Owned(text.into_bytes()),
    }
}

/// Writes the fields from `stream` on.
fn put_rest(route: &PartitionRoute, headers: &[(Cow<'_, [u8]>, &[u8])], into: &mut impl BufMut) {
    // If there are several headers of one name, readers go by the last one.
    let stored = |name: &[u8]| headers.iter().rev().find(|(other, _)| **other == *name).map(|(_, value)| *value);
    let subject = stored(SUBJECT_HEADER);
    let reply = stored(REPLY_HEADER);
    let own_subject = route.partition_subject.as_str().as_bytes();
    Field::Text(route.stream.as_str().as_bytes()).put(STREAM, into);
    Field::Number(route.partition.to_wire().into()).put(PARTITION, into);
    Field::Text(&text(subject.unwrap_or(own_subject))).put(SUBJECT, into);
    Field::Text(&text(reply.unwrap_or_default())).put(REPLY_SUBJECT, into);
    if subject.is_none() {
        put_header(SUBJECT_HEADER, own_subject, into);
    }
    if reply.is_none() {
        put_header(REPLY_HEADER, &[], into);
    }
    headers.iter().for_each(|(name, value)| put_header(name, value, into));
}

fn put_header(name: &[u8], value: &[u8], into: &mut impl BufMut) {
    let (name, value) = (Field::Text(name), Field::Text(value));
    put_tagged(HEADERS, (name.bytes() + value.bytes()) as u64, into);
    name.put(HEADER_NAME, into);
    value.put(HEADER_VALUE, into);
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use liftbridge_proto::api;
    use liftbridge_types::{Header, Offset, PartitionId, StreamName, Subject, Timestamp};
    use proptest::prelude::*;
    use prost::Message as _;

    use super::*;

    /// What the generated code would write for a record.
    fn expected(route: &PartitionRoute, record: &Record) -> api::Message {
        let lossy = |bytes: &Bytes| String::from_utf8_lossy(bytes).into_owned();
        let mut headers = HashMap::new();
        headers.insert("subject".to_owned(), Bytes::from(route.partition_subject.as_str().to_owned()));
        headers.insert("reply".to_owned(), Bytes::new());
        for header in &record.headers {
            headers.insert(lossy(&header.name), header.value.clone());
        }
        api::Message {
            offset: convert::inclusive(record.offset),
            key: record.key.clone().unwrap_or_default(),
            value: record.value.clone(),
            timestamp: record.time.as_nanos(),
            stream: route.stream.as_str().to_owned(),
            partition: route.partition.to_wire(),
            subject: lossy(&headers["subject"]),
            reply_subject: lossy(&headers["reply"]),
            headers,
            ..api::Message::default()
        }
    }

    proptest! {
        #[test]
        fn a_message_is_what_the_generated_code_would_read(
            offset in 0..i64::MAX.cast_unsigned(), time: i64, partition in 0..9_u32, key: Option<Vec<u8>>, value: Vec<u8>,
            headers in prop::collection::vec(
                (prop_oneof![Just(b"subject".to_vec()), Just(b"reply".to_vec()), any::<Vec<u8>>()], any::<Vec<u8>>()), 0..5,
            ),
        ) {
            let subject = Subject::new("foo").unwrap();
            let partition = PartitionId::new(partition).unwrap();
            let partition_subject = subject.of_partition(partition);
            let stream = StreamName::new("orders").unwrap();
            let route = Arc::new(PartitionRoute { stream, partition, stream_subject: subject, partition_subject });
            let headers = headers.into_iter().map(|(name, value)| Header { name: name.into(), value: value.into() });
            let record = Record {
                offset: Offset::new(offset),
                time: Timestamp::from_nanos(time),
                key: key.map(Bytes::from),
                value: value.into(),
                headers: headers.collect(),
            };
            let expected = expected(&route, &record);
            let mut bytes = Vec::new();
            Delivered::Record(record, Arc::new(Envelope::new(&route))).encode(&mut bytes);
            prop_assert_eq!(api::Message::decode(&bytes[..]).unwrap(), expected);
        }
    }

    #[test]
    fn the_greeting_is_an_empty_message() {
        let mut bytes = Vec::new();
        Delivered::Greeting.encode(&mut bytes);
        assert_eq!(bytes, b"");
    }
}
