//! The queue of an MQTT shared subscription delivers only the messages of its topics.

use liftbridge_commitlog::{Batch, BatchError};
use liftbridge_metadata_raft::Queue;
use liftbridge_mqtt_state::{Filter, TopicStreams, subject_of};
use liftbridge_queues::{Detail, LogSlice};
use liftbridge_types::SUBJECT_HEADER;

/// The text of a queue that makes it a shared subscription. It has the default stream. The queue's name is the filter.
pub(crate) const MQTT_STREAM: &str = "liftbridge.mqtt.stream";
/// The text of such a queue when it has no member, and is about to be deleted.
pub(crate) const MQTT_ENDED: &str = "liftbridge.mqtt.ended";

/// Whether the queue belongs to a shared subscription of MQTT. Its members are sessions, which stay in their cluster.
/// So a link does not copy such a queue, and a failover does not stop it.
pub fn is_shared_subscription(queue: &Queue) -> bool {
    queue.texts().contains_key(MQTT_STREAM)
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

    pub(super) fn slice(&self, stream: &str, batch: &Batch, detail: Detail) -> Result<LogSlice, BatchError> {
        LogSlice::of_some(batch, detail, |content| {
            let topic = self.streams.topic_in(stream, content.key(), content.header(SUBJECT_HEADER));
            topic.is_some_and(|topic| self.filter.matches(&topic) && subject_of(&topic).is_ok())
        })
    }
}
