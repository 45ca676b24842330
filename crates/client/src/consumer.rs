//! Reading streams as part of a consumer group. The group shares the partitions of some streams among its members,
//! and a [`Consumer`] is one member. The group's coordinator decides which member reads which partition.
//!
//! ```no_run
//! use liftbridge_client::{Client, ConsumerOptions};
//!
//! # async fn example(client: Client) -> Result<(), Box<dyn std::error::Error>> {
//! let mut consumer = client.join_group("billing", ConsumerOptions::new(["orders", "returns"])).await?;
//! while !is_over() {
//!     let message = consumer.next().await?;
//!     println!("{}/{}: {:?}", message.stream, message.offset, message.value);
//! }
//! consumer.close().await?;
//! # Ok(())
//! # }
//! # fn is_over() -> bool { true }
//! ```
//!
//! A consumer commits only messages that are processed. A message counts as processed when the application asks for
//! the next one or closes the consumer. So each message is processed at least once. It is processed again when a
//! member ends without committing and another member takes over its partition. For exactly once, see
//! [`TransactionalProducer`](crate::TransactionalProducer).

mod membership;
mod options;
mod readers;

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use liftbridge_types::Offset;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::Instant;

pub use options::ConsumerOptions;

use crate::client::Client;
use crate::error::{ConsumerError, PartitionName};
use crate::retry::RetryFor;
use crate::subscribe::ReceivedMessage;
use membership::{Assigned, Membership};
use readers::{Commit, Committed, PartitionKey, Readers};

/// How long automatic commits may fail before the application gets the error. A failover takes seconds.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(60);

/// An event of a member of a consumer group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConsumerEvent {
    /// A message to process.
    Message(Box<ReceivedMessage>),
    /// The consumer reads these partitions from now on.
    Assigned(Vec<PartitionName>),
    /// The consumer gives up these partitions when the application asks for the next event. Before that, the
    /// application can commit what it has processed, and store its own state for these partitions.
    ///
    /// A consumer that was silent for too long gives up all its partitions, commits nothing more, and gets a new
    /// assignment. A consumer also commits nothing more after another one has replaced it by joining with the same
    /// id. It gets no partitions as long as the other one is in the group.
    Revoked(Vec<PartitionName>),
}

/// A member of a consumer group.
///
/// It stays a member for as long as it exists, however long the application takes for a message. Dropping it commits
/// nothing, and its partitions are not read until the group has noticed its silence. So prefer [`Consumer::close`].
#[derive(Debug)]
pub struct Consumer {
    readers: Readers,
    assigned: watch::Receiver<Arc<Assigned>>,
    /// The number of the assignment that it followed last.
    seen: u64,
    /// The partitions that it gives up next, as the application was told.
    revoked: Vec<PartitionKey>,
    /// The commit of their last positions, while it runs.
    giving_up: Option<Commit>,
    /// The message that the application is processing.
    current: Option<(PartitionKey, Offset)>,
    commits_at: Option<Instant>,
    /// The automatic commit, while it runs.
    committing: Option<Commit>,
    /// Since when automatic commits have failed.
    commits_fail_since: Option<Instant>,
    options: ConsumerOptions,
    membership: Membership,
    heartbeats: JoinHandle<()>,
}

impl Client {
    /// Joins a consumer group. A group begins with its first member and ends with its last one. Its positions are
    /// kept after that.
    ///
    /// # Errors
    /// When a stream does not exist, another consumer joins with the same id at the same moment, or no broker
    /// answers.
    pub async fn join_group(&self, group: &str, options: ConsumerOptions) -> Result<Consumer, ConsumerError> {
        let (membership, joined) = Membership::join(self, group, &options).await.map_err(ConsumerError::Join)?;
        let (sender, assigned) = watch::channel(Arc::new(Assigned::begun(&joined)));
        let heartbeats = tokio::spawn(membership.clone().keep_up(joined, sender));
        Ok(Consumer {
            readers: Readers::new(self.clone(), membership.clone(), options.start),
            assigned,
            seen: 0,
            revoked: Vec::new(),
            giving_up: None,
            current: None,
            commits_at: options.commit_interval.map(|interval| Instant::now() + interval),
            committing: None,
            commits_fail_since: None,
            options,
            membership,
            heartbeats,
        })
    }
}

impl Consumer {
    /// Its id in the group.
    pub fn id(&self) -> &str {
        self.membership.consumer()
    }

    /// The next message. Skips all other events. The message before it counts as processed.
    ///
    /// # Errors
    /// As [`Consumer::next_event`].
    pub async fn next(&mut self) -> Result<ReceivedMessage, ConsumerError> {
        loop {
            if let ConsumerEvent::Message(message) = self.next_event().await? {
                return Ok(*message);
            }
        }
    }

    /// The next message, or a change of the partitions that this consumer reads. The message before it counts as
    /// processed. Cancel safe: no message is lost when the future is dropped.
    ///
    /// # Errors
    /// When a partition cannot be read, or when positions could not be committed for a minute. The application should
    /// call this again in both cases: the other partitions go on, and the consumer retries what failed.
    ///
    /// When the cluster refuses the consumer's credentials or its right on the group, the consumer gives up its
    /// partitions. It then returns [`ConsumerError::Join`] after each refused heartbeat.
    pub async fn next_event(&mut self) -> Result<ConsumerEvent, ConsumerError> {
        self.finish_current();
        self.maybe_go_back();
        loop {
            if let Some(event) = self.follow_assignment().await? {
                return Ok(event);
            }
            let commits_at = self.commits_at;
            tokio::select! {
                biased;
                changed = self.assigned.changed() => {
                    // This fails only without a sender. The heartbeat task owns the sender and runs as long as this
                    // consumer exists.
                    if changed.is_err() {
                        std::future::pending::<()>().await;
                    }
                }
                committed = ended(&mut self.committing) => {
                    self.committing = None;
                    let committed = self.readers.finish_commit(committed);
                    self.judge_commit(committed)?;
                }
                () = until(commits_at) => {
                    self.commits_at = self.options.commit_interval.map(|interval| Instant::now() + interval);
                    if self.committing.is_none() {
                        self.committing = Some(self.readers.begin_commit(&self.readers.keys(), RetryFor::Brief));
                    }
                }
                read = self.readers.next() => {
                    let (key, message) = read?;
                    self.current = Some((key, message.offset));
                    return Ok(ConsumerEvent::Message(Box::new(message)));
                }
            }
        }
    }

    /// The same messages as an endless stream. Each message counts as processed when the application asks for the
    /// next one. So do not read ahead, for example with `buffered`. Drop the stream to commit or to close the
    /// consumer.
    pub fn messages(&mut self) -> BoxStream<'_, Result<ReceivedMessage, ConsumerError>> {
        futures_util::stream::unfold(self, |consumer| async move { Some((consumer.next().await, consumer)) }).boxed()
    }

    /// Commits everything that [`Consumer::next`] has returned, the last message included.
    ///
    /// # Errors
    /// When a position was not stored. Other positions may have been stored.
    pub async fn commit(&mut self) -> Result<(), ConsumerError> {
        self.finish_current();
        let span = crate::spans::begin_commit(&self.options.streams, self.id());
        crate::spans::end(span, self.commit_all().await)
    }

    async fn commit_all(&mut self) -> Result<(), ConsumerError> {
        self.end_commit().await;
        let committed = self.readers.begin_commit(&self.readers.keys(), RetryFor::Full).ended().await;
        self.readers.finish_commit(committed).map(|()| self.on_all_committed())
    }

    /// Waits for the end of the automatic commit. Positions that it could not store are part of the next commit.
    async fn end_commit(&mut self) {
        if self.committing.is_some() {
            let committed = ended(&mut self.committing).await;
            self.committing = None;
            if let Err(error) = self.readers.finish_commit(committed) {
                tracing::debug!(%error, "positions were not committed");
            }
        }
    }

    /// Commits the processed messages and leaves the group, so that the other members take over at once. With
    /// [`ConsumerOptions::commit_on_request`] it leaves without a commit.
    ///
    /// # Errors
    /// When the positions were not stored, or the consumer could not leave the group.
    pub async fn close(mut self) -> Result<(), ConsumerError> {
        self.finish_current();
        let committed = match self.options.commit_interval {
            Some(_) => self.commit_all().await,
            None => Ok(()),
        };
        // Stop reading first: other members take over these partitions.
        self.readers.give_up_all();
        self.heartbeats.abort();
        let joined_at = self.assigned.borrow().joined;
        let left = self.membership.leave(joined_at).await.map_err(ConsumerError::Leave);
        committed.and(left)
    }

    /// Judges the result of an automatic commit. The next one may succeed, so the application gets the error only
    /// after commits have failed for [`COMMIT_TIMEOUT`].
    fn judge_commit(&mut self, committed: Result<(), ConsumerError>) -> Result<(), ConsumerError> {
        let Err(error) = committed else {
            self.commits_fail_since = None;
            return Ok(());
        };
        // The consumer joins again as soon as it reaches the coordinator.
        if error.was_put_out() {
            tracing::warn!(%error, "the group has gone on without this consumer");
            return Ok(());
        }
        let failing_since = *self.commits_fail_since.get_or_insert_with(Instant::now);
        if error.retryable() && failing_since.elapsed() < COMMIT_TIMEOUT {
            tracing::warn!(%error, "positions were not committed: trying again");
            return Ok(());
        }
        self.commits_fail_since = None;
        Err(error)
    }

    fn finish_current(&mut self) {
        if let Some((key, offset)) = self.current.take() {
            self.readers.finish(&key, offset);
        }
    }

    /// Starts and stops reading partitions as the group has decided. Returns the event for the application, if there
    /// is one.
    async fn follow_assignment(&mut self) -> Result<Option<ConsumerEvent>, ConsumerError> {
        self.give_up_revoked().await;
        if !self.readers.is_beginning() {
            let assigned = Arc::clone(&self.assigned.borrow_and_update());
            if assigned.number == self.seen {
                return Ok(None);
            }
            self.revoked = self.readers.lost(&assigned);
            if !self.revoked.is_empty() {
                return Ok(Some(ConsumerEvent::Revoked(self.revoked.iter().map(PartitionKey::name).collect())));
            }
            self.readers.begin(&assigned);
            self.seen = assigned.number;
            if let Some(denial) = &assigned.denial {
                return Err(ConsumerError::Join(denial.clone()));
            }
        }
        let gained = self.readers.finish_beginning().await;
        let gained: Vec<PartitionName> = gained.iter().map(PartitionKey::name).collect();
        Ok((!gained.is_empty()).then_some(ConsumerEvent::Assigned(gained)))
    }

    /// Gives up exactly the partitions that the application was told about, even if the assignment has changed since.
    /// A partition that the consumer may keep after all is then assigned to it as a new one.
    async fn give_up_revoked(&mut self) {
        if self.revoked.is_empty() {
            return;
        }
        if self.options.commit_interval.is_some() {
            self.end_commit().await;
            if self.giving_up.is_none() {
                self.giving_up = Some(self.readers.begin_commit(&self.revoked, RetryFor::Brief));
            }
            let committed = ended(&mut self.giving_up).await;
            self.giving_up = None;
            if let Err(error) = self.readers.finish_commit(committed) {
                // The consumer that takes over the partition processes some messages again. That is no reason to keep
                // it.
                tracing::warn!(%error, "a partition is given up without its last position");
            }
        }
        self.readers.give_up(&self.revoked);
        self.revoked.clear();
    }
}

impl Drop for Consumer {
    fn drop(&mut self) {
        self.heartbeats.abort();
    }
}

async fn ended(commit: &mut Option<Commit>) -> Vec<Committed> {
    match commit {
        Some(commit) => commit.ended().await,
        None => std::future::pending().await,
    }
}

async fn until(time: Option<Instant>) {
    match time {
        Some(time) => tokio::time::sleep_until(time).await,
        None => std::future::pending().await,
    }
}

#[cfg(test)]
mod tests;
