//! Rewrites segments without the records that have a newer one. This module writes the new file and does not change
//! the old ones.
//!
//! No file is written as long as no record is removed. So a segment that is already compacted is only read. Small
//! neighbouring segments are merged into one file. No batch in it covers offsets of two old segments, so the file is
//! still usable if a crash leaves only some of the old files.

use std::io::{self, IoSlice};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_types::{Offset, Timestamp};

use crate::batch::condenser::{Condenser, Fate};
use crate::batch::{Batch, BatchError, BatchHeader, BatchRole, KAFKA_NULL_HEADER, KAFKA_NULL_MARK};
use crate::batch_scanner::{BatchScanner, OFFSETS_IN_SEGMENT_MAX, Scanned};
use crate::compaction::decisions::Decisions;
use crate::compaction::newest_keys::NewestKeys;
use crate::compaction::{CompactedSegment, CompactionError, OutputLimits, Watch, open};
use crate::error::LogError;
use crate::file_copy::copy_range;
use crate::file_names;
use crate::kafka::KafkaRecord;
use crate::record::RecordParts;
use crate::segment::Segment;
use crate::segment_walk::{WalkPlan, walk};
use crate::storage::{Storage, StorageFile};
use crate::stored_times::StoredTimes;

/// How many bytes are written at once.
const WRITE_BYTES: usize = 1024 * 1024;
/// How many bytes are written between two syncs. With a single sync at the end, the syncs of the log would have to
/// wait for it.
const SYNC_BYTES: u64 = 16 * 1024 * 1024;
/// The most segments merged into one file. Each of them costs the log a sync when the new file is put in place.
const MERGED_SEGMENTS_MAX: usize = 16;

/// Decides which records stay.
#[derive(Clone, Copy)]
pub(crate) struct Rule<'a> {
    /// The records that have a newer one with the same key.
    pub(crate) keys: &'a NewestKeys,
    /// The current time.
    pub(crate) now: Timestamp,
    /// The bytes of earlier records may be a hole.
    pub(crate) log_start: Offset,
    /// The tombstones before this offset go. An earlier pass has removed the values that they delete.
    pub(crate) tombstones_end: Offset,
    /// When the records of the segment were stored. Their own times may be wrong.
    pub(crate) stored_times: Option<StoredTimes>,
    /// All older records that a record before this offset replaced are gone.
    pub(crate) compared_end: Offset,
    /// The offsets whose stamps have to stay, ascending and without overlap. `None` = all.
    pub(crate) needed_stamps: Option<&'a [Range<Offset>]>,
    pub(crate) decisions: &'a Decisions,
    /// If set, only these offsets decide. Ascending and without overlap.
    pub(crate) removed: Option<&'a [Range<Offset>]>,
}

impl Rule<'_> {
    /// Only committed tombstones have removed older values. Damage can hide the outcome of a transaction.
    fn for_batch(&self, batch: &Batch) -> Self {
        let keeps_tombstones = batch.header().base_offset >= self.tombstones_end || !self.decisions.is_committed(batch);
        if keeps_tombstones { Self { tombstones_end: Offset::ZERO, ..*self } } else { *self }
    }

    fn needs_stamp(&self, batch: &BatchHeader) -> bool {
        self.needed_stamps.is_none_or(|needed| overlaps(needed, &(batch.base_offset..batch.end_offset())))
    }

    fn fate(&self, batch: &BatchHeader, offset: Offset, record: &RecordParts<'_>) -> Fate {
        if let Some(removed) = self.removed {
            return if overlaps(removed, &(offset..offset.next())) { Fate::Goes } else { Fate::Stays };
        }
        let has_expired = || batch.may_expire && record.has_expired(self.append_time(batch, record), self.now);
        match record.key {
            Some(key) if self.keys.is_replaced(key, offset) => Fate::Goes,
            Some(_) if offset < self.tombstones_end && (is_null(record) || has_expired()) => Fate::Goes,
            // Another replica may still have the older value and must learn that it was replaced.
            Some(_) if offset < self.compared_end && has_expired() && !record.is_remains() => Fate::Expires,
            None if has_expired() => Fate::Goes,
            _ => Fate::Stays,
        }
    }

    /// Whether a record of a Kafka producer stays. Such records do not expire.
    fn keeps_kafka(&self, offset: Offset, record: &KafkaRecord<'_>) -> bool {
        if let Some(removed) = self.removed {
            return !overlaps(removed, &(offset..offset.next()));
        }
        let is_spent_tombstone = record.value.is_none() && offset < self.tombstones_end;
        !record.key.is_some_and(|key| is_spent_tombstone || self.keys.is_replaced(key, offset))
    }

    /// The append time of the batch, corrected so that the record gets the time when it was stored.
    fn append_time(&self, batch: &BatchHeader, record: &RecordParts<'_>) -> Timestamp {
        let Some(stored_times) = self.stored_times else { return batch.append_time };
        let time = Timestamp::from_nanos(batch.append_time.as_nanos().saturating_add(record.time_delta));
        Timestamp::from_nanos(stored_times.of(time).as_nanos().saturating_sub(record.time_delta))
    }
}

/// Whether one of these ranges has some of the `offsets`. They are ascending and do not overlap each other.
pub(crate) fn overlaps(ranges: &[Range<Offset>], offsets: &Range<Offset>) -> bool {
    let next = ranges.get(ranges.partition_point(|range| range.end <= offsets.start));
    next.is_some_and(|range| range.start < offsets.end)
}

/// Whether the record is a copy of a Kafka record without a value.
fn is_null(record: &RecordParts<'_>) -> bool {
    let mark = (KAFKA_NULL_HEADER.as_bytes(), KAFKA_NULL_MARK.as_bytes());
    record.value.is_empty() && record.headers().any(|header| header == mark)
}

/// A new segment that is being written.
pub(crate) struct Rewrite<'a> {
    storage: &'a dyn Storage,
    limits: OutputLimits,
    /// The segments whose records it contains.
    replaced: Vec<Arc<Segment>>,
    /// The new file. `None` as long as it would equal the file of the first segment.
    output: Option<Output>,
    /// Its size, including bytes that are not written yet.
    bytes: u64,
    condenser: Condenser,
    dropped_count: u64,
    /// Whether a segment had a hole. Without the new file, each pass would copy that segment again.
    replaces_hole: bool,
}

struct Output {
    /// The segment whose name and key the new file gets.
    first: Arc<Segment>,
    file: Arc<dyn StorageFile>,
    name: String,
    synced_bytes: u64,
}

impl<'a> Rewrite<'a> {
    /// An empty one.
    pub(crate) fn new(storage: &'a dyn Storage, limits: OutputLimits) -> Self {
        let condenser = Condenser::default();
        Self {
            storage,
            limits,
            replaced: Vec::new(),
            output: None,
            bytes: 0,
            condenser,
            dropped_count: 0,
            replaces_hole: false,
        }
    }

    /// Whether `segment` can be added to the same file.
    pub(crate) fn has_room_for(&self, segment: &Segment) -> bool {
        let Some(first) = self.replaced.first() else { return true };
        let bytes_max = self.limits.segment_bytes_max.min(u64::from(u32::MAX));
        self.replaced.len() < MERGED_SEGMENTS_MAX
            && self.replaced.last().is_some_and(|last| last.end() == segment.base())
            && segment.key().is_some() == first.key().is_some()
            && self.bytes + segment.log_bytes() <= bytes_max
            && segment.end().since(first.base()) <= OFFSETS_IN_SEGMENT_MAX
            && self.limits.merged_age_max.is_none_or(|age_max| self.age_with(segment) <= age_max)
            && !self.goes_back_with(segment)
    }

    /// Whether times would go back if `segment` were added. Within a segment, times must increase.
    fn goes_back_with(&self, segment: &Segment) -> bool {
        let newest = self.replaced.iter().rev().find_map(|replaced| replaced.times()).map(|(_, newest)| newest);
        newest.zip(segment.times()).is_some_and(|(newest, (first, _))| first <= newest)
    }

    /// The time between the first and the newest record if `segment` were added.
    fn age_with(&self, segment: &Segment) -> Duration {
        let first = self.replaced.iter().find_map(|replaced| replaced.extent().times).map(|(first, _)| first);
        let newest = segment.extent().times.map(|(_, newest)| newest);
        first.zip(newest).map_or(Duration::ZERO, |(first, newest)| newest.since(first))
    }

    /// Adds the remaining records of a segment. Returns false and adds none of them if some bytes do not verify.
    pub(crate) fn add(
        &mut self,
        segment: &Arc<Segment>,
        rule: &Rule<'_>,
        watch: &mut Watch<'_>,
    ) -> Result<bool, CompactionError> {
        if segment.extent().damaged.iter().any(|offsets| offsets.end > rule.log_start) {
            return Ok(false);
        }
        let source = open(self.storage, segment)?;
        if let Some(first) = self.replaced.first().cloned() {
            self.begin_output(&first, first.log_bytes(), watch)?;
        }
        let begin = self.bytes;
        let limit = segment.log_bytes();
        let mut scanner = BatchScanner::new(&*source, segment.log_name(), 0, limit, segment.base());
        let mut dropped_count = 0;
        let mut follows_hole = false;
        let mut has_hole = false;
        while let Some(scanned) = scanner.step()? {
            if let Scanned::Damaged { resume: Some((_, offset)), .. } = scanned
                && segment.base() < offset
                && offset <= rule.log_start
            {
                // A crash may have left intact batches between the zeros. They go, too.
                self.undo(begin)?;
                follows_hole = true;
                continue;
            }
            let Scanned::Batch { file_position, batch } = scanned else { return self.undo(begin) };
            let Ok(batch) = segment.open_batch(batch) else { return self.undo(begin) };
            if std::mem::take(&mut follows_hole) {
                self.begin_output(segment, 0, watch)?;
                self.condenser.cover(segment.base(), batch.header());
                has_hole = true;
            }
            watch.advance(batch.bytes().len() as u64)?;
            let Ok(dropped) = self.condense(batch, rule) else { return self.undo(begin) };
            dropped_count += u64::from(dropped);
            if self.output.is_none() && dropped == 0 {
                self.condenser.clear();
                continue;
            }
            self.begin_output(segment, file_position, watch)?;
            if self.condenser.bytes() >= WRITE_BYTES {
                let settled = self.condenser.take_settled();
                self.write(settled)?;
            }
        }
        let rest = self.condenser.take_all();
        self.write(rest)?;
        if self.output.is_none() {
            self.bytes = limit;
        }
        self.dropped_count += dropped_count;
        self.replaces_hole |= has_hole;
        self.replaced.push(Arc::clone(segment));
        Ok(true)
    }

    /// Adds what stays of a batch, and returns how many of its records go.
    fn condense(&mut self, batch: Batch, rule: &Rule<'_>) -> Result<u32, BatchError> {
        let batch =
            if rule.decisions.is_needless_marker(&batch) { batch.header_alone(BatchRole::Plain) } else { batch };
        let header = batch.header();
        let rule = rule.for_batch(&batch);
        let fate = |offset, record: &RecordParts<'_>| rule.fate(header, offset, record);
        match header.is_kafka {
            _ if rule.decisions.is_aborted(&batch) => {
                self.condenser.push(&batch, rule.needs_stamp(header), |_, _| Fate::Goes)
            }
            true => self.condenser.push_kafka(&batch, rule.needs_stamp(header), |at, it| rule.keeps_kafka(at, it)),
            false => self.condenser.push(&batch, rule.needs_stamp(header), fate),
        }
    }

    /// Creates the new file if there is none, with the first `bytes` bytes of a segment.
    fn begin_output(&mut self, first: &Arc<Segment>, bytes: u64, watch: &mut Watch<'_>) -> Result<(), CompactionError> {
        if self.output.is_some() {
            return Ok(());
        }
        let source = open(self.storage, first)?;
        let file = watch.workbench.create(self.storage, first.base())?;
        let name = file_names::compacted(first.base());
        let mut copied = 0;
        while copied < bytes {
            let end = bytes.min(copied + SYNC_BYTES);
            copy_range(&*source, first.log_name(), copied..end, &*file, &name, copied)?;
            file.sync().map_err(|e| LogError::new("sync", &name, e))?;
            watch.advance(end - copied)?;
            copied = end;
        }
        self.output = Some(Output { first: Arc::clone(first), file, name, synced_bytes: copied });
        self.bytes = copied;
        Ok(())
    }

    /// Writes complete batches.
    fn write(&mut self, batches: Vec<u8>) -> Result<(), CompactionError> {
        let Some(output) = self.output.as_mut().filter(|_| !batches.is_empty()) else { return Ok(()) };
        let bytes = match output.first.key() {
            Some(key) => key.seal_each(&batches.into()).map_err(CompactionError::Key)?,
            None => batches,
        };
        let written = output.file.append(self.bytes, &mut [IoSlice::new(&bytes)]);
        written.map_err(|e| LogError::new("write", &output.name, e))?;
        self.bytes += bytes.len() as u64;
        if self.bytes - output.synced_bytes >= SYNC_BYTES {
            output.file.sync().map_err(|e| LogError::new("sync", &output.name, e))?;
            output.synced_bytes = self.bytes;
        }
        Ok(())
    }

    /// Removes what was written of a segment that began at `begin`.
    fn undo(&mut self, begin: u64) -> Result<bool, CompactionError> {
        self.condenser.clear();
        if let Some(output) = &mut self.output {
            output.file.truncate(begin).map_err(|e| LogError::new("truncate", &output.name, e))?;
            output.synced_bytes = output.synced_bytes.min(begin);
        }
        self.bytes = begin;
        Ok(false)
    }

    /// Returns the new segment, which is durable. `None` if it would equal the old one.
    ///
    /// The file is read again to build its index and to check it, so that a wrong bit does not destroy intact old
    /// records.
    pub(crate) fn finish(self, watch: &Watch<'_>) -> Result<Option<CompactedSegment>, CompactionError> {
        let is_worth_it = self.replaced.len() > 1 || self.dropped_count > 0 || self.replaces_hole;
        let (Some(output), Some(first), Some(last), true) =
            (self.output, self.replaced.first(), self.replaced.last(), is_worth_it)
        else {
            watch.workbench.discard(self.storage);
            return Ok(None);
        };
        let Output { file, name, .. } = output;
        file.sync().map_err(|e| LogError::new("sync", &name, e))?;
        let plan = WalkPlan {
            index_interval_bytes: self.limits.index_interval_bytes,
            ..WalkPlan::whole(&name, first.base(), self.bytes, last.end())
        };
        let walked = walk(&*file, &plan)?;
        let is_whole = walked.extent.damaged.is_empty()
            && walked.newer_version.is_none()
            && (walked.extent.end, walked.extent.log_bytes) == (last.end(), self.bytes);
        if !is_whole {
            return Err(LogError::new("read back", &name, io::ErrorKind::InvalidData.into()).into());
        }
        let segment = Segment::walked(first.base(), walked.extent, walked.index).with_key_of(first);
        segment.adopt_file(&file);
        let (replaced, dropped_count) = (self.replaced, self.dropped_count);
        Ok(Some(CompactedSegment { replaced, segment, file, file_name: name, dropped_count }))
    }
}
