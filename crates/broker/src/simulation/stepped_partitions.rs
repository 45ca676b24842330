//! The partitions of a broker without threads and without a clock. The caller sets the time, passes the messages
//! that arrive, and decides when the partitions work. The same calls always have the same results.
//!
//! A server runs a [`Broker`](crate::broker::Broker). This module drives the same partitions for a simulation of a
//! whole cluster in one thread.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use liftbridge_commitlog::{Journal, LogError, LogView, Volume};
use liftbridge_metadata_raft::{
    ClusterState, DeletedStream, DirectoryId, IncompletePause, LogIndex, Partition as AgreedPartition, ProposeError,
    RaftId, Stream,
};
use liftbridge_partition::{
    AdmissionPermit, BatchOrder, Clock, HostConfig, KnownLogs, LeaseChange, LogKey, MetadataRequest, Missing,
    Partition, PartitionHost, PartitionLinks, PartitionMessage, PartitionSpec, PeerEvent, ProducersQuery,
    ProducersReport, Publish, PublishBatch, PublishOutcome, PublishReply, RunState, SharedFiles, clean_stop,
};
use liftbridge_types::{
    AckPolicy, BrokerId, BrokerIncarnation, Offset, PartitionId, SettingOverrides, StreamId, StreamName,
    StreamSettings, Timestamp,
};
use parking_lot::Mutex;
use tokio::sync::mpsc;

use crate::config::BrokerConfig;
use crate::directories;
use crate::follow::{PausedReplicas, RequestedChange};
use crate::publish::agreed_producers;
use crate::rules::Registration;
use crate::start::LostLogs;
use crate::streams::{assignment, route};

/// The partitions of one incarnation of a broker. A call for a partition that is not among them does nothing.
///
/// Most calls only queue an event. The partition handles it in the next [`work`](Self::work). During that call it
/// sends its messages to other brokers, and its replies to publishers.
#[derive(Debug)]
pub struct SteppedPartitions {
    me: BrokerId,
    volume: Arc<dyn Volume>,
    stream_defaults: StreamSettings,
    clock: Arc<SetClock>,
    host: Arc<PartitionHost>,
    requests: mpsc::UnboundedReceiver<MetadataRequest>,
    known_logs: Arc<KnownLogs>,
    lost: LostLogs,
    missing: Missing,
    incarnation: Option<BrokerIncarnation>,
    partitions: BTreeMap<LogKey, Arc<Partition>>,
    paused_replicas: PausedReplicas,
}

/// The state that a partition publishes to readers.
#[derive(Clone, Debug, Default)]
pub struct PartitionSight {
    /// Whether its log is open.
    pub is_open: bool,
    /// Whether the partition has moved to other brokers, so that this one has no data of it.
    pub is_released: bool,
    /// Why it cannot store messages, if its storage failed.
    pub offline: Option<String>,
    /// Whether this broker leads it.
    pub leads: bool,
    /// How many times this broker has begun to lead it.
    pub leadership: u64,
    /// The offset of the next record.
    pub log_end: Offset,
    /// The high watermark: the end of the committed records.
    pub high_watermark: Offset,
    /// A view to read its log with, while the log can be read.
    pub view: Option<LogView>,
}

impl SteppedPartitions {
    /// Begins an incarnation on the files that earlier ones left on the volume. It has no partitions yet. They will
    /// send their messages through `links`.
    ///
    /// # Errors
    /// When the volume cannot be read or written.
    pub fn begin(config: &BrokerConfig, links: Arc<dyn PartitionLinks>) -> io::Result<Self> {
        let volume = Arc::clone(&config.volume);
        directories::remove_leftovers(&*volume)?;
        let missing = clean_stop::begin(&*volume, config.stream_defaults.sync, config.boot_id.as_deref())?;
        let known_logs = Arc::new(KnownLogs::open(&*volume)?);
        let clock = Arc::new(SetClock(Mutex::new((Duration::ZERO, Timestamp::EPOCH))));
        let for_host = Arc::clone(&clock) as Arc<dyn Clock>;
        let host_config = HostConfig { links, ..config.of_partitions() };
        let journal = Journal::open(Arc::clone(&volume), config.syncs.journal).map_err(io::Error::other)?;
        let files = SharedFiles { known_logs: Arc::clone(&known_logs), journal };
        let host = PartitionHost::without_threads(&host_config, files, for_host);
        let requests = host.take_requests().expect("no other part has the host yet");
        Ok(Self {
            me: config.server_id.clone(),
            volume,
            stream_defaults: config.stream_defaults.clone(),
            clock,
            host,
            requests,
            known_logs,
            lost: LostLogs::default(),
            missing,
            incarnation: None,
            partitions: BTreeMap::new(),
            paused_replicas: PausedReplicas::default(),
        })
    }

    /// Looks for logs that this broker once began and that are gone, among the partitions assigned to it. `agreed`
    /// has the streams as of an index of the metadata log. Returns all logs that were found to be lost so far.
    ///
    /// # Errors
    /// When a directory cannot be read.
    pub fn look_for_lost(&mut self, agreed: (LogIndex, Vec<Arc<Stream>>)) -> Result<&BTreeSet<LogKey>, LogError> {
        let (missing, defaults) = (self.missing, &self.stream_defaults);
        let doubts = |overrides: &SettingOverrides| missing.doubts(&defaults.with_overrides(overrides));
        self.lost.look(&self.known_logs, &*self.volume, &self.me, agreed, doubts)?;
        Ok(self.lost.logs())
    }

    /// Lets the partitions use the journal.
    pub fn allow_journal(&self) {
        self.host.allow_journal();
    }

    /// Begins the registration of this incarnation, in a cluster that has reached the feature level `level`.
    pub fn registration(
        &self,
        config: &BrokerConfig,
        raft_id: RaftId,
        directory: DirectoryId,
        level: u32,
    ) -> Registration {
        Registration::new(config, self.me.clone(), raft_id, directory, self.missing, level)
    }

    /// The cluster has registered this incarnation, and its metadata tells which logs are lost.
    pub fn on_registered(&mut self, incarnation: BrokerIncarnation) {
        self.lost.settle(&self.known_logs);
        self.incarnation = Some(incarnation);
    }

    /// Sets the time: `elapsed` since a fixed moment, and `now` as the time of day.
    pub fn set_time(&self, elapsed: Duration, now: Timestamp) {
        *self.clock.0.lock() = (elapsed, now);
    }

    /// Handles the queued events, and does the work that is due at the time set.
    pub fn work(&self) {
        self.host.work();
    }

    /// Opens a partition on this broker, with the state that the cluster has `agreed` on. `state` tells the
    /// incarnations of the other brokers.
    pub fn open(&mut self, state: &ClusterState, stream: &Stream, id: PartitionId, agreed: &AgreedPartition) {
        let opened = self.host.open(PartitionSpec {
            route: route(stream, id),
            directory: directories::of_partition(stream.id, &stream.name, id),
            stream_id: stream.id,
            broker_id: self.me.clone(),
            incarnation: self.incarnation,
            assignment: assignment(state, Some(stream), agreed),
            settings: self.stream_defaults.with_overrides(&stream.overrides),
            archived: agreed.archived(),
            readonly: agreed.readonly,
            paused: agreed.paused,
        });
        self.partitions.insert((stream.id, id), opened);
    }

    /// Gives a partition its new assignment from `agreed`. Returns whether the partition is on this broker.
    pub fn assign(&self, state: &ClusterState, key: (StreamId, PartitionId), agreed: &AgreedPartition) -> bool {
        let partition = self.partitions.get(&key);
        if let Some(partition) = partition {
            let stream = state.streams().iter().find(|stream| stream.id == key.0).map(|stream| &**stream);
            drop(partition.set_assignment(assignment(state, stream, agreed), self.incarnation));
        }
        partition.is_some()
    }

    /// Gives the partitions the epochs of producers from `state`.
    pub fn follow_producers(&self, state: &ClusterState) {
        self.host.set_agreed_producers(agreed_producers(state));
    }

    /// The producers and message ids of a partition. Does all queued work.
    pub fn producers(&self, key: (StreamId, PartitionId), query: ProducersQuery) -> Option<ProducersReport> {
        let report = self.partitions.get(&key)?.producers(query);
        self.work();
        report.now_or_never().flatten()
    }

    /// Changes the settings of a stream's partitions.
    pub fn alter(&self, stream: StreamId, overrides: &SettingOverrides) {
        let settings = self.stream_defaults.with_overrides(overrides);
        for (_, partition) in self.partitions.iter().filter(|((of, _), _)| *of == stream) {
            drop(partition.set_settings(settings.clone()));
        }
    }

    /// Pauses a partition, which closes its files, or resumes it.
    pub fn set_paused(&self, key: (StreamId, PartitionId), paused: bool) {
        if let Some(partition) = self.partitions.get(&key) {
            drop(if paused { partition.pause() } else { partition.resume() });
        }
    }

    /// Makes paused partitions that this broker leads bring replicas up to date that were away.
    pub fn complete_paused(&mut self, state: &ClusterState) {
        let next = self.paused_replicas.next(self.clock.elapsed(), state, &self.me);
        for IncompletePause { stream, partition, .. } in next.into_iter().flatten() {
            if let Some(partition) = self.partitions.get(&(stream, partition)) {
                drop(partition.catch_up());
            }
        }
    }

    /// Makes a partition read-only, so that it refuses publishes, or writable again.
    pub fn set_readonly(&self, key: (StreamId, PartitionId), readonly: bool) {
        if let Some(partition) = self.partitions.get(&key) {
            drop(partition.set_readonly(readonly));
        }
    }

    /// Deletes the partitions of a stream, and does all queued work.
    pub fn delete(&mut self, stream: StreamId) {
        for (_, partition) in self.partitions.extract_if(.., |(of, _), _| *of == stream) {
            drop(partition.delete());
        }
        self.work();
    }

    /// Removes the files of deleted streams. Returns the streams of which some files are left.
    pub fn remove(&self, deleted: Vec<DeletedStream>) -> Vec<DeletedStream> {
        directories::remove_streams(&*self.volume, deleted)
    }

    /// Removes the files of streams that are not in `agreed`, the streams that exist as of index `up_to`, and of
    /// partitions that only other brokers keep. Returns the streams of which some files are left.
    pub fn remove_orphans(&self, up_to: LogIndex, agreed: &[Arc<Stream>]) -> Vec<DeletedStream> {
        self.host.keep_journal_entries_of(|directory| directories::is_kept(directory, agreed, &self.me));
        for stream in agreed {
            let kept = self.partitions.keys().filter(|(of, _)| *of == stream.id).map(|(_, id)| *id).collect();
            // If the directory cannot be read, the next start tries again.
            let _ = directories::remove_vacated(&*self.volume, stream.id, &stream.name, &kept);
        }
        let agreed = agreed.iter().map(|stream| stream.id).collect();
        directories::orphans(&*self.volume, up_to, &agreed).map_or_else(|_| Vec::new(), |orphans| self.remove(orphans))
    }

    /// The streams with partitions on this broker.
    pub fn streams(&self) -> Vec<DeletedStream> {
        let named = |((id, _), partition): (&LogKey, &Arc<Partition>)| (*id, partition.route().stream.clone());
        let streams: BTreeMap<StreamId, StreamName> = self.partitions.iter().map(named).collect();
        streams.into_iter().map(|(id, name)| DeletedStream { id, name }).collect()
    }

    /// Passes on a message from another broker about a partition.
    pub fn on_message(&self, from: &BrokerId, message: PartitionMessage) {
        let PartitionMessage { stream, partition, message } = message;
        self.tell((stream, partition), PeerEvent::Message { from: from.clone(), message });
    }

    /// Reports that the connection to another broker has opened or closed.
    pub fn on_link(&self, peer: &BrokerId, is_up: bool) {
        self.tell_all(|| PeerEvent::Link { to: peer.clone(), is_up });
    }

    /// Changes the lease from the controller.
    pub fn change_lease(&self, change: LeaseChange) {
        self.host.change_lease(change, |_| self.tell_all(|| PeerEvent::Session));
    }

    /// Whether the session with the controller has lapsed, or its time is over.
    pub fn is_session_lapsed(&self) -> bool {
        self.host.is_session_lapsed()
    }

    /// Reports that a reader found these records of a partition damaged.
    pub fn on_damage(&self, key: (StreamId, PartitionId), offsets: Range<Offset>) {
        self.tell(key, PeerEvent::Damage { offsets });
    }

    /// Publishes a message to a partition. `take` gets the outcome, exactly once. If the partition is not on this
    /// broker, returns `false` and does nothing.
    pub fn publish(
        &self,
        key: (StreamId, PartitionId),
        request: Publish,
        take: impl FnOnce(PublishOutcome) + Send + 'static,
    ) -> bool {
        let Some(partition) = self.partitions.get(&key) else { return false };
        // No admission limit: the caller decides how many messages wait.
        partition.publish(&mut [(request, PublishReply::calling(take))], &AdmissionPermit::none());
        true
    }

    /// The same for messages that arrive together, so that they may share a proposal.
    pub fn publish_together(
        &self,
        key: (StreamId, PartitionId),
        requests: Vec<(Publish, impl FnOnce(PublishOutcome) + Send + 'static)>,
    ) {
        let Some(partition) = self.partitions.get(&key).filter(|_| !requests.is_empty()) else { return };
        let requests = requests.into_iter().map(|(request, take)| (request, PublishReply::calling(take)));
        partition.publish(&mut requests.collect::<Vec<_>>(), &AdmissionPermit::none());
    }

    /// The same for a batch that a client has encoded. Returns `false` also if the batch is not valid.
    pub fn publish_batch(
        &self,
        key: (StreamId, PartitionId),
        (batch, ack_policy, expected_offset): (Vec<u8>, AckPolicy, Option<Offset>),
        take: impl FnOnce(PublishOutcome) + Send + 'static,
    ) -> bool {
        let (Some(partition), Ok(batch)) =
            (self.partitions.get(&key), self.host.policy(&Default::default()).check_batch(batch, expected_offset))
        else {
            return false;
        };
        let stamp = batch.encoded().producer().map(|it| it.to_stamp(None, false));
        let Ok(stamp) = stamp.transpose() else { return false };
        let order = BatchOrder::default();
        let reply = order.reply(take);
        partition.publish_batch(
            PublishBatch { batch, ack_policy, stamp, owner: None, order },
            reply,
            AdmissionPermit::none(),
        );
        true
    }

    /// Takes the metadata changes that partitions have asked for since the last call. Leaves out those that are
    /// certain to be refused in `state`, and tells their partitions.
    pub fn take_wanted(&mut self, state: &ClusterState) -> Vec<RequestedChange> {
        let mut wanted = Vec::new();
        while let Ok(request) = self.requests.try_recv() {
            let change = RequestedChange::from(request);
            match change.refusal_in(state) {
                Some(refusal) => self.on_refused(&change, &refusal),
                None => wanted.push(change),
            }
        }
        wanted
    }

    /// Tells a partition that a change it asked for has failed.
    pub fn on_refused(&self, wanted: &RequestedChange, error: &ProposeError) {
        if let Some(news) = wanted.news_of(error) {
            self.tell((wanted.partition.stream_id, wanted.partition.partition), news);
        }
    }

    /// The present state of a partition.
    pub fn look(&self, key: (StreamId, PartitionId)) -> Option<PartitionSight> {
        let (seen, view) = self.partitions.get(&key)?.published_state().view();
        let (is_open, is_released) = (seen.state == RunState::Open, seen.state == RunState::Released);
        let offline = if let RunState::Offline { reason } = seen.state { Some(reason) } else { None };
        Some(PartitionSight {
            is_open,
            is_released,
            offline,
            leads: is_open && seen.leads,
            leadership: seen.leadership,
            log_end: seen.log_end,
            high_watermark: seen.high_watermark,
            view,
        })
    }

    /// Ends the incarnation with a clean stop.
    pub fn shut_down(self) {
        for partition in self.partitions.values() {
            drop(partition.shutdown());
        }
        self.work();
        self.host.stop(true);
        if let Err(error) = self.host.record_clean_stop() {
            tracing::warn!(%error, "could not record the clean shutdown: the next start treats it as a crash");
        }
    }

    fn tell(&self, key: LogKey, event: PeerEvent) {
        if let Some(partition) = self.partitions.get(&key) {
            partition.hear(event);
        }
    }

    fn tell_all(&self, event: impl Fn() -> PeerEvent) {
        for partition in self.partitions.values().filter(|partition| partition.is_replicated()) {
            partition.hear(event());
        }
    }
}

/// A drop without [`shut_down`](SteppedPartitions::shut_down) ends the incarnation like a crash.
impl Drop for SteppedPartitions {
    fn drop(&mut self) {
        self.host.stop(false);
    }
}

/// The directory of a partition's files on its broker's volume.
pub fn partition_directory(stream: &Stream, partition: PartitionId) -> String {
    directories::of_partition(stream.id, &stream.name, partition)
}

/// A clock that shows the time it was set to.
#[derive(Debug)]
struct SetClock(Mutex<(Duration, Timestamp)>);

impl Clock for SetClock {
    fn now(&self) -> Timestamp {
        self.0.lock().1
    }

    fn elapsed(&self) -> Duration {
        self.0.lock().0
    }
}
