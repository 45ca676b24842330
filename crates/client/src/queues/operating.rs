//! What operators do with queues and their dead letters.

use std::collections::HashMap;
use std::time::Duration;

use liftbridge_proto::v1::{self, seek_queue_request::To};
use liftbridge_types::{
    LogPosition, Offset, PartitionId, QueueOrder, QueueSettings, QueueStart, Timestamp, duration_text,
};
use tonic::{Code, Status};

use crate::client::Client;
use crate::cluster::QueuesClient;
use crate::convert::received_message;
use crate::error::{CallError, QueueError, is_broken_off};
use crate::subscribe::ReceivedMessage;

/// The streams and settings of a new queue, or those that change.
#[derive(Clone, Debug, Default)]
#[must_use]
pub struct QueueChanges {
    streams: Vec<String>,
    settings: HashMap<String, String>,
}

impl QueueChanges {
    /// No change.
    pub fn new() -> Self {
        Self::default()
    }

    /// All streams of the queue. One that it has already keeps its state.
    pub fn streams<S: Into<String>>(self, streams: impl IntoIterator<Item = S>) -> Self {
        Self { streams: streams.into_iter().map(Into::into).collect(), ..self }
    }

    /// Any setting, by its name in [`QueueSettings`] and as the command line writes it. The server checks it.
    pub fn set(mut self, name: impl Into<String>, text: impl Into<String>) -> Self {
        self.settings.insert(name.into(), text.into());
        self
    }

    /// See [`QueueSettings::lock`].
    pub fn lock(self, lock: Duration) -> Self {
        self.set("lock", duration_text(lock))
    }

    /// See [`QueueSettings::tries`].
    pub fn tries(self, tries: u16) -> Self {
        self.set("tries", tries.to_string())
    }

    /// See [`QueueSettings::order`].
    pub fn order(self, order: QueueOrder) -> Self {
        self.set("order", if order == QueueOrder::Key { "key" } else { "none" })
    }

    /// See [`QueueSettings::retry`].
    pub fn retry(self, delays: impl IntoIterator<Item = Duration>) -> Self {
        self.set("retry", Vec::from_iter(delays.into_iter().map(duration_text)).join(","))
    }
}

/// A queue as it was set up.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueueDefinition {
    /// Its name.
    pub name: String,
    /// Its streams, by name.
    pub streams: Vec<String>,
    /// Its settings.
    pub settings: QueueSettings,
    /// The user with whose rights and quotas the servers copy its failed messages. `None` if they need no right.
    pub owner: Option<String>,
}

/// A queue, and how far it has come.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueueInfo {
    /// Its name, streams and settings.
    pub definition: QueueDefinition,
    /// The workers that are connected, or wait in a call.
    pub members: Vec<String>,
    /// Whether there may be more of them, because the leader of a partition has not answered.
    pub lacks_members: bool,
    /// Its partitions. Those of a queue with `reports` are the partitions of the reports.
    pub partitions: Vec<QueuePartitionInfo>,
    /// Why it does not go on, or why the numbers may be old.
    pub troubles: Vec<String>,
    /// After a seek: how many unfinished jobs it has skipped. `None` otherwise, and if the server is too old to say.
    pub skipped_jobs: Option<u64>,
}

/// A queue in one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueuePartitionInfo {
    /// The stream.
    pub stream: String,
    /// The partition.
    pub partition: PartitionId,
    /// The first offset that is not done.
    pub oldest: Offset,
    /// The messages that are due and were never delivered. `None` if the leader has not answered.
    pub backlog: Option<u64>,
    /// For how long the oldest of them has been due. Zero without a backlog, and `None` if it is not known.
    pub backlog_age: Option<Duration>,
    /// The part of the backlog that waits for an earlier message with the same key.
    pub blocked: u64,
    /// The messages that wait for the time that their publisher has set.
    pub delayed: u64,
    /// The messages that workers hold.
    pub given: u64,
    /// The messages that wait for their retry.
    pub waiting: u64,
    /// The messages that wait for their copy in the dead letter stream.
    pub leaving: u64,
    /// For how long the oldest of those three kinds has been pending.
    pub open_for: Duration,
    /// The messages that were acknowledged.
    pub acked: u64,
    /// The messages that have become dead letters.
    pub dead: u64,
    /// The messages that have failed for good while the queue had no dead letter stream.
    pub dropped: u64,
    /// The messages that left the stream before they were done.
    pub missed: u64,
    /// Why messages are not delivered or not copied.
    pub trouble: Option<String>,
}

/// Where a queue moves to.
#[derive(Clone, Debug)]
#[must_use]
pub struct QueueSeek(pub(super) v1::SeekQueueRequest);

impl QueueSeek {
    /// To a position in all partitions.
    pub fn to(position: LogPosition) -> Self {
        match position {
            LogPosition::Offset(offset) => Self::to_offset(offset),
            _ => Self(v1::SeekQueueRequest { to: Some(To::Start(position.to_string())), ..Default::default() }),
        }
    }

    /// To where a new queue would begin, in all partitions.
    pub fn to_start(start: QueueStart) -> Self {
        Self(v1::SeekQueueRequest { to: Some(To::Start(start.to_string())), ..Default::default() })
    }

    /// To an offset in all partitions. One before the start of a partition becomes its start, and one beyond its end is
    /// refused.
    pub fn to_offset(offset: Offset) -> Self {
        Self(v1::SeekQueueRequest { to: Some(To::Offset(offset.get())), ..Default::default() })
    }

    /// Only in this stream.
    pub fn stream(self, stream: impl Into<String>) -> Self {
        Self(v1::SeekQueueRequest { stream: stream.into(), ..self.0 })
    }

    /// Only in this partition.
    pub fn partition(self, partition: PartitionId) -> Self {
        Self(v1::SeekQueueRequest { partition: Some(partition.to_wire()), ..self.0 })
    }
}

/// Which dead letters count. By default, all that wait.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct DeadLetterFilter {
    /// Only those with this reason: `tries`, `rejected` or `report`.
    pub reason: Option<String>,
    /// Only those that were stored at this time or later.
    pub since: Option<Timestamp>,
    /// Only those in this partition of the dead letter stream.
    pub partition: Option<PartitionId>,
    /// Only the one at this offset of the dead letter stream.
    pub offset: Option<Offset>,
    /// Also those that no longer wait: see [`DeadLetter::is_replayed`].
    pub with_replayed: bool,
}

/// A message that has failed for good.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DeadLetter {
    /// The letter as a message of the dead letter stream.
    pub message: ReceivedMessage,
    /// The stream of its original.
    pub stream: String,
    /// The partition of its original.
    pub partition: PartitionId,
    /// The offset of its original.
    pub offset: Offset,
    /// How often it was delivered.
    pub tries: u32,
    /// `tries`, `rejected` or `report`.
    pub reason: String,
    /// The last error.
    pub error: String,
    /// Whether it no longer waits: it was replayed or discarded, the queue has got its message again in another way, or
    /// an earlier queue of this name has made it.
    pub is_replayed: bool,
    /// In [`Replayed::gone`]: why it was not replayed. A server of an earlier release does not say.
    pub obstacle: Option<String>,
}

/// What a replay has done with some letters.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Replayed {
    /// How many messages were returned to the queue.
    pub replayed_count: u64,
    /// How many were published to their streams again.
    pub published_count: u64,
    /// The letters that were neither replayed nor published, usually because their original is gone.
    pub gone: Vec<DeadLetter>,
}

/// Goes through the dead letters of a queue, a part with each call. After an error the same call can be made again.
#[derive(Debug)]
pub struct DeadLetters {
    client: Client,
    /// `None` at the end.
    request: Option<v1::DeadLettersRequest>,
}

impl DeadLetters {
    /// Lets a replay publish letters with a key to a compacted stream too, where they replace any newer value.
    #[must_use]
    pub fn overwriting(mut self) -> Self {
        if let Some(request) = &mut self.request {
            request.overwrites = true;
        }
        self
    }

    /// The letters of the next part, which may have none. `None` at the end.
    ///
    /// # Errors
    /// When the queue has no dead letter stream, or that cannot be read.
    pub async fn list_next(&mut self) -> Result<Option<Vec<DeadLetter>>, QueueError> {
        let Some(request) = self.request.clone() else { return Ok(None) };
        let call = |mut it: QueuesClient, request| async move { it.list_dead_letters(request).await };
        let (response, _) = self.client.router().call_any(request, call).await?;
        self.go_on(response).map(|part| Some(part.gone))
    }

    /// Redelivers the messages of the next part, with a delivery count of 0. No other reader gets them. With
    /// `publishes`, a letter whose original is gone is published to its stream, for all readers. `None` at the end.
    ///
    /// # Errors
    /// As for [`Self::list_next`]. The code is `ResourceExhausted` while the queue has no room for more pending
    /// messages.
    pub async fn replay_next(&mut self, publishes: bool) -> Result<Option<Replayed>, QueueError> {
        let Some(request) = self.request.clone() else { return Ok(None) };
        // Such a replay ignores which letters are handled, so another broker would run the same jobs again.
        let ignores_marks = request.with_replayed;
        let call = |mut client: QueuesClient, request| async move {
            match client.replay_dead_letters(request).await {
                Err(status) if ignores_marks && is_broken_off(&status) => Err(Status::unknown(status.message())),
                answer => answer,
            }
        };
        let silent = |error| if ignores_marks { CallError { code: Code::Unknown, ..error } } else { error };
        let request = v1::DeadLettersRequest { publishes, ..request };
        let (response, _) = self.client.router().call_any_unless_silent(request, call, silent).await?;
        self.go_on(response).map(Some)
    }

    /// Marks the letters of the next part as handled, and returns their number. They stay in the dead letter stream.
    /// `None` at the end.
    ///
    /// # Errors
    /// As for [`Self::list_next`].
    pub async fn discard_next(&mut self) -> Result<Option<u64>, QueueError> {
        let Some(request) = self.request.clone() else { return Ok(None) };
        let call = |mut it: QueuesClient, request| async move { it.discard_dead_letters(request).await };
        let (response, _) = self.client.router().call_any(request, call).await?;
        let count = response.discarded_count;
        self.go_on(response)?;
        Ok(Some(count))
    }

    fn go_on(&mut self, response: v1::DeadLettersResponse) -> Result<Replayed, QueueError> {
        let v1::DeadLettersResponse { letters, replayed_count, published_count, next, .. } = response;
        let gone = letters.into_iter().map(dead_letter).collect::<Option<_>>().ok_or(QueueError::Malformed)?;
        self.request =
            self.request.take().zip(next).map(|(it, next)| v1::DeadLettersRequest { from: Some(next), ..it });
        Ok(Replayed { replayed_count, published_count, gone })
    }
}

impl Client {
    /// Creates a queue, and its dead letter stream `NAME.dead` unless the settings name another one.
    ///
    /// # Errors
    /// When the queue exists, one of its streams does not, or a setting is wrong.
    pub async fn create_queue(&self, name: &str, changes: QueueChanges) -> Result<QueueDefinition, QueueError> {
        self.put_queue(name, true, changes).await
    }

    /// Changes a queue. Its workers go on.
    ///
    /// # Errors
    /// When the queue or one of its streams does not exist, or a setting is wrong.
    pub async fn alter_queue(&self, name: &str, changes: QueueChanges) -> Result<QueueDefinition, QueueError> {
        self.put_queue(name, false, changes).await
    }

    /// Stops the deliveries of a queue. Its workers stay, and can settle the messages that they hold.
    ///
    /// # Errors
    /// When there is no such queue, or the cluster is below feature level 17.
    pub async fn pause_queue(&self, name: &str) -> Result<QueueDefinition, QueueError> {
        self.alter_queue(name, QueueChanges::new().set("paused", "true")).await
    }

    /// Lets a paused queue deliver again.
    ///
    /// # Errors
    /// When there is no such queue.
    pub async fn resume_queue(&self, name: &str) -> Result<QueueDefinition, QueueError> {
        self.alter_queue(name, QueueChanges::new().set("paused", "false")).await
    }

    async fn put_queue(&self, name: &str, creates: bool, changes: QueueChanges) -> Result<QueueDefinition, QueueError> {
        let QueueChanges { streams, settings } = changes;
        let call = |mut it: QueuesClient, request| async move { it.put_queue(request).await };
        let request = v1::PutQueueRequest { queue: name.to_owned(), creates, streams, settings };
        Ok(definition(self.router().call_any(request, call).await?.0))
    }

    /// Deletes a queue. Its streams stay, also its dead letter stream.
    ///
    /// # Errors
    /// When there is no such queue.
    pub async fn delete_queue(&self, name: &str) -> Result<(), QueueError> {
        let call = |mut it: QueuesClient, request| async move { it.remove_queue(request).await };
        Ok(self.router().call_any(v1::QueueRequest { queue: name.to_owned() }, call).await.map(drop)?)
    }

    /// Gives a queue another [owner](QueueDefinition::owner): a user with a password, or `cert:NAME`, `oidc:NAME` or
    /// `link:NAME`.
    ///
    /// # Errors
    /// When the caller lacks `ManageAccess`, or the new owner lacks a right for the copies of the queue.
    pub async fn give_queue(&self, name: &str, owner: &str) -> Result<QueueDefinition, QueueError> {
        let request = v1::GiveQueueRequest { queue: name.to_owned(), owner: owner.to_owned() };
        let call = |mut it: QueuesClient, request| async move { it.give_queue(request).await };
        let (response, _) = self.router().call_any(request, call).await?;
        Ok(definition(response))
    }

    /// The queues that the caller may describe, by name. Kafka's share groups are among them.
    ///
    /// # Errors
    /// When no broker answers.
    pub async fn list_queues(&self) -> Result<Vec<QueueDefinition>, QueueError> {
        let call = |mut it: QueuesClient, request| async move { it.list_queues(request).await };
        let mut all: Vec<QueueDefinition> = Vec::new();
        loop {
            let after = all.last().map(|last| last.name.clone()).unwrap_or_default();
            let (page, _) = self.router().call_any(v1::ListQueuesRequest { after }, call).await?;
            let is_last = !page.has_more || page.queues.is_empty();
            all.extend(page.queues.into_iter().map(definition));
            if is_last {
                return Ok(all);
            }
        }
    }

    /// Describes a queue.
    ///
    /// # Errors
    /// When there is no such queue, or its state cannot be read now.
    pub async fn describe_queue(&self, name: &str) -> Result<QueueInfo, QueueError> {
        let call = |mut it: QueuesClient, request| async move { it.describe_queue(request).await };
        Ok(info(self.router().call_any(v1::QueueRequest { queue: name.to_owned() }, call).await?.0))
    }

    /// Makes the messages before a position done, and all later ones new. A move back keeps the delayed messages before
    /// the position.
    ///
    /// # Errors
    /// When there is no such queue, or it has workers.
    pub async fn seek_queue(&self, name: &str, QueueSeek(to): QueueSeek) -> Result<QueueInfo, QueueError> {
        let call = |mut it: QueuesClient, request| async move { it.seek_queue(request).await };
        Ok(info(self.router().call_any(v1::SeekQueueRequest { queue: name.to_owned(), ..to }, call).await?.0))
    }

    /// Begins to list, replay or discard the dead letters of a queue.
    pub fn dead_letters(&self, queue: &str, filter: DeadLetterFilter) -> DeadLetters {
        let request = v1::DeadLettersRequest {
            queue: queue.to_owned(),
            reason: filter.reason.unwrap_or_default(),
            since: filter.since.map(Timestamp::as_nanos),
            partition: filter.partition.map(PartitionId::to_wire),
            offset: filter.offset.map(Offset::get),
            with_replayed: filter.with_replayed,
            ..Default::default()
        };
        DeadLetters { client: self.clone(), request: Some(request) }
    }
}

fn definition(v1::QueueDefinition { name, streams, settings: texts, owner }: v1::QueueDefinition) -> QueueDefinition {
    let mut settings = QueueSettings::default();
    // A later release may have further settings. `api` comes first, because it decides which values the others take.
    texts.get_key_value("api").into_iter().chain(&texts).for_each(|(name, text)| drop(settings.set(name, text)));
    QueueDefinition { name, streams, settings, owner }
}

fn info(described: v1::DescribedQueue) -> QueueInfo {
    let v1::DescribedQueue { definition: wire, members, lacks_members, partitions, troubles, skipped_jobs } = described;
    let partition = |it: v1::QueuePartition| QueuePartitionInfo {
        stream: it.stream,
        partition: PartitionId::from_wire(it.partition).unwrap_or_default(),
        oldest: Offset::new(it.oldest),
        backlog: it.backlog,
        backlog_age: it.backlog_age_ms.map(Duration::from_millis),
        blocked: it.blocked,
        delayed: it.delayed,
        given: it.given,
        waiting: it.waiting,
        leaving: it.leaving,
        open_for: Duration::from_millis(it.open_for_ms),
        acked: it.acked,
        dead: it.dead,
        dropped: it.dropped,
        missed: it.missed,
        trouble: Some(it.trouble).filter(|trouble| !trouble.is_empty()),
    };
    let partitions = partitions.into_iter().map(partition).collect();
    QueueInfo {
        definition: definition(wire.unwrap_or_default()),
        members,
        lacks_members,
        partitions,
        troubles,
        skipped_jobs,
    }
}

fn dead_letter(wire: v1::DescribedDeadLetter) -> Option<DeadLetter> {
    let v1::DescribedDeadLetter { message, stream, partition, offset, tries, reason, error, is_replayed, obstacle } =
        wire;
    let message = received_message(message?)?;
    let partition = PartitionId::from_wire(partition)?;
    let obstacle = if obstacle.is_empty() { None } else { Some(obstacle) };
    Some(DeadLetter {
        message,
        stream,
        partition,
        offset: Offset::new(offset),
        tries,
        reason,
        error,
        is_replayed,
        obstacle,
    })
}
