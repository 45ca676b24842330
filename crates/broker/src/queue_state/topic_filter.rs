//! The queue of an MQTT shared subscription delivers only the messages of its topics, and a JetStream consumer only
//! those of its subjects.

use liftbridge_commitlog::{Batch, BatchError};
use liftbridge_metadata_raft::Queue;
use liftbridge_mqtt_state::{Filter, TopicStreams, subject_of};
use liftbridge_queues::{Detail, LogSlice};
use liftbridge_types::SUBJECT_HEADER;

/// The text of a queue that makes it a shared subscription. It has the default stream. The queue's name is the filter.
pub(crate) const MQTT_STREAM: &str = "liftbridge.mqtt.stream";
/// The text of such a queue when it has no member, and is about to be deleted.
pub(crate) const MQTT_ENDED: &str = "liftbridge.mqtt.ended";

/// Whether the queue belongs to a shared subscription of MQTT. Its members are sessions.
pub fn is_shared_subscription(queue: &Queue) -> bool {
    queue.texts().contains_key(MQTT_STREAM)
}

/// Whether the clients of a queue belong to this cluster. Then no link copies it, and no failover stops it.
pub fn stays_in_its_cluster(queue: &Queue) -> bool {
    is_shared_subscription(queue) || queue.is_jetstream_consumer()
}

/// The messages of a batch that a queue delivers.
pub(super) fn wanted_slice(queue: &Queue, stream: &str, batch: &Batch, detail: Detail) -> Result<LogSlice, BatchError> {
    let subjects = &queue.settings().subjects;
    if !subjects.is_empty() {
        return LogSlice::of_some(batch, detail, |content| {
            let key = String::from_utf8_lossy(content.key().unwrap_or_default());
            subjects.iter().any(|subject| subject.matches(&key))
        });
    }
    match TopicFilter::of(queue) {
        Some(filter) => filter.slice(stream, batch, detail),
        None => LogSlice::of(batch, detail),
    }
}

#[derive(Debug)]
pub(crate) struct TopicFilter {
    pub(crate) filter: Filter,
    streams: TopicStreams,
}

impl TopicFilter {
    /// `None` for an ordinary queue.
    pub(crate) fn of(queue: &Queue) -> Option<Self> {
        let streams = TopicStreams { default: queue.texts().get(MQTT_STREAM)?.clone() };
        Some(Self { filter: queue.name.to_string().try_into().ok()?, streams })
    }

    fn slice(&self, stream: &str, batch: &Batch, detail: Detail) -> Result<LogSlice, BatchError> {
        LogSlice::of_some(batch, detail, |content| {
            let topic = self.streams.topic_in(stream, content.key(), content.header(SUBJECT_HEADER));
            topic.is_some_and(|topic| self.filter.matches(&topic) && subject_of(&topic).is_ok())
        })
    }
}
