//! The JSON that calls are answered with.

use std::collections::BTreeMap;

use liftbridge_nats::ApiError;
use liftbridge_queues::Progress;
use liftbridge_subject_index::SubjectIndex;
use liftbridge_types::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::calls::Call;
use super::consumer_config::ConsumerConfig;
use super::json::{Time, is_default};
use super::status::Sequences;

/// An answer lists at most this many sequences of deleted messages, so that it fits into a message.
const DELETED_LISTED_MAX: usize = 25_000;

/// The text of the answer to a call.
pub(crate) fn answer_to(call: Call<'_>, result: Result<Value, ApiError>) -> String {
    let mut answer = result.unwrap_or_else(|error| json!({ "error": error }));
    answer["type"] = format!("io.nats.jetstream.api.v1.{}_response", call.answer_type()).into();
    answer.to_string()
}

/// Where a page lies in its list.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Page {
    pub(crate) offset: usize,
    pub(crate) limit: usize,
    pub(crate) total: usize,
}

impl Page {
    /// How many names a page has.
    pub(crate) const NAMES: usize = 1024;
    /// How many streams or consumers a page has.
    pub(crate) const DETAILS: usize = 256;
    /// How many subjects a page has.
    pub(crate) const SUBJECTS: usize = 100_000;
    /// About how many bytes the texts of clients may have on one page.
    const BYTES: usize = 512 * 1024;

    /// Leaves only the items of one page in a list.
    pub(crate) fn cut<T>(items: &mut Vec<T>, offset: usize, limit: usize) -> Self {
        let total = items.len();
        let offset = offset.min(total);
        items.drain(..offset);
        items.truncate(limit);
        Self { offset, limit, total }
    }

    /// Ends the page early if its items are large. Its `limit` then says so, because clients go on behind that.
    #[must_use]
    pub(crate) fn fit<T>(self, items: &mut Vec<T>, bytes_of: impl Fn(&T) -> usize) -> Self {
        let mut bytes = 0;
        let is_beyond = |item: &T| {
            bytes += bytes_of(item);
            bytes > Self::BYTES
        };
        let Some(count) = items.iter().position(is_beyond).map(|position| position.max(1)) else { return self };
        items.truncate(count);
        Self { limit: count, ..self }
    }

    /// Adds its fields to an answer.
    pub(crate) fn around(self, mut answer: Value) -> Value {
        for (field, number) in [("offset", self.offset), ("limit", self.limit), ("total", self.total)] {
            answer[field] = number.into();
        }
        answer
    }
}

/// The messages in a stream.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct StreamState {
    pub(crate) messages: u64,
    pub(crate) bytes: u64,
    pub(crate) first_seq: u64,
    first_ts: String,
    pub(crate) last_seq: u64,
    last_ts: String,
    #[serde(default, skip_serializing_if = "is_default")]
    num_subjects: usize,
    /// The sequences between the first and the last one that have no message.
    #[serde(default, skip_serializing_if = "is_default")]
    num_deleted: u64,
    /// The first ones of those, if they were asked for.
    #[serde(default, skip_serializing_if = "is_default")]
    deleted: Vec<u64>,
    /// The number of messages for each subject that was asked for.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) subjects: BTreeMap<String, u64>,
    pub(crate) consumer_count: usize,
}

impl StreamState {
    /// The state without the subjects and the consumers.
    pub(crate) fn of(index: &SubjectIndex) -> Self {
        let last_seq = index.sequence_end().get();
        // A stream that has lost all of its messages names the next sequence as its first.
        let no_first = if last_seq == 0 { 0 } else { last_seq + 1 };
        Self {
            messages: index.count(),
            bytes: index.bytes(),
            first_seq: index.first().map_or(no_first, |(offset, _)| offset.next().get()),
            first_ts: Time::text_of(index.first().map(|(_, time)| Time(time))),
            last_seq,
            last_ts: Time::text_of(index.last_time().map(Time)),
            num_subjects: index.subject_count(),
            num_deleted: index
                .first()
                .map_or(0, |(first, _)| index.sequence_end().since(first).saturating_sub(index.count())),
            deleted: Vec::new(),
            subjects: BTreeMap::new(),
            consumer_count: 0,
        }
    }

    pub(crate) fn list_deleted(&mut self, index: &SubjectIndex) {
        let Some((first, _)) = index.first() else { return };
        let removed = index.removed().read();
        let sequences = removed.among(first..index.sequence_end()).flat_map(|it| it.start.get() + 1..=it.end.get());
        self.deleted = sequences.take(DELETED_LISTED_MAX).collect();
    }
}

/// How far a consumer has come.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ConsumerState {
    pub(crate) delivered: Sequences,
    ack_floor: Sequences,
    num_ack_pending: u64,
    num_redelivered: u64,
    /// The messages that it has not delivered yet.
    pub(crate) num_pending: u64,
}

impl ConsumerState {
    /// The state of a consumer that waits for no ack. The messages behind its position are not counted yet.
    pub(crate) fn without_acks(delivered: Sequences) -> Self {
        Self { delivered, ack_floor: delivered, ..Self::default() }
    }

    /// The state of a queue. The messages behind its position are not counted yet.
    pub(crate) fn of(progress: &Progress) -> Self {
        let totals = progress.head.totals;
        let delivered = Sequences { consumer_seq: totals.delivered, stream_seq: progress.head.next_offset.get() };
        let unfinished = (progress.in_flight + progress.waiting).saturating_sub(progress.released);
        // A queue does not keep the consumer sequence of each message. This is exact if all come once, in their order.
        let since_oldest = if unfinished == 0 { 0 } else { delivered.stream_seq.saturating_sub(progress.oldest.get()) };
        let ack_floor = Sequences {
            consumer_seq: totals.delivered.saturating_sub(since_oldest),
            stream_seq: progress.oldest.get(),
        };
        Self {
            delivered,
            ack_floor,
            num_ack_pending: unfinished,
            num_redelivered: progress.redelivered,
            num_pending: progress.released + progress.delayed + progress.due,
        }
    }
}

/// The clients of a consumer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Clients {
    /// The pulls that wait.
    pub(crate) num_waiting: u64,
    /// Whether the deliver subject has a subscriber.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) push_bound: bool,
}

impl Clients {
    pub(crate) fn and(self, other: Self) -> Self {
        Self { num_waiting: self.num_waiting + other.num_waiting, push_bound: self.push_bound || other.push_bound }
    }
}

/// All that a client is told about a consumer.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ConsumerInfo {
    pub(crate) stream_name: String,
    pub(crate) created: Time,
    pub(crate) config: ConsumerConfig,
    pub(crate) state: ConsumerState,
    pub(crate) clients: Clients,
    /// See `Consumer::last_per_subject_before`.
    #[serde(default)]
    pub(crate) last_per_subject_before: u64,
}

impl ConsumerInfo {
    pub(crate) fn shown(&self, now: Timestamp) -> Value {
        let mut shown = json!(self.state);
        shown["stream_name"] = self.stream_name.as_str().into();
        shown["name"] = self.config.name.as_str().into();
        shown["created"] = self.created.text().into();
        shown["config"] = json!(self.config.shown());
        shown["num_waiting"] = self.clients.num_waiting.into();
        shown["ts"] = Time(now).text().into();
        if self.clients.push_bound {
            shown["push_bound"] = true.into();
        }
        add_pause(&mut shown, &self.config, now);
        shown
    }
}

/// Adds to an answer for how long a consumer is still paused, if it is.
pub(crate) fn add_pause(answer: &mut Value, config: &ConsumerConfig, now: Timestamp) {
    if let Some(left) = config.pause_remaining(now) {
        answer["paused"] = true.into();
        answer["pause_remaining"] = i64::try_from(left.as_nanos()).unwrap_or(i64::MAX).into();
    }
}
