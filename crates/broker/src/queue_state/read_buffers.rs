//! The way of messages from a log to a worker. The dispatcher offers offsets, a read puts their batches into a buffer,
//! and workers take from the buffer. A read belongs to no worker, so a worker that stops holds up no other one.

use std::sync::Arc;
use std::time::Duration;

use liftbridge_auth::Owner;
use liftbridge_commitlog::{Batch, BatchError};
use liftbridge_partition::{Isolation, ReadBatches};
use liftbridge_queues::{
    DeliveredOffsets, Delivery, Offer, OfferKind, ReadBuffer, StreamPartition, TakeLimits, WorkerId,
};
use liftbridge_types::Offset;
use tokio::time::Instant;

use super::active_queue::{ActiveQueue, QueueInner};
use super::partition_reader::{PartitionReader, RETRY_READ_BYTES, Unreadable};
use super::topic_filter::wanted_slice;

/// The most buffers of a queue. Workers empty a buffer before they go on to another partition.
const BUFFERS_MAX: usize = 8;
/// How long a buffer is kept. With slow workers, the next partition has its turn then.
const BUFFER_TTL: Duration = Duration::from_secs(1);
/// The same if its messages may expire, or the memory for reads had no room for it.
const SHORT_BUFFER_TTL: Duration = Duration::from_millis(50);
/// A read has this much for each wanted message, up to the limit.
const MESSAGE_READ_BYTES: usize = 4096;
const READ_BYTES_MAX: usize = 1024 * 1024;
/// Available messages can lie scattered over a batch. Passing this many records for each costs less than halving it.
const AVAILABLE_SPREAD: u64 = 16;
/// Batches that the dispatcher only looks at are not cut, and their reads are of a middle size.
const LOOK_LIMITS: TakeLimits = TakeLimits { count: 64, bytes: usize::MAX, takes_whole_batches: true };

#[derive(Debug)]
pub(super) struct BufferSlot {
    pub(super) stream_partition: StreamPartition,
    start: Offset,
    is_new: bool,
    /// `None` while it is being read.
    content: Option<BufferContent>,
}

#[derive(Debug)]
struct BufferContent {
    buffer: Result<ReadBuffer, Unreadable>,
    until: Instant,
    _memory: ReadBatches,
}

/// How strictly a step keeps to the bytes that a worker wants.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ByteLimit {
    /// The first delivery of an answer may be larger. Otherwise a large message would never be delivered.
    Soft,
    /// A batch that is too large is left for the next request.
    Hard,
}

/// What an offer is read for.
#[derive(Clone, Copy)]
enum Goal {
    Deliver {
        worker: WorkerId,
        want: TakeLimits,
        byte_limit: ByteLimit,
    },
    /// The dispatcher needs due times or keys.
    Look,
}

/// The next step of a worker's request.
#[derive(Debug)]
pub(crate) enum TakeStep {
    Delivered(Delivery),
    /// The offered offsets had nothing for the worker. The next offer may have.
    Again,
    /// The worker has to start this read. Then it goes on as after `Reading`.
    Read(Read),
    /// The worker has to wait until a read has ended.
    Reading,
    /// The next batch is too large for the rest of the answer.
    Full,
    Nothing,
}

/// A read for a buffer.
#[derive(Debug)]
#[must_use = "workers wait for its buffer"]
pub(crate) struct Read {
    reader: Arc<PartitionReader>,
    offer: Offer,
    bytes_max: usize,
    isolation: Isolation,
    /// Whether merged messages are left out.
    is_local: bool,
    /// See the queue's setting of this name.
    last_per_subject_before: Option<Offset>,
}

impl QueueInner {
    /// Delivers the dispatcher's next offer from a buffer, or says what has to happen first.
    pub(crate) fn step(&mut self, worker: WorkerId, want: TakeLimits, byte_limit: ByteLimit) -> TakeStep {
        self.drop_expired_buffers();
        let buffered = Vec::from_iter(self.buffers.iter().filter(|slot| slot.is_new).map(|it| it.stream_partition));
        let Some(offer) = self.dispatcher.offer(worker, &buffered) else { return TakeStep::Nothing };
        if offer.count_max == 0 {
            return self.step_with(offer, Goal::Look);
        }
        let takes_whole_batches = want.takes_whole_batches && offer.is_new();
        let want = TakeLimits { count: want.count.min(offer.count_max), takes_whole_batches, ..want };
        self.step_with(offer, Goal::Deliver { worker, want, byte_limit })
    }

    /// The same without a worker: it passes delayed messages at the head of a backlog.
    pub(crate) fn look(&mut self, stream_partition: StreamPartition) -> TakeStep {
        self.drop_expired_buffers();
        let Some(offer) = self.dispatcher.offer_to_look(stream_partition) else { return TakeStep::Nothing };
        self.step_with(offer, Goal::Look)
    }

    fn step_with(&mut self, offer: Offer, goal: Goal) -> TakeStep {
        let Some(reader) =
            self.readers.get(&offer.stream_partition).map(|it| Arc::clone(&it.reader)).filter(|it| it.may_deliver())
        else {
            return self.postpone(&offer, Unreadable::TRANSIENT);
        };
        let start = offer.offsets.start;
        let is_new = offer.is_new();

        // A buffer may still have what an operator has just removed.
        if reader.log_start() > start {
            self.dispatcher.skip_removed(&offer, reader.log_start());
            return TakeStep::Again;
        }

        // Only a read for new messages leaves out those that are not the last of their subjects.
        let needs_own_read = is_new && self.queue.settings().last_per_subject_before.is_some_and(|end| start < end);
        let answers = |slot: &BufferSlot| match &slot.content {
            _ if needs_own_read && !slot.is_new => false,
            Some(BufferContent { buffer: Ok(buffer), .. }) => buffer.covers(start),
            Some(BufferContent { buffer: Err(_), .. }) => slot.start == start,
            None => slot.is_new == is_new,
        };
        if let Some(position) =
            self.buffers.iter().position(|slot| slot.stream_partition == offer.stream_partition && answers(slot))
        {
            let taken = self.take_from(position, &reader, &offer, goal);
            return taken.unwrap_or_else(|error| self.postpone(&offer, error));
        }

        self.buffers.retain(|slot| {
            slot.content.is_none() || (slot.stream_partition, slot.is_new) != (offer.stream_partition, is_new)
        });
        if self.buffers.len() >= BUFFERS_MAX {
            let Some(oldest) = self.buffers.iter().position(|slot| slot.content.is_some()) else {
                return TakeStep::Reading;
            };
            self.buffers.remove(oldest);
        }

        self.buffers.push(BufferSlot { stream_partition: offer.stream_partition, start, is_new, content: None });
        let want = if let Goal::Deliver { want, .. } = goal { want } else { LOOK_LIMITS };
        let count = usize::try_from(want.count).unwrap_or(usize::MAX);
        let bytes_max = count.saturating_mul(MESSAGE_READ_BYTES).clamp(RETRY_READ_BYTES, READ_BYTES_MAX);
        TakeStep::Read(Read {
            reader,
            offer,
            bytes_max,
            isolation: self.isolation(),
            is_local: self.queue.settings().is_local,
            last_per_subject_before: self.queue.settings().last_per_subject_before,
        })
    }

    fn take_from(
        &mut self,
        position: usize,
        reader: &PartitionReader,
        offer: &Offer,
        goal: Goal,
    ) -> Result<TakeStep, Unreadable> {
        let buffer = match &mut self.buffers[position].content {
            None => return Ok(TakeStep::Reading),
            Some(BufferContent { buffer: Ok(buffer), .. }) => buffer,
            Some(BufferContent { buffer: Err(error), .. }) => {
                let error = error.clone();
                self.buffers.remove(position);
                return Err(error);
            }
        };
        let cut_to = match goal {
            Goal::Deliver { want, byte_limit: ByteLimit::Soft, .. } => want,
            Goal::Deliver { want, byte_limit: ByteLimit::Hard, .. } => TakeLimits { bytes: usize::MAX, ..want },
            Goal::Look => LOOK_LIMITS,
        };
        let is_too_large = |batch: &Batch| match goal {
            Goal::Deliver { want, byte_limit: ByteLimit::Hard, .. } => {
                batch.unpacked_bytes().max(batch.bytes().len()) > want.bytes
            }
            Goal::Deliver { .. } | Goal::Look => false,
        };
        let mut cut = |count| buffer.batch_slice(offer.offsets.start, TakeLimits { count, ..cut_to });
        let spread = if offer.kind == OfferKind::Available { AVAILABLE_SPREAD } else { 1 };
        let batch = match cut(cut_to.count.saturating_mul(spread))? {
            Some(wide) if is_too_large(&wide) => cut(cut_to.count)?,
            wide => wide,
        };
        let batch = reader.replica.without_removed(batch.ok_or(Unreadable::TRANSIENT)?)?;
        if is_too_large(&batch) {
            return Ok(TakeStep::Full);
        }

        let detail = self.dispatcher.detail_for(offer);
        let slice = wanted_slice(&self.queue, reader.partition.route().stream.as_str(), &batch, detail)?;
        let Goal::Deliver { worker, want, .. } = goal else {
            self.dispatcher.look(offer, &slice);
            return Ok(TakeStep::Again);
        };
        let limit = if want.takes_whole_batches { u64::MAX } else { want.count };
        let delivered = self.dispatcher.deliver(worker, offer, &slice, limit);
        if offer.is_new()
            && self.dispatcher.head(offer.stream_partition).is_none_or(|head| !buffer.covers(head.next_offset))
        {
            self.buffers.remove(position);
        }
        let Some(delivered) = delivered else { return Ok(TakeStep::Again) };
        Ok(delivery(offer.stream_partition, &batch, delivered)?.map_or(TakeStep::Again, TakeStep::Delivered))
    }

    fn postpone(&mut self, offer: &Offer, Unreadable { pause, trouble }: Unreadable) -> TakeStep {
        self.dispatcher.postpone(offer, pause, trouble);
        TakeStep::Again
    }

    pub(crate) fn drop_expired_buffers(&mut self) {
        let now = Instant::now();
        self.buffers.retain(|slot| slot.content.as_ref().is_none_or(|content| now < content.until));
    }
}

fn delivery(
    stream_partition: StreamPartition,
    batch: &Batch,
    delivered: DeliveredOffsets,
) -> Result<Option<Delivery>, BatchError> {
    let DeliveredOffsets { offsets, tries, serial, is_suspect } = delivered;
    let batch = batch.parts(&offsets)?;
    Ok(batch.map(|batch| Delivery { stream_partition, batch, offsets, tries, serial, is_suspect }))
}

impl Read {
    /// Fills the buffer, and wakes the workers that wait for a read. It uses the memory for reads of `owner`.
    pub(crate) async fn run(self, queue: Arc<ActiveQueue>, owner: Option<Owner>) {
        let is_new = self.offer.is_new();
        let Self {
            reader,
            offer: Offer { stream_partition, offsets, .. },
            bytes_max,
            isolation,
            is_local,
            last_per_subject_before,
        } = self;
        let mut read = reader.read(offsets.start, is_new, bytes_max, owner.as_ref(), isolation).await;
        for batch in read.iter_mut().flat_map(|read| &mut read.batches).filter(|it| is_local && it.is_merged()) {
            *batch = batch.emptied();
        }

        // A message that was delivered stays pending, whatever has followed it since.
        if let Some(end) = last_per_subject_before.filter(|end| is_new && offsets.start < *end)
            && let Ok(ReadBatches { batches, .. }) = &mut read
            && let Err(failure) = reader.replica.keep_last_per_subject(batches, end).await
        {
            read = Err(failure.into());
        }

        let lasts = read.as_ref().is_ok_and(|it| it.had_room() && it.batches.iter().all(|it| !it.header().may_expire));
        let buffer = read.as_mut().map(|read| ReadBuffer::new(offsets.start, std::mem::take(&mut read.batches)));
        let content = BufferContent {
            buffer: buffer.map_err(|error| error.clone()),
            until: Instant::now() + if lasts { BUFFER_TTL } else { SHORT_BUFFER_TTL },
            _memory: read.unwrap_or_default(),
        };
        queue.change(|inner| {
            let is_own = |slot: &&mut BufferSlot| {
                (slot.stream_partition, slot.start, slot.is_new) == (stream_partition, offsets.start, is_new)
            };
            // A read under another isolation may have aborted messages, and one from an ended leadership may have
            // messages that the log has replaced.
            let is_outdated = inner.isolation() != isolation || !reader.is_still_leader();
            if !is_outdated && let Some(slot) = inner.buffers.iter_mut().find(is_own) {
                slot.content = Some(content);
            }
        });
        queue.read_ended.notify_waiters();
    }
}
