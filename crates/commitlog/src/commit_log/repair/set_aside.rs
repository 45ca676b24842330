//! Gives up damaged records that no replica has. The damaged bytes are kept in a separate file, and the offsets stay
//! covered.
//!
//! The damaged bytes are copied to their own file. Then a batch without records takes their place, as if compaction
//! had removed all of them. So readers continue after it, and no offset is assigned twice.
//!
//! The program that sets records aside cannot always tell whether another log has them. So the file `set-aside` lists
//! their offsets until this is decided. If other replicas exist, the records are missing here, which is damage that
//! can be repaired. If no replica has them, they are given up for good.

use std::ops::Range;

use bytes::Bytes;
use liftbridge_types::{Damage, LeaderEpoch, Offset, Timestamp};

use super::{Gap, OffsetState};
use crate::batch::{Batch, BatchHeader, BatchRole, HEADER_BYTES};
use crate::commit_log::CommitLog;
use crate::error::{AppendError, LogError, ReadError};
use crate::file_copy::copy_range;
use crate::known_damage::SET_ASIDE;
use crate::segment::Segment;
use crate::shared::segment_for;
use crate::small_file;

/// Damage that was set aside.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetAside {
    /// The offsets that hold no records from now on.
    pub offsets: Range<Offset>,
    /// The file in the log directory with the damaged bytes. `None` if there were none.
    pub file: Option<String>,
}

impl CommitLog {
    /// Gives up the damaged records around `offset`. Use it when no replica has them. `None` if the offset is
    /// readable or before the log start.
    ///
    /// # Errors
    /// When the storage fails. The log is then read-only until it is opened again, and the records are either still
    /// damaged or set aside.
    pub fn set_aside(&mut self, offset: Offset) -> Result<Option<SetAside>, AppendError> {
        self.check_usable()?;
        self.sync()?;
        let index = segment_for(&self.shared.segments(), offset).filter(|_| offset >= self.log_start());
        let Some(index) = index else { return Ok(None) };
        let OffsetState::Damaged(gap) = self.look_at(index, offset)? else { return Ok(None) };
        let holes = self.holes(&gap);
        self.replace_with_holes(index, &gap, &holes).map(Some).map_err(|error| self.fail_if_storage(error))
    }

    /// Saves the bytes of a gap, puts these batches without records in their place, and lists them as set aside.
    pub(super) fn replace_with_holes(
        &mut self,
        index: usize,
        gap: &Gap,
        holes: &[Batch],
    ) -> Result<SetAside, AppendError> {
        let offsets = gap.start..holes.last().map_or(gap.start, |last| last.header().end_offset());
        let file = match self.shared.segments().get(index) {
            Some(segment) => self.save(segment, gap)?,
            None => None,
        };
        let mut set_aside = self.set_aside.clone();
        set_aside.add(offsets.clone());
        self.note_set_aside(set_aside)?;
        self.fill(index, gap, holes, gap.bytes.end)?;
        let mut left = self.noted_damage.clone();
        left.remove(&offsets);
        self.note_damage(&left)?;
        Ok(SetAside { offsets, file })
    }

    /// The offsets that were set aside by any program, and that are neither repaired nor given up for good.
    pub fn what_is_set_aside(&self) -> &Damage {
        &self.set_aside
    }

    /// Treats the offsets that were set aside as damaged from now on, until they are repaired. Use it when another
    /// log may have the records.
    pub fn miss_set_aside(&mut self) {
        self.misses_set_aside = true;
        self.mark_missing();
    }

    /// Gives up the offsets that were set aside for good: readers skip them, and the list is deleted. Use it when no
    /// other log has the records.
    ///
    /// # Errors
    /// When the storage fails. Nothing has changed then.
    pub fn forget_set_aside(&mut self) -> Result<(), LogError> {
        let given_up = self.set_aside.clone();
        self.note_set_aside(Damage::default())?;
        for segment in self.shared.segments().iter() {
            segment.update_extent(|extent| {
                let damaged: Damage = extent.damaged.drain(..).collect();
                extent.damaged = damaged.without(&given_up).ranges().to_vec();
            });
        }
        Ok(())
    }

    /// Marks the missing offsets as damaged in their segments. This must be repeated whenever a segment is replaced.
    pub(in crate::commit_log) fn mark_missing(&self) {
        if !self.misses_set_aside || self.set_aside.is_empty() {
            return;
        }
        for segment in self.shared.segments().iter() {
            segment.update_extent(|extent| {
                let mut missing = self.set_aside.clone();
                missing.trim(segment.base());
                missing.truncate(extent.end);
                let damaged = extent.damaged.drain(..).chain(missing.ranges().iter().cloned());
                extent.damaged = damaged.collect::<Damage>().ranges().to_vec();
            });
        }
    }

    /// Removes `offsets` from the list, because they were repaired or truncated.
    pub(in crate::commit_log) fn settle_set_aside(&mut self, offsets: &Range<Offset>) -> Result<(), LogError> {
        let mut left = self.set_aside.clone();
        left.remove(offsets);
        self.note_set_aside(left)
    }

    fn note_set_aside(&mut self, set_aside: Damage) -> Result<(), LogError> {
        if self.set_aside != set_aside {
            SET_ASIDE.write(self.storage(), &set_aside)?;
            self.set_aside = set_aside;
        }
        Ok(())
    }

    /// Durably copies the bytes of a gap to a new file and returns its name.
    fn save(&self, segment: &Segment, gap: &Gap) -> Result<Option<String>, AppendError> {
        if gap.bytes.is_empty() {
            return Ok(None);
        }
        let name = format!("{}.{}.damaged", segment.log_name(), gap.start);
        // The gap may be a hole by now, which must not replace the bytes that were saved before.
        if self.set_aside.at(gap.start).is_some() {
            return Ok(self.storage().open(&name).is_ok().then_some(name));
        }
        small_file::remove(self.storage(), &name)?;
        let into = self.storage().create(&name).map_err(|error| LogError::new("create", &name, error))?;
        let from = segment.open_file(self.storage())?;
        copy_range(&*from, segment.log_name(), gap.bytes.clone(), &*into, &name, 0)?;
        into.sync().map_err(|error| LogError::new("sync", &name, error))?;
        small_file::sync_directory(self.storage())?;
        Ok(Some(name))
    }

    /// Creates batches without records for the offsets of a gap, one for each leader epoch in it. A replica that copies
    /// them must arrive at the same epochs as this log.
    pub(super) fn holes(&self, gap: &Gap) -> Vec<Batch> {
        let epoch_starts = self.epochs.entries().iter().map(|(_, start)| *start);
        let inside = epoch_starts.filter(|start| gap.start < *start && *start < gap.resume);
        let ends = inside.chain([gap.resume]);
        let first_time = self.time_for(gap, last_offset_delta(&(gap.start..gap.resume)));
        let mut holes = Vec::new();
        let mut start = gap.start;
        for end in ends {
            let time = Timestamp::from_nanos(first_time.as_nanos().saturating_add_unsigned(start.since(gap.start)));
            holes.push(self.hole(&(start..end), time));
            start = end;
        }
        holes
    }

    fn hole(&self, offsets: &Range<Offset>, append_time: Timestamp) -> Batch {
        let epoch = self.epochs.at(offsets.start).or_else(|| self.epochs.entries().first().map(|(epoch, _)| *epoch));
        // A replica that copies the hole must not take it for a commit marker that compaction has removed.
        let role = self.with_transactions(|_| BatchRole::Lost).unwrap_or_default();
        empty_batch(offsets, epoch.unwrap_or(LeaderEpoch::new(0)), append_time, role)
    }

    /// A time between those of the records around the gap. There is enough room, because times grow by at least one
    /// nanosecond per offset.
    fn time_for(&self, gap: &Gap, last_offset_delta: u32) -> Timestamp {
        let next = self.view().reader(gap.resume).read(Offset::MAX, 1).unwrap_or_default();
        let mut reader = self.view().reverse_reader(gap.start);
        loop {
            match reader.read(1) {
                // Those records may be repaired later, and their times are unknown.
                Err(ReadError::Damaged { .. }) if !next.is_empty() => break,
                Err(ReadError::Damaged { .. }) => {}
                Ok(batches) if !batches.is_empty() => {
                    let newest = batches.iter().map(|batch| batch.header().latest_time()).max().unwrap_or_default();
                    return Timestamp::from_nanos(newest.as_nanos().saturating_add(1));
                }
                Ok(_) | Err(_) => break,
            }
        }
        let next = next.first().map_or(Timestamp::EPOCH, |batch| batch.header().append_time);
        Timestamp::from_nanos(next.as_nanos().saturating_sub(i64::from(last_offset_delta) + 1))
    }
}

/// A batch without records for these offsets, or for as many of them as a batch can cover.
pub(super) fn empty_batch(
    offsets: &Range<Offset>,
    leader_epoch: LeaderEpoch,
    append_time: Timestamp,
    role: BatchRole,
) -> Batch {
    let header = BatchHeader {
        base_offset: offsets.start,
        leader_epoch,
        append_time,
        last_offset_delta: last_offset_delta(offsets),
        ..BatchHeader::unplaced()
    };
    let mut bytes = vec![0; HEADER_BYTES];
    header.encode_into(&mut bytes, role);
    Batch::from_sealed(header, Bytes::from(bytes))
}

fn last_offset_delta(offsets: &Range<Offset>) -> u32 {
    u32::try_from(offsets.end.since(offsets.start).saturating_sub(1)).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use liftbridge_types::Offset;

    use crate::commit_log::{CommitLog, Repair};
    use crate::parked_log::LogEnds;
    use crate::storage::{FaultyVolume, Volume};
    use crate::testing::{append, append_synced, options, survey};

    fn open(volume: &FaultyVolume) -> CommitLog {
        CommitLog::open(volume.directory("log"), options()).unwrap().0
    }

    /// A closed log of 30 records in several segments.
    fn filled(seed: u64) -> FaultyVolume {
        let volume = FaultyVolume::new(seed);
        let mut log = open(&volume);
        append_synced(&mut log, 30);
        log.park(Offset::new(30)).unwrap();
        volume
    }

    /// Flips a bit at this place of a log file.
    fn rot(volume: &FaultyVolume, name: &str, at: u64) {
        volume.flip_bit(&format!("log/{name}"), at, 2).unwrap();
    }

    #[test]
    fn readers_pass_what_was_set_aside_and_the_bytes_are_kept() {
        let names: Vec<String> =
            open(&filled(1)).view().shared.segments().iter().map(|s| s.log_name().to_owned()).collect();
        for name in &names {
            let volume = filled(1);
            rot(&volume, name, 50);
            let mut log = open(&volume);
            let (good, bad) = survey(&log);
            assert_eq!(bad.len(), 1, "{name}");
            let aside = log.set_aside(Offset::new(bad[0])).unwrap().unwrap();
            assert_eq!(aside.offsets, Offset::new(bad[0])..Offset::new(bad[0] + 1));
            let kept = volume.directory("log").open(&aside.file.unwrap()).unwrap();
            assert!(kept.bytes().unwrap() > 72);
            assert_eq!(survey(&log), (good.clone(), vec![]), "{name}");
            assert_eq!(log.set_aside(Offset::new(bad[0])).unwrap(), None, "nothing is left to do");
            append(&mut log, 1);
            assert_eq!(log.log_end(), Offset::new(31), "no offset is given twice");
            log.park(Offset::new(31)).unwrap();
            drop(log);
            let (log, report) = CommitLog::open(volume.directory("log"), options()).unwrap();
            assert_eq!((report.clean, report.damaged), (true, vec![]));
            assert_eq!(survey(&log), ([&good[..], &[30]].concat(), vec![]));
        }
    }

    #[test]
    fn a_lost_file_leaves_a_hole_that_readers_pass() {
        let volume = filled(1);
        let names: Vec<String> =
            open(&volume).view().shared.segments().iter().map(|s| s.log_name().to_owned()).collect();
        volume.directory("log").remove(&names[1]).unwrap();
        let mut log = open(&volume);
        let (good, bad) = survey(&log);
        let aside = log.set_aside(Offset::new(bad[0])).unwrap().unwrap();
        assert_eq!(aside.offsets, Offset::new(bad[0])..Offset::new(bad[bad.len() - 1] + 1));
        assert_eq!(aside.file, None);
        assert_eq!(survey(&log), (good, vec![]));
    }

    /// A closed log with some offsets set aside, and the intact batches for them.
    fn with_hole(seed: u64) -> (FaultyVolume, Vec<u64>, Vec<Bytes>) {
        let volume = filled(seed);
        let whole = open(&volume).view().reader(Offset::ZERO).read(Offset::new(1), 1).unwrap();
        rot(&volume, "00000000000000000000.log", 50);
        let mut log = open(&volume);
        let (_, bad) = survey(&log);
        log.set_aside(Offset::new(bad[0])).unwrap().unwrap();
        log.park(Offset::new(30)).unwrap();
        (volume, bad, whole.iter().map(|batch| batch.bytes().clone()).collect())
    }

    #[test]
    fn records_set_aside_that_another_log_may_have_are_damaged_until_they_are_repaired() {
        let (volume, bad, whole) = with_hole(1);
        assert_eq!(LogEnds::of_parked(&*volume.directory("log")).unwrap(), None, "it has to be opened to find out");
        for _ in 0..2 {
            let mut log = open(&volume);
            assert_eq!(survey(&log).1, [], "the log was not told that there is another one");
            log.miss_set_aside();
            assert_eq!(survey(&log).1, bad);
            log.view().reverse_reader(Offset::new(1)).read(1).unwrap_err();
        }
        let mut log = open(&volume);
        log.miss_set_aside();
        let damaged = log.what_is_set_aside().first().cloned().unwrap();
        assert_eq!(log.repair(damaged.clone(), &whole).unwrap(), Repair::Whole(damaged));
        assert_eq!(survey(&log), ((0..30).collect(), vec![]));
        assert!(log.what_is_set_aside().is_empty());
        drop(log);
        volume.crash();
        assert!(open(&volume).what_is_set_aside().is_empty());
    }

    #[test]
    fn offsets_that_no_replica_has_are_passed_over_from_then_on() {
        let (volume, _, _) = with_hole(2);
        let mut log = open(&volume);
        log.miss_set_aside();
        log.forget_set_aside().unwrap();
        assert_eq!(survey(&log), ((1..30).collect(), vec![]));
        drop(log);
        let mut log = open(&volume);
        log.miss_set_aside();
        assert_eq!(survey(&log), ((1..30).collect(), vec![]));
    }

    #[test]
    fn offsets_that_were_set_aside_are_missed_until_a_truncation_removes_them() {
        let (volume, bad, _) = with_hole(3);
        let mut log = open(&volume);
        log.miss_set_aside();
        log.truncate(Offset::new(2)).unwrap();
        assert_eq!(survey(&log), (vec![1], bad));
        log.truncate(Offset::ZERO).unwrap();
        append(&mut log, 2);
        assert_eq!(survey(&log), (vec![0], vec![]));
        assert!(log.what_is_set_aside().is_empty());
    }

    #[test]
    fn a_power_cut_at_any_operation_leaves_the_damage_or_the_hole() {
        for after in 0..40 {
            let volume = filled(after);
            rot(&volume, "00000000000000000000.log", 50);
            let mut log = open(&volume);
            let (good, bad) = survey(&log);
            volume.cut_power(Some(after));
            let is_done = log.set_aside(Offset::new(bad[0])).is_ok();
            drop(log);
            volume.crash();
            let (good_after, bad_after) = survey(&open(&volume));
            assert_eq!(good_after, good, "after {after} operations");
            assert!(bad_after.is_empty() || (!is_done && bad_after == bad), "after {after} operations: {bad_after:?}");
        }
    }
}
