//! One reader of one partition. It delivers records as fast as its caller asks for them, and only committed ones.
//!
//! It holds at most one chunk: whole batches if the memory that all subscriptions share has room for them,
//! otherwise a few records.

mod newest;
mod slow_start;

use std::ops::Range;
use std::pin::pin;
use std::sync::Arc;

use liftbridge_commitlog::{Batch, BatchError, LogView};
use liftbridge_pool::Claim;
use liftbridge_types::Offset;

use crate::archive_reads::ReadClient;
use crate::errors::{DamagedTier, SubscribeError, SubscriptionEnd};
use crate::partition::Partition;
use crate::read::delivery::{Chunk, Form, Step, record_bytes};
use crate::read::position::ReadRange;
use crate::read::reader::{Read, ReadFailure, Reader};
use crate::read::visibility::{Visibility, readable_end};
use crate::requests::{BatchDelivery, Delivery, Isolation, PartitionRoute};
use slow_start::SlowStart;

/// A running subscription. Dropping it leaves nothing behind.
#[derive(Debug)]
pub struct Subscription {
    reader: Reader,
    /// The offsets that are still to be delivered.
    range: ReadRange,
    /// Whether the subscriber gets records or whole batches.
    form: Form,
    /// What was read and is not yet delivered.
    chunk: Option<Chunk>,
    /// Whether it serves one request, whose archived block is not in memory yet.
    is_on_its_way: bool,
    slow_start: SlowStart,
    /// Why it ended.
    end: Option<SubscriptionEnd>,
    /// Its place under the limit on subscriptions; `None` = a subscription of the server itself.
    _place: Option<Claim>,
}

/// What a subscription does when it has delivered all committed records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum AtEnd {
    Wait,
    Return,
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
        Self {
            reader: Reader::new(partition, view, generation, place.as_ref().and_then(Claim::owner).cloned()),
            form: Form::Records { reverse: matches!(range, ReadRange::Reverse { .. }) },
            range,
            chunk: None,
            is_on_its_way: false,
            slow_start: SlowStart::default(),
            end: None,
            _place: place,
        }
    }

    pub(super) fn with_isolation(mut self, isolation: Isolation) -> Self {
        self.reader.isolation = isolation;
        self
    }

    /// The end of what it can get now.
    pub fn readable_end(&self) -> Offset {
        readable_end(&self.reader.seen())
    }

    /// Makes it one request of a client that comes back. [`Self::next_committed`] then does not wait for the archive,
    /// and [`Self::committed`] does.
    pub fn serve_one_request(&mut self, client: ReadClient) {
        self.reader.client = Some(client);
    }

    /// The partition it reads.
    pub fn partition(&self) -> &Arc<Partition> {
        &self.reader.partition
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
        self.reader.rest();
        self.slow_start.waiting.clear();
        self.end = Some(end);
    }

    /// The partition that its records come from.
    pub fn route(&self) -> &Arc<PartitionRoute> {
        self.reader.partition.route()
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
            let mut changed = pin!(self.reader.partition.published_state().changed());
            changed.as_mut().enable();
            match self.range.step(&self.reader.seen()) {
                Step::Read(span) => {
                    if let Some((offset, client)) =
                        self.reader.next_in_archive(&span, self.form).zip(self.reader.client)
                    {
                        self.reader.partition.wait_for_block(offset, client).await;
                    }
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
        self.reader.log_start()
    }

    async fn next_records(&mut self, at_end: AtEnd) -> Result<Delivery, SubscriptionEnd> {
        let delivery = self.next_of(Self::deliver, at_end).await?;
        let bytes: usize = delivery.iter().map(record_bytes).sum();
        self.reader.partition.traffic().went_out(delivery.len() as u64, bytes as u64);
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
        self.reader.partition.traffic().went_out(messages, bytes);
        Ok(BatchDelivery { batches, high_watermark: self.readable_end() })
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
        // A single request ends with its archived block.
        let is_block_read =
            self.reader.block_end().is_some_and(|end| self.next_offset().is_some_and(|next| next >= end));
        self.is_on_its_way
            || self.reader.client.is_some() && is_block_read
            || self.reader.unfinished().is_none() && self.range.step(&self.reader.seen()) == Step::Wait
    }

    /// Takes one step when the chunk is used up: reads the next one, or waits for records. Cancel safe.
    async fn advance(&mut self) -> Result<(), SubscriptionEnd> {
        let partition = Arc::clone(&self.reader.partition);
        let mut changed = pin!(partition.published_state().changed());
        changed.as_mut().enable();
        let seen = self.reader.seen();
        let span = match self.range.step(&seen) {
            _ if let Some(span) = self.reader.unfinished() => span,
            Step::End(end) => return Err(end),
            // The partition was paused and resumed before this subscription looked. New records are not in its
            // view.
            _ if seen.generation != self.reader.generation => return Err(SubscriptionEnd::Paused),
            Step::Read(span) => span,
            Step::Wait => {
                // A subscriber that waits keeps no file open.
                self.reader.rest();
                changed.await;
                return Ok(());
            }
        };
        if self.reader.unfinished().is_none() {
            if !partition.knows_removals() {
                Box::pin(partition.learn_removals()).await.map_err(|failure| self.end_for(failure))?;
            }
            if let Some(removed) = self.removed_at_start(&span) {
                self.range.pass(&removed);
                return Ok(());
            }
        }
        match self.reader.read(span, self.form).await.map_err(|failure| self.end_for(failure))? {
            Read::Chunk(chunk) => self.chunk = Some(chunk),
            // For a reverse subscription there is nothing older left.
            Read::Removed(span) => self.range.pass(&span),
            Read::OnItsWay => match partition.archive_outage() {
                Some(outage) => return Err(self.end_for(ReadFailure::Archive(outage))),
                None => self.is_on_its_way = true,
            },
            Read::Again => {}
        }
        Ok(())
    }

    /// The removed offsets with which a read would begin. A bucket can have millions before its first value.
    fn removed_at_start(&self, span: &Range<Offset>) -> Option<Range<Offset>> {
        let removed = self.reader.partition.removed().filter(|_| !self.form.is_reverse())?;
        let end = removed.read().first_absent_from(span.start).min(span.end);
        Some(span.start..end).filter(|offsets| !offsets.is_empty())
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
        // On a slow link, the last of them go out long after they were read.
        let partition = &self.reader.partition;
        let taken =
            self.slow_start.take().and_then(|it| it.into_iter().map(|it| partition.without_removed(it)).collect());
        taken.map_err(|error| SubscriptionEnd::Storage { reason: error.to_string() })
    }

    fn deliver_with<T>(
        &mut self,
        deliver: impl FnOnce(&mut Chunk, &mut ReadRange, &Visibility<'_>) -> Result<Vec<T>, BatchError>,
    ) -> Result<Vec<T>, SubscriptionEnd> {
        let Some(chunk) = &mut self.chunk else { return Ok(Vec::new()) };
        // The log may have removed records since they were read, and batches may hold more records than the log
        // keeps.
        let visible_start = self.reader.partition.published_state().visible_start();
        if chunk.begins_before(self.reader.view.log_start().max(visible_start)) {
            chunk.let_go_before(self.reader.log_start());
        }
        let delivery = deliver(chunk, &mut self.range, &self.reader.visibility());
        let delivery = delivery.map_err(|error| SubscriptionEnd::Storage { reason: error.to_string() })?;
        if delivery.is_empty() {
            self.chunk = None;
        }
        Ok(delivery)
    }

    fn end_for(&self, failure: ReadFailure) -> SubscriptionEnd {
        let local_start = self.reader.view.log_start();
        match failure {
            ReadFailure::Closed(SubscribeError::Paused) => SubscriptionEnd::Paused,
            ReadFailure::Closed(_) => SubscriptionEnd::Deleted,
            ReadFailure::Healing => SubscriptionEnd::LeadershipMoved,
            ReadFailure::Storage(_) | ReadFailure::OutOfRange => {
                SubscriptionEnd::Storage { reason: failure.to_string() }
            }
            ReadFailure::Archive(reason) => SubscriptionEnd::Archive {
                reason: format!("{reason}. This server has the messages from offset {local_start} on"),
            },
            ReadFailure::Damaged(offsets) => SubscriptionEnd::DataLoss {
                stream: self.route().stream.to_string(),
                partition: self.route().partition,
                start: offsets.start,
                last: offsets.end.previous().unwrap_or(offsets.start),
                tier: if offsets.start < local_start { DamagedTier::Archive } else { DamagedTier::Disk },
                go_on: self.range.behind(&offsets, self.log_start()),
            },
        }
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        self.reader.partition.published_state().count_subscription(false);
    }
}
