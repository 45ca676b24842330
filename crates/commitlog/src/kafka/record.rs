//! The records of a Kafka batch. All numbers but the attributes are zigzag varints. The length -1 means null.
//!
//! ```text
//! length | attributes, 1 byte | time delta | offset delta | key length, key | value length, value
//! header count | for each header: name length, name | value length, value
//! ```

use bytes::Bytes;
use liftbridge_types::HEADER_COUNT_MAX;

use super::error::KafkaBatchError;
use super::head::KafkaHead;
use crate::codec::Cursor;
use crate::record::RecordFault;

/// A record whose fields are slices of its batch.
#[derive(Clone, Copy, Debug)]
pub struct KafkaRecord<'a> {
    /// Its offset minus the base offset of the batch.
    pub offset_delta: u32,
    /// Its time as consumers see it, in milliseconds since 1970.
    pub time: i64,
    /// The key.
    pub key: Option<&'a [u8]>,
    /// The value. `None` deletes the key in a compacted topic.
    pub value: Option<&'a [u8]>,
    /// The encoded key, value and headers.
    pub(super) content: &'a [u8],
    payload_bytes: usize,
    header_count: u32,
    headers: Cursor<'a>,
}

impl<'a> KafkaRecord<'a> {
    #[inline]
    fn decode(cursor: &mut Cursor<'a>, head: &KafkaHead) -> Result<Self, RecordFault> {
        let mut body = Cursor::new(nullable(cursor)?.ok_or(RecordFault::Truncated)?);
        body.take(1)?;
        let time_delta = body.varint_i64()?;
        let offset_delta = u32::try_from(body.varint_i64()?).map_err(|_| RecordFault::Varint)?;
        let content = body.rest();
        let (key, value) = (nullable(&mut body)?, nullable(&mut body)?);
        let header_count = u32::try_from(body.varint_i64()?).map_err(|_| RecordFault::Varint)?;
        if header_count as usize > HEADER_COUNT_MAX {
            return Err(RecordFault::Headers { count: header_count });
        }
        let bytes = |field: Option<&[u8]>| field.map_or(0, <[u8]>::len);
        let (headers, mut payload_bytes) = (body, bytes(key) + bytes(value));
        for _ in 0..header_count {
            payload_bytes += nullable(&mut body)?.ok_or(RecordFault::Truncated)?.len();
            payload_bytes += bytes(nullable(&mut body)?);
        }
        let time = if head.has_append_time { head.max_time } else { head.base_time.wrapping_add(time_delta) };
        match body.remaining() {
            0 => Ok(Self { offset_delta, time, key, value, content, payload_bytes, header_count, headers }),
            bytes => Err(RecordFault::LeftOver { bytes }),
        }
    }

    /// Names and values of the headers, in their order. Names may repeat.
    pub fn headers(&self) -> impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)> + use<'a> {
        let mut cursor = self.headers;
        (0..self.header_count).map_while(move |_| nullable(&mut cursor).ok().flatten().zip(nullable(&mut cursor).ok()))
    }

    /// Bytes of the key, the value and the headers.
    pub fn payload_bytes(&self) -> usize {
        self.payload_bytes
    }
}

#[inline]
fn nullable<'a>(cursor: &mut Cursor<'a>) -> Result<Option<&'a [u8]>, RecordFault> {
    match cursor.varint_i64()? {
        -1 => Ok(None),
        length => Ok(Some(cursor.take(usize::try_from(length).map_err(|_| RecordFault::Varint)?)?)),
    }
}

/// The decompressed records of a Kafka batch.
#[derive(Clone, Debug)]
pub struct KafkaRecords {
    pub(super) head: KafkaHead,
    pub(super) plain: Bytes,
}

impl KafkaRecords {
    /// Their size in bytes.
    pub fn bytes(&self) -> usize {
        self.plain.len()
    }

    /// Calls `visit` with each record and its position in the batch, in offset order.
    ///
    /// # Errors
    /// When a record is malformed or out of order, or `visit` fails. The records before it were visited.
    #[inline]
    pub fn visit<'a>(
        &'a self,
        mut visit: impl FnMut(u32, KafkaRecord<'a>) -> Result<(), KafkaBatchError>,
    ) -> Result<(), KafkaBatchError> {
        let mut cursor = Cursor::new(&self.plain);
        let mut delta_min = 0;
        for index in 0..self.head.record_count {
            let malformed = |fault| KafkaBatchError::Record { index, fault };
            let record = KafkaRecord::decode(&mut cursor, &self.head).map_err(malformed)?;
            if !(delta_min..=self.head.last_offset_delta).contains(&record.offset_delta) {
                return Err(malformed(RecordFault::OffsetDelta { delta: record.offset_delta }));
            }
            delta_min = record.offset_delta + 1;
            visit(index, record)?;
        }
        match cursor.remaining() {
            0 => Ok(()),
            bytes => {
                Err(KafkaBatchError::Record { index: self.head.record_count, fault: RecordFault::LeftOver { bytes } })
            }
        }
    }
}
