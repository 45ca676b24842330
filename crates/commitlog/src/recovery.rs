//! Opens a log in whatever state its last user left it.
//!
//! Recovery never panics on bytes from disk and never deletes durable records. If a damaged file can be rebuilt from
//! others, recovery rebuilds it and opens the log. The table lists all cases:
//!
//! | case | found | action |
//! |---|---|---|
//! | `F1` | unfinished files (`.tmp`) or files already marked for removal (`.deleted`) | removed |
//! | `F2` | an index or a key without its log file | removed, after `C4` and `S4` have used the index |
//! | `F3` | segments before the checkpoint's log start | removed, because retention had already removed them |
//! | `C1` | log files without a checkpoint | the newest segment is scanned from its beginning |
//! | `C2` | a garbled checkpoint | as `C1`, reported as rebuilt |
//! | `C3` | a checkpoint beyond the end of the files | durable data lost: reported as damaged, offsets not reused |
//! | `C4` | a note of synced records or an index beyond the end of the files | as `C3` |
//! | `S1` | a sealed segment with a matching index file | accepted without reading the log file |
//! | `S2` | a sealed segment with a missing, garbled or foreign index file | scanned, the index is rebuilt |
//! | `S3` | offsets missing between two segments | reported as damaged |
//! | `S4` | log files missing at the log start | an empty segment takes their place, reported as damaged |
//! | `S5` | a sealed segment that overlaps the next one | read up to the next one: a cut or merge was unfinished |
//! | `A1` | the newest segment ends where the checkpoint or the index says | nothing to do |
//! | `A2` | valid batches after that point | kept and synced |
//! | `A3` | a torn tail: invalid and never durable | cut off |
//! | `A4` | a tail of zeros | as `A3` |
//! | `A5` | rot: invalid but once durable | kept in place, reported as damaged, skipped by readers |
//! | `A6` | invalid and not known to be durable, but written completely | as `A5` |
//! | `E1` | a missing, garbled or outdated table of leader epochs | rebuilt from the batch headers |
//! | `K1` | a data key with one of its two copies damaged | rewritten from the other copy, reported as rebuilt |
//! | `K2` | a data key with both copies damaged | the whole segment is reported as damaged |

mod epochs;
mod evidence;
mod inventory;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use liftbridge_types::{Damage, Offset, Timestamp};

pub(crate) use evidence::Evidence;

use crate::checkpoint::Checkpoint;
use crate::committed_note;
use crate::encryption::segment_key::StoredKey;
use crate::encryption::wrapped_key::WrappedKey;
use crate::error::{LogError, OpenError};
use crate::file_names;
use crate::leader_epochs::LeaderEpochs;
use crate::options::LogOptions;
use crate::segment::Segment;
use crate::segment_index::{SegmentIndex, Summary};
use crate::segment_walk::{WalkPlan, Walked, walk};
use crate::small_file;
use crate::storage::Storage;
use crate::stored_times::newest_time;

/// What opening a log found and repaired.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecoveryReport {
    /// Whether the log was closed cleanly, so that nothing had to be scanned.
    pub clean: bool,
    /// Bytes cut from the tail. They belong to an append that was never acknowledged as durable.
    pub bytes_cut: u64,
    /// Offsets whose bytes are damaged. The log keeps the bytes, and readers skip them.
    pub damaged: Vec<Range<Offset>>,
    /// Files that were missing or wrong and were rebuilt: indexes, leader epochs and the checkpoint, which derive
    /// from the log, and keys, which have a second copy.
    pub rebuilt: Vec<String>,
}

impl RecoveryReport {
    /// Whether all of these offsets are already reported as damaged.
    pub(crate) fn knows(&self, offsets: &Range<Offset>) -> bool {
        self.damaged.iter().any(|damaged| damaged.start <= offsets.start && offsets.end <= damaged.end)
    }
}

/// A log after recovery. Everything in it is durable.
#[derive(Debug)]
pub(crate) struct Recovered {
    pub(crate) segments: Vec<Arc<Segment>>,
    pub(crate) epochs: LeaderEpochs,
    pub(crate) log_start: Offset,
    pub(crate) log_end: Offset,
    pub(crate) newest_time: Option<Timestamp>,
    pub(crate) high_watermark: Offset,
    /// The part of it that a note or the checkpoint calls synced.
    pub(crate) noted_synced_end: Offset,
    /// Whether the high watermark is also noted in a file beside the checkpoint.
    pub(crate) has_committed_notes: bool,
    /// Whether the log has the file `transactions`.
    pub(crate) has_transactions: bool,
    /// Whether the log has the file `producers`, or should have it.
    pub(crate) has_producers: bool,
    /// Offsets that were noted as unreadable. Some may be readable again.
    pub(crate) noted_damage: Damage,
    /// Offsets of damaged records that were set aside here.
    pub(crate) set_aside: Damage,
    /// The data keys of the segments, wrapped as they are stored.
    pub(crate) keys: BTreeMap<Offset, WrappedKey>,
    pub(crate) report: RecoveryReport,
}

/// A log file in the listing of the directory.
#[derive(Clone, Copy, Debug)]
struct LogFile {
    base: Offset,
    bytes: u64,
}

/// Recovers the log in `storage`. The `evidence` must have been read before the log files are listed: a program that
/// appends meanwhile would otherwise seem to have lost records.
pub(crate) fn recover(
    storage: &dyn Storage,
    options: &LogOptions,
    evidence: &Evidence,
) -> Result<Recovered, OpenError> {
    let mut recovery = Recovery {
        storage,
        options,
        evidence,
        report: RecoveryReport::default(),
        epochs: LeaderEpochs::default(),
        high_watermark: Offset::ZERO,
        void_from: None,
        keyed: BTreeSet::new(),
        indexed: Vec::new(),
        noted_damage: Damage::default(),
        set_aside: Damage::default(),
        has_transactions: false,
        has_producers_file: false,
        producers_end: Offset::ZERO,
    };
    let files = recovery.take_inventory()?;
    let checkpoint = recovery.load_checkpoint(files.is_empty())?;
    let files = recovery.drop_released(files, checkpoint.as_ref())?;
    let files = recovery.keep_place(files, checkpoint.as_ref())?;
    let epochs_found = recovery.load_epochs(&files)?;

    let mut segments = Vec::with_capacity(files.len());
    for pair in files.windows(2) {
        if let [file, next] = pair {
            segments.push(recovery.open_sealed(*file, next.base, epochs_found)?);
        }
    }
    if let Some(newest) = files.last() {
        segments.push(recovery.open_newest(*newest, checkpoint.as_ref(), epochs_found)?);
    }
    let keys = recovery.load_keys(&segments)?;
    recovery.finish(segments, checkpoint, keys)
}

struct Recovery<'a> {
    storage: &'a dyn Storage,
    options: &'a LogOptions,
    evidence: &'a Evidence,
    report: RecoveryReport,
    epochs: LeaderEpochs,
    /// The highest high watermark in any scanned batch.
    high_watermark: Offset,
    /// Batches from this offset on may claim a durable end that this log did not have.
    void_from: Option<Offset>,
    /// The segments that have a key file.
    keyed: BTreeSet<Offset>,
    /// The base offsets of the index files.
    indexed: Vec<Offset>,
    noted_damage: Damage,
    set_aside: Damage,
    has_transactions: bool,
    has_producers_file: bool,
    /// The end of the newest scanned batch with a stamp or a message id.
    producers_end: Offset,
}

impl Recovery<'_> {
    /// Whether the log has the file `producers`, or has lost it. The checkpoint knows that for the batches before it:
    /// the file is removed when their producers have expired.
    fn has_producers(&self, checkpoint: Option<&Checkpoint>) -> bool {
        // A repair sets the recovery offset back, and keeps the high watermark.
        let checkpointed_end = checkpoint.map_or(Offset::ZERO, |it| it.recovery_offset.max(it.high_watermark));
        self.has_producers_file
            || checkpoint.is_some_and(|checkpoint| checkpoint.has_producers)
            || self.producers_end > checkpointed_end
    }

    /// The end of the records that are known to have been on stable storage.
    fn durable_once(&self, checkpoint: Option<&Checkpoint>) -> Offset {
        self.evidence.durable_end.max(checkpoint.map_or(Offset::ZERO, |checkpoint| checkpoint.recovery_offset))
    }

    /// Loads the checkpoint. `None` if it is missing (`C1`) or garbled (`C2`).
    fn load_checkpoint(&mut self, log_is_empty: bool) -> Result<Option<Checkpoint>, LogError> {
        let found = Checkpoint::load(self.storage)?;
        if matches!(found, Some(None)) || (found.is_none() && !log_is_empty) {
            self.report.rebuilt.push(file_names::CHECKPOINT.to_owned());
        }
        Ok(found.flatten())
    }

    /// Opens a sealed segment. It was completely durable before the segment at `next` was created.
    fn open_sealed(&mut self, file: LogFile, next: Offset, epochs_found: bool) -> Result<Arc<Segment>, OpenError> {
        // A longer file may be an older copy from before a compaction, which has its batches in other places.
        let fits = |summary: &Summary| summary.log_bytes == file.bytes && summary.end <= next;
        let summary = self.believable_summary(file)?.filter(fits);
        let segment = match summary {
            Some(summary) if epochs_found => Segment::from_summary(&summary), // S1
            _ => {
                let plan = WalkPlan {
                    file_name: &file_names::log(file.base),
                    known: Summary::empty(file.base),
                    file_bytes: file.bytes,
                    durable_bytes: u64::MAX,
                    durable_offset: Some(next),
                    proven_end: next,
                    limit: Some(next), // S5
                    void_from: self.void_from,
                    index_interval_bytes: self.options.index_interval_bytes,
                };
                let walked = self.walk(&plan)?;
                self.note_walked(&walked);
                let segment = Segment::walked(file.base, walked.extent, walked.index);
                if summary.is_none() {
                    self.report.rebuilt.push(file_names::index(file.base)); // S2
                }
                match segment.snapshot_index(self.storage) {
                    Ok(()) => segment.release_index(),
                    // The index stays in memory. Only an open log can be cleaned to make room.
                    Err(error) if error.is_disk_full() => {}
                    Err(error) => return Err(error.into()),
                }
                segment
            }
        };
        let end = segment.end();
        if end < next {
            segment.update_extent(|extent| extent.damaged.push(end..next)); // S3
        }
        self.report.damaged.extend(segment.extent().damaged);
        Ok(Arc::new(segment))
    }

    /// Opens the newest segment, which received the last appends.
    fn open_newest(
        &mut self,
        file: LogFile,
        checkpoint: Option<&Checkpoint>,
        epochs_found: bool,
    ) -> Result<Arc<Segment>, OpenError> {
        let file = self.without_cache(file)?;
        let summary = self.believable_summary(file)?.filter(|s| s.log_bytes <= file.bytes);
        let vouched = match checkpoint {
            Some(c) if c.segment == file.base => (c.file_position, Some(c.recovery_offset)),
            // The checkpoint names a later segment, so this one was sealed.
            Some(c) if c.segment > file.base => (u64::MAX, Some(c.segment)),
            _ => (0, None),
        };
        let summary_vouches = summary.map_or((0, None), |s| (s.log_bytes, Some(s.end)));
        let (durable_bytes, durable_offset) = vouched.max(summary_vouches);
        let known = summary.filter(|_| epochs_found).unwrap_or(Summary::empty(file.base));
        if known.log_bytes == file.bytes && file.bytes >= durable_bytes && summary.is_some() {
            self.report.clean = true;
            return Ok(Arc::new(Segment::from_summary(&known))); // A1
        }
        let name = file_names::log(file.base);
        let plan = WalkPlan {
            file_name: &name,
            known,
            file_bytes: file.bytes,
            durable_bytes,
            durable_offset,
            proven_end: self.evidence.durable_end,
            limit: None,
            void_from: self.void_from,
            index_interval_bytes: self.options.index_interval_bytes,
        };
        let mut walked = self.walk(&plan)?;
        self.note_walked(&walked);
        self.settle_tail(&name, file.bytes, walked.cut)?;
        self.report.damaged.append(&mut walked.extent.damaged.clone());
        let mut index =
            if known.log_bytes > 0 { self.load_index(file.base).unwrap_or_default() } else { SegmentIndex::default() };
        index.append(std::mem::take(&mut walked.index));
        walked.index = index;
        Ok(Arc::new(Segment::walked(file.base, walked.extent, walked.index)))
    }

    /// Measures the newest segment as it is on the medium. After a failed sync, the cache may show bytes that never
    /// reach the medium, and the next sync would report them as durable.
    fn without_cache(&self, log_file: LogFile) -> Result<LogFile, LogError> {
        let name = file_names::log(log_file.base);
        let file = self.storage.open(&name).map_err(|e| LogError::new("open", &name, e))?;
        file.drop_cache().map_err(|e| LogError::new("read", &name, e))?;
        Ok(LogFile { bytes: file.bytes().map_err(|e| LogError::new("measure", &name, e))?, ..log_file })
    }

    /// Cuts off a torn tail (`A3`, `A4`) and makes the rest durable (`A2`).
    fn settle_tail(&mut self, name: &str, file_bytes: u64, cut: Option<u64>) -> Result<(), LogError> {
        let file = self.storage.open(name).map_err(|e| LogError::new("open", name, e))?;
        if let Some(position) = cut {
            self.report.bytes_cut += file_bytes - position;
            file.truncate(position).map_err(|e| LogError::new("truncate", name, e))?;
        }
        file.sync().map_err(|e| LogError::new("sync", name, e))?;
        // An earlier process may have failed to make the name of the file durable. Records appended from now on must
        // not be lost with it.
        small_file::sync_directory(self.storage)
    }

    fn walk(&self, plan: &WalkPlan<'_>) -> Result<Walked, OpenError> {
        let file = self.storage.open(plan.file_name).map_err(|e| LogError::new("open", plan.file_name, e))?;
        let walked = walk(&*file, plan)?;
        match walked.newer_version {
            Some(version) => Err(OpenError::NewerFormat {
                file: plan.file_name.to_owned(),
                version,
                supported: crate::batch::FORMAT_VERSION,
            }),
            None => Ok(walked),
        }
    }

    fn note_walked(&mut self, walked: &Walked) {
        self.high_watermark = self.high_watermark.max(walked.high_watermark.unwrap_or_default());
        self.has_transactions |= walked.has_transactions;
        self.producers_end = self.producers_end.max(walked.producers_end);
        for (epoch, start) in &walked.epochs {
            self.epochs.note(*epoch, *start);
        }
    }

    fn believable_summary(&self, file: LogFile) -> Result<Option<Summary>, LogError> {
        Segment::load_summary(self.storage, file.base)
    }

    fn load_index(&self, base: Offset) -> Option<SegmentIndex> {
        let content = small_file::read(self.storage, &file_names::index(base), u64::MAX).ok()??;
        SegmentIndex::decode(&content).map(|(index, _)| index)
    }

    /// Reads the data keys. If a key is lost (`K2`), all records encrypted with it are unreadable.
    fn load_keys(&mut self, segments: &[Arc<Segment>]) -> Result<BTreeMap<Offset, WrappedKey>, LogError> {
        let mut keys = BTreeMap::new();
        for segment in segments.iter().filter(|segment| self.keyed.contains(&segment.base())) {
            let (base, end) = (segment.base(), segment.end());
            match StoredKey::read(self.storage, base)? {
                Some(stored) => {
                    // If the disk has no room to repair the damaged copy, the other copy is enough until the next
                    // opening.
                    if !stored.is_whole && stored.mend(self.storage, base).is_ok() {
                        self.report.rebuilt.push(file_names::key(base)); // K1
                    }
                    keys.insert(base, stored.wrapped);
                }
                None if base < end => {
                    segment.update_extent(|extent| {
                        // Offsets that are missing after the file stay damaged.
                        extent.damaged.retain(|damaged| end <= damaged.start);
                        extent.damaged.insert(0, base..end);
                    });
                    self.report.damaged.retain(|damaged| damaged.end <= base || end <= damaged.start);
                    self.report.damaged.push(base..end);
                }
                None => {}
            }
        }
        Ok(keys)
    }

    /// The high watermark according to the notes. If the newest committed records are lost, only a note knows their
    /// epoch. Other replicas need it to compare their logs with this one.
    fn noted_high_watermark(&mut self, log_end: Offset) -> Offset {
        let synced = self.evidence.newest_synced_note();
        if let Some(note) = synced
            && let Some(last) = note.end.previous()
            && self.epochs.note(note.epoch, last)
        {
            self.report.clean = false;
        }
        let notes = self.evidence.notes.as_deref().unwrap_or_default();
        let synced_end = synced.map_or(Offset::ZERO, |note| note.end);
        committed_note::high_watermark(notes, &self.epochs, log_end).max(synced_end)
    }

    /// Assembles the result. The log never ends before an offset that was once durable (`C3`, `C4`).
    fn finish(
        mut self,
        mut segments: Vec<Arc<Segment>>,
        checkpoint: Option<Checkpoint>,
        keys: BTreeMap<Offset, WrappedKey>,
    ) -> Result<Recovered, OpenError> {
        let found_end = segments.last().map_or(Offset::ZERO, |segment| segment.end());
        let durable_once = self.durable_once(checkpoint.as_ref());
        let log_end = found_end.max(durable_once);
        if found_end < durable_once {
            let lost = found_end.max(checkpoint.map_or(Offset::ZERO, |c| c.log_start))..durable_once;
            if !lost.is_empty() {
                self.report.damaged.push(lost.clone());
                if let Some(newest) = segments.last() {
                    newest.update_extent(|extent| extent.damaged.push(lost));
                }
            }
        }
        // If the end of the log is damaged, a new segment must start after it. Its name is the only lasting record of
        // where the damage ends. The damaged bytes may rot further, and a torn write after them would look the same.
        if found_end < durable_once || segments.last().is_some_and(|newest| newest.ends_damaged()) {
            if self.options.refuse_damaged_end {
                let newest = self.report.damaged.iter().find(|damaged| damaged.end == log_end).cloned();
                let Range { start, end } = newest.unwrap_or(found_end.min(durable_once)..log_end);
                return Err(OpenError::EndDamaged { start, end });
            }
            let begun = Segment::empty(log_end);
            begun.create_file(self.storage)?;
            small_file::sync_directory(self.storage)?;
            segments.push(Arc::new(begun));
        }
        self.remove_orphan_indexes(&segments)?;
        let first_kept = segments.first().map_or(log_end, |segment| segment.base());
        // After a trim, the log may start inside a segment. Damage before the log start does not matter.
        let log_start = checkpoint.map_or(first_kept, |c| c.log_start).min(log_end).max(first_kept);
        if log_start > first_kept {
            self.report.damaged.iter_mut().for_each(|damaged| damaged.start = damaged.start.max(log_start));
            self.report.damaged.retain(|damaged| !damaged.is_empty());
        }
        if self.void_from.is_some() {
            // By now everything in the log is durable.
            small_file::remove(self.storage, file_names::VOID_CLAIMS)?;
        }
        self.epochs.truncate(log_end);
        let noted = self.noted_high_watermark(log_end);
        self.epochs.trim(log_start);
        let synced_note_end = self.evidence.newest_synced_note().map_or(Offset::ZERO, |note| note.end);
        let checkpointed = checkpoint.map_or(Offset::ZERO, |c| c.high_watermark);
        let noted_time = checkpoint.filter(|c| c.recovery_offset == log_end).and_then(|c| c.newest_time);
        let recovered = Recovered {
            log_start,
            log_end,
            newest_time: newest_time(&segments, noted_time).or(checkpoint.and_then(|c| c.newest_time)),
            high_watermark: self.high_watermark.max(checkpointed).max(noted).min(log_end),
            noted_synced_end: synced_note_end.max(checkpointed).min(log_end),
            has_committed_notes: self.evidence.notes.is_some(),
            has_transactions: self.has_transactions || checkpoint.is_some_and(|it| it.has_transactions),
            has_producers: self.has_producers(checkpoint.as_ref()),
            segments,
            epochs: self.epochs,
            noted_damage: self.noted_damage,
            set_aside: self.set_aside,
            keys,
            report: self.report,
        };
        Ok(recovered)
    }
}
