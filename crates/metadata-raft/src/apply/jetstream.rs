//! The rules for JetStream's streams and consumers that must hold although several servers change them at once.

use liftbridge_types::{JetStreamSettings, StreamName, TopicConfigs};

use crate::cluster_state::ClusterState;
use crate::rejection::Rejection;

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

    /// A new stream of the same name must not inherit the consumers of a deleted one.
    pub(super) fn remove_jetstream_consumers(&mut self, stream: &StreamName) {
        let own =
            self.queues.iter().filter(|queue| queue.is_jetstream_consumer() && queue.streams.contains_key(stream));
        for id in Vec::from_iter(own.map(|queue| queue.id)) {
            self.queues.remove(id);
        }
    }
}
