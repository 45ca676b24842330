//! What the cluster knows about its archive. The lists of the archived messages are in the store.

use std::collections::BTreeMap;
use std::sync::Arc;

use liftbridge_types::{ArchiveId, ArchivePointer, ArchiveWriter, BrokerId, ObjectId, Offset};

use crate::log_index::LogIndex;

/// Where the archive of a cluster is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ArchiveLocation {
    /// The cluster. Its id is the name of the archive's folder.
    pub cluster_id: String,
    /// The store with that folder, such as `s3://bucket/prefix`.
    pub url: String,
}

impl ArchiveLocation {
    /// The id of the archive.
    pub fn id(&self) -> ArchiveId {
        ArchiveId::of_cluster(&self.cluster_id)
    }
}

/// The end of a server's round.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RoundAnswer {
    /// The newest request when the round began.
    pub request: LogIndex,
    /// Why some messages were not uploaded.
    pub trouble: Option<String>,
}

/// The newest process of a broker that has announced itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Uploader {
    /// The process.
    pub writer: ArchiveWriter,
    /// Every upload up to this number is referred to, or never will be.
    pub settled: u64,
    /// The names and check values of its master keys.
    pub keys: Vec<(String, u32)>,
    /// The broker's answer to the newest request that it has worked on.
    pub answer: RoundAnswer,
}

/// The archives, the servers that upload, and the requests for rounds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ArchiveState {
    /// The cluster's own archive, and those from which streams were restored.
    pub locations: BTreeMap<ArchiveId, ArchiveLocation>,
    /// By broker.
    pub uploaders: BTreeMap<BrokerId, Uploader>,
    /// The newest request for a round.
    pub requested: LogIndex,
    /// The newest one for a backup.
    pub backup_requested: LogIndex,
    /// The newest one that names damaged objects.
    pub mending_requested: LogIndex,
    /// Those objects.
    pub damaged: Vec<ObjectId>,
}

impl ArchiveState {
    /// The request for a backup that this broker has not answered yet.
    pub fn backup_open_on(&self, broker: &BrokerId) -> Option<LogIndex> {
        let answered = self.uploaders.get(broker)?.answer.request;
        (self.backup_requested > answered).then_some(self.backup_requested)
    }
}

/// The archived messages of one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartitionArchive {
    /// Counts the changes of `pointer`.
    pub version: u64,
    /// `None` before the first upload.
    pub pointer: Option<Arc<ArchivePointer>>,
    /// Restored messages that the leader still has to copy into its log.
    pub source: Option<Arc<ArchivePointer>>,
    /// Replicas keep nothing before this offset. Earlier messages are read from the archive.
    pub local_start: Offset,
}
