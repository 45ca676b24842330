//! The machines of one kind on this server: one for each partition that it leads.

use std::collections::BTreeMap;
use std::fmt::{self, Debug};
use std::sync::Arc;

use futures_util::future::BoxFuture;
use liftbridge_commitlog::Record;
use liftbridge_partition::{Partition, PublishError, PublishOutcome};
use liftbridge_types::{LeaderEpoch, Message, PartitionId, Timestamp};
use parking_lot::Mutex;
use thiserror::Error;
use tokio::sync::oneshot;
use tokio_util::task::AbortOnDropHandle;

use crate::machine::{Machine, Millis};
use crate::shard::Shard;
use crate::shared_tables::{SharedTables, TableUse};

/// A partition of an internal stream, for one leadership of this server. It must not keep the broker alive.
pub trait LedLog: Debug + Send + Sync + 'static {
    /// The replica on this server.
    fn replica(&self) -> &Arc<Partition>;

    /// The epoch of the leadership.
    fn epoch(&self) -> LeaderEpoch;

    /// Whether the leadership lasts, as far as this server knows.
    fn lasts(&self) -> bool;

    /// Whether the server has its lease, too. Then no other server can lead.
    fn is_led(&self) -> bool {
        self.lasts() && !self.replica().is_lapsed()
    }

    /// The time of the server's clock.
    fn now(&self) -> Timestamp;

    /// Whether other servers confirm that time. Until then, nothing in the log expires.
    fn is_clock_confirmed(&self) -> bool {
        true
    }

    /// Hands messages to the partition, in their order. Each is refused unless the leadership lasts. The outcomes come
    /// with the commits.
    fn append(&self, messages: Vec<Message>) -> BoxFuture<'_, Vec<oneshot::Receiver<PublishOutcome>>>;

    /// Stores all of these messages or none, and waits for their commit. A single one may have any size.
    fn append_together(&self, messages: Vec<Message>) -> BoxFuture<'_, Result<(), PublishError>>;
}

/// Why a request has no answer. After `Loading` and `NotLeader`, none of its records is stored, unless the request
/// was [deferred](Shard::deferred).
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum CoordinatorError {
    /// Another server leads the partition, or may lead it.
    #[error("this server does not lead the partition")]
    NotLeader,
    /// The log is not committed or not read yet.
    #[error("the partition is being loaded")]
    Loading,
    /// The outcome did not come in time, or is not known for another reason.
    #[error("the records were not committed in time")]
    Late,
    /// A record was not acknowledged.
    #[error(transparent)]
    Write(PublishError),
    /// The log cannot be read.
    #[error("{0}")]
    Unreadable(String),
}

struct Running<M: Machine> {
    shard: Arc<Shard<M>>,
    task: AbortOnDropHandle<()>,
    /// See [`CoordinatorRuntime::run_beside`].
    beside: Option<AbortOnDropHandle<()>>,
}

type Shards<M> = Mutex<BTreeMap<PartitionId, Running<M>>>;
type Make<M> = dyn Fn(PartitionId, Millis) -> M + Send + Sync;

/// Runs the machines of one kind. Dropping it ends them.
pub struct CoordinatorRuntime<M: Machine> {
    shards: Arc<Shards<M>>,
    make: Arc<Make<M>>,
    tables: Arc<SharedTables>,
}

impl<M: Machine> CoordinatorRuntime<M> {
    /// `make` makes the machine of a partition without records.
    pub fn new(tables: &Arc<SharedTables>, make: impl Fn(PartitionId, Millis) -> M + Send + Sync + 'static) -> Self {
        let runtime = Self { shards: Arc::default(), make: Arc::new(make), tables: Arc::clone(tables) };
        let watched = Arc::downgrade(&runtime.shards);
        tables.watch(M::TABLE, move || watched.upgrade().map(|shards| table_uses(&shards)).unwrap_or_default());
        runtime
    }

    /// How full the table of each loaded machine is.
    pub fn table_uses(&self) -> Vec<TableUse> {
        table_uses(&self.shards)
    }

    /// Whether a machine of this kind could have written the record.
    pub fn can_replay(&self, record: &Record) -> bool {
        (self.make)(PartitionId::default(), 0).replay(record).is_ok()
    }

    /// The machine of this log. The first call under a leadership begins to load it. Use it within a tokio runtime.
    pub fn shard(&self, log: impl LedLog) -> Arc<Shard<M>> {
        let partition = log.replica().route().partition;
        let mut shards = self.shards.lock();
        if let Some(known) = shards.get(&partition).filter(|known| known.shard.serves(log.epoch())) {
            return Arc::clone(&known.shard);
        }
        let shard = Arc::new(Shard::new(Box::new(log), Arc::clone(&self.tables)));
        let (former, next, make) = (shards.remove(&partition), Arc::clone(&shard), Arc::clone(&self.make));
        let task = tokio::spawn(async move {
            // Its records may be on their way, and this machine must not miss them.
            if let Some(Running { shard, task, .. }) = former {
                shard.wake();
                let _ = task.await;
            }
            next.run(|now| make(partition, now)).await;
        });
        shards
            .insert(partition, Running { shard: Arc::clone(&shard), task: AbortOnDropHandle::new(task), beside: None });
        shard
    }

    /// Starts the task that carries out what a machine has decided, unless it runs. It ends with its machine.
    pub fn run_beside<F>(&self, partition: PartitionId, shard: &Arc<Shard<M>>, task: impl FnOnce() -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        if let Some(running) = self.shards.lock().get_mut(&partition).filter(|it| Arc::ptr_eq(&it.shard, shard))
            && running.beside.as_ref().is_none_or(|task| task.is_finished())
        {
            running.beside = Some(AbortOnDropHandle::new(tokio::spawn(task())));
        }
    }

    /// Has all machines loaded again, because `make` gives them other settings now.
    pub fn reload(&self) {
        self.shards.lock().values().for_each(|running| running.shard.retire());
    }

    /// Has those machines loaded again whose time is no longer good enough for expiry. Call it regularly.
    pub fn follow_clock(&self) {
        let shards = Vec::from_iter(self.shards.lock().values().map(|running| Arc::clone(&running.shard)));
        shards.iter().filter(|shard| shard.has_outdated_time()).for_each(|shard| shard.retire());
    }

    /// Looks at each loaded machine. What it has may not be committed yet.
    pub fn look<T>(&self, look: impl Fn(&M) -> T) -> BTreeMap<PartitionId, T> {
        look_at(&self.shards, look)
    }
}

fn table_uses<M: Machine>(shards: &Shards<M>) -> Vec<TableUse> {
    look_at(shards, M::table_use).into_values().collect()
}

fn look_at<M: Machine, T>(shards: &Shards<M>, look: impl Fn(&M) -> T) -> BTreeMap<PartitionId, T> {
    let shards = Vec::from_iter(shards.lock().iter().map(|(id, running)| (*id, Arc::clone(&running.shard))));
    shards.iter().filter_map(|(id, shard)| Some((*id, shard.look(&look)?))).collect()
}

impl<M: Machine> Debug for CoordinatorRuntime<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CoordinatorRuntime").field("table", &M::TABLE.label).finish_non_exhaustive()
    }
}
