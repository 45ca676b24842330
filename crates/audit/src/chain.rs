//! The links between lines: each holds its number and the SHA-256 of the line before.

use std::fmt::Write;
use std::time::{SystemTime, UNIX_EPOCH};

use liftbridge_types::TimeText;
use ring::digest::{SHA256, digest};

use crate::queue::Entry;

const HASH_DIGITS: usize = 64;
/// The length of `2026-12-17T20:01:12.664`.
const TIME_BYTES: usize = 23;

/// The last line of a chain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Head {
    pub(crate) seq: u64,
    pub(crate) hash: String,
}

impl Head {
    /// The head of a chain without lines.
    pub(crate) fn empty() -> Self {
        Self { seq: 0, hash: "0".repeat(HASH_DIGITS) }
    }

    /// The head of a chain that ends with this line. `None` if the line has no number.
    pub(crate) fn of(line: &[u8]) -> Option<Self> {
        Some(Self { seq: seq_of(line)?, hash: hash_of(line) })
    }

    /// Reads `SEQ HASH`.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (seq, hash) = text.trim_end().split_once(' ')?;
        let is_hash = hash.len() == HASH_DIGITS && hash.bytes().all(|digit| digit.is_ascii_hexdigit());
        Some(Self { seq: parse_seq(seq)?, hash: is_hash.then(|| hash.to_owned())? })
    }

    /// Adds the next line to `lines`, and becomes its head. `server` is a field with its comma.
    pub(crate) fn link(&mut self, lines: &mut String, server: &str, entry: &Entry) {
        let (start, seq, time) = (lines.len(), self.seq + 1, time_text(entry.time));
        let (prev, Entry { fields, count, .. }) = (&self.hash, entry);
        // Writing to a `String` cannot fail.
        let _ = write!(lines, r#"{{"seq":{seq},"prev":"{prev}","time":"{time}"{server}{fields},"count":{count}}}"#);
        *self = Self { seq, hash: hash_of(&lines.as_bytes()[start..]) };
        lines.push('\n');
    }
}

/// The number of a line, without a look at the rest.
pub(crate) fn seq_of(line: &[u8]) -> Option<u64> {
    let digits = line.strip_prefix(br#"{"seq":"#)?.split(|byte| *byte == b',').next()?;
    parse_seq(std::str::from_utf8(digits).ok()?)
}

/// Takes only 63 bits, so that counting on from a damaged number cannot overflow.
fn parse_seq(digits: &str) -> Option<u64> {
    digits.parse::<i64>().ok()?.try_into().ok()
}

pub(crate) fn hash_of(line: &[u8]) -> String {
    let hash = digest(&SHA256, line);
    let nibbles = hash.as_ref().iter().flat_map(|byte| [byte >> 4, byte & 15]);
    nibbles.filter_map(|nibble| char::from_digit(nibble.into(), 16)).collect()
}

/// RFC 3339 in UTC, with milliseconds.
pub(crate) fn time_text(time: SystemTime) -> String {
    let since = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    match TimeText::new(since.as_secs().cast_signed(), since.subsec_nanos()) {
        Some(text) => format!("{}Z", String::from_utf8_lossy(&text.as_bytes()[..TIME_BYTES])),
        None => "9999-12-31T23:59:59.999Z".to_owned(),
    }
}
