//! A worker of a queue at one leader. Each listener has one for each call or session.

use std::ops::Range;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use liftbridge_auth::{Authorized, Owner};
use liftbridge_boxed::boxed;
use liftbridge_metadata_raft::Queue;
use liftbridge_partition::{PartitionRoute, SubscriptionPermit};
use liftbridge_queues::{
    Assignment, Delivery, LeaveReason, NotHeld, QueueError, RangeResult, Settlement, StreamPartition, TakeLimits,
    Verdict, WorkerId, WorkerKind,
};
use liftbridge_types::{NAME_BYTES_MAX, Offset};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

use super::UseQueue;
use crate::broker::QueueCalls;
use crate::queue_state::{ActiveQueue, ByteLimit, QueueInner, QueueTask, TakeStep};

/// How long a request waits for the partitions to be loaded, and for a read, even if it waits for no new message.
const LOAD_TIMEOUT: Duration = Duration::from_secs(3);
/// For how long a worker that has messages reads further partitions.
const BATCHING_TIME: Duration = Duration::from_millis(10);
/// How long an answer waits for its write.
pub(super) const COMMIT_TIMEOUT: Duration = Duration::from_secs(5);

/// A worker. When it is dropped, its messages have failed their attempts, unless it has [left](Self::leave).
#[derive(Debug)]
pub struct QueueWorker {
    active: Arc<ActiveQueue>,
    id: WorkerId,
    owner: Option<Owner>,
    woken: Arc<Notify>,
    _permit: Option<SubscriptionPermit>,
}

impl QueueCalls<'_> {
    /// Adds a worker for the streams that the queue has. It counts as a subscription. Operators see its name.
    ///
    /// # Errors
    /// When the queue takes no workers, or the server has no room for another subscription.
    pub fn join(self, request: &Authorized<UseQueue>, name: &str, kind: WorkerKind) -> Result<QueueWorker, QueueError> {
        let UseQueue(queue) = request.request();
        self.join_as(queue, request.owner(), name, Assignment::StreamsAt(queue.version), kind)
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
        self.join_as(queue, request.owner(), name, Assignment::Partitions([].into()), WorkerKind::ShareSession)
    }

    pub(super) fn join_as(
        self,
        queue: &Arc<Queue>,
        owner: Option<&Owner>,
        name: &str,
        assignment: Assignment,
        kind: WorkerKind,
    ) -> Result<QueueWorker, QueueError> {
        self.check_running()?;
        check_accepts_workers(queue)?;
        let permit = self.node.replicas.host.admit_subscription(owner).map_err(QueueError::unavailable)?;
        let name = name[..name.floor_char_boundary(NAME_BYTES_MAX)].to_owned();
        let mut worker = QueueWorker::new(self.activate(queue), name, assignment, kind);
        worker.owner = owner.cloned();
        worker._permit = Some(permit);
        Ok(worker)
    }
}

pub(super) fn check_accepts_workers(queue: &Queue) -> Result<(), QueueError> {
    if queue.settings().reports {
        let text =
            format!("the queue has `reports`, so it takes no workers: read its streams and `{}.retry`", queue.name);
        return Err(QueueError::Invalid(text));
    }
    Ok(())
}

impl QueueWorker {
    pub(super) fn new(active: Arc<ActiveQueue>, name: String, assignment: Assignment, kind: WorkerKind) -> Self {
        let woken = Arc::default();
        let id = active.change(|inner| {
            let id = inner.dispatcher.join(name, assignment, kind);
            inner.wakers.insert(id, Arc::clone(&woken));
            id
        });
        Self { active, id, owner: None, woken, _permit: None }
    }

    pub(super) fn queue_id(&self) -> u64 {
        self.active.id
    }

    /// The newest version of the queue that this server uses.
    pub fn queue(&self) -> Arc<Queue> {
        self.active.change(|inner| Arc::clone(&inner.queue))
    }

    /// Makes this server use a newer version of the queue now. It would in a moment anyway.
    pub fn follow(&self, queue: &Arc<Queue>) {
        self.active.change(|inner| inner.follow(queue));
    }

    /// Lets it read the streams of a newer version of its queue.
    pub fn assign_streams(&self, request: &Authorized<UseQueue>) {
        self.active.change(|inner| {
            inner.dispatcher.set_assignment(self.id, Assignment::StreamsAt(request.request().0.version))
        });
    }

    /// Lets it read only these partitions.
    pub fn assign_partitions(&self, stream_partitions: impl IntoIterator<Item = StreamPartition>) {
        let assignment = Assignment::Partitions(stream_partitions.into_iter().collect());
        self.active.change(|inner| inner.dispatcher.set_assignment(self.id, assignment));
    }

    /// Ends it, unless it has ended.
    pub fn leave(&self, leave_reason: LeaveReason) {
        self.active.change(|inner| {
            inner.dispatcher.leave(self.id, leave_reason);
            inner.wakers.remove(&self.id);
            inner.used_at = Instant::now();
            inner.worked_at = Some(inner.used_at);
        });
    }

    /// The names of a partition that is served here.
    pub fn route(&self, stream_partition: StreamPartition) -> Option<Arc<PartitionRoute>> {
        self.active.change(|inner| inner.reader(stream_partition).map(|reader| Arc::clone(reader.partition.route())))
    }

    /// Whether it would get a message now.
    pub fn has_offer(&self) -> bool {
        self.active.change(|inner| inner.dispatcher.offer(self.id, &[]).is_some())
    }

    /// Takes messages, and waits up to `wait` for the first. With a count of 0 it only waits. It returns early without
    /// any when the queue has changed. Cancel safe: the messages are released.
    ///
    /// # Errors
    /// When the queue is deleted, or the server stops.
    #[boxed]
    pub async fn take(&self, want: TakeLimits, wait: Duration) -> Result<Vec<Delivery>, QueueError> {
        let began = Instant::now();
        let mut taking = TakeInProgress { worker: self, deliveries: Vec::new(), left: want };
        let is_reconciled = |inner: &QueueInner| {
            (inner.reconciled_version == inner.queue.version || inner.close_reason.is_some()).then_some(())
        };
        let version = self.active.change(|inner| inner.queue.version);
        let mut deadline = began + wait.max(LOAD_TIMEOUT);
        self.active.wait_until(began + LOAD_TIMEOUT, is_reconciled).await;
        let mut has_looked = false;
        while Instant::now() < deadline {
            let read_ended = pin!(self.active.read_ended.notified());
            let waits = taking.deliveries.is_empty() && began.elapsed() < wait;
            let if_nothing = if waits { IfNothing::Wait } else { IfNothing::Return };
            match self.active.change(|inner| taking.step(inner, version, if_nothing))? {
                None | Some(TakeStep::Full) => break,
                Some(TakeStep::Delivered(delivery)) => {
                    deadline = deadline.min(Instant::now() + BATCHING_TIME);
                    taking.add(delivery);
                }
                // A step can take a millisecond, and a run of delayed messages can need thousands.
                Some(TakeStep::Again) => tokio::task::yield_now().await,
                Some(TakeStep::Read(read)) => {
                    // A read from the log's tail ends at once, and needs no task.
                    let mut reading = Box::pin(read.run(Arc::clone(&self.active), self.owner.clone()));
                    if (&mut reading).now_or_never().is_none() {
                        tokio::spawn(reading);
                        let _ = timeout_at(deadline, read_ended).await;
                    }
                }
                Some(TakeStep::Reading) => {
                    let _ = timeout_at(deadline, read_ended).await;
                }
                Some(TakeStep::Nothing) if waits => {
                    let _ = timeout_at(began + wait, self.woken.notified()).await;
                }
                Some(TakeStep::Nothing) if has_looked || !taking.deliveries.is_empty() => break,
                Some(TakeStep::Nothing) => {
                    // A take that does not wait must still find a message that was committed just before it.
                    self.active.change(QueueInner::refresh_readable_ends);
                    has_looked = true;
                }
            }
        }
        Ok(std::mem::take(&mut taking.deliveries))
    }

    /// Why a partition that this server leads is not loaded.
    pub(super) fn load_trouble(&self) -> Option<String> {
        self.active.change(|inner| match inner.troubles.get(&QueueTask::Loading) {
            None if inner.reconciled_version == 0 => Some("the queue is being loaded".to_owned()),
            trouble => trouble.map(|trouble| trouble.text.clone()),
        })
    }

    /// See [`settle`].
    pub(super) fn settle(&self, settlements: &[Settlement]) -> impl Future<Output = Vec<Option<RangeResult>>> + use<> {
        settle(Arc::clone(&self.active), Some(self.id), settlements)
    }

    /// Releases messages that do not reach the client. Their attempts do not count.
    pub fn release(&self, deliveries: &[Delivery]) {
        for release in releases(deliveries) {
            self.active.change(|inner| inner.dispatcher.settle(&release));
        }
    }

    /// Applies the acks of a share consumer for one partition at once. The future tells whether they are stored.
    ///
    /// # Errors
    /// When the worker does not hold one of the messages. Then no ack counts.
    pub fn settle_held(
        &self,
        stream_partition: StreamPartition,
        verdicts: &[(Range<Offset>, Verdict)],
    ) -> Result<impl Future<Output = bool> + use<>, NotHeld> {
        let receipt = self.active.change(|inner| inner.dispatcher.settle_held(self.id, stream_partition, verdicts))?;
        let active = Arc::clone(&self.active);
        let deadline = Instant::now() + COMMIT_TIMEOUT;
        Ok(async move { active.is_saved_by(deadline, receipt).await })
    }
}

/// Applies verdicts at once. The future has their results when they are stored: `None` for a partition that is not
/// served here. `sender` is the connected worker that they come from.
pub(super) fn settle(
    active: Arc<ActiveQueue>,
    sender: Option<WorkerId>,
    settlements: &[Settlement],
) -> impl Future<Output = Vec<Option<RangeResult>>> + use<> {
    let apply = |inner: &mut QueueInner, settlement: &Settlement| {
        if !inner.serves(settlement.stream_partition) {
            return None;
        }
        if let Some(worker) = sender {
            inner.dispatcher.reclaim(worker, settlement);
        }
        Some(inner.dispatcher.settle(settlement))
    };
    let applied = active.change(|inner| Vec::from_iter(settlements.iter().map(|settlement| apply(inner, settlement))));
    let deadline = Instant::now() + COMMIT_TIMEOUT;
    async move {
        let mut results = Vec::with_capacity(applied.len());
        for applied in applied {
            let is_saved = active.is_saved_by(deadline, applied.as_ref().and_then(|applied| applied.receipt)).await;
            results.push(applied.map(|applied| RangeResult { expired: applied.expired, is_in_doubt: !is_saved }));
        }
        results
    }
}

/// Releases messages that have not reached their worker.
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

/// What a request does when no message is available.
#[derive(Clone, Copy, PartialEq, Eq)]
enum IfNothing {
    Wait,
    Return,
}

/// One request for messages. If it is cancelled, it releases those that it has gathered, so they lose no attempt.
struct TakeInProgress<'a> {
    worker: &'a QueueWorker,
    deliveries: Vec<Delivery>,
    left: TakeLimits,
}

impl TakeInProgress<'_> {
    /// `None` when the request is complete.
    fn step(
        &self,
        inner: &mut QueueInner,
        version: u64,
        if_nothing: IfNothing,
    ) -> Result<Option<TakeStep>, QueueError> {
        if let Some(reason) = &inner.close_reason {
            return Err(reason.clone());
        }

        // The queue has changed, so the listener has to check the client's rights again.
        if inner.queue.version != version {
            return Ok(None);
        }

        let id = self.worker.id;
        let step = if self.left.count > 0 && self.left.bytes > 0 {
            let byte_limit = if self.deliveries.is_empty() { ByteLimit::Soft } else { ByteLimit::Hard };
            inner.step(id, self.left, byte_limit)
        } else if self.deliveries.is_empty() && inner.dispatcher.offer(id, &[]).is_none() {
            // A request for 0 messages only waits until there is one.
            TakeStep::Nothing
        } else {
            return Ok(None);
        };
        match step {
            TakeStep::Nothing if if_nothing == IfNothing::Wait => inner.dispatcher.wait(id),
            _ => inner.dispatcher.stop_waiting(id),
        }
        if let TakeStep::Delivered(delivery) = &step
            && let Some(reader) = inner.reader(delivery.stream_partition)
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
        self.worker.active.change(|inner| inner.dispatcher.stop_waiting(self.worker.id));
        self.worker.release(&self.deliveries);
    }
}
