//! The groups of one partition of `__kafka_groups` for one leadership: loads them, runs their timers, writes their
//! records, and releases answers when the records before them are committed.

use std::collections::HashMap;
use std::pin::pin;
use std::time::Duration;

use liftbridge_broker::{Broker, GroupLog, GroupLogError, TableUse};
use liftbridge_kafka_codec::ErrorCode;
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot, watch};
use tokio::time::{Instant, timeout};
use tracing::warn;

use super::group::{Deferred, Millis, Ticket};
use super::room::Refused;
use super::state::Groups;
use crate::config::GroupRules;

/// How long a request waits for the groups to be loaded. Then its client is told to ask again.
const LOAD_PATIENCE: Duration = Duration::from_secs(2);
/// How long a request waits for its records to be committed.
const COMMIT_PATIENCE: Duration = Duration::from_secs(5);

/// How far the log has followed the state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Progress {
    Loading,
    /// This many records are committed since the groups were loaded.
    Committed(u64),
    /// The state is given up.
    Over,
}

#[derive(Debug)]
struct Loaded {
    groups: Groups,
    /// Requests that wait, each for its answer and the number of records before that answer.
    waiting: HashMap<Ticket, oneshot::Sender<(Deferred, u64)>>,
    last_ticket: Ticket,
    /// The number of records that were taken to be written.
    taken: u64,
}

impl Loaded {
    /// Hands out the answers that the groups have given. Returns the number of records before them.
    fn settle(&mut self) -> u64 {
        let position = self.taken + self.groups.effects.records.len() as u64;
        for (ticket, answer) in self.groups.effects.answers.drain(..) {
            if let Some(waiting) = self.waiting.remove(&ticket) {
                // The client may be gone.
                let _ = waiting.send((answer, position));
            }
        }
        position
    }
}

#[derive(Debug)]
pub(super) struct Shard {
    pub(super) log: GroupLog,
    broker: Broker,
    loaded: Mutex<Option<Loaded>>,
    progress: watch::Sender<Progress>,
    /// Notified when there are new records or an earlier deadline.
    has_work: Notify,
    /// The time by both clocks. Sessions must not end because the wall clock jumps.
    began: (Millis, Instant),
}

impl Shard {
    pub(super) fn new(log: GroupLog, broker: Broker, now: Millis) -> Self {
        let (progress, began) = (watch::Sender::new(Progress::Loading), (now, Instant::now()));
        Self { log, broker, loaded: Mutex::new(None), progress, has_work: Notify::new(), began }
    }

    fn now(&self) -> Millis {
        self.began.0.saturating_add(self.began.1.elapsed().as_millis().try_into().unwrap_or(Millis::MAX))
    }

    /// The use of the memory for groups, which has this size. `None` while the groups are not loaded.
    pub(super) fn table_use(&self, size: usize) -> Option<TableUse> {
        self.loaded.lock().as_ref().map(|loaded| loaded.groups.holdings().table_use(size as u64))
    }

    /// Makes [`Self::run`] look whether the leadership has ended.
    pub(super) fn wake(&self) {
        self.has_work.notify_one();
    }

    /// Works until the leadership ends or a write fails.
    pub(super) async fn run(&self, rules: GroupRules) {
        let Err(error) = async {
            self.load(rules).await?;
            self.keep_writing().await
        }
        .await;
        if self.log.partition().is_still_led() {
            warn!(%error, "the coordinator of Kafka's groups begins again from its log");
        }
    }

    /// Refuses the requests that wait, and all later ones.
    pub(super) fn end(&self) {
        self.loaded.lock().take();
        self.progress.send_replace(Progress::Over);
    }

    async fn load(&self, rules: GroupRules) -> Result<(), GroupLogError> {
        let mut groups = Groups::new(rules, self.now());
        let replayed = self.log.replay(|record| {
            if let Err(error) = groups.replay(record.key.as_deref().unwrap_or_default(), &record.value, &record.headers)
            {
                warn!(offset = %record.offset, %error, "a record of `__kafka_groups` is skipped");
            }
        });
        replayed.await?;
        groups.begin(self.now());
        *self.loaded.lock() = Some(Loaded { groups, waiting: HashMap::new(), last_ticket: 0, taken: 0 });
        self.progress.send_replace(Progress::Committed(0));
        Ok(())
    }

    /// Records that come while others are being committed share the next sync.
    async fn keep_writing(&self) -> Result<std::convert::Infallible, GroupLogError> {
        let failed = |reason: &dyn ToString| GroupLogError::Unavailable(reason.to_string());
        loop {
            let changed = pin!(self.log.partition().changed());
            if !self.log.partition().is_still_led() {
                return Err(failed(&"the leadership has ended"));
            }
            let (records, position, deadline) = {
                let mut loaded = self.loaded.lock();
                let loaded = loaded.as_mut().ok_or_else(|| failed(&"the server stops"))?;
                loaded.groups.pass_time(self.now());
                loaded.taken = loaded.settle();
                (std::mem::take(&mut loaded.groups.effects.records), loaded.taken, loaded.groups.deadline())
            };
            if records.is_empty() {
                let wait = deadline.map_or(u64::MAX, |due| due.saturating_sub(self.now()).try_into().unwrap_or(0));
                let news = async {
                    tokio::select! { () = changed => {}, () = self.has_work.notified() => {} }
                };
                let _ = timeout(Duration::from_millis(wait), news).await;
                continue;
            }
            // Also after a failure: the next state must not be loaded while records are on their way.
            let mut failure = None;
            for outcome in self.log.append(records).await {
                let refusal =
                    outcome.await.map_or_else(|gone| Some(failed(&gone)), |it| it.err().map(|it| failed(&it)));
                failure = failure.or(refusal);
            }
            failure.map_or(Ok(()), Err)?;
            self.progress.send_replace(Progress::Committed(position));
        }
    }

    /// Applies `change`. Returns its result when the state that it has seen and made is committed.
    pub(super) async fn with<T>(&self, change: impl FnOnce(&mut Groups) -> T) -> Result<T, ErrorCode> {
        let (result, position) = self.apply(|loaded| change(&mut loaded.groups)).await?;
        self.until_committed(position).await.map(|()| result)
    }

    /// Like [`Self::with`], for a request whose answer goes to a ticket.
    pub(super) async fn deferred(&self, change: impl FnOnce(&mut Groups, Ticket)) -> Result<Deferred, ErrorCode> {
        let (sender, answer) = oneshot::channel();
        let applied = self.apply(|loaded| {
            loaded.last_ticket += 1;
            loaded.waiting.insert(loaded.last_ticket, sender);
            change(&mut loaded.groups, loaded.last_ticket);
        });
        applied.await?;
        let (answer, position) = answer.await.map_err(|_| ErrorCode::NOT_COORDINATOR)?;
        self.until_committed(position).await.map(|()| answer)
    }

    async fn apply<T>(&self, change: impl FnOnce(&mut Loaded) -> T) -> Result<(T, u64), ErrorCode> {
        let mut progress = self.progress.subscribe();
        let is_loaded =
            timeout(LOAD_PATIENCE, progress.wait_for(|progress| *progress != Progress::Loading)).await.is_ok();
        let mut loaded = self.loaded.lock();
        let unloaded =
            if is_loaded { ErrorCode::COORDINATOR_NOT_AVAILABLE } else { ErrorCode::COORDINATOR_LOAD_IN_PROGRESS };
        let loaded = loaded.as_mut().ok_or(unloaded)?;
        let deadline = loaded.groups.deadline().unwrap_or(Millis::MAX);
        loaded.groups.pass_time(self.now());
        let result = change(loaded);
        for Refused { table, owner } in loaded.groups.effects.refusals.drain(..) {
            self.broker.shared_tables().refused(table, owner.as_ref());
        }
        if !loaded.groups.effects.records.is_empty() || loaded.groups.deadline().is_some_and(|due| due < deadline) {
            self.wake();
        }
        Ok((result, loaded.settle()))
    }

    async fn until_committed(&self, position: u64) -> Result<(), ErrorCode> {
        let mut progress = self.progress.subscribe();
        let is_decided = |progress: &Progress| !matches!(progress, Progress::Committed(count) if *count < position);
        match timeout(COMMIT_PATIENCE, progress.wait_for(is_decided)).await.map(|it| it.map(|progress| *progress)) {
            // Without its lease, this server may have been replaced, and its state may be outdated.
            Ok(Ok(Progress::Committed(_))) if self.log.partition().is_still_led() => Ok(()),
            Ok(_) => Err(ErrorCode::NOT_COORDINATOR),
            Err(_) => Err(ErrorCode::COORDINATOR_NOT_AVAILABLE),
        }
    }
}
