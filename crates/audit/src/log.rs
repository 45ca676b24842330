//! The handle through which a server records. No call of it waits for a disk, except `synced` and `stop`.

use std::path::PathBuf;
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime};

use liftbridge_auth::{Owner, Resource};
use parking_lot::{Condvar, Mutex};
use tokio::sync::watch;

use crate::backlog::Backlog;
use crate::config::{AuditConfig, Class, Enabled};
use crate::counters::{Counter, Counters};
use crate::event::{Actor, Event};
use crate::merging::Merging;
use crate::queue::{Entry, Queue, describe_metrics};
use crate::writer::Writer;

/// How long a caller waits for a sink.
const TIMEOUT: Duration = Duration::from_secs(5);

/// How far the writer has come.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Progress {
    /// How many of the queued entries are durable or lost.
    pub(crate) settled_count: u64,
    /// The last line that is durable.
    pub(crate) durable_seq: u64,
    pub(crate) has_stopped: bool,
}

/// The time that the servers of a cluster confirm to each other.
pub trait ConfirmedTime: std::fmt::Debug + Send + Sync {
    /// `None` while it is unknown.
    fn confirmed_time(&self) -> Option<SystemTime>;
}

/// What the handles and the writer share.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) config: AuditConfig,
    pub(crate) server: String,
    /// A bit for each class that is recorded now. It changes only under the lock of `queue`.
    recorded: AtomicU8,
    pub(crate) queue: Mutex<Queue>,
    pub(crate) has_work: Condvar,
    pub(crate) progress: watch::Sender<Progress>,
    merging: Mutex<Merging>,
    counters: Counters,
    /// See [`AuditLog::expire_by`].
    pub(crate) cluster_time: OnceLock<Box<dyn ConfirmedTime>>,
}

impl Shared {
    pub(crate) fn is_recording(&self) -> bool {
        self.recorded.load(Ordering::Relaxed) != 0
    }

    /// The records of the merged and the counted events. A new minute begins.
    pub(crate) fn take_counts(&self) -> Vec<Entry> {
        let merging = self.merging.lock().take();
        let counted = self.counters.take().into_iter().filter(|_| self.config.classes.contains(&Class::Data));
        merging.into_iter().chain(counted).collect()
    }
}

/// The audit log of one server.
#[derive(Clone, Debug)]
pub struct AuditLog(pub(crate) Arc<Shared>);

impl AuditLog {
    /// Starts the log. It touches no file before the first record. A file that cannot be opened is
    /// [`trouble`](Self::trouble).
    pub fn start(config: AuditConfig, server: &str) -> Self {
        let log = Self(Arc::new(Shared {
            config,
            server: server.to_owned(),
            recorded: AtomicU8::new(0),
            queue: Mutex::default(),
            has_work: Condvar::new(),
            progress: watch::Sender::default(),
            merging: Mutex::default(),
            counters: Counters::default(),
            cluster_time: OnceLock::new(),
        }));
        log.set_guarded(false);
        log
    }

    /// A log that records nothing.
    pub fn off() -> Self {
        Self::start(AuditConfig { enabled: Enabled::Off, ..AuditConfig::new(PathBuf::new()) }, "")
    }

    /// Lets a file expire only when it is old by this time too, so that one wrong clock removes nothing.
    pub fn expire_by(&self, time: impl ConfirmedTime + 'static) {
        self.0.cluster_time.get_or_init(|| Box::new(time));
    }

    /// Tells whether the server has access control. With [`Enabled::Auto`], the log records only then.
    pub fn set_guarded(&self, is_guarded: bool) {
        let shared = &self.0;
        let is_wanted = shared.config.enabled == Enabled::On || (shared.config.enabled == Enabled::Auto && is_guarded);
        let mut queue = shared.queue.lock();
        if is_wanted == shared.is_recording() || queue.is_stopping {
            return;
        }
        // Calls count even while nothing is recorded. Those counts are dropped when recording begins.
        let counts = shared.take_counts();
        if is_wanted {
            let classes = shared.config.classes.iter().fold(Class::System.bit(), |bits, class| bits | class.bit());
            shared.recorded.store(classes, Ordering::Relaxed);
            describe_metrics();
            queue.push(Entry::system("Start", None));
        } else {
            shared.recorded.store(0, Ordering::Relaxed);
            counts.into_iter().for_each(|entry| queue.push(entry));
            queue.push(Entry::system("Stop", Some("the server has no access control any more")));
        }
        self.wake_writer(&mut queue);
    }

    /// Whether events of this class are recorded now.
    #[inline]
    pub fn records(&self, class: Class) -> bool {
        self.0.recorded.load(Ordering::Relaxed) & class.bit() != 0
    }

    /// Records an event, if its class is recorded. Floods of denials, logins and failed changes become records
    /// with a count.
    pub fn record(&self, event: &Event<'_>) {
        if !self.records(event.class) {
            return;
        }
        if Merging::applies_to(event) {
            let fields = event.fields_without_port();
            if self.0.merging.lock().merges(event, fields) {
                return;
            }
        }
        let entry = Entry::new(event.fields(), 1);
        let mut queue = self.0.queue.lock();
        if !queue.is_stopping {
            queue.push(entry);
            self.wake_writer(&mut queue);
        }
    }

    /// Waits until all earlier records are durable or lost, but for 5 s at most.
    pub async fn synced(&self) {
        let mut progress = self.0.progress.subscribe();
        let count = {
            let mut queue = self.0.queue.lock();
            if !queue.has_writer || progress.borrow().settled_count >= queue.queued_count {
                return;
            }
            queue.is_sync_wanted = true;
            self.wake_writer(&mut queue);
            queue.queued_count
        };
        let _ = tokio::time::timeout(TIMEOUT, progress.wait_for(|progress| progress.settled_count >= count)).await;
    }

    /// The counter for allowed requests of the class `data`. A call may take it before recording begins.
    pub fn counter(&self, actor: &Actor, call: &'static str, on: Resource<'_>) -> Counter {
        let Shared { config, counters, .. } = &*self.0;
        if config.enabled == Enabled::Off || !config.classes.contains(&Class::Data) {
            return counters.overflow();
        }
        counters.of(actor, call, on)
    }

    /// Some clients that have had all their [records of a minute](crate::CLIENT_RECORDS_MAX) lately.
    pub fn flooders(&self) -> Vec<Owner> {
        self.0.merging.lock().flooders()
    }

    /// Why records are lost now.
    pub fn trouble(&self) -> Option<String> {
        let queue = self.0.queue.lock();
        let gap = queue.gap.as_ref().filter(|_| self.0.is_recording())?;
        Some(format!("{} ({} lost so far)", gap.cause, gap.count))
    }

    /// Why changes and new logins must be refused now.
    pub fn refusal(&self) -> Option<String> {
        self.0.config.refuses_on_failure.then(|| self.trouble()).flatten()
    }

    /// The lines that the stream `__audit` does not have yet. Only one task may work on them.
    pub fn backlog(&self) -> Backlog {
        Backlog::new(self.0.config.directory.clone(), self.0.progress.subscribe())
    }

    /// Writes the counts and a last record, and syncs. Waits for 5 s at most. Later events are not recorded.
    pub async fn stop(&self) {
        let mut progress = self.0.progress.subscribe();
        {
            let mut queue = self.0.queue.lock();
            queue.is_stopping = true;
            if !queue.has_writer {
                return;
            }
            self.wake_writer(&mut queue);
        }
        if tokio::time::timeout(TIMEOUT, progress.wait_for(|progress| progress.has_stopped)).await.is_err() {
            tracing::warn!("the last audit records may be missing: the disk or standard output does not answer");
        }
    }

    fn wake_writer(&self, queue: &mut Queue) {
        if !queue.has_writer {
            let writer = Writer::new(Arc::clone(&self.0));
            match std::thread::Builder::new().name("audit".to_owned()).spawn(move || writer.run()) {
                Ok(_) => queue.has_writer = true,
                Err(error) => queue.lose(0, &format!("cannot start the thread that writes them: {error}")),
            }
        }
        self.0.has_work.notify_one();
    }
}
