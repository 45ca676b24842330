//! The rules for JetStream's streams and consumers that must hold although several servers change them at once.

use liftbridge_types::{JetStreamSettings, RetentionPolicy, StreamName, TopicConfigs};

use crate::cluster_state::ClusterState;
use crate::rejection::Rejection;
use crate::state::Queue;

impl ClusterState {
    /// A publish gets one ack, so no two JetStream streams may take the same subject.
    pub(super) fn check_jetstream_subjects(&self, name: &StreamName, configs: &TopicConfigs) -> Result<(), Rejection> {
        let Some(own) = JetStreamSettings::of(configs) else { return Ok(()) };
        let others = self.streams.iter().filter(|stream| stream.name != *name);
        let others = others.filter_map(|stream| JetStreamSettings::of(&stream.overrides.topic_configs));
        let mut taken = others.flat_map(|other| other.subjects);
        if taken.any(|taken| own.subjects.iter().any(|subject| subject.overlaps(&taken))) {
            return Err(Rejection::SubjectsOverlap);
        }
        Ok(())
    }

    /// Whether this is a consumer of a work queue, and another consumer of that has some of its subjects.
    pub(super) fn shares_jobs(&self, queue: &Queue) -> bool {
        let is_work_queue = |name: &&StreamName| {
            let settings =
                self.streams.get(name.as_str()).and_then(|it| JetStreamSettings::of(&it.overrides.topic_configs));
            settings.is_some_and(|settings| settings.retention == RetentionPolicy::WorkQueue)
        };
        let Some(stream) = queue.streams.keys().find(is_work_queue) else { return false };
        let mut consumers =
            self.queues.iter().filter(|it| it.is_jetstream_consumer() && it.streams.contains_key(stream));
        consumers.any(|other| other.name != queue.name && other.shares_subjects_with(&queue.settings().subjects))
    }

    /// A new stream of the same name must not inherit the consumers of a deleted one.
    pub(super) fn remove_jetstream_consumers(&mut self, stream: &StreamName) {
        let own =
            self.queues.iter().filter(|queue| queue.is_jetstream_consumer() && queue.streams.contains_key(stream));
        for id in Vec::from_iter(own.map(|queue| queue.id)) {
            self.queues.remove(id);
        }
    }
}
