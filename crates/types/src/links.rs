//! The words of links between clusters: where a merged message comes from, and how a linked stream is doing.

use std::fmt;
use std::ops::Range;
use std::time::Duration;

use crate::position::Offset;
use crate::time::Timestamp;

/// The header that a merge gives each message. See [`Origin`].
pub const ORIGIN_HEADER: &str = "Liftbridge-Origin";

/// Where a merged message was published. Its text is `LINK/PARTITION/OFFSET/TIME`, with the time in nanoseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Origin<'a> {
    /// The name that this cluster has for the other one.
    pub link: &'a str,
    /// The partition there.
    pub partition: u32,
    /// The offset there.
    pub offset: Offset,
    /// When it was stored there.
    pub time: Timestamp,
}

impl<'a> Origin<'a> {
    /// The origin with these parts.
    pub fn new(link: &'a str, partition: u32, offset: Offset, time: Timestamp) -> Self {
        Self { link, partition, offset, time }
    }

    /// Reads the value of the header.
    pub fn parse(value: &'a [u8]) -> Option<Self> {
        let mut parts = str::from_utf8(value).ok()?.splitn(4, '/');
        let link = parts.next()?;
        let partition = parts.next()?.parse().ok()?;
        let offset = parts.next()?.parse().ok()?;
        Some(Self::new(link, partition, Offset::new(offset), Timestamp::from_nanos(parts.next()?.parse().ok()?)))
    }
}

impl fmt::Display for Origin<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}/{}/{}", self.link, self.partition, self.offset, self.time.as_nanos())
    }
}

/// How many of these offsets lie in the gaps that takeovers have left. They are no lag.
pub fn offsets_in_gaps(gaps: &[Range<Offset>], offsets: &Range<Offset>) -> u64 {
    gaps.iter().map(|gap| gap.end.min(offsets.end).since(gap.start.max(offsets.start))).sum()
}

/// How one stream of one link is doing. Totals count from the start of each server.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct LinkedStream {
    /// The link.
    pub link: String,
    /// The name of the stream here. Empty if this is about the link itself.
    pub stream: String,
    /// `mirror`, `merge`, `source` or `link`.
    pub kind: String,
    /// The worst state of its partitions, such as `copying` or `waiting`.
    pub state: String,
    /// When that state began.
    pub since: Timestamp,
    /// Its cause and its remedy.
    pub detail: String,
    /// The messages that the source had more at the last contact, also behind an open transaction.
    pub lag_messages: u64,
    /// Whether more may be missing. Then a `lag_messages` of 0 means that the number is unknown.
    pub is_lag_partial: bool,
    /// With that: the oldest contact from which a part of the number is.
    pub lag_as_of: Option<Timestamp>,
    /// The age of the oldest of them, or the time since the last contact.
    pub lag: Duration,
    /// The worst lag of the last one or two days.
    pub worst_lag: Duration,
    /// The bytes of batches that have come lately.
    pub bytes_per_second: u64,
    /// The bytes of all batches.
    pub copied_bytes: u64,
    /// The offsets that the source had lost before they were copied.
    pub missed_offsets: u64,
    /// The messages that have lost a conflict.
    pub conflicts: u64,
    /// How often the copy of a partition had to begin again.
    pub restarts: u64,
    /// Whether an operator has to act.
    pub is_degraded: bool,
    /// What else an operator should know.
    pub notes: Vec<String>,
    /// For programs: the notes, and why partitions need an operator. Older servers send none.
    pub facts: Vec<LinkFact>,
}

/// One thing that a change of links has done, or that their status reports. `docs/reference/links.md` lists the kinds
/// and their fields. A field that does not apply is `None`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct LinkFact {
    /// What has happened, such as `linked` or `strays-published`. Later releases may add kinds.
    pub kind: String,
    /// The same as a sentence.
    pub text: String,
    /// The name of the link.
    pub link: Option<String>,
    /// The name of the stream here.
    pub stream: Option<String>,
    /// Its name in the source.
    pub source_stream: Option<String>,
    /// The id of the other cluster.
    pub cluster_id: Option<String>,
    /// A state as in [`LinkedStream::state`].
    pub state: Option<String>,
    /// A group, a cursor or a queue, as `KIND/NAME`.
    pub group: Option<String>,
    /// The partition.
    pub partition: Option<u32>,
    /// The first offset that it is about.
    pub first_offset: Option<Offset>,
    /// The last offset that it is about.
    pub last_offset: Option<Offset>,
    /// Where new messages begin after a takeover.
    pub next_offset: Option<Offset>,
    /// A number of offsets.
    pub count: Option<u64>,
    /// How far the mirror is behind.
    pub lag: Option<Duration>,
    /// The time of a message.
    pub time: Option<Timestamp>,
    /// The size that a message must not exceed.
    pub limit_bytes: Option<u64>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_origin_is_read_as_it_is_written() {
        let origin = Origin::new("eu", 3, Offset::new(81_230), Timestamp::from_nanos(7));
        assert_eq!(origin.to_string(), "eu/3/81230/7");
        assert_eq!(Origin::parse(b"eu/3/81230/7"), Some(origin));
        assert_eq!([&b"eu/3/81230"[..], b"eu/3/1/2/3", b"\xff"].map(Origin::parse), [None; 3]);
    }
}
