//! Counts the jobs that a change would lose.

use liftbridge_proto::v1;

use super::QueueSeek;
use crate::client::Client;
use crate::cluster::QueuesClient;
use crate::error::QueueError;

/// The unfinished jobs of one queue before a position in one stream.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct UnfinishedJobs {
    /// The queue. `None` if this client may not describe it.
    pub queue: Option<String>,
    /// The stream. In the queue's dead letter stream, the jobs are the letters that wait for a replay.
    pub stream: String,
    /// Whether the queue keeps the order of each key.
    pub is_ordered: bool,
    /// The offsets that the queue has not reached. Some may have no message, or a delayed one.
    pub unread: u64,
    /// The jobs that were delivered, and wait for an outcome, a retry or their dead letter.
    pub pending: u64,
    /// The jobs that wait for an earlier one with the same key.
    pub blocked: u64,
    /// The jobs that wait for the time that their publisher has set.
    pub delayed: u64,
    /// How many of all these a seek to the position would skip.
    pub skipped_by_seek: u64,
}

impl UnfinishedJobs {
    /// The jobs of all kinds.
    pub fn total(&self) -> u64 {
        [self.unread, self.pending, self.blocked, self.delayed].into_iter().fold(0, u64::saturating_add)
    }

    fn of(wire: v1::UnfinishedJobs) -> Self {
        let v1::UnfinishedJobs { queue, stream, is_ordered, unread, pending, blocked, delayed, skipped_by_seek } = wire;
        let queue = if queue.is_empty() { None } else { Some(queue) };
        Self { queue, stream, is_ordered, unread, pending, blocked, delayed, skipped_by_seek }
    }
}

impl Client {
    /// Counts the unfinished jobs before a position, which a seek or a truncation would lose. Without a `queue`, it
    /// counts for each queue that has jobs or dead letters in the stream which `before` names.
    ///
    /// # Errors
    /// When there is no such queue or position, or the server is older than release 0.1.4.
    pub async fn count_jobs(&self, queue: Option<&str>, before: QueueSeek) -> Result<Vec<UnfinishedJobs>, QueueError> {
        let call = |mut it: QueuesClient, request| async move { it.count_jobs(request).await };
        let request = v1::SeekQueueRequest { queue: queue.unwrap_or_default().to_owned(), ..before.0 };
        let (response, _) = self.router().call_any(request, call).await?;
        Ok(response.counts.into_iter().map(UnfinishedJobs::of).collect())
    }
}
