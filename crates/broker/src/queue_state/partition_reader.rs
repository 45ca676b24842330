//! A partition that a queue reads, for one leadership of this server.

use std::sync::Arc;
use std::time::Duration;

use liftbridge_auth::Owner;
use liftbridge_commitlog::{BatchError, Record};
use liftbridge_partition::{
    Isolation, Partition, ReadBatches, ReadClient, ReadContent, ReadFailure, ReadOutcome, SubscribeError, WaitingRead,
};
use liftbridge_queues::{ReadBuffer, StreamPartition};
use liftbridge_types::{LeaderEpoch, Offset};
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::streams::{LocalPartition, Purpose};

/// The pause before a read is repeated: when its obstacle passes by itself, and when it may not.
const SHORT_PAUSE: Duration = Duration::from_millis(20);
const LONG_PAUSE: Duration = Duration::from_secs(1);
/// How long the search for one message waits for the archive.
const ARCHIVE_TIMEOUT: Duration = Duration::from_secs(3);
/// The size of a read for messages that were delivered before. They seldom lie close together.
pub(super) const RETRY_READ_BYTES: usize = 64 * 1024;

#[derive(Debug)]
pub(crate) struct PartitionReader {
    pub(crate) stream_partition: StreamPartition,
    pub(crate) partition: Arc<LocalPartition>,
    pub(crate) replica: Arc<Partition>,
    pub(crate) epoch: LeaderEpoch,
    /// The id of the queue.
    queue: u64,
    /// The one turn of [`Self::watch_download`].
    watch_turn: Arc<Semaphore>,
}

/// Messages cannot be read now. That never makes them done.
#[derive(Clone, Debug)]
pub(crate) struct Unreadable {
    pub(crate) pause: Duration,
    /// `None` if no operator has to know.
    pub(crate) trouble: Option<String>,
}

impl Unreadable {
    pub(super) const TRANSIENT: Self = Self { pause: SHORT_PAUSE, trouble: None };
}

impl From<ReadFailure> for Unreadable {
    fn from(failure: ReadFailure) -> Self {
        let trouble = match failure {
            // Retention has just removed the offset. The next look at the log's start finds that out.
            ReadFailure::OutOfRange => return Self::TRANSIENT,
            ReadFailure::Closed(SubscribeError::Paused) => "the partition is paused".to_owned(),
            ReadFailure::Damaged(offsets) => {
                format!("offsets {} to {} are damaged: `queues seek --to {1}` passes them", offsets.start, offsets.end)
            }
            other => other.to_string(),
        };
        Self { pause: LONG_PAUSE, trouble: Some(trouble) }
    }
}

impl From<BatchError> for Unreadable {
    fn from(error: BatchError) -> Self {
        ReadFailure::from(error).into()
    }
}

impl PartitionReader {
    /// `None` unless this server leads the partition. The partition does not pause itself while this lives.
    pub(crate) fn of(queue: u64, stream_partition: StreamPartition, partition: &Arc<LocalPartition>) -> Option<Self> {
        let epoch = partition.leadership_here()?;
        let replica = Arc::clone(partition.leading_replica()?);
        replica.published_state().count_group_reader(true);
        Some(Self {
            stream_partition,
            partition: Arc::clone(partition),
            replica,
            epoch,
            queue,
            watch_turn: Arc::new(Semaphore::new(1)),
        })
    }

    pub(crate) fn is_still_leader(&self) -> bool {
        self.partition.is_led_here_under(self.epoch)
    }

    /// Whether no other server can be delivering the same messages: the lease holds, and no handover is under way.
    pub(crate) fn may_deliver(&self) -> bool {
        self.is_still_leader()
            && [Purpose::Answer, Purpose::PublishForwarded].iter().all(|it| self.partition.replica_for(*it).is_some())
    }

    pub(crate) fn log_start(&self) -> Offset {
        self.replica.status().log_start
    }

    /// The batches from `start` on, and their part of the memory for reads.
    pub(super) async fn read(
        &self,
        start: Offset,
        is_new: bool,
        bytes_max: usize,
        owner: Option<&Owner>,
        isolation: Isolation,
    ) -> Result<ReadBatches, Unreadable> {
        let client = if is_new { ReadClient::Queue(self.queue) } else { ReadClient::QueueRetries(self.queue) };
        let content = ReadContent::Visible(isolation);
        self.read_batches(WaitingRead { start, bytes_max, client, owner, content, archive_timeout: Duration::ZERO })
            .await
    }

    /// Returns at least one batch, and waits for the archive at most once.
    async fn read_batches(&self, mut request: WaitingRead<'_>) -> Result<ReadBatches, Unreadable> {
        loop {
            let outcome = self.replica.read_or_wait(request, ()).await;
            if matches!(outcome, Ok(ReadOutcome::Waited) | Err(ReadFailure::Archive(_))) {
                self.watch_download(request.start, request.client);
            }
            match outcome? {
                ReadOutcome::Ready(read, ()) if !read.batches.is_empty() => return Ok(read),
                ReadOutcome::Waited if !request.archive_timeout.is_zero() => request.archive_timeout = Duration::ZERO,
                ReadOutcome::Ready(..) | ReadOutcome::Waited => return Err(Unreadable::TRANSIENT),
            }
        }
    }

    /// Only a reader that waits for a download sees it fail, and notes the outage. Workers do not wait, because other
    /// partitions may have messages for them. So a task waits in their place.
    fn watch_download(&self, offset: Offset, client: ReadClient) {
        let Ok(turn) = Arc::clone(&self.watch_turn).try_acquire_owned() else { return };
        let replica = Arc::clone(&self.replica);
        tokio::spawn(async move {
            let _ = timeout(ARCHIVE_TIMEOUT, replica.wait_for_block(offset, client)).await;
            drop(turn);
        });
    }

    /// The message at an offset. `None` if the log has none there. `buffer` keeps the last read for the next offset.
    pub(crate) async fn record(
        &self,
        offset: Offset,
        buffer: &mut Option<ReadBuffer>,
    ) -> Result<Option<Record>, Unreadable> {
        if let Some(buffer) = buffer.as_mut().filter(|buffer| buffer.covers(offset)) {
            return Ok(buffer.record(offset)?);
        }

        let status = self.replica.status();
        if !(status.log_start..status.log_end).contains(&offset) {
            // Only a leader that is certain of its role may say that a message is gone. A later leader may have it.
            return if self.may_deliver() { Ok(None) } else { Err(Unreadable::TRANSIENT) };
        }

        let request = WaitingRead {
            start: offset,
            bytes_max: RETRY_READ_BYTES,
            client: ReadClient::QueueRetries(self.queue),
            owner: None,
            // The message was delivered before, so the queue may see it.
            content: ReadContent::Visible(Isolation::ReadUncommitted),
            archive_timeout: ARCHIVE_TIMEOUT,
        };
        let read = self.read_batches(request).await?;
        Ok(buffer.insert(ReadBuffer::new(offset, read.batches)).record(offset)?)
    }
}

impl Drop for PartitionReader {
    fn drop(&mut self) {
        self.replica.published_state().count_group_reader(false);
    }
}
