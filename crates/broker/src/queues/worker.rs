//! A member of a queue at one leader. Each listener has one for each call or session.

use std::ops::Range;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use liftbridge_auth::{Authorized, Owner};
use liftbridge_metadata_raft::Queue;
use liftbridge_partition::{PartitionRoute, SubscriptionPermit};
use liftbridge_queues::{
    Assignment, Delivery, LeaveReason, NotHeld, QueueError, RangeResult, Settlement, StreamPartition, TakeLimits,
    Verdict, WorkerId,
};
use liftbridge_types::{NAME_BYTES_MAX, Offset};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

use super::UseQueue;
use crate::broker::QueueCalls;
use crate::queue_state::{ActiveQueue, QueueInner, QueueTask, TakeStep};

/// How long a request waits for the partitions to be loaded, and for a read, even if it waits for no new message.
const LOAD_TIMEOUT: Duration = Duration::from_secs(3);
/// For how long a member that has messages reads further partitions.
const BATCHING_TIME: Duration = Duration::from_millis(10);
/// How long an answer waits for its write.
pub(super) const COMMIT_TIMEOUT: Duration = Duration::from_secs(5);

/// A member. When it is dropped, its messages have failed their tries, unless it has [left](Self::leave).
#[derive(Debug)]
pub struct QueueWorker {
    led: Arc<ActiveQueue>,
    id: WorkerId,
    owner: Option<Owner>,
    woken: Arc<Notify>,
    _permit: Option<SubscriptionPermit>,
}

impl QueueCalls<'_> {
    /// Adds a member for the streams that the queue has. It counts as a subscription. Operators see its name.
    ///
    /// # Errors
    /// When the queue takes no members, or the server has no room for another subscription.
    pub fn join(self, request: &Authorized<UseQueue>, name: &str) -> Result<QueueWorker, QueueError> {
        let UseQueue(queue) = request.request();
        self.join_as(queue, request.owner(), name, Assignment::StreamsAt(queue.version), true)
    }

    /// The same for a share consumer, whose listener checks the right to each partition that it
    /// [asks for](QueueWorker::assign_partitions).
    ///
    /// # Errors
    /// See [`Self::join`].
    pub fn join_for_partitions(
        self,
        request: &Authorized<()>,
        queue: &Arc<Queue>,
        name: &str,
    ) -> Result<QueueWorker, QueueError> {
        self.join_as(queue, request.owner(), name, Assignment::Partitions([].into()), true)
    }

    pub(super) fn join_as(
        self,
        queue: &Arc<Queue>,
        owner: Option<&Owner>,
        name: &str,
        assignment: Assignment,
        takes_suspects: bool,
    ) -> Result<QueueWorker, QueueError> {
        self.check_running()?;
        check_accepts_workers(queue)?;
        let permit = self.node.replicas.host.admit_subscription(owner).map_err(QueueError::unavailable)?;
        let name = name[..name.floor_char_boundary(NAME_BYTES_MAX)].to_owned();
        let mut worker = QueueWorker::new(self.activate(queue), name, assignment, takes_suspects);
        (worker.owner, worker._permit) = (owner.cloned(), Some(permit));
        Ok(worker)
    }
}

pub(super) fn check_accepts_workers(queue: &Queue) -> Result<(), QueueError> {
    let text =
        || format!("the queue has `reports`, so it takes no members: read its streams and `{}.retry`", queue.name);
    if queue.settings().reports { Err(QueueError::Invalid(text())) } else { Ok(()) }
}

impl QueueWorker {
    pub(super) fn new(led: Arc<ActiveQueue>, name: String, assignment: Assignment, takes_suspects: bool) -> Self {
        let woken = Arc::default();
        let id = led.change(|led| {
            let id = led.dispatcher.join(name, assignment, takes_suspects);
            led.wakers.insert(id, Arc::clone(&woken));
            id
        });
        Self { led, id, owner: None, woken, _permit: None }
    }

    /// The newest version of the queue that this server uses.
    pub fn queue(&self) -> Arc<Queue> {
        self.led.change(|led| Arc::clone(&led.queue))
    }

    /// Makes this server use a newer version of the queue now. It would in a moment anyway.
    pub fn follow(&self, queue: &Arc<Queue>) {
        self.led.change(|led| led.follow(queue));
    }

    /// Lets it read the streams of a newer version of its queue.
    pub fn assign_streams(&self, request: &Authorized<UseQueue>) {
        self.led
            .change(|led| led.dispatcher.set_assignment(self.id, Assignment::StreamsAt(request.request().0.version)));
    }

    /// Lets it read only these partitions.
    pub fn assign_partitions(&self, stream_partitions: impl IntoIterator<Item = StreamPartition>) {
        let assignment = Assignment::Partitions(stream_partitions.into_iter().collect());
        self.led.change(|led| led.dispatcher.set_assignment(self.id, assignment));
    }

    /// Ends it, unless it has ended.
    pub fn leave(&self, parting: LeaveReason) {
        self.led.change(|led| {
            led.dispatcher.leave(self.id, parting);
            led.wakers.remove(&self.id);
            led.used_at = Instant::now();
        });
    }

    /// The names of a partition that is served here.
    pub fn route(&self, stream_partition: StreamPartition) -> Option<Arc<PartitionRoute>> {
        self.led.change(|led| led.reader(stream_partition).map(|reader| Arc::clone(reader.partition.route())))
    }

    /// Whether it would get a message now.
    pub fn has_offer(&self) -> bool {
        self.led.change(|led| led.dispatcher.offer(self.id, &[]).is_some())
    }

    /// Takes messages, and waits up to `wait` for the first. With a count of 0 it only waits. It returns early without
    /// any when the queue has changed. Cancel safe: the messages are released.
    ///
    /// # Errors
    /// When the queue is deleted, or the server stops.
    pub async fn take(&self, want: TakeLimits, wait: Duration) -> Result<Vec<Delivery>, QueueError> {
        let (began, mut taking) = (Instant::now(), TakeInProgress { worker: self, deliveries: Vec::new(), left: want });
        let is_surveyed = |led: &QueueInner| {
            (led.reconciled_version == led.queue.version || led.close_reason.is_some()).then_some(())
        };
        let (version, mut end) = (self.led.change(|led| led.queue.version), began + wait.max(LOAD_TIMEOUT));
        self.led.wait_until(began + LOAD_TIMEOUT, is_surveyed).await;
        let mut has_looked = false;
        while Instant::now() < end {
            let read_ended = pin!(self.led.read_ended.notified());
            let waits = taking.deliveries.is_empty() && began.elapsed() < wait;
            match self.led.change(|led| taking.step(led, version, waits))? {
                None | Some(TakeStep::Full) => break,
                Some(TakeStep::Delivered(delivery)) => {
                    end = end.min(Instant::now() + BATCHING_TIME);
                    taking.add(delivery);
                }
                Some(TakeStep::Again) => tokio::task::consume_budget().await,
                Some(TakeStep::Read(read)) => {
                    // A read from the log's tail ends at once, and needs no task.
                    let mut reading = Box::pin(read.run(Arc::clone(&self.led), self.owner.clone()));
                    if (&mut reading).now_or_never().is_none() {
                        tokio::spawn(reading);
                        let _ = timeout_at(end, read_ended).await;
                    }
                }
                Some(TakeStep::Reading) => drop(timeout_at(end, read_ended).await),
                Some(TakeStep::Nothing) if waits => drop(timeout_at(began + wait, self.woken.notified()).await),
                Some(TakeStep::Nothing) if has_looked || !taking.deliveries.is_empty() => break,
                Some(TakeStep::Nothing) => {
                    self.led.change(QueueInner::refresh_readable_ends);
                    has_looked = true;
                }
            }
        }
        Ok(std::mem::take(&mut taking.deliveries))
    }

    /// Why a partition that this server leads is not loaded.
    pub(super) fn load_trouble(&self) -> Option<String> {
        self.led.change(|led| match led.troubles.get(&QueueTask::Loading) {
            None if led.reconciled_version == 0 => Some("the queue is being loaded".to_owned()),
            trouble => trouble.map(|trouble| trouble.text.clone()),
        })
    }

    /// Applies the verdicts at once. The future has their outcomes when they are stored.
    pub fn settle(&self, settlements: &[Settlement]) -> impl Future<Output = Vec<RangeResult>> + use<> {
        settle(Arc::clone(&self.led), settlements)
    }

    /// Applies the acks of a share consumer for one partition at once. The future tells whether they are stored.
    ///
    /// # Errors
    /// When the member does not hold one of the messages. Then no ack counts.
    pub fn settle_held(
        &self,
        stream_partition: StreamPartition,
        verdicts: &[(Range<Offset>, Verdict)],
    ) -> Result<impl Future<Output = bool> + use<>, NotHeld> {
        let receipt = self.led.change(|led| led.dispatcher.settle_held(self.id, stream_partition, verdicts))?;
        let (led, end) = (Arc::clone(&self.led), Instant::now() + COMMIT_TIMEOUT);
        Ok(async move { led.is_saved_by(end, receipt).await })
    }
}

pub(super) fn settle(
    led: Arc<ActiveQueue>,
    settlements: &[Settlement],
) -> impl Future<Output = Vec<RangeResult>> + use<> {
    let settled = led.change(|led| Vec::from_iter(settlements.iter().map(|it| led.dispatcher.settle(it))));
    let end = Instant::now() + COMMIT_TIMEOUT;
    async move {
        let mut outcomes = Vec::with_capacity(settled.len());
        for settled in settled {
            outcomes.push(RangeResult {
                expired: settled.expired,
                is_in_doubt: !led.is_saved_by(end, settled.receipt).await,
            });
        }
        outcomes
    }
}

/// Gives back messages that have not reached their member.
pub(super) fn releases(deliveries: &[Delivery]) -> impl Iterator<Item = Settlement> {
    deliveries.iter().flat_map(|Delivery { stream_partition, offsets, serial, .. }| {
        offsets.iter().map(|it| Settlement {
            stream_partition: *stream_partition,
            offsets: it.clone(),
            serial: *serial,
            verdict: Verdict::Release,
        })
    })
}

impl Drop for QueueWorker {
    fn drop(&mut self) {
        self.leave(LeaveReason::Disconnected);
    }
}

/// One request for messages.
struct TakeInProgress<'a> {
    worker: &'a QueueWorker,
    deliveries: Vec<Delivery>,
    left: TakeLimits,
}

impl TakeInProgress<'_> {
    /// `None` when the request is complete.
    fn step(&self, led: &mut QueueInner, version: u64, waits: bool) -> Result<Option<TakeStep>, QueueError> {
        led.close_reason.clone().map_or(Ok(()), Err)?;
        let (id, is_full) = (self.worker.id, self.left.count == 0 || self.left.bytes == 0);
        let step = match is_full {
            _ if led.queue.version != version => return Ok(None),
            true if !self.deliveries.is_empty() || led.dispatcher.offer(id, &[]).is_some() => return Ok(None),
            true => TakeStep::Nothing,
            false => led.step(id, self.left, self.deliveries.is_empty()),
        };
        match step {
            TakeStep::Nothing if waits => led.dispatcher.wait(id),
            _ => led.dispatcher.stop_waiting(id),
        }
        if let TakeStep::Delivered(delivery) = &step
            && let Some(reader) = led.reader(delivery.stream_partition)
        {
            reader.replica.traffic().went_out(delivery.count(), delivery.batch.bytes().len() as u64);
        }
        Ok(Some(step))
    }

    fn add(&mut self, delivery: Delivery) {
        self.left.count = self.left.count.saturating_sub(delivery.count());
        self.left.bytes = self.left.bytes.saturating_sub(delivery.uncompressed_bytes());
        self.deliveries.push(delivery);
    }
}

impl Drop for TakeInProgress<'_> {
    fn drop(&mut self) {
        self.worker.led.change(|led| {
            led.dispatcher.stop_waiting(self.worker.id);
            releases(&self.deliveries).for_each(|release| drop(led.dispatcher.settle(&release)));
        });
    }
}
