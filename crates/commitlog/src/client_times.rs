//! Finds records by the times that Kafka's consumers see: the producer's time for a Kafka record and for a copy of
//! one, and the append time for all others.
//!
//! Producers' times need not rise, so the index of a segment cannot find them. The first lookup reads the log and notes
//! the latest time of each stretch. Later lookups read only the stretches that can hold the answer.

use std::ops::Range;

use liftbridge_types::{LeaderEpoch, Offset};

use crate::batch::{Batch, kafka_time};
use crate::error::ReadError;
use crate::kafka::NO_TIME;
use crate::reader::LogView;

/// The size of a stretch. A log of one terabyte has notes of 6 MiB.
const STRETCH_BYTES: usize = 4 * 1024 * 1024;
const READ_BYTES: usize = 1024 * 1024;

/// A record with its time, in milliseconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimedOffset {
    /// The offset of the record.
    pub offset: Offset,
    /// Its time.
    pub time: i64,
    /// The epoch of its batch.
    pub leader_epoch: LeaderEpoch,
}

/// Which record to find.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimeGoal {
    /// The first one with this time or a later one.
    AtOrAfter(i64),
    /// The first one with the latest time.
    Latest,
}

/// How far a lookup has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimeSearch {
    /// The answer. `None` = there is no such record.
    Done(Option<TimedOffset>),
    /// One more stretch is noted. Ask again.
    Unfinished,
}

#[derive(Clone, Debug)]
struct Stretch {
    offsets: Range<Offset>,
    bytes: usize,
    /// No record of the stretch has a later time. The record with this time may be gone.
    latest: i64,
}

/// The notes about one log. They hold for as long as no committed record is replaced.
#[derive(Debug, Default)]
pub struct ClientTimes {
    stretches: Vec<Stretch>,
}

impl ClientTimes {
    /// Looks among the records before `end`, which must be committed. Reads a few megabytes. Blocks on file I/O.
    ///
    /// # Errors
    /// When the log cannot be read. Damaged records are skipped.
    pub fn search(&mut self, view: &LogView, goal: TimeGoal, end: Offset) -> Result<TimeSearch, ReadError> {
        let start = view.log_start();
        self.stretches.drain(..self.stretches.partition_point(|stretch| stretch.offsets.end <= start));
        let noted_end = self.stretches.last().map_or(start, |last| last.offsets.end);
        let wanted = match goal {
            TimeGoal::AtOrAfter(time) => time,
            TimeGoal::Latest if noted_end < end => return self.note_more(view, noted_end..end),
            TimeGoal::Latest => self.stretches.iter().map(|stretch| stretch.latest).max().unwrap_or(0).max(0),
        };
        let Some(stretch) = self.stretches.iter_mut().find(|stretch| stretch.latest >= wanted) else {
            return if noted_end < end { self.note_more(view, noted_end..end) } else { Ok(TimeSearch::Done(None)) };
        };
        let (mut found, mut latest) = (None, NO_TIME);
        let offsets = stretch.offsets.start.max(start)..stretch.offsets.end;
        visit(view, &offsets, usize::MAX, |batch| {
            if found.is_none() {
                visit_times(batch, |offset, time| {
                    if offset >= start && found.is_none() {
                        latest = latest.max(time);
                        let leader_epoch = batch.header().leader_epoch;
                        found = (time >= wanted).then_some(TimedOffset { offset, time, leader_epoch });
                    }
                });
            }
        })?;
        if found.is_some() {
            return Ok(TimeSearch::Done(found.filter(|found| found.offset < end)));
        }
        // Retention or compaction has removed the record with the noted time.
        stretch.latest = latest;
        Ok(TimeSearch::Unfinished)
    }

    fn note_more(&mut self, view: &LogView, offsets: Range<Offset>) -> Result<TimeSearch, ReadError> {
        let (mut bytes, mut latest) = (0, NO_TIME);
        let end = visit(view, &offsets, STRETCH_BYTES, |batch| {
            bytes += batch.bytes().len();
            latest = latest.max(batch.latest_client_time());
        })?;
        match self.stretches.last_mut().filter(|last| last.bytes < STRETCH_BYTES) {
            Some(last) => {
                (last.offsets.end, last.bytes, last.latest) = (end, last.bytes + bytes, last.latest.max(latest))
            }
            None => self.stretches.push(Stretch { offsets: offsets.start..end, bytes, latest }),
        }
        Ok(TimeSearch::Unfinished)
    }
}

/// Visits the batches at `offsets` until they have `bytes_max` bytes. Returns the offset at which it stopped.
fn visit(
    view: &LogView,
    offsets: &Range<Offset>,
    bytes_max: usize,
    mut visit: impl FnMut(&Batch),
) -> Result<Offset, ReadError> {
    let (mut reader, mut bytes) = (view.reader(offsets.start), 0);
    while bytes < bytes_max {
        match reader.read(offsets.end, READ_BYTES) {
            Ok(batches) if batches.is_empty() => return Ok(offsets.end),
            Ok(batches) => batches.iter().for_each(|batch| {
                bytes += batch.bytes().len();
                visit(batch);
            }),
            Err(ReadError::Damaged { .. }) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(reader.next_offset())
}

impl Batch {
    /// The latest time that Kafka's consumers see in this batch, in milliseconds since 1970. -1 if it has none.
    pub fn latest_client_time(&self) -> i64 {
        match self.header() {
            header if header.record_count == 0 => NO_TIME,
            header if header.is_kafka => self.kafka_section().map_or(NO_TIME, |section| section.head().max_time),
            _ => {
                let mut latest = NO_TIME;
                visit_times(self, |_, time| latest = latest.max(time));
                latest
            }
        }
    }

    /// The first record among `offsets` for which Kafka's consumers see this time or a later one.
    pub fn find_client_time(&self, wanted: i64, offsets: &Range<Offset>) -> Option<TimedOffset> {
        let (mut found, leader_epoch) = (None, self.header().leader_epoch);
        visit_times(self, |offset, time| {
            if found.is_none() && time >= wanted && offsets.contains(&offset) {
                found = Some(TimedOffset { offset, time, leader_epoch });
            }
        });
        found
    }
}

/// Visits the offset and the time of each record. A malformed record is left to its readers, who report it.
fn visit_times(batch: &Batch, mut visit: impl FnMut(Offset, i64)) {
    let header = batch.header();
    if !header.is_kafka {
        let Ok(open) = batch.open() else { return };
        let append_time = kafka_time(header.append_time);
        open.records().for_each(|record| visit(record.offset, record.producer_time().unwrap_or(append_time)));
    } else if let Ok(records) = batch.kafka_records() {
        let _ = records.visit(|_, record| {
            visit(header.base_offset.plus(record.offset_delta.into()), record.time);
            Ok(())
        });
    }
}
