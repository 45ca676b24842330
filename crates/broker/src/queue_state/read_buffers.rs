//! The way of messages from a log to a member. The dispatcher offers offsets, a read puts their batches on a shelf, and
//! members take from the shelf. A read belongs to no member, so a member that stops holds up no other one.

use std::sync::Arc;
use std::time::Duration;

use liftbridge_auth::Owner;
use liftbridge_commitlog::BatchError;
use liftbridge_partition::{Isolation, ReadBatches};
use liftbridge_queues::{
    BatchSlice, DeliveredOffsets, Delivery, Offer, ReadBuffer, StreamPartition, TakeLimits, WorkerId,
};
use liftbridge_types::Offset;
use tokio::time::Instant;

use super::active_queue::{ActiveQueue, QueueInner};
use super::partition_reader::{PartitionReader, RETRY_READ_BYTES, Unreadable};

/// The most shelves of a queue. Members empty a shelf before they go on to another partition.
const BUFFERS_MAX: usize = 8;
/// How long a shelf is kept. With slow members, the next partition has its turn then.
const BUFFER_TTL: Duration = Duration::from_secs(1);
/// The same if its messages may expire, or the memory for reads had no room for it.
const SHORT_BUFFER_TTL: Duration = Duration::from_millis(50);
/// A read has this much for each wanted message, up to the limit.
const MESSAGE_READ_BYTES: usize = 4096;
const READ_BYTES_MAX: usize = 1024 * 1024;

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

/// The next step of a member's request.
#[derive(Debug)]
pub(crate) enum TakeStep {
    Delivered(Delivery),
    /// The offered offsets had nothing for the member. The next offer may have.
    Again,
    /// The member has to start this read. Then it goes on as after `Reading`.
    Read(Read),
    /// The member has to wait until a read has ended.
    Reading,
    /// The next batch is too large for the rest of the answer.
    Full,
    Nothing,
}

/// A read for a shelf.
#[derive(Debug)]
#[must_use = "members wait for its shelf"]
pub(crate) struct Read {
    reader: Arc<PartitionReader>,
    offer: Offer,
    bytes_max: usize,
    isolation: Isolation,
    /// Whether merged messages are left out.
    is_local: bool,
}

impl QueueInner {
    /// Only the first messages of an answer may have more bytes than are wanted.
    pub(crate) fn step(&mut self, member: WorkerId, want: TakeLimits, is_first: bool) -> TakeStep {
        self.drop_expired_buffers();
        let at_hand = Vec::from_iter(self.buffers.iter().filter(|it| it.is_new).map(|it| it.stream_partition));
        let Some(offer) = self.dispatcher.offer(member, &at_hand) else { return TakeStep::Nothing };
        let Some(reader) =
            self.readers.get(&offer.stream_partition).map(|it| Arc::clone(&it.reader)).filter(|it| it.may_deliver())
        else {
            return self.postpone(&offer, Unreadable::TRANSIENT);
        };
        let (start, is_new) = (offer.offsets.start, offer.is_new);
        // A shelf may still have what an operator has just removed.
        if reader.log_start() > start {
            self.dispatcher.skip_removed(&offer, reader.log_start());
            return TakeStep::Again;
        }
        let answers = |it: &BufferSlot| match &it.content {
            Some(BufferContent { buffer: Ok(buffer), .. }) => buffer.covers(start),
            Some(BufferContent { buffer: Err(_), .. }) => it.start == start,
            None => it.is_new == is_new,
        };
        if let Some(position) =
            self.buffers.iter().position(|it| it.stream_partition == offer.stream_partition && answers(it))
        {
            let taken = self.take_from(position, member, &offer, want, is_first);
            return taken.unwrap_or_else(|error| self.postpone(&offer, error));
        }
        self.buffers
            .retain(|it| it.content.is_none() || (it.stream_partition, it.is_new) != (offer.stream_partition, is_new));
        if self.buffers.len() >= BUFFERS_MAX {
            let Some(oldest) = self.buffers.iter().position(|it| it.content.is_some()) else {
                return TakeStep::Reading;
            };
            self.buffers.remove(oldest);
        }
        self.buffers.push(BufferSlot { stream_partition: offer.stream_partition, start, is_new, content: None });
        let count = usize::try_from(want.count.min(offer.count_max)).unwrap_or(usize::MAX);
        let bytes_max = count.saturating_mul(MESSAGE_READ_BYTES).clamp(RETRY_READ_BYTES, READ_BYTES_MAX);
        TakeStep::Read(Read {
            reader,
            offer,
            bytes_max,
            isolation: self.isolation(),
            is_local: self.queue.settings().is_local,
        })
    }

    fn take_from(
        &mut self,
        position: usize,
        member: WorkerId,
        offer: &Offer,
        want: TakeLimits,
        is_first: bool,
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
        let takes_whole_batches = want.takes_whole_batches && offer.is_new;
        let want = TakeLimits { count: want.count.min(offer.count_max), takes_whole_batches, ..want };
        let cut_to = if is_first { want } else { TakeLimits { bytes: usize::MAX, ..want } };
        let batch_slice = buffer.batch_slice(offer.offsets.start, cut_to)?.ok_or(Unreadable::TRANSIENT)?;
        if !is_first && batch_slice.batch.unpacked_bytes().max(batch_slice.batch.bytes().len()) > want.bytes {
            return Ok(TakeStep::Full);
        }
        let limit = if takes_whole_batches { u64::MAX } else { want.count };
        let given = self.dispatcher.deliver(
            member,
            offer,
            &batch_slice.present,
            batch_slice.batch.header().end_offset(),
            limit,
        );
        if offer.is_new
            && self.dispatcher.head(offer.stream_partition).is_none_or(|head| !buffer.covers(head.next_offset))
        {
            self.buffers.remove(position);
        }
        Ok(given
            .map(|given| delivery(offer.stream_partition, &batch_slice, given))
            .transpose()?
            .flatten()
            .map_or(TakeStep::Again, TakeStep::Delivered))
    }

    fn postpone(&mut self, offer: &Offer, Unreadable { pause, trouble }: Unreadable) -> TakeStep {
        self.dispatcher.postpone(offer, pause, trouble);
        TakeStep::Again
    }

    pub(crate) fn drop_expired_buffers(&mut self) {
        let now = Instant::now();
        self.buffers.retain(|it| it.content.as_ref().is_none_or(|content| now < content.until));
    }
}

fn delivery(
    stream_partition: StreamPartition,
    batch_slice: &BatchSlice,
    given: DeliveredOffsets,
) -> Result<Option<Delivery>, BatchError> {
    let DeliveredOffsets { offsets, tries, serial, is_suspect } = given;
    let Some((first, last)) = offsets.first().zip(offsets.last()) else { return Ok(None) };
    let batch = batch_slice.batch.part(&(first.start..last.end))?;
    Ok(batch.map(|batch| Delivery { stream_partition, batch, offsets, tries, serial, is_suspect }))
}

impl Read {
    /// Fills the shelf, and wakes the members that wait for a read. It uses the memory for reads of `owner`.
    pub(crate) async fn run(self, queue: Arc<ActiveQueue>, owner: Option<Owner>) {
        let Self { reader, offer: Offer { stream_partition, offsets, is_new, .. }, bytes_max, isolation, is_local } =
            self;
        let mut read = reader.read(offsets.start, is_new, bytes_max, owner.as_ref(), isolation).await;
        for batch in read.iter_mut().flat_map(|read| &mut read.batches).filter(|it| is_local && it.is_merged()) {
            *batch = batch.emptied();
        }
        let lasts = read.as_ref().is_ok_and(|it| it.had_room() && it.batches.iter().all(|it| !it.header().may_expire));
        let buffer = read.as_mut().map(|read| ReadBuffer::new(offsets.start, std::mem::take(&mut read.batches)));
        let content = BufferContent {
            buffer: buffer.map_err(|error| error.clone()),
            until: Instant::now() + if lasts { BUFFER_TTL } else { SHORT_BUFFER_TTL },
            _memory: read.unwrap_or_default(),
        };
        queue.change(|led| {
            let is_own = |it: &&mut BufferSlot| {
                (it.stream_partition, it.start, it.is_new) == (stream_partition, offsets.start, is_new)
            };
            let is_outdated = led.isolation() != isolation || !reader.is_still_leader();
            if let Some(shelved) = led.buffers.iter_mut().find(is_own).filter(|_| !is_outdated) {
                shelved.content = Some(content);
            }
        });
        queue.read_ended.notify_waiters();
    }
}
