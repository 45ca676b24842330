//! The task of one machine: loads it, runs its timers, writes its records, and follows the log.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::pin::pin;
use std::sync::atomic::Ordering;
use std::time::Duration;

use liftbridge_commitlog::{Record, kafka_offset};
use liftbridge_partition::{
    GoOn, Isolation, PublishError, RunState, StartPosition, StopPosition, SubscribeError, SubscriptionEnd,
};
use liftbridge_types::{ATOMIC_BYTES_MAX, ATOMIC_MESSAGES_MAX, Message, Offset};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tracing::{error, warn};

use super::{Loaded, Progress, Shard};
use crate::machine::{Machine, Millis};
use crate::runtime::CoordinatorError;

/// The pause before a machine is loaded again after a failure. On a full disk, every write fails.
const RELOAD_PAUSE: Duration = Duration::from_millis(200);
/// How often a task without the lease looks whether it is back, so that the timers of its machine run again.
const LEASE_POLL: Millis = 500;
/// How often a write lets other tasks run first, while they keep adding records.
const GATHERING_ROUNDS_MAX: usize = 8;

/// What a read of the log finds.
enum Found<'a> {
    Records(&'a [Record]),
    /// The end of damaged records that another replica may have.
    Damage(Offset),
}

impl<M: Machine> Shard<M> {
    /// Works until the leadership ends, or until the machine and its log may differ.
    pub(crate) async fn run(&self, make: impl FnOnce(Millis) -> M) {
        let Err(failure) = async { self.serve(self.load(make(self.now())).await?).await }.await;
        self.progress.send_replace(Progress::Over(failure.clone()));
        if let Some(loaded) = self.loaded.lock().take() {
            let unknown =
                if matches!(failure, CoordinatorError::Write(_)) { failure.clone() } else { CoordinatorError::Late };
            loaded.writing.inspect(|writing| drop(writing.send_replace(Some(Err(unknown)))));
            loaded.next_write.send_replace(Some(Err(failure.clone())));
        }
        if self.log.is_led() && !self.is_retired.load(Ordering::Relaxed) {
            let route = self.log.replica().route();
            warn!(stream = %route.stream, partition = %route.partition, %failure, "a table is loaded again from its log");
            sleep(RELOAD_PAUSE).await;
        }
    }

    /// Returns the offset after the last record that the machine has.
    async fn load(&self, mut machine: M) -> Result<Offset, CoordinatorError> {
        let end = self.until_committed().await?;
        self.read(Offset::ZERO, end, |found| self.take_in(&mut machine, found)).await?;
        let wall_clock = self.wall_clock();
        machine.effects().wall_clock = wall_clock;
        machine.begin(wall_clock.machine_time);
        let next_write = watch::Sender::default();
        let loaded = Loaded { machine, writing: None, next_write, waiting: BTreeMap::new(), last_ticket: 0 };
        *self.loaded.lock() = Some(loaded);
        self.progress.send_replace(Progress::Followed(end));
        Ok(end)
    }

    /// Waits until everything is committed that the log had when this server began to lead it.
    async fn until_committed(&self) -> Result<Offset, CoordinatorError> {
        let (replica, mut inherited_end) = (self.log.replica(), None);
        loop {
            let changed = pin!(replica.published_state().changed());
            let seen = replica.published_state().seen();
            match seen.state {
                _ if !self.log.is_led() => return Err(CoordinatorError::NotLeader),
                RunState::Offline { reason } => return Err(CoordinatorError::Unreadable(reason)),
                RunState::Open if seen.leads && seen.high_watermark >= *inherited_end.get_or_insert(seen.log_end) => {
                    return Ok(replica.readable_end(Isolation::ReadCommitted));
                }
                _ => self.until_news(changed, None).await,
            }
        }
    }

    async fn serve(&self, mut followed: Offset) -> Result<Infallible, CoordinatorError> {
        loop {
            let changed = pin!(self.log.replica().published_state().changed());
            if !self.log.lasts() || self.is_retired.load(Ordering::Relaxed) {
                return Err(CoordinatorError::NotLeader);
            }
            if !self.log.is_led() {
                // The lease may return. A new machine would have to read the log, and would lack what is in no record.
                self.change(|loaded| loaded.rewind(CoordinatorError::NotLeader))?;
                followed = self.follow(followed).await?;
                self.until_news(changed, Some(self.now() + LEASE_POLL)).await;
                continue;
            }
            self.gather().await;
            followed = self.follow(followed).await?;
            let (records, deadline) = self.change(|loaded| {
                self.pass_time(&mut loaded.machine);
                loaded.settle();
                let records = std::mem::take(&mut loaded.machine.effects().records);
                loaded.writing = (!records.is_empty()).then(|| std::mem::take(&mut loaded.next_write));
                (records, loaded.machine.deadline())
            });
            if records.is_empty() {
                self.until_news(changed, deadline).await;
                continue;
            }
            let written = self.follow_during(self.write(records), &mut followed).await?;
            self.change(|loaded| loaded.end_write(written))?;
        }
    }

    /// Lets the requests that have arrived together add their records. Otherwise the first one gets a sync of its own.
    async fn gather(&self) {
        let mut before = 0;
        for _ in 0..GATHERING_ROUNDS_MAX {
            let count = self.change(|loaded| loaded.machine.effects().records.len());
            if std::mem::replace(&mut before, count) == count {
                return;
            }
            tokio::task::yield_now().await;
        }
    }

    /// Follows the log until a write has ended. A write is committed in parts, and requests wait until the machine has
    /// each part that is.
    async fn follow_during<T>(
        &self,
        write: impl Future<Output = T>,
        followed: &mut Offset,
    ) -> Result<T, CoordinatorError> {
        let mut write = pin!(write);
        let written = loop {
            let changed = pin!(self.log.replica().published_state().changed());
            match self.follow(*followed).await {
                Ok(end) => *followed = end,
                Err(failure) => {
                    write.await;
                    return Err(failure);
                }
            }
            tokio::select! { biased; written = &mut write => break written, () = changed, if M::FOLLOWS_LOG => {} }
        };
        *followed = self.follow(*followed).await?;
        Ok(written)
    }

    /// Waits for every outcome, even after a refusal: no machine may be loaded while records are on their way.
    async fn write(&self, records: Vec<Message>) -> Result<(), CoordinatorError> {
        if M::NEEDS_ORDER {
            return self.write_in_order(records).await;
        }
        let (mut failure, mut has_stored) = (None::<PublishError>, false);
        for outcome in self.log.append(records).await {
            match outcome.await.unwrap_or(Err(PublishError::Closed)) {
                Ok(_) => has_stored = true,
                Err(refusal) if failure.is_none() || refusal.may_be_stored() => failure = Some(refusal),
                Err(_) => {}
            }
        }
        match failure {
            None => Ok(()),
            // All requests of a write get one outcome, and the refusal is not true for all of them.
            Some(refusal) if has_stored && !refusal.may_be_stored() => Err(CoordinatorError::Late),
            Some(refusal) => Err(CoordinatorError::Write(refusal)),
        }
    }

    /// Nearly every write fits into one atomic batch. Each further one waits for the commit of the one before.
    async fn write_in_order(&self, records: Vec<Message>) -> Result<(), CoordinatorError> {
        let (mut records, mut has_stored) = (records.into_iter().peekable(), false);
        while let Some(first) = records.next() {
            let (mut bytes, mut batch) = (first.payload_bytes(), vec![first]);
            while batch.len() < ATOMIC_MESSAGES_MAX
                && let Some(record) = records.next_if(|record| bytes + record.payload_bytes() <= ATOMIC_BYTES_MAX)
            {
                bytes += record.payload_bytes();
                batch.push(record);
            }
            match self.log.append_together(batch).await {
                Ok(()) => has_stored = true,
                Err(_) if has_stored => return Err(CoordinatorError::Late),
                Err(refusal) => return Err(CoordinatorError::Write(refusal)),
            }
        }
        Ok(())
    }

    /// Gives the machine the records that were committed from `start` on. Returns their end.
    async fn follow(&self, start: Offset) -> Result<Offset, CoordinatorError> {
        let end = self.end_to_follow();
        if end <= start {
            return Ok(start);
        }
        self.read(start, end, |found| self.change(|loaded| self.take_in(&mut loaded.machine, found))).await?;
        self.progress.send_replace(Progress::Followed(end));
        Ok(end)
    }

    async fn read(
        &self,
        mut start: Offset,
        end: Offset,
        mut take: impl FnMut(Found<'_>),
    ) -> Result<(), CoordinatorError> {
        let replica = self.log.replica();
        let unreadable = |reason: String| match self.log.is_led() {
            true => CoordinatorError::Unreadable(reason),
            false => CoordinatorError::NotLeader,
        };
        while start < end {
            let (first, last) =
                (StartPosition::Offset(kafka_offset(start)), StopPosition::Offset(kafka_offset(end) - 1));
            let mut subscription = match replica.subscribe_unbounded(first, last).await {
                // Compaction has removed all these records.
                Err(SubscribeError::StopBeforeStart { .. }) => break,
                subscribed => subscribed.map_err(|error| unreadable(error.to_string()))?,
            };
            start = loop {
                match subscription.next().await {
                    Ok(records) => take(Found::Records(&records)),
                    Err(SubscriptionEnd::StopReached | SubscriptionEnd::ReadonlyEnd) => break end,
                    Err(lost @ SubscriptionEnd::DataLoss { go_on: GoOn::Upward(next), .. })
                        if !(M::NEEDS_ALL_RECORDS && replica.is_replicated()) =>
                    {
                        error!(%lost, "a table goes on without these records: their keys may return to earlier values");
                        // Without another replica they are lost for good, and requests for their keys have to go on.
                        if replica.is_replicated() || M::NEEDS_ALL_RECORDS {
                            take(Found::Damage(next));
                        }
                        break next;
                    }
                    Err(ended) => return Err(unreadable(ended.to_string())),
                }
            };
        }
        Ok(())
    }

    fn take_in(&self, machine: &mut M, found: Found<'_>) {
        let records = match found {
            Found::Records(records) => records,
            Found::Damage(end) => return machine.on_damage(end),
        };
        for record in records {
            if let Err(reason) = machine.replay(record) {
                warn!(stream = %self.log.replica().route().stream, offset = %record.offset, reason, "a record is skipped");
            }
        }
    }

    async fn until_news(&self, changed: impl Future, deadline: Option<Millis>) {
        let wait = deadline.map_or(u64::MAX, |due| due.saturating_sub(self.now()).try_into().unwrap_or(0));
        let news = async {
            tokio::select! { biased; () = self.has_work.notified() => {}, _ = changed => {} }
        };
        let _ = timeout(Duration::from_millis(wait), news).await;
    }

    fn change<T>(&self, change: impl FnOnce(&mut Loaded<M>) -> T) -> T {
        change(self.loaded.lock().as_mut().expect("only this task unloads the machine"))
    }
}

impl<M: Machine> Loaded<M> {
    /// Releases the answers that wait for the write under way.
    ///
    /// # Errors
    /// When the machine may differ from its log.
    fn end_write(&mut self, written: Result<(), CoordinatorError>) -> Result<(), CoordinatorError> {
        match &written {
            Ok(()) => self.machine.on_committed(),
            Err(CoordinatorError::Write(refusal)) if refusal.may_be_stored() => return written,
            // The later records were made on top of the refused ones.
            Err(failure) => self.rewind(failure.clone())?,
        }
        if let Some(writing) = self.writing.take() {
            writing.send_replace(Some(written));
        }
        Ok(())
    }

    /// Drops the records that wait, and gives `failure` to their requests.
    ///
    /// # Errors
    /// When the machine cannot go back.
    fn rewind(&mut self, failure: CoordinatorError) -> Result<(), CoordinatorError> {
        if !self.machine.rewind() {
            // The records stay, so that a request depends on them until the machine is unloaded.
            return Err(failure);
        }
        self.machine.effects().records.clear();
        std::mem::take(&mut self.next_write).send_replace(Some(Err(failure)));
        Ok(())
    }
}
