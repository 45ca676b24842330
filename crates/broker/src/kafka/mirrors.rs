//! The streams that have the same offsets in another cluster, and the gaps that takeovers have left in them.

use std::ops::Range;

use liftbridge_boxed::boxed;
use liftbridge_metadata_raft::FAILOVER_LEVEL;
use liftbridge_types::{Offset, PartitionId, StreamId};

use crate::broker::KafkaCalls;
use crate::link_service::MirroredStream;

impl KafkaCalls<'_> {
    /// A number that grows with each change of the metadata.
    pub fn metadata_version(self) -> u64 {
        self.node.member.metadata.applied().get()
    }

    /// `None` if the links of this server do not run.
    pub fn mirrored_streams(self) -> Option<Vec<MirroredStream>> {
        Some(self.node.link_service()?.mirrored_streams())
    }

    /// Whether a link leads to this cluster.
    pub fn has_link_to(self, cluster_id: &str) -> bool {
        self.node.link_service().is_some_and(|links| links.has_link_to(cluster_id))
    }

    /// See [`LinkService::source_end`](crate::LinkService::source_end).
    #[boxed]
    pub async fn source_end(self, stream: StreamId, partition: PartitionId) -> Option<Offset> {
        let name = self.stream_by_id(stream)?.name.clone();
        self.node.link_service()?.source_end(name, partition).await
    }

    /// Whether all servers of the cluster know that the clients of such streams move.
    pub fn knows_failovers(self) -> bool {
        self.feature_level() >= FAILOVER_LEVEL
    }

    /// The offsets that takeovers have skipped in a partition, ascending.
    pub fn gaps(self, stream: StreamId, partition: PartitionId) -> Vec<Range<Offset>> {
        let Some(stream) = self.node.replicas.streams.get_by_id(stream) else { return Vec::new() };
        self.node.member.metadata.state().links().gaps(stream.name.as_str(), partition).to_vec()
    }
}
