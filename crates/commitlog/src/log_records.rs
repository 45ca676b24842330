//! Reads a log record by record.

use std::vec;

use liftbridge_types::Offset;

use crate::batch::{Batch, BatchHeader, Records};
use crate::error::ReadError;
use crate::reader::{ForwardReader, LogView};
use crate::record::Record;
use crate::shared::segment_for;
use crate::transactions::BatchOutcome;

/// Bytes of batches read at once.
const READ_BYTES: usize = 64 * 1024;

impl LogView {
    /// The records from `start` on, in offset order. Starts with the oldest remaining record if that is later.
    ///
    /// The iterator ends at the current end of the log. If it is called again later, it continues with newly appended
    /// records. Damage is reported as one error with its offsets, and the records after it follow. Any other error
    /// ends the iterator. Blocks on file I/O.
    ///
    /// It leaves out aborted records, and stops at the first record of an open transaction.
    pub fn records(&self, start: Offset) -> LogRecords {
        LogRecords::new(self.clone(), start, false)
    }

    /// The record at `offset`. `None` if it is not written yet, or retention or compaction removed it. Blocks on file
    /// I/O.
    ///
    /// # Errors
    /// When the record is damaged, the storage fails, or the log was deleted.
    pub fn get(&self, offset: Offset) -> Result<Option<Record>, ReadError> {
        let mut records = LogRecords { end: offset.next(), ..self.records(offset) };
        Ok(records.next().transpose()?.filter(|record| record.offset == offset))
    }
}

/// An iterator over the records of a log, from [`LogView::records`].
#[derive(Debug)]
pub struct LogRecords {
    view: LogView,
    reader: ForwardReader,
    next: Offset,
    /// Batches that begin at or after this offset are not read.
    end: Offset,
    /// Whether to leave out records that are not durable yet.
    is_durable_only: bool,
    batches: vec::IntoIter<Batch>,
    /// The current batch.
    current: Option<(BatchHeader, Records)>,
    /// Whether an error ended the iterator.
    is_over: bool,
}

impl LogRecords {
    pub(crate) fn new(view: LogView, start: Offset, is_durable_only: bool) -> Self {
        let reader = view.reader(start);
        let batches = Vec::new().into_iter();
        Self { view, reader, next: start, end: Offset::MAX, is_durable_only, batches, current: None, is_over: false }
    }

    /// The offset of the next record. It may be later if records were removed.
    pub fn next_offset(&self) -> Offset {
        self.next
    }

    /// Reads more batches. Returns false if there are none.
    fn fill(&mut self) -> Result<bool, ReadError> {
        let shared = &self.view.shared;
        let log_end = if self.is_durable_only { shared.durable_end() } else { shared.log_end() };
        let end = log_end.min(self.end);
        self.next = self.next.max(shared.log_start());
        let batches = match self.view.read_tail(self.next, end, READ_BYTES) {
            Some(batches) => batches,
            None => {
                if self.reader.next_offset() != self.next {
                    self.reader = self.view.reader(self.next);
                }
                let read = self.reader.read(end, READ_BYTES);
                if !matches!(&read, Ok(batches) if !batches.is_empty()) {
                    self.next = self.next.max(self.reader.next_offset());
                }
                read?
            }
        };
        self.batches = batches.into_iter();
        Ok(self.batches.len() > 0)
    }

    /// The error for a batch that cannot be used although its checksums match. The rest of it is skipped.
    fn unreadable(&mut self, header: &BatchHeader) -> ReadError {
        let offsets = self.next..header.end_offset();
        self.next = offsets.end;
        let segments = self.view.shared.segments();
        let segment = segment_for(&segments, header.base_offset).and_then(|index| segments.get(index));
        let file_position = segment.map_or(0, |segment| {
            let delta = header.base_offset.since(segment.base());
            segment.look_up(&*self.view.shared.storage, &mut None, |index| index.position_of_offset(delta))
        });
        let file = segment.map(|segment| segment.log_name().to_owned()).unwrap_or_default();
        ReadError::Damaged { offsets, file, file_position }
    }
}

impl Iterator for LogRecords {
    type Item = Result<Record, ReadError>;

    fn next(&mut self) -> Option<Self::Item> {
        while !self.is_over {
            if let Some((header, records)) = &mut self.current {
                let header = *header;
                match records.next() {
                    // The batch may begin before the requested offset.
                    Some(Ok(record)) if record.offset < self.next => {}
                    Some(Ok(record)) => {
                        self.next = record.offset.next();
                        return Some(Ok(record));
                    }
                    Some(Err(_)) => {
                        self.current = None;
                        return Some(Err(self.unreadable(&header)));
                    }
                    None => {
                        self.next = self.next.max(header.end_offset());
                        self.current = None;
                    }
                }
                continue;
            }
            if let Some(batch) = self.batches.next() {
                match self.view.outcome_of(&batch) {
                    BatchOutcome::Committed => self.current = Some((*batch.header(), batch.records())),
                    BatchOutcome::Unknown if batch.header().end_offset() > self.view.log_start() => {
                        return Some(Err(self.unreadable(batch.header())));
                    }
                    BatchOutcome::Aborted | BatchOutcome::Unknown => {
                        self.next = self.next.max(batch.header().end_offset())
                    }
                    BatchOutcome::Open => {
                        self.batches = vec::IntoIter::default();
                        return None;
                    }
                }
            } else {
                match self.fill() {
                    Ok(true) => {}
                    Ok(false) => return None,
                    Err(error) => {
                        self.is_over = !matches!(error, ReadError::Damaged { .. });
                        return Some(Err(error));
                    }
                }
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use liftbridge_types::{LeaderEpoch, Timestamp};

    use super::*;
    use crate::batch::BatchBuilder;
    use crate::commit_log::CommitLog;
    use crate::options::LogOptions;
    use crate::storage::{FaultyVolume, Volume};

    /// Appends batches of one, two, three … records to small segments. The value of each record is its offset.
    fn fill(log: &mut CommitLog, batch_count: u64) {
        for record_count in 1..=batch_count {
            let mut builder = BatchBuilder::new();
            let base = log.log_end().get();
            (base..base + record_count).for_each(|n| builder.push(None, n.to_string().as_bytes(), &[]).unwrap());
            log.append(&mut builder, LeaderEpoch::new(1), Timestamp::EPOCH).unwrap();
        }
    }

    fn open(volume: &FaultyVolume, tail_bytes_max: usize) -> CommitLog {
        let options = LogOptions { segment_bytes_max: 500, tail_bytes_max, ..LogOptions::default() };
        CommitLog::open(volume.directory("log"), options).unwrap().0
    }

    fn offsets(records: &mut LogRecords) -> Vec<u64> {
        let offset = |record: Record| {
            assert_eq!(record.value, record.offset.to_string());
            record.offset.get()
        };
        records.map(|record| offset(record.unwrap())).collect()
    }

    #[test]
    fn every_record_comes_once_from_any_offset_on_with_and_without_memory() {
        for tail_bytes_max in [0, 300, 1 << 20] {
            let mut log = open(&FaultyVolume::new(1), tail_bytes_max);
            fill(&mut log, 12);
            let view = log.view();
            for start in 0..80 {
                assert_eq!(offsets(&mut view.records(Offset::new(start))), (start..78).collect::<Vec<_>>());
                let record = view.get(Offset::new(start)).unwrap();
                assert_eq!(record.map(|record| record.offset.get()), (start < 78).then_some(start));
            }
        }
    }

    #[test]
    fn an_iterator_at_the_end_continues_with_newer_records() {
        let mut log = open(&FaultyVolume::new(1), 300);
        let mut records = log.view().records(Offset::ZERO);
        assert!(records.next().is_none());
        for batch_count in [1, 4, 30] {
            let begin = log.log_end().get();
            fill(&mut log, batch_count);
            assert_eq!(offsets(&mut records), (begin..log.log_end().get()).collect::<Vec<_>>());
            assert_eq!(records.next_offset(), log.log_end());
        }
    }

    #[test]
    fn damage_is_one_error_and_the_records_behind_it_follow() {
        let volume = FaultyVolume::new(1);
        let mut log = open(&volume, 0);
        fill(&mut log, 3);
        log.sync().unwrap();
        volume.flip_bit("log/00000000000000000000.log", 100, 1).unwrap();
        let read: Vec<_> = log.view().records(Offset::ZERO).collect();
        assert!(
            matches!(&read[1], Err(ReadError::Damaged { offsets, .. }) if *offsets == (Offset::new(1)..Offset::new(3)))
        );
        assert_eq!(read.iter().filter(|read| read.is_ok()).count(), 4);
        assert!(log.view().get(Offset::new(2)).is_err());
        assert!(log.view().get(Offset::new(3)).unwrap().is_some());
    }

    #[test]
    fn a_deleted_log_ends_with_an_error() {
        let mut log = open(&FaultyVolume::new(1), 300);
        fill(&mut log, 2);
        let mut records = log.view().records(Offset::ZERO);
        log.mark_deleted();
        assert!(matches!(records.next(), Some(Err(ReadError::Deleted))));
        assert!(records.next().is_none());
    }
}
