//! One reader of one partition. It delivers records as fast as its caller asks for them, and only committed ones.
//!
//! It holds at most one chunk: whole batches if the memory that all subscriptions share has room for them,
//! otherwise a few records. Near the end of the log the chunk comes from memory. Further back, a blocking read gets
//! it from the segment files. The server bounds how many of these reads run at once.

mod from_archive;
mod newest;
mod slow_start;

use std::ops::Range;
use std::pin::pin;
use std::sync::Arc;

use liftbridge_auth::Owner;
use liftbridge_commitlog::{Batch, BatchError, ForwardReader, LogView, ReadError, ReverseReader};
use liftbridge_pool::Claim;
use liftbridge_types::Offset;
use tokio::task::{JoinError, JoinHandle, spawn_blocking};

use crate::errors::{DamagedTier, SubscriptionEnd};
use crate::partition::Partition;
use crate::read::batch_reads::ReadFailure;
use crate::read::delivery::{Chunk, Form, Hidden, READ_BYTES_MODEST, Step, record_bytes, tombstones_from};
use crate::read::position::ReadRange;
use crate::read::read_budget::ReadShare;
use crate::requests::{BatchDelivery, Delivery, PartitionRoute};
use from_archive::ColdRead;
use slow_start::SlowStart;

/// A running subscription. Dropping it leaves nothing behind.
#[derive(Debug)]
pub struct Subscription {
    partition: Arc<Partition>,
    view: LogView,
    /// Which of the partition's logs the view shows, see `StateSnapshot::generation`.
    generation: u64,
    /// The offsets that are still to be delivered.
    range: ReadRange,
    /// See [`Partition::tombstones_from`], at the start of the subscription.
    tombstones_from: Offset,
    /// Whether the subscriber gets records or whole batches.
    form: Form,
    /// What was read and is not yet delivered.
    chunk: Option<Chunk>,
    /// The reader of the segment files, which keeps a file open. It is kept only while it is in use.
    reader: Option<LogReader>,
    /// A read under way. Kept here and not in the future, so that dropping the future loses nothing.
    reading: Option<Reading>,
    /// Its use of the archive.
    cold: ColdRead,
    slow_start: SlowStart,
    /// Why it ended.
    end: Option<SubscriptionEnd>,
    /// Its place under the limit on subscriptions; `None` = a subscription of the server itself.
    place: Option<Claim>,
}

/// What a subscription does when it has delivered all committed records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum AtEnd {
    Wait,
    Return,
}

/// A blocking read under way.
#[derive(Debug)]
struct Reading {
    span: Range<Offset>,
    task: JoinHandle<Result<Finished, JoinError>>,
}

impl Drop for Reading {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// A read that has ended, and its reader for the next one.
type Finished = (LogReader, Result<Fetched, ReadError>);

/// The result of a read; `None` = there was no batch.
type Fetched = Result<Option<Chunk>, BatchError>;

/// A reader of segment files.
#[derive(Debug)]
enum LogReader {
    Forward(ForwardReader),
    Reverse(ReverseReader),
}

impl LogReader {
    fn new(view: &LogView, range: &ReadRange) -> Self {
        match *range {
            ReadRange::Forward { next, .. } => Self::Forward(view.reader(next)),
            ReadRange::Reverse { end, .. } => Self::Reverse(view.reverse_reader(end)),
        }
    }

    /// Whether the next read of this reader continues the range.
    fn continues(&self, range: &ReadRange) -> bool {
        match (self, range) {
            (Self::Forward(reader), ReadRange::Forward { next, .. }) => reader.next_offset() == *next,
            (Self::Reverse(reader), ReadRange::Reverse { end, .. }) => reader.end() == *end,
            _ => false,
        }
    }

    /// Blocks on file I/O.
    fn read(&mut self, end: Offset, bytes: usize) -> Result<Vec<Batch>, ReadError> {
        match self {
            Self::Forward(reader) => reader.read(end, bytes),
            Self::Reverse(reader) => reader.read(bytes),
        }
    }
}

impl Subscription {
    pub(crate) fn new(
        partition: Arc<Partition>,
        view: LogView,
        generation: u64,
        range: ReadRange,
        place: Option<Claim>,
    ) -> Self {
        partition.published_state().count_subscription(true);
        let form = Form::Records { reverse: matches!(range, ReadRange::Reverse { .. }) };
        Self {
            tombstones_from: tombstones_from(partition.published_state(), &view),
            partition,
            view,
            generation,
            range,
            form,
            chunk: None,
            reader: None,
            reading: None,
            cold: ColdRead::default(),
            slow_start: SlowStart::default(),
            end: None,
            place,
        }
    }

    fn owner(&self) -> Option<&Owner> {
        self.place.as_ref().and_then(Claim::owner)
    }

    /// The partition it reads.
    pub fn partition(&self) -> &Arc<Partition> {
        &self.partition
    }

    /// The offset that it delivers next; `None` = it reads from newest to oldest.
    pub fn next_offset(&self) -> Option<Offset> {
        match self.range {
            ReadRange::Forward { next, .. } => Some(next),
            ReadRange::Reverse { .. } => None,
        }
    }

    /// Ends the subscription for this reason and drops what it has read.
    pub fn end(&mut self, end: SubscriptionEnd) {
        self.chunk = None;
        self.reader = None;
        self.cold = ColdRead::default();
        self.slow_start.waiting.clear();
        self.end = Some(end);
    }

    /// The partition that its records come from.
    pub fn route(&self) -> &Arc<PartitionRoute> {
        self.partition.route()
    }

    /// The next records. Waits for them if necessary. Cancel safe.
    ///
    /// # Errors
    /// Why the subscription ended. Nothing follows.
    pub async fn next(&mut self) -> Result<Delivery, SubscriptionEnd> {
        self.next_records(AtEnd::Wait).await
    }

    /// The next records; empty if all committed records were delivered. Cancel safe.
    ///
    /// # Errors
    /// As [`Subscription::next`].
    pub async fn next_committed(&mut self) -> Result<Delivery, SubscriptionEnd> {
        self.next_records(AtEnd::Return).await
    }

    /// Waits until something was committed that is not delivered yet. Reads nothing. Cancel safe.
    ///
    /// # Errors
    /// Why the subscription would end.
    pub async fn committed(&self) -> Result<(), SubscriptionEnd> {
        loop {
            let mut changed = pin!(self.partition.published_state().changed());
            changed.as_mut().enable();
            match self.range.step(&self.partition.published_state().seen()) {
                Step::Read(span) => {
                    self.wait_for_archive(&span).await;
                    return Ok(());
                }
                // A read-only partition can become writable again.
                Step::Wait | Step::End(SubscriptionEnd::ReadonlyEnd) => changed.await,
                Step::End(end) => return Err(end),
            }
        }
    }

    /// The first offset that the log still has.
    pub fn log_start(&self) -> Offset {
        self.partition.log_start(&self.view)
    }

    async fn next_records(&mut self, at_end: AtEnd) -> Result<Delivery, SubscriptionEnd> {
        let delivery = self.next_of(Self::deliver, at_end).await?;
        let bytes: usize = delivery.iter().map(record_bytes).sum();
        self.partition.traffic().went_out(delivery.len() as u64, bytes as u64);
        Ok(delivery)
    }

    /// The next records, in whole batches. Waits for them if necessary. Cancel safe. A subscription is read either in
    /// this way or with [`Subscription::next`], and forward.
    ///
    /// # Errors
    /// As [`Subscription::next`].
    pub async fn next_batches(&mut self) -> Result<BatchDelivery, SubscriptionEnd> {
        self.form = Form::Batches;
        let batches = self.next_of(Self::deliver_batches, AtEnd::Wait).await?;
        let messages = batches.iter().map(|batch| u64::from(batch.header().record_count)).sum();
        let bytes = batches.iter().map(|batch| batch.bytes().len() as u64).sum();
        self.partition.traffic().went_out(messages, bytes);
        let high_watermark = self.partition.published_state().seen().high_watermark;
        Ok(BatchDelivery { batches, high_watermark })
    }

    /// What `deliver` takes from the chunk next. Reads or waits until there is something.
    async fn next_of<T>(
        &mut self,
        deliver: fn(&mut Self) -> Result<Vec<T>, SubscriptionEnd>,
        at_end: AtEnd,
    ) -> Result<Vec<T>, SubscriptionEnd> {
        loop {
            if let Some(end) = &self.end {
                return Err(end.clone());
            }
            let advanced = match deliver(self) {
                Ok(delivery) if delivery.is_empty() && (at_end == AtEnd::Wait || !self.is_at_end()) => {
                    self.advance().await
                }
                Ok(delivery) => return Ok(delivery),
                Err(end) => Err(end),
            };
            if let Err(end) = advanced {
                self.end(end);
            }
        }
    }

    fn is_at_end(&self) -> bool {
        self.is_request_served()
            || self.reading.is_none() && self.range.step(&self.partition.published_state().seen()) == Step::Wait
    }

    /// Takes one step when the chunk is used up: reads the next one, or waits for records. Cancel safe.
    async fn advance(&mut self) -> Result<(), SubscriptionEnd> {
        if self.reading.is_some() {
            return self.finish_reading().await;
        }
        let partition = Arc::clone(&self.partition);
        let mut changed = pin!(partition.published_state().changed());
        changed.as_mut().enable();
        let seen = partition.published_state().seen();
        match self.range.step(&seen) {
            Step::End(end) => return Err(end),
            // The partition was paused and resumed before this subscription looked. New records are not in its
            // view.
            _ if seen.generation != self.generation => return Err(SubscriptionEnd::Paused),
            Step::Read(span) => self.read(span).await?,
            Step::Wait => {
                // A subscriber that waits keeps no file open.
                self.reader = None;
                self.cold = ColdRead::default();
                changed.await;
            }
        }
        Ok(())
    }

    /// The next records of the chunk; empty when there is none.
    fn deliver(&mut self) -> Result<Delivery, SubscriptionEnd> {
        self.deliver_with(Chunk::deliver)
    }

    /// The next batches of the chunk; empty when there is none. The chunk and its memory are only released with the
    /// next call, when these batches have been sent.
    fn deliver_batches(&mut self) -> Result<Vec<Batch>, SubscriptionEnd> {
        if self.slow_start.waiting.is_empty() {
            self.slow_start.waiting = self.deliver_with(Chunk::deliver_batches)?.into();
        }
        self.slow_start.take().map_err(|error| SubscriptionEnd::Storage { reason: error.to_string() })
    }

    fn deliver_with<T>(
        &mut self,
        deliver: impl FnOnce(&mut Chunk, &mut ReadRange, Hidden<'_>) -> Result<Vec<T>, BatchError>,
    ) -> Result<Vec<T>, SubscriptionEnd> {
        let Some(chunk) = &mut self.chunk else { return Ok(Vec::new()) };
        // The log may have removed records since they were read, and batches may hold more records than the log
        // keeps.
        if chunk.begins_before(self.view.log_start()) {
            chunk.let_go_before(self.partition.log_start(&self.view));
        }
        let hidden = Hidden::now(&self.partition.context, &self.view, self.tombstones_from);
        let delivery = deliver(chunk, &mut self.range, hidden);
        let delivery = delivery.map_err(|error| SubscriptionEnd::Storage { reason: error.to_string() })?;
        if delivery.is_empty() {
            self.chunk = None;
        }
        Ok(delivery)
    }

    /// Gets a chunk from memory, or starts to read one from the files. Cancel safe.
    async fn read(&mut self, span: Range<Offset>) -> Result<(), SubscriptionEnd> {
        if let Some(offset) = self.next_in_archive(&span) {
            return self.read_archive(offset, span).await;
        }
        self.cold.leave();
        let form = self.form;
        let reverse = matches!(self.range, ReadRange::Reverse { .. });
        let bytes_target = form.read_bytes_target();
        let server = &self.partition.context.server;
        if !reverse && let Some(batches) = self.view.read_tail(span.start, span.end, bytes_target) {
            self.reader = None;
            let share = server.read_budget.share(self.owner(), bytes_of(&batches));
            return self.take_in(&span, fetched(&span, form, batches, share));
        }
        self.partition.touch();
        let (view, range, target) = (self.view.clone(), self.range, span.clone());
        let (resources, owner) = (Arc::clone(server), self.owner().cloned());
        let reader = self.reader.take().filter(|reader| reader.continues(&range));
        let read = move |_permit| {
            // Batches that are read together share one piece of memory, so a single one of them may hold all of it.
            let share = resources.read_budget.share(owner.as_ref(), bytes_target);
            let bytes = if share.is_some() { bytes_target } else { READ_BYTES_MODEST };
            let mut reader = reader.unwrap_or_else(|| LogReader::new(&view, &range));
            let batches = reader.read(target.end, bytes);
            // The chunk is built here and not where the read is awaited: a client can put that off for as long as
            // it likes.
            let fetched = batches.map(|batches| {
                let share = share.and_then(|share| share.grow_to(bytes_of(&batches)));
                fetched(&target, form, batches, share)
            });
            (reader, fetched)
        };
        let task = match server.try_admit_read() {
            Some(permit) => spawn_blocking(move || Ok(read(permit))),
            // A task waits for the permit. Here it would be handed to a future that is not polled while its client
            // reads nothing, and a few such clients would stop all reads.
            None => {
                let server = Arc::clone(server);
                tokio::spawn(async move {
                    let permit = server.admit_read().await;
                    spawn_blocking(move || read(permit)).await
                })
            }
        };
        self.reading = Some(Reading { span, task });
        Ok(())
    }

    /// Takes the result of a blocking read.
    async fn finish_reading(&mut self) -> Result<(), SubscriptionEnd> {
        let Some(reading) = &mut self.reading else { return Ok(()) };
        let (finished, span) = ((&mut reading.task).await.flatten(), reading.span.clone());
        self.reading = None;
        // The runtime is shutting down, or the read panicked.
        let (reader, fetched) = finished.map_err(|error| SubscriptionEnd::Storage { reason: error.to_string() })?;
        // The files may have been removed during the read, and then the reader has skipped their records.
        if self.next_in_archive(&span).is_some() {
            return Ok(());
        }
        self.reader = Some(reader);
        match fetched {
            Ok(fetched) => self.take_in(&span, fetched),
            Err(error) => self.on_unreadable(&span, error),
        }
    }

    fn take_in(&mut self, span: &Range<Offset>, fetched: Fetched) -> Result<(), SubscriptionEnd> {
        self.chunk = fetched.map_err(|error| SubscriptionEnd::Storage { reason: error.to_string() })?;
        if self.chunk.is_some() {
            return Ok(());
        }
        if self.log_start() >= span.end {
            // Retention removed the whole span. For a reverse subscription there is nothing older left.
            self.range.pass(span);
            return Ok(());
        }
        Err(self.why_nothing(span))
    }

    /// Why the log has nothing at committed offsets that it should hold. Such offsets are never skipped silently.
    fn why_nothing(&self, span: &Range<Offset>) -> SubscriptionEnd {
        if self.partition.published_state().seen().generation != self.generation {
            return SubscriptionEnd::Paused;
        }
        let PartitionRoute { stream, partition, .. } = self.route().as_ref();
        tracing::error!(%stream, %partition, start = %span.start, end = %span.end,
            "a log holds nothing where it should");
        let reason = format!("nothing is stored at offsets {} to {}", span.start, span.end);
        SubscriptionEnd::Storage { reason }
    }

    /// Ends the subscription, unless the archive has the records that are damaged here.
    fn on_unreadable(&mut self, span: &Range<Offset>, error: ReadError) -> Result<(), SubscriptionEnd> {
        if let ReadError::Damaged { offsets, .. } = &error {
            self.cold.damaged_here = offsets.clone();
        }
        let failure = self.partition.on_read_error(error);
        if self.next_in_archive(span).is_some() {
            return Ok(());
        }
        Err(match failure {
            ReadFailure::Closed(_) => SubscriptionEnd::Deleted,
            ReadFailure::Storage(reason) => SubscriptionEnd::Storage { reason },
            ReadFailure::Healing => SubscriptionEnd::LeadershipMoved,
            ReadFailure::Damaged(offsets) => self.data_loss(&offsets),
        })
    }

    fn data_loss(&self, offsets: &Range<Offset>) -> SubscriptionEnd {
        SubscriptionEnd::DataLoss {
            stream: self.route().stream.to_string(),
            partition: self.route().partition,
            start: offsets.start,
            last: offsets.end.previous().unwrap_or(offsets.start),
            tier: if offsets.start < self.view.log_start() { DamagedTier::Archive } else { DamagedTier::Disk },
            go_on: self.range.behind(offsets, self.log_start()),
        }
    }
}

/// Makes a chunk of these batches. With a `share` it may hold the batches themselves.
fn fetched(span: &Range<Offset>, form: Form, batches: Vec<Batch>, share: Option<ReadShare>) -> Fetched {
    if batches.is_empty() {
        return Ok(None);
    }
    Chunk::new(span.clone(), form, batches, share).map(Some)
}

/// The memory for holding these batches and for unpacking one after the other.
fn bytes_of(batches: &[Batch]) -> usize {
    let held: usize = batches.iter().map(|batch| batch.bytes().len()).sum();
    held + batches.iter().map(Batch::unpacked_bytes).max().unwrap_or_default()
}

impl Drop for Subscription {
    fn drop(&mut self) {
        self.partition.published_state().count_subscription(false);
    }
}
