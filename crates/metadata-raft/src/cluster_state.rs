//! The cluster's committed metadata as a pure state machine. What each command does is in module `apply`.
//!
//! Invariant: the state after a command depends only on the state before it, the command and its index. There is no
//! clock, no randomness and no unordered iteration. So every server that applies the same log reaches the same state.

use std::sync::Arc;

use liftbridge_auth::{AccessChange, AccessState};
use liftbridge_types::{BrokerId, PartitionId};

use crate::apply::{activity_of_consumer, can_start_moves};
use crate::cluster_event::{ClusterEvent, merge_reassignments};
use crate::command::{BALANCING_LEVEL, Command, PartitionChange};
use crate::digest::Digest;
use crate::log_index::LogIndex;
use crate::rejection::Rejection;
use crate::state::{
    ActivityBacklog, AgreedSettings, ArchiveState, Balancing, Brokers, Groups, Links, Moves, Nodes, Partition,
    PlacementState, Producers, Queues, Stream, Streams, Tables,
};

/// The newest feature level this software supports. A state with a higher one was written by a newer version.
///
/// Level 1 is a cluster of one server. Level 2 allows several: members, fencing, and changes of the in-sync replicas.
/// Level 3 is not used. Level 4 allows the journal. Level 5 allows rules, users and quotas. Level 6 allows
/// idempotent producers, message ids and atomic batches. Level 7 allows Kafka's protocol and adding partitions.
/// Level 8 allows maintenance and stops in steps. Level 9 allows an archive, restores and imports.
/// Level 10 ties producers to their users, and gives each user a share of the tables that all users fill.
/// Level 11 adds transactions. Level 12 adds Kafka's groups of the type `consumer`. Level 13 adds queues.
/// Level 14 adds schemas. Level 15 adds links to other clusters.
/// Level 16 records lost messages and unclean elections, marks internal streams, and gives queues their owners.
/// The constant of each later level says what it adds.
pub const FEATURE_LEVEL: u32 = crate::REMOVALS_LEVEL;

/// The feature level from which servers keep MQTT's sessions, and rules can have `{user}` in a subject.
pub const MQTT_LEVEL: u32 = 22;

/// The feature level from which MQTT's sessions are stored in parts, its retained messages know their offsets, and
/// rules can have `{client}` in a subject.
pub const MQTT_PARTS_LEVEL: u32 = 25;

/// The feature level that a cluster of several servers needs. Every release supports it.
pub const CLUSTER_LEVEL: u32 = 2;

/// The feature level from which a server may keep messages in its journal.
pub const JOURNAL_LEVEL: u32 = 4;

/// The feature level from which a server's journal is a ring, whose files have format 2.
pub const JOURNAL_RING_LEVEL: u32 = 20;

/// The committed metadata up to one index of the metadata log.
///
/// Invariants:
/// - A partition's leader is one of its in-sync replicas. Those are among its replicas, and all replicas are brokers.
/// - A leader is not fenced. If a partition has several in-sync replicas, none is fenced. If it has one, that one may
///   be.
/// - Eligible replicas are replicas that are not in sync. There are none if a leader has enough in-sync replicas to
///   commit.
/// - A leader epoch belongs to one leader of its partition forever.
/// - A group's coordinator is not fenced. Every group has a coordinator while any broker is not fenced.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterState {
    pub(crate) cluster_id: String,
    /// The digest of all entries that led to this state. `None` if software without digests took a snapshot on the
    /// way.
    pub(crate) digest: Option<Digest>,
    pub(crate) feature_level: u32,
    pub(crate) nodes: Nodes,
    pub(crate) brokers: Brokers,
    pub(crate) streams: Streams,
    pub(crate) groups: Groups,
    /// `None` if activity is not published.
    pub(crate) activity: Option<ActivityBacklog>,
    pub(crate) access: Arc<AccessState>,
    pub(crate) producers: Arc<Producers>,
    pub(crate) archive: ArchiveState,
    pub(crate) queues: Queues,
    pub(crate) tables: Tables,
    pub(crate) links: Links,
    pub(crate) placement: PlacementState,
}

impl ClusterState {
    /// The state of a cluster that was just founded, at the feature level that every release supports.
    pub fn founded(cluster_id: String) -> Self {
        Self {
            digest: Some(Digest::founded(&cluster_id)),
            cluster_id,
            feature_level: CLUSTER_LEVEL,
            nodes: Nodes::default(),
            brokers: Brokers::default(),
            streams: Streams::default(),
            groups: Groups::default(),
            activity: None,
            access: Arc::default(),
            producers: Arc::default(),
            archive: ArchiveState::default(),
            queues: Queues::default(),
            tables: Tables::default(),
            links: Links::default(),
            placement: PlacementState::default(),
        }
    }

    /// The state of a cluster that was just founded at this feature level. A new cluster balances itself and has few
    /// voters. An upgraded one does not, because its operators do not expect it.
    pub fn founded_at(cluster_id: String, feature_level: u32) -> Self {
        let mut state = Self { feature_level, ..Self::founded(cluster_id) };
        state.placement.balancing.is_on = state.queues_moves();
        state.placement.has_few_voters = state.queues_moves();
        state
    }

    /// Completes a state that was decoded from a snapshot: counts the brokers' loads, and lists their replicas.
    pub(crate) fn with_loads_counted(mut self) -> Self {
        self.streams.iter().for_each(|stream| self.brokers.replicas.add_stream(stream));
        let partitions = self.streams.iter().flat_map(|stream| &stream.partitions);
        for partition in partitions.filter(|partition| !partition.paused) {
            self.brokers.count_open(partition);
        }
        self
    }

    /// The cluster's id.
    pub fn cluster_id(&self) -> &str {
        &self.cluster_id
    }

    /// The feature level that the cluster has reached. It rises once every server supports the next one.
    pub fn feature_level(&self) -> u32 {
        self.feature_level
    }

    /// The members of the raft group.
    pub fn nodes(&self) -> &Nodes {
        &self.nodes
    }

    /// The brokers.
    pub fn brokers(&self) -> &Brokers {
        &self.brokers
    }

    /// The settings that all servers go by. `None` until each of them has declared its own.
    pub fn agreed_settings(&self) -> Option<&Arc<AgreedSettings>> {
        self.brokers.agreed_settings.as_ref()
    }

    /// The streams.
    pub fn streams(&self) -> &Streams {
        &self.streams
    }

    /// The consumer groups.
    pub fn groups(&self) -> &Groups {
        &self.groups
    }

    /// The activity that is still to be published. `None` if activity is not published.
    pub fn activity(&self) -> Option<&ActivityBacklog> {
        self.activity.as_ref()
    }

    /// The rules, users and quotas.
    pub fn access(&self) -> &Arc<AccessState> {
        &self.access
    }

    /// The producers that have a name.
    pub fn producers(&self) -> &Producers {
        &self.producers
    }

    /// The archives, the servers that upload, and the requests for rounds.
    pub fn archive(&self) -> &ArchiveState {
        &self.archive
    }

    /// The queues.
    pub fn queues(&self) -> &Queues {
        &self.queues
    }

    /// The Iceberg tables.
    pub fn tables(&self) -> &Tables {
        &self.tables
    }

    /// The links to other clusters.
    pub fn links(&self) -> &Links {
        &self.links
    }

    /// The settings of balancing.
    pub fn balancing(&self) -> Balancing {
        self.placement.balancing
    }

    /// The moves that are queued or running.
    pub fn moves(&self) -> &Moves {
        &self.placement.moves
    }

    /// When an operator last cancelled moves.
    pub fn moves_cancelled_at(&self) -> LogIndex {
        self.placement.cancelled_at
    }

    /// Whether the cluster has the feature level from which moves are planned and queued.
    pub fn queues_moves(&self) -> bool {
        self.feature_level >= BALANCING_LEVEL
    }

    /// The partitions of which a broker has a replica, by stream and number.
    pub fn partitions_on<'a>(
        &'a self,
        id: &BrokerId,
    ) -> impl Iterator<Item = (&'a Arc<Stream>, PartitionId, &'a Partition)> + use<'a> {
        self.brokers.replicas.of(id).flat_map(|(name, numbers)| {
            let stream = self.streams.get(name.as_str());
            numbers.iter().filter_map(move |number| Some((stream?, *number, stream?.partition(*number)?)))
        })
    }

    /// How many replicas a broker has, including paused and leaving ones.
    pub fn replica_count_on(&self, id: &BrokerId) -> usize {
        self.brokers.replicas.of(id).map(|(_, numbers)| numbers.len()).sum()
    }

    /// Adds the bytes of the entry at `index` to the digest, whether or not its command is rejected.
    pub(crate) fn digest(&mut self, index: LogIndex, bytes: &[u8]) {
        self.digest = self.digest.map(|digest| digest.then(index, bytes));
    }

    /// Applies the command at `index`.
    ///
    /// # Errors
    /// When a precondition of the command does not hold. Then nothing has changed.
    pub fn apply(&mut self, index: LogIndex, command: Command) -> Result<Vec<ClusterEvent>, Rejection> {
        let (needed, agreed) = (command.feature_level(), self.feature_level);
        if needed > agreed {
            return Err(Rejection::FeatureLevel { needed, agreed });
        }
        let of_consumer = self.activity.as_ref().and_then(|_| activity_of_consumer(&command));
        let can_start_moves = can_start_moves(&command);
        let mut events = self.change(index, command)?;
        let has_moved_on = self.end_complete_moves(&events);
        if can_start_moves || has_moved_on {
            events.extend(self.complete_moves_beside_slow_disks(index));
            events.extend(self.start_queued_moves(index));
        }
        if self.queues_moves() {
            events = merge_reassignments(events);
        }
        self.note_activity(index, of_consumer, &events);
        Ok(events)
    }

    fn change(&mut self, index: LogIndex, command: Command) -> Result<Vec<ClusterEvent>, Rejection> {
        match command {
            Command::RegisterBroker(command) => self.register_broker(index, command),
            Command::CreateStream(command) => self.create_stream(index, command),
            Command::DeleteStream(command) => self.delete_stream(index, &command),
            Command::PauseStream(command) => self.pause_stream(command),
            Command::ResumeStream(command) => self.resume_stream(command),
            Command::SetReadonly(command) => self.set_readonly(command),
            Command::AlterStream(command) => self.alter_stream(index, &command),
            Command::FenceBroker(life) => self.fence_broker(index, life),
            Command::UnfenceBroker(life) => self.unfence_broker(index, life),
            Command::ChangeInSync(command) => self.change_partition(index, &PartitionChange::InSync(command)),
            Command::MoveLeader(command) => self.change_partition(index, &PartitionChange::Leader(command)),
            Command::GiveWay(command) => self.change_partition(index, &PartitionChange::GiveWay(command)),
            Command::ChangePartitions(changes) => Ok(self.change_partitions(index, changes)),
            Command::QueueMoves(moves) => Ok(self.queue_moves(index, moves)),
            Command::CancelMoves(selection) => Ok(self.cancel_moves(index, &selection)),
            Command::SetBalancing(command) => Ok(self.set_balancing(index, command)),
            Command::SetDisk(command) => self.set_disk(index, &command),
            Command::ReportLoss(command) => self.report_loss(index, command),
            Command::DeclareSettings(command) => self.declare_settings(index, command),
            Command::UpdateTombstones(updates) => Ok(self.update_tombstones(index, updates)),
            Command::ReportUnreachable(command) => self.report_unreachable(command).map(|()| Vec::new()),
            Command::MarkInternal(command) => self.mark_internal(&command),
            Command::ElectUnclean(command) => self.elect_unclean(index, &command),
            Command::RemoveBroker(command) => self.remove_broker(index, command),
            Command::SetFeatureLevel(level) => self.set_feature_level(level),
            Command::JoinGroup(command) => self.join_group(index, command),
            Command::LeaveGroup(command) => self.leave_group(index, &command),
            Command::ReportCoordinator(command) => self.report_coordinator(index, command),
            Command::RecordActivity(is_recorded) => self.record_activity(is_recorded),
            Command::PassActivity(published) => self.pass_activity(published),
            Command::TrimPartition(command) => self.trim_partition(&command),
            Command::PreferLeader(command) => self.prefer_leader(index, &command),
            Command::AssignReplicas(command) => self.assign_replicas(index, &command),
            Command::SetReplicaCount(command) => self.set_replica_count(index, &command),
            Command::DrainBroker(command) => self.drain_broker(index, &command),
            Command::RebalanceReplicas => Ok(self.legacy_rebalance(index)),
            Command::OpenProducer(command) => self.open_producer(command).map(|()| Vec::new()),
            Command::ReleaseProducerNames(command) => Ok(self.release_producer_names(&command)),
            Command::AddPartitions(command) => self.add_partitions(index, &command),
            Command::AdvertiseKafka(command) => self.advertise_kafka(command).map(|()| Vec::new()),
            Command::FinalizeUpgrade(command) => self.finalize_upgrade(&command),
            Command::SetMaintenance(command) => self.set_maintenance(&command).map(|()| Vec::new()),
            Command::AnnounceStop(life) => self.announce_stop(&life).map(|()| Vec::new()),
            Command::MoveLeaders(moves) => {
                Ok(self.change_partitions(index, moves.into_iter().map(PartitionChange::Leader)))
            }
            Command::Archive(command) => self.change_archive(index, command),
            Command::Link(command) => self.change_links(index, *command),
            Command::PutQueue(queue) => self.put_queue(index, *queue).map(|()| Vec::new()),
            Command::RemoveQueue(id) => {
                self.queues.remove(id);
                Ok(Vec::new())
            }
            Command::PutTable(table) => self.put_table(index, *table).map(|()| Vec::new()),
            Command::WriteTable(command) => self.write_table(index, *command).map(|()| Vec::new()),
            Command::ChangeAccess(change) => self.change_access(index, *change).map(|()| Vec::new()),
        }
    }

    fn change_access(&mut self, index: LogIndex, change: AccessChange) -> Result<(), Rejection> {
        let access = Arc::make_mut(&mut self.access);
        access.apply(index.get(), change).map_err(Rejection::Access)?;
        // An older server keeps none, and all servers must reach the same state.
        if self.feature_level < crate::NETWORK_LEVEL {
            access.former_passwords = Arc::default();
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
