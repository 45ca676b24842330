//! The file `producers`: what the user of a log knows of producers and message ids before some offset. The log only
//! stores these bytes. With them, its user reads only the batches after that offset, and needs no removed batch.
//!
//! ```text
//!  0  magic                4   "LBP" and the format version, 1
//!  4  CRC-32C of 8..20     4
//!  8  end                  8   the state is that of all records before this offset
//! 16  CRC-32C of state     4
//! 20  state
//! ```
//!
//! A new log may have an empty file. Its user then reads all batches, so the file counts only while none is removed.
//!
//! A log without producers has no such file. The checkpoint says whether there is one, so its loss is noticed.

use std::io;

use liftbridge_types::Offset;

use super::CommitLog;
use crate::checksum::crc32c;
use crate::codec::Cursor;
use crate::error::{AppendError, LogError};
use crate::file_names::PRODUCERS;
use crate::rehearsal::Rehearsal;
use crate::small_file;

/// Stored on disk: never reuse it.
const MAGIC: [u8; 4] = *b"LBP\x01";
const HEAD_BYTES: usize = 20;
/// A larger file counts as damaged.
const BYTES_MAX: u64 = 4 * 1024 * 1024 * 1024;

impl CommitLog {
    /// Whether the log should have a stored state of producers. If [`CommitLog::producers_end`] finds none then, the
    /// file is lost.
    pub fn expects_producers(&self) -> bool {
        self.has_producers
    }

    /// The offset before which the stored state of producers holds. `None` if the log has no such file, and 0 if the
    /// beginning of the file is damaged. Reads only that beginning.
    ///
    /// # Errors
    /// When the medium cannot be read.
    pub fn producers_end(&self) -> Result<Option<Offset>, LogError> {
        let file = match self.storage().open(PRODUCERS) {
            Ok(file) => file,
            Err(error) if small_file::is_no_file(&error) => return Ok(None),
            Err(error) => return Err(LogError::new("open", PRODUCERS, error)),
        };
        let mut head = [0; HEAD_BYTES];
        file.read_at(&mut head, 0).map_err(|error| LogError::new("read", PRODUCERS, error))?;
        Ok(Some(decode_head(&head).map_or(Offset::ZERO, |(end, _)| end)))
    }

    /// The stored state of producers, and the offset before which it holds. `None` if the file is missing or damaged.
    /// After [`CommitLog::begin_producers`], the state is empty and the offset is 0.
    ///
    /// # Errors
    /// When the medium cannot be read.
    pub fn read_producers(&self) -> Result<Option<(Offset, Vec<u8>)>, LogError> {
        Ok(small_file::read(self.storage(), PRODUCERS, BYTES_MAX)?.and_then(|it| decode(it, self.log_start())))
    }

    /// Creates an empty file if the log has had no batch and has no such file. Returns whether it did. Unlike
    /// [`CommitLog::write_producers`], this needs no sync of its own. The file is durable before the first batch is.
    ///
    /// # Errors
    /// As [`CommitLog::write_producers`].
    pub fn begin_producers(&mut self) -> Result<bool, AppendError> {
        self.check_usable()?;
        if self.log_end() > Offset::ZERO {
            return Ok(false);
        }
        self.names_durable = false;
        match self.storage().create(PRODUCERS) {
            Ok(_) => {
                self.note_producers(true);
                Ok(true)
            }
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(false),
            Err(error) => Err(LogError::new("create", PRODUCERS, error).into()),
        }
    }

    /// Durably replaces the stored state of producers.
    ///
    /// # Errors
    /// When the storage fails. The file then has the old or the new state. After a [`LogError::shortage`] the log stays
    /// usable.
    pub fn write_producers(&mut self, end: Offset, state: &[u8]) -> Result<(), AppendError> {
        self.check_usable()?;
        small_file::replace_by_parts(self.storage(), PRODUCERS, &[&encode_head(end, crc32c(state)), state])?;
        self.note_producers(true);
        self.sync_directory()
    }

    /// Durably removes the stored state of producers. Writes a checkpoint first, or the file would seem to be lost.
    ///
    /// # Errors
    /// As [`CommitLog::write_producers`].
    pub fn remove_producers(&mut self) -> Result<(), AppendError> {
        self.check_usable()?;
        let had_producers = self.has_producers;
        self.note_producers(false);
        self.checkpoint_and_remove_producers().inspect_err(|_| self.note_producers(had_producers))?;
        self.sync_directory()
    }

    fn checkpoint_and_remove_producers(&mut self) -> Result<(), AppendError> {
        if self.shared.segments().is_empty() {
            self.write_empty_checkpoint(self.log_end())?;
        } else {
            self.checkpoint(self.high_watermark)?;
        }
        self.sync_directory()?;
        Ok(small_file::remove(self.storage(), PRODUCERS)?)
    }

    fn note_producers(&mut self, has_producers: bool) {
        if self.has_producers != has_producers {
            self.has_producers = has_producers;
            self.checkpointed = None;
        }
    }
}

impl Rehearsal {
    /// Whether the log's file `producers` is lost, cannot be read or has a wrong checksum.
    pub fn has_damaged_producers(&self) -> bool {
        match small_file::read(self.storage(), PRODUCERS, BYTES_MAX) {
            Ok(Some(content)) => decode(content, self.offsets().start).is_none(),
            Ok(None) => self.expects_producers(),
            Err(_) => true,
        }
    }
}

fn encode_head(end: Offset, state_crc: u32) -> [u8; HEAD_BYTES] {
    let mut head = [0; HEAD_BYTES];
    head[..4].copy_from_slice(&MAGIC);
    head[8..16].copy_from_slice(&end.get().to_le_bytes());
    head[16..].copy_from_slice(&state_crc.to_le_bytes());
    let crc = crc32c(&head[8..]);
    head[4..8].copy_from_slice(&crc.to_le_bytes());
    head
}

fn decode_head(head: &[u8; HEAD_BYTES]) -> Option<(Offset, u32)> {
    let mut cursor = Cursor::new(&head[8..]);
    let (end, state_crc) = (Offset::new(cursor.u64().ok()?), cursor.u32().ok()?);
    (*head == encode_head(end, state_crc)).then_some((end, state_crc))
}

fn decode(mut content: Vec<u8>, log_start: Offset) -> Option<(Offset, Vec<u8>)> {
    if content.is_empty() && log_start == Offset::ZERO {
        return Some((Offset::ZERO, content));
    }
    let (end, state_crc) = decode_head(content.first_chunk()?)?;
    content.drain(..HEAD_BYTES);
    (crc32c(&content) == state_crc).then_some((end, content))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::testing::append;
    use crate::{FaultyVolume, LogOptions, MemoryVolume, Volume};

    #[test]
    fn the_state_outlasts_the_process_until_it_is_removed() {
        let volume = MemoryVolume::new();
        let open = || CommitLog::open(volume.directory("log"), LogOptions::default()).unwrap().0;
        assert_eq!(open().producers_end().unwrap(), None);
        open().write_producers(Offset::new(7), b"state").unwrap();
        assert_eq!(open().producers_end().unwrap(), Some(Offset::new(7)));
        assert_eq!(open().read_producers().unwrap(), Some((Offset::new(7), b"state".to_vec())));
        open().remove_producers().unwrap();
        assert_eq!(open().read_producers().unwrap(), None);
    }

    #[test]
    fn a_lost_file_is_told_from_a_removed_one() {
        let storage = MemoryVolume::new().directory("log");
        let open = || CommitLog::open(Arc::clone(&storage), LogOptions::default()).unwrap().0;
        let mut log = open();
        append(&mut log, 1);
        log.checkpoint(Offset::new(1)).unwrap();
        log.write_producers(Offset::new(1), b"state").unwrap();
        log.close().unwrap();
        storage.remove(PRODUCERS).unwrap();
        let is_reported = || Rehearsal::of(&storage).unwrap().has_damaged_producers();
        assert!(open().expects_producers() && is_reported());
        open().remove_producers().unwrap();
        assert!(!open().expects_producers() && !is_reported());
    }

    #[test]
    fn a_file_that_is_removed_after_a_reset_is_not_lost() {
        let volume = MemoryVolume::new();
        let open = || CommitLog::open(volume.directory("log"), LogOptions::default()).unwrap().0;
        let mut log = open();
        append(&mut log, 1);
        log.write_producers(Offset::new(1), b"state").unwrap();
        log.reset(Offset::new(9)).unwrap();
        log.remove_producers().unwrap();
        drop(log);
        assert_eq!(open().log_start(), Offset::new(9));
        assert!(!open().expects_producers());
    }

    #[test]
    fn the_loss_of_the_file_is_noticed_after_a_kill_when_its_batches_are_in_sealed_segments() {
        let storage = MemoryVolume::new().directory("log");
        let options = LogOptions { segment_bytes_max: 1, ..LogOptions::default() };
        let open = || CommitLog::open(Arc::clone(&storage), options).unwrap().0;
        let mut log = open();
        log.begin_producers().unwrap();
        append(&mut log, 1);
        append(&mut log, 1);
        drop(log);
        storage.remove(PRODUCERS).unwrap();
        assert!(open().expects_producers());
    }

    #[test]
    fn a_file_that_was_begun_is_durable_with_the_next_batch() {
        for seed in 0..20 {
            let volume = FaultyVolume::new(seed);
            let open = || CommitLog::open(volume.directory("log"), LogOptions::default()).unwrap().0;
            let mut log = open();
            assert!(log.begin_producers().unwrap());
            append(&mut log, 1);
            drop(log);
            volume.crash();
            assert_eq!(open().producers_end().unwrap(), Some(Offset::ZERO));
            assert_eq!(open().read_producers().unwrap(), Some((Offset::ZERO, Vec::new())));
        }
    }

    #[test]
    fn only_a_new_log_begins_the_file_and_only_once() {
        let (mut log, _) = CommitLog::open(MemoryVolume::new().directory("log"), LogOptions::default()).unwrap();
        assert_eq!([(); 2].map(|()| log.begin_producers().unwrap()), [true, false]);
        append(&mut log, 1);
        log.remove_producers().unwrap();
        assert!(!log.begin_producers().unwrap());
    }

    #[test]
    fn an_empty_file_is_damaged_when_batches_are_removed() {
        assert_eq!(decode(Vec::new(), Offset::new(1)), None);
    }

    #[test]
    fn every_wrong_bit_is_found() {
        let whole = [&encode_head(Offset::new(7), crc32c(b"state"))[..], b"state"].concat();
        assert_eq!((&whole[..4], &whole[8..16]), (&b"LBP\x01"[..], &[7, 0, 0, 0, 0, 0, 0, 0][..]));
        for bit in 0..whole.len() * 8 {
            let mut damaged = whole.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(decode(damaged, Offset::ZERO), None, "bit {bit}");
        }
    }
}
