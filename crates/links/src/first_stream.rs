//! A mirror remembers the stream with which its line of mirrors began. Kafka's topic id is made of that one, because
//! some clients take another id for another topic, and never read on.

use liftbridge_broker::MirroredStream;
use liftbridge_proto::v1::{FirstStream, SourceStream, StoredStream};
use liftbridge_types::{NAME_BYTES_MAX, StreamId};

use crate::Links;
use crate::stored::Stream;

impl Links {
    /// What the mirrors of this stream inherit.
    pub(crate) fn first_stream_of(&self, stream: &Stream) -> FirstStream {
        let itself = || FirstStream { cluster_id: self.broker.cluster_id(), stream_id: stream.agreed.id.get() };
        stream.stored.first_stream.clone().unwrap_or_else(itself)
    }

    /// For a stream that becomes a mirror of `source`. A running mirror keeps its topic id, for its own readers' sake.
    pub(crate) fn inherit_first_stream(&self, name: &str, own: &mut StoredStream, source: &SourceStream) {
        // Under another name it is another topic. An older server here would go on showing the stream's own id.
        if name != source.name || self.local().check_failover_level().is_err() {
            return;
        }
        if let Some(first) = source.first_stream.as_ref().filter(|first| first.cluster_id.len() <= NAME_BYTES_MAX) {
            own.first_stream = Some(first.clone());
        }
    }
}

impl Stream {
    /// `None` if it has never been a mirror. A merge has offsets of its own, so no consumer moves to it.
    pub(crate) fn into_mirrored(self) -> Option<MirroredStream> {
        let is_mirror = self.stored.mirrored.is_some();
        if !is_mirror && self.stored.generation == 0 {
            return None;
        }
        let first = self.stored.first_stream.map(|first| liftbridge_broker::FirstStream {
            cluster_id: first.cluster_id,
            id: StreamId::new(first.stream_id),
        });
        Some(MirroredStream { id: self.agreed.id, is_mirror, first })
    }
}
