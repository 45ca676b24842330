//! The port to the links. They run above the broker, because they are clients of other clusters.

use std::collections::BTreeMap;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use liftbridge_metadata_raft::CataloguedStream;
use liftbridge_types::{LinkedStream, Offset, PartitionId, StreamId, StreamName, StreamSettings};

/// The links on this server.
pub trait LinkService: Send + Sync {
    /// Answers the links on another server of this cluster.
    fn answer(&self, question: Bytes) -> BoxFuture<'_, Bytes>;

    /// The part of the status that this server knows.
    fn local_status(&self) -> Vec<LinkedStream>;

    /// The status of the whole cluster.
    fn status(&self) -> BoxFuture<'_, Vec<LinkedStream>>;

    /// One entry for each row of the local status that needs an operator.
    fn degraded_links(&self) -> Vec<DegradedLink>;

    /// What the last check has found for each link with mirrors. Empty unless this server is the controller.
    fn failover_readiness(&self) -> Vec<FailoverReadiness>;

    /// Whether the registry was taken over, and has not yet skipped the ids that its former source may have given out.
    fn has_to_skip_schema_ids(&self) -> bool;

    /// What the partitions of a stream have to remember when it is restored with these pointers.
    fn restored_values(&self, stream: &CataloguedStream) -> BTreeMap<PartitionId, Bytes>;

    /// The streams that are mirrors, or have been.
    fn mirrored_streams(&self) -> Vec<MirroredStream>;

    /// Asks the source of a mirror for the highest offset with which a consumer can come from there. `None` if that is
    /// unknown.
    fn source_end(&self, mirror: StreamName, partition: PartitionId) -> BoxFuture<'_, Option<Offset>>;

    /// Whether a link leads to this cluster.
    fn has_link_to(&self, cluster_id: &str) -> bool;

    /// Whether a failover has moved this queue to another cluster, so that it must not deliver from the stream here.
    fn has_queue_moved(&self, stream: &str, queue: &str) -> bool;

    /// Why a client must not give these settings to a stream, if they would make it an unfit copy of its source.
    fn objection_to_settings(&self, stream: &str, wanted: &StreamSettings) -> Option<String>;

    /// Whether a merge brings messages of other clusters into the stream.
    fn is_merged_into(&self, stream: &str) -> bool;
}

/// A link that needs an operator, for itself or for one of its streams.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DegradedLink {
    /// Its name. Empty if a stream has no link to its source.
    pub link: String,
    /// The state of the fault, or else that of the warning.
    pub state: String,
    /// Whether it degrades the cluster. What one user can do to its own stream is only a warning.
    pub is_fault: bool,
}

/// Whether a failover of a link's mirrors would work. `None` = unknown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FailoverReadiness {
    /// The name of the link.
    pub link: String,
    /// For a planned switch.
    pub can_switch: Option<bool>,
    /// For a takeover.
    pub can_take_over: Option<bool>,
}

/// A stream that is a mirror, or has been one. Its clients may come from another cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MirroredStream {
    /// Its id here.
    pub id: StreamId,
    /// Whether it is a mirror now.
    pub is_mirror: bool,
    /// `None` if it has a topic id of its own.
    pub first: Option<FirstStream>,
}

/// The stream with which a line of mirrors began.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FirstStream {
    /// Its cluster.
    pub cluster_id: String,
    /// Its id there.
    pub id: StreamId,
}
