//! Iterates over the records of a batch and checks the rules between them: ascending offsets and times, the record
//! count, no bytes left over.

use bytes::Bytes;
use liftbridge_types::{Offset, Timestamp};

use crate::batch::{BatchError, BatchHeader, HEADER_BYTES};
use crate::codec::Cursor;
use crate::record::{Record, RecordFault, RecordParts};

/// The position of an iteration over the records. It is separate from the bytes, so that an iterator can own both.
#[derive(Clone, Copy, Debug)]
pub(super) struct Walk {
    header: BatchHeader,
    /// Number of records decoded so far.
    index: u32,
    /// Position of the next record in the batch.
    position: usize,
    /// The lowest valid offset delta of the next record.
    offset_delta_min: u32,
    /// The lowest valid time delta of the next record.
    time_delta_min: i64,
}

impl Walk {
    /// Starts at the first record.
    pub(super) fn new(header: BatchHeader) -> Self {
        Self { header, index: 0, position: HEADER_BYTES, offset_delta_min: 0, time_delta_min: 0 }
    }

    /// Decodes the next record. `None` after the last one, if no bytes are left over.
    pub(super) fn step<'a>(&mut self, batch: &'a [u8]) -> Result<Option<RecordParts<'a>>, BatchError> {
        let rest = batch.get(self.position..).unwrap_or_default();
        if self.index == self.header.record_count {
            return match rest.len() {
                0 => Ok(None),
                bytes => Err(BatchError::LeftOver { bytes }),
            };
        }
        let mut cursor = Cursor::new(rest);
        let parts = RecordParts::decode(&mut cursor).and_then(|parts| self.check_order(parts));
        let parts = parts.map_err(|fault| self.error(fault))?;
        self.index += 1;
        self.position = batch.len() - cursor.remaining();
        // `check_order` ensures that both fit a `u32`, so neither can overflow.
        self.offset_delta_min = parts.offset_delta.saturating_add(1);
        self.time_delta_min = parts.time_delta.saturating_add(1);
        Ok(Some(parts))
    }

    fn check_order<'a>(&self, parts: RecordParts<'a>) -> Result<RecordParts<'a>, RecordFault> {
        let last = self.header.last_offset_delta;
        if parts.offset_delta < self.offset_delta_min || parts.offset_delta > last {
            return Err(RecordFault::OffsetDelta { delta: parts.offset_delta });
        }
        if parts.time_delta < self.time_delta_min || parts.time_delta > i64::from(last) {
            return Err(RecordFault::TimeDelta { delta: parts.time_delta });
        }
        Ok(parts)
    }

    /// The offset and the time of a record of this batch.
    pub(super) fn place(&self, parts: &RecordParts<'_>) -> (Offset, Timestamp) {
        let offset = self.header.base_offset.plus(u64::from(parts.offset_delta));
        // A header is refused if its append time plus its last offset delta overflows. No time delta is larger than
        // that delta.
        (offset, Timestamp::from_nanos(self.header.append_time.as_nanos().saturating_add(parts.time_delta)))
    }

    fn record(&self, batch: &Bytes, parts: RecordParts<'_>) -> Record {
        let (offset, time) = self.place(&parts);
        parts.to_record(batch, offset, time)
    }

    /// The error for the next record with this fault.
    pub(super) fn error(&self, fault: RecordFault) -> BatchError {
        BatchError::Record { index: self.index, position: self.position, fault }
    }
}

/// Checks every record of `batch` without building any.
pub(super) fn check_structure(header: &BatchHeader, batch: &[u8]) -> Result<(), BatchError> {
    let mut walk = Walk::new(*header);
    while walk.step(batch)?.is_some() {}
    Ok(())
}

/// The records of a batch, in offset order. The iterator ends after the first error.
#[derive(Clone, Debug)]
pub struct Records {
    walk: Walk,
    /// The batch with uncompressed records, or the error that prevents reading it. `None` at the end.
    batch: Option<Result<Bytes, BatchError>>,
}

impl Records {
    pub(super) fn new(header: BatchHeader, batch: Result<Bytes, BatchError>) -> Self {
        Self { walk: Walk::new(header), batch: Some(batch) }
    }
}

impl Iterator for Records {
    type Item = Result<Record, BatchError>;

    fn next(&mut self) -> Option<Self::Item> {
        let step = match self.batch.as_ref()? {
            Ok(batch) => self.walk.step(batch).map(|parts| parts.map(|parts| self.walk.record(batch, parts))),
            Err(error) => Err(*error),
        };
        if !matches!(step, Ok(Some(_))) {
            self.batch = None;
        }
        step.transpose()
    }
}
