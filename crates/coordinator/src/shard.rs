//! One machine for one leadership, as requests see it.

mod task;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use liftbridge_commitlog::kafka_time;
use liftbridge_partition::Isolation;
use liftbridge_types::{LeaderEpoch, Offset};
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot, watch};
use tokio::time::{Instant, timeout};

use crate::machine::{Machine, Millis, Refused, Ticket, WallClock};
use crate::runtime::{CoordinatorError, LedLog};
use crate::shared_tables::SharedTables;

/// How long a request waits for its records to be committed.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(5);
/// The most records that wait while an earlier write is not committed.
const WAITING_RECORDS_MAX: usize = 65_536;
/// If the wall clock is set back by more, the machine is loaded again.
const SET_BACK_MAX: Millis = 60_000;

/// How far the machine has followed the log.
#[derive(Clone, Debug)]
enum Progress {
    Loading,
    /// It has all records before this offset.
    Followed(Offset),
    /// The machine is given up.
    Over(CoordinatorError),
}

/// The outcome of one write. `None` until it is known.
type Outcome = Option<Result<(), CoordinatorError>>;
/// The last write that an answer depends on. `None` = it depends only on committed records.
type Dependence = Option<watch::Receiver<Outcome>>;

#[derive(Debug)]
struct Loaded<M: Machine> {
    machine: M,
    /// The write that is under way.
    writing: Option<watch::Sender<Outcome>>,
    /// The write of the records that are still among the machine's effects.
    next_write: watch::Sender<Outcome>,
    /// Requests whose answers come later.
    waiting: BTreeMap<Ticket, oneshot::Sender<(M::Answer, Dependence)>>,
    last_ticket: Ticket,
}

impl<M: Machine> Loaded<M> {
    /// Hands out the answers that the machine has given. Returns the write that its present state depends on.
    fn settle(&mut self) -> Dependence {
        let effects = self.machine.effects();
        let last = if effects.records.is_empty() { self.writing.as_ref() } else { Some(&self.next_write) };
        let dependence = last.map(watch::Sender::subscribe);
        for (ticket, answer) in effects.answers.drain(..) {
            if let Some(waiting) = self.waiting.remove(&ticket) {
                // The client may be gone.
                let _ = waiting.send((answer, dependence.clone()));
            }
        }
        dependence
    }
}

/// The machine of one partition.
#[derive(Debug)]
pub struct Shard<M: Machine> {
    log: Box<dyn LedLog>,
    tables: Arc<SharedTables>,
    loaded: Mutex<Option<Loaded<M>>>,
    progress: watch::Sender<Progress>,
    /// Notified when there are new records or an earlier deadline.
    has_work: Notify,
    /// Its start by both clocks. Sessions must not end because the wall clock jumps. If that clock was not confirmed,
    /// the machine begins in 1970, so that no stored time is due.
    began_at: Option<Millis>,
    began: Instant,
    /// Whether another machine has to take its place.
    is_retired: AtomicBool,
}

/// What stands between a result and its client.
#[derive(Debug)]
#[must_use = "the result may not be durable, or another server may lead"]
pub struct Commit<'a> {
    log: &'a dyn LedLog,
    dependence: Dependence,
}

impl Commit<'_> {
    /// Waits until the state that the request has seen and made is committed.
    ///
    /// # Errors
    /// See [`CoordinatorError`].
    pub async fn wait(mut self) -> Result<(), CoordinatorError> {
        let Some(write) = &mut self.dependence else { return self.skip() };
        let outcome = timeout(COMMIT_TIMEOUT, write.wait_for(Option::is_some)).await;
        outcome.ok().and_then(|outcome| outcome.ok()?.clone()).unwrap_or(Err(CoordinatorError::Late))?;
        // The records are stored, so the client must not hear `NotLeader`.
        self.skip().map_err(|_| CoordinatorError::Late)
    }

    /// Does not wait, because the result depends only on committed records.
    ///
    /// # Errors
    /// Without its lease, this server may have been replaced, and its state may be outdated.
    pub fn skip(self) -> Result<(), CoordinatorError> {
        if self.log.is_led() { Ok(()) } else { Err(CoordinatorError::NotLeader) }
    }
}

impl<M: Machine> Shard<M> {
    pub(crate) fn new(log: Box<dyn LedLog>, tables: Arc<SharedTables>) -> Self {
        Self {
            began_at: log.is_clock_confirmed().then(|| kafka_time(log.now())),
            began: Instant::now(),
            is_retired: AtomicBool::new(false),
            log,
            tables,
            loaded: Mutex::new(None),
            progress: watch::Sender::new(Progress::Loading),
            has_work: Notify::new(),
        }
    }

    /// Makes a request. Returns its result when the state that it has seen and made is committed.
    ///
    /// # Errors
    /// See [`CoordinatorError`].
    pub async fn with<T>(&self, request: impl FnOnce(&mut M) -> T) -> Result<T, CoordinatorError> {
        let (result, commit) = self.apply(request).await?;
        commit.wait().await.map(|()| result)
    }

    /// Like [`Self::with`], for a request whose answer goes to a ticket.
    ///
    /// # Errors
    /// See [`CoordinatorError`].
    pub async fn deferred(&self, request: impl FnOnce(&mut M, Ticket)) -> Result<M::Answer, CoordinatorError> {
        let (answer, commit) = self.apply_deferred(request).await?;
        commit.wait().await.map(|()| answer)
    }

    /// Like [`Self::apply`], for a request whose answer goes to a ticket.
    ///
    /// # Errors
    /// See [`CoordinatorError`].
    pub async fn apply_deferred(
        &self,
        request: impl FnOnce(&mut M, Ticket),
    ) -> Result<(M::Answer, Commit<'_>), CoordinatorError> {
        let (sender, answer) = oneshot::channel();
        let applied = self.apply_to_loaded(|loaded| {
            loaded.last_ticket += 1;
            loaded.waiting.insert(loaded.last_ticket, sender);
            request(&mut loaded.machine, loaded.last_ticket);
        });
        drop(applied.await?);
        let (answer, dependence) = answer.await.map_err(|_| CoordinatorError::NotLeader)?;
        Ok((answer, Commit { log: &*self.log, dependence }))
    }

    /// Makes a request, and leaves it to the caller whether the result has to wait.
    ///
    /// # Errors
    /// See [`CoordinatorError`]. The machine has not seen the request.
    pub async fn apply<T>(&self, request: impl FnOnce(&mut M) -> T) -> Result<(T, Commit<'_>), CoordinatorError> {
        self.apply_to_loaded(|loaded| request(&mut loaded.machine)).await
    }

    async fn apply_to_loaded<T>(
        &self,
        request: impl FnOnce(&mut Loaded<M>) -> T,
    ) -> Result<(T, Commit<'_>), CoordinatorError> {
        self.until_followed(self.end_to_follow()).await?;
        let mut loaded = self.loaded.lock();
        let loaded = loaded.as_mut().ok_or(CoordinatorError::NotLeader)?;
        if loaded.machine.effects().records.len() >= WAITING_RECORDS_MAX {
            return Err(CoordinatorError::Late);
        }
        let deadline = loaded.machine.deadline().unwrap_or(Millis::MAX);
        self.pass_time(&mut loaded.machine);
        let result = request(loaded);
        let is_due_earlier = loaded.machine.deadline().is_some_and(|due| due < deadline);
        let effects = loaded.machine.effects();
        effects.refusals.drain(..).for_each(|Refused { table, owner }| self.tables.refused(table, owner.as_ref()));
        if is_due_earlier || !effects.records.is_empty() {
            self.wake();
        }
        Ok((result, Commit { log: &*self.log, dependence: loaded.settle() }))
    }

    /// The offset before which a loaded machine must have all records.
    fn end_to_follow(&self) -> Offset {
        if M::FOLLOWS_LOG { self.log.replica().readable_end(Isolation::ReadCommitted) } else { Offset::ZERO }
    }

    async fn until_followed(&self, end: Offset) -> Result<(), CoordinatorError> {
        if matches!(*self.progress.borrow(), Progress::Followed(followed) if followed >= end) {
            return Ok(());
        }
        let is_decided = |progress: &Progress| match progress {
            Progress::Loading => false,
            Progress::Followed(followed) => *followed >= end,
            Progress::Over(_) => true,
        };
        let mut progress = self.progress.subscribe();
        let decided =
            timeout(M::LOAD_TIMEOUT, progress.wait_for(is_decided)).await.map_err(|_| CoordinatorError::Loading)?;
        match decided.as_deref() {
            Ok(Progress::Over(error)) => Err(error.clone()),
            _ => Ok(()),
        }
    }

    /// Whether requests under this leadership come here. A request may have looked the leadership up long ago.
    pub(crate) fn serves(&self, epoch: LeaderEpoch) -> bool {
        epoch <= self.log.epoch() && !matches!(*self.progress.borrow(), Progress::Over(_))
    }

    /// `None` while the machine is not loaded.
    pub(crate) fn look<T>(&self, look: impl FnOnce(&M) -> T) -> Option<T> {
        let mut loaded = self.loaded.lock();
        let machine = &mut loaded.as_mut()?.machine;
        machine.effects().wall_clock = self.wall_clock();
        Some(look(machine))
    }

    /// Makes its task look for work, and whether the leadership has ended.
    pub(crate) fn wake(&self) {
        self.has_work.notify_one();
    }

    /// Ends the machine. The next request loads another one.
    pub(crate) fn retire(&self) {
        self.is_retired.store(true, Ordering::Relaxed);
        self.wake();
    }

    /// Whether stored times would be due too early, or never. A machine whose time is only behind lets them expire
    /// late. It stays, because a new one would abort the open transactions.
    pub(crate) fn has_outdated_time(&self) -> bool {
        self.log.is_clock_confirmed() && (self.began_at.is_none() || self.wall_clock().lead < -SET_BACK_MAX)
    }

    fn pass_time(&self, machine: &mut M) {
        let wall_clock = self.wall_clock();
        machine.effects().wall_clock = wall_clock;
        machine.pass_time(wall_clock.machine_time);
    }

    fn wall_clock(&self) -> WallClock {
        WallClock::new(self.now(), kafka_time(self.log.now()))
    }

    fn now(&self) -> Millis {
        let elapsed = self.began.elapsed().as_millis().try_into().unwrap_or(Millis::MAX);
        self.began_at.unwrap_or_default().saturating_add(elapsed)
    }
}
