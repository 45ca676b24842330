//! Requests about queues. Their rights depend on the queue's streams, so the right to its name is checked first: a
//! client without that one learns nothing. All listeners come here, so they agree.

use std::sync::Arc;
use std::time::Duration;

use liftbridge_auth::{Action, Authorized, Limit};
use liftbridge_boxed::boxed;
use liftbridge_broker::{
    Broker, DeadLetterCursor, DeadLetterFilter, DeadLetters, DescribedQueue, Discard, IfGone, PutQueue, PutQueueMode,
    Queue, QueuePlan, ReadDeadLetters, RemoveQueue, Replay, SeekQueue, SeekTo, TAKE_WAIT_MAX, TakenMessage,
    UnfinishedJobs, UseQueue, named_streams, record_bytes,
};
use liftbridge_queues::{QueueError, retry_stream};
use liftbridge_types::LogPosition;
use thiserror::Error;
use tokio::time::Instant;

use crate::caller::Caller;
use crate::needs::{Change, Need, NeedsRights, shortened};
use crate::refusal::Refusal;

/// How often a change is planned anew because another one has come first.
const PLANS_MAX: usize = 16;
/// How long the quota `fetch` may delay a take that does not wait that long anyway.
const DELAY_MAX: Duration = Duration::from_secs(1);

/// Why a request about a queue has failed.
#[derive(Clone, Debug, Error)]
pub enum QueueRefusal {
    /// The gate has not let it pass.
    #[error(transparent)]
    Gate(#[from] Refusal),
    /// The broker has not carried it out.
    #[error(transparent)]
    Queue(#[from] QueueError),
}

/// The messages of a take.
#[derive(Debug)]
pub struct Taken {
    /// The messages.
    pub messages: Vec<TakenMessage>,
    /// For so long, no other worker gets them.
    pub lock: Duration,
}

fn to_join(queue: &str) -> Need<'_> {
    Need::on(Action::JoinConsumerGroup, queue)
}

/// The rights of a worker.
fn to_use(queue: &Queue) -> impl Iterator<Item = Need<'_>> {
    std::iter::once(to_join(queue.name.as_str())).chain(named_streams(queue).map(|it| Need::on(Action::Subscribe, it)))
}

/// Makes requests need the rights of a worker, and those after `and`.
macro_rules! governed {
    ($($request:ty as $call:literal: |$it:ident| $queue:expr $(, and $more:expr)?;)*) => {$(
        impl NeedsRights for $request {
            fn need(&self) -> Need<'_> {
                let $it = self;
                to_join($queue.name.as_str())
            }

            fn call(&self) -> &'static str {
                $call
            }

            fn needs(&self, _by_file: bool) -> impl Iterator<Item = Need<'_>> {
                let $it = self;
                to_use(&$queue)$(.chain($more))?
            }
        }
    )*};
}

governed! {
    UseQueue as "UseQueue": |it| it.0;
    RemoveQueue as "RemoveQueue": |it| it.0;
    SeekQueue as "SeekQueue": |it| it.queue;
    Replay as "ReplayDeadLetters": |replay| replay.letters.queue, and to_replay(replay);
    Discard as "DiscardDeadLetters": |discard| discard.0.queue, and to_read_letters(&discard.0.queue);
}

/// What a replay needs besides the rights of a worker.
fn to_replay(replay: &Replay) -> Vec<Need<'_>> {
    let queue = &replay.letters.queue;
    let mut needs = Vec::from_iter(to_read_letters(queue));
    if replay.if_gone != IfGone::Keep {
        needs.extend(named_streams(queue).map(|stream| Need::on(Action::Publish, stream)));
    }
    needs
}

fn to_read_letters(queue: &Queue) -> Option<Need<'_>> {
    queue.settings().dead_letter.as_ref().map(|stream| Need::on(Action::Subscribe, stream.as_str()))
}

impl NeedsRights for ReadDeadLetters {
    fn need(&self) -> Need<'_> {
        Need::on(Action::DescribeConsumerGroups, self.queue.name.as_str())
    }

    fn call(&self) -> &'static str {
        "ListDeadLetters"
    }

    fn needs(&self, _by_file: bool) -> impl Iterator<Item = Need<'_>> {
        std::iter::once(self.need()).chain(to_read_letters(&self.queue))
    }
}

impl NeedsRights for QueuePlan {
    fn need(&self) -> Need<'_> {
        to_join(self.after.name.as_str())
    }

    fn call(&self) -> &'static str {
        "PutQueue"
    }

    fn needs(&self, _by_file: bool) -> impl Iterator<Item = Need<'_>> {
        let mut needs = vec![self.need()];

        // A change needs the right to read all streams of the queue. The exception is a share consumer that only adds
        // its topic to a group that Kafka's clients have made: it may lack the right to the topics of the others.
        if let Some(before) = &self.before
            && (self.alters() || !before.has_kafka_defaults() && self.added().next().is_some())
        {
            needs.extend(named_streams(before).map(|stream| Need::on(Action::Subscribe, stream)));
        }

        if self.after.settings().reports && self.copies_more() {
            // The streams of reports and retries may have been there before, and the server copies from both.
            needs.extend(self.after.streams.keys().map(|stream| Need::on(Action::Subscribe, stream.as_str())));
            needs.extend(self.targets.last().map(|retries| Need::on(Action::Subscribe, retries)));
        } else {
            needs.extend(self.added().map(|stream| Need::on(Action::Subscribe, stream.as_str())));
        }

        // The server must not copy messages to a stream for a client that could not publish there itself.
        if self.copies_more() {
            needs.extend(self.targets.iter().map(|target| Need::on(Action::Publish, target)));
        }
        needs.into_iter()
    }
}

impl Change for QueuePlan {
    fn details(&self) -> String {
        let settings = self.after.texts_of_clients().map(|(name, text)| format!(" {name}={text}"));
        let owner = self.after.owner().map(|owner| format!(" owner={}", owner.name())).unwrap_or_default();
        format!(
            "streams={}{}{owner}",
            Vec::from_iter(named_streams(&self.after)).join(","),
            String::from_iter(settings)
        )
    }
}

impl Change for RemoveQueue {
    fn details(&self) -> String {
        String::new()
    }
}

impl Change for SeekQueue {
    fn details(&self) -> String {
        let to = match &self.to {
            SeekTo::Position(position) => position.to_string(),
            SeekTo::Offsets(offsets) => Vec::from_iter(offsets.values().map(ToString::to_string)).join(","),
        };
        let partition = self.partition.map_or_else(|| "all".to_owned(), |partition| partition.to_string());
        shortened(&format!("stream={} partition={partition} to={to}", self.stream.as_deref().unwrap_or("*"))).to_owned()
    }
}

impl Change for Replay {
    fn details(&self) -> String {
        let ReadDeadLetters { filter, from, .. } = &self.letters;
        let publishes = self.if_gone != IfGone::Keep;
        let overwrite = if self.if_gone == IfGone::Overwrite { " overwrite=true" } else { "" };
        format!("partition={} from={} publish={publishes}{overwrite} {filter:?}", from.partition, from.offset)
    }
}

impl Change for Discard {
    fn details(&self) -> String {
        let ReadDeadLetters { filter, from, .. } = &self.0;
        format!("partition={} from={} {filter:?}", from.partition, from.offset)
    }
}

impl Caller {
    /// The queue with this name, for a client that may join it. Only a refusal is recorded.
    ///
    /// # Errors
    /// See [`QueueRefusal`].
    pub async fn find_queue(&self, broker: &Broker, name: &str) -> Result<Arc<Queue>, QueueRefusal> {
        self.check_first(to_join(name))?;
        Ok(broker.queues().find(name).await?)
    }

    pub(crate) fn check_first(&self, need: Need<'_>) -> Result<(), Refusal> {
        if self.may(need) { self.check_login(&self.permissions()) } else { self.ask(need).map(drop) }
    }

    /// Whether the client has the rights of a worker. Nothing is recorded.
    pub fn may_use_queue(&self, queue: &Queue) -> bool {
        to_use(queue).all(|need| self.may(need))
    }

    /// Lets the client be a worker of the queue as it is now.
    ///
    /// # Errors
    /// See [`QueueRefusal`].
    pub async fn use_queue(&self, broker: &Broker, name: &str) -> Result<Authorized<UseQueue>, QueueRefusal> {
        Ok(self.admit(UseQueue(self.find_queue(broker, name).await?))?)
    }

    /// Takes messages for a worker without a connection. A quota delays it before their locks begin.
    ///
    /// # Errors
    /// See [`QueueRefusal`].
    #[boxed]
    pub async fn take(&self, broker: &Broker, name: &str, limit: u32, wait: Duration) -> Result<Taken, QueueRefusal> {
        let deadline = Instant::now() + wait.min(TAKE_WAIT_MAX);
        let _slot = self.open_subscription()?;
        loop {
            let used = self.use_queue(broker, name).await?;
            let left = || deadline.saturating_duration_since(Instant::now());
            let taking = async {
                self.wait_for_turn(Limit::Fetch, 0, Some(left().max(DELAY_MAX))).await?;
                Ok::<_, QueueRefusal>(broker.queues().take(&used, limit, left()).await?)
            };
            let messages = tokio::select! {
                biased;
                refusal = self.until_refused(used.request()) => return Err(refusal.into()),
                messages = taking => messages?,
            };
            if !messages.is_empty() || left().is_zero() {
                self.meter(Limit::Fetch).owe(messages.iter().map(|it| record_bytes(&it.record) as u64).sum());
                return Ok(Taken { messages, lock: used.request().0.settings().lock });
            }
        }
    }

    /// Creates or changes a queue, and makes its own streams that are missing. A dry run only checks the request.
    ///
    /// # Errors
    /// See [`QueueRefusal`].
    #[boxed]
    pub async fn put_queue(
        &self,
        broker: &Broker,
        request: &PutQueue,
        is_dry_run: bool,
    ) -> Result<Arc<Queue>, QueueRefusal> {
        self.check_first(to_join(&request.name))?;
        request.streams.added().iter().try_for_each(|name| self.check_first(Need::on(Action::Subscribe, name)))?;
        for _ in 0..PLANS_MAX {
            let mut plan = broker.queues().plan(request, self.owner()).await?;
            self.confirm(&plan)?;
            plan.missing.iter().try_for_each(|stream| self.confirm(stream))?;
            broker.queues().check_targets(&plan)?;
            self.choose_owner(broker, &mut plan, request.mode).await;
            if is_dry_run || plan.is_empty() {
                return Ok(Arc::new(plan.after));
            }
            for stream in plan.missing.clone() {
                self.change(stream, |stream| broker.queues().make_stream(stream)).await??;
            }
            let copies_more = plan.copies_more();
            if let Some(queue) = self.change(plan, |plan| broker.queues().put(plan)).await?? {
                if copies_more {
                    self.raise_replicas(broker, &queue).await;
                }
                return Ok(queue);
            }
        }
        Err(QueueError::unavailable("other clients are changing the queue").into())
    }

    /// Creates or changes a JetStream consumer. `None` if its queue is no longer `before`.
    ///
    /// # Errors
    /// See [`QueueRefusal`].
    #[boxed]
    pub async fn put_consumer(
        &self,
        broker: &Broker,
        before: Option<Arc<Queue>>,
        after: Queue,
    ) -> Result<Option<Arc<Queue>>, QueueRefusal> {
        let mut plan = QueuePlan { before, after, targets: Vec::new(), missing: Vec::new() };
        self.choose_owner(broker, &mut plan, PutQueueMode::Existing).await;
        Ok(self.change(plan, |plan| broker.queues().put(plan)).await??)
    }

    /// Gives the queue's own streams enough replicas, if the client may. Otherwise the queue's description asks for it.
    async fn raise_replicas(&self, broker: &Broker, queue: &Queue) {
        for request in broker.queues().missing_replicas(queue) {
            if self.may(request.need()) {
                // The queue is changed already, so a failure here must not fail the request.
                let _ = self.change(request, |request| broker.admin().move_replicas(request)).await;
            }
        }
    }

    /// Deletes a queue.
    ///
    /// # Errors
    /// See [`QueueRefusal`].
    #[boxed]
    pub async fn remove_queue(&self, broker: &Broker, name: &str) -> Result<(), QueueRefusal> {
        let request = RemoveQueue(self.find_queue(broker, name).await?);
        Ok(self.change(request, |request| broker.queues().remove(request)).await??)
    }

    /// Moves a queue, and returns how many unfinished jobs it has skipped.
    ///
    /// # Errors
    /// See [`QueueRefusal`].
    #[boxed]
    pub async fn seek_queue(&self, broker: &Broker, request: SeekQueue) -> Result<u64, QueueRefusal> {
        let queue = Arc::clone(&request.queue);
        let skipped_count = self.change(request, |request| broker.queues().seek(request)).await??;
        broker.queues().supersede_letters_of_backlog(&queue).await;
        Ok(skipped_count)
    }

    /// Counts the unfinished jobs before the position of a seek, for a client that may join the queue.
    ///
    /// # Errors
    /// See [`QueueRefusal`].
    #[boxed]
    pub async fn count_jobs(&self, broker: &Broker, seek: &SeekQueue) -> Result<Vec<UnfinishedJobs>, QueueRefusal> {
        Ok(broker.queues().count_jobs(&self.ask(to_join(seek.queue.name.as_str()))?, seek).await?)
    }

    /// The same for all queues of a stream. The owner of a stream must hear of each job in it, so this needs no right
    /// on the queues.
    ///
    /// # Errors
    /// See [`QueueRefusal`].
    #[boxed]
    pub async fn count_jobs_in(
        &self,
        broker: &Broker,
        stream: &str,
        partition: Option<i32>,
        before: LogPosition,
    ) -> Result<Vec<UnfinishedJobs>, QueueRefusal> {
        let asked = self.ask(Need::on(Action::FetchMetadata, stream))?;
        Ok(broker.queues().count_jobs_in(&asked, stream, partition, before).await?)
    }

    /// Whether the client may learn that a queue exists.
    pub fn may_name_queue(&self, queue: &Queue) -> bool {
        self.may(Need::on(Action::DescribeConsumerGroups, queue.name.as_str()))
            || self.may(to_join(queue.name.as_str()))
    }

    /// The queues that the client may describe, by name.
    ///
    /// # Errors
    /// When the client is not logged in.
    pub fn list_queues(&self, broker: &Broker) -> Result<Vec<Arc<Queue>>, Refusal> {
        self.ask(Need::on_cluster(Action::FetchMetadata))?;
        let mut queues = broker.queues().all();
        queues.retain(|queue| self.may(Need::on(Action::DescribeConsumerGroups, queue.name.as_str())));
        Ok(queues)
    }

    /// Describes a queue.
    ///
    /// # Errors
    /// See [`QueueRefusal`].
    #[boxed]
    pub async fn describe_queue(&self, broker: &Broker, name: &str) -> Result<DescribedQueue, QueueRefusal> {
        let asked = self.ask(Need::on(Action::DescribeConsumerGroups, name))?;
        Ok(broker.queues().describe(&asked, broker.queues().find(name).await?).await?)
    }

    /// Lists a part of the dead letters of a queue.
    ///
    /// # Errors
    /// See [`QueueRefusal`].
    #[boxed]
    pub async fn dead_letters(
        &self,
        broker: &Broker,
        name: &str,
        filter: DeadLetterFilter,
        from: DeadLetterCursor,
    ) -> Result<DeadLetters, QueueRefusal> {
        self.check_first(Need::on(Action::DescribeConsumerGroups, name))?;
        let request = self.admit(ReadDeadLetters { queue: broker.queues().find(name).await?, filter, from })?;
        self.wait_for_turn(Limit::Fetch, 0, Some(DELAY_MAX)).await?;
        let found = broker.queues().dead_letters(request).await?;
        self.meter(Limit::Fetch).owe(found.letters.iter().map(|it| record_bytes(&it.record) as u64).sum());
        Ok(found)
    }

    /// Discards a part of the dead letters of a queue.
    ///
    /// # Errors
    /// See [`QueueRefusal`].
    #[boxed]
    pub async fn discard(&self, broker: &Broker, letters: ReadDeadLetters) -> Result<DeadLetters, QueueRefusal> {
        Ok(self.change(Discard(letters), |request| broker.queues().discard(request)).await??)
    }

    /// Replays a part of the dead letters of a queue.
    ///
    /// # Errors
    /// See [`QueueRefusal`].
    #[boxed]
    pub async fn replay(&self, broker: &Broker, request: Replay) -> Result<DeadLetters, QueueRefusal> {
        let queue = &request.letters.queue;
        if queue.settings().reports {
            self.confirm(&Need::on(Action::Publish, &retry_stream(queue.name.as_str())))?;
        }
        if queue.settings().reports || request.if_gone != IfGone::Keep {
            // One call copies a bounded part, and the next one waits for it.
            self.wait_for_turn(Limit::Produce, 0, None).await?;
        }
        Ok(self.change(request, |request| broker.queues().replay(request, Box::new(self.clone()))).await??)
    }
}
