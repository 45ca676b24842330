//! Reads a log forward, across segments, and continues after damage and deleted segments. The caller decides how far
//! a reader may go.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use liftbridge_types::{Offset, Timestamp};

use crate::batch::Batch;
use crate::batch_scanner::{BatchScanner, Scanned};
use crate::error::ReadError;
use crate::open_segment::OpenSegment;
use crate::reverse_reader::ReverseReader;
use crate::segment::Segment;
use crate::shared::{Segments, Shared, segment_for};
use crate::storage::StorageFile;

/// The reading side of a log, shared by any number of readers. It never waits for the I/O of the appender.
#[derive(Clone, Debug)]
pub struct LogView {
    pub(crate) shared: Arc<Shared>,
}

/// The size and age of one segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SegmentSummary {
    /// The offsets that it covers.
    pub offsets: Range<Offset>,
    /// Bytes of its batches.
    pub bytes: u64,
    /// The number of its records.
    pub record_count: u64,
    /// The times of its first and its newest record. `None` if it has none that can be read.
    pub times: Option<(Timestamp, Timestamp)>,
}

impl LogView {
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        Self { shared }
    }

    /// The first offset that the log still keeps.
    pub fn log_start(&self) -> Offset {
        self.shared.log_start()
    }

    /// The offset that the next record gets.
    pub fn log_end(&self) -> Offset {
        self.shared.log_end()
    }

    /// Records from this offset on may have replaced older ones that this log still has. 0 if it was never compacted.
    pub fn compared_end(&self) -> Offset {
        self.shared.compared_end()
    }

    /// Bytes of batches in the log.
    pub fn size_bytes(&self) -> u64 {
        self.shared.segments().iter().map(|segment| segment.kept_bytes()).sum()
    }

    /// The segments, oldest first. The last one is active, and the others are sealed.
    pub fn segments(&self) -> Vec<SegmentSummary> {
        let summary = |segment: &Arc<Segment>| {
            let extent = segment.extent();
            let (offsets, times) = (segment.base()..extent.end, segment.times());
            SegmentSummary { offsets, bytes: extent.log_bytes, record_count: extent.record_count, times }
        };
        self.shared.segments().iter().map(summary).collect()
    }

    /// A reader that starts at `start`, or at the oldest remaining record if that is later.
    pub fn reader(&self, start: Offset) -> ForwardReader {
        ForwardReader { shared: self.shared.clone(), next: start, place: None, decrypts: true }
    }

    /// Opens the segment with this offset for reads of single batches. `None` if that fails. Blocks on file I/O.
    pub fn open_segment(&self, offset: Offset) -> Option<OpenSegment> {
        OpenSegment::open(&self.shared, offset)
    }

    /// Whether the log has this offset in that segment now.
    pub fn has_in(&self, segment: &OpenSegment, offset: Offset) -> bool {
        offset >= self.log_start() && segment.is_for(&self.shared, offset)
    }

    /// The same for a caller that needs only headers, and so no key.
    pub(crate) fn header_reader(&self, start: Offset) -> ForwardReader {
        ForwardReader { decrypts: false, ..self.reader(start) }
    }

    /// A reader that starts with the record before `end` and goes backwards.
    pub fn reverse_reader(&self, end: Offset) -> ReverseReader {
        ReverseReader::new(self.shared.clone(), end)
    }

    /// Batches that begin before `end` and are still in memory, starting with the one that contains `start`. Returns
    /// complete batches, at least one and up to about `bytes_max` bytes. `None` if `start` is not in memory: read it
    /// with a [`ForwardReader`] then. Never blocks on I/O.
    pub fn read_tail(&self, start: Offset, end: Offset, bytes_max: usize) -> Option<Vec<Batch>> {
        self.shared.tail.read().read(start, end, bytes_max)
    }
}

/// Reads batches in offset order. It skips batches that retention deletes meanwhile.
#[derive(Debug)]
pub struct ForwardReader {
    shared: Arc<Shared>,
    next: Offset,
    place: Option<ReadPosition>,
    decrypts: bool,
}

/// The file and the position where a reader continues.
#[derive(Debug)]
struct ReadPosition {
    segment: Arc<Segment>,
    file: Arc<dyn StorageFile>,
    file_position: u64,
}

/// The result of reading from one segment.
enum Found {
    /// One or more batches.
    Batches(Vec<Batch>),
    /// The next batch begins at or after the requested end.
    End,
    /// The segment has no more batches.
    SegmentEnd,
    /// Bytes that do not verify, and the offset of the next valid batch.
    Damage { file_position: u64, resume: Offset },
}

impl ForwardReader {
    /// The offset of the next record. It may be later if compaction or retention has removed records.
    pub fn next_offset(&self) -> Offset {
        self.next
    }

    /// The next batches, verified and complete, that begin before `end`. Returns at least one and up to about
    /// `bytes_max` bytes. Empty if there are none. The first batch may begin before the requested offset, and the
    /// last one may end after `end`: the caller skips those records. Blocks on file I/O.
    ///
    /// # Errors
    /// [`ReadError::Damaged`] when the next bytes do not verify. The reader has already moved past the damage, so the
    /// next call continues there. Other errors when the storage fails or the log was deleted.
    pub fn read(&mut self, end: Offset, bytes_max: usize) -> Result<Vec<Batch>, ReadError> {
        loop {
            if self.shared.is_deleted() {
                return Err(ReadError::Deleted);
            }
            self.next = self.next.max(self.shared.log_start());
            if self.next >= end.min(self.shared.log_end()) {
                return Ok(Vec::new());
            }
            let Some(mut place) = self.take_place()? else { return Ok(Vec::new()) };
            match self.look(&mut place, end, bytes_max)? {
                Found::Batches(batches) => {
                    self.next = batches.last().map_or(self.next, |last| last.header().end_offset());
                    self.place = Some(place);
                    return Ok(batches);
                }
                Found::End => {
                    self.place = Some(place);
                    return Ok(Vec::new());
                }
                Found::SegmentEnd => self.leave(&place.segment)?,
                Found::Damage { file_position, resume } => {
                    // The log may have moved its start, and freed these bytes, during the read.
                    let from = self.next.max(self.shared.log_start());
                    self.next = from.max(resume);
                    let file = place.segment.log_name().to_owned();
                    self.place = Some(place);
                    // Damage in batches before the requested offset does not matter.
                    if from < self.next {
                        return Err(ReadError::Damaged { offsets: from..self.next, file, file_position });
                    }
                }
            }
        }
    }

    /// The place where the last read ended, or one found through the index. `None` if the log has no segments.
    fn take_place(&mut self) -> Result<Option<ReadPosition>, ReadError> {
        loop {
            let segments = self.shared.segments();
            let found = segment_for(&segments, self.next).and_then(|i| segments.get(i));
            let Some(segment) = found else { return Ok(None) };
            if let Some(place) = self.place.take().filter(|place| Arc::ptr_eq(&place.segment, segment)) {
                return Ok(Some(place));
            }
            let file = match segment.open_file(&*self.shared.storage) {
                Ok(file) => file,
                Err(error) if error.source.kind() == io::ErrorKind::NotFound && self.lists_others(&segments) => {
                    continue;
                }
                Err(error) => return Err(error.into()),
            };
            let delta = self.next.since(segment.base());
            let file_position =
                segment.look_up(&*self.shared.storage, &mut None, |index| index.position_of_offset(delta));
            // Compaction may have replaced the file of this segment, so that the opened file is the new one.
            if self.lists_others(&segments) {
                continue;
            }
            return Ok(Some(ReadPosition { segment: segment.clone(), file, file_position }));
        }
    }

    /// Whether retention or compaction has changed the list of segments since `segments` was taken.
    fn lists_others(&self, segments: &Segments) -> bool {
        !Arc::ptr_eq(segments, &self.shared.segments())
    }

    /// Reads from `place` and moves it past the batches that were read.
    fn look(&self, place: &mut ReadPosition, end: Offset, bytes_max: usize) -> Result<Found, ReadError> {
        let ReadPosition { segment, file, file_position: position } = place;
        let limit = segment.log_bytes();
        let mut scanner = BatchScanner::new(&**file, segment.log_name(), *position, limit, segment.base())
            .with_window(bytes_max as u64);
        let mut batches = Vec::new();
        let mut bytes = 0;
        // After the first batch, only batches that the same read of the file has loaded are added.
        while batches.is_empty() || (bytes < bytes_max && scanner.holds_next()) {
            let Some(scanned) = scanner.step()? else { break };
            match scanned {
                Scanned::Batch { batch, .. } if batch.header().end_offset() <= self.next => {}
                Scanned::Batch { batch, .. } if batch.header().base_offset >= end => {
                    return Ok(if batches.is_empty() { Found::End } else { Found::Batches(batches) });
                }
                Scanned::Batch { file_position, batch } => {
                    let resume = batch.header().end_offset();
                    match if self.decrypts { segment.open_batch(batch) } else { Ok(batch) } {
                        Ok(batch) => {
                            bytes += batch.bytes().len();
                            batches.push(batch);
                        }
                        Err(_) if !batches.is_empty() => break,
                        Err(_) => {
                            *position = scanner.file_position();
                            return Ok(Found::Damage { file_position, resume });
                        }
                    }
                }
                // The next read finds the damage after these batches again and reports it.
                Scanned::Damaged { .. } if !batches.is_empty() => break,
                Scanned::Damaged { file_position, resume, .. } => {
                    let (resume_position, resume) = resume.unwrap_or((limit, segment.end()));
                    *position = resume_position;
                    return Ok(Found::Damage { file_position, resume });
                }
            }
            *position = scanner.file_position();
        }
        Ok(if batches.is_empty() { Found::SegmentEnd } else { Found::Batches(batches) })
    }

    /// Moves from the end of a segment to the beginning of the next one. Returns an error if damaged offsets lie in
    /// between.
    fn leave(&mut self, segment: &Segment) -> Result<(), ReadError> {
        let from = self.next;
        if let Some(damaged) = segment.damage_at(from) {
            self.next = damaged.end;
            let file = segment.log_name().to_owned();
            return Err(ReadError::Damaged { offsets: from..damaged.end, file, file_position: segment.log_bytes() });
        }
        let segments = self.shared.segments();
        if !segments.iter().any(|listed| std::ptr::eq(&**listed, segment)) {
            // The segment was replaced. The new one may also cover the following offsets.
            self.next = segment.end().min(self.shared.log_end()).max(from);
            return Ok(());
        }
        let follower = segments.iter().find(|other| other.base() > segment.base());
        self.next = follower.map_or_else(|| self.shared.log_end(), |next| next.base()).max(from);
        Ok(())
    }
}
