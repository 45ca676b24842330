//! Reads a whole log to find damage while another replica still has the records. The log stays in use meanwhile. The
//! caller decides when and how fast this happens, and what to do about damage.
//!
//! Files are read one at a time, in order, bypassing the cache. This shows the bytes on the medium and does not slow
//! down other readers. Meanwhile a file may be replaced, or the log may be truncated. So bytes that do not verify are
//! only suspicious. They count as damaged if a [`ForwardReader`](crate::ForwardReader), which handles such changes,
//! cannot read them either.

use std::io;
use std::ops::{ControlFlow, Range};
use std::sync::Arc;

use liftbridge_types::Offset;

use crate::batch_scanner::{BatchScanner, Scanned};
use crate::encryption::segment_key;
use crate::error::{LogError, ReadError};
use crate::file_names;
use crate::reader::LogView;
use crate::segment::Segment;
use crate::shared::segment_for;

/// How many bytes are read at once. About as many lie between two reports.
const WINDOW_BYTES: u64 = 1024 * 1024;

/// A report from a running scrub.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Scrubbed {
    /// The scrub is about to read another log file.
    File,
    /// This many more bytes were verified or found damaged.
    Bytes(u64),
    /// The key file of the segment that is read next is damaged, partly or completely. The key is still in memory, so
    /// [`CommitLog::mend_keys`](crate::CommitLog::mend_keys) can repair the file.
    DamagedKey {
        /// The name of the key file.
        file: String,
    },
    /// These records cannot be read.
    Damaged {
        /// Their offsets.
        offsets: Range<Offset>,
        /// The log file that contains them or should contain them.
        file: String,
        /// The position in the log file.
        file_position: u64,
    },
}

/// Why the scrub stopped early.
enum Interrupted {
    /// The caller stopped it.
    Wanted,
    Storage(LogError),
}

impl From<LogError> for Interrupted {
    fn from(error: LogError) -> Self {
        Self::Storage(error)
    }
}

impl LogView {
    /// Verifies every batch that begins before `end`: its checksums and, if its key is available, its encryption.
    /// `end` must not be above the high watermark.
    ///
    /// `visit` receives the reports. It may sleep to slow the scrub down, and it can stop it. The call blocks on file
    /// I/O and has one file open at a time. It skips segments that retention or compaction removes meanwhile.
    ///
    /// # Errors
    /// When a file cannot be read at all. The other files are still checked, and the first error is returned at the
    /// end.
    pub fn scrub(&self, end: Offset, mut visit: impl FnMut(Scrubbed) -> ControlFlow<()>) -> Result<(), LogError> {
        match (Scrub { view: self, end, visit: &mut visit }).run() {
            Ok(()) | Err(Interrupted::Wanted) => Ok(()),
            Err(Interrupted::Storage(error)) => Err(error),
        }
    }
}

struct Scrub<'a> {
    view: &'a LogView,
    end: Offset,
    visit: &'a mut dyn FnMut(Scrubbed) -> ControlFlow<()>,
}

impl Scrub<'_> {
    fn run(&mut self) -> Result<(), Interrupted> {
        let (mut next, mut outcome) = (self.view.log_start(), Ok(()));
        while next < self.end.min(self.view.log_end()) && !self.view.shared.is_deleted() {
            let segments = self.view.shared.segments();
            let Some(at) = segment_for(&segments, next) else { break };
            let Some(segment) = segments.get(at) else { break };
            // The segment before a gap ends before `next`.
            let checked = if segment.end() > next { self.check_segment(segment) } else { Ok(()) };
            if let Err(Interrupted::Wanted) = checked {
                return checked;
            }
            outcome = outcome.and(checked);
            let Some(follower) = segments.get(at + 1) else { break };
            next = follower.base();
        }
        outcome
    }

    fn check_segment(&mut self, segment: &Arc<Segment>) -> Result<(), Interrupted> {
        self.tell(Scrubbed::File)?;
        let file = match self.view.shared.storage.open_medium(segment.log_name()) {
            Err(error) if error.kind() == io::ErrorKind::NotFound && !self.is_listed(segment) => return Ok(()),
            opened => opened.map_err(|error| LogError::new("open", segment.log_name(), error))?,
        };
        if segment.key().is_some()
            && !segment_key::is_whole(&*self.view.shared.storage, segment.base())?
            && self.is_listed(segment)
        {
            self.tell(Scrubbed::DamagedKey { file: file_names::key(segment.base()) })?;
        }
        let (mut told, mut expected) = (0, segment.base());
        let mut scanner =
            BatchScanner::new(&*file, segment.log_name(), 0, segment.log_bytes(), expected).with_window(WINDOW_BYTES);
        while let Some(scanned) = scanner.step()? {
            let (next, is_whole) = match scanned {
                Scanned::Batch { file_position, batch } if batch.header().base_offset >= self.end => {
                    return self.tell(Scrubbed::Bytes(file_position - told));
                }
                Scanned::Batch { batch, .. } => {
                    (batch.header().end_offset(), segment.is_locked() || segment.open_batch(batch).is_ok())
                }
                Scanned::Damaged { resume, .. } => (resume.map_or(segment.end(), |(_, offset)| offset), false),
            };
            let suspected = expected..next;
            expected = next;
            if is_whole && scanner.file_position() - told < WINDOW_BYTES {
                continue;
            }
            self.tell(Scrubbed::Bytes(scanner.file_position() - told))?;
            told = scanner.file_position();
            // A segment that is no longer listed may now have the file of another one. Dropping it frees its disk
            // space.
            if !self.is_listed(segment) {
                return Ok(());
            }
            if !is_whole {
                self.look_again(segment, suspected)?;
            }
        }
        self.tell(Scrubbed::Bytes(scanner.file_position() - told))
    }

    /// Reports which of these offsets normal readers cannot read either.
    fn look_again(&mut self, segment: &Segment, suspected: Range<Offset>) -> Result<(), Interrupted> {
        // The cache may hold intact bytes, but the next restart loses them.
        let file = segment.open_file(&*self.view.shared.storage)?;
        file.drop_cache().map_err(|error| LogError::new("read", segment.log_name(), error))?;
        drop(file);
        let end = suspected.end.min(self.end);
        let mut reader = self.view.reader(suspected.start);
        while reader.next_offset() < end {
            match reader.read(end, usize::try_from(WINDOW_BYTES).unwrap_or(usize::MAX)) {
                Ok(batches) if batches.is_empty() => break,
                Ok(_) => {}
                Err(ReadError::Damaged { offsets, file, file_position }) => {
                    self.tell(Scrubbed::Damaged { offsets, file, file_position })?;
                }
                Err(ReadError::Storage(error)) => return Err(error.into()),
                Err(ReadError::Deleted) => break,
            }
        }
        Ok(())
    }

    fn is_listed(&self, segment: &Arc<Segment>) -> bool {
        let segments = self.view.shared.segments();
        let at = segments.binary_search_by_key(&segment.base(), |listed| listed.base());
        at.ok().and_then(|at| segments.get(at)).is_some_and(|listed| Arc::ptr_eq(listed, segment))
    }

    fn tell(&mut self, scrubbed: Scrubbed) -> Result<(), Interrupted> {
        match (self.visit)(scrubbed) {
            ControlFlow::Continue(()) => Ok(()),
            ControlFlow::Break(()) => Err(Interrupted::Wanted),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commit_log::CommitLog;
    use crate::options::LogOptions;
    use crate::storage::{FaultyVolume, MemoryVolume, Volume};
    use crate::testing::{append_synced, compact, options, survey};

    /// The number of verified bytes, and the damaged offsets.
    fn scrub(log: &CommitLog, end: u64) -> (u64, Vec<u64>) {
        let (mut bytes, mut damaged) = (0, Vec::new());
        let scrubbed = log.view().scrub(Offset::new(end), |scrubbed| {
            match scrubbed {
                Scrubbed::File | Scrubbed::DamagedKey { .. } => {}
                Scrubbed::Bytes(count) => bytes += count,
                Scrubbed::Damaged { offsets, .. } => damaged.extend(offsets.start.get()..offsets.end.get()),
            }
            ControlFlow::Continue(())
        });
        scrubbed.unwrap();
        (bytes, damaged)
    }

    fn log(volume: &dyn Volume, count: u64) -> CommitLog {
        let (mut log, _) = CommitLog::open(volume.directory("log"), options()).unwrap();
        append_synced(&mut log, count);
        log
    }

    #[test]
    fn a_sound_log_is_read_from_end_to_end() {
        let log = log(&MemoryVolume::new(), 60);
        assert!(log.view().shared.segments().len() > 3);
        assert_eq!(scrub(&log, 60), (log.size_bytes(), vec![]));
        assert!(scrub(&log, 59).0 < log.size_bytes(), "nothing is said of what is not committed");
        assert_eq!(scrub(&log, 0), (0, vec![]));
    }

    #[test]
    fn every_flipped_bit_is_found_where_readers_find_it() {
        let volume = FaultyVolume::new(1);
        let log = log(&volume, 30);
        for segment in log.view().shared.segments().iter() {
            let path = format!("log/{}", segment.log_name());
            for at in (0..segment.log_bytes()).step_by(37) {
                volume.flip_bit(&path, at, 3).unwrap();
                let (bytes, found) = scrub(&log, 30);
                assert_eq!((bytes, &found), (log.size_bytes(), &survey(&log).1), "byte {at} of {path}");
                assert_eq!(found.len(), 1);
                volume.flip_bit(&path, at, 3).unwrap();
            }
        }
    }

    #[test]
    fn a_file_that_is_gone_keeps_no_other_from_being_read() {
        let volume = FaultyVolume::new(1);
        let log = log(&volume, 60);
        let names: Vec<String> = log.view().shared.segments().iter().map(|one| one.log_name().to_owned()).collect();
        volume.directory("log").remove(&names[1]).unwrap();
        volume.flip_bit(&format!("log/{}", names[2]), 60, 1).unwrap();
        let mut found = Vec::new();
        let scrubbed = log.view().scrub(Offset::new(60), |scrubbed| {
            if let Scrubbed::Damaged { file, .. } = scrubbed {
                found.push(file);
            }
            ControlFlow::Continue(())
        });
        assert!(scrubbed.unwrap_err().to_string().contains(&names[1]));
        assert_eq!(found, names[2..3]);
    }

    #[test]
    fn the_callback_can_end_a_scrub_at_any_moment() {
        let log = log(&MemoryVolume::new(), 60);
        for last in 0..6 {
            let mut count = 0;
            let scrubbed = log.view().scrub(Offset::new(60), |_| {
                count += 1;
                if count > last { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
            });
            scrubbed.unwrap();
            assert_eq!(count, last + 1);
        }
    }

    #[test]
    fn records_that_are_removed_during_a_scrub_are_not_damaged() {
        let volume = MemoryVolume::new();
        let changes: [fn(&mut CommitLog); 4] = [
            |log| assert!(compact(log, 80).unwrap().records > 0),
            |log| {
                let retention = crate::RetentionLimits { messages: Some(20), ..Default::default() };
                log.set_options(LogOptions { retention, ..options() });
                assert!(log.clean(liftbridge_types::Timestamp::EPOCH, Offset::new(80)).unwrap() > 0);
                log.remove_released().unwrap();
            },
            |log| log.reset(Offset::new(100)).unwrap(),
            CommitLog::mark_deleted,
        ];
        for (number, change) in changes.into_iter().enumerate() {
            for moment in 0..12 {
                let compaction = Some(crate::CompactionOptions::default());
                let directory = volume.directory(&format!("{number}/{moment}"));
                let (mut log, _) = CommitLog::open(directory, LogOptions { compaction, ..options() }).unwrap();
                for key in 0..80_u64 {
                    let mut batch = crate::BatchBuilder::new();
                    batch.push(Some(&[(key % 7) as u8]), b"some value", &[]).unwrap();
                    log.append(&mut batch, Default::default(), liftbridge_types::Timestamp::EPOCH).unwrap();
                }
                log.sync().unwrap();
                let (view, mut step) = (log.view(), 0);
                let scrubbed = view.scrub(Offset::new(80), |scrubbed| {
                    assert!(!matches!(scrubbed, Scrubbed::Damaged { .. }), "change {number} at {moment}: {scrubbed:?}");
                    if step == moment {
                        change(&mut log);
                    }
                    step += 1;
                    ControlFlow::Continue(())
                });
                scrubbed.unwrap();
            }
        }
    }
}
