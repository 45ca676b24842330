//! This server's way to the archives, and its troubles with them. Partitions read through it, and `archive` uploads.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;
use std::time::Duration;

use liftbridge_commitlog::{KeyRing, TimeGoal, TimedOffset};
use liftbridge_metadata_raft::Metadata;
use liftbridge_partition::{
    ArchiveFuture, ArchiveReads, ArchivedBlock, Clock, ComingBlock, ReadClient, ReturningReader,
};
use liftbridge_tiered_storage::metrics::WAITING_READERS;
use liftbridge_tiered_storage::{ArchiveError, Archives, Block, Holder, Store, Stores};
use liftbridge_types::{ArchivePointer, Offset, PartitionId, StreamName, TimeText, Timestamp};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout_at};

/// The pause before a read is tried again.
const READ_PAUSE: Duration = Duration::from_millis(500);
/// How often a waiting reader asks for its block again. That renews its hold, and finds room that time has freed.
const HOLD_INTERVAL: Duration = Duration::from_millis(250);
/// How many blocks are fetched for the next requests of a reader that comes back.
const BLOCKS_AHEAD: usize = 4;
/// How long a lost block is kept for the next read.
const LOSS_TIME_MAX: Duration = Duration::from_secs(10);
pub(crate) const DAMAGE: &str = "an object has wrong bytes. `liftbridge-admin archive verify --read` names it";

/// The settings for the archive.
#[derive(Clone, Debug)]
pub struct ArchiveConfig {
    /// Opens the cluster's own store, and those from which streams are restored.
    pub stores: Arc<dyn Stores>,
    /// The store for the cluster's own archive. `None` = this server uploads nothing.
    pub url: Option<String>,
    /// The time between two rounds.
    pub interval: Duration,
    /// Whether a round uploads the newest file of a partition, too.
    pub uploads_newest: bool,
    /// The most uploaded bytes a second. 0 = no limit.
    pub upload_rate: u64,
    /// How long a reader waits for the store.
    pub read_timeout: Duration,
    /// The memory for blocks.
    pub cache_bytes: usize,
}

impl Default for ArchiveConfig {
    fn default() -> Self {
        Self {
            stores: Arc::new(NoStores),
            url: None,
            interval: Duration::from_hours(1),
            uploads_newest: true,
            upload_rate: 0,
            read_timeout: Duration::from_secs(30),
            cache_bytes: 256 * 1024 * 1024,
        }
    }
}

#[derive(Debug)]
struct NoStores;

impl Stores for NoStores {
    fn open(&self, _url: &str) -> Result<Arc<dyn Store>, String> {
        Err("this server cannot use object stores".to_owned())
    }
}

/// The kinds of work. Each has at most one trouble at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Task {
    Upload,
    Probe,
    Lag,
    Catalogue,
    Sweep,
    Loss,
    /// Wrong bytes. Only a check that reads everything ends this trouble.
    Damage,
    Copy,
    Mount,
}

/// The partitions led here, at the last measurement.
#[derive(Clone, Debug, Default)]
pub(crate) struct UploadBacklog {
    pub(crate) stored_bytes: u64,
    /// The partitions with bytes that wait for their upload, the largest first.
    pub(crate) waiting: Vec<(u64, StreamName, PartitionId)>,
    /// Since when these bytes wait at most.
    pub(crate) since: Option<Instant>,
    pub(crate) is_disk_tight: bool,
}

#[derive(Debug)]
pub(crate) struct ArchiveAccess {
    pub(crate) config: ArchiveConfig,
    pub(crate) backlog: Mutex<UploadBacklog>,
    archives: Archives,
    metadata: Metadata,
    clock: Arc<dyn Clock>,
    /// Each with the time at which it began.
    troubles: Mutex<BTreeMap<Task, (Timestamp, String)>>,
    /// Since when reads fail, and why.
    outage: Mutex<Option<(Timestamp, String)>>,
    /// What readers have waited for in vain, until their next read gets it. The cache keeps no loss.
    losses: Mutex<HashMap<Holder, (Instant, ArchivedBlock)>>,
}

impl ArchiveAccess {
    pub(crate) fn new(config: ArchiveConfig, metadata: Metadata, keys: KeyRing, clock: Arc<dyn Clock>) -> Arc<Self> {
        let cluster_id = metadata.state().cluster_id().to_owned();
        let archives = Archives::new(cluster_id, Arc::clone(&config.stores), keys, config.cache_bytes);
        Arc::new(Self {
            config,
            backlog: Default::default(),
            archives,
            metadata,
            clock,
            troubles: Default::default(),
            outage: Default::default(),
            losses: Default::default(),
        })
    }

    /// The archives, at the locations that the cluster has agreed on.
    pub(crate) fn archives(&self) -> &Archives {
        for location in self.metadata.state().archive().locations.values() {
            // The use of that archive fails with its own error.
            drop(self.archives.learn(location));
        }
        &self.archives
    }

    /// Notes how some work went. The log gets one line when a trouble begins, and one when it ends.
    pub(crate) fn note(&self, task: Task, trouble: Option<String>) {
        let mut troubles = self.troubles.lock();
        match (troubles.remove(&task), trouble) {
            (before, Some(trouble)) => {
                if before.is_none() {
                    tracing::error!(?task, trouble, "the archive is in trouble");
                }
                troubles.insert(task, (before.map_or_else(|| self.clock.now(), |(since, _)| since), trouble));
            }
            (Some(_), None) => tracing::info!(?task, "the trouble of the archive is over"),
            (None, None) => {}
        }
    }

    pub(crate) fn has_trouble(&self, task: Task) -> bool {
        self.troubles.lock().contains_key(&task)
    }

    /// What is wrong, one line each. No line names a stream.
    pub(crate) fn troubles(&self) -> Vec<String> {
        let mut troubles: Vec<_> = self.troubles.lock().values().cloned().collect();
        troubles.dedup_by(|later, earlier| later.1 == earlier.1);
        troubles.iter().map(|(since, trouble)| format!("since {}: {trouble}", time_text(*since))).collect()
    }

    /// Repeats a read until it succeeds, or the reader has waited long enough.
    async fn patiently<T, F>(&self, read: impl Fn(Archives) -> F) -> Result<T, String>
    where
        F: Future<Output = Result<T, ArchiveError>>,
    {
        let end = Instant::now() + self.config.read_timeout;
        let _waiting = Waiting::begin();
        let mut reason = None;
        while let Ok(result) = timeout_at(end, read(self.archives().clone())).await {
            match result {
                Ok(found) => {
                    *self.outage.lock() = None;
                    return Ok(found);
                }
                Err(error) => drop(self.note_outage(reason.insert(error.to_string()))),
            }
            tokio::time::sleep_until(end.min(Instant::now() + READ_PAUSE)).await;
            if Instant::now() >= end {
                break;
            }
        }
        Err(self.note_outage(&reason.unwrap_or_else(|| self.silence())))
    }

    /// Notes what is missing in a block.
    fn checked(&self, block: Block) -> ArchivedBlock {
        if let Some(loss) = &block.loss {
            self.note(Task::Loss, Some(loss.to_string()));
        } else if !block.is_whole() {
            self.note(Task::Damage, Some(DAMAGE.to_owned()));
        }
        ArchivedBlock { offsets: block.offsets, batches: block.batches }
    }

    /// The reason for a reader whose time is over before its first request has ended.
    fn silence(&self) -> String {
        let state = self.metadata.state();
        let urls = BTreeSet::from_iter(state.archive().locations.values().map(|location| location.url.as_str()));
        format!("the object store does not answer: {}", Vec::from_iter(urls).join(" or "))
    }

    /// Returns the text for readers.
    fn note_outage(&self, reason: &str) -> String {
        let mut outage = self.outage.lock();
        let since = outage.as_ref().map_or_else(|| self.clock.now(), |(since, _)| *since);
        let text = format!("archived messages cannot be read since {}: {reason}", time_text(since));
        outage.insert((since, text)).1.clone()
    }
}

/// A time in whole seconds.
pub(crate) fn time_text(time: Timestamp) -> String {
    let seconds = Timestamp::from_nanos(time.as_nanos() / 1_000_000_000 * 1_000_000_000);
    String::from_utf8_lossy(TimeText::from(seconds).as_bytes()).replace(".000000000", "")
}

/// Counts a reader for as long as it waits.
struct Waiting(metrics::Gauge);

impl Waiting {
    fn begin() -> Self {
        let gauge = metrics::gauge!(WAITING_READERS);
        gauge.increment(1);
        Self(gauge)
    }
}

impl Drop for Waiting {
    fn drop(&mut self) {
        self.0.decrement(1);
    }
}

/// The archive as the partitions see it.
#[derive(Debug)]
pub(crate) struct ColdReads(pub(crate) Arc<ArchiveAccess>);

fn holder_of(ReturningReader { client, route }: ReturningReader<'_>) -> Holder {
    let hasher = BuildHasherDefault::<DefaultHasher>::default();
    let stream = route.stream.as_str();
    let may_browse = client == ReadClient::Unnamed;
    let client = match client {
        ReadClient::Connection(number) => number,
        ReadClient::Queue(_) | ReadClient::QueueRetries(_) | ReadClient::Link(_) => hasher.hash_one(client),
        ReadClient::Unnamed => hasher.hash_one(stream),
    };
    Holder { client, partition: hasher.hash_one((stream, route.partition.to_wire())), may_browse }
}

impl ArchiveReads for ColdReads {
    fn block(&self, pointer: Arc<ArchivePointer>, offset: Offset, ahead: usize) -> ArchiveFuture<ArchivedBlock> {
        let access = Arc::clone(&self.0);
        Box::pin(async move {
            let pointer = &pointer;
            let block = access.patiently(|archives| async move { archives.block(pointer, offset, ahead).await });
            Ok(access.checked(block.await?))
        })
    }

    fn held_block(&self, pointer: Arc<ArchivePointer>, offset: Offset, reader: ReturningReader<'_>) -> ComingBlock {
        let access = Arc::clone(&self.0);
        let holder = holder_of(reader);
        Box::pin(async move {
            let lost = access.losses.lock().get(&holder).cloned();
            if let Some((_, lost)) =
                lost.filter(|(at, it)| at.elapsed() < LOSS_TIME_MAX && it.offsets.contains(&offset))
            {
                return lost;
            }
            let _waiting = Waiting::begin();
            loop {
                let archives = access.archives();
                let room = archives.room();
                match tokio::time::timeout(HOLD_INTERVAL, archives.held_block(&pointer, offset, BLOCKS_AHEAD, holder))
                    .await
                {
                    Ok(Ok(Some(block))) => {
                        *access.outage.lock() = None;
                        let block = access.checked(block);
                        if block.batches.is_empty() {
                            let mut losses = access.losses.lock();
                            losses.retain(|_, (at, _)| at.elapsed() < LOSS_TIME_MAX);
                            losses.insert(holder, (Instant::now(), block.clone()));
                        }
                        return block;
                    }
                    Ok(Ok(None)) => drop(tokio::time::timeout(HOLD_INTERVAL, room).await),
                    Ok(Err(error)) => {
                        access.note_outage(&error.to_string());
                        tokio::time::sleep(READ_PAUSE).await;
                    }
                    Err(_) => {}
                }
            }
        })
    }

    fn pass(&self, reader: ReturningReader<'_>, next: Offset) {
        let holder = holder_of(reader);
        self.0.archives.pass(holder, next);
        let mut losses = self.0.losses.lock();
        if losses.get(&holder).is_some_and(|(_, lost)| lost.offsets.end <= next) {
            losses.remove(&holder);
        }
    }

    fn outage(&self) -> Option<String> {
        let access = &self.0;
        let noted = access.outage.lock().clone();
        let timeout = access.config.read_timeout;
        let is_silent = access.archives.silence() >= timeout;
        let Some((since, text)) = noted else { return is_silent.then(|| access.note_outage(&access.silence())) };
        let nanos = access.clock.now().as_nanos().saturating_sub(since.as_nanos());
        (is_silent || Duration::from_nanos(nanos.try_into().unwrap_or_default()) >= timeout).then_some(text)
    }

    fn find_time(&self, pointer: ArchivePointer, time: Timestamp) -> ArchiveFuture<Option<Offset>> {
        let access = Arc::clone(&self.0);
        Box::pin(async move {
            let pointer = &pointer;
            access.patiently(|archives| async move { archives.find_time(pointer, time).await }).await
        })
    }

    fn find_client_time(&self, pointer: ArchivePointer, goal: TimeGoal) -> ArchiveFuture<Option<TimedOffset>> {
        let access = Arc::clone(&self.0);
        Box::pin(async move {
            let pointer = &pointer;
            access.patiently(|archives| async move { archives.find_client_time(pointer, goal).await }).await
        })
    }
}
