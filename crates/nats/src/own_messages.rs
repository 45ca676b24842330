//! Tells messages that this cluster has published to NATS from messages of other publishers, by a header.
//!
//! The streams of a cluster already have what the cluster publishes. So their subscriptions skip those messages,
//! and so does an endpoint of the cluster. A consumer may publish such a message again, with the headers it came
//! with, and this copy must be stored. Two things tell the copy from the original:
//!
//! - The original has two blanks between the header's name and the mark. NATS servers pass headers on byte by byte.
//!   Client libraries parse them, drop all blanks before a value and write one blank.
//! - Some clients do pass headers on byte by byte. For them each message has a number, and a subscription skips
//!   each number only once.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use async_nats::{HeaderMap, HeaderValue};
use liftbridge_types::{Header, PartitionId, StreamId};
use memchr::memmem;
use parking_lot::Mutex;

use crate::words::CRLF;

/// The header that marks what a cluster has published. Its value holds the cluster id, the publishing server's
/// source name, the number of the message at that server, and the subject.
pub(crate) const CLUSTER_HEADER: &str = "Liftbridge-Cluster";

/// The bytes before the mark in an original message. The second blank belongs to the mark.
const MARK_BEGIN: &[u8] = b"\r\nLiftbridge-Cluster:  ";

/// The most publishers that are remembered. The one that has been silent for longest is forgotten first. A server that
/// restarts counts as a new publisher.
const SOURCES_MAX: usize = 64;

/// Marks the messages of one publisher. They must be sent in the order in which they are marked.
#[derive(Debug)]
pub(crate) struct Marks {
    cluster_id: Arc<str>,
    /// The name of this publisher: one word, unique in the cluster.
    source: String,
    latest: AtomicU64,
}

impl Marks {
    pub(crate) fn new(cluster_id: Arc<str>, source: String) -> Self {
        Self { cluster_id, source, latest: AtomicU64::new(0) }
    }

    /// The headers of the next message. If the mark is not a legal header value, there are no headers, and the
    /// message counts as one of another publisher.
    pub(crate) fn next_headers(&self, subject: &str) -> HeaderMap {
        let mut headers = HeaderMap::new();
        // Parsed, because the client library's conversion panics on an illegal value.
        if let Ok(mark) = self.next(subject).parse::<HeaderValue>() {
            headers.insert(CLUSTER_HEADER, mark);
        }
        headers
    }

    fn next(&self, subject: &str) -> String {
        let number = self.latest.fetch_add(1, Ordering::Relaxed).wrapping_add(1);
        format!(" {} {} {number} {subject}", self.cluster_id, self.source)
    }
}

/// The cluster's own messages that the subscriptions of partitions on this server have received.
#[derive(Debug)]
pub(crate) struct OwnMessages {
    cluster_id: Arc<str>,
    heard: HashMap<StreamId, HashMap<PartitionId, Sources>>,
}

impl OwnMessages {
    pub(crate) fn new(cluster_id: Arc<str>) -> Self {
        Self { cluster_id, heard: HashMap::new() }
    }

    /// Whether this message is the cluster's own, so that streams already have it. The message came on `subject`
    /// with this block of headers for `partition`. Call this exactly once for each message, because it notes the
    /// message's number.
    pub(crate) fn is_own(
        &mut self,
        (stream, partition): (StreamId, PartitionId),
        subject: &str,
        headers: &[u8],
    ) -> bool {
        let Some((name, number)) = read(&self.cluster_id, subject, headers) else { return false };
        self.heard.entry(stream).or_default().entry(partition).or_default().is_first(name, number)
    }

    /// Forgets a deleted stream.
    pub(crate) fn forget(&mut self, stream: StreamId) {
        self.heard.remove(&stream);
    }
}

/// The cluster's own messages that an endpoint has received. One record is enough, because the endpoint stores a
/// message for all partitions at once.
#[derive(Debug)]
pub(crate) struct OwnMessagesAtEndpoint {
    cluster_id: Arc<str>,
    heard: Mutex<Sources>,
}

impl OwnMessagesAtEndpoint {
    pub(crate) fn new(cluster_id: Arc<str>) -> Self {
        Self { cluster_id, heard: Mutex::default() }
    }

    /// Whether this message is the cluster's own, so that streams already have it. Call this exactly once for each
    /// message that clients publish.
    pub(crate) fn is_own(&self, subject: &str, headers: &[u8]) -> bool {
        let mark = read(&self.cluster_id, subject, headers);
        mark.is_some_and(|(name, number)| self.heard.lock().is_first(name, number))
    }
}

/// The source name and the message number in the mark, if the message has a mark of this cluster for this subject.
fn read<'a>(cluster_id: &str, subject: &str, headers: &'a [u8]) -> Option<(&'a str, u64)> {
    let rest = str::from_utf8(mark(headers)?).ok()?.strip_prefix(cluster_id)?.strip_prefix(' ')?;
    let (source, rest) = rest.split_once(' ')?;
    let (number, published_on) = rest.split_once(' ')?;
    (published_on == subject).then_some((source, number.parse().ok()?))
}

/// Removes the mark from a message that is about to be stored. The message was published again, so the mark no
/// longer applies.
pub(crate) fn remove_mark(headers: &mut Vec<Header>) {
    headers.retain(|header| !header.name.eq_ignore_ascii_case(CLUSTER_HEADER.as_bytes()));
}

/// Whether a message has the mark of another cluster.
pub(crate) fn is_of_other_cluster(cluster_id: &str, headers: &[Header]) -> bool {
    let mark = headers.iter().find(|header| header.name == CLUSTER_HEADER.as_bytes());
    let is_own =
        |mark: &Header| mark.value.strip_prefix(cluster_id.as_bytes()).is_some_and(|rest| rest.starts_with(b" "));
    mark.is_some_and(|mark| !is_own(mark))
}

/// The mark in a block of headers, if it still has its original bytes.
fn mark(headers: &[u8]) -> Option<&[u8]> {
    let begin = memmem::find(headers, MARK_BEGIN)? + MARK_BEGIN.len();
    let rest = headers.get(begin..)?;
    rest.get(..memmem::find(rest, CRLF)?)
}

/// The publishers that were heard.
#[derive(Debug, Default)]
struct Sources {
    sources: Vec<Source>,
    /// How many messages have come from all of them.
    message_count: u64,
}

impl Sources {
    /// Notes a message. Returns whether this is the first time that it comes.
    fn is_first(&mut self, name: &str, number: u64) -> bool {
        self.message_count += 1;
        let heard_at = self.message_count;
        if let Some(source) = self.sources.iter_mut().find(|source| *source.name == *name) {
            source.heard_at = heard_at;
            return source.is_news(number);
        }
        let silent = self.sources.iter().enumerate().min_by_key(|(_, source)| source.heard_at).map(|(index, _)| index);
        if let Some(silent) = silent.filter(|_| self.sources.len() >= SOURCES_MAX) {
            self.sources.swap_remove(silent);
        }
        self.sources.push(Source { name: name.into(), highest: number, lately: 1, heard_at });
        true
    }
}

/// A publisher and its messages that have come. They come in order, except for some when the publisher's route
/// through the NATS servers changes.
#[derive(Debug)]
struct Source {
    name: Box<str>,
    highest: u64,
    /// The last 128 numbers as bits: the lowest bit stands for `highest`, the next one for the number before it. A
    /// set bit means that the message has come.
    lately: u128,
    /// The number of the latest message, counted over all publishers.
    heard_at: u64,
}

impl Source {
    /// Notes a message. Returns whether this is the first time that it comes. Numbers older than `lately` covers
    /// count as having come.
    fn is_news(&mut self, number: u64) -> bool {
        let distance = u32::try_from(number.abs_diff(self.highest)).unwrap_or(u32::MAX);
        if number > self.highest {
            self.lately = self.lately.checked_shl(distance).unwrap_or(0) | 1;
            self.highest = number;
            return true;
        }
        let Some(bit) = 1_u128.checked_shl(distance) else { return false };
        let is_news = self.lately & bit == 0;
        self.lately |= bit;
        is_news
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn partition(number: i32) -> (StreamId, PartitionId) {
        (StreamId::new(1), PartitionId::from_wire(number).unwrap())
    }

    /// Headers with this mark, as the client library writes them.
    fn marked(mark: &str) -> Vec<u8> {
        format!("NATS/1.0\r\nOther: 1\r\n{CLUSTER_HEADER}: {mark}\r\n\r\n").into_bytes()
    }

    #[test]
    fn a_message_of_the_cluster_is_passed_over_once_by_each_partition() {
        let mut own = OwnMessages::new("c".into());
        let marks = Marks::new("c".into(), "a".to_owned());
        let (first, second) = (marked(&marks.next("x.y")), marked(&marks.next("x.y")));
        for number in [0, 1] {
            assert!(own.is_own(partition(number), "x.y", &first));
            assert!(own.is_own(partition(number), "x.y", &second));
            assert!(!own.is_own(partition(number), "x.y", &first), "a client has published it again");
            assert!(!own.is_own(partition(number), "x.y", &second));
        }
        let later = marks.next("x.y");
        assert!(!own.is_own(partition(0), "x.z", &marked(&later)), "it was published on another subject");
        for (publisher, is_own) in [("c", true), ("other", false)] {
            let mark = Marks::new(publisher.into(), "b".to_owned()).next("x.y");
            assert_eq!(own.is_own(partition(0), "x.y", &marked(&mark)), is_own, "{mark}");
        }
        for odd in ["", " ", " c", " c ", " c a", " c a x x.y", " c a 1"] {
            assert!(!own.is_own(partition(0), "x.y", &marked(odd)), "{odd}");
        }
        for odd in [&b""[..], b"NATS/1.0\r\n\r\n", b"NATS/1.0\r\nLiftbridge-Cluster:  c a 1 x.y"] {
            assert!(!own.is_own(partition(0), "x.y", odd), "{odd:?}");
        }
        own.forget(partition(0).0);
        assert!(own.heard.is_empty());
    }

    #[test]
    fn an_endpoint_passes_over_a_message_of_the_cluster_once() {
        let (own, marks) = (OwnMessagesAtEndpoint::new("c".into()), Marks::new("c".into(), "a".to_owned()));
        let (first, second) = (marked(&marks.next("x.y")), marked(&marks.next("x.y")));
        assert!(own.is_own("x.y", &first) && own.is_own("x.y", &second));
        assert!(!own.is_own("x.y", &first), "a client has published it again");
        let other = Marks::new("other".into(), "a".to_owned()).next("x.y");
        assert!(!own.is_own("x.y", &marked(&other)), "another cluster has published it");
    }

    #[test]
    fn a_partition_that_has_not_heard_the_first_message_takes_no_clients_copy_for_it() {
        let mut own = OwnMessages::new("c".into());
        let mark = Marks::new("c".into(), "a".to_owned()).next("x.y");
        assert!(!own.is_own(partition(0), "x.y", &marked(mark.trim())), "a client library has read and written it");
        assert!(own.is_own(partition(0), "x.y", &marked(&mark)));
    }

    #[test]
    fn a_publisher_that_goes_on_is_never_forgotten() {
        let mut sources = Sources::default();
        assert!(sources.is_first("steady", 1));
        for other in 0..2 * SOURCES_MAX {
            assert!(sources.is_first(&other.to_string(), 1));
            assert!(!sources.is_first("steady", 1), "{other} others came after it");
        }
        assert!(sources.is_first("0", 1), "it has been silent for longest");
        assert_eq!(sources.sources.len(), SOURCES_MAX);
    }

    #[test]
    fn messages_may_overtake_each_other() {
        let mut source = Source { name: "a".into(), highest: 5, lately: 1, heard_at: 1 };
        let news = [7, 6, 6, 5, 4, 200, 199, 7, 72, 73, 73, 1000, 1000].map(|number| source.is_news(number));
        assert_eq!(news, [true, true, false, false, true, true, true, false, false, true, false, true, false]);
    }
}
