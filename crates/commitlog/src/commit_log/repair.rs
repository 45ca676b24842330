//! Replaces damaged bytes with intact batches, which the caller gets from another replica.
//!
//! The segment file is written again with the intact batches in the damaged place and then renamed over the old file.
//! Before that, the index and the checkpoint of the old file are removed or lowered, durably. A crash at any point
//! leaves the segment either as damaged as before or repaired.

mod give_up;
pub(crate) mod set_aside;

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use liftbridge_types::Offset;

use super::CommitLog;
use crate::batch::Batch;
use crate::batch_scanner::{BatchScanner, Scanned};
use crate::checkpoint::Checkpoint;
use crate::error::AppendError;
use crate::file_names;
use crate::segment::Segment;
use crate::segment_walk::{WalkPlan, walk};
use crate::shared::segment_for;
use crate::small_file;

/// The result of [`CommitLog::repair`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Repair {
    /// These offsets are intact now. Empty if no batch fits.
    Whole(Range<Offset>),
    /// Nothing has changed: the damage begins earlier than known. This is the full range, and it must be repaired
    /// from its beginning.
    Wider(Range<Offset>),
}

/// The state of the log at an offset.
enum OffsetState {
    /// Damage.
    Damaged(Gap),
    /// An intact batch with these offsets.
    Whole(Range<Offset>),
}

/// Bytes of a segment without intact batches.
struct Gap {
    bytes: Range<u64>,
    /// The end offset of the intact batches before it.
    start: Offset,
    /// The offset of the next intact batch after it.
    resume: Offset,
}

impl CommitLog {
    /// Replaces unreadable records with `batches` from another log. The batches must cover the offsets from
    /// `damaged.start` on.
    ///
    /// They may cover only a part of the damage. They may also begin before it or end after it, because logs can be
    /// compacted differently. Only the records missing here are used. A reader that starts inside a damaged batch
    /// reports only the offsets that it asked for. If the damage begins before the first of the batches, the result
    /// is [`Repair::Wider`] with the full range.
    ///
    /// # Errors
    /// When the batches do not verify or do not begin where the damage does. Nothing has changed then. Also when the
    /// storage fails. The log is then read-only until it is opened again.
    pub fn repair(&mut self, damaged: Range<Offset>, batches: &[Bytes]) -> Result<Repair, AppendError> {
        self.check_usable()?;
        let good = fitting(&damaged, batches)?;
        let Some(first) = good.first() else { return Ok(Repair::Whole(damaged.start..damaged.start)) };
        let (begins, start) = (first.header().base_offset, first.header().base_offset.max(damaged.start));
        self.sync()?;
        let Some(index) = segment_for(&self.shared.segments(), start).filter(|_| damaged.start >= self.log_start())
        else {
            return Err(AppendError::NotContiguous { base: damaged.start, end: self.log_start() });
        };
        let mut gap = match self.look_at(index, start)? {
            OffsetState::Damaged(gap) => gap,
            OffsetState::Whole(offsets) => return Ok(Repair::Whole(offsets)),
        };
        // After a trim, the log may start inside the damage. No replica has the records before the log start.
        gap.start = gap.start.max(self.log_start());
        if gap.start < begins {
            return Ok(Repair::Wider(gap.start..damaged.end));
        }
        let missing = gap.start..gap.resume;
        let parts = good.iter().filter_map(|batch| batch.part(&missing).transpose());
        let good = parts.collect::<Result<Vec<Batch>, _>>().map_err(AppendError::Malformed)?;
        let end = good.last().map_or(gap.start, |last| last.header().end_offset());
        // If the batches fill only the beginning of the gap, the damaged bytes stay after them.
        let rest_from = if end >= gap.resume { gap.bytes.end } else { gap.bytes.start };
        let whole = gap.start..end;
        let result = self.fill(index, &gap, &good, rest_from).and_then(|()| {
            self.settle_set_aside(&whole)?;
            self.mark_missing();
            self.mend_transactions(&whole, &good)
        });
        result.map(|()| Repair::Whole(whole)).map_err(|error| self.fail_if_storage(error))
    }

    /// Finds the batch or the damage that contains `offset` in the segment at `index`.
    fn look_at(&self, index: usize, offset: Offset) -> Result<OffsetState, AppendError> {
        let segments = self.shared.segments();
        let behind = segments.get(index + 1).map_or_else(|| self.log_end(), |next| next.base());
        let Some(segment) = segments.get(index) else { return Ok(OffsetState::Whole(offset..offset)) };
        let file = segment.open_file(self.storage())?;
        let delta = offset.since(segment.base());
        let block = segment.look_up(self.storage(), &mut None, |index| index.block_before(delta, 0));
        let limit = segment.log_bytes();
        let mut end = segment.base().plus(block.offset_delta);
        let mut scanner = BatchScanner::new(&*file, segment.log_name(), block.from, limit, end);
        while let Some(scanned) = scanner.step()? {
            match scanned {
                Scanned::Batch { batch, .. } if batch.header().end_offset() <= offset => {
                    end = batch.header().end_offset();
                }
                Scanned::Batch { file_position, batch } if batch.header().base_offset > offset => {
                    let (bytes, resume) = (file_position..file_position, batch.header().base_offset);
                    return Ok(OffsetState::Damaged(Gap { bytes, start: end, resume }));
                }
                Scanned::Batch { file_position, batch } => {
                    let offsets = batch.header().base_offset..batch.header().end_offset();
                    let bytes = file_position..scanner.file_position();
                    return Ok(match segment.open_batch(batch) {
                        Ok(_) => OffsetState::Whole(offsets),
                        Err(_) => OffsetState::Damaged(Gap { bytes, start: end, resume: offsets.end }),
                    });
                }
                Scanned::Damaged { file_position, resume, .. } => {
                    let (position, resume) = resume.unwrap_or((limit, behind));
                    if resume > offset {
                        return Ok(OffsetState::Damaged(Gap { bytes: file_position..position, start: end, resume }));
                    }
                    end = resume;
                }
            }
        }
        Ok(OffsetState::Damaged(Gap { bytes: limit..limit, start: end, resume: behind }))
    }

    fn fill(&mut self, index: usize, gap: &Gap, good: &[Batch], rest_from: u64) -> Result<(), AppendError> {
        let segments = self.shared.segments();
        let Some(segment) = segments.get(index) else { return Ok(()) };
        let is_newest = index + 1 == segments.len();
        if is_newest {
            self.sync_and_trim()?;
        }
        self.forget_compacted(gap.start)?;
        self.drop_claims(segment, is_newest, gap.bytes.start)?;
        self.replace_lost_key(segment)?;
        let file = segment.open_file(self.storage())?;
        let file_bytes = self.splice(segment, &*file, gap.bytes.start, good, rest_from..segment.log_bytes())?;
        drop(file);
        for header in good.iter().map(Batch::header) {
            self.epochs_dirty |= self.epochs.note_repaired(header.leader_epoch, header.base_offset);
        }
        self.store_epochs()?;
        let mut extent_end = segment.end();
        if let Some(last) = good.last() {
            extent_end = extent_end.max(last.header().end_offset());
        }
        let name = segment.log_name();
        let whole = Segment::empty(segment.base());
        let plan = WalkPlan::whole(name, segment.base(), file_bytes, extent_end);
        let walked = walk(&*whole.open_file(self.storage())?, &plan)?;
        let whole = Segment::walked(segment.base(), walked.extent, walked.index).with_key_of(segment);
        let reached = whole.end();
        if reached < extent_end {
            whole.update_extent(|extent| {
                extent.damaged.push(reached..extent_end);
                extent.end = extent_end;
            });
        }
        let expected_end = segments.get(index + 1).map_or(gap.resume, |next| next.base());
        if whole.end() < expected_end {
            // Offsets that are missing before the next segment stay damaged. No bytes in the file show them.
            whole.update_extent(|extent| extent.damaged.push(extent.end..expected_end));
        }
        if is_newest {
            self.active = None;
        } else {
            whole.snapshot_index(self.storage())?;
            whole.release_index();
        }
        let mut replaced = segments.to_vec();
        replaced[index] = Arc::new(whole);
        self.shared.replace_segments(replaced);
        Ok(())
    }

    /// Removes or lowers what the index and the checkpoint say about a segment that will change at `file_position`.
    fn drop_claims(&mut self, segment: &Segment, is_newest: bool, file_position: u64) -> Result<(), AppendError> {
        segment.hold_index(self.storage())?;
        small_file::remove(self.storage(), &file_names::index(segment.base()))?;
        if is_newest {
            let checkpoint = Checkpoint {
                segment: segment.base(),
                file_position,
                recovery_offset: segment.base(),
                log_start: self.log_start(),
                high_watermark: self.high_watermark.min(self.log_end()),
                newest_time: self.newest_time,
                has_transactions: self.has_transactions(),
                has_producers: self.has_producers,
            };
            checkpoint.write(self.storage())?;
            self.checkpointed = None;
            self.bytes_since_checkpoint = self.options.checkpoint_interval_bytes;
        }
        self.sync_directory()
    }
}

/// The consecutive batches that contain damaged offsets.
fn fitting(damaged: &Range<Offset>, batches: &[Bytes]) -> Result<Vec<Batch>, AppendError> {
    let mut fitting: Vec<Batch> = Vec::new();
    for bytes in batches {
        let batch = Batch::parse(bytes).map_err(AppendError::Malformed)?;
        let header = batch.header();
        if header.end_offset() <= damaged.start {
            continue;
        }
        if header.base_offset >= damaged.end {
            break;
        }
        let begins = fitting.last().map_or(header.base_offset.min(damaged.start), |last| last.header().end_offset());
        if header.base_offset != begins {
            return Err(AppendError::NotContiguous { base: header.base_offset, end: begins });
        }
        fitting.push(batch);
    }
    Ok(fitting)
}

#[cfg(test)]
mod tests {
    use liftbridge_types::{LeaderEpoch, Timestamp};

    use super::*;
    use crate::LogOptions;
    use crate::batch::BatchBuilder;
    use crate::error::ReadError;
    use crate::storage::{FaultyVolume, Volume};

    fn open(volume: &FaultyVolume) -> CommitLog {
        let options = LogOptions { segment_bytes_max: 400, tail_bytes_max: 0, ..LogOptions::default() };
        CommitLog::open(volume.directory("log"), options).unwrap().0
    }

    /// A log of twelve batches in several segments.
    fn filled(seed: u64) -> (FaultyVolume, CommitLog) {
        let volume = FaultyVolume::new(seed);
        let mut log = open(&volume);
        for number in 0..12 {
            let mut batch = BatchBuilder::new();
            batch.push(None, format!("value {number}").as_bytes(), &[]).unwrap();
            log.append(&mut batch, LeaderEpoch::new(1), Timestamp::from_nanos(number)).unwrap();
        }
        log.park(Offset::new(12)).unwrap();
        (volume, log)
    }

    fn all(log: &CommitLog) -> Result<Vec<Bytes>, ReadError> {
        let mut reader = log.view().reader(Offset::ZERO);
        let mut batches = Vec::new();
        while reader.next_offset() < log.log_end() {
            batches.extend(reader.read(Offset::MAX, 100)?.iter().map(|batch| batch.bytes().clone()));
        }
        Ok(batches)
    }

    fn damage(log: &CommitLog) -> Range<Offset> {
        match all(log) {
            Err(ReadError::Damaged { offsets, .. }) => offsets,
            other => panic!("not damaged: {other:?}"),
        }
    }

    #[test]
    fn a_repaired_batch_is_whole_again_in_any_place_and_stays_so() {
        for number in 0..12_usize {
            let (volume, mut log) = filled(7);
            let good = all(&log).unwrap();
            let segments = log.shared.segments();
            let segment = segment_for(&segments, Offset::new(number as u64)).and_then(|i| segments.get(i)).unwrap();
            let before: usize = (usize::try_from(segment.base().get()).unwrap()..number).map(|i| good[i].len()).sum();
            let path = format!("log/{}", segment.log_name());
            volume.flip_bit(&path, before as u64 + 50, 3).unwrap();
            drop(segments);
            let damaged = damage(&log);
            assert_eq!(damaged, Offset::new(number as u64)..Offset::new(number as u64 + 1));
            assert_eq!(log.repair(damaged.clone(), &good[number..=number]).unwrap(), Repair::Whole(damaged));
            assert_eq!(all(&log).unwrap(), good, "batch {number}");
            log.park(Offset::new(12)).unwrap();
            drop(log);
            assert_eq!(all(&open(&volume)).unwrap(), good, "batch {number}, opened again");
        }
    }

    #[test]
    fn records_that_the_medium_cannot_read_are_repaired_like_those_that_it_reads_wrong() {
        let (volume, mut log) = filled(7);
        let good = all(&log).unwrap();
        volume.fail_reads(&format!("log/{}", log.shared.segments()[1].log_name()), Some(0..4096));
        let damaged = damage(&log);
        let segment = log.shared.segments()[1].clone();
        assert_eq!(damaged, segment.base()..segment.end(), "it is all in one sector");
        let batches = &good[usize::try_from(damaged.start.get()).unwrap()..usize::try_from(damaged.end.get()).unwrap()];
        assert_eq!(log.repair(damaged.clone(), batches).unwrap(), Repair::Whole(damaged));
        assert_eq!(all(&log).unwrap(), good);
    }

    #[test]
    fn an_oldest_file_that_is_gone_is_filled_bit_by_bit_and_what_is_missing_still_is_no_secret() {
        let (volume, log) = filled(7);
        let good = all(&log).unwrap();
        let segments = log.shared.segments();
        let end = segments[1].base();
        drop(log);
        volume.directory("log").remove(segments[0].log_name()).unwrap();
        let mut log = open(&volume);
        assert!(end > Offset::new(1), "there is more than one step");
        for (number, batch) in (0..end.get()).zip(&good) {
            let missing = Offset::new(number)..end;
            assert_eq!(damage(&log), missing);
            let whole = missing.start..missing.start.next();
            assert_eq!(log.repair(missing, std::slice::from_ref(batch)).unwrap(), Repair::Whole(whole));
        }
        assert_eq!(all(&log).unwrap(), good);
        log.park(Offset::new(12)).unwrap();
        drop(log);
        assert_eq!(all(&open(&volume)).unwrap(), good);
    }

    #[test]
    fn a_repair_inside_a_segment_does_not_hide_that_the_next_file_is_gone() {
        let (volume, log) = filled(7);
        let good = all(&log).unwrap();
        let segments = log.shared.segments();
        drop(log);
        volume.directory("log").remove(segments[1].log_name()).unwrap();
        let mut log = open(&volume);
        volume.flip_bit(&format!("log/{}", segments[0].log_name()), 50, 3).unwrap();

        let rotted = damage(&log);
        assert_eq!(log.repair(rotted, &good[..1]).unwrap(), Repair::Whole(Offset::ZERO..Offset::new(1)));

        assert_eq!(damage(&log), segments[1].base()..segments[2].base());
    }

    #[test]
    fn when_the_log_begins_amid_damaged_records_only_the_rest_is_repaired() {
        for is_gone in [true, false] {
            let (volume, log) = filled(7);
            let good = all(&log).unwrap();
            let segments = log.shared.segments();
            let end = segments[1].base();
            drop(log);
            let name = segments[0].log_name();
            if is_gone {
                volume.directory("log").remove(name).unwrap();
            } else {
                volume.fail_reads(&format!("log/{name}"), Some(0..4096));
            }
            let mut log = open(&volume);
            log.trim(Offset::new(1), Offset::new(12)).unwrap();
            let missing = Offset::new(1)..end;
            assert_eq!(damage(&log), missing);
            let batches = &good[1..usize::try_from(end.get()).unwrap()];
            assert_eq!(log.repair(missing.clone(), batches).unwrap(), Repair::Whole(missing));
            assert_eq!(all(&log).unwrap(), good[1..]);
            log.park(Offset::new(12)).unwrap();
            drop(log);
            assert_eq!(all(&open(&volume)).unwrap(), good[1..]);
        }
    }

    #[test]
    fn damage_found_from_within_a_batch_is_repaired_by_the_whole_batch() {
        let volume = FaultyVolume::new(3);
        let mut log = open(&volume);
        let mut batch = BatchBuilder::new();
        for value in [b"one", b"two"] {
            batch.push(None, value, &[]).unwrap();
        }
        log.append(&mut batch, LeaderEpoch::new(1), Timestamp::from_nanos(1)).unwrap();
        log.park(Offset::new(2)).unwrap();
        let good = all(&log).unwrap();
        volume.flip_bit(&format!("log/{}", log.shared.segments()[0].log_name()), 50, 3).unwrap();
        let found = log.view().reader(Offset::new(1)).read(Offset::MAX, 100);
        let Err(ReadError::Damaged { offsets, .. }) = found else { panic!("not damaged: {found:?}") };
        assert_eq!(offsets, Offset::new(1)..Offset::new(2));
        let whole = Repair::Whole(Offset::ZERO..Offset::new(2));
        assert_eq!(log.repair(offsets.clone(), &good).unwrap(), whole);
        assert_eq!(all(&log).unwrap(), good);
        assert_eq!(log.repair(offsets, &good).unwrap(), whole, "it is whole already");
    }

    #[test]
    fn damage_that_begins_before_what_was_found_is_told_and_repaired_from_its_beginning() {
        let (volume, mut log) = filled(7);
        let good = all(&log).unwrap();
        let path = format!("log/{}", log.shared.segments()[0].log_name());
        for batch in [0, good[0].len() as u64] {
            volume.flip_bit(&path, batch + 50, 3).unwrap();
        }
        let found = log.view().reader(Offset::new(1)).read(Offset::MAX, 100);
        let Err(ReadError::Damaged { offsets, .. }) = found else { panic!("not damaged: {found:?}") };
        assert_eq!(offsets, Offset::new(1)..Offset::new(2));
        let wider = Offset::ZERO..Offset::new(2);
        assert_eq!(log.repair(offsets, &good[1..2]).unwrap(), Repair::Wider(wider.clone()));
        assert_eq!(log.repair(wider.clone(), &good[..2]).unwrap(), Repair::Whole(wider));
        assert_eq!(all(&log).unwrap(), good);
    }

    #[test]
    fn the_epochs_of_what_was_damaged_are_known_again() {
        let volume = FaultyVolume::new(3);
        let mut log = open(&volume);
        for epoch in [4, 5] {
            let mut batch = BatchBuilder::new();
            batch.push(None, b"value", &[]).unwrap();
            log.append(&mut batch, LeaderEpoch::new(epoch), Timestamp::from_nanos(epoch.cast_signed())).unwrap();
            log.sync().unwrap();
        }
        let (good, epochs) = (all(&log).unwrap(), log.leader_epochs());
        drop(log);
        volume.flip_bit("log/00000000000000000000.log", 50, 3).unwrap();
        let mut log = open(&volume);
        assert_eq!(log.leader_epochs(), epochs[1..], "rot hides the first");
        log.repair(Offset::ZERO..Offset::new(1), &good[..1]).unwrap();
        assert_eq!(log.leader_epochs(), epochs);
        log.park(Offset::new(2)).unwrap();
        drop(log);
        assert_eq!(open(&volume).leader_epochs(), epochs);
    }

    #[test]
    fn batches_that_do_not_fit_the_damage_change_nothing() {
        let (volume, mut log) = filled(7);
        let good = all(&log).unwrap();
        let path = format!("log/{}", log.shared.segments()[0].log_name());
        volume.flip_bit(&path, 50, 3).unwrap();
        let damaged = damage(&log);
        assert!(
            log.repair(damaged.clone(), &good[1..2])
                .is_ok_and(|done| matches!(done, Repair::Whole(whole) if whole.is_empty())),
            "it is beyond"
        );
        assert!(log.repair(damaged.clone(), &[Bytes::from_static(b"rubbish")]).is_err());
        assert_eq!(damage(&log), damaged);
    }

    #[test]
    fn a_power_cut_at_any_operation_leaves_the_damage_or_the_repaired_log() {
        for after in 0..30 {
            let (volume, mut log) = filled(after);
            let good = all(&log).unwrap();
            let path = format!("log/{}", log.shared.segments()[0].log_name());
            volume.flip_bit(&path, 50, 3).unwrap();
            let damaged = damage(&log);
            volume.cut_power(Some(after));
            let done = log.repair(damaged.clone(), &good[..1]).is_ok();
            drop(log);
            volume.crash();
            let log = open(&volume);
            match all(&log) {
                Ok(batches) => assert_eq!(batches, good),
                Err(ReadError::Damaged { offsets, .. }) => {
                    assert!(!done, "it was repaired durably");
                    assert_eq!(offsets, damaged);
                }
                Err(other) => panic!("{other}"),
            }
            assert_eq!(log.log_end(), Offset::new(12));
        }
    }
}
