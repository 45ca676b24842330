//! Takes messages at any server, for workers without a connection. Only the lock frees their messages.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::select_ok;
use liftbridge_auth::Authorized;
use liftbridge_boxed::boxed;
use liftbridge_commitlog::Record;
use liftbridge_partition::PartitionRoute;
use liftbridge_queues::{Assignment, Delivery, LeaveReason, QueueError, Take, TakeLimits, Ticket, WorkerKind};
use liftbridge_types::BrokerId;
use tokio::time::Instant;

use super::UseQueue;
use super::worker::{check_accepts_workers, releases};
use crate::broker::{Broker, QueueCalls};

/// The most messages of one take, and its longest wait.
pub const TAKE_MESSAGES_MAX: u32 = 1000;
/// See [`TAKE_MESSAGES_MAX`].
pub const TAKE_WAIT_MAX: Duration = Duration::from_mins(1);
/// A take ends once it has about this many bytes. Existing clients read answers of up to 4 MiB.
const TAKE_BYTES_MAX: usize = 512 * 1024;
/// A wait is split into rounds of this length, because the leaders may change.
const ROUND: Duration = Duration::from_secs(1);
/// The pause after a round in which no leader has answered.
const FAILURE_PAUSE: Duration = Duration::from_millis(100);

/// A message for a worker without a connection.
#[derive(Clone, Debug)]
pub struct TakenMessage {
    /// What settles it.
    pub ticket: Ticket,
    /// The number of this attempt, from 1.
    pub tries: u16,
    /// Its partition.
    pub route: Arc<PartitionRoute>,
    /// The message.
    pub record: Record,
}

/// The messages of a take so far. They are released if the client leaves before its answer.
struct UnsentDeliveries {
    broker: Broker,
    queue: u64,
    deliveries: Vec<Delivery>,
}

impl Drop for UnsentDeliveries {
    fn drop(&mut self) {
        self.broker.queues().settle_in_background(self.queue, releases(&self.deliveries).collect());
    }
}

impl QueueCalls<'_> {
    /// Takes up to `limit` messages from all leaders together, and waits up to `wait` for the first. Returns early
    /// without any if the queue has changed: the caller has to check its client's rights again.
    ///
    /// # Errors
    /// When no leader can deliver messages.
    #[boxed]
    pub async fn take(
        self,
        request: &Authorized<UseQueue>,
        limit: u32,
        wait: Duration,
    ) -> Result<Vec<TakenMessage>, QueueError> {
        let UseQueue(queue) = request.request();
        let deadline = Instant::now() + wait.min(TAKE_WAIT_MAX);
        check_accepts_workers(queue)?;
        let owner = request.owner().cloned();
        let limit = limit.clamp(1, TAKE_MESSAGES_MAX).into();
        let bytes_max = TAKE_BYTES_MAX;
        let wait = Duration::ZERO;
        let take = Take { queue: queue.id, version: queue.version, owner, limit, bytes_max, wait, holds_others: false };
        let mut gathered = UnsentDeliveries { broker: self.broker.clone(), queue: queue.id, deliveries: Vec::new() };
        loop {
            let all = self.leaders_of(queue);
            let round = ROUND.min(deadline.saturating_duration_since(Instant::now()));
            let mut leaders = Vec::from_iter(all.keys().flatten().cloned());
            let has_partitions = !all.is_empty();
            let turn = self.node.queues.take_count.fetch_add(1, Ordering::Relaxed).checked_rem(leaders.len());
            leaders.rotate_left(turn.unwrap_or(0));
            // A single leader can wait with the take itself. Several would deliver more than the limit.
            let first_wait = if leaders.len() == 1 { round } else { Duration::ZERO };
            let asked =
                self.ask_in_turn(&leaders, Take { wait: first_wait, ..take.clone() }, &mut gathered.deliveries).await;
            if !gathered.deliveries.is_empty() {
                let messages = self.messages_of(queue.id, &gathered.deliveries)?;
                // From here on the caller has the messages, so the guard must not release them.
                gathered.deliveries.clear();
                return Ok(messages);
            }
            self.check_running()?;
            if self.with_id(queue.id).is_none_or(|present| present.version != queue.version) {
                return Ok(Vec::new());
            }
            if Instant::now() >= deadline {
                return match asked {
                    Err(error) if has_partitions => Err(error),
                    _ => Ok(Vec::new()),
                };
            }
            match asked {
                Err(_) => tokio::time::sleep(FAILURE_PAUSE.min(round)).await,
                Ok(()) if leaders.len() == 1 => {}
                Ok(()) => {
                    // A limit of 0 locks nothing, so the calls that lose this race can be dropped.
                    let wait = |leader| Box::pin(self.take_at(leader, Take { limit: 0, wait: round, ..take.clone() }));
                    if select_ok(leaders.iter().map(wait)).await.is_err() {
                        tokio::time::sleep(FAILURE_PAUSE.min(round)).await;
                    }
                }
            }
        }
    }

    /// Fails if no leader has answered.
    async fn ask_in_turn(
        self,
        leaders: &[BrokerId],
        mut take: Take,
        deliveries: &mut Vec<Delivery>,
    ) -> Result<(), QueueError> {
        let mut result = Err(QueueError::unavailable("no partition of the queue has a leader"));
        for leader in leaders {
            let answer = self.take_at(leader, take.clone()).await;
            result = result.or(answer.as_ref().map(drop).map_err(Clone::clone));
            for delivery in answer.unwrap_or_default() {
                take.limit = if delivery.is_suspect { 0 } else { take.limit.saturating_sub(delivery.count()) };
                take.bytes_max = take.bytes_max.saturating_sub(delivery.uncompressed_bytes());
                take.holds_others = true;
                deliveries.push(delivery);
            }
            if take.limit == 0 || take.bytes_max == 0 {
                break;
            }
        }
        result
    }

    pub(super) async fn take_at(self, leader: &BrokerId, take: Take) -> Result<Vec<Delivery>, QueueError> {
        self.node.member.ask(leader, take).await.map_err(QueueError::unavailable)?
    }

    pub(crate) async fn take_here(self, take: Take) -> Result<Vec<Delivery>, QueueError> {
        let queue = self.wait_for_version(take.queue, take.version).await?;
        let owner = take.owner.as_ref();
        let name = owner.map_or_else(String::new, |owner| format!("{} (waits in a call)", owner.as_str()));
        let kind = if take.holds_others { WorkerKind::RestOfBatch } else { WorkerKind::Batch };
        let worker = self.join_as(&queue, owner, &name, Assignment::StreamsAt(take.version), kind)?;
        let want = TakeLimits { count: take.limit, bytes: take.bytes_max, takes_whole_batches: false };
        let deliveries = worker.take(want, take.wait.min(TAKE_WAIT_MAX)).await?;
        let trouble = if deliveries.is_empty() { worker.load_trouble() } else { None };
        worker.leave(LeaveReason::KeepsLocks);
        trouble.map_or(Ok(deliveries), |trouble| Err(QueueError::Unavailable(trouble)))
    }

    fn messages_of(self, queue: u64, deliveries: &[Delivery]) -> Result<Vec<TakenMessage>, QueueError> {
        let mut messages = Vec::new();
        for &Delivery { stream_partition, ref batch, tries, serial, .. } in deliveries {
            let stream = self.node.replicas.streams.get_by_id(stream_partition.stream);
            let partition = stream.as_ref().and_then(|stream| stream.partition(stream_partition.partition));
            let route = partition.ok_or_else(|| QueueError::unavailable("a stream of the queue has changed"))?.route();
            for record in batch.records() {
                let record = record.map_err(QueueError::unavailable)?;
                let ticket = Ticket { queue, stream_partition, offset: record.offset, serial };
                messages.push(TakenMessage { ticket, tries, route: Arc::clone(route), record });
            }
        }
        Ok(messages)
    }
}
