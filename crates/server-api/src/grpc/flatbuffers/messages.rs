//! Reads and writes the messages of `PublishAsync` and `Subscribe` without the generated types, which allocate memory
//! for each text. The fields are in the order of `messages.fbs`.

use liftbridge_broker::{PartitionRoute, Record};
use liftbridge_proto::flatbuffers::{Decode, Encode, EncodeList, Field, Malformed, Table};
use liftbridge_types::{Header, Message, REPLY_HEADER, SUBJECT_HEADER};

use crate::grpc::convert;
use crate::grpc::publish_async::{Answer, CorrelationId, PublishMessage, by_name};
use crate::grpc::subscribe::Delivered;

/// A `PublishRequest`.
impl Decode for PublishMessage {
    fn from_table(table: &Table<'_>) -> Result<Self, Malformed> {
        let [key, value, stream, partition, headers, ack_inbox, correlation_id, ack_policy, expected_offset, producer] =
            std::array::from_fn(|slot| slot);
        // Answers return on this call, so the ack inbox is only checked.
        table.text(ack_inbox)?;
        let header = |table: &Table<'_>| Ok(Header { name: table.text_bytes(0)?, value: table.bytes(1)? });
        let message = Message {
            key: Some(table.bytes(key)?).filter(|key| !key.is_empty()),
            value: table.bytes(value)?,
            headers: by_name(table.tables(headers, header)?),
        };
        Ok(Self {
            stream: table.text(stream)?.into(),
            partition: table.int(partition)?,
            message,
            correlation_id: CorrelationId::from(table.text(correlation_id)?.as_bytes()),
            ack_policy: table.int(ack_policy)?,
            expected_offset: table.long(expected_offset)?,
            stamp: table.table(producer)?.as_ref().map(Decode::from_table).transpose()?,
        })
    }
}

/// A `PublishResponse`.
impl Encode for Answer {
    fn with_fields(&self, take: &mut dyn FnMut(&[Field<'_>])) {
        match self {
            Self::Acked { acked, policy, correlation_id } if acked.duplicate.is_none() => {
                let ack = [
                    Field::bytes(acked.route.stream.as_str()),
                    Field::bytes(acked.route.stream_subject.as_str()),
                    Field::bytes(acked.route.partition_subject.as_str()),
                    Field::long(convert::inclusive(acked.offset)),
                    Field::Absent,
                    Field::bytes(correlation_id),
                    Field::int(convert::wire_ack_policy(*policy).into()),
                    Field::long(acked.received_at.as_nanos()),
                    Field::long(acked.acked_at.as_nanos()),
                ];
                take(&[Field::Table(&ack), Field::Absent, Field::bytes(correlation_id)]);
            }
            rare => rare.to_response().with_fields(take),
        }
    }
}

/// A `Message`.
impl Encode for Delivered {
    fn with_fields(&self, take: &mut dyn FnMut(&[Field<'_>])) {
        let Self::Record(record, envelope) = self else { return take(&[]) };
        let route = envelope.route();
        let headers = Headers::of(record, route);
        take(&[
            Field::long(convert::inclusive(record.offset)),
            Field::bytes(record.key.as_deref().unwrap_or_default()),
            Field::bytes(&record.value),
            Field::long(record.time.as_nanos()),
            Field::bytes(route.stream.as_str()),
            Field::int(route.partition.to_wire()),
            Field::bytes(&*String::from_utf8_lossy(headers.subject)),
            Field::bytes(&*String::from_utf8_lossy(headers.reply)),
            Field::Tables(&headers),
        ]);
    }
}

/// The headers that a subscriber gets: `subject`, `reply`, and the others of the record.
struct Headers<'a> {
    subject: &'a [u8],
    reply: &'a [u8],
    stored: &'a [Header],
}

impl<'a> Headers<'a> {
    fn of(record: &'a Record, route: &'a PartitionRoute) -> Self {
        let last = |name: &[u8]| record.headers.iter().rfind(|header| header.name == name);
        Self {
            subject: last(SUBJECT_HEADER).map_or(route.partition_subject.as_str().as_bytes(), |header| &header.value),
            reply: last(REPLY_HEADER).map_or(&[], |header| &header.value),
            stored: &record.headers,
        }
    }
}

impl EncodeList for Headers<'_> {
    fn for_each_table(&self, take: &mut dyn FnMut(&[Field<'_>])) {
        take(&[Field::bytes(SUBJECT_HEADER), Field::bytes(self.subject)]);
        take(&[Field::bytes(REPLY_HEADER), Field::bytes(self.reply)]);
        for header in self.stored.iter().filter(|header| header.name != SUBJECT_HEADER && header.name != REPLY_HEADER) {
            // A name that is not UTF-8 would make the whole message invalid.
            take(&[Field::bytes(&*String::from_utf8_lossy(&header.name)), Field::bytes(&header.value)]);
        }
    }
}
