//! What the partitions of a server share: volume, clocks, keys, limits, memory, metrics, and the links to other
//! servers. `host` has the threads and the timer, and knows the partitions.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use liftbridge_auth::Owner;
use liftbridge_commitlog::{BATCH_BYTES_MAX, KeyRing, LogError, LogOptions, Volume};
use liftbridge_pool::{Claim, Pool, Purpose};
use liftbridge_replication::Impairments;
use liftbridge_types::Timestamp;
use parking_lot::{Mutex, RwLock};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::archive_reads::ArchiveReads;
use crate::clock::Clock;
use crate::files::{FileShortages, KeptCopy, KnownLogs, UnsyncedStreams};
use crate::host_config::{HostConfig, SyncRules};
use crate::housekeeping::{ClockWarning, Remover};
use crate::links::PartitionLinks;
use crate::metrics::Metrics;
use crate::move_throttle::MoveThrottle;
use crate::pacing::Pacer;
use crate::producers::{AgreedProducers, ProducerMemory};
use crate::read::{ReadBudget, TailBudget};
use crate::replica::{Lease, MetadataRequest, RequestSender};
use crate::write::{Admission, RoomRequests, Settler};

/// Most reads of segment files at once. More would only queue in the kernel, each with a thread and a buffer.
pub(crate) const CONCURRENT_READS_MAX: usize = 16;

const SUBSCRIPTIONS: Purpose =
    Purpose { label: "subscriptions", refusal: "too many subscriptions: end some, or raise `limits.subscriptions`" };

const SUBJECTS: Purpose =
    Purpose { label: "subjects", refusal: "the index of subjects is full: raise `limits.subjects.bytes`" };

/// The largest message that any configuration can allow. It makes sure that a message with its headers fits into a
/// batch.
const MESSAGE_BYTES_LIMIT: usize = BATCH_BYTES_MAX as usize / 2;

/// The free bytes at which a disk that was full counts as having room again. They are more than the largest batch,
/// or the next one might fill the disk again.
const ROOM_BYTES_MIN: u64 = 4 * 1024 * 1024;

/// How long retention goes on making room after the disk was last found full. All partitions of a stream get a new
/// limit within this time.
const MAKING_ROOM_TIME: Duration = Duration::from_mins(1);

/// The limits that apply to every partition.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    /// Most messages in one batch.
    pub(crate) batch_messages_max: usize,
    /// How long a batch waits for more messages.
    pub(crate) batch_time_max: Duration,
    /// Most bytes in one message.
    pub(crate) message_bytes_max: usize,
    /// Time without activity after which files and caches are closed.
    pub(crate) park_after: Duration,
    /// Most subscriptions on this server at once.
    pub(crate) subscriptions_max: usize,
    /// How long an in-sync replica may lag behind its leader.
    pub(crate) replica_lag_max: Duration,
    /// Most unconfirmed bytes of one partition on their way to one follower.
    pub(crate) replica_window_bytes: usize,
}

impl Limits {
    fn new(config: &HostConfig) -> Self {
        Self {
            batch_messages_max: config.batch_messages_max.max(1),
            batch_time_max: config.batch_time_max,
            message_bytes_max: config.message_bytes_max.min(MESSAGE_BYTES_LIMIT),
            park_after: config.park_after,
            subscriptions_max: config.subscriptions_max,
            replica_lag_max: config.replica_lag_max,
            replica_window_bytes: config.replica_window_bytes.max(1),
        }
    }
}

/// What the partitions of a server share.
#[derive(Debug)]
pub(crate) struct ServerResources {
    pub(crate) volume: Arc<dyn Volume>,
    pub(crate) known_logs: Arc<KnownLogs>,
    pub(crate) settler: Settler,
    pub(crate) sync_rules: SyncRules,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) clock_warning: ClockWarning,
    /// Notes on the volume that this server writes logs without syncing them before each acknowledgement.
    pub(crate) unsynced_streams: UnsyncedStreams,
    /// The log options that the settings of a stream do not cover.
    pub(crate) log_options: LogOptions,
    /// The master keys of encrypted logs.
    pub(crate) keys: KeyRing,
    pub(crate) limits: Limits,
    pub(crate) pacer: Arc<Pacer>,
    pub(crate) remover: Remover,
    reads: Arc<Semaphore>,
    /// The memory that subscriptions may use together for what they have read.
    pub(crate) read_budget: ReadBudget,
    subscriptions: Pool,
    /// The memory for the subject indexes of JetStream streams.
    pub(crate) subject_memory: Pool,
    pub(crate) admission: Admission,
    pub(crate) forwarded_admission: Admission,
    pub(crate) tails: Arc<TailBudget>,
    pub(crate) producers: ProducerMemory,
    pub(crate) agreed_producers: RwLock<AgreedProducers>,
    pub(crate) move_throttle: Mutex<MoveThrottle>,
    pub(crate) metrics: Metrics,
    pub(crate) links: Arc<dyn PartitionLinks>,
    pub(crate) archive: Option<Arc<dyn ArchiveReads>>,
    /// The metadata changes that partitions ask for.
    requests: RequestSender,
    pub(crate) room_requests: Arc<RoomRequests>,
    pub(crate) file_shortages: FileShortages,
    pub(crate) lease: Lease,
    pub(crate) impairments: RwLock<Impairments>,
    /// The files that replicas have released, until the broker takes them.
    pub(crate) released_copies: Mutex<Vec<KeptCopy>>,
    /// Whether log files may have holes.
    pub(crate) punches_holes: AtomicBool,
    /// When the disk was last found full, in the clock's elapsed time.
    found_full_at: Mutex<Option<Duration>>,
}

impl ServerResources {
    /// Creates the resources of a server. The metadata changes that partitions ask for go to `requests`.
    pub(crate) fn new(
        config: &HostConfig,
        known_logs: Arc<KnownLogs>,
        settler: Settler,
        pacer: Arc<Pacer>,
        clock: Arc<dyn Clock>,
        requests: RequestSender,
    ) -> Arc<Self> {
        let limits = Limits::new(config);
        Arc::new(Self {
            volume: Arc::clone(&config.volume),
            known_logs,
            settler,
            sync_rules: config.syncs,
            clock,
            clock_warning: ClockWarning::default(),
            unsynced_streams: UnsyncedStreams::new(Arc::clone(&config.volume), config.boot_id.clone()),
            log_options: config.log_options,
            keys: config.keys.clone(),
            remover: Remover::new(Arc::clone(&config.volume), Arc::clone(&pacer)),
            pacer,
            reads: Arc::new(Semaphore::new(CONCURRENT_READS_MAX)),
            read_budget: ReadBudget::new(config.read_bytes_max),
            subscriptions: Pool::of_places(SUBSCRIPTIONS, limits.subscriptions_max),
            subject_memory: Pool::of_bytes(SUBJECTS, config.subjects_bytes_max),
            limits,
            admission: Admission::of_users(config.admission_bytes_max),
            forwarded_admission: Admission::new(config.admission_bytes_max),
            tails: TailBudget::new(config.tail_bytes_max),
            producers: ProducerMemory::new(config.producers),
            agreed_producers: RwLock::default(),
            released_copies: Mutex::default(),
            punches_holes: AtomicBool::new(false),
            found_full_at: Mutex::default(),
            move_throttle: Mutex::default(),
            metrics: Metrics::new(config.stream_metrics),
            links: Arc::clone(&config.links),
            archive: config.archive.clone(),
            requests,
            room_requests: Arc::default(),
            file_shortages: FileShortages::default(),
            lease: Lease::endless(),
            impairments: RwLock::default(),
        })
    }

    /// Whether another broker may already lead the replicated partitions that this one leads.
    pub(crate) fn is_session_lapsed(&self) -> bool {
        self.lease.is_over(&*self.clock)
    }

    /// The brokers that are not wanted as in-sync replicas now.
    pub(crate) fn impairments(&self) -> Impairments {
        Arc::clone(&self.impairments.read())
    }

    /// Whether a disk that was full has room again, as far as the volume can tell.
    pub(crate) fn has_room(&self) -> bool {
        let has_room = self.volume.free_bytes().is_none_or(|free| free >= ROOM_BYTES_MIN);
        if !has_room {
            *self.found_full_at.lock() = Some(self.clock.elapsed());
        }
        has_room
    }

    /// Whether retention has to free all that its limits allow: the disk is full, or was a moment ago. Otherwise the
    /// first partitions of a stream would free a few megabytes, and the others would see no need any more.
    pub(crate) fn needs_room(&self) -> bool {
        !self.has_room()
            || self.found_full_at.lock().is_some_and(|at| self.clock.elapsed().saturating_sub(at) < MAKING_ROOM_TIME)
    }

    /// Notes an error of a file operation, which may be due to a shortage.
    pub(crate) fn note_shortage(&self, error: &LogError) {
        self.file_shortages.note(error, self.clock.elapsed());
    }

    /// Asks for a metadata change.
    pub(crate) fn request(&self, request: MetadataRequest) {
        self.requests.send(request);
    }

    /// The number of subscriptions.
    pub(crate) fn subscription_count(&self) -> usize {
        self.subscriptions.used()
    }

    /// The place of one more subscription; `None` if the owner has reached the limit.
    pub(crate) fn admit_subscription(&self, owner: Option<&Owner>) -> Option<Claim> {
        self.subscriptions.try_take(owner, 1).ok_or_else(|| self.subscriptions.refuse(owner)).ok()
    }

    /// The permit for one blocking read, if one is free now.
    pub(crate) fn try_admit_read(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.reads).try_acquire_owned().ok()
    }

    /// Waits for the permit for one blocking read. Cancel safe.
    pub(crate) async fn admit_read(&self) -> OwnedSemaphorePermit {
        Arc::clone(&self.reads).acquire_owned().await.expect("the semaphore is never closed")
    }

    /// The current time.
    pub(crate) fn now(&self) -> Timestamp {
        self.clock.now()
    }
}
