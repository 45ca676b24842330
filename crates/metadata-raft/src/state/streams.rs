//! The streams of the cluster, by their unique names.

use std::collections::BTreeMap;
use std::sync::Arc;

use liftbridge_types::{PartitionId, SettingOverrides, StreamId, StreamName, Subject, Timestamp, internal_streams};

use crate::command::{PartitionName, ReplicaCount};
use crate::state::Partition;

/// The committed metadata of one stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stream {
    /// Its id. It tells the stream from a deleted one of the same name.
    pub id: StreamId,
    /// Its name.
    pub name: StreamName,
    /// The subject it is attached to.
    pub subject: Subject,
    /// Its load-balance group, if it is in one.
    pub group: Option<String>,
    /// The number of replicas that was asked for.
    pub replicas: ReplicaCount,
    /// The number of replicas each partition should have. For [`ReplicaCount::UpTo`] it is the full number, even if
    /// the cluster has fewer brokers. A partition with fewer replicas gets new ones as soon as possible.
    pub replica_count: u32,
    /// Settings that differ from the server's.
    pub overrides: SettingOverrides,
    /// When it was created.
    pub created_at: Timestamp,
    /// Whether it belongs to the servers. Earlier releases let users create streams with some of the servers' names.
    pub is_internal: bool,
    /// Whether resuming one partition resumes all paused ones.
    pub resume_all: bool,
    /// Its partitions, by number.
    pub partitions: Vec<Partition>,
}

/// Whether the servers have created a stream with this name and this kind of replica count. No release has let a client
/// ask for [`ReplicaCount::UpTo`] with such a name.
pub(crate) fn is_created_by_servers(name: &str, replicas: ReplicaCount) -> bool {
    internal_streams::named(name).is_some_and(|stream| !stream.was_free || matches!(replicas, ReplicaCount::UpTo(_)))
}

impl Stream {
    /// The fixed number of replicas that each partition should have. 0 = the number depends on how many brokers there
    /// are.
    pub fn replicas_wanted(&self) -> u32 {
        match self.replicas {
            ReplicaCount::EveryBroker | ReplicaCount::UpTo(_) => 0,
            ReplicaCount::Exactly(_) => self.replica_count,
        }
    }

    /// The partition with this number.
    pub fn partition(&self, id: PartitionId) -> Option<&Partition> {
        self.partitions.get(position(id))
    }

    /// The name by which commands refer to one of its partitions.
    pub fn name_of(&self, partition: PartitionId) -> PartitionName {
        PartitionName { stream: self.name.clone(), stream_id: self.id, partition }
    }

    /// Every partition with its number, ascending.
    pub fn numbered_partitions(&self) -> impl Iterator<Item = (PartitionId, &Partition)> {
        (0..).filter_map(PartitionId::new).zip(&self.partitions)
    }

    pub(crate) fn partition_mut(&mut self, id: PartitionId) -> Option<&mut Partition> {
        self.partitions.get_mut(position(id))
    }
}

fn position(id: PartitionId) -> usize {
    usize::try_from(id.get()).unwrap_or(usize::MAX)
}

/// All streams, and the settings for those that have none of their own, as of one index.
#[derive(Clone, Debug)]
pub struct AgreedStreams {
    /// The index.
    pub index: crate::log_index::LogIndex,
    /// The streams, by name.
    pub streams: Vec<Arc<Stream>>,
    /// See [`ClusterState::agreed_settings`](crate::ClusterState::agreed_settings).
    pub settings: Option<Arc<super::AgreedSettings>>,
}

/// Every stream, by name.
///
/// Events and readers share a stream instead of copying it. Changing a shared stream copies that one stream.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Streams {
    by_name: BTreeMap<StreamName, Arc<Stream>>,
}

impl Streams {
    /// The stream with this name.
    pub fn get(&self, name: &str) -> Option<&Arc<Stream>> {
        self.by_name.get(name)
    }

    /// Every stream, by name.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &Arc<Stream>> {
        self.by_name.values()
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Arc<Stream>> {
        self.by_name.values_mut()
    }

    pub(crate) fn get_mut(&mut self, name: &StreamName) -> Option<&mut Stream> {
        self.get_shared_mut(name).map(Arc::make_mut)
    }

    /// The stream as it is shared, for callers that may have nothing to change. It is not copied yet.
    pub(crate) fn get_shared_mut(&mut self, name: &StreamName) -> Option<&mut Arc<Stream>> {
        self.by_name.get_mut(name)
    }

    pub(crate) fn insert(&mut self, stream: Arc<Stream>) {
        self.by_name.insert(stream.name.clone(), stream);
    }

    pub(crate) fn remove(&mut self, name: &StreamName) -> Option<Arc<Stream>> {
        self.by_name.remove(name)
    }
}
