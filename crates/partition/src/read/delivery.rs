//! From batches to delivered records: what is left of a subscription's range, what can be read of it now, and how
//! much is delivered at once. It also decides when a subscription ends by itself. It does no I/O: the caller reads
//! the batches.

use std::collections::VecDeque;
use std::ops::Range;

use bytes::Bytes;
use liftbridge_commitlog::{Batch, BatchError, Record, Records};
use liftbridge_types::{Header, Offset};

use crate::errors::{GoOn, SubscriptionEnd};
use crate::read::position::ReadRange;
use crate::read::read_budget::ReadShare;
use crate::read::visibility::{BatchMarks, Visibility, readable_end};
use crate::requests::Delivery;
use crate::state::{RunState, StateSnapshot};

/// Most records in one delivery.
const DELIVERY_RECORDS_MAX: usize = 1024;

/// Payload bytes at which a delivery is full.
const DELIVERY_BYTES_TARGET: usize = 256 * 1024;

/// Bytes of batches read at once. A single batch is read whole, even if it is larger.
pub(crate) const READ_BYTES_TARGET: usize = 256 * 1024;

/// The same for a subscriber that gets whole batches. Clients make batches of 256 KiB, so this is a few of them.
pub(crate) const READ_BATCH_BYTES_TARGET: usize = 1024 * 1024;

/// Most bytes of records that a subscription holds if the read budget has no share for it. It holds at least one
/// record, however large.
pub(crate) const READ_BYTES_MODEST: usize = 16 * 1024;

/// What a subscription does next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// Read these offsets, or as many of them as one read gives.
    Read(Range<Offset>),
    /// Wait for the partition to change.
    Wait,
    /// End.
    End(SubscriptionEnd),
}

impl ReadRange {
    /// What the subscription does next, with the partition in this state.
    pub(crate) fn step(&self, seen: &StateSnapshot) -> Step {
        if self.is_delivered() {
            return Step::End(SubscriptionEnd::StopReached);
        }
        match seen.state {
            RunState::Deleted => return Step::End(SubscriptionEnd::Deleted),
            RunState::Paused => return Step::End(SubscriptionEnd::Paused),
            RunState::Stopped => return Step::End(SubscriptionEnd::ShuttingDown),
            RunState::Released => return Step::End(SubscriptionEnd::LeadershipMoved),
            RunState::Open | RunState::Offline { .. } => {}
        }
        let (next, end) = match *self {
            Self::Reverse { end, lowest } => return Step::Read(lowest..end),
            Self::Forward { next, end } => (next, end.unwrap_or(Offset::MAX).min(readable_end(seen))),
        };
        if next < end {
            return Step::Read(next..end);
        }
        match &seen.state {
            RunState::Offline { reason } => Step::End(SubscriptionEnd::Storage { reason: reason.clone() }),
            _ if seen.readonly && readable_end(seen) == seen.log_end => Step::End(SubscriptionEnd::ReadonlyEnd),
            _ => Step::Wait,
        }
    }

    /// Moves past `span`: its records were delivered, or do not exist.
    pub(crate) fn pass(&mut self, span: &Range<Offset>) {
        match self {
            Self::Forward { next, .. } => *next = span.end.max(*next),
            Self::Reverse { end, .. } => *end = span.start.min(*end),
        }
    }

    /// How to read on behind damage, in a log that begins at `log_start`.
    pub(crate) fn behind(&self, damaged: &Range<Offset>, log_start: Offset) -> GoOn {
        match *self {
            Self::Forward { .. } => GoOn::Upward(damaged.end),
            Self::Reverse { lowest, .. } => {
                let below = damaged.start.previous().filter(|offset| *offset >= lowest.max(log_start));
                below.map_or(GoOn::Nowhere, GoOn::Downward)
            }
        }
    }

    fn is_delivered(&self) -> bool {
        match *self {
            Self::Forward { next, end } => end.is_some_and(|end| next >= end),
            Self::Reverse { end, lowest } => end <= lowest,
        }
    }
}

/// The form in which a subscriber gets records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Form {
    /// One by one.
    Records {
        /// From newest to oldest.
        reverse: bool,
    },
    /// In whole batches of the log's own format.
    Batches,
    /// In whole batches as they are stored.
    Stored {
        /// How many bytes the client has room for.
        bytes_max: usize,
    },
}

impl Form {
    /// Bytes of batches to read at once.
    pub(crate) fn read_bytes_target(self) -> usize {
        match self {
            Self::Records { .. } => READ_BYTES_TARGET,
            Self::Batches => READ_BATCH_BYTES_TARGET,
            Self::Stored { bytes_max } => bytes_max,
        }
    }

    pub(super) fn is_reverse(self) -> bool {
        self == Self::Records { reverse: true }
    }

    /// The memory for holding these batches, and for unpacking one after the other if this form needs that.
    pub(super) fn memory_for(self, batches: &[Batch]) -> usize {
        let held: usize = batches.iter().map(|batch| batch.bytes().len()).sum();
        match self {
            Self::Stored { .. } => held,
            Self::Records { .. } | Self::Batches => held + batches.iter().map(Batch::unpacked_bytes).max().unwrap_or(0),
        }
    }
}

/// Batches that were read and are not yet delivered, in the order of delivery.
#[derive(Debug)]
pub(crate) struct Chunk {
    /// The offsets that were to be read. Records outside are not delivered.
    span: Range<Offset>,
    reverse: bool,
    batches: VecDeque<Batch>,
    /// The batch that is being delivered.
    current: Option<Current>,
    /// The right to hold the batches in memory; `None` = the chunk holds copies of a few records.
    share: Option<ReadShare>,
}

/// A batch that is being delivered.
#[derive(Debug)]
struct Current {
    /// The offsets it spans.
    offsets: Range<Offset>,
    records: Ordered,
    marks: BatchMarks,
}

/// The records of one batch, in the order of delivery.
#[derive(Debug)]
enum Ordered {
    /// The records of a batch that is held in memory.
    Walked(Records),
    Listed(std::vec::IntoIter<Record>),
}

impl Ordered {
    fn new(batch: &Batch, reverse: bool) -> Result<Self, BatchError> {
        if !reverse {
            return Ok(Self::Walked(batch.records()));
        }
        let mut records = batch.records().collect::<Result<Vec<Record>, BatchError>>()?;
        records.reverse();
        Ok(Self::Listed(records.into_iter()))
    }

    fn next(&mut self) -> Result<Option<Record>, BatchError> {
        match self {
            Self::Walked(records) => records.next().transpose(),
            Self::Listed(records) => Ok(records.next()),
        }
    }
}

impl Chunk {
    /// Creates a chunk from the batches of a read for `span`, in the order of delivery. With a `share` it holds the
    /// batches themselves, and gives the share back when it is dropped. Without one it holds copies of a few
    /// records.
    ///
    /// # Errors
    /// As [`Chunk::deliver`].
    pub(super) fn new(
        span: Range<Offset>,
        form: Form,
        batches: Vec<Batch>,
        share: Option<ReadShare>,
    ) -> Result<Self, BatchError> {
        let mut chunk = Self { span, reverse: form.is_reverse(), batches: VecDeque::new(), current: None, share };
        match form {
            _ if chunk.share.is_some() => chunk.batches = batches.into(),
            Form::Records { reverse } => chunk.current = Some(copy_some(&chunk.span, reverse, &batches)?),
            Form::Batches => chunk.batches.extend(batches.first().map(|it| copied_part(&chunk.span, it)).transpose()?),
            Form::Stored { .. } => chunk.batches.extend(batches.into_iter().take(1)),
        }
        Ok(chunk)
    }

    /// All batches as they are stored, without hidden records, and their share of the memory. The first may begin
    /// before the offsets that were to be read.
    pub(super) fn into_stored(
        self,
        visibility: Option<&Visibility<'_>>,
    ) -> Result<(Vec<Batch>, Option<ReadShare>), BatchError> {
        let offsets = Offset::ZERO..self.span.end;
        let hide = |part| match visibility {
            Some(visibility) => visibility.visible_part(part),
            None => Ok(part),
        };
        let visible = |batch: Batch| batch.part(&offsets)?.map(hide).transpose();
        let batches = self.batches.into_iter().map(visible).filter_map(Result::transpose).collect::<Result<_, _>>()?;
        Ok((batches, self.share))
    }

    /// Whether it may have records before `offset`.
    pub(crate) fn begins_before(&self, offset: Offset) -> bool {
        self.span.start < offset
    }

    /// Does not deliver records before `start` any more.
    pub(crate) fn let_go_before(&mut self, start: Offset) {
        self.span.start = self.span.start.max(start.min(self.span.end));
    }

    /// The next records; empty when the chunk is used up. The range moves past each batch with the batch's last
    /// record. Records that are hidden are skipped.
    ///
    /// # Errors
    /// When a batch holds something no writer produces, though its checksums are right.
    pub(crate) fn deliver(
        &mut self,
        range: &mut ReadRange,
        visibility: &Visibility<'_>,
    ) -> Result<Delivery, BatchError> {
        let mut delivery = Delivery::new();
        let mut bytes = 0;
        while delivery.len() < DELIVERY_RECORDS_MAX && bytes < DELIVERY_BYTES_TARGET {
            let Some(record) = self.next_record(range, visibility)? else { break };
            if self.span.contains(&record.offset) {
                bytes += record_bytes(&record);
                delivery.push(record);
            }
        }
        Ok(delivery)
    }

    /// The next batches, cut to the offsets that were to be read, without hidden records; empty when the chunk is
    /// used up. The range moves past them.
    ///
    /// # Errors
    /// As [`Chunk::deliver`].
    pub(crate) fn deliver_batches(
        &mut self,
        range: &mut ReadRange,
        visibility: &Visibility<'_>,
    ) -> Result<Vec<Batch>, BatchError> {
        let (mut delivered, mut bytes) = (Vec::new(), 0);
        while bytes < READ_BATCH_BYTES_TARGET
            && let Some(batch) = self.batches.pop_front()
        {
            let offsets = batch.header().base_offset..batch.header().end_offset();
            if let Some(part) = batch.into_native()?.part(&self.span)? {
                let part = visibility.visible_part(part)?;
                if part.header().record_count > 0 {
                    // A batch that lost records is larger now if it was compressed.
                    bytes += part.bytes().len();
                    // Released clients refuse the flag of a transaction.
                    delivered.push(part.into_plain()?);
                }
            }
            range.pass(&(offsets.start.max(self.span.start)..offsets.end.min(self.span.end)));
        }
        Ok(delivered)
    }

    fn next_record(
        &mut self,
        range: &mut ReadRange,
        visibility: &Visibility<'_>,
    ) -> Result<Option<Record>, BatchError> {
        loop {
            if let Some(Current { offsets, records, marks }) = &mut self.current {
                if let Some(record) = records.next()? {
                    if visibility.hides(*marks, &record) {
                        continue;
                    }
                    return Ok(Some(record));
                }
                // Offsets that the batch spans but does not hold were compacted away. They must not be read for
                // again.
                range.pass(&(offsets.start.max(self.span.start)..offsets.end.min(self.span.end)));
                self.current = None;
            }
            let Some(batch) = self.batches.pop_front() else { return Ok(None) };
            let header = batch.header();
            self.current = Some(Current {
                offsets: header.base_offset..header.end_offset(),
                records: Ordered::new(&batch, self.reverse)?,
                marks: BatchMarks::of(header),
            });
        }
    }
}

/// The beginning of a batch from `span` on, in memory of its own: as much as a subscriber may hold without a share.
fn copied_part(span: &Range<Offset>, batch: &Batch) -> Result<Batch, BatchError> {
    let batch = &batch.clone().into_native()?;
    let open = batch.open()?;
    let (mut bytes, mut end) = (0, batch.header().end_offset());
    for record in open.records().filter(|record| span.contains(&record.offset)) {
        if bytes > 0 && bytes + record.payload_bytes() > READ_BYTES_MODEST {
            end = record.offset;
            break;
        }
        bytes += record.payload_bytes().max(1);
    }
    let part = batch.part(&(span.start..end))?;
    let part = part.as_ref().unwrap_or(batch);
    // The part may share the memory of everything that was read with it.
    Batch::verify(&Bytes::copy_from_slice(part.bytes()))
}

/// Copies the first records of these batches that are in `span`. A record shares the memory of its whole batch, so
/// the batches are only freed if nothing but copies is left.
fn copy_some(span: &Range<Offset>, reverse: bool, batches: &[Batch]) -> Result<Current, BatchError> {
    let mut copies: Vec<Record> = Vec::new();
    let mut bytes = 0;
    let mut passed = span.start..span.start;
    if reverse {
        passed = span.end..span.end;
    }
    'full: for batch in batches {
        let mut records = Ordered::new(batch, reverse)?;
        while let Some(record) = records.next()? {
            if !span.contains(&record.offset) {
                continue;
            }
            let record_bytes = record_memory_bytes(&record);
            if !copies.is_empty() && bytes + record_bytes > READ_BYTES_MODEST {
                break 'full;
            }
            bytes += record_bytes;
            pass_to(&mut passed, reverse, record.offset, record.offset.next());
            copies.push(record_copy(&record));
        }
        pass_to(&mut passed, reverse, batch.header().base_offset, batch.header().end_offset());
    }
    let marks = batches.iter().map(|batch| BatchMarks::of(batch.header())).fold(BatchMarks::default(), BatchMarks::and);
    Ok(Current { offsets: passed, records: Ordered::Listed(copies.into_iter()), marks })
}

fn pass_to(passed: &mut Range<Offset>, reverse: bool, lowest: Offset, end: Offset) {
    if reverse {
        passed.start = passed.start.min(lowest);
    } else {
        passed.end = passed.end.max(end);
    }
}

/// A copy of the record with memory of its own.
pub fn record_copy(record: &Record) -> Record {
    let own = |bytes: &Bytes| Bytes::copy_from_slice(bytes);
    let headers = record.headers.iter().map(|header| Header { name: own(&header.name), value: own(&header.value) });
    Record {
        offset: record.offset,
        time: record.time,
        key: record.key.as_ref().map(own),
        value: own(&record.value),
        headers: headers.collect(),
    }
}

/// The memory that a copy of a record takes.
pub fn record_memory_bytes(record: &Record) -> usize {
    record_bytes(record) + size_of::<Record>() + record.headers.len() * size_of::<Header>()
}

/// The bytes of a record's key, value and headers, as size limits and metrics count them.
pub fn record_bytes(record: &Record) -> usize {
    let headers: usize = record.headers.iter().map(|header| header.name.len() + header.value.len()).sum();
    record.key.as_ref().map_or(0, Bytes::len) + record.value.len() + headers
}

#[cfg(test)]
mod tests;
