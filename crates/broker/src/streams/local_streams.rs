//! The table of streams on this broker. It tells which partitions have a replica here and which broker leads each.
//! Every publish and subscription looks its partition up here. [`follow`](crate::follow) keeps the table up to date
//! with the metadata.

use std::collections::HashMap;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use liftbridge_metadata_raft::PartitionName;
use liftbridge_partition::{Partition, PartitionRoute, StreamPolicy};
use liftbridge_types::{
    BrokerId, JetStreamSettings, LeaderEpoch, PartitionId, SettingOverrides, StreamId, StreamName, StreamSettings,
    Subject,
};
use parking_lot::RwLock;
use tokio::time::{Instant, timeout_at};

use crate::streams::Forwarding;
use crate::streams::resume_flag::ResumeAll;

/// How long a reader waits until a new leader is certain, before it is told to ask again.
const CERTAINTY_TIMEOUT: Duration = Duration::from_secs(1);

/// The committed assignment of a partition's replicas, as far as brokers other than its leader need it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ReplicaAssignment {
    /// The broker that leads the partition; `None` while no broker can.
    pub(crate) leader: Option<BrokerId>,
    /// The epoch of this leadership. Each change of leader begins a new epoch.
    pub(crate) leader_epoch: LeaderEpoch,
    /// The in-sync replicas: the brokers that have every committed record.
    pub(crate) in_sync: Arc<[BrokerId]>,
}

/// What a replica on this broker is needed for. While the lease from the controller is not valid, another broker may
/// lead, and this one does not know the newer records. Before a new leader has compared its log with the other
/// replicas, it may lack records, and readers would be told that these are gone or never existed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// To store what clients publish. This needs a leader with a valid lease. No earlier message may wait in the queue
    /// of the partition.
    Publish,
    /// To store what another broker forwards. Messages may wait in the queue, but no handover of the leadership may be
    /// under way.
    PublishForwarded,
    /// To answer from the whole log. This needs a leader with a valid lease that has compared its log.
    Answer,
    /// To read committed records without the leader. This needs a replica that is in sync, as far as this broker knows.
    ReadInSync,
    /// The same for a client that the leader has sent here, and that stays until it is refused. This needs a follower
    /// that is open and has a valid lease.
    AnswerForLeader,
}

/// One partition as this broker knows it.
#[derive(Debug)]
pub(crate) struct LocalPartition {
    /// The id of this broker.
    me: BrokerId,
    route: Arc<PartitionRoute>,
    /// The replica on this broker, if there is one. It can be set later, when the broker is assigned a replica.
    replica: OnceLock<Arc<Partition>>,
    replica_assignment: RwLock<ReplicaAssignment>,
    /// Whether `replica_assignment` names this broker as the leader. A separate flag, because publishers read it for
    /// every message.
    is_led_here: AtomicBool,
    /// Whether the cluster has made the partition read-only. The table knows that before the partition itself does,
    /// so that a read-only partition is not resumed first.
    readonly: AtomicBool,
    /// Whether the cluster has paused the partition, for the same reason.
    paused: AtomicBool,
    /// Whether the partition pauses automatically when nothing is published.
    pauses_itself: AtomicBool,
    /// Messages that wait for another broker, or for the end of a handover.
    forwarding: Forwarding,
    /// The number of publishers that are between checking whether the partition is open and handing their messages
    /// over.
    entering: AtomicUsize,
}

/// Marks a publisher that is between finding a partition open and handing its messages over.
#[derive(Debug)]
pub(crate) struct PublishGuard<'a>(&'a LocalPartition);

impl PublishGuard<'_> {
    /// The partition that the publisher enters.
    pub(crate) fn partition(&self) -> &LocalPartition {
        self.0
    }
}

impl Drop for PublishGuard<'_> {
    fn drop(&mut self) {
        self.0.entering.fetch_sub(1, Ordering::SeqCst);
    }
}

impl LocalPartition {
    pub(crate) fn new(
        me: BrokerId,
        route: Arc<PartitionRoute>,
        replica_assignment: ReplicaAssignment,
        readonly: bool,
        paused: bool,
        pauses_itself: bool,
    ) -> Arc<Self> {
        let is_led_here = AtomicBool::new(replica_assignment.leader.as_ref() == Some(&me));
        let (readonly, paused) = (AtomicBool::new(readonly), AtomicBool::new(paused));
        let (replica, replica_assignment) = (OnceLock::new(), RwLock::new(replica_assignment));
        let (forwarding, pauses_itself) = (Forwarding::default(), AtomicBool::new(pauses_itself));
        let entering = AtomicUsize::new(0);
        Arc::new(Self {
            me,
            route,
            replica,
            replica_assignment,
            is_led_here,
            readonly,
            paused,
            pauses_itself,
            forwarding,
            entering,
        })
    }

    /// The names of the stream and the partition, and its subjects.
    pub(crate) fn route(&self) -> &Arc<PartitionRoute> {
        &self.route
    }

    /// The subject on which it listens.
    pub(crate) fn subject(&self) -> &Subject {
        &self.route.partition_subject
    }

    /// The replica on this broker.
    pub(crate) fn replica(&self) -> Option<&Arc<Partition>> {
        self.former_replica().filter(|replica| !replica.is_released())
    }

    /// The replica on this broker, even if the partition has moved to other brokers. Then it is empty, and is used
    /// again if the partition returns. So it has to get every change of the metadata meanwhile.
    pub(crate) fn former_replica(&self) -> Option<&Arc<Partition>> {
        self.replica.get()
    }

    /// The replica on this broker, if it leads.
    pub(crate) fn leading_replica(&self) -> Option<&Arc<Partition>> {
        self.replica().filter(|_| self.is_led_here.load(Ordering::Acquire))
    }

    /// The replica on this broker, if it may be used for this purpose now.
    pub(crate) fn replica_for(&self, purpose: Purpose) -> Option<&Arc<Partition>> {
        let replica = self.replica()?;
        let leads = self.is_led_here.load(Ordering::Acquire);
        let may_be_used = match purpose {
            Purpose::Publish => leads && !replica.is_lapsed() && self.forwarding.is_idle(),
            Purpose::PublishForwarded => leads && !replica.is_lapsed() && !self.forwarding.is_held(),
            Purpose::Answer => leads && !replica.is_lapsed() && replica.is_certain(),
            Purpose::ReadInSync => {
                (!leads || replica.is_certain()) && self.replica_assignment.read().in_sync.contains(&self.me)
            }
            Purpose::AnswerForLeader => {
                let is_open = !replica.is_pausing() && !replica.published_state().has_failed().0;
                !leads && is_open && !replica.is_lapsed() && self.replica_assignment.read().in_sync.contains(&self.me)
            }
        };
        may_be_used.then_some(replica)
    }

    /// The replica to read from, if this broker leads. A new leader is not certain yet, so this waits for it for a
    /// moment. A valid lease is not needed: what a replaced leader has committed can still be read.
    pub(crate) async fn wait_for_certain_replica(&self) -> Option<&Arc<Partition>> {
        let end = Instant::now() + CERTAINTY_TIMEOUT;
        while let Some(replica) = self.leading_replica() {
            let mut changed = pin!(replica.published_state().changed());
            changed.as_mut().enable();
            if replica.is_certain() {
                return Some(replica);
            }
            timeout_at(end, changed).await.ok()?;
        }
        None
    }

    /// Counts the caller as a publisher on its way. Keep the result from before the check whether the partition is
    /// open until the messages are handed over. A handover of the leadership waits for these publishers.
    pub(crate) fn enter(&self) -> PublishGuard<'_> {
        self.entering.fetch_add(1, Ordering::SeqCst);
        PublishGuard(self)
    }

    /// Whether every message that this broker has let in is committed.
    pub(crate) fn is_settled(&self) -> bool {
        let is_entered = self.entering.load(Ordering::SeqCst) > 0;
        !is_entered && self.leading_replica().is_none_or(|replica| replica.is_settled())
    }

    /// The epoch of this broker's leadership, if it leads and has a replica.
    pub(crate) fn leadership_here(&self) -> Option<LeaderEpoch> {
        let _replica = self.replica()?;
        let replica_assignment = self.replica_assignment.read();
        (replica_assignment.leader.as_ref() == Some(&self.me)).then_some(replica_assignment.leader_epoch)
    }

    /// Whether this broker leads under this epoch, as far as it knows.
    pub(crate) fn is_led_here_under(&self, epoch: LeaderEpoch) -> bool {
        self.leadership_here() == Some(epoch)
    }

    /// The queue of messages that wait for another broker, or for the end of a handover.
    pub(crate) fn forwarding(&self) -> &Forwarding {
        &self.forwarding
    }

    /// The leader of the partition and its epoch.
    pub(crate) fn leadership(&self) -> (Option<BrokerId>, LeaderEpoch) {
        let replica_assignment = self.replica_assignment.read();
        (replica_assignment.leader.clone(), replica_assignment.leader_epoch)
    }

    pub(crate) fn leader_epoch(&self) -> LeaderEpoch {
        self.replica_assignment.read().leader_epoch
    }

    /// The leader of the partition.
    pub(crate) fn leader(&self) -> Option<BrokerId> {
        self.replica_assignment.read().leader.clone()
    }

    /// The in-sync replicas, as far as this broker has followed the metadata.
    pub(crate) fn in_sync(&self) -> Arc<[BrokerId]> {
        Arc::clone(&self.replica_assignment.read().in_sync)
    }

    /// Sets the replica on this broker. If there is one already, that one stays.
    pub(crate) fn keep(&self, replica: Arc<Partition>) {
        self.replica.get_or_init(|| replica);
    }

    /// Sets the leader and the in-sync replicas.
    pub(crate) fn set_replica_assignment(&self, replica_assignment: ReplicaAssignment) {
        let is_led_here = replica_assignment.leader.as_ref() == Some(&self.me);
        *self.replica_assignment.write() = replica_assignment;
        self.is_led_here.store(is_led_here, Ordering::Release);
    }

    /// Whether the cluster has made the partition read-only, so that it refuses publishes.
    pub(crate) fn is_readonly(&self) -> bool {
        self.readonly.load(Ordering::Acquire)
    }

    pub(crate) fn note_readonly(&self, readonly: bool) {
        self.readonly.store(readonly, Ordering::Release);
    }

    pub(crate) fn note_paused(&self, paused: bool) {
        self.paused.store(paused, Ordering::Release);
    }

    fn note_pauses_itself(&self, pauses_itself: bool) {
        self.pauses_itself.store(pauses_itself, Ordering::Release);
    }

    /// Whether the partition is paused, or is being paused on this broker.
    pub(crate) fn is_pausing(&self) -> bool {
        self.replica().map_or_else(|| self.paused.load(Ordering::Acquire), |replica| replica.is_pausing())
    }

    /// Whether a message published on its subject is stored in it. A read-only or paused partition takes none. A
    /// partition that pauses automatically does take it: the message ends the pause, so none is lost.
    pub(crate) fn takes_from_subject(&self) -> bool {
        let is_paused = !self.pauses_itself.load(Ordering::Acquire)
            && match self.leading_replica() {
                Some(replica) => replica.is_paused(),
                None => self.paused.load(Ordering::Acquire),
            };
        !self.is_readonly() && !is_paused
    }
}

/// Two are equal if they are the same object.
impl PartialEq for LocalPartition {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self, other)
    }
}

/// One stream.
#[derive(Debug)]
pub(crate) struct LocalStream {
    /// Its id. A stream that is deleted and created again under the same name gets another one.
    pub(crate) id: StreamId,
    /// Its name.
    pub(crate) name: StreamName,
    /// Its load-balance group, if it is in one.
    pub(crate) group: Option<String>,
    /// Its own settings, as this server has carried them out.
    pub(crate) overrides: SettingOverrides,
    /// What it accepts.
    pub(crate) policy: StreamPolicy,
    /// `None` if its messages are not checked against schemas.
    pub(crate) schemas: Option<Arc<super::SchemaRules>>,
    /// `None` for an ordinary stream.
    pub(crate) jetstream: Option<Arc<JetStreamSettings>>,
    /// The settings of its partitions.
    pub(crate) settings: StreamSettings,
    /// Its partitions, by number.
    pub(crate) partitions: Box<[Arc<LocalPartition>]>,
    /// Locked while partitions are being resumed, so that publishers that find one paused at the same time resume
    /// it once.
    pub(crate) resuming: tokio::sync::Mutex<()>,
    /// Whether the next publish resumes all partitions.
    pub(crate) resume_all: ResumeAll,
}

impl LocalStream {
    /// The partition of a key, by the stream's hash.
    pub(crate) fn partition_of_key(&self, key: &[u8]) -> PartitionId {
        let count = u32::try_from(self.partitions.len()).unwrap_or(u32::MAX);
        liftbridge_types::KeyHash::of(&self.settings.topic_configs).partition_of(key, count)
    }

    /// The partition with this number.
    pub(crate) fn partition(&self, id: PartitionId) -> Option<&Arc<LocalPartition>> {
        usize::try_from(id.get()).ok().and_then(|position| self.partitions.get(position))
    }

    /// A copy of the stream with other settings. It shares the partitions.
    pub(crate) fn with_settings(&self, overrides: SettingOverrides, settings: StreamSettings) -> Self {
        self.partitions.iter().for_each(|partition| partition.note_pauses_itself(settings.auto_pause_time.is_some()));
        Self {
            id: self.id,
            name: self.name.clone(),
            group: self.group.clone(),
            policy: self.policy.with_settings(&settings),
            jetstream: JetStreamSettings::of(&settings.topic_configs).map(Arc::new),
            schemas: super::SchemaRules::of(&self.name, &settings, self.schemas.as_deref()),
            partitions: self.partitions.clone(),
            overrides,
            settings,
            resuming: tokio::sync::Mutex::new(()),
            resume_all: self.resume_all.clone(),
        }
    }

    /// The partitions that are open, are led by this broker and have replicas on other brokers.
    pub(crate) fn led_with_others(&self) -> impl Iterator<Item = (PartitionName, Arc<Partition>)> {
        let led = self.partitions.iter().filter_map(|partition| partition.leading_replica());
        led.filter(|replica| replica.is_replicated() && !replica.is_paused()).map(|replica| {
            let (stream, partition) = (self.name.clone(), replica.route().partition);
            (PartitionName { stream, stream_id: self.id, partition }, Arc::clone(replica))
        })
    }

    /// The replicas on this broker.
    pub(crate) fn replicas(&self) -> impl Iterator<Item = &Arc<Partition>> {
        self.partitions.iter().filter_map(|partition| partition.replica())
    }

    /// The same with the [former](LocalPartition::former_replica) ones.
    pub(crate) fn present_and_former_replicas(&self) -> impl Iterator<Item = &Arc<Partition>> {
        self.partitions.iter().filter_map(|partition| partition.former_replica())
    }
}

/// Every stream, by name and by id. A lookup holds a read lock only for the time of a hash lookup.
#[derive(Debug, Default)]
pub(crate) struct LocalStreams {
    streams: RwLock<Index>,
}

#[derive(Debug, Default)]
struct Index {
    by_name: HashMap<StreamName, Arc<LocalStream>>,
    by_id: HashMap<StreamId, Arc<LocalStream>>,
}

impl LocalStreams {
    /// The stream with this name.
    pub(crate) fn get(&self, name: &str) -> Option<Arc<LocalStream>> {
        self.streams.read().by_name.get(name).cloned()
    }

    /// The stream with this name and this id. `None` if the stream was deleted, even if there is a new one of the
    /// same name.
    pub(crate) fn get_with_id(&self, name: &StreamName, id: StreamId) -> Option<Arc<LocalStream>> {
        self.get(name.as_str()).filter(|stream| stream.id == id)
    }

    /// The stream with this id.
    pub(crate) fn get_by_id(&self, id: StreamId) -> Option<Arc<LocalStream>> {
        self.streams.read().by_id.get(&id).cloned()
    }

    /// The replica of a partition on this broker.
    pub(crate) fn replica(&self, id: StreamId, partition: PartitionId) -> Option<Arc<Partition>> {
        let streams = self.streams.read();
        streams.by_id.get(&id)?.partition(partition)?.replica().cloned()
    }

    /// Every stream.
    pub(crate) fn all(&self) -> Vec<Arc<LocalStream>> {
        self.streams.read().by_name.values().cloned().collect()
    }

    pub(crate) fn insert(&self, stream: Arc<LocalStream>) {
        let mut streams = self.streams.write();
        streams.by_id.insert(stream.id, Arc::clone(&stream));
        if let Some(former) = streams.by_name.insert(stream.name.clone(), stream) {
            let is_another = streams.by_name.get(&former.name).is_some_and(|present| present.id != former.id);
            if is_another {
                streams.by_id.remove(&former.id);
            }
        }
    }

    pub(crate) fn remove(&self, name: &StreamName, id: StreamId) -> Option<Arc<LocalStream>> {
        let mut streams = self.streams.write();
        if streams.by_name.get(name.as_str())?.id != id {
            return None;
        }
        streams.by_id.remove(&id);
        streams.by_name.remove(name.as_str())
    }
}
