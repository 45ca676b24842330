//! The replicas on this server: opens those of committed streams, and makes the streams known by name and subject.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_boxed::boxed;
use liftbridge_commitlog::Volume;
use liftbridge_metadata_raft::{ClusterState, Partition as AgreedPartition, Stream};
use liftbridge_partition::{Clock, HostConfig, Partition, PartitionHost, PartitionRoute, PartitionSpec, SharedFiles};
use liftbridge_replication::{Assignment, BrokerLife};
use liftbridge_types::{BrokerId, BrokerIncarnation, PartitionEpoch, PartitionId, StreamName, Subject};
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use crate::archive_access::{ArchiveAccess, ColdReads};
use crate::cluster::ClusterMember;
use crate::cluster_clock::ClusterClock;
use crate::config::BrokerConfig;
use crate::defaults::ServerDefaults;
use crate::directories;
use crate::housekeeping_state::KeptCopies;
use crate::streams::{
    Attachment, LocalPartition, LocalStream, LocalStreams, ReplicaAssignment, ResumeAll, Subjects, SubscriberChanges,
    in_sync_limit, in_sync_minimum,
};

/// How long a request waits for a stream that this server does not know. This is longer than news takes from one
/// server to another. It is short enough for a client that misspelled a name.
const HEARSAY_TIMEOUT: Duration = Duration::from_millis(200);

/// The replicas on this server, and the tables in which requests find them. They know no consumer group and no client.
pub(crate) struct LocalReplicas {
    pub(crate) member: Arc<ClusterMember>,
    pub(crate) volume: Arc<dyn Volume>,
    pub(crate) defaults: Arc<ServerDefaults>,
    /// The time of the cluster. It is the same object as `cluster_clock`.
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) cluster_clock: Arc<ClusterClock>,
    pub(crate) kept_copies: KeptCopies,
    pub(crate) host: Arc<PartitionHost>,
    pub(crate) archive: Arc<ArchiveAccess>,
    pub(crate) streams: LocalStreams,
    pub(crate) subjects: Subjects<Arc<LocalPartition>>,
    /// The same for JetStream streams. They take messages only from the built-in endpoint.
    pub(crate) jetstream_subjects: Subjects<Arc<LocalPartition>>,
    /// Which partitions led here started or stopped accepting messages from their subjects.
    pub(crate) subscriber_changes: Arc<SubscriberChanges>,
    /// Notified when partitions led here accept publishes again after a short interruption, or have another leader.
    pub(crate) opened: Notify,
    /// Marked when the lease lapses, and when it is valid again.
    pub(super) lease_changes: watch::Sender<()>,
    /// The partitions whose only copy was here, and was gone at the start.
    pub(crate) vanished: parking_lot::Mutex<Vec<liftbridge_partition::LogKey>>,
}

impl LocalReplicas {
    /// Starts the host of the partitions. No partition is open yet.
    pub(crate) fn start(
        member: Arc<ClusterMember>,
        config: &BrokerConfig,
        files: SharedFiles,
        clock: Arc<dyn Clock>,
    ) -> Self {
        let cluster_clock = Arc::new(ClusterClock::new(clock));
        let clock: Arc<dyn Clock> = Arc::clone(&cluster_clock) as _;
        let archive = ArchiveAccess::new(
            config.archive.clone(),
            member.metadata.clone(),
            config.keys.clone(),
            Arc::clone(&clock),
        );
        let of_partitions =
            HostConfig { archive: Some(Arc::new(ColdReads(Arc::clone(&archive)))), ..config.of_partitions() };
        Self {
            archive,
            member,
            volume: Arc::clone(&config.volume),
            defaults: Arc::new(ServerDefaults::new(config)),
            cluster_clock,
            kept_copies: KeptCopies::default(),
            host: PartitionHost::start(&of_partitions, files, Arc::clone(&clock)),
            clock,
            streams: LocalStreams::default(),
            subjects: Subjects::new(),
            jetstream_subjects: Subjects::new(),
            subscriber_changes: Arc::default(),
            opened: Notify::new(),
            lease_changes: watch::Sender::new(()),
            vanished: parking_lot::Mutex::default(),
        }
    }

    /// Opens the partitions of a stream that this broker keeps, and returns the stream's entry. The entry shares the
    /// partitions of `before`, an earlier entry of the same stream. Blocks on file I/O.
    pub(crate) fn open_stream(&self, stream: &Stream, before: Option<&LocalStream>) -> Arc<LocalStream> {
        let settings = self.defaults.applied().settings_of(stream.id, &stream.overrides);
        let known = before.map_or(&[][..], |before| &before.partitions);
        let open = |(id, agreed): (PartitionId, &AgreedPartition)| {
            let (route, pauses_itself) = (route(stream, id), settings.auto_pause_time.is_some());
            LocalPartition::new(
                self.member.id.clone(),
                route,
                replica_assignment(agreed),
                agreed.readonly,
                agreed.paused,
                pauses_itself,
            )
        };
        let opened = LocalStream {
            id: stream.id,
            name: stream.name.clone(),
            group: stream.group.clone(),
            policy: self.host.policy(&settings),
            jetstream: liftbridge_types::JetStreamSettings::of(&settings.topic_configs).map(Arc::new),
            schemas: super::SchemaRules::of(&stream.name, &settings, before.and_then(|it| it.schemas.as_deref())),
            partitions: known.iter().cloned().chain(stream.numbered_partitions().skip(known.len()).map(open)).collect(),
            settings,
            overrides: stream.overrides.clone(),
            resuming: tokio::sync::Mutex::new(()),
            resume_all: before.map_or_else(|| ResumeAll::of(stream), |before| before.resume_all.clone()),
        };
        for (partition, agreed) in opened.partitions.iter().zip(&stream.partitions).skip(known.len()) {
            if agreed.replicas.contains(&self.member.id) {
                partition.keep(self.open_replica(&opened, partition.route(), agreed));
            }
        }
        Arc::new(opened)
    }

    /// Whether a stream takes messages from its subject. The server's own streams do not. Otherwise any client that may
    /// publish on such a subject could write to them.
    pub(crate) fn listens(&self, stream: &LocalStream) -> bool {
        stream.settings.topic_configs.listens() && !self.member.owns(stream.name.as_str())
    }

    /// Makes an opened stream known, or its new partitions: from now on clients can publish to them and read them.
    pub(crate) fn adopt(&self, stream: Arc<LocalStream>) {
        let known = self.streams.get_by_id(stream.id);
        let known_count = known.as_ref().map_or(0, |known| known.partitions.len());
        // A message that comes by subject must find the stream's checks.
        self.streams.insert(Arc::clone(&stream));
        for replica in stream.partitions.iter().skip(known_count).filter_map(|partition| partition.replica()) {
            self.on_reachable(replica);
        }
        for partition in stream.partitions.iter().skip(known_count).filter(|_| self.listens(&stream)) {
            self.subjects.attach(attachment(&stream, partition.subject()), Arc::clone(partition));
        }
        self.route_jetstream_subjects(known.as_deref(), Some(&stream));
        self.subscriber_changes.tell(stream.id);
    }

    /// Follows a stream whose settings have changed, or that is new or gone.
    pub(crate) fn route_jetstream_subjects(&self, before: Option<&LocalStream>, after: Option<&LocalStream>) {
        let Some(partition) = after.or(before).and_then(|stream| stream.partitions.first()) else { return };
        let subjects_of = |stream: Option<&LocalStream>| {
            let settings = stream.and_then(|stream| stream.jetstream.as_ref());
            BTreeSet::from_iter(settings.into_iter().flat_map(|settings| settings.subjects.iter().cloned()))
        };
        let before = subjects_of(before);
        let after = subjects_of(after);
        for subject in after.difference(&before) {
            self.jetstream_subjects.attach(Attachment { subject, group: None }, Arc::clone(partition));
        }
        for subject in before.difference(&after) {
            self.jetstream_subjects.detach(Attachment { subject, group: None }, partition);
        }
        // Publishers remember settings with their routes.
        self.jetstream_subjects.invalidate();
    }

    /// Makes a stream unknown again. Its partitions stay open.
    pub(crate) fn forget(&self, stream: &LocalStream) {
        let known = self.streams.remove(&stream.name, stream.id);
        self.route_jetstream_subjects(known.as_deref(), None);
        self.detach_subjects(stream);
    }

    /// From now on the stream takes no messages from its subject.
    pub(crate) fn detach_subjects(&self, stream: &LocalStream) {
        for partition in &stream.partitions {
            self.subjects.detach(attachment(stream, partition.subject()), partition);
        }
        self.subscriber_changes.tell(stream.id);
    }

    /// Opens the replica of a partition that this broker keeps. Blocks on file I/O.
    pub(crate) fn open_replica(
        &self,
        stream: &LocalStream,
        route: &Arc<PartitionRoute>,
        agreed: &AgreedPartition,
    ) -> Arc<Partition> {
        let replica = self.host.open(PartitionSpec {
            route: Arc::clone(route),
            directory: directories::of_partition(stream.id, &stream.name, route.partition),
            stream_id: stream.id,
            broker_id: self.member.id.clone(),
            incarnation: self.member.incarnation(),
            assignment: self.assignment(&stream.name, agreed),
            settings: stream.settings.clone(),
            archived: agreed.archived(),
            readonly: agreed.readonly,
            paused: agreed.paused,
        });
        self.hide_offsets(&replica);
        replica
    }

    /// Tells a replica which offsets the metadata hides from its readers.
    pub(crate) fn hide_offsets(&self, replica: &Partition) {
        let route = replica.route();
        let hidden = self.member.metadata.state().links().hidden(route.stream.as_str(), route.partition).to_vec();
        replica.published_state().set_hidden(hidden);
    }

    /// The committed state of a partition of this stream, as the replication core needs it.
    pub(crate) fn assignment(&self, stream: &StreamName, agreed: &AgreedPartition) -> Assignment {
        let state = self.member.metadata.state();
        assignment(&state, state.streams().get(stream.as_str()).map(|stream| &**stream), agreed)
    }

    /// The minimum of in-sync replicas for a partition, as far as its replicas allow.
    pub(crate) fn min_isr(&self, stream: &Stream, agreed: &AgreedPartition) -> Option<u32> {
        in_sync_minimum(&self.defaults.applied().streams, stream, agreed)
    }

    /// Whether the partition exists and no client has paused it. It may have paused itself.
    pub(crate) fn has_paused_itself(&self, stream: &str, partition: PartitionId) -> bool {
        let state = self.member.metadata.state();
        let partition = state.streams().get(stream).and_then(|stream| stream.partition(partition));
        partition.is_some_and(|partition| partition.paused_itself || !partition.paused)
    }

    /// Waits a moment for a stream that is not known here. A client may just have created it on another server.
    #[boxed]
    pub(crate) async fn hear_of_stream(&self, name: &str) {
        self.hear_until(|| self.streams.get(name).is_some()).await;
    }

    /// Waits a moment for a change of the metadata that another server may have carried out already.
    pub(crate) async fn hear_until(&self, is_known: impl Fn() -> bool) {
        let end = Instant::now() + HEARSAY_TIMEOUT;
        let mut carried_out = self.member.agreement.carried_out();
        while !is_known() && !self.member.raft_status.borrow().alone {
            match tokio::time::timeout_at(end, self.member.agreement.carried_out_after(carried_out)).await {
                Ok(Some(index)) => carried_out = index,
                Ok(None) | Err(_) => return,
            }
        }
    }
}

/// The names and subjects of a partition.
pub(crate) fn route(stream: &Stream, partition: PartitionId) -> Arc<PartitionRoute> {
    Arc::new(PartitionRoute {
        stream: stream.name.clone(),
        partition,
        stream_subject: stream.subject.clone(),
        partition_subject: stream.subject.of_partition(partition),
    })
}

/// The committed state of a partition, as the replication core needs it. The incarnation of each broker comes from
/// `state`. The minimum of in-sync replicas is the highest that the partition can have; its replica knows the
/// configured minimum. `stream` is `None` if the stream was deleted meanwhile.
pub(crate) fn assignment(state: &ClusterState, stream: Option<&Stream>, agreed: &AgreedPartition) -> Assignment {
    let life = |id: &BrokerId| {
        let incarnation = state.brokers().get(id).map(|broker| agreed.life_of(id, broker.incarnation));
        BrokerLife { id: id.clone(), incarnation: incarnation.unwrap_or_default() }
    };
    Assignment {
        leader: agreed.leader.clone(),
        leader_epoch: agreed.leader_epoch,
        epoch: agreed.epoch,
        replicas: agreed.replicas.iter().map(life).collect(),
        in_sync: agreed.isr.to_vec(),
        eligible: agreed.eligible.to_vec(),
        in_sync_min: stream.map(|stream| in_sync_limit(stream, agreed)),
        joined: agreed.joined.iter().map(joined).collect(),
        majority_of: agreed.majority_of,
        trimmed_to: agreed.local_start_min(),
        purged_to: agreed.trimmed_to,
        unclean_epoch: agreed.unclean_epoch,
        lost_end: agreed.lost_end(),
        given_up_end: agreed.given_up_end,
        tombstones_end: agreed.tombstones_end(),
    }
}

fn joined((id, version): &(BrokerId, PartitionEpoch)) -> BrokerLife {
    BrokerLife { id: id.clone(), incarnation: BrokerIncarnation::new(version.get()) }
}

/// The leader and the in-sync replicas of a partition.
pub(crate) fn replica_assignment(agreed: &AgreedPartition) -> ReplicaAssignment {
    ReplicaAssignment {
        leader: agreed.leader.clone(),
        leader_epoch: agreed.leader_epoch,
        in_sync: Arc::clone(&agreed.isr),
    }
}

fn attachment<'a>(stream: &'a LocalStream, subject: &'a Subject) -> Attachment<'a> {
    Attachment { subject, group: stream.group.as_deref() }
}
