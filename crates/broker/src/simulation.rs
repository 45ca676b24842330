//! Drives a broker that has no threads, and shows its insides to the checkers of a simulation.

use std::ops::{Deref, Range};
use std::sync::Arc;

use liftbridge_metadata_raft::{Applied, Command, Metadata, Part, ProposalOutcome, Stream};
use liftbridge_partition::{Clock, Partition, PeerEvent, forbid_threads};
use liftbridge_types::{BrokerIncarnation, LeaderEpoch, Offset, PartitionId, StreamId};

use crate::broker::Broker;
use crate::config::BrokerConfig;
use crate::directories;
use crate::disk_watch::{DiskOperation, OpenOperation};
use crate::errors::StartError;
use crate::node::Node;
use crate::rules::REMOVED;
use crate::start::{Start, begin_node};

/// A broker whose raft node and partitions work only when they are told to. Its tasks run on the caller's runtime.
#[derive(Clone, Debug)]
pub struct Probe(Arc<Node>);

/// A replica on that broker.
#[derive(Clone, Debug)]
pub struct ReplicaProbe {
    /// The id of its stream.
    pub stream: StreamId,
    /// The newest leadership that its broker knows. The replica hears of it in its next turn.
    pub leader_epoch: LeaderEpoch,
    replica: Arc<Partition>,
}

impl Probe {
    /// Like [`Broker::begin`]. `observe` sees each change of the metadata when it is applied.
    ///
    /// # Errors
    /// See [`Broker::begin`].
    pub async fn begin(
        config: BrokerConfig,
        clock: Arc<dyn Clock>,
        observe: impl Fn(&Applied) + Send + 'static,
    ) -> Result<(Self, Start), StartError> {
        forbid_threads();
        begin_node(config, clock, observe).await.map(|(node, start)| (Self(node), start))
    }

    /// The handle for clients.
    pub fn broker(&self) -> Broker {
        Broker::of(Arc::clone(&self.0))
    }

    /// Its copy of the metadata. Raft runs in [`Metadata::step`].
    pub fn metadata(&self) -> &Metadata {
        &self.0.member.metadata
    }

    /// Lets the partitions do the work that is queued or due. Returns those that had a turn.
    pub fn work(&self) -> Vec<Arc<Partition>> {
        self.0.replicas.host.work()
    }

    /// Shows the disk watch a sync that returns when the result is dropped.
    pub fn begin_sync(&self) -> OpenOperation {
        self.0.member.disk.begin(DiskOperation::Sync)
    }

    /// Whether it takes itself for the controller.
    pub fn controls(&self) -> bool {
        self.0.member.raft_status.borrow().part == Part::Controller
    }

    /// Its incarnation; `None` until the cluster has registered it.
    pub fn incarnation(&self) -> Option<BrokerIncarnation> {
        self.0.member.incarnation()
    }

    /// Proposes any command. Returns its index as soon as it is committed.
    pub async fn propose(&self, command: Command) -> ProposalOutcome {
        self.0.member.agreement.agree(command).await
    }

    /// All its replicas, also those that other brokers have taken over.
    pub fn replicas(&self) -> Vec<ReplicaProbe> {
        let mut replicas = Vec::new();
        for stream in self.0.replicas.streams.all() {
            replicas.extend(stream.partitions.iter().filter_map(|partition| {
                let replica = Arc::clone(partition.former_replica()?);
                Some(ReplicaProbe { stream: stream.id, leader_epoch: partition.leadership().1, replica })
            }));
        }
        replicas
    }

    /// Its replica of a partition, in the stream that has this name now.
    pub fn replica(&self, stream: &str, partition: PartitionId) -> Option<ReplicaProbe> {
        let stream = self.0.replicas.streams.get(stream)?;
        let partition = stream.partition(partition)?;
        let replica = Arc::clone(partition.former_replica()?);
        Some(ReplicaProbe { stream: stream.id, leader_epoch: partition.leadership().1, replica })
    }

    /// Ends it as a crash does. Its files are closed even if other handles are left.
    pub fn kill(&self) {
        self.0.member.metadata.abandon();
        self.0.replicas.host.stop(false);
        // A partition whose workers are stopped gives up at its next event.
        self.replicas().iter().for_each(|replica| drop(replica.shutdown()));
    }
}

impl ReplicaProbe {
    /// The directory of its files.
    pub fn directory(&self) -> String {
        directories::of_partition(self.stream, &self.route().stream, self.route().partition)
    }

    /// Reports that a reader found these records damaged.
    pub fn on_damage(&self, offsets: Range<Offset>) {
        self.hear(PeerEvent::Damage { offsets });
    }
}

impl Deref for ReplicaProbe {
    type Target = Arc<Partition>;

    fn deref(&self) -> &Self::Target {
        &self.replica
    }
}

/// Whether a broker ends for this reason because it was removed from its cluster.
pub fn is_removal(reason: &str) -> bool {
    reason.contains(REMOVED)
}

/// The directory of a partition's files on its broker's volume.
pub fn partition_directory(stream: &Stream, partition: PartitionId) -> String {
    directories::of_partition(stream.id, &stream.name, partition)
}
