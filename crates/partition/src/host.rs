//! The threads and the timer that run the partitions of a server. The broker has the list of partitions, and
//! `server_resources` has what they share.

use std::any::Any;
use std::io;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use liftbridge_auth::Owner;
use liftbridge_commitlog::{Journal, KeyRing};
use liftbridge_replication::Impairments;
use liftbridge_types::StreamSettings;
use parking_lot::Mutex;
use tokio::task::JoinHandle;

use crate::clock::Clock;
use crate::errors::SubscribeError;
use crate::files::{FREE_INODES_MIN, KeptCopy, KnownLogs, ServerShortage, clean_stop};
use crate::host_config::HostConfig;
use crate::housekeeping::{CompactionPass, Pace, ScrubPass};
use crate::metrics::{Metrics, as_gauge};
use crate::move_throttle::{AgreedCopies, MoveTraffic};
use crate::pacing::Pacer;
use crate::partition::Partition;
use crate::producers::{AgreedProducers, ProducerMemoryUse};
use crate::replica::{LeaseChange, MetadataRequests, request_queue};
use crate::server_resources::ServerResources;
use crate::threads::has_threads;
use crate::turn::{ActivePartitions, JournalCommit, LogJob, Upkeep, Workers};
use crate::write::{Admission, RoomRequests, Settler, StreamPolicy, SyncJob};

/// The journal's ring takes at most the size of the disk, divided by this.
const RING_DISK_DIVISOR: u64 = 20;

/// So many duties run side by side while the journal is idle, or when they have become urgent.
const HOUSEKEEPERS_MAX: usize = 8;

/// Runs the partitions of a server.
#[derive(Debug)]
pub struct PartitionHost {
    /// What the partitions share.
    pub(crate) server: Arc<ServerResources>,
    pub(crate) workers: Arc<Workers<dyn LogJob>>,
    pub(crate) file_workers: Workers<dyn LogJob>,
    pub(crate) housekeepers: Workers<dyn LogJob>,
    pub(crate) journal_commit: Arc<JournalCommit>,
    pub(crate) syncers: Workers<SyncJob>,
    pub(crate) active: Arc<ActivePartitions>,
    pub(crate) compactors: Workers<CompactionPass>,
    pub(crate) scrubbers: Workers<ScrubPass>,
    /// Most bytes per second that a scrub reads, if damage was the reason for it.
    pub(crate) scrub_rate: u64,
    is_stopping: AtomicBool,
    pub(crate) upkeep: Arc<Upkeep<Partition>>,
    /// The metadata changes that partitions ask for.
    requests: Mutex<Option<MetadataRequests>>,
    upkeep_task: Mutex<Option<JoinHandle<()>>>,
}

/// The files that the logs of a server share. They are opened before any log.
#[derive(Clone, Debug)]
pub struct SharedFiles {
    /// The logs that were begun on this server.
    pub known_logs: Arc<KnownLogs>,
    /// The journal of the volume.
    pub journal: Arc<Journal>,
}

/// The threads that do the work of partitions.
struct Pools {
    pacer: Arc<Pacer>,
    settler: Settler,
    file_workers: Workers<dyn LogJob>,
    housekeepers: Workers<dyn LogJob>,
    syncers: Workers<SyncJob>,
    workers: Workers<dyn LogJob>,
    compactors: Workers<CompactionPass>,
    scrubbers: Workers<ScrubPass>,
}

/// A place under the limit on subscriptions, until it is dropped.
#[derive(Debug)]
pub struct SubscriptionPermit {
    _claim: liftbridge_pool::Claim,
}

impl PartitionHost {
    /// Starts the threads and the timer that partitions need. Must be called within a tokio runtime. If threads are
    /// forbidden, [`PartitionHost::work`] has to be called instead.
    pub fn start(config: &HostConfig, files: SharedFiles, clock: Arc<dyn Clock>) -> Arc<Self> {
        if !has_threads() {
            return Self::without_threads(config, files, clock);
        }
        let host = Self::without_timer(config, files, clock);
        let upkeep = Arc::clone(&host.upkeep);
        *host.upkeep_task.lock() = Some(tokio::spawn(async move { upkeep.run().await }));
        host
    }

    /// Creates a host whose duties run only when [`Upkeep::run_due`] is called.
    pub(crate) fn without_timer(config: &HostConfig, files: SharedFiles, clock: Arc<dyn Clock>) -> Arc<Self> {
        // The connections need the other half.
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let pacer = Pacer::new(Arc::clone(&clock), Arc::clone(&config.volume));
        let pools = Pools {
            settler: Settler::new(files.journal, Arc::clone(&clock), Arc::clone(&pacer), Workers::named("settler", 1)),
            pacer,
            file_workers: Workers::named("file-worker", config.log_workers),
            housekeepers: Workers::named("housekeeper", HOUSEKEEPERS_MAX),
            syncers: Workers::named("syncer", config.log_workers),
            workers: Workers::new(config.log_workers, cores),
            compactors: Workers::named("compactor", config.compactors),
            scrubbers: Workers::named("scrubber", 1),
        };
        let scrub_rate = config.scrub_bytes_per_second;
        Self::new(config, files.known_logs, clock, pools, scrub_rate)
    }

    /// Creates a host without threads of its own: [`PartitionHost::work`] does everything on the calling thread.
    fn without_threads(config: &HostConfig, files: SharedFiles, clock: Arc<dyn Clock>) -> Arc<Self> {
        // A rest would never end, because time passes only between two calls.
        let pacer = Pacer::new(Arc::clone(&clock), Arc::clone(&config.volume));
        pacer.end();
        let pools = Pools {
            settler: Settler::new(files.journal, Arc::clone(&clock), Arc::clone(&pacer), Workers::without_threads()),
            pacer,
            file_workers: Workers::without_threads(),
            housekeepers: Workers::without_threads(),
            syncers: Workers::without_threads(),
            workers: Workers::without_threads(),
            compactors: Workers::without_threads(),
            scrubbers: Workers::without_threads(),
        };
        let unlimited_rate = u64::MAX;
        Self::new(config, files.known_logs, clock, pools, unlimited_rate)
    }

    fn new(
        config: &HostConfig,
        known_logs: Arc<KnownLogs>,
        clock: Arc<dyn Clock>,
        Pools { pacer, settler, file_workers, housekeepers, syncers, workers, compactors, scrubbers }: Pools,
        scrub_rate: u64,
    ) -> Arc<Self> {
        let (sender, requests) = request_queue();
        Arc::new(Self {
            upkeep: Arc::new(Upkeep::new(Arc::clone(&clock))),
            server: ServerResources::new(config, known_logs, settler, pacer, clock, sender),
            workers: Arc::new(workers),
            file_workers,
            housekeepers,
            journal_commit: Arc::default(),
            syncers,
            active: ActivePartitions::new(config.park_after, config.log_files_max),
            compactors,
            scrubbers,
            scrub_rate,
            is_stopping: AtomicBool::new(false),
            requests: Mutex::new(Some(requests)),
            upkeep_task: Mutex::new(None),
        })
    }

    /// Lets partitions share syncs through the journal. Call this only when no release that lacks the journal can open
    /// this data directory any more: after a crash it would lose acknowledged messages.
    pub fn allow_journal(&self) {
        self.server.settler.allow_journal();
    }

    /// Lets the journal reuse its files. The same holds as for [`Self::allow_journal`], because they get a new format.
    pub fn allow_journal_ring(&self) {
        let of_disk = self.server.volume.size_bytes().map_or(u64::MAX, |bytes| bytes / RING_DISK_DIVISOR);
        self.server.settler.journal().use_ring(self.server.sync_rules.ring_bytes_max.min(of_disk));
    }

    /// Lets logs punch holes into their files. Call this only when no older release can open this data directory any
    /// more: it would never compact such a file.
    pub fn allow_holes(&self) {
        self.server.punches_holes.store(true, Ordering::Relaxed);
    }

    /// Where full work queues and interest streams ask for the removal of their finished messages.
    pub fn room_requests(&self) -> Arc<RoomRequests> {
        Arc::clone(&self.server.room_requests)
    }

    /// The files that replicas have released since the last call.
    pub fn take_released_copies(&self) -> Vec<KeptCopy> {
        std::mem::take(&mut self.server.released_copies.lock())
    }

    /// Erases deleted messages from the journal if it is time, and repeats failed removals. Call it regularly, because
    /// a quiet server has no other occasion.
    pub fn erase_if_due(&self) {
        self.server.settler.run_if_due();
        self.server.remover.retry_if_due();
    }

    /// Removes a directory whose name shows the next start that it is garbage. While publishers need the disk, this
    /// returns after a moment, and the remaining files go within seconds. Otherwise it blocks until all are gone.
    ///
    /// # Errors
    /// When the volume refuses.
    pub fn remove_garbage(&self, directory: String) -> io::Result<()> {
        if !self.server.remover.is_wanted() {
            return self.server.volume.remove_directory(&directory);
        }
        self.server.remover.remove_directory(directory);
        Ok(())
    }

    /// The most bytes a second that a search for damage reads.
    pub fn scrub_rate(&self) -> u64 {
        self.scrub_rate
    }

    /// The pace for a search for damage in other files than logs.
    pub fn scrub_pace(&self, bytes_per_second: u64) -> Pace<'_> {
        Pace::new(&self.server, bytes_per_second)
    }

    /// Makes all partitions forget a silent producer after this time.
    pub fn set_producers_expiry(&self, time: std::time::Duration) {
        *self.server.producers.expire_after.write() = time;
    }

    /// Makes all partitions go by this state of the metadata.
    pub fn set_agreed_producers(&self, agreed: AgreedProducers) {
        *self.server.agreed_producers.write() = agreed;
    }

    /// Tells the leaders which replicas moves are adding, and how fast they may send to them.
    pub fn set_agreed_copies(&self, agreed: AgreedCopies) {
        self.server.move_throttle.lock().agree(agreed, self.server.clock.elapsed());
    }

    /// How fast the leaders have lately sent to those replicas.
    pub fn move_traffic(&self) -> MoveTraffic {
        self.server.move_throttle.lock().traffic(self.server.clock.elapsed())
    }

    /// All bytes that the leaders have sent to such replicas.
    pub fn moved_bytes(&self) -> u64 {
        self.server.move_throttle.lock().sent_bytes()
    }

    /// How full the memory for producers is.
    pub fn producer_memory_use(&self) -> ProducerMemoryUse {
        self.server.producers.present_use(self.server.now())
    }

    /// Has `tell` called with the owner of each new producer that is refused. Only the first call has an effect.
    pub fn on_refused_producer(&self, tell: impl Fn(Option<&Owner>) + Send + Sync + 'static) {
        self.server.producers.on_refusal(Box::new(tell));
    }

    /// Names the directories of all partitions that this server keeps. After a crash, the journal may have entries of
    /// logs that are gone. Those of other directories belong to partitions that were deleted or moved, and are dropped.
    pub fn keep_journal_entries_of(&self, is_kept_here: impl Fn(&str) -> bool) {
        if self.server.settler.journal().give_up_missing(is_kept_here) {
            self.server.settler.erase_soon();
        }
    }

    /// The limit on the bytes that wait to be stored. Acquire a permit from it before you publish.
    pub fn admission(&self) -> &Admission {
        &self.server.admission
    }

    /// The same limit for messages that other servers forward to this one. It is separate, because a message waits
    /// here for its partition only, and others may wait for another server. With one limit, two servers could wait
    /// for each other for ever.
    pub fn forwarded_admission(&self) -> &Admission {
        &self.server.forwarded_admission
    }

    /// The most bytes of one message.
    pub fn message_bytes_max(&self) -> usize {
        self.server.limits.message_bytes_max
    }

    /// What a stream with these settings accepts on this server.
    pub fn policy(&self, settings: &StreamSettings) -> StreamPolicy {
        StreamPolicy::new(settings, self.message_bytes_max())
    }

    /// The master keys of encrypted logs.
    pub fn keys(&self) -> &KeyRing {
        &self.server.keys
    }

    /// Counts a reader that is no [`Subscription`](crate::Subscription) against the limit on those.
    ///
    /// # Errors
    /// When the server has as many as it allows, or the owner has its share.
    pub fn admit_subscription(&self, owner: Option<&Owner>) -> Result<SubscriptionPermit, SubscribeError> {
        let limit = self.server.limits.subscriptions_max;
        let claim = self.server.admit_subscription(owner).ok_or(SubscribeError::TooManySubscriptions { limit })?;
        Ok(SubscriptionPermit { _claim: claim })
    }

    /// The metrics of partitions and subscriptions.
    pub fn metrics(&self) -> &Metrics {
        &self.server.metrics
    }

    /// The metadata changes that partitions ask for from now on; `None` if an earlier caller has taken the
    /// receiver.
    pub fn take_requests(&self) -> Option<MetadataRequests> {
        self.requests.lock().take()
    }

    /// Notes which brokers are impaired. Returns whether that is news. Then the caller has to tell the leaders, with
    /// [`PeerEvent::Session`](crate::PeerEvent::Session). Partitions that begin to lead later look it up here.
    pub fn set_impairments(&self, impairments: Impairments) -> bool {
        let mut known = self.server.impairments.write();
        let is_news = *known != impairments;
        if is_news {
            *known = impairments;
        }
        is_news
    }

    /// Changes the lease from the controller. Calls `announce` with `true` if it lapses, and with `false` if it is
    /// valid again. `announce` has to tell the replicated partitions, through [`Partition::hear`]. Partitions that
    /// begin to lead later look the lease up here.
    pub fn change_lease(&self, change: LeaseChange, announce: impl Fn(bool)) {
        self.server.lease.change(change, &*self.server.clock, announce);
    }

    /// Whether another broker may already lead the replicated partitions that this one leads.
    pub fn is_session_lapsed(&self) -> bool {
        self.server.is_session_lapsed()
    }

    /// What this server has run out of, besides disk space.
    pub fn shortages(&self) -> Vec<ServerShortage> {
        let has_inodes = self.server.volume.free_files().is_none_or(|free| free >= FREE_INODES_MIN);
        let inodes = (!has_inodes).then(|| ServerShortage::Inodes { place: self.server.volume.place() });
        inodes.into_iter().chain(self.server.file_shortages.present(self.server.clock.elapsed())).collect()
    }

    /// A text for the operator if messages have times ahead of this server's clock; `None` if no such message is
    /// known.
    pub fn clock_trouble(&self) -> Option<String> {
        self.server.clock_warning.trouble(&*self.server.clock)
    }

    /// The place of the disk if it is full; `None` = it has room, as far as the volume can tell.
    pub fn full_disk(&self) -> Option<String> {
        (!self.server.has_room()).then(|| self.server.volume.place())
    }

    /// Updates the gauges that belong to no stream.
    pub fn refresh_metrics(&self) {
        let ServerResources { admission, forwarded_admission, metrics, .. } = &*self.server;
        let waiting_bytes = admission.waiting_bytes() + forwarded_admission.waiting_bytes();
        metrics.waiting_bytes.set(as_gauge(waiting_bytes as u64));
        metrics.subscriptions.set(as_gauge(self.server.subscription_count() as u64));
        metrics.show_producers(&self.server.producers.census(self.server.now()));
    }

    /// Runs the duties that are due and the work that is queued, on the calling thread. Only for a host without
    /// threads. Returns the partitions that had a turn.
    pub fn work(&self) -> Vec<Arc<Partition>> {
        self.upkeep.run_due();
        let as_partition = |job: Arc<dyn LogJob>| Arc::<dyn Any + Send + Sync>::downcast(job).ok();
        let worked = self.workers.run_queued().into_iter().filter_map(as_partition).collect();
        // The partitions take the results at the next call. With threads, too, much may happen in between.
        self.server.settler.run_queued();
        self.syncers.run_queued();
        self.journal_commit.commit_round();
        self.compactors.run_queued();
        self.scrubbers.run_queued();
        worked
    }

    /// Stops the workers and the upkeep, and blocks until the threads have ended. With `finish`, the workers first
    /// run what is queued, and the journal is emptied: call [`Partition::shutdown`] on every partition and await it
    /// before. Without it, they stop at once.
    pub fn stop(&self, finish: bool) {
        if let Some(task) = self.upkeep_task.lock().take() {
            task.abort();
        }
        // These stop first, because they hand their results to the workers. The next start goes on with what they
        // have not finished.
        self.is_stopping.store(true, Ordering::SeqCst);
        self.server.pacer.end();
        self.compactors.stop(false);
        self.scrubbers.stop(false);
        self.syncers.stop(false);
        self.server.settler.stop();
        if !finish {
            // A turn that waits for the disk must not keep the publishers of the other pool from their answers.
            self.workers.abandon_all();
            self.file_workers.abandon_all();
        }
        self.file_workers.stop(finish);
        self.workers.stop(finish);
        self.housekeepers.stop(false);
        self.server.remover.stop(finish);
        self.journal_commit.stop();
        if finish {
            self.server.settler.erase_now();
        }
    }

    /// Records that this run has closed all logs. Call it after [`stop`](Self::stop) with `finish`.
    ///
    /// # Errors
    /// When the volume cannot be written. The next start then treats the stop as a crash.
    pub fn record_clean_stop(&self) -> io::Result<()> {
        // A power cut can take a note that is not on the medium. Then only the file `running` keeps the doubt.
        self.server.known_logs.doubted().make_durable()?;
        clean_stop::end(&*self.server.volume)
    }

    /// Lets background work rest after a step, if publishers need the disk. It takes at most 100 ms.
    pub async fn yield_to_publishers(&self) {
        self.server.pacer.rest().await;
    }

    /// Whether work beside the partitions' turns, such as compaction, may go on.
    pub fn may_work(&self) -> ControlFlow<()> {
        if self.is_stopping.load(Ordering::SeqCst) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }
}
