//! Knows the partitions that have topics, and runs a tail for each one that a session of this server wants.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use liftbridge_broker::{Broker, MessageSource};
use liftbridge_mqtt_state::{EpochOffset, Filter, PartitionKey, PartitionOffset, TopicStreams};
use liftbridge_types::{LeaderEpoch, PartitionId, StreamId};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::log_ends::LEADER_CHANGES;
use super::tail::{Subscribers, Tail};
use super::topic_partition::{TopicPartition, Unreadable};
use crate::message::LoggedMessage;

/// Changes of the metadata within this time cost one look at all streams.
const METADATA_PAUSE: Duration = Duration::from_millis(20);

/// The partitions that have topics, at one version of the metadata.
#[derive(Debug, Default)]
pub(crate) struct Partitions {
    version: u64,
    by_key: BTreeMap<PartitionKey, Arc<TopicPartition>>,
    /// Also those that are being restored. They are not read before their sessions have their positions back.
    stream_ids: BTreeSet<StreamId>,
}

impl Partitions {
    pub(crate) fn for_filters<'a>(
        &self,
        filters: impl Iterator<Item = &'a Filter> + Clone,
    ) -> Vec<Arc<TopicPartition>> {
        let mut by_stream = BTreeMap::new();
        let can_match = |partition: &&Arc<TopicPartition>| {
            let any_filter = || filters.clone().any(|filter| partition.can_match(filter));
            *by_stream.entry(partition.key.stream).or_insert_with(any_filter)
        };
        self.by_key.values().filter(can_match).cloned().collect()
    }

    /// Whether a partition that another server has named may be unknown only because this server's metadata is older.
    pub(super) fn may_come(&self, key: PartitionKey) -> bool {
        !self.by_key.contains_key(&key) && (self.stream_ids.contains(&key.stream) || key.stream.get() > self.version)
    }
}

#[derive(Debug)]
pub(crate) struct Router {
    broker: Broker,
    streams: TopicStreams,
    partitions: Mutex<Arc<Partitions>>,
    pub(super) subscribers: Arc<Subscribers>,
    tails: Mutex<BTreeMap<PartitionKey, Arc<Tail>>>,
    /// Tells sessions that there are other partitions, or that a tail has ended.
    pub(super) changes: watch::Sender<()>,
    stopping: CancellationToken,
}

impl Router {
    pub(crate) fn start(broker: Broker, streams: TopicStreams, stopping: CancellationToken) -> Arc<Self> {
        let router = Arc::new(Self {
            broker,
            streams,
            partitions: Mutex::default(),
            subscribers: Arc::default(),
            tails: Mutex::default(),
            changes: watch::Sender::default(),
            stopping: stopping.clone(),
        });
        tokio::spawn(stopping.run_until_cancelled_owned(Arc::clone(&router).follow_metadata()));
        router
    }

    /// The partitions as this server knows them now.
    pub(crate) fn partitions(&self) -> Arc<Partitions> {
        let mut known = self.partitions.lock();
        let version = self.broker.mqtt().metadata_version();
        if version != known.version {
            let mut by_key = BTreeMap::new();
            let streams = self.broker.mqtt().streams(&self.streams);
            let stream_ids = streams.iter().map(|stream| stream.id).collect();
            for stream in streams.iter().filter(|stream| stream.source != MessageSource::Restore) {
                for partition in (0..stream.partition_count).filter_map(PartitionId::new) {
                    let key = PartitionKey { stream: stream.id, partition };
                    let partition = TopicPartition {
                        broker: self.broker.clone(),
                        streams: self.streams.clone(),
                        stream: stream.name.clone(),
                        key,
                        source: stream.source,
                    };
                    by_key.insert(key, Arc::new(partition));
                }
            }
            self.changes.send_if_modified(|()| by_key.keys().ne(known.by_key.keys()));
            *known = Arc::new(Partitions { version, by_key, stream_ids });
        }
        Arc::clone(&known)
    }

    /// A message that was in flight. `None` if the log no longer has it.
    pub(super) async fn message_at(
        &self,
        place: PartitionOffset,
        epoch: Option<LeaderEpoch>,
    ) -> Result<Option<Arc<LoggedMessage>>, Unreadable> {
        let partitions = self.partitions();
        if partitions.may_come(place.partition) {
            return Err(Unreadable::because("its server does not know a partition yet"));
        }
        let Some(partition) = partitions.by_key.get(&place.partition) else { return Ok(None) };
        let fetched = partition.read_for_session(place.offset, 1).await?;
        if let Some(epoch) = epoch.filter(|epoch| fetched.leader_epoch != Some(*epoch)) {
            let ends = partition.ends(Some(EpochOffset { epoch, offset: place.offset.next() })).await;
            let ends = ends.map_err(|error| partition.trouble(error))?;
            if ends.unchanged <= place.offset {
                return Ok(None);
            }
            if fetched.leader_epoch != Some(ends.epoch) {
                return Err(partition.trouble(LEADER_CHANGES));
            }
        }
        if fetched.next == place.offset {
            return Err(partition.trouble("a message waits for the archive, or for the replicas of a new leader"));
        }
        let record = fetched.records.first().filter(|record| record.offset == place.offset);
        Ok(record.and_then(|record| partition.message_of(record)))
    }

    pub(super) fn tail(self: &Arc<Self>, partition: &Arc<TopicPartition>) -> Arc<Tail> {
        let mut tails = self.tails.lock();
        let tail = Arc::clone(tails.entry(partition.key).or_insert_with(|| {
            let tail = Arc::new(Tail::new(Arc::clone(partition), Arc::clone(&self.subscribers)));
            tokio::spawn(self.stopping.clone().run_until_cancelled_owned(Arc::clone(self).run(Arc::clone(&tail))));
            tail
        }));
        self.subscribers.tail_count.store(tails.len(), Ordering::Relaxed);
        tail
    }

    /// Runs a tail, and those that follow it under later leaders.
    async fn run(self: Arc<Self>, mut tail: Arc<Tail>) {
        let mut predecessor = None;
        loop {
            // This task and the map have one reference each.
            let is_wanted = || Arc::strong_count(&tail) > 2 || Instant::now() < *tail.wanted_until.lock();
            predecessor = tail.follow(predecessor, is_wanted).await;
            let successor = predecessor.is_some().then(|| Arc::new(tail.successor()));
            let mut tails = self.tails.lock();
            tails.remove(&tail.partition.key);
            tails.extend(successor.clone().map(|successor| (tail.partition.key, successor)));
            self.subscribers.tail_count.store(tails.len(), Ordering::Relaxed);
            tail.is_over.store(true, Ordering::Release);
            self.changes.send_if_modified(|()| Arc::strong_count(&tail) > 1);
            let Some(successor) = successor else { return };
            tail = successor;
        }
    }

    async fn follow_metadata(self: Arc<Self>) {
        while self.broker.mqtt().metadata_version_after(self.partitions().version).await.is_some() {
            sleep(METADATA_PAUSE).await;
        }
    }
}
