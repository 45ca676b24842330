//! The ids of topics. A mirror has the id of its source, so a client that moves between them sees one topic.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use liftbridge_broker::{Broker, MirroredStream};
use liftbridge_kafka_codec::Uuid;
use liftbridge_types::StreamId;
use parking_lot::RwLock;

/// Makes topic ids of stream ids, and knows which topics other clusters have too.
#[derive(Debug)]
pub(crate) struct TopicIds {
    broker: Broker,
    own: ClusterPrefix,
    mirrored: RwLock<Arc<MirroredTopics>>,
}

/// Whether other clusters have a topic with the same offsets. A source learns that only at its first failover.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TopicRole {
    Local,
    Mirror,
    FormerMirror,
}

/// The upper half of an id stands for the cluster, so that a client notices an unrelated topic at the same address.
#[derive(Clone, Copy, Debug)]
struct ClusterPrefix(u128);

/// The topics that are not [`TopicRole::Local`], in one version of the metadata.
#[derive(Debug, Default)]
struct MirroredTopics {
    version: u64,
    roles: BTreeMap<StreamId, TopicRole>,
    inherited_ids: BTreeMap<StreamId, Uuid>,
    by_inherited_id: BTreeMap<Uuid, StreamId>,
}

impl ClusterPrefix {
    fn of(cluster_id: &str) -> Self {
        // The first bits are fixed, so that the text of an id never begins with `-`, which tools read as an option.
        Self((0x4c42 << 112) | (u128::from(crc32fast::hash(cluster_id.as_bytes())) << 64))
    }

    fn topic_id(self, stream: StreamId) -> Uuid {
        Uuid(self.0 | u128::from(stream.get()))
    }

    fn stream(self, id: Uuid) -> Option<StreamId> {
        u64::try_from(id.0 ^ self.0).ok().map(StreamId::new)
    }
}

impl MirroredTopics {
    /// Another cluster chooses the inherited ids. None may lead the clients of another topic to its mirror.
    fn new(version: u64, mut streams: Vec<MirroredStream>, is_of_local_stream: impl Fn(Uuid) -> bool) -> Self {
        let mut topics = Self { version, ..Self::default() };
        streams.sort_unstable_by_key(|stream| stream.id);
        for stream in streams {
            topics.roles.insert(stream.id, if stream.is_mirror { TopicRole::Mirror } else { TopicRole::FormerMirror });
            let Some(first) = stream.first else { continue };
            let id = ClusterPrefix::of(&first.cluster_id).topic_id(first.id);
            if !is_of_local_stream(id) && !topics.by_inherited_id.contains_key(&id) {
                topics.inherited_ids.insert(stream.id, id);
                topics.by_inherited_id.insert(id, stream.id);
            }
        }
        topics
    }
}

impl TopicIds {
    pub(crate) fn new(broker: &Broker) -> Self {
        Self { broker: broker.clone(), own: ClusterPrefix::of(&broker.cluster_id()), mirrored: RwLock::default() }
    }

    pub(crate) fn of(&self, stream: StreamId) -> Uuid {
        self.mirrored().inherited_ids.get(&stream).copied().unwrap_or_else(|| self.own.topic_id(stream))
    }

    pub(crate) fn stream(&self, id: Uuid) -> Option<StreamId> {
        self.mirrored().by_inherited_id.get(&id).copied().or_else(|| self.own.stream(id))
    }

    pub(crate) fn role(&self, stream: StreamId) -> TopicRole {
        self.mirrored().roles.get(&stream).copied().unwrap_or(TopicRole::Local)
    }

    /// The table is made anew after a change of the metadata, so that other requests decode nothing.
    fn mirrored(&self) -> Arc<MirroredTopics> {
        let version = self.broker.kafka().metadata_version();
        let known = Arc::clone(&self.mirrored.read());
        if known.version >= version {
            return known;
        }
        let Some(streams) = self.broker.kafka().mirrored_streams() else { return known };
        let local = LazyCell::new(|| self.local_streams());
        let is_of_local_stream = |id| self.own.stream(id).is_some_and(|stream| local.contains(&stream));
        let made = Arc::new(MirroredTopics::new(version, streams, is_of_local_stream));
        let mut known = self.mirrored.write();
        if known.version < version {
            *known = made;
        }
        Arc::clone(&known)
    }

    fn local_streams(&self) -> BTreeSet<StreamId> {
        self.broker.links().state(|state| state.streams().iter().map(|stream| stream.id).collect())
    }
}

#[cfg(test)]
mod tests {
    use liftbridge_broker::FirstStream;

    use super::*;

    #[test]
    fn a_mirror_cannot_take_the_id_of_another_topic() {
        let first = StreamId::new(7);
        let mirror = |id, cluster_id: &str| MirroredStream {
            id: StreamId::new(id),
            is_mirror: true,
            first: Some(FirstStream { cluster_id: cluster_id.to_owned(), id: first }),
        };
        let local = ClusterPrefix::of("us").topic_id(first);
        let topics =
            MirroredTopics::new(1, vec![mirror(30, "eu"), mirror(20, "eu"), mirror(10, "us")], |id| id == local);
        assert_eq!(
            Vec::from_iter(topics.inherited_ids),
            [(StreamId::new(20), ClusterPrefix::of("eu").topic_id(first))]
        );
    }
}
