//! The copies of failed messages: dead letters, and the messages of a retry stream. Their headers are stored with them,
//! so no name may change.

use std::str::FromStr;

use bytes::Bytes;
use liftbridge_commitlog::{KAFKA_NULL_HEADER, KAFKA_NULL_MARK, Record};
use liftbridge_types::{
    DELAY_HEADER, DELIVER_AT_HEADER, DUPLICATE_HEADER, HEADER_COUNT_MAX, Header, MESSAGE_ID_HEADER, Message,
    NATS_MESSAGE_ID_HEADER, Offset, PartitionId, StreamId, TIME_TO_LIVE_HEADER, Timestamp,
};

use crate::state::Reason;

const DEAD_LETTER_PREFIX: &str = "Liftbridge-Dead-";
const RETRY_PREFIX: &str = "Liftbridge-Retry-";
/// Kafka's own dead letters have these.
const KAFKA_DLQ_PREFIX: &str = "__dlq.errors.";
/// These headers of the original get the prefix `Original-`. Otherwise the copy would expire, be delayed again, or be
/// dropped as a duplicate.
const RENAMED_HEADERS: [&str; 6] =
    [MESSAGE_ID_HEADER, NATS_MESSAGE_ID_HEADER, DUPLICATE_HEADER, TIME_TO_LIVE_HEADER, DELAY_HEADER, DELIVER_AT_HEADER];
/// The prefix of the message id of each copy.
const ID_PREFIX: &str = "__queue:";

/// Where a message was published.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Origin {
    /// The name of its stream.
    pub stream: String,
    /// The id that the stream had when the copy was made.
    pub stream_id: StreamId,
    /// Its partition.
    pub partition: PartitionId,
    /// Its offset.
    pub offset: Offset,
    /// Its time.
    pub time: Timestamp,
}

impl Origin {
    fn header_values(&self) -> [(&'static str, String); 5] {
        [
            ("Stream", self.stream.clone()),
            ("Partition", self.partition.to_string()),
            ("Offset", self.offset.to_string()),
            ("Stream-Id", self.stream_id.to_string()),
            ("Time", self.time.as_nanos().to_string()),
        ]
    }

    fn of(record: &Record, prefix: &str) -> Option<Self> {
        Some(Self {
            stream: parse_header(record, prefix, "Stream")?,
            stream_id: StreamId::new(parse_header(record, prefix, "Stream-Id")?),
            partition: PartitionId::new(parse_header(record, prefix, "Partition")?)?,
            offset: Offset::new(parse_header(record, prefix, "Offset")?),
            time: Timestamp::from_nanos(parse_header(record, prefix, "Time")?),
        })
    }
}

/// What a dead letter says about its message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeadLetter {
    /// The queue in which it has failed.
    pub queue: String,
    /// When that queue was created. `None` if an earlier release has made the queue or the letter.
    pub queue_created_at: Option<Timestamp>,
    /// Where it was published.
    pub origin: Origin,
    /// How often it was delivered.
    pub tries: u16,
    /// Why it is dead.
    pub reason: Reason,
    /// The last error.
    pub error: String,
    /// Whether the letter has its key, its value and its headers.
    pub has_body: bool,
}

impl DeadLetter {
    /// The letter about `record`. A stream stores only one message with the same `id`.
    pub fn copy_of(&self, record: &Record, id: &str) -> Message {
        let Self { queue, queue_created_at, origin, tries, reason, error, has_body } = self;
        let own = [
            ("Reason", reason.name().to_owned()),
            ("Error", error.clone()),
            ("Queue", queue.clone()),
            ("Tries", tries.to_string()),
        ];
        let of_kafka = [
            ("topic", origin.stream.clone()),
            ("partition", origin.partition.to_string()),
            ("offset", origin.offset.to_string()),
            ("group", queue.clone()),
            ("delivery.count", tries.to_string()),
            ("message", error.clone()),
        ];
        let own =
            own.into_iter().chain(origin.header_values()).map(|(name, text)| header(DEAD_LETTER_PREFIX, name, text));
        let mut added = Vec::from_iter(own.chain(of_kafka.map(|(name, text)| header(KAFKA_DLQ_PREFIX, name, text))));
        if let Some(time) = queue_created_at {
            added.push(header(DEAD_LETTER_PREFIX, "Queue-Created", time.as_nanos().to_string()));
        }
        if *has_body {
            return copy(record, added, id);
        }
        added.extend([
            header(DEAD_LETTER_PREFIX, "Body", "left-out".to_owned()),
            header(KAFKA_NULL_HEADER, "", KAFKA_NULL_MARK.to_owned()),
        ]);
        copy(&Record { key: None, value: Bytes::new(), headers: Vec::new(), ..*record }, added, id)
    }

    /// Whether the queue that was created at this time has made the letter, and not another one of the same name.
    pub fn is_of_queue_created_at(&self, created_at: Option<Timestamp>, stored_at: Timestamp) -> bool {
        match self.queue_created_at {
            Some(named) => created_at == Some(named),
            // During an upgrade, servers of an earlier release make letters for a new queue too.
            None => created_at.is_none_or(|created_at| created_at <= stored_at),
        }
    }

    /// `None` if the record is no dead letter.
    pub fn of(record: &Record) -> Option<Self> {
        Some(Self {
            queue: parse_header(record, DEAD_LETTER_PREFIX, "Queue")?,
            queue_created_at: parse_header(record, DEAD_LETTER_PREFIX, "Queue-Created").map(Timestamp::from_nanos),
            origin: Origin::of(record, DEAD_LETTER_PREFIX)?,
            tries: parse_header(record, DEAD_LETTER_PREFIX, "Tries")?,
            reason: Reason::named(&parse_header::<String>(record, DEAD_LETTER_PREFIX, "Reason")?)?,
            error: parse_header(record, DEAD_LETTER_PREFIX, "Error")?,
            has_body: parse_header::<String>(record, DEAD_LETTER_PREFIX, "Body").is_none(),
        })
    }
}

/// What a message of a retry stream says about its original.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RetryHeaders {
    /// Where it was published.
    pub origin: Origin,
    /// The number of the attempt that this copy is for. The original was the first.
    pub tries: u16,
}

impl RetryHeaders {
    /// The copy of `record` for the retry stream.
    pub fn copy_of(&self, record: &Record, id: &str) -> Message {
        let header_values = [("Tries", self.tries.to_string())].into_iter().chain(self.origin.header_values());
        copy(record, header_values.map(|(name, text)| header(RETRY_PREFIX, name, text)).collect(), id)
    }

    /// `None` if the record lacks these headers.
    pub fn of(record: &Record) -> Option<Self> {
        Some(Self { origin: Origin::of(record, RETRY_PREFIX)?, tries: parse_header(record, RETRY_PREFIX, "Tries")? })
    }
}

/// The message in a dead letter, to be published again.
pub fn copy_for_replay(letter: &Record, id: &str) -> Message {
    copy(letter, Vec::new(), id)
}

/// The message of `record` with these headers, instead of those that an earlier copy has added.
fn copy(record: &Record, mut added: Vec<Header>, id: &str) -> Message {
    added.push(header(MESSAGE_ID_HEADER, "", format!("{ID_PREFIX}{id}")));
    let is_ours = |Header { name, value }: &Header| {
        [DEAD_LETTER_PREFIX, RETRY_PREFIX, KAFKA_DLQ_PREFIX].iter().any(|prefix| name.starts_with(prefix.as_bytes()))
            || name == MESSAGE_ID_HEADER && value.starts_with(ID_PREFIX.as_bytes())
    };
    let renamed = |Header { name, value }: &Header| {
        let needs_prefix = RENAMED_HEADERS.iter().any(|listed| name.eq_ignore_ascii_case(listed.as_bytes()));
        Header {
            name: if needs_prefix { [b"Original-", &name[..]].concat().into() } else { name.clone() },
            value: value.clone(),
        }
    };
    let mut headers = Vec::from_iter(record.headers.iter().filter(|header| !is_ours(header)).map(renamed));

    // The log's format has no room for more.
    if headers.len() + added.len() > HEADER_COUNT_MAX {
        let left_out = headers.split_off(HEADER_COUNT_MAX - added.len() - 1);
        added.push(header("Liftbridge-Headers-Left-Out", "", left_out.len().to_string()));
    }
    headers.extend(added);
    Message { key: record.key.clone(), value: record.value.clone(), headers }
}

fn header(prefix: &str, name: &str, text: String) -> Header {
    Header { name: [prefix, name].concat().into(), value: text.into() }
}

fn parse_header<T: FromStr>(record: &Record, prefix: &str, name: &str) -> Option<T> {
    let has_name = |header: &&Header| header.name.strip_prefix(prefix.as_bytes()) == Some(name.as_bytes());
    let header = record.headers.iter().rfind(has_name)?;
    str::from_utf8(&header.value).ok()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use liftbridge_types::{message_id, time_to_live};

    use super::*;

    fn stored(Message { key, value, headers }: Message) -> Record {
        Record { offset: Offset::new(7), time: Timestamp::from_nanos(9), key, value, headers }
    }

    fn message(headers: impl IntoIterator<Item = (&'static str, &'static str)>) -> Record {
        let headers = headers.into_iter().map(|(name, value)| header(name, "", value.to_owned())).collect();
        stored(Message { key: Some("k".into()), value: "v".into(), headers })
    }

    fn letter(has_body: bool) -> DeadLetter {
        let stream_id = StreamId::new(3);
        let offset = Offset::new(7);
        let time = Timestamp::from_nanos(9);
        let origin = Origin { stream: "orders".into(), stream_id, partition: PartitionId::default(), offset, time };
        DeadLetter {
            queue: "billing".into(),
            queue_created_at: Some(Timestamp::from_nanos(5)),
            origin,
            tries: 5,
            reason: Reason::Tries,
            error: "no".into(),
            has_body,
        }
    }

    fn names(message: &Message) -> Vec<&str> {
        message.headers.iter().map(|header| str::from_utf8(&header.name).unwrap()).collect()
    }

    #[test]
    fn a_dead_letter_neither_expires_nor_passes_for_a_duplicate() {
        let record = message([("liftbridge-message-id", "1"), ("Liftbridge-TTL", "5"), ("traceparent", "t")]);
        let copy = letter(true).copy_of(&record, "x");
        assert_eq!(message_id(copy.header_pairs()), Ok(Some(&b"__queue:x"[..])));
        assert_eq!(time_to_live(copy.header_pairs()), Ok(None));
        assert_eq!(names(&copy)[..3], ["Original-liftbridge-message-id", "Original-Liftbridge-TTL", "traceparent"]);
        assert_eq!((&copy.key, &copy.value), (&record.key, &record.value));
        assert_eq!(DeadLetter::of(&stored(copy)), Some(letter(true)));
    }

    #[test]
    fn a_copy_is_not_delayed_again() {
        let record = message([(DELAY_HEADER, "5"), (DELIVER_AT_HEADER, "2026-12-24T10:00:00Z")]);
        let retry = RetryHeaders { origin: letter(true).origin, tries: 2 }.copy_of(&record, "x");
        let dead = letter(true).copy_of(&record, "x");
        let replayed = copy_for_replay(&stored(dead.clone()), "y");
        for copy in [retry, dead, replayed] {
            assert_eq!(names(&copy)[..2], ["Original-Liftbridge-Delay", "Original-Liftbridge-Deliver-At"]);
        }
    }

    #[test]
    fn a_letter_belongs_to_the_queue_that_it_names_whatever_the_clocks_say() {
        let at = Timestamp::from_nanos;
        assert!(letter(true).is_of_queue_created_at(Some(at(5)), at(1)));
        assert!(!letter(true).is_of_queue_created_at(Some(at(6)), at(9)));
        assert!(!letter(true).is_of_queue_created_at(None, at(9)));
    }

    #[test]
    fn a_letter_of_an_earlier_release_belongs_to_a_queue_that_is_older() {
        let at = Timestamp::from_nanos;
        let old = DeadLetter { queue_created_at: None, ..letter(true) };
        assert!(old.is_of_queue_created_at(None, at(9)));
        assert!(old.is_of_queue_created_at(Some(at(5)), at(9)));
        assert!(!old.is_of_queue_created_at(Some(at(10)), at(9)));
    }

    #[test]
    fn a_letter_without_a_body_says_so() {
        let copy = letter(false).copy_of(&message([("secret", "1")]), "x");
        assert!(copy.key.is_none() && copy.value.is_empty() && !names(&copy).contains(&"secret"));
        assert_eq!(DeadLetter::of(&stored(copy)), Some(letter(false)));
    }

    #[test]
    fn a_copy_of_a_copy_has_only_the_new_marks() {
        let mark = RetryHeaders { origin: letter(true).origin, tries: 2 };
        let retry = stored(mark.copy_of(&message([("a", "1")]), "x"));
        assert_eq!(RetryHeaders::of(&retry), Some(mark));
        let dead = stored(letter(true).copy_of(&retry, "y"));
        assert_eq!(RetryHeaders::of(&dead), None);
        assert_eq!(names(&copy_for_replay(&dead, "z")), ["a", MESSAGE_ID_HEADER]);
    }

    #[test]
    fn the_letter_of_a_message_with_the_most_headers_can_be_stored() {
        let copy = letter(true).copy_of(&message([("a", "1"); HEADER_COUNT_MAX]), "x");
        assert_eq!(copy.headers.len(), HEADER_COUNT_MAX);
        assert_eq!(copy.headers.last(), Some(&header("Liftbridge-Headers-Left-Out", "", "18".to_owned())));
    }
}
