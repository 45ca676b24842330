//! A partition that this server leads, or follows in sync, for the reads of one request.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use liftbridge_auth::{Authorized, Owner};
use liftbridge_boxed::boxed;
use liftbridge_commitlog::{TimeGoal, TimedOffset};
use liftbridge_partition::{
    Isolation, Partition, PartitionStatus, PlannedRead, ProducersQuery, PublishError, ReadAhead, ReadBatches,
    ReadClient, ReadContent, ReadFailure, ReadOutcome, StartPosition, SubscribeError, WaitingRead,
};
use liftbridge_replication::ProducerSummary;
use liftbridge_types::{BrokerId, LeaderEpoch, Offset, PartitionId, ProducerId, StreamId, Timestamp};
use tokio::sync::futures::Notified;

use crate::broker::{Broker, ReadCalls};
use crate::peers::calls::AskCommitted;
use crate::streams::{Purpose, Target};

/// How long the read for a copy waits for a block before it looks whether the archive has an outage.
const COPY_ARCHIVE_TIMEOUT: Duration = Duration::from_secs(5);

/// The replicas that may answer a request.
#[derive(Clone, Copy, PartialEq, Eq)]
enum AnsweredBy {
    Leader,
    LeaderOrFollower,
}

/// Why this server cannot answer for a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NotLed {
    /// There is no such partition.
    NotFound,
    /// Another server leads it, or this one is not certain that it has all records.
    NotLeader,
}

/// A partition whose leader was this server when it was looked up. [`ReadCalls::led_or_followed`] also finds one that
/// it only follows.
#[derive(Clone, Debug)]
pub struct LedPartition {
    broker: Broker,
    target: Target,
    replica: Arc<Partition>,
    owner: Option<Owner>,
    is_follower: bool,
    /// The epoch of this leadership.
    pub epoch: LeaderEpoch,
    /// Which messages of transactions its reads get.
    pub isolation: Isolation,
}

impl ReadCalls<'_> {
    /// The partition, if this server leads it.
    ///
    /// # Errors
    /// See [`NotLed`].
    pub fn led(self, request: &Authorized<()>, stream: &str, partition: i32) -> Result<LedPartition, NotLed> {
        self.find_replica(request, stream, partition, AnsweredBy::Leader)
    }

    /// The same, or a replica that is in sync. That has only committed messages to give, and leaves all doubts to the
    /// leader: each of its failures says that it is not the leader.
    ///
    /// # Errors
    /// See [`NotLed`].
    pub fn led_or_followed(
        self,
        request: &Authorized<()>,
        stream: &str,
        partition: i32,
    ) -> Result<LedPartition, NotLed> {
        self.find_replica(request, stream, partition, AnsweredBy::LeaderOrFollower)
    }

    fn find_replica(
        self,
        request: &Authorized<()>,
        stream: &str,
        partition: i32,
        answered_by: AnsweredBy,
    ) -> Result<LedPartition, NotLed> {
        let target = self.broker.publishing().asked_target(stream, partition).map_err(|error| match error {
            // The stream is agreed on, and this server is about to open it.
            _ if self.broker.agreed_partition(stream, partition).is_some() => NotLed::NotLeader,
            PublishError::NoStream | PublishError::StreamNotFound { .. } | PublishError::PartitionNotFound { .. } => {
                NotLed::NotFound
            }
            _ => NotLed::NotLeader,
        })?;
        let (leader, epoch) = target.partition.leadership();
        let is_follower = leader.as_ref() != Some(self.broker.id());
        if is_follower && answered_by == AnsweredBy::Leader {
            return Err(NotLed::NotLeader);
        }

        let replica = Arc::clone(target.partition.replica_for(purpose(is_follower)).ok_or(NotLed::NotLeader)?);
        // It would seem to be empty, and consumers would reset their positions.
        // And a follower would still deliver what its leader has just removed.
        if !replica.published_state().has_known_ends() || is_follower && replica.has_removals() {
            return Err(NotLed::NotLeader);
        }
        Ok(LedPartition {
            broker: self.broker.clone(),
            target,
            replica,
            owner: request.owner().cloned(),
            is_follower,
            epoch,
            isolation: Isolation::default(),
        })
    }
}

fn purpose(is_follower: bool) -> Purpose {
    if is_follower { Purpose::AnswerForLeader } else { Purpose::Answer }
}

impl LedPartition {
    /// Its stream and its number.
    pub fn id(&self) -> (StreamId, PartitionId) {
        (self.target.stream.id, self.target.id)
    }

    /// The followers to which a reader at this offset can be sent.
    pub fn followers_for(&self, offset: Offset) -> Vec<BrokerId> {
        let status = self.status();
        let me = self.broker.id();
        if self.is_follower
            || self.replica.is_pausing()
            // A follower learns of a removal later, and would still deliver that message.
            || self.replica.has_removals()
            || !(status.log_start..=status.high_watermark).contains(&offset)
        {
            return Vec::new();
        }
        let stream = self.broker.agreed(self.target.stream.name.as_str());
        let in_sync = stream.iter().filter_map(|it| it.partition(self.target.id)).flat_map(|it| it.isr.iter());
        in_sync.filter(|id| *id != me).cloned().collect()
    }

    /// Whether this server still leads the partition under the same epoch, and no other server can. For a follower:
    /// whether it still follows under that epoch.
    pub fn is_still_led(&self) -> bool {
        let Target { stream, partition, .. } = &self.target;
        self.broker.node.member.lifecycle.is_running()
            && partition.leader_epoch() == self.epoch
            && partition.replica_for(purpose(self.is_follower)).is_some()
            && self.broker.node.replicas.streams.get_by_id(stream.id).is_some()
    }

    /// The ends of its log, now.
    pub fn status(&self) -> PartitionStatus {
        self.replica.status()
    }

    /// The first offset of this producer's open transaction.
    pub fn transaction_start(&self, producer: ProducerId) -> Option<Offset> {
        self.replica.transaction_of(producer).map(|open| open.first_offset)
    }

    /// Whether the high watermark has reached everything that an earlier leader may have shown to readers.
    pub fn has_caught_up(&self) -> bool {
        let seen = self.replica.published_state().seen();
        seen.high_watermark >= seen.led_from
    }

    /// Becomes ready at the next commit or change of role. Call it before looking at the partition.
    pub fn changed(&self) -> Notified<'_> {
        self.replica.published_state().changed()
    }

    /// The end of what readers get now.
    pub fn readable_end(&self) -> Offset {
        self.replica.readable_end(self.isolation)
    }

    /// Whether there is anything to read from `start` on.
    ///
    /// # Errors
    /// When the log does not have that offset. A client resets its position then, so only a leader that is certain of
    /// its log says so.
    pub async fn has_more(&self, start: Offset) -> Result<bool, ReadFailure> {
        let status = self.status();
        let is_in_log = (status.log_start..=status.log_end).contains(&start);
        let is_in_doubt = if self.is_follower {
            !is_in_log
        } else {
            start > status.log_end && Box::pin(self.may_be_led_elsewhere()).await
        };
        if is_in_doubt || !self.is_still_led() {
            return Err(SubscribeError::NotLeader.into());
        }
        if !is_in_log {
            return Err(ReadFailure::OutOfRange);
        }
        Ok(start < self.readable_end())
    }

    /// Asks the other replicas. A leadership can move while the lease lasts, and the metadata here may lag.
    async fn may_be_led_elsewhere(&self) -> bool {
        let member = &self.broker.node.member;
        let stream = self.broker.agreed(self.target.stream.name.as_str());
        let Some(agreed) = stream.as_ref().and_then(|stream| stream.partition(self.target.id)) else { return true };
        let answers = agreed.replicas.iter().filter(|id| **id != member.id).map(|id| async move {
            let led = member.ask(id, AskCommitted { partitions: vec![self.id()], positions: Vec::new() }).await;
            led.map_or(agreed.isr.contains(id), |led| !led.ranges.is_empty())
        });
        join_all(answers).await.contains(&true)
    }

    /// See [`Partition::read_batches`].
    ///
    /// # Errors
    /// When the log cannot be read here.
    pub async fn read(&self, start: Offset, bytes_max: usize, connection: u64) -> Result<ReadBatches, ReadFailure> {
        self.resume().await?;
        self.replica
            .read_batches(start, bytes_max, ReadClient::Connection(connection), self.owner.as_ref(), self.isolation)
            .await
            .map_err(|failure| if self.is_follower { SubscribeError::NotLeader.into() } else { failure })
    }

    /// See [`Partition::plan_read`].
    pub fn plan_read(&self, start: Offset, bytes_max: usize) -> Option<PlannedRead> {
        self.replica.plan_read(start, bytes_max, self.owner.as_ref(), self.isolation)
    }

    /// See [`ReadAhead::take`].
    pub async fn take_read(&self, ahead: &ReadAhead, start: Offset) -> Option<ReadBatches> {
        ahead.take(&self.replica, start, self.isolation).await
    }

    /// Reads for a link. See [`Partition::read_or_wait`].
    ///
    /// # Errors
    /// When the log cannot be read here.
    pub async fn read_for_copy<G>(
        &self,
        start: Offset,
        bytes_max: usize,
        client: ReadClient,
        guards: G,
    ) -> Result<ReadOutcome<G>, ReadFailure> {
        self.resume().await?;
        let request = WaitingRead {
            start,
            bytes_max,
            client,
            owner: self.owner.as_ref(),
            content: ReadContent::ForCopy,
            archive_timeout: COPY_ARCHIVE_TIMEOUT,
        };
        self.replica.read_or_wait(request, guards).await
    }

    /// The first committed message that was stored at this time or later, or else the end of those.
    ///
    /// # Errors
    /// When the log cannot be read here.
    #[boxed]
    pub async fn first_stored_at(&self, time: Timestamp) -> Result<Offset, ReadFailure> {
        self.resume().await?;
        Ok(self.replica.find(StartPosition::Timestamp(time)).await?)
    }

    /// The newest batches of one producer, committed or not.
    ///
    /// # Errors
    /// When this server is not certain of its log.
    #[boxed]
    pub async fn producer(&self, id: ProducerId) -> Result<Option<ProducerSummary>, ReadFailure> {
        self.resume().await?;
        let report = self.replica.producers(ProducersQuery::One(id)).await.filter(|it| it.is_authoritative);
        Ok(report.ok_or(SubscribeError::NotLeader)?.producers.pop())
    }

    /// See [`Partition::wait_for_block`].
    #[boxed]
    pub async fn wait_for_block(&self, offset: Offset, connection: u64) {
        self.replica.wait_for_block(offset, ReadClient::Connection(connection)).await;
    }

    /// See [`Partition::pass_blocks`].
    pub fn pass_blocks(&self, next: Offset, connection: u64) {
        self.replica.pass_blocks(next, ReadClient::Connection(connection));
    }

    /// See [`Partition::archive_outage`].
    pub fn archive_outage(&self) -> Option<String> {
        self.replica.archive_outage()
    }

    /// Counts messages that a client gets.
    pub fn count_delivered(&self, messages: u64, bytes: u64) {
        self.replica.traffic().went_out(messages, bytes);
    }

    /// See [`Partition::find_by_client_time`].
    ///
    /// # Errors
    /// When the log cannot be read here.
    #[boxed]
    pub async fn find_by_time(&self, goal: TimeGoal) -> Result<Option<TimedOffset>, ReadFailure> {
        self.resume().await?;
        let found = self.replica.find_by_client_time(goal).await?;
        // The limits of a JetStream stream hide messages that the files still have.
        let visible =
            |found: TimedOffset| TimedOffset { offset: found.offset.max(self.replica.status().log_start), ..found };
        Ok(found.map(visible).filter(|found| found.offset < self.readable_end()))
    }

    /// See [`Partition::end_of_epoch`].
    ///
    /// # Errors
    /// When the log cannot be read here.
    #[boxed]
    pub async fn end_of_epoch(&self, epoch: LeaderEpoch) -> Result<(Option<LeaderEpoch>, Offset), ReadFailure> {
        self.resume().await?;
        self.replica.end_of_epoch(epoch).await
    }

    /// Resumes a partition that has paused itself. One that an operator has paused stays paused.
    async fn resume(&self) -> Result<(), SubscribeError> {
        let Target { stream, id, .. } = &self.target;
        if !self.replica.is_pausing() {
            return Ok(());
        }
        if !self.broker.node.replicas.has_paused_itself(stream.name.as_str(), *id) {
            return Err(SubscribeError::Paused);
        }
        self.broker.streams().resume(stream, *id).await.map_err(|_| SubscribeError::NotLeader)
    }
}
