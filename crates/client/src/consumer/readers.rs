//! The partitions that a consumer reads, with a subscription and a position for each. `Consumer` decides when a
//! partition is added or given up.

mod transactional;

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures_util::stream::BoxStream;
use futures_util::{Stream, StreamExt};
use liftbridge_proto::api as wire;
use liftbridge_types::{Offset, PartitionId};
use parking_lot::Mutex;
use tokio::task::JoinHandle;

use super::membership::{Assigned, Membership};
use crate::client::Client;
use crate::error::{ConsumerError, CursorError, PartitionName, SubscribeError};
use crate::groups::GroupPosition;
use crate::retry::RetryFor;
use crate::subscribe::{ReceivedMessage, Start, Subscribe, Subscription};
use transactional::Uncommitted;

/// How many partitions are subscribed to, or committed, at the same time.
const AT_ONCE: usize = 16;

/// A stream's name and a partition of it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct PartitionKey(pub(super) String, pub(super) PartitionId);

impl PartitionKey {
    pub(super) fn name(&self) -> PartitionName {
        PartitionName::new(&self.0, self.1)
    }
}

/// The state of reading one partition.
#[derive(Debug, Default)]
struct Reader {
    /// `None` while the partition could not be subscribed to, or after the subscription ended. The consumer
    /// subscribes again after the next answer of the coordinator.
    subscription: Option<Subscription>,
    /// The offset after the last processed message, and the offset up to which this is committed.
    processed: Option<Offset>,
    committed: Option<Offset>,
    /// The first message that was processed since the last commit.
    first_uncommitted: Option<Offset>,
    /// Where to continue after damaged messages.
    behind_damage: Option<Offset>,
    /// The id of the stream that these positions belong to, because a deleted stream may be created again under its
    /// name; 0 = not known.
    stream_id: u64,
    /// The group's epoch when this partition was subscribed to last. Commits with this epoch are valid as long as the
    /// consumer has been a member since then.
    epoch: u64,
}

impl Reader {
    fn has_uncommitted(&self) -> bool {
        self.processed > self.committed
    }

    /// Resets the position if the partition now ends before it. The cluster has reset the group's position already.
    fn follow_correction(&mut self) {
        let Some(from) = self.subscription.as_mut().and_then(Subscription::take_moved_to) else { return };
        (self.processed, self.committed, self.behind_damage) = (None, Some(from), None);
    }
}

/// A partition that the consumer has just subscribed to.
struct Begun {
    subscription: Subscription,
    committed: Option<Offset>,
    stream_id: u64,
}

/// Partitions that are being subscribed to. They are kept here and not in the future that waits for them. Otherwise
/// an application that asks for messages with a short timeout would start again each time and never finish.
struct Beginning {
    /// The group's epoch of this assignment.
    epoch: u64,
    /// Never locked. The mutex only makes the consumer `Sync`.
    subscribing: Mutex<BoxStream<'static, (PartitionKey, Result<Begun, ConsumerError>)>>,
    /// The partitions that the consumer did not read before.
    gained: Vec<PartitionKey>,
}

impl std::fmt::Debug for Beginning {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Beginning").field("epoch", &self.epoch).field("gained", &self.gained).finish_non_exhaustive()
    }
}

/// All partitions that a consumer reads.
#[derive(Debug)]
pub(super) struct Readers {
    client: Client,
    membership: Membership,
    start: Start,
    readers: BTreeMap<PartitionKey, Reader>,
    beginning: Option<Beginning>,
    /// The partition that returned the last message. The search for the next message starts after it.
    last: Option<PartitionKey>,
    /// Why a partition cannot be read. Kept until the application gets the error.
    failure: Option<ConsumerError>,
    uncommitted: Uncommitted,
}

impl Readers {
    /// Starts without any partition.
    pub(super) fn new(client: Client, membership: Membership, start: Start) -> Self {
        let (readers, uncommitted) = Default::default();
        Self { client, membership, start, readers, beginning: None, last: None, failure: None, uncommitted }
    }

    /// The partitions that the consumer has to give up. A consumer that the group removed and that has joined again
    /// gives up all of them, because it must continue at the group's current positions.
    pub(super) fn lost(&self, assigned: &Assigned) -> Vec<PartitionKey> {
        let is_lost =
            |key: &PartitionKey, reader: &Reader| !assigned.partitions.contains(key) || reader.epoch < assigned.joined;
        self.readers.iter().filter(|(key, reader)| is_lost(key, reader)).map(|(key, _)| key.clone()).collect()
    }

    /// Stops reading these partitions.
    pub(super) fn give_up(&mut self, lost: &[PartitionKey]) {
        for key in lost {
            if self.readers.remove(key).is_some_and(|reader| reader.has_uncommitted()) {
                self.uncommitted.lost = Some(key.name());
            }
        }
    }

    /// Stops reading all partitions.
    pub(super) fn give_up_all(&mut self) {
        self.beginning = None;
        self.readers.clear();
    }

    /// Starts to subscribe to the assigned partitions that are not being read. [`Readers::finish_beginning`] waits
    /// for the result.
    pub(super) fn begin(&mut self, assigned: &Assigned) {
        let is_read = |key: &&PartitionKey| self.readers.get(*key).is_some_and(|reader| reader.subscription.is_some());
        let wanted: Vec<PartitionKey> = assigned.partitions.iter().filter(|key| !is_read(key)).cloned().collect();
        let subscribing = wanted.into_iter().map(|key| {
            let known = self.readers.get(&key);
            let known = known.map(|reader| (reader.stream_id, reader.behind_damage.max(reader.processed)));
            subscribe(self.client.clone(), self.membership.clone(), self.start, key, known, assigned.epoch)
        });
        let subscribing = futures_util::stream::iter(subscribing.collect::<Vec<_>>()).buffer_unordered(AT_ONCE);
        let subscribing = Mutex::new(subscribing.boxed());
        self.beginning = Some(Beginning { epoch: assigned.epoch, subscribing, gained: Vec::new() });
    }

    /// Whether subscriptions are being set up.
    pub(super) fn is_beginning(&self) -> bool {
        self.beginning.is_some()
    }

    /// Waits until all subscriptions are set up or have failed. Returns the partitions that are new. Cancel safe.
    pub(super) async fn finish_beginning(&mut self) -> Vec<PartitionKey> {
        while let Some(beginning) = &mut self.beginning
            && let Some((key, subscribed)) = beginning.subscribing.get_mut().next().await
        {
            if !self.readers.contains_key(&key) {
                beginning.gained.push(key.clone());
            }
            let epoch = beginning.epoch;
            self.take_in(key, subscribed, epoch);
        }
        self.beginning.take().map(|beginning| beginning.gained).unwrap_or_default()
    }

    fn take_in(&mut self, key: PartitionKey, subscribed: Result<Begun, ConsumerError>, epoch: u64) {
        let reader = self.readers.entry(key.clone()).or_default();
        reader.epoch = epoch;
        match subscribed {
            Ok(Begun { subscription, committed, stream_id }) => {
                if reader.has_uncommitted() && (committed > reader.committed || reader.stream_id != stream_id) {
                    // Another member has had the partition meanwhile, or its stream was made anew.
                    self.uncommitted.lost = Some(key.name());
                }
                if reader.stream_id != stream_id {
                    *reader = Reader { stream_id, epoch, ..Reader::default() };
                }
                reader.committed = reader.committed.max(committed);
                reader.subscription = Some(subscription);
                reader.follow_correction();
            }
            // The consumer has read a read-only partition to its end. The partition may become writable again.
            Err(ConsumerError::Read { error: SubscribeError::NothingToRead { .. }, .. }) => {}
            Err(error) if error.retryable() || error.was_put_out() => {
                tracing::debug!(%error, "a partition is not read yet")
            }
            Err(error) => self.failure = Some(error),
        }
    }

    /// The next message of any partition, or the reason why one cannot be read. Waits while there is no message.
    /// Cancel safe.
    pub(super) async fn next(&mut self) -> Result<(PartitionKey, ReceivedMessage), ConsumerError> {
        poll_fn(|context| self.poll_next(context)).await
    }

    fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Result<(PartitionKey, ReceivedMessage), ConsumerError>> {
        if let Some(failure) = self.failure.take() {
            return Poll::Ready(Err(failure));
        }
        let last = self.last.take();
        let is_behind = |key: &PartitionKey| last.as_ref().is_none_or(|last| key > last);
        // Start after the partition that returned the last message, so that a busy partition does not starve the
        // others.
        for turn in [true, false] {
            for (key, reader) in self.readers.iter_mut().filter(|(key, _)| is_behind(key) == turn) {
                let Some(subscription) = &mut reader.subscription else { continue };
                let polled = Pin::new(subscription).poll_next(context);
                reader.follow_correction();
                let error = match polled {
                    Poll::Pending => continue,
                    Poll::Ready(Some(Ok(message))) => {
                        self.last = Some(key.clone());
                        self.uncommitted.since.get_or_insert_with(std::time::Instant::now);
                        return Poll::Ready(Ok((key.clone(), message)));
                    }
                    // Another member has taken over the partition, or it is read-only and was read to its end.
                    Poll::Ready(None) => {
                        reader.subscription = None;
                        continue;
                    }
                    Poll::Ready(Some(Err(error))) => error,
                };
                reader.subscription = None;
                match &error {
                    // Reading continues at the same position after the next answer of the coordinator.
                    error if error.retryable() => {
                        tracing::info!(partition = %key.name(), %error, "a partition is not read for a moment");
                        continue;
                    }
                    SubscribeError::DataLoss { go_on, .. } => reader.behind_damage = *go_on,
                    // The positions mean nothing in a new stream of the same name.
                    SubscribeError::StreamDeleted { .. } => {
                        if reader.has_uncommitted() {
                            self.uncommitted.lost = Some(key.name());
                        }
                        *reader = Reader { epoch: reader.epoch, ..Reader::default() }
                    }
                    _ => {}
                }
                self.last = Some(key.clone());
                return Poll::Ready(Err(ConsumerError::Read { partition: key.name(), error }));
            }
        }
        self.last = last;
        Poll::Pending
    }

    /// Marks a message as processed.
    pub(super) fn finish(&mut self, key: &PartitionKey, offset: Offset) {
        if let Some(reader) = self.readers.get_mut(key) {
            if !reader.has_uncommitted() {
                reader.first_uncommitted = Some(offset);
            }
            reader.processed = reader.processed.max(Some(offset.next()));
        }
    }

    /// Every partition that is read.
    pub(super) fn keys(&self) -> Vec<PartitionKey> {
        self.readers.keys().cloned().collect()
    }

    /// Starts to commit the positions of these partitions. Leaves out positions that have not changed.
    pub(super) fn begin_commit(&self, keys: &[PartitionKey], retry_for: RetryFor) -> Commit {
        let news = keys.iter().filter_map(|key| {
            let reader = self.readers.get(key)?;
            let processed = reader.processed.filter(|_| reader.has_uncommitted())?;
            let (client, member) = (self.client.clone(), self.membership.reader(reader.epoch));
            Some(commit(client, member, key.clone(), processed, reader.stream_id, retry_for))
        });
        let commits: Vec<_> = news.collect();
        Commit(tokio::spawn(futures_util::stream::iter(commits).buffer_unordered(AT_ONCE).collect()))
    }

    /// Records the results of a commit.
    pub(super) fn finish_commit(&mut self, committed: Vec<Committed>) -> Result<(), ConsumerError> {
        let mut failure = None;
        for (key, processed, committed) in committed {
            match committed {
                Ok(()) => {
                    // The position may have been reset during the commit.
                    if let Some(reader) =
                        self.readers.get_mut(&key).filter(|reader| reader.processed >= Some(processed))
                    {
                        reader.committed = reader.committed.max(Some(processed));
                    }
                }
                Err(error) => failure = Some(ConsumerError::Commit { partition: key.name(), error }),
            }
        }
        failure.map_or(Ok(()), Err)
    }
}

/// A partition, the position that was to be committed, and the result.
pub(super) type Committed = (PartitionKey, Offset, Result<(), CursorError>);

/// A commit that is running. It runs in a task. Otherwise an application that asks for messages with a short timeout
/// would start it again each time, and it would never finish.
#[derive(Debug)]
pub(super) struct Commit(JoinHandle<Vec<Committed>>);

impl Commit {
    /// Waits for the results. It is safe to cancel this, and to call it again until it has returned.
    pub(super) async fn ended(&mut self) -> Vec<Committed> {
        // The task does not panic and is never aborted. Without results the next commit would store the same
        // positions.
        (&mut self.0).await.unwrap_or_default()
    }
}

async fn commit(
    client: Client,
    member: wire::Consumer,
    key: PartitionKey,
    processed: Offset,
    stream_id: u64,
    retry_for: RetryFor,
) -> Committed {
    let place = (key.0.as_str(), key.1);
    let committed = client.commit_group_position(member, place, processed, stream_id, None, retry_for).await;
    (key, processed, committed)
}

/// Subscribes to a partition at the group's position. If this consumer is further ahead in the same stream, as
/// `known` says, it continues there.
async fn subscribe(
    client: Client,
    membership: Membership,
    start: Start,
    key: PartitionKey,
    known: Option<(u64, Option<Offset>)>,
    epoch: u64,
) -> (PartitionKey, Result<Begun, ConsumerError>) {
    let begun = async {
        let PartitionKey(stream, partition) = &key;
        let reader = membership.reader(epoch);
        // Do not retry for long, because the other partitions wait for this one. The consumer tries again after the
        // next answer of the coordinator.
        let place = (stream.as_str(), *partition);
        let retry_for = RetryFor::Brief;
        let found = client.find_group_position(membership.group(), place, Some(reader.clone()), retry_for).await;
        let GroupPosition { next: committed, stream_id } =
            found.map_err(|error| ConsumerError::Commit { partition: key.name(), error })?;
        // A position in an earlier stream of the same name means nothing here.
        let known = known.filter(|(known_id, _)| *known_id == stream_id).and_then(|(_, from)| from);
        // If the group has no position, the servers store where it starts.
        let start = known.max(committed).map_or(start, Start::Offset);
        let mut subscribe = Subscribe::new(stream.clone()).partition(*partition).start(start);
        subscribe.group = Some(reader);
        let begun = Subscription::begin(client.router().clone(), subscribe, retry_for).await;
        let subscription = begun.map_err(|error| ConsumerError::Read { partition: key.name(), error })?;
        Ok(Begun { subscription, committed, stream_id })
    };
    let begun = begun.await;
    (key, begun)
}
