//! Gives up exactly the lost records that no running replica has, as an unclean election decides. Batches without
//! records take their offsets.

use std::ops::Range;

use liftbridge_types::{LeaderEpoch, Offset, Timestamp};

use super::set_aside::empty_batch;
use super::{Gap, OffsetState};
use crate::batch::BatchRole;
use crate::commit_log::CommitLog;
use crate::committed_note::{self, Note};
use crate::error::AppendError;
use crate::shared::segment_for;

impl CommitLog {
    /// Gives up the damaged records among `offsets` for good. Unlike [`CommitLog::set_aside`], this does not give up
    /// the damage around them. That is set aside, and counts as damaged until another log repairs it.
    ///
    /// # Errors
    /// When the storage fails. The log is then read-only until it is opened again, and some of the records may still
    /// be damaged.
    pub fn give_up(&mut self, offsets: Range<Offset>) -> Result<(), AppendError> {
        self.check_usable()?;
        self.sync()?;
        self.store_epochs()?;
        let end = offsets.end.min(self.log_end());
        let mut next = offsets.start.max(self.log_start());
        while next < end
            && let Some(index) = segment_for(&self.shared.segments(), next)
        {
            let reached = match self.look_at(index, next)? {
                OffsetState::Whole(batch) => batch.end,
                OffsetState::Damaged(gap) => {
                    let part = next..gap.resume.min(end);
                    self.give_up_part(index, &gap, &part).map_err(|error| self.fail_if_storage(error))?;
                    part.end
                }
            };
            next = reached.max(next.next());
        }
        Ok(())
    }

    /// Sets a whole gap aside, and gives up these of its offsets. They get batches of their own, so that the rest can
    /// be repaired.
    fn give_up_part(&mut self, index: usize, gap: &Gap, offsets: &Range<Offset>) -> Result<(), AppendError> {
        let parts = [gap.start..offsets.start, offsets.clone(), offsets.end..gap.resume];
        let part_of_gap = |part: Range<Offset>| Gap { bytes: gap.bytes.clone(), start: part.start, resume: part.end };
        let parts = parts.into_iter().filter(|part| !part.is_empty()).map(part_of_gap);
        let holes = Vec::from_iter(parts.flat_map(|part| self.holes(&part)));
        self.misses_set_aside = true;
        self.replace_with_holes(index, gap, &holes)?;
        self.settle_set_aside(offsets)?;
        self.mark_missing();
        Ok(())
    }

    /// Notes the leader epoch of a damaged record, which another log has told. If the first records of an epoch are
    /// lost, this log does not know where the epoch begins. Call this before the records after it are given up.
    pub fn note_epoch_of_damaged(&mut self, offset: Offset, epoch: LeaderEpoch) {
        self.epochs_dirty |= self.epochs.note_repaired(epoch, offset);
    }

    /// Gives up the end of the log from the start of `lost` on, and keeps its offsets from being used again. Batches of
    /// `epoch` without records take them, and also those of `lost` that lie beyond the end. So another log that still
    /// has the records diverges from this one where `lost` starts.
    ///
    /// # Errors
    /// When the storage fails. The log must then be opened again. Its end is either given up or still damaged.
    pub fn give_up_end(&mut self, lost: Range<Offset>, epoch: LeaderEpoch) -> Result<(), AppendError> {
        self.check_usable()?;
        let end = lost.end.max(self.log_end());
        self.store_epochs()?;
        // Between the truncation and the sync, only this note shows that the offsets were given out.
        let note = Note { end, epoch: self.epochs.newest().unwrap_or_default(), is_synced: true };
        self.close_notes();
        committed_note::replace(self.storage(), note)?;
        self.sync_directory()?;
        // A truncation of committed records would remove the note, and so would a checkpoint that knows of it.
        self.high_watermark = self.high_watermark.min(lost.start);
        self.has_committed_notes = false;
        self.truncate(lost.start)?;
        while self.log_end() < end {
            let offsets = self.log_end()..end;
            let time = Timestamp::from_nanos(self.newest_time.unwrap_or_default().as_nanos().saturating_add(1));
            // The transactions that are open here stay open, until their coordinators say how they have ended.
            let gap = empty_batch(&offsets, epoch, time, BatchRole::Plain);
            self.append_batches(gap.bytes()).map_err(|error| self.fail_if_storage(error))?;
        }
        self.has_committed_notes = true;
        self.checkpoint(self.high_watermark)?;
        self.sync_directory()
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::commit_log::Repair;
    use crate::storage::{FaultyVolume, Volume};
    use crate::testing::{append_synced, options, survey};

    fn open(volume: &FaultyVolume) -> CommitLog {
        let (mut log, _) = CommitLog::open(volume.directory("log"), options()).unwrap();
        log.miss_set_aside();
        log
    }

    /// A log of 30 records that has lost its second file, and the batches that it had.
    fn without_a_file(volume: &FaultyVolume) -> Vec<Bytes> {
        let mut log = open(volume);
        append_synced(&mut log, 30);
        log.park(Offset::new(30)).unwrap();
        let read = |offset| log.view().reader(Offset::new(offset)).read(Offset::new(offset + 1), 1).unwrap();
        let batches = (0..30).map(|offset| read(offset)[0].bytes().clone()).collect();
        let name = log.shared.segments()[1].log_name().to_owned();
        drop(log);
        volume.directory("log").remove(&name).unwrap();
        crate::small_file::sync_directory(&*volume.directory("log")).unwrap();
        batches
    }

    #[test]
    fn no_power_cut_while_the_end_is_given_up_lets_its_offsets_be_used_again() {
        for after in 0.. {
            let volume = FaultyVolume::new(after);
            let mut log = open(&volume);
            append_synced(&mut log, 25);
            log.park(Offset::new(25)).unwrap();
            let newest = log.shared.segments().last().unwrap().log_name().to_owned();
            drop(log);
            volume.directory("log").open(&newest).unwrap().truncate(0).unwrap();
            let mut log = open(&volume);
            let (_, lost) = survey(&log);
            volume.cut_power(Some(after));
            let is_done = log.give_up_end(Offset::new(lost[1])..Offset::new(25), LeaderEpoch::new(99)).is_ok();
            drop(log);
            volume.crash();
            let log = open(&volume);
            assert_eq!(log.log_end(), Offset::new(25), "operation {after}");
            let (_, damaged) = survey(&log);
            assert!(damaged == lost[..1] || damaged == lost && !is_done, "operation {after}: {damaged:?}");
            if is_done {
                break;
            }
        }
    }

    #[test]
    fn the_damage_around_a_record_that_is_given_up_can_still_be_repaired() {
        for was_set_aside in [false, true] {
            let volume = FaultyVolume::new(1);
            let batches = without_a_file(&volume);
            let mut log = open(&volume);
            let (_, mut damaged) = survey(&log);
            if was_set_aside {
                log.set_aside(Offset::new(damaged[0])).unwrap().unwrap();
                log.miss_set_aside();
            }
            let given_up = damaged.remove(1);
            assert!(damaged.len() >= 2, "there is damage on both sides");
            log.give_up(Offset::new(given_up)..Offset::new(given_up + 1)).unwrap();
            assert_eq!(survey(&log).1, damaged);
            drop(log);
            volume.crash();
            let mut log = open(&volume);
            assert_eq!(survey(&log).1, damaged);
            for offset in damaged {
                let offsets = Offset::new(offset)..Offset::new(offset + 1);
                assert_eq!(log.repair(offsets.clone(), &batches).unwrap(), Repair::Whole(offsets));
            }
            assert_eq!(survey(&log), ((0..30).filter(|offset| *offset != given_up).collect(), vec![]));
        }
    }
}
