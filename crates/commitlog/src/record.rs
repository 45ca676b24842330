//! One record inside a batch: its fields, its encoding and its decoder.
//!
//! ```text
//! body length      varint u32            bytes of everything below
//! offset delta     varint u32            offset - the batch's base offset
//! time delta       zigzag varint i64     time - the batch's append time, in nanoseconds
//! key length + 1   varint u32            0 = no key, which is not an empty key
//! key              bytes
//! value length     varint u32
//! value            bytes
//! header count     varint u32
//!   name length    varint u32            \
//!   name           bytes                  | once for each header,
//!   value length   varint u32             | in the publisher's order
//!   value          bytes                 /
//! ```
//! The varint rule is in the codec module: minimal, at most five bytes for a `u32`.

use std::time::Duration;

use bytes::Bytes;
use liftbridge_types::{
    DELAY_HEADER, Header, ORIGIN_HEADER, Offset, TIME_TO_LIVE_HEADER, Timestamp, due_time, time_to_live,
};
use thiserror::Error;

use crate::codec::{CodecError, Cursor, put_varint, put_varints, varint_bytes, zigzag};

/// The maximum number of headers of a record. The limit protects memory: an encoded header can take two bytes, but a
/// decoded one takes far more.
pub const RECORD_HEADERS_MAX: usize = 4_096;

/// The smallest size of a record in bytes: body length, both deltas, no key, an empty value, no headers.
pub(crate) const RECORD_BYTES_MIN: usize = 6;

/// The most bytes that a record can grow by when it moves to another place in a batch. Its two deltas and its body
/// length may need longer varints.
pub(crate) const MOVED_BYTES_MAX: usize = 12;

/// The time to live in the remains of an expired record: one second. No valid value is shorter as text, so the
/// remains are never larger than the record.
const REMAINS_TIME_TO_LIVE: &[u8] = b"1";

/// Compaction reduces an expired record to its remains only when the record is at least this old. The remains have
/// then expired, too, so readers never see them.
const REMAINS_AGE_MIN: Duration = Duration::from_secs(1);

/// One stored message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// The offset of the record in the log.
    pub offset: Offset,
    /// The time when the log stored the record. It is normally later than the time of every record before it. It can
    /// be earlier only if a clock had been ahead.
    pub time: Timestamp,
    /// The key. A missing key differs from an empty one.
    pub key: Option<Bytes>,
    /// The value.
    pub value: Bytes,
    /// The headers, in stored order.
    pub headers: Vec<Header>,
}

impl Record {
    /// Whether the time to live that the publisher set has passed.
    pub fn is_expired(&self, now: Timestamp) -> bool {
        self.time_left(now).is_some_and(|left| left.is_zero())
    }

    /// Whether the record deletes the value of its key. The remains that compaction leaves of an expired record do
    /// this, too.
    pub fn is_tombstone(&self) -> bool {
        self.key.is_some() && self.value.is_empty()
    }

    /// The record as it should be copied to another log: its delay and its time to live are reduced to what is left of
    /// them. `None` when the record has expired, unless it is a tombstone. A tombstone keeps at least one second,
    /// because the value that it deletes may be copied as well.
    pub fn to_store_anew(mut self, now: Timestamp) -> Option<Self> {
        if let Some(left) = self.delay_left(now)
            && let Some(header) = self.headers.iter_mut().find(|header| header.name == DELAY_HEADER)
        {
            header.value = left;
        }
        let Some(left) = self.time_left(now) else { return Some(self) };
        let left = if self.is_tombstone() { left.max(REMAINS_AGE_MIN) } else { left };
        // If the record has this header more than once, the first one counts.
        if let Some(header) = self.headers.iter_mut().find(|header| header.name == TIME_TO_LIVE_HEADER) {
            header.value = format!("{}ns", left.as_nanos()).into();
        }
        (!left.is_zero()).then_some(self)
    }

    /// The value of [`DELAY_HEADER`] with which a copy that is stored `now` is due at the same time. `None` if the
    /// record has no valid delay.
    pub(crate) fn delay_left(&self, now: Timestamp) -> Option<Bytes> {
        let header = |name: &[u8]| self.headers.iter().find(|it| it.name == name).map(|it| &it.value[..]);
        header(DELAY_HEADER.as_bytes())?;
        let due = due_time(header, self.time).ok()??;
        // The clock of the copy may be behind, and a longer delay could pass the limit for delays.
        Some(format!("{}ns", due.since(now.max(self.time)).as_nanos()).into())
    }

    fn time_left(&self, now: Timestamp) -> Option<Duration> {
        time_left(self.headers.iter().map(|header| (&header.name[..], &header.value[..])), self.time, now)
    }

    /// Whether this is the remains of an expired record: compaction removed everything but its key.
    pub fn is_remains(&self) -> bool {
        is_remains(&self.value, self.headers.iter().map(|header| (&header.name[..], &header.value[..])))
    }
}

fn is_remains<'a>(value: &[u8], headers: impl Iterator<Item = (&'a [u8], &'a [u8])>) -> bool {
    let headers = headers.filter(|(name, _)| *name != ORIGIN_HEADER.as_bytes());
    value.is_empty() && headers.eq([(TIME_TO_LIVE_HEADER.as_bytes(), REMAINS_TIME_TO_LIVE)])
}

/// How much of its time to live a record stored at `time` has left. `None` if the headers have no valid time to live;
/// such a record does not expire.
fn time_left<'a>(
    headers: impl Iterator<Item = (&'a [u8], &'a [u8])>,
    time: Timestamp,
    now: Timestamp,
) -> Option<Duration> {
    time_to_live(headers).ok().flatten().map(|time_to_live| time_to_live.saturating_sub(now.since(time)))
}

/// A record does not fit into a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum RecordTooLarge {
    /// Too many bytes.
    #[error("record of {bytes} bytes exceeds the {limit} bytes left in its batch")]
    Bytes {
        /// The encoded size of the record.
        bytes: usize,
        /// The bytes left in the batch.
        limit: usize,
    },
    /// Too many headers.
    #[error("record with {count} headers exceeds the limit of {RECORD_HEADERS_MAX}")]
    Headers {
        /// The number of headers.
        count: usize,
    },
}

/// Why the bytes of a record are invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum RecordFault {
    /// A length reaches beyond the end of the record or the batch.
    #[error("it ends too early")]
    Truncated,
    /// A varint is longer than necessary or too long for its type.
    #[error("a varint is malformed")]
    Varint,
    /// The record has bytes after its last field.
    #[error("{bytes} bytes are left over")]
    LeftOver {
        /// The number of these bytes.
        bytes: usize,
    },
    /// The record has more headers than [`RECORD_HEADERS_MAX`].
    #[error("{count} headers exceed the limit of {RECORD_HEADERS_MAX}")]
    Headers {
        /// The number of headers that the record claims to have.
        count: u32,
    },
    /// The offset is not between the offset of the previous record and the end of the batch.
    #[error("offset delta {delta} is out of order")]
    OffsetDelta {
        /// The delta.
        delta: u32,
    },
    /// The time is not between the time of the previous record and the end of the batch.
    #[error("time delta {delta} is out of order")]
    TimeDelta {
        /// The delta.
        delta: i64,
    },
}

impl From<CodecError> for RecordFault {
    fn from(error: CodecError) -> Self {
        match error {
            CodecError::End => Self::Truncated,
            CodecError::Varint => Self::Varint,
        }
    }
}

/// The fields of a record as slices of the batch.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RecordParts<'a> {
    pub(crate) offset_delta: u32,
    pub(crate) time_delta: i64,
    /// The encoded bytes after the two deltas.
    content: &'a [u8],
    pub(crate) key: Option<&'a [u8]>,
    pub(crate) value: &'a [u8],
    header_count: u32,
    headers: Cursor<'a>,
}

impl<'a> RecordParts<'a> {
    /// Decodes the next record from `cursor`. Checks every length in it, also those of the headers.
    #[inline]
    pub(crate) fn decode(cursor: &mut Cursor<'a>) -> Result<Self, RecordFault> {
        let mut body = Cursor::new(cursor.prefixed()?);
        let offset_delta = body.varint_u32()?;
        let time_delta = body.varint_i64()?;
        let content = body.rest();
        let key = match body.varint_u32()?.checked_sub(1) {
            Some(count) => Some(body.take(usize::try_from(count).map_err(|_| RecordFault::Truncated)?)?),
            None => None,
        };
        let value = body.prefixed()?;
        let header_count = body.varint_u32()?;
        if usize::try_from(header_count).is_ok_and(|count| count > RECORD_HEADERS_MAX) {
            return Err(RecordFault::Headers { count: header_count });
        }
        let headers = body;
        for _ in 0..header_count {
            body.prefixed()?;
            body.prefixed()?;
        }
        match body.remaining() {
            0 => Ok(Self { offset_delta, time_delta, content, key, value, header_count, headers }),
            bytes => Err(RecordFault::LeftOver { bytes }),
        }
    }

    /// Appends the record to `target`, for a batch that starts `later` offsets and `later` nanoseconds after the
    /// current one.
    pub(crate) fn encode_into(&self, target: &mut Vec<u8>, later: u32) -> Result<(), RecordFault> {
        let offset_delta = self.offset_delta.checked_sub(later);
        let offset_delta = offset_delta.ok_or(RecordFault::OffsetDelta { delta: self.offset_delta })?;
        let time_delta = self.time_delta.checked_sub(i64::from(later)).filter(|delta| *delta >= 0);
        let time_delta = zigzag(time_delta.ok_or(RecordFault::TimeDelta { delta: self.time_delta })?);
        put_moved(target, u64::from(offset_delta), time_delta, self.content);
        Ok(())
    }

    /// Builds the record. It shares the memory of `batch`, so the fields must be slices of `batch`.
    #[inline]
    pub(crate) fn to_record(self, batch: &Bytes, offset: Offset, time: Timestamp) -> Record {
        let key = self.key.map(|key| batch.slice_ref(key));
        let headers = self.headers().map(|(name, value)| (batch.slice_ref(name), batch.slice_ref(value)));
        let headers = headers.map(|(name, value)| Header { name, value }).collect();
        Record { offset, time, key, value: batch.slice_ref(self.value), headers }
    }

    /// Appends the remains of an expired record: its key at its offset, marked as expired.
    pub(crate) fn encode_remains_into(self, target: &mut Vec<u8>) {
        let mut headers = vec![Header { name: TIME_TO_LIVE_HEADER.into(), value: REMAINS_TIME_TO_LIVE.into() }];
        // The origin decides conflicts with records that are merged later.
        let origin = self.headers().find(|(name, _)| *name == ORIGIN_HEADER.as_bytes());
        headers.extend(origin.map(|(_, it)| Header { name: ORIGIN_HEADER.into(), value: Bytes::copy_from_slice(it) }));
        encode_record(target, usize::MAX, self.offset_delta, self.time_delta, self.key, b"", &headers)
            .expect("it has two headers at most, and may be as long as it is");
    }

    /// See [`Record::is_remains`].
    pub(crate) fn is_remains(self) -> bool {
        is_remains(self.value, self.headers())
    }

    /// Whether the record has expired and its remains would have expired as well. `append_time` is that of the batch.
    pub(crate) fn has_expired(self, append_time: Timestamp, now: Timestamp) -> bool {
        let time = Timestamp::from_nanos(append_time.as_nanos().saturating_add(self.time_delta));
        now.since(time) >= REMAINS_AGE_MIN && time_left(self.headers(), time, now).is_some_and(|left| left.is_zero())
    }

    /// Bytes of the key, the value and the headers, as size limits count them.
    pub(crate) fn payload_bytes(self) -> usize {
        let headers: usize = self.headers().map(|(name, value)| name.len() + value.len()).sum();
        self.key.map_or(0, <[u8]>::len) + self.value.len() + headers
    }

    /// Whether there are headers.
    pub(crate) fn has_headers(self) -> bool {
        self.header_count > 0
    }

    /// Names and values of the headers. `decode` has checked their lengths, so none is missing.
    pub(crate) fn headers(self) -> impl Iterator<Item = (&'a [u8], &'a [u8])> + Clone {
        let mut cursor = self.headers;
        (0..self.header_count).map_while(move |_| cursor.prefixed().ok().zip(cursor.prefixed().ok()))
    }
}

/// Takes a record made by [`encode_record`] from `cursor` and appends it to `target` with new deltas: its offset and
/// its time are `delta` after those of the batch. The other fields are copied without checks.
#[inline]
pub(crate) fn move_record(cursor: &mut Cursor<'_>, target: &mut Vec<u8>, delta: u32) -> Result<(), RecordFault> {
    let mut body = Cursor::new(cursor.prefixed()?);
    body.varint_u32()?;
    body.varint_i64()?;
    put_moved(target, u64::from(delta), zigzag(i64::from(delta)), body.rest());
    Ok(())
}

/// Appends a record whose bytes after the deltas are already encoded.
#[inline]
fn put_moved(target: &mut Vec<u8>, offset_delta: u64, zigzag_time_delta: u64, content: &[u8]) {
    let body_bytes = varint_bytes(offset_delta) + varint_bytes(zigzag_time_delta) + content.len();
    put_varints(target, [body_bytes as u64, offset_delta, zigzag_time_delta]);
    target.extend_from_slice(content);
}

/// Appends one record to `target`. Fails if it has too many headers or more than `bytes_max` bytes.
#[inline]
pub(crate) fn encode_record(
    target: &mut Vec<u8>,
    bytes_max: usize,
    offset_delta: u32,
    time_delta: i64,
    key: Option<&[u8]>,
    value: &[u8],
    headers: &[Header],
) -> Result<(), RecordTooLarge> {
    if headers.len() > RECORD_HEADERS_MAX {
        return Err(RecordTooLarge::Headers { count: headers.len() });
    }
    let body_bytes = body_bytes(offset_delta, time_delta, key, value, headers);
    let bytes = varint_bytes(body_bytes as u64) + body_bytes;
    if bytes > bytes_max {
        return Err(RecordTooLarge::Bytes { bytes, limit: bytes_max });
    }
    target.reserve(bytes);
    let front = [body_bytes as u64, u64::from(offset_delta), zigzag(time_delta)];
    put_front(target, front, key, value.len() as u64);
    target.extend_from_slice(value);
    put_varint(target, headers.len() as u64);
    for header in headers {
        put_prefixed(target, &header.name);
        put_prefixed(target, &header.value);
    }
    Ok(())
}

/// Appends everything before the value.
#[inline]
fn put_front(target: &mut Vec<u8>, [body, offset, time]: [u64; 3], key: Option<&[u8]>, value_bytes: u64) {
    match key {
        None => put_varints(target, [body, offset, time, 0, value_bytes]),
        Some(key) => {
            put_varints(target, [body, offset, time, key.len() as u64 + 1]);
            target.extend_from_slice(key);
            put_varint(target, value_bytes);
        }
    }
}

#[inline]
fn body_bytes(offset_delta: u32, time_delta: i64, key: Option<&[u8]>, value: &[u8], headers: &[Header]) -> usize {
    let key_bytes = key.map_or(1, |key| varint_bytes(key.len() as u64 + 1) + key.len());
    let headers_bytes: usize = headers.iter().map(|h| prefixed_bytes(&h.name) + prefixed_bytes(&h.value)).sum();
    varint_bytes(u64::from(offset_delta))
        + varint_bytes(zigzag(time_delta))
        + key_bytes
        + prefixed_bytes(value)
        + varint_bytes(headers.len() as u64)
        + headers_bytes
}

fn prefixed_bytes(bytes: &[u8]) -> usize {
    varint_bytes(bytes.len() as u64) + bytes.len()
}

#[inline]
fn put_prefixed(target: &mut Vec<u8>, bytes: &[u8]) {
    put_varint(target, bytes.len() as u64);
    target.extend_from_slice(bytes);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_that_is_stored_anew_lives_no_longer_than_it_would_have() {
        let seconds = |seconds: i64| Timestamp::from_nanos(seconds * 1_000_000_000);
        let header = |name: &'static str, value: &'static str| Header { name: name.into(), value: value.into() };
        let record = |time_to_live| Record {
            offset: Offset::ZERO,
            time: seconds(100),
            key: None,
            value: "token".into(),
            headers: vec![header("unit", "F"), header(TIME_TO_LIVE_HEADER, time_to_live)],
        };
        assert_eq!(record("30").to_store_anew(seconds(129)), Some(record("1000000000ns")));
        assert_eq!(record("30").to_store_anew(seconds(130)), None);
        assert_eq!(record("never").to_store_anew(seconds(999)), Some(record("never")));
    }

    #[test]
    fn a_copy_is_due_at_the_time_of_its_original() {
        let seconds = |count: i64| Timestamp::from_nanos(count * 1_000_000_000);
        let header = Header { name: DELAY_HEADER.into(), value: "30d".into() };
        let record =
            Record { offset: Offset::ZERO, time: seconds(100), key: None, value: "job".into(), headers: vec![header] };
        let due = 100 + 30 * 86_400;
        for (now, expected) in [(100, due), (5000, due), (due + 7, due + 7), (90, due - 10)] {
            let copy = record.clone().to_store_anew(seconds(now)).unwrap();
            let delay = |name: &[u8]| (copy.headers[0].name == name).then_some(&copy.headers[0].value[..]);
            assert_eq!(due_time(delay, seconds(now)), Ok(Some(seconds(expected))));
        }
    }
}
