//! Single reads of a partition, whichever server leads it. They serve clients that cannot choose their server, such as
//! browsers behind a load balancer.
//!
//! Only the leader answers, so a client finds every message that was acknowledged to it under `ALL`. No call stays open
//! with data in it, so a slow client holds up nothing on the link between servers.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_auth::{Authorized, Owner};
use liftbridge_boxed::boxed;
use liftbridge_partition::{
    GoOn, Partition, PublishError, ReadClient, StopPosition, Subscription, SubscriptionEnd, record_bytes,
};
use liftbridge_types::{KeyHash, LeaderEpoch};

use crate::broker::ReadCalls;
use crate::peers::calls::ForLeader;
use crate::requests::Subscribe;
use crate::requests::{Fetch, FetchError, FetchGoal, Fetched, StreamOutline};

/// A read ends once it has this many bytes, or this many records.
const BYTES_TARGET: usize = 256 * 1024;
const RECORDS_TARGET: usize = 8192;
/// The longest wait of one fetch.
const WAIT_MAX: Duration = Duration::from_secs(60);
/// How long the leader may take to answer, in addition to the wait.
const TIMEOUT: Duration = Duration::from_secs(7);
/// How often a reader that stays during an outage checks whether it still can.
const OUTAGE_CHECK_INTERVAL: Duration = Duration::from_secs(1);

impl ReadCalls<'_> {
    /// The key hash that a stream has now, for a publisher that keeps its outline.
    pub fn key_hash_of(self, stream: &StreamOutline) -> KeyHash {
        self.broker.agreed(stream.name.as_str()).map_or(stream.key_hash, |it| KeyHash::of(&it.overrides.topic_configs))
    }

    /// The outline of a stream.
    ///
    /// # Errors
    /// When there is no such stream, or this server cannot know that yet.
    #[boxed]
    pub async fn outline(self, _request: &Authorized<()>, name: &str) -> Result<StreamOutline, FetchError> {
        let stream = match self.broker.publishing().awaited_target(name, 0).await {
            Ok(target) => target.stream,
            Err(PublishError::NoStream | PublishError::StreamNotFound { .. }) => return Err(FetchError::NotFound),
            Err(refusal) => return Err(FetchError::unavailable(&refusal)),
        };
        let agreed = self.broker.agreed(name).filter(|agreed| agreed.id == stream.id).ok_or(FetchError::NotFound)?;
        let window =
            agreed.overrides.duplicate_window.unwrap_or(self.node.replicas.defaults.applied().streams.duplicate_window);
        Ok(StreamOutline {
            name: stream.name.clone(),
            id: stream.id,
            created_at: agreed.created_at,
            subject: agreed.subject.clone(),
            partition_count: u32::try_from(stream.partitions.len()).unwrap_or(u32::MAX),
            key_hash: KeyHash::of(&agreed.overrides.topic_configs),
            readonly_partitions: (0..)
                .zip(&stream.partitions)
                .filter(|(_, it)| it.is_readonly())
                .map(|(number, _)| number)
                .collect(),
            expects_offsets: stream.policy.expects_offsets(),
            compares_ids: !window.is_zero() && self.broker.check_producers_level().is_ok(),
        })
    }

    /// Whether the stream of this outline still exists, as far as this server knows.
    pub fn has_stream(self, outline: &StreamOutline) -> bool {
        self.broker.agreed(outline.name.as_str()).is_some_and(|stream| stream.id == outline.id)
    }

    /// Whether the stream of this outline has got more partitions since.
    pub fn has_grown(self, outline: &StreamOutline) -> bool {
        let stream = self.node.replicas.streams.get_by_id(outline.id);
        stream.is_some_and(|stream| stream.partitions.len() > outline.partition_count as usize)
    }

    /// Returns when a reader of these partitions has to go to another server for new messages, because this one has
    /// lost its cluster. A reader can stay if this server certainly leads them all, as it does with their only replica.
    #[boxed]
    pub async fn until_reader_must_leave(self, outline: &StreamOutline, partitions: Range<u32>) {
        let is_led_here = |number: u32| {
            let agreed = self.broker.agreed_partition(outline.name.as_str(), number.cast_signed());
            agreed
                .is_some_and(|(_, it)| it.leader.as_ref() == Some(self.broker.id()) && self.broker.names_as_leader(&it))
        };
        loop {
            self.broker.until_cluster_is_lost().await;
            if !partitions.clone().all(is_led_here) {
                return;
            }
            tokio::time::sleep(OUTAGE_CHECK_INTERVAL).await;
        }
    }

    /// Reads a partition once, here or at its leader. It counts as a subscription there while it runs.
    ///
    /// # Errors
    /// See [`FetchError`].
    #[boxed]
    pub async fn fetch(self, request: Authorized<Fetch>) -> Result<Fetched, FetchError> {
        let (owner, fetch) = request.into_parts();
        let member = &self.node.member;
        if !member.lifecycle.is_running() {
            return Err(FetchError::unavailable(&SubscriptionEnd::ShuttingDown));
        }
        let stream = self.node.replicas.streams.get_with_id(&fetch.stream, fetch.stream_id);
        let leader = stream.and_then(|stream| Some(stream.partition(fetch.partition)?.leader()));
        let leader = leader.ok_or(FetchError::NotFound)?.ok_or_else(|| FetchError::unavailable(&"it has no leader"))?;
        if leader == member.id {
            return self.fetch_here(owner.as_ref(), fetch).await;
        }
        let wait = if let FetchGoal::Wait(wait) = fetch.goal { wait.min(WAIT_MAX) } else { Duration::ZERO };
        let answered = member.peers.ask(&leader, ForLeader { fetch, owner, timeout: wait + TIMEOUT }).await;
        answered.unwrap_or_else(|error| Err(FetchError::unavailable(&error)))
    }

    /// Reads a partition that is led here. It never answers `NotFound`: this server may not have heard of the stream
    /// yet, and the caller learns of a deletion from its own metadata.
    pub(crate) async fn fetch_here(self, owner: Option<&Owner>, fetch: Fetch) -> Result<Fetched, FetchError> {
        let Fetch { stream, stream_id, partition, start, isolation, goal } = fetch;
        let subscribe = Subscribe {
            stream: stream.as_str().to_owned(),
            partition: partition.to_wire(),
            start,
            // This means no stop. `OnCancel` stops at the last message of a read-only partition, and fails at its end.
            stop: StopPosition::Offset(-1),
            isolation,
            reverse: false,
            resume: !matches!(goal, FetchGoal::Wait(_)),
            read_isr_replica: false,
            group: None,
        };
        let epoch_now =
            || Some(self.node.replicas.streams.get_with_id(&stream, stream_id)?.partition(partition)?.leader_epoch());
        let unknown = || FetchError::unavailable(&"its leader does not have this stream");
        let leader_epoch = epoch_now().ok_or_else(unknown)?;
        let subscribed = self.subscribe_for(owner, subscribe).await;
        let mut subscription = subscribed.map_err(|error| FetchError::unavailable(&error))?;
        // The stream may have been deleted and created again meanwhile.
        epoch_now().ok_or_else(unknown)?;
        let reader = subscription.reader();
        let seen = reader.partition().published_state().seen();
        // Its readers take what they do not find for absent.
        if stream.as_str() == liftbridge_types::internal_streams::SCHEMAS.name {
            if seen.high_watermark < seen.led_from {
                return Err(FetchError::unavailable(&"its new leader does not know yet what is committed"));
            }
            if reader.partition().is_lapsed() {
                return Err(FetchError::unavailable(&"its leader hears from no controller, and may be replaced"));
            }
        }
        reader.serve_one_request(ReadClient::Unnamed);
        let start = reader.next_offset().unwrap_or_default();
        // A page may have no room for all records of a fetch. So only the next fetch shows that a block is passed.
        reader.partition().pass_blocks(start, ReadClient::Unnamed);
        let mut fetched = Fetched { start, next: start, ..Fetched::default() };
        let done = match goal {
            FetchGoal::Position | FetchGoal::EndOfEpoch(_) => Ok(()),
            FetchGoal::Records => read(reader, &mut fetched, RECORDS_TARGET).await,
            FetchGoal::Few(count) => read_few(reader, &mut fetched, (count as usize).clamp(1, RECORDS_TARGET)).await,
            FetchGoal::Wait(wait) => {
                tokio::time::timeout(wait.min(WAIT_MAX), reader.committed()).await.unwrap_or(Ok(()))
            }
        };
        fetched.high_watermark = reader.readable_end();
        done.map_err(|end| FetchError::unavailable(&end))?;
        if let FetchGoal::EndOfEpoch(epoch) = goal {
            fetched.high_watermark = fetched.high_watermark.max(seen.led_from);
            fetched.next = seen.log_end;
            if epoch < leader_epoch {
                self.find_end_of_epoch(reader.partition(), epoch, &mut fetched).await?;
            }
        }
        fetched.leader_epoch = epoch_now().filter(|now| *now == leader_epoch);
        Ok(fetched)
    }

    async fn find_end_of_epoch(
        self,
        replica: &Arc<Partition>,
        epoch: LeaderEpoch,
        fetched: &mut Fetched,
    ) -> Result<(), FetchError> {
        match self.end_of_epoch(replica, epoch, fetched.start).await? {
            Some(end) => fetched.next = end,
            None => fetched.is_damaged = true,
        }
        Ok(())
    }
}

async fn read_few(reader: &mut Subscription, fetched: &mut Fetched, count_max: usize) -> Result<(), SubscriptionEnd> {
    read(reader, fetched, count_max).await?;
    fetched.next = fetched.records.get(count_max).map_or(fetched.next, |record| record.offset);
    fetched.records.truncate(count_max);
    Ok(())
}

/// Adds committed records to `fetched`. Removed or damaged offsets are only ever at its start.
async fn read(reader: &mut Subscription, fetched: &mut Fetched, count_target: usize) -> Result<(), SubscriptionEnd> {
    let mut bytes = 0;
    while bytes < BYTES_TARGET && fetched.records.len() < count_target {
        let delivery = match reader.next_committed().await {
            Ok(delivery) => delivery,
            Err(SubscriptionEnd::ReadonlyEnd) => Vec::new(),
            // The next fetch meets the same.
            Err(_) if !fetched.records.is_empty() => break,
            Err(SubscriptionEnd::DataLoss { start, go_on: GoOn::Upward(next), .. }) => {
                (fetched.next, fetched.is_damaged) = if start > fetched.start { (start, false) } else { (next, true) };
                break;
            }
            Err(end) => return Err(end),
        };
        let passed = reader.next_offset().unwrap_or_default().max(fetched.next);
        let removed_to = reader.log_start().min(delivery.first().map_or(passed, |first| first.offset));
        if removed_to > fetched.next {
            if !fetched.records.is_empty() {
                break;
            }
            fetched.start = removed_to;
        }
        fetched.next = delivery.last().map_or(passed, |last| last.offset.next());
        if delivery.is_empty() {
            break;
        }
        bytes += delivery.iter().map(record_bytes).sum::<usize>();
        fetched.records.extend(delivery);
    }
    Ok(())
}
