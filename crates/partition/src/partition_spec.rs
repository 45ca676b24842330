//! The parameters for opening a partition.

use std::sync::Arc;

use liftbridge_replication::Assignment;
use liftbridge_types::{ArchivePointer, BrokerId, BrokerIncarnation, StreamId, StreamSettings};

use crate::requests::PartitionRoute;

/// The parameters for opening a partition.
#[derive(Clone, Debug)]
pub struct PartitionSpec {
    /// Its stream, number and subjects.
    pub route: Arc<PartitionRoute>,
    /// Where its files are on the volume, or will be once it has a record. A stream that is created again under the
    /// same name has another directory.
    pub directory: String,
    /// The id of its stream.
    pub stream_id: StreamId,
    /// This broker.
    pub broker_id: BrokerId,
    /// The incarnation of this broker; `None` until the metadata log has assigned it. Until then this broker takes
    /// no part in a partition with several replicas.
    pub incarnation: Option<BrokerIncarnation>,
    /// The partition's replicas, as committed to the metadata log. The minimum of in-sync replicas comes from the
    /// settings, up to the assignment's `in_sync_min`.
    pub assignment: Assignment,
    /// The settings of its stream.
    pub settings: StreamSettings,
    /// Its messages in the archive.
    pub archived: Option<Arc<ArchivePointer>>,
    /// Whether it begins read-only.
    pub readonly: bool,
    /// Whether it begins paused. Then none of its files stays open, and none is created.
    pub paused: bool,
}
