//! The parts of one running broker. Code that needs only the cluster takes the [`ClusterMember`]. Code that also needs
//! partitions takes the [`LocalReplicas`]. Only code that serves clients or starts the broker takes the whole node.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use futures_util::future::join_all;
use futures_util::{StreamExt, stream};
use liftbridge_coordinator::SharedTables;
use liftbridge_groups::cursors::PartitionExtent;
use liftbridge_groups::members::{MEMBERS, Memberships};
use liftbridge_partition::RunState;
use liftbridge_pool::ComputePool;
use liftbridge_types::{GroupId, Offset, PartitionId, StreamId, offsets_in_gaps};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::time::{Instant, timeout};

use crate::access_follower::AccessNotifier;
use crate::balancing_state::BalancingState;
use crate::clients::ClientConnections;
use crate::cluster::ClusterMember;
use crate::config::{GroupTimeouts, KeySource};
use crate::coordinators::Coordinators;
use crate::external_subscribers::ExternalSubscribers;
use crate::group_state::{GroupReaders, MemberSessions};
use crate::histories::Histories;
use crate::housekeeping_state::{CompactedArchives, ServedLinks};
use crate::jetstream_service::JetStreamService;
use crate::jetstream_state::{BackupHold, Sweeps};
use crate::link_service::LinkService;
use crate::mqtt_connections::MqttConnections;
use crate::peers::calls::{AskCommitted, Committed, OldestMessage, OldestTimes, ReadPosition};
use crate::queue_state::ActiveQueues;
use crate::reports::{CommittedOffsets, CommittedRanges, ConfigTroubles, ShownSetting};
use crate::streams::{LateRelay, LocalReplicas, Purpose};

/// How long the lag of groups waits for the newest messages of its partitions, and how many it looks for at a time.
/// Downloads go on, so the next measurement gets further.
const LAG_LOOK_TIMEOUT: Duration = Duration::from_millis(300);
const LAG_LOOKS_MAX: usize = 8;
/// The same for a question about one partition.
const LOOK_TIMEOUT: Duration = Duration::from_secs(2);

/// How long the leaders may take to name the ends of their partitions.
const LEADERS_TIMEOUT: Duration = Duration::from_secs(1);
/// When a leader answers at the latest, even if it has not read the oldest message at each position.
const OLDEST_TIMEOUT: Duration = Duration::from_millis(600);
/// The most positions in one question to a leader. The ages at the others stay unknown.
const POSITIONS_MAX: usize = 30_000;

/// What the leaders have answered about some positions.
#[derive(Debug, Default)]
pub(crate) struct Backlogs {
    pub(crate) logs: BTreeMap<(StreamId, PartitionId), CommittedOffsets>,
    pub(crate) oldest: BTreeMap<ReadPosition, OldestMessage>,
}

impl Backlogs {
    /// The times of the first message at or after a position.
    pub(crate) fn times_at(&self, position: ReadPosition) -> OldestTimes {
        if self.logs.get(&position.key()).is_some_and(|log| log.is_end(position.offset)) {
            return OldestTimes::NoMessage;
        }
        self.oldest.get(&position).map_or(OldestTimes::Unknown, |oldest| oldest.times)
    }
}

/// The state of one running broker, shared by every handle on it.
pub(crate) struct Node {
    pub(crate) member: Arc<ClusterMember>,
    pub(crate) replicas: Arc<LocalReplicas>,
    /// The host and port at which clients are told to reach this broker.
    pub(crate) advertised: (String, u16),
    /// The Git commit that the program was built from.
    pub(crate) revision: Option<&'static str>,
    /// The source from which the master keys are read again.
    pub(crate) key_source: Option<Arc<dyn KeySource>>,
    /// For spawning tasks from threads outside the runtime, such as the log workers, which also send answers.
    pub(crate) runtime: Handle,
    /// Subscribers outside this cluster's streams, such as those of a NATS network; unset if there are none.
    pub(crate) external: OnceLock<Arc<dyn ExternalSubscribers>>,
    pub(crate) coordinators: Coordinators,
    pub(crate) balancing: BalancingState,
    pub(crate) group_timeouts: GroupTimeouts,
    /// The state of the consumer groups that this broker coordinates.
    pub(crate) member_sessions: MemberSessions,
    /// The memory of the members of all consumer groups. Lock it after the metadata.
    pub(crate) memberships: Mutex<Memberships>,
    /// Which members of consumer groups read the partitions led here.
    pub(crate) group_readers: Arc<GroupReaders>,
    pub(crate) queues: ActiveQueues,
    pub(crate) mqtt_connections: MqttConnections,
    pub(crate) compute: ComputePool,
    pub(crate) schemas: crate::schema_state::SchemaState,
    pub(crate) tables: crate::table_state::TableState,
    /// The links to other clusters, once they run.
    pub(crate) links: OnceLock<Weak<dyn LinkService>>,
    /// JetStream's API, once it runs.
    pub(crate) jetstream: OnceLock<Weak<dyn JetStreamService>>,
    pub(crate) sweeps: Sweeps,
    pub(crate) backup_hold: BackupHold,
    pub(crate) access: AccessNotifier,
    pub(crate) late_relay: LateRelay,
    pub(crate) histories: Histories,
    /// The key hash of a new stream whose creator names none.
    pub(crate) key_hash: liftbridge_types::KeyHash,
    /// The connections of clients, which only the gate knows; unset in the simulator.
    pub(crate) clients: OnceLock<Arc<dyn ClientConnections>>,
    pub(crate) served_links: ServedLinks,
    pub(crate) compacted_archives: CompactedArchives,
    /// The settings for its reports; unset in tests and in the simulator.
    pub(crate) settings: OnceLock<Box<dyn Fn() -> Vec<ShownSetting> + Send + Sync>>,
    /// Checks its configuration; unset in tests and in the simulator.
    pub(crate) config_troubles: OnceLock<Box<dyn Fn() -> ConfigTroubles + Send + Sync>>,
    pub(crate) shared_tables: Arc<SharedTables>,
    /// Whether this run of the server has founded its cluster.
    pub(crate) has_founded: bool,
}

impl Node {
    /// The node after a pause of a task. `None` once it has begun to stop.
    pub(crate) async fn after(node: &Weak<Self>, pause: Duration) -> Option<Arc<Self>> {
        tokio::time::sleep(pause).await;
        node.upgrade().filter(|node| node.member.lifecycle.is_running())
    }

    pub(crate) fn jetstream_service(&self) -> Option<Arc<dyn JetStreamService>> {
        self.jetstream.get()?.upgrade()
    }

    /// How many of these offsets takeovers have skipped.
    fn skipped(&self, stream: &str, partition: PartitionId, offsets: &std::ops::Range<Offset>) -> u64 {
        offsets_in_gaps(self.member.metadata.state().links().gaps(stream, partition), offsets)
    }

    /// How many of these offsets can have a message.
    pub(crate) fn count_of(&self, stream: &str, partition: PartitionId, offsets: &std::ops::Range<Offset>) -> u64 {
        offsets.end.since(offsets.start).saturating_sub(self.skipped(stream, partition, offsets))
    }

    /// The same without the markers and aborted messages right before the oldest open transaction.
    pub(crate) fn messages_in(
        &self,
        stream: &str,
        partition: PartitionId,
        committed: &CommittedOffsets,
        offsets: &std::ops::Range<Offset>,
    ) -> u64 {
        let marker_count = self.count_of(stream, partition, &committed.markers_in(offsets));
        self.count_of(stream, partition, offsets).saturating_sub(marker_count)
    }

    /// How many messages wait for a reader whose next message is at `position`. Without a position, all of them do.
    /// Metrics, HTTP, the command line and the previews of moves all count here.
    ///
    /// `None` if the position is beyond the end. The log has then lost messages that the reader had passed, and new
    /// ones take their offsets. A lag of 0 would hide the very reader that is about to skip them.
    pub(crate) fn lag(
        &self,
        stream: &str,
        partition: PartitionId,
        log: &CommittedOffsets,
        position: Option<Offset>,
    ) -> Option<u64> {
        let position = position.unwrap_or_default();
        if log.ends_before(position) {
            return None;
        }
        let next = position.max(log.start).min(log.message_end);
        Some(self.messages_in(stream, partition, log, &(next..log.message_end)))
    }

    /// Shows the memory for members of groups to operators.
    pub(crate) fn watch_tables_of_readers(self: &Arc<Self>) {
        let for_members = Arc::downgrade(self);
        let of_members = |node: Arc<Self>| vec![node.memberships.lock().table_use(node.replicas.clock.elapsed())];
        self.shared_tables.watch(&MEMBERS, move || for_members.upgrade().map(of_members).unwrap_or_default());
    }

    /// The log end of a partition that is open and led here, and what the reader of `group` was given; else `None`.
    pub(crate) fn led_extent(&self, key: (StreamId, PartitionId), group: Option<&GroupId>) -> Option<PartitionExtent> {
        let (stream, partition) = key;
        let stream = self.replicas.streams.get_by_id(stream)?;
        let replica = stream.partition(partition)?.replica_for(Purpose::Answer)?;
        let seen = replica.published_state().seen();
        let given = group.and_then(|group| self.group_readers.given(key, group));
        (seen.state == RunState::Open).then_some(PartitionExtent { log_end: seen.log_end, given })
    }

    /// Call this before a client learns the newest message of a partition that is led here.
    pub(crate) async fn look_for_newest(&self, (stream, partition): (StreamId, PartitionId)) {
        let stream = self.replicas.streams.get_by_id(stream);
        // The publishers of such a stream count on from the newest offset, whether it has a message or not.
        let stream = stream.filter(|stream| !stream.settings.optimistic_concurrency_control);
        if let Some(replica) = stream.and_then(|stream| stream.partition(partition)?.leading_replica().cloned()) {
            let _ = timeout(LOOK_TIMEOUT, replica.pass_empty_end()).await;
        }
    }

    /// The committed messages of these partitions. Asks each leader once, and leaves out one that does not answer.
    pub(crate) async fn ask_committed(&self, partitions: BTreeSet<(StreamId, PartitionId)>) -> CommittedRanges {
        self.ask_leaders(partitions, BTreeSet::new()).await.logs.into_iter().collect()
    }

    /// The same for the partitions of these positions, with the oldest message that waits at each position.
    pub(crate) async fn ask_backlogs(&self, positions: BTreeSet<ReadPosition>) -> Backlogs {
        let partitions = positions.iter().map(|position| position.key()).collect();
        self.ask_leaders(partitions, positions).await
    }

    async fn ask_leaders(
        &self,
        partitions: BTreeSet<(StreamId, PartitionId)>,
        positions: BTreeSet<ReadPosition>,
    ) -> Backlogs {
        let leader_of = |(stream, partition)| self.replicas.streams.get_by_id(stream)?.partition(partition)?.leader();
        let mut calls = BTreeMap::<_, AskCommitted>::new();
        for key in partitions {
            if let Some(leader) = leader_of(key) {
                calls.entry(leader).or_default().partitions.push(key);
            }
        }
        for position in positions {
            if let Some(call) = leader_of(position.key()).and_then(|leader| calls.get_mut(&leader))
                && call.positions.len() < POSITIONS_MAX
            {
                call.positions.push(position);
            }
        }

        let answers = calls.into_iter().map(|(leader, call)| async move {
            timeout(LEADERS_TIMEOUT, self.member.ask(&leader, call)).await.ok()?.ok()
        });
        let mut backlogs = Backlogs::default();
        for Committed { ranges, oldest } in join_all(answers).await.into_iter().flatten() {
            backlogs.logs.extend(ranges);
            backlogs.oldest.extend(oldest.into_iter().map(|message| (message.position, message)));
        }
        backlogs
    }

    /// The committed messages of those partitions that are led here, open or paused.
    pub(crate) async fn led_committed(&self, AskCommitted { partitions, positions }: AskCommitted) -> Committed {
        let deadline = Instant::now() + OLDEST_TIMEOUT;
        let looks = stream::iter(partitions.clone()).for_each_concurrent(LAG_LOOKS_MAX, |it| self.look_for_newest(it));
        let _ = timeout(LAG_LOOK_TIMEOUT, looks).await;
        let range = |key @ (stream, partition): (StreamId, PartitionId)| {
            let stream = self.replicas.streams.get_by_id(stream)?;
            let replica = stream.partition(partition)?.leading_replica()?;
            let status = replica.status();
            // A new leader may not know the high watermark yet.
            let is_known = status.state == RunState::Paused || status.state == RunState::Open && replica.is_certain();
            is_known.then_some((key, CommittedOffsets::of(&status)))
        };
        let logs = BTreeMap::from_iter(partitions.into_iter().filter_map(range));
        let oldest = self.histories.oldest.find(&self.replicas, &logs, positions, deadline).await;
        Committed { ranges: logs.into_iter().collect(), oldest }
    }
}

impl fmt::Debug for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Node")
            .field("id", &self.member.id)
            .field("lifecycle", &self.member.lifecycle)
            .finish_non_exhaustive()
    }
}
