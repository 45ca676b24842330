//! Copies one partition. After every trouble it begins again from what the target has, so a failure and a restart of
//! the process take the same way.

mod appending;
mod committed;
mod log;
mod mirroring;

use std::sync::Arc;
use std::time::{Duration, Instant};

use liftbridge_kafka_codec::{ErrorCode, Uuid};
use liftbridge_types::duration_text;
use parking_lot::Mutex;

use crate::checkpoint::Checkpoint;
use crate::client::Cluster;
use crate::lease::{Held, Lease};
use crate::options::{BridgeOptions, Event, Until};
use crate::progress::Progress;
use crate::trouble::Trouble;
use committed::Fetched;
pub(crate) use log::Log;

/// The shortest and the longest pause before another attempt.
const PAUSES: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(5));
/// A bridge that has to end by itself gives up when nothing has worked for this long.
const TIMEOUT: Duration = Duration::from_mins(1);
/// How often an idle partition stores its checkpoint again. That keeps the bridge in its group.
const RENEWAL: Duration = Duration::from_secs(30);

/// What all parts of a bridge share.
pub(crate) struct Shared {
    pub(crate) source: Cluster,
    pub(crate) target: Cluster,
    pub(crate) options: BridgeOptions,
    pub(crate) tell: Box<dyn Fn(Event) + Send + Sync>,
}

impl Shared {
    pub(crate) fn warn(&self, text: String) {
        (self.tell)(Event::Warning(text));
    }

    /// Repeats a step for as long as its troubles may pass. `advance` tells how far it has come.
    pub(crate) async fn persist<T, F: Future<Output = Result<T, Trouble>>>(
        &self,
        mut step: impl FnMut() -> F,
        advance: impl Fn() -> Option<i64>,
    ) -> Result<T, Trouble> {
        let (mut pause, mut told, mut failing_since) = (PAUSES.0, None, None);
        loop {
            let (before, began) = (advance(), Instant::now());
            let trouble = match step().await {
                Err(trouble) if trouble.is_passing() => trouble,
                outcome => return outcome,
            };
            if advance() != before || began.elapsed() > TIMEOUT {
                (pause, told, failing_since) = (PAUSES.0, None, None);
            }
            let failing = failing_since.get_or_insert_with(Instant::now).elapsed();
            if self.options.until != Until::Stopped && failing > TIMEOUT {
                return Err(trouble);
            }
            // A new topic or a new leader causes trouble for a moment.
            if (failing > 10 * PAUSES.0 || trouble.is_silence) && told.as_ref() != Some(&trouble) {
                self.warn(format!("{trouble}; trying again"));
                told = Some(trouble);
            }
            tokio::time::sleep(pause).await;
            pause = PAUSES.1.min(2 * pause);
        }
    }
}

/// A topic of the source and its copy.
#[derive(Debug)]
pub(crate) struct Route {
    pub(crate) source: String,
    pub(crate) topic_id: Uuid,
    pub(crate) target: String,
    pub(crate) is_mirror: bool,
    /// Whether an earlier run has ended with `--finish`.
    pub(crate) was_finished: bool,
    /// The most bytes of a batch that the target takes.
    pub(crate) batch_bytes_max: usize,
    pub(crate) lease: Lease,
}

impl Route {
    /// Refuses a topic that has only the name of the source.
    pub(crate) fn check_source(&self, topic_id: Uuid) -> Result<(), Trouble> {
        // Kafka before 2.8 has no ids.
        if topic_id == self.topic_id || topic_id.0 == 0 || self.topic_id.0 == 0 {
            return Ok(());
        }
        let Self { source, target, .. } = self;
        Err(Trouble::lasting(format!(
            "`{target}` is the copy of another topic than the present `{source}`, which was probably deleted and created \
             again: delete `{target}`, or choose another --prefix"
        )))
    }
}

/// The copying of one partition.
pub(crate) struct Copying {
    pub(crate) shared: Arc<Shared>,
    pub(crate) route: Arc<Route>,
    pub(crate) partition: i32,
    pub(crate) progress: Mutex<Progress>,
    /// The end of the source at the start, if the bridge stops there.
    pub(crate) goal: Mutex<Option<i64>>,
}

/// One attempt, with the leaders and the membership that it began with.
struct Attempt<'a> {
    copying: &'a Copying,
    source: Log<'a>,
    target: Log<'a>,
    held: Held<'a>,
    /// The checkpoint in the target.
    stored: Checkpoint,
    stored_at: Instant,
}

impl Copying {
    /// Returns when the partition has reached its goal, or cannot be copied.
    pub(crate) async fn run(self: Arc<Self>) -> Result<(), Trouble> {
        let name = format!("{}/{}", self.route.source, self.partition);
        let attempt = || async { self.attempt().await.map_err(|trouble| trouble.about(&name)) };
        self.shared.persist(attempt, || self.progress.lock().next).await
    }

    async fn attempt(&self) -> Result<(), Trouble> {
        let Self { shared, route, partition, .. } = self;
        let source = Log::find(&shared.source, &route.source, *partition).await?;
        route.check_source(source.topic_id)?;
        let target = Log::find(&shared.target, &route.target, *partition).await?;
        if shared.options.until != Until::Stopped && self.goal.lock().is_none() {
            let end = self.find_goal(&source).await?;
            *self.goal.lock() = Some(end);
        }
        let (held, stored) = route.lease.take(&shared.target, *partition).await?;
        let stored = match stored {
            Some(stored) => {
                route.check_source(stored.topic_id).map(|()| Checkpoint { is_finished: false, ..stored })?
            }
            None => Checkpoint {
                next: self.beginning(&source, &target).await?,
                topic_id: route.topic_id,
                run: None,
                sending: None,
                is_finished: false,
            },
        };
        let mut attempt =
            Attempt { copying: self, source, target, held, stored: stored.clone(), stored_at: Instant::now() };
        attempt.store(stored).await?;
        if route.is_mirror { attempt.mirror().await } else { attempt.append().await }
    }

    /// An open transaction hides the later records of all producers. Only another run could copy those.
    async fn find_goal(&self, source: &Log<'_>) -> Result<i64, Trouble> {
        let end = source.end().await?;
        if self.shared.options.until == Until::Finished {
            return Ok(end);
        }
        let stable_end = source.stable_end().await?;
        if stable_end < end {
            self.shared.warn(format!(
                "{}/{}: a transaction is open in the source, so this run ends before the offset {stable_end}",
                self.route.source, self.partition
            ));
        }
        Ok(stable_end)
    }

    /// Where a partition without a checkpoint begins. A mirror with records has only lost its checkpoint.
    async fn beginning(&self, source: &Log<'_>, target: &Log<'_>) -> Result<i64, Trouble> {
        if self.route.is_mirror && target.end().await? > 0 {
            return Ok(0);
        }
        if self.shared.options.skips_existing { source.stable_end().await } else { source.start().await }
    }
}

impl Attempt<'_> {
    async fn store(&mut self, checkpoint: Checkpoint) -> Result<(), Trouble> {
        self.held.store(&self.copying.shared.target, &checkpoint).await?;
        (self.stored, self.stored_at) = (checkpoint, Instant::now());
        Ok(())
    }

    fn is_renewal_due(&self) -> bool {
        self.stored_at.elapsed() >= RENEWAL
    }

    /// Notes that everything before `next` is copied. Returns whether that is the goal.
    fn reach(&self, next: i64) -> bool {
        self.copying.progress.lock().next = Some(next);
        self.copying.goal.lock().is_some_and(|goal| next >= goal)
    }

    fn count(&self, record_count: u32) {
        self.copying.progress.lock().copied_count += u64::from(record_count);
    }

    /// Tells when `--finish` begins to wait for an open transaction at `next`, and bounds that wait.
    async fn watch_transaction(&self, next: i64, fetched: &Fetched) -> Result<(), Trouble> {
        let Copying { shared, route, partition, progress, .. } = self.copying;
        if shared.options.until != Until::Finished || fetched.end > next || self.source.stable_end().await? > next {
            progress.lock().held_up_since = None;
            return Ok(());
        }
        let (open, since) =
            (format!("a transaction is open in the source at the offset {next}"), progress.lock().held_up_since);
        let wait = duration_text(shared.options.transaction_wait);
        match since {
            None => {
                progress.lock().held_up_since = Some(Instant::now());
                shared.warn(format!("{}/{partition}: {open}; waiting up to {wait} for its end", route.source));
            }
            Some(since) if since.elapsed() >= shared.options.transaction_wait => {
                return Err(Trouble::lasting(format!(
                    "{open} after {wait}, so the copy is not finished: run --finish again after the producer's \
                     `transaction.timeout.ms`, or raise --transaction-wait"
                )));
            }
            Some(_) => {}
        }
        Ok(())
    }

    /// The next committed records of the source.
    async fn fetch(&self, next: i64) -> Result<Fetched, Trouble> {
        let trouble = match self.source.fetch(next).await {
            Err(trouble) if trouble.code == Some(ErrorCode::OFFSET_OUT_OF_RANGE) => trouble,
            Ok(fetched) => return self.watch_transaction(next, &fetched).await.map(|()| fetched),
            Err(trouble) => return Err(trouble),
        };
        let Copying { shared, route, partition, .. } = self.copying;
        let start = self.source.start().await?;
        if start <= next {
            return Err(trouble
                .about(format!("the source ends before the offset {next}, so it has lost records that are copied")));
        }
        let lost = format!("the source has removed the offsets {next} to {} before they were copied", start - 1);
        if !shared.options.skips_lost {
            return Err(Trouble::lasting(format!("{lost}: to go on without them, use --skip-lost")));
        }
        shared.warn(format!("{}/{partition}: {lost}", route.source));
        Ok(Fetched { batches: Vec::new(), end: start })
    }
}
