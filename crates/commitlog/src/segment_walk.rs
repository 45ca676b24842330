//! Scans the log file of a segment to rebuild its extent, its index and its epochs, and tells rot from torn writes.
//! It does not change the file: [`crate::recovery`] does.
//!
//! Bytes that do not verify are *rot* in four cases:
//! - They lie before the file position that a checkpoint or an index confirms as durable.
//! - Their offsets were durable according to another file, such as a note of the high watermark.
//! - A valid batch after them proves that they were durable. Each batch stores the stable end: everything before it
//!   was on stable storage when the batch was appended.
//! - The bytes themselves show that they were written completely: see [`crate::tear`].
//!
//! Otherwise they are a *torn* tail: neither they nor anything after them was ever durable.
//!
//! Example: appends A, B, sync, C, D, power cut. If A does not verify, C's stable end lies after A. So A is rot and
//! stays in place. If C does not verify and one of its sectors is zeros, D proves nothing about C. So C and D are cut
//! off. Neither was ever acknowledged as durable.
//!
//! If the header of a batch is all zeros, its page was never written. This alone proves a torn write, and later
//! batches are not considered. So a publisher cannot put batches into a message that would count as proof after a
//! torn write.

use liftbridge_types::{LeaderEpoch, Offset};

use crate::batch::{Batch, BatchError, BatchHeader, BatchRole};
use crate::batch_scanner::{BatchScanner, Scanned};
use crate::error::LogError;
use crate::options::LogOptions;
use crate::segment::Extent;
use crate::segment_index::{IndexEntry, SegmentIndex, Summary};
use crate::storage::StorageFile;
use crate::tear::{Judgement, Stretch, Tear};

/// The start and the assumptions of a scan.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WalkPlan<'a> {
    /// The name of the file, for errors.
    pub(crate) file_name: &'a str,
    /// The summary of the known beginning of the segment. The scan starts at its end. Empty if nothing is known.
    pub(crate) known: Summary,
    /// The length of the file.
    pub(crate) file_bytes: u64,
    /// Everything in the file before this position was once durable.
    pub(crate) durable_bytes: u64,
    /// The batches of the file were once durable up to this offset. `None` if unknown.
    pub(crate) durable_offset: Option<Offset>,
    /// No record before this offset is part of a torn tail, wherever it lies in the file.
    pub(crate) proven_end: Offset,
    /// The base offset of the next segment, if there is one. Batches beyond it were truncated, but a crash undid the
    /// truncation.
    pub(crate) limit: Option<Offset>,
    /// Batches from this offset on may claim a durable end that this log did not have.
    pub(crate) void_from: Option<Offset>,
    /// Distance between index entries, in bytes.
    pub(crate) index_interval_bytes: u32,
}

impl<'a> WalkPlan<'a> {
    /// Scans a complete segment that is known to be durable up to `end`.
    pub(crate) fn whole(file_name: &'a str, base: Offset, file_bytes: u64, end: Offset) -> Self {
        Self {
            file_name,
            known: Summary::empty(base),
            file_bytes,
            durable_bytes: u64::MAX,
            durable_offset: Some(end),
            proven_end: end,
            limit: None,
            void_from: None,
            index_interval_bytes: LogOptions::default().index_interval_bytes,
        }
    }
}

impl WalkPlan<'_> {
    /// The offset up to which this batch proves that the log was durable.
    fn claim(&self, header: &BatchHeader) -> Option<Offset> {
        header.stable_end.filter(|_| self.void_from.is_none_or(|from| header.base_offset < from))
    }
}

/// The result of a scan.
#[derive(Debug)]
pub(crate) struct Walked {
    /// The extent of the segment, including damage.
    pub(crate) extent: Extent,
    /// Index entries for the scanned batches.
    pub(crate) index: SegmentIndex,
    /// The epochs found, with the offset where each starts. Ascending.
    pub(crate) epochs: Vec<(LeaderEpoch, Offset)>,
    /// The highest high watermark in the batches that are kept.
    pub(crate) high_watermark: Option<Offset>,
    /// Whether a scanned batch has to do with a transaction.
    pub(crate) has_transactions: bool,
    /// The end of the newest batch that the file `producers` is for, or zero.
    pub(crate) producers_end: Offset,
    /// The file position of a torn tail that must be cut off.
    pub(crate) cut: Option<u64>,
    /// The version of a batch with a newer format, if one was found.
    pub(crate) newer_version: Option<u8>,
}

/// A place where the tail must be cut off, unless a later batch proves that it was durable.
struct Doubt {
    file_position: u64,
    before: Extent,
    high_watermark: Option<Offset>,
}

/// Scans a file according to `plan`.
///
/// The part that was once durable is scanned separately. It ends between two batches, so damage at its end is not
/// confused with later appends.
pub(crate) fn walk(file: &dyn StorageFile, plan: &WalkPlan<'_>) -> Result<Walked, LogError> {
    let known = plan.known;
    let mut walked = Walked::after(&known);
    let mut doubts: Vec<Doubt> = Vec::new();
    let durable_bytes = plan.durable_bytes.min(plan.file_bytes).max(known.log_bytes);
    let mut scanner =
        BatchScanner::new(file, plan.file_name, known.log_bytes, durable_bytes, known.end).refusing_loss();
    loop {
        let scanned = match scanner.step()? {
            Some(scanned) => scanned,
            None if scanner.extend(plan.file_bytes, walked.extent.end) => continue,
            None => break,
        };
        match scanned {
            Scanned::Batch { batch, .. } if plan.limit.is_some_and(|limit| batch.header().end_offset() > limit) => {
                break;
            }
            Scanned::Batch { file_position, batch } => {
                if let Some(stable_end) = plan.claim(batch.header()) {
                    doubts.retain(|doubt| doubt.before.end >= stable_end);
                }
                walked.add(plan, file_position, &batch);
            }
            Scanned::Damaged { error: BatchError::Version { version }, .. } => {
                walked.newer_version = Some(version);
                return Ok(walked);
            }
            Scanned::Damaged { file_position, resume, .. } => {
                let bytes = file_position..scanner.file_position();
                if file_position >= plan.durable_bytes {
                    let (expected, newest_epoch) = (walked.extent.end, scanner.newest_epoch());
                    let stretch =
                        Stretch { file, file_name: plan.file_name, bytes: bytes.clone(), expected, newest_epoch };
                    let Judgement { rotten_end, tear } = stretch.judge()?;
                    let rotten_to = tear.map_or(bytes.end, |tear| tear.file_position);
                    walked.add_damage(resume.map_or(rotten_end, |(_, base)| base.min(rotten_end)), rotten_to);
                    if let Some(Tear { file_position, zeroed }) = tear
                        && walked.extent.end >= plan.proven_end
                    {
                        doubts.push(walked.doubt(file_position));
                        if zeroed {
                            break;
                        }
                    }
                }
                walked.add_stretch(plan, resume, bytes.end);
            }
        }
    }
    if let Some(doubt) = doubts.into_iter().next() {
        walked.extent = doubt.before;
        walked.high_watermark = doubt.high_watermark;
        walked.index.truncate(doubt.file_position);
        walked.epochs.retain(|(_, start)| *start < walked.extent.end);
        walked.cut = Some(doubt.file_position);
    }
    Ok(walked)
}

impl Walked {
    /// The state of a walk that begins after the part of the file that is `known`.
    fn after(known: &Summary) -> Self {
        Self {
            extent: Extent {
                log_bytes: known.log_bytes,
                end: known.end,
                record_count: known.record_count,
                times: known.times,
                damaged: Vec::new(),
            },
            index: SegmentIndex::default(),
            epochs: Vec::new(),
            high_watermark: None,
            has_transactions: false,
            producers_end: Offset::ZERO,
            cut: None,
            newer_version: None,
        }
    }

    /// Marks that everything from here on may have to be cut off.
    fn doubt(&self, file_position: u64) -> Doubt {
        Doubt { file_position, before: self.extent.clone(), high_watermark: self.high_watermark }
    }

    fn add(&mut self, plan: &WalkPlan<'_>, file_position: u64, batch: &Batch) {
        let header = batch.header();
        let due = self
            .index
            .newest_position()
            .is_none_or(|newest| file_position >= newest + u64::from(plan.index_interval_bytes));
        let entry = IndexEntry::new(plan.known.base, header.base_offset, file_position, header.append_time);
        if let Some(entry) = entry.filter(|_| due) {
            self.index.push(entry);
        }
        if self.epochs.last().is_none_or(|(newest, _)| header.leader_epoch > *newest) {
            self.epochs.push((header.leader_epoch, header.base_offset));
        }
        self.high_watermark = self.high_watermark.max(header.high_watermark);
        self.has_transactions |= batch.role() != BatchRole::Plain;
        if header.has_stamp_or_ids(batch.role()) {
            self.producers_end = header.end_offset();
        }
        self.extent.log_bytes = file_position + u64::from(header.bytes);
        self.extent.end = header.end_offset();
        self.extent.record_count += u64::from(header.record_count);
        let first = self.extent.times.map_or(header.append_time, |(first, _)| first);
        self.extent.times = Some((first, header.latest_time()));
    }

    /// Notes bytes that do not verify. If no valid batch follows them, they reach to `limit`, up to which the file
    /// was durable.
    fn add_stretch(&mut self, plan: &WalkPlan<'_>, resume: Option<(u64, Offset)>, limit: u64) {
        let (position, end) = match resume {
            Some((position, base)) => (position, Some(base)),
            None => (limit, plan.durable_offset),
        };
        let end = end.map(|end| plan.limit.map_or(end, |limit| end.min(limit)));
        self.add_damage(end.unwrap_or(self.extent.end), position);
    }

    /// Notes that everything up to the offset `end` and the file position `to` is damaged.
    fn add_damage(&mut self, end: Offset, to: u64) {
        self.extent.log_bytes = to;
        if end <= self.extent.end {
            return;
        }
        match self.extent.damaged.last_mut().filter(|known| known.end == self.extent.end) {
            Some(known) => known.end = end,
            None => self.extent.damaged.push(self.extent.end..end),
        }
        self.extent.end = end;
    }
}
