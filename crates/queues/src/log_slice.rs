//! What the dispatcher learns from one batch: which offsets have a message, and their due times and keys.

use std::hash::{DefaultHasher, Hasher};
use std::ops::Range;
use std::sync::LazyLock;
use std::time::Duration;

use liftbridge_commitlog::{Batch, BatchError, Codec, Content, kafka_time};
use liftbridge_coordinator::Millis;
use liftbridge_types::{DELIVER_AT_HEADER, InvalidDelay, Offset, Timestamp, due_time, parse_time};
use memchr::memmem::Finder;

use crate::state::push_offset;

/// The names of both headers for delays begin like this.
const DELAY_HEADER_PREFIX: &str = "Liftbridge-Del";
static DELAY_FINDER: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new(DELAY_HEADER_PREFIX));

/// Stands for a key in memory. Two keys with the same hash only wait for each other.
pub(crate) type KeyHash = u64;

/// How much the dispatcher has to know about the messages of an [`Offer`](crate::Offer).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Detail {
    /// Only their offsets.
    Offsets,
    /// Their due times, if any has one.
    Delays,
    /// The due time and the key of each.
    Full,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct MessageInfo {
    pub(crate) offset: Offset,
    pub(crate) due: Option<Millis>,
    pub(crate) key: Option<KeyHash>,
}

/// The messages that the log has from the start of an offer up to `end`.
#[derive(Clone, Debug)]
pub struct LogSlice {
    pub(crate) end: Offset,
    /// Ascending.
    pub(crate) present: Vec<Range<Offset>>,
    /// All of them, or none if the [`Detail`] does not need them.
    pub(crate) messages: Vec<MessageInfo>,
}

impl LogSlice {
    /// Looks into a batch.
    ///
    /// # Errors
    /// When a record is malformed although the checksums match.
    pub fn of(batch: &Batch, detail: Detail) -> Result<Self, BatchError> {
        let span = batch.header().base_offset..batch.header().end_offset();
        let mut slice = Self { end: span.end, present: Vec::new(), messages: Vec::new() };
        if !has_messages(batch) {
            return Ok(slice);
        }

        // Most batches have no delay, and a search of their bytes is faster than decoding each record.
        let may_have_delay = || batch.codec() != Codec::None || DELAY_FINDER.find(batch.bytes()).is_some();
        if detail == Detail::Full || detail == Detail::Delays && may_have_delay() {
            batch.visit_contents(|offset, time, content| slice.push(offset, time, content, detail))?;
        } else if u64::from(batch.header().record_count) == span.end.since(span.start) {
            slice.present.push(span);
        } else {
            batch.visit_keys(|offset, _| push_offset(&mut slice.present, offset))?;
        }
        Ok(slice)
    }

    /// Looks into a batch for a queue that wants only some messages. The others count as absent, and so as done.
    ///
    /// # Errors
    /// See [`Self::of`].
    pub fn of_some(batch: &Batch, detail: Detail, is_wanted: impl Fn(Content<'_>) -> bool) -> Result<Self, BatchError> {
        let mut slice = Self { end: batch.header().end_offset(), present: Vec::new(), messages: Vec::new() };
        if has_messages(batch) {
            batch.visit_contents(|offset, time, content| {
                if is_wanted(content) {
                    slice.push(offset, time, content, detail);
                }
            })?;
        }
        Ok(slice)
    }

    fn push(&mut self, offset: Offset, time: Timestamp, content: Content<'_>, detail: Detail) {
        push_offset(&mut self.present, offset);
        if detail != Detail::Offsets {
            let key = if detail == Detail::Full { key_of(content) } else { None };
            self.messages.push(MessageInfo { offset, due: due_of(content, time), key });
        }
    }

    pub(crate) fn messages_in(&self, offsets: &Range<Offset>) -> &[MessageInfo] {
        let later = &self.messages[self.messages.partition_point(|message| message.offset < offsets.start)..];
        &later[..later.partition_point(|message| message.offset < offsets.end)]
    }
}

/// The marker that ends a transaction has an offset, but is no message.
pub(crate) fn has_messages(batch: &Batch) -> bool {
    !batch.role().is_marker() && batch.header().record_count > 0
}

/// When a stored message is due. `None` if it has no delay or a bad one, and so is due at once.
pub fn stored_due_time<'a>(header: impl Fn(&[u8]) -> Option<&'a [u8]>, stored_at: Timestamp) -> Option<Timestamp> {
    match due_time(&header, stored_at) {
        // The publisher's server has accepted this time by its own clock, which may be ahead of the leader's.
        Err(InvalidDelay::TooLong { header: DELIVER_AT_HEADER }) => {
            let text = str::from_utf8(header(DELIVER_AT_HEADER.as_bytes())?).ok()?;
            parse_time(text, stored_at).ok().map(|written| written.time)
        }
        due => due.ok()?,
    }
}

/// The time is rounded up, so that the message never comes early.
fn due_of(content: Content<'_>, time: Timestamp) -> Option<Millis> {
    let due = stored_due_time(|name| content.header(name), time)?;
    Some(kafka_time(due.plus(Duration::from_nanos(999_999))))
}

/// Several protocols cannot tell an empty key from none.
fn key_of(content: Content<'_>) -> Option<KeyHash> {
    let mut hasher = DefaultHasher::new();
    hasher.write(content.key().filter(|key| !key.is_empty())?);
    Some(hasher.finish())
}

#[cfg(test)]
mod tests {
    use liftbridge_types::{DELAY_HEADER, DELAY_MAX};

    use super::*;

    #[test]
    fn a_time_of_delivery_holds_also_if_it_is_too_far_by_the_clock_of_the_leader() {
        let header = |name: &[u8]| (name == DELIVER_AT_HEADER.as_bytes()).then_some(&b"1970-01-31T00:00:01Z"[..]);
        let due = Timestamp::EPOCH.plus(DELAY_MAX + Duration::from_secs(1));
        assert_eq!(stored_due_time(header, Timestamp::EPOCH), Some(due));
    }

    #[test]
    fn the_search_finds_both_headers() {
        for name in [DELAY_HEADER, DELIVER_AT_HEADER] {
            assert_eq!(DELAY_FINDER.find(name.as_bytes()), Some(0));
        }
    }
}
