//! The tables of the schema, read into and written from the generated protobuf types.

use std::collections::HashMap;

use bytes::Bytes;

use super::read::{Decode, Malformed, Table};
use super::write::{Encode, EncodeList, Field};
use crate::{api, v1};

/// Lists the fields of each table in the order of the schema. A protobuf field that is missing here does not compile.
macro_rules! tables {
    ($($message:ty { $($field:ident),* })*) => {$(
        impl Encode for $message {
            fn with_fields(&self, take: &mut dyn FnMut(&[Field<'_>])) {
                take(&[$(self.$field.field()),*]);
            }
        }

        impl Decode for $message {
            fn from_table(table: &Table<'_>) -> Result<Self, Malformed> {
                let [$($field),*] = std::array::from_fn(|slot| slot);
                Ok(Self { $($field: Value::read(table, $field)?),* })
            }
        }
    )*};
}

tables! {
    api::PublishRequest {
        key, value, stream, partition, headers, ack_inbox, correlation_id, ack_policy, expected_offset, producer
    }
    api::ProducerStamp { id, epoch, sequence, after, first, transactional }
    api::Ack {
        stream, partition_subject, msg_subject, offset, ack_inbox, correlation_id, ack_policy, reception_timestamp,
        commit_timestamp, ack_error, duplicate, duplicate_id
    }
    api::PublishAsyncError { code, message, last_sequence, reason, in_doubt }
    api::PublishResponse { ack, async_error, correlation_id }
    api::Consumer { group_id, group_epoch, consumer_id }
    api::SubscribeRequest {
        stream, partition, start_position, start_offset, start_timestamp, read_isr_replica, resume, stop_position,
        stop_offset, stop_timestamp, consumer, reverse, isolation
    }
    api::Message {
        offset, key, value, timestamp, stream, partition, subject, reply_subject, headers, ack_inbox, correlation_id,
        ack_policy
    }
    v1::AppendRequest { stream, partition, ack_policy, expected_offset, batch, after, first }
    v1::AppendResponse { base_offset, append_time, copies, synced, duplicate, duplicate_id }
    v1::ReadResponse { batches, high_watermark }
}

/// The type of a field.
trait Value: Sized {
    fn field(&self) -> Field<'_>;

    fn read(table: &Table<'_>, slot: usize) -> Result<Self, Malformed>;
}

/// Says for each type how it is written, and how it is read.
macro_rules! values {
    ($($type:ty: |$value:ident| $field:expr, |$table:ident, $slot:ident| $read:expr;)*) => {$(
        impl Value for $type {
            fn field(&self) -> Field<'_> {
                let $value = self;
                $field
            }

            fn read($table: &Table<'_>, $slot: usize) -> Result<Self, Malformed> {
                $read
            }
        }
    )*};
}

values! {
    bool: |flag| Field::int((*flag).into()), |table, slot| Ok(table.scalar(slot)?.is_some_and(|[byte]| byte != 0));
    i32: |number| Field::int(*number), |table, slot| table.int(slot);
    u32: |number| Field::int(number.cast_signed()), |table, slot| table.int(slot).map(i32::cast_unsigned);
    i64: |number| Field::long(*number), |table, slot| table.long(slot);
    u64: |number| Field::long(number.cast_signed()), |table, slot| table.long(slot).map(i64::cast_unsigned);
    Option<u64>:
        |number| number.map_or(Field::Absent, Field::Wide),
        |table, slot| Ok(table.scalar(slot)?.map(u64::from_le_bytes));
    // As `ulong = null`, like every number that can be absent.
    Option<u32>:
        |number| number.map_or(Field::Absent, |number| Field::Wide(number.into())),
        |table, slot| Ok(table.scalar(slot)?.map(|it| u32::try_from(u64::from_le_bytes(it)).unwrap_or(u32::MAX)));
    String: |text| Field::bytes(text), |table, slot| table.text(slot).map(str::to_owned);
    Bytes: |bytes| Field::bytes(bytes), |table, slot| table.bytes(slot);
    HashMap<String, Bytes>:
        |headers| if headers.is_empty() { Field::Absent } else { Field::Tables(headers) },
        |table, slot| table.tables(slot, |header| Ok((header.text(0)?.to_owned(), header.bytes(1)?)));
    Vec<Bytes>:
        |batches| if batches.is_empty() { Field::Absent } else { Field::Tables(batches) },
        |table, slot| table.tables(slot, |batch| batch.bytes(0));
}

impl<T: Encode + Decode> Value for Option<T> {
    fn field(&self) -> Field<'_> {
        self.as_ref().map_or(Field::Absent, |table| Field::Table(table))
    }

    fn read(table: &Table<'_>, slot: usize) -> Result<Self, Malformed> {
        table.table(slot)?.as_ref().map(T::from_table).transpose()
    }
}

/// `[Header]`.
impl EncodeList for HashMap<String, Bytes> {
    fn for_each_table(&self, take: &mut dyn FnMut(&[Field<'_>])) {
        self.iter().for_each(|(name, value)| take(&[name.field(), value.field()]));
    }
}

/// `[Batch]`.
impl EncodeList for Vec<Bytes> {
    fn for_each_table(&self, take: &mut dyn FnMut(&[Field<'_>])) {
        self.iter().for_each(|batch| take(&[batch.field()]));
    }
}
