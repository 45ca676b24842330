//! The part of the metadata that a restore needs. The servers keep copies of it in the object store.

use std::sync::Arc;

use liftbridge_auth::AccessState;
use liftbridge_types::{ArchivePointer, BrokerIncarnation, ObjectId, PartitionId, StreamId, Timestamp};

use crate::cluster_state::ClusterState;
use crate::command::CreateStream;
use crate::log_index::LogIndex;
use crate::state::{ArchiveLocation, Linked, Partition, Queue, Stream, Table};

/// The streams and rights of a cluster at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Catalogue {
    /// The cluster.
    pub cluster_id: String,
    /// The state is that of this index, or of a later one.
    pub index: LogIndex,
    /// When the round before it was requested.
    pub time: Timestamp,
    /// By name.
    pub streams: Vec<CataloguedStream>,
    /// The archives that the pointers may refer to.
    pub locations: Vec<ArchiveLocation>,
    /// The processes that could still commit uploads.
    pub writers: Vec<CataloguedWriter>,
    /// Rules, roles, users and quotas, without the keys for tokens.
    pub access: AccessState,
    /// Cursors from an import. Those of a cluster are in its stream `__cursors`.
    pub cursors: Vec<CataloguedCursor>,
    /// By name. What they have done is in the stream `__queues`.
    pub queues: Vec<Arc<Queue>>,
    /// By id. Their files are not part of a backup.
    pub tables: Vec<Arc<Table>>,
}

/// One stream of a catalogue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CataloguedStream {
    /// Its id in its cluster.
    pub id: StreamId,
    /// The command that would create it.
    pub definition: CreateStream,
    /// The messages of each partition.
    pub pointers: Vec<ArchivePointer>,
    /// The partitions that refuse publishes.
    pub readonly: Vec<PartitionId>,
    /// What links know of it, such as the gaps of takeovers.
    pub linked: Option<Linked>,
}

/// The present process of one broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CataloguedWriter {
    /// Its incarnation.
    pub incarnation: BrokerIncarnation,
    /// `None` if it had not announced itself.
    pub salt: Option<u32>,
    /// Every upload up to this number is referred to, or never will be.
    pub settled: u64,
}

/// A position in a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CataloguedCursor {
    /// The name of the cursor.
    pub cursor: String,
    /// The stream.
    pub stream: String,
    /// The partition.
    pub partition: i32,
    /// The position as the API numbers it.
    pub position: i64,
}

impl Catalogue {
    /// Whether no later state of the cluster can begin to refer to this object of its own archive.
    pub fn is_settled(&self, object: ObjectId) -> bool {
        match self.writers.iter().find(|writer| writer.incarnation == object.writer.incarnation) {
            Some(CataloguedWriter { salt: Some(salt), settled, .. }) => {
                *salt != object.writer.salt || object.number <= *settled
            }
            Some(_) => false,
            None => object.writer.incarnation.get() <= self.index.get(),
        }
    }

    /// The pointers of all partitions.
    pub fn pointers(&self) -> impl Iterator<Item = &ArchivePointer> {
        self.streams.iter().flat_map(|stream| &stream.pointers)
    }
}

impl ClusterState {
    /// The catalogue of this state, which has applied `index` at least.
    pub fn catalogue(&self, index: LogIndex, time: Timestamp) -> Catalogue {
        let writers = self.brokers.iter().map(|(id, broker)| {
            let incarnation = broker.incarnation;
            let uploader = self.archive.uploaders.get(id).filter(|it| it.writer.incarnation == incarnation);
            let (salt, settled) = (uploader.map(|it| it.writer.salt), uploader.map_or(0, |it| it.settled));
            CataloguedWriter { incarnation, salt, settled }
        });
        Catalogue {
            cluster_id: self.cluster_id.clone(),
            index,
            time,
            streams: self
                .streams
                .iter()
                .map(|stream| catalogued(stream, self.links.streams.get(&stream.name)))
                .collect(),
            locations: self.archive.locations.values().cloned().collect(),
            writers: writers.collect(),
            access: AccessState { token_keys: Arc::default(), decoy_key: None, ..(*self.access).clone() },
            cursors: Vec::new(),
            queues: self.queues.iter().cloned().collect(),
            tables: self.tables.alive().cloned().collect(),
        }
    }
}

impl Stream {
    /// The command that would create this stream.
    pub fn definition(&self) -> CreateStream {
        CreateStream {
            name: self.name.clone(),
            subject: self.subject.clone(),
            group: self.group.clone(),
            partitions: u32::try_from(self.partitions.len()).unwrap_or(u32::MAX),
            replicas: self.replicas,
            overrides: self.overrides.clone(),
            at: self.created_at,
        }
    }
}

fn catalogued(stream: &Stream, linked: Option<&Linked>) -> CataloguedStream {
    let pointer = |partition: &Partition| match partition.archive.source.clone().or_else(|| partition.archived()) {
        Some(pointer) => Arc::unwrap_or_clone(pointer),
        None => ArchivePointer::empty_at(partition.trimmed_to),
    };
    CataloguedStream {
        id: stream.id,
        definition: stream.definition(),
        pointers: stream.partitions.iter().map(pointer).collect(),
        readonly: stream.numbered_partitions().filter(|(_, it)| it.readonly).map(|(id, _)| id).collect(),
        linked: linked.cloned(),
    }
}
