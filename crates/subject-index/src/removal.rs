//! The removal record, by which a leader tells all replicas that messages are gone.
//! `docs/internals/log-format.md` has its layout.

use std::ops::Range;

use liftbridge_types::{Offset, TIME_TO_LIVE_HEADER};

// Stored on disk: never reuse a bit.
const IS_LAST: u64 = 1;
const ERASES: u64 = 2;

/// How soon the bytes of removed messages leave the disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Erasure {
    /// When enough of their file is removed.
    #[default]
    WhenWorthwhile,
    /// At the next cleaning.
    Soon,
}

/// One removal record. A removal with many ranges has several, in the order of their offsets.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Removal {
    /// The offsets without a visible message, ascending. Earlier records may have named some of them.
    pub(crate) offsets: Vec<Range<Offset>>,
    pub(crate) erasure: Erasure,
    /// If so, the records up to this one name all messages from `start` on that the leader has removed or hidden.
    pub(crate) is_last: bool,
    /// Where the leader's stream begins for good. A mirror may keep earlier messages, so they are not named.
    pub(crate) start: Offset,
    pub(crate) sequence_end: Offset,
    /// The records from this offset up to this one repeat all that earlier ones have named from `start` on.
    pub(crate) supersedes_before: Offset,
}

impl Removal {
    /// The names and values of its headers. The first has the version of the format. By the second it has expired at
    /// once, so that even a program that knows nothing of removals takes it for no message.
    pub const HEADERS: [(&str, &str); 2] = [("Liftbridge-Removal", "1"), (TIME_TO_LIVE_HEADER, "1ns")];

    /// Whether a stored record with this key and these headers is a removal record, of any version. No publisher can
    /// forge one, because each message of a JetStream stream needs a key.
    pub fn is_one<'a>(key: Option<&[u8]>, mut headers: impl Iterator<Item = (&'a [u8], &'a [u8])>) -> bool {
        key.is_none() && headers.next().is_some_and(|(name, _)| name == Self::HEADERS[0].0.as_bytes())
    }

    /// The value of its record.
    pub fn encode(&self) -> Vec<u8> {
        let flags = if self.is_last { IS_LAST } else { 0 } | if self.erasure == Erasure::Soon { ERASES } else { 0 };
        let mut bytes = Vec::new();
        put(&mut bytes, [flags, self.start.get(), self.sequence_end.get(), self.supersedes_before.get()]);
        let mut end = Offset::ZERO;
        for range in &self.offsets {
            put(&mut bytes, [range.start.since(end), range.end.since(range.start)]);
            end = range.end;
        }
        bytes
    }

    /// Reads the record at this offset. `None` if it has another version, or names offsets that are not before it.
    pub fn decode<'a>(
        offset: Offset,
        mut headers: impl Iterator<Item = (&'a [u8], &'a [u8])>,
        mut value: &[u8],
    ) -> Option<Self> {
        headers.next().filter(|(_, version)| *version == Self::HEADERS[0].1.as_bytes())?;
        let flags = take(&mut value).filter(|flags| flags & !(IS_LAST | ERASES) == 0)?;
        let mut removal = Self {
            offsets: Vec::new(),
            erasure: if flags & ERASES == 0 { Erasure::WhenWorthwhile } else { Erasure::Soon },
            is_last: flags & IS_LAST != 0,
            start: Offset::new(take(&mut value)?),
            sequence_end: Offset::new(take(&mut value)?),
            supersedes_before: Offset::new(take(&mut value)?),
        };
        let mut end = Offset::ZERO;
        while !value.is_empty() {
            let start = end.plus(take(&mut value)?);
            end = start.plus(take(&mut value)?);
            removal.offsets.push(start..end);
        }
        let bounds = [end, removal.start, removal.sequence_end, removal.supersedes_before];
        bounds.iter().all(|bound| *bound <= offset).then_some(removal)
    }
}

fn put(bytes: &mut Vec<u8>, numbers: impl IntoIterator<Item = u64>) {
    for mut number in numbers {
        while number >= 0x80 {
            bytes.push(number.to_le_bytes()[0] | 0x80);
            number >>= 7;
        }
        bytes.push(number.to_le_bytes()[0]);
    }
}

fn take(bytes: &mut &[u8]) -> Option<u64> {
    let mut number = 0;
    for shift in (0..u64::BITS).step_by(7) {
        let byte = *bytes.split_off_first()?;
        number |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(number);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    const STORED: &[u8] = b"\x03\x01\xad\x02\xac\x02\x00\x02\x03\xc3\x01";

    fn decode(offset: u64, value: &[u8]) -> Option<Removal> {
        let headers = Removal::HEADERS.iter().map(|(name, value)| (name.as_bytes(), value.as_bytes()));
        Removal::decode(Offset::new(offset), headers, value)
    }

    #[test]
    fn the_layout_of_a_record_is_pinned() {
        let removal = Removal {
            offsets: vec![Offset::ZERO..Offset::new(2), Offset::new(5)..Offset::new(200)],
            erasure: Erasure::Soon,
            is_last: true,
            start: Offset::new(1),
            sequence_end: Offset::new(301),
            supersedes_before: Offset::new(300),
        };
        assert_eq!(removal.encode(), STORED);
        assert_eq!(decode(301, STORED), Some(removal));
    }

    #[test]
    fn a_record_that_is_cut_or_names_later_offsets_is_refused() {
        assert_eq!(decode(300, STORED), None);
        assert_eq!(decode(301, &STORED[..STORED.len() - 1]), None);
        assert_eq!(decode(301, b"\x04\x00\x00\x00"), None);
        assert_eq!(decode(301, b"\x00\x00\x00\x00\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01\x05"), None);
    }
}
