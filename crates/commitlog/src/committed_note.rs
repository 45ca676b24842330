//! Notes the high watermark of a log as it grows. Each note is 24 bytes at the end of a small file. The file is not
//! synced.
//!
//! Batches store the high watermark at their append, and checkpoints store it when they are written. After a crash,
//! the log would not know about later commits. Until the other replicas return, readers would then miss messages that
//! they have already seen.
//!
//! A note counts only for the records that it was made for. It stores the epoch of the last committed record. Two
//! records with the same offset and the same epoch are identical, and so is everything before them.
//!
//! A note also says whether its records were synced when it was written. If they were, a log that ends earlier has
//! lost committed records. If they were not, a power cut may have taken them, as the sync policy allows.

use std::io::{self, IoSlice};
use std::sync::Arc;

use liftbridge_types::{LeaderEpoch, Offset};

use crate::checksum::crc32c;
use crate::error::LogError;
use crate::file_names::COMMITTED_END;
use crate::leader_epochs::LeaderEpochs;
use crate::small_file;
use crate::storage::{Storage, StorageFile};

const NOTE_BYTES: usize = 24;
/// The file starts again from the beginning when it reaches this size.
const FILE_BYTES_MAX: u64 = 170 * NOTE_BYTES as u64;

/// Marks a note whose records were synced. It is outside of the checksum, so that earlier releases can read the note.
/// They have written zeros in its place. Stored on disk: never change it.
const SYNCED_MARK: [u8; 4] = *b"SYNC";

/// Says that everything before `end` is committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Note {
    pub(crate) end: Offset,
    /// The epoch of the record before `end`.
    pub(crate) epoch: LeaderEpoch,
    /// Whether everything before `end` was on stable storage when the note was written.
    pub(crate) is_synced: bool,
}

/// The open file of notes. Drop it after an error, and before the file is removed or replaced.
#[derive(Clone, Debug)]
pub(crate) struct NoteFile {
    file: Arc<dyn StorageFile>,
    bytes: u64,
}

impl NoteFile {
    pub(crate) fn open(storage: &dyn Storage) -> Result<Self, LogError> {
        let file = match storage.open(COMMITTED_END) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => storage.create(COMMITTED_END),
            opened => opened,
        };
        let opened = file.and_then(|file| Ok(Self { bytes: file.bytes()?, file }));
        opened.map_err(|error| LogError::new("open", COMMITTED_END, error))
    }

    /// Notes that everything before `end` is committed. A crash of the machine may lose the note.
    pub(crate) fn write(&mut self, epochs: &LeaderEpochs, end: Offset, durable_end: Offset) -> Result<(), LogError> {
        let Some(epoch) = end.previous().and_then(|last| epochs.at(last)) else { return Ok(()) };
        let note = Note { end, epoch, is_synced: end <= durable_end };
        let failed = |error| LogError::new("write", COMMITTED_END, error);
        if self.bytes >= FILE_BYTES_MAX || !self.bytes.is_multiple_of(NOTE_BYTES as u64) {
            self.file.truncate(0).map_err(failed)?;
            self.bytes = 0;
        }
        self.file.append(self.bytes, &mut [IoSlice::new(&encode(note))]).map_err(failed)?;
        self.bytes += NOTE_BYTES as u64;
        Ok(())
    }
}

/// Replaces all notes with this one. It is durable once the directory is synced.
pub(crate) fn replace(storage: &dyn Storage, note: Note) -> Result<(), LogError> {
    small_file::replace(storage, COMMITTED_END, &encode(note))
}

/// The notes that are intact. `None` if there is no file of notes.
pub(crate) fn read(storage: &dyn Storage) -> Result<Option<Vec<Note>>, LogError> {
    let content = small_file::read(storage, COMMITTED_END, FILE_BYTES_MAX)?;
    Ok(content.map(|content| content.as_chunks().0.iter().filter_map(decode).collect()))
}

/// The high watermark according to the notes that are about the records of this log.
pub(crate) fn high_watermark(notes: &[Note], epochs: &LeaderEpochs, log_end: Offset) -> Offset {
    let has_its_epoch = |note: &Note| note.end.previous().is_some_and(|last| epochs.at(last) == Some(note.epoch));
    let of_this_log = notes.iter().filter(|note| note.end <= log_end && has_its_epoch(note));
    of_this_log.map(|note| note.end).max().unwrap_or_default()
}

fn encode(note: Note) -> [u8; NOTE_BYTES] {
    let mut bytes = [0; NOTE_BYTES];
    bytes[..8].copy_from_slice(&note.end.get().to_le_bytes());
    bytes[8..16].copy_from_slice(&note.epoch.get().to_le_bytes());
    let crc = crc32c(&bytes[..16]);
    bytes[16..20].copy_from_slice(&crc.to_le_bytes());
    if note.is_synced {
        bytes[20..].copy_from_slice(&SYNCED_MARK);
    }
    bytes
}

fn decode(bytes: &[u8; NOTE_BYTES]) -> Option<Note> {
    let (content, rest) = bytes.split_first_chunk::<16>()?;
    let (crc, mark) = rest.split_first_chunk::<4>()?;
    let note = Note {
        end: Offset::new(u64::from_le_bytes(*content.first_chunk()?)),
        epoch: LeaderEpoch::new(u64::from_le_bytes(*content.last_chunk()?)),
        is_synced: mark == SYNCED_MARK,
    };
    (u32::from_le_bytes(*crc) == crc32c(content)).then_some(note)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::{MemoryVolume, Volume};

    /// Epoch 1 from offset 0 on, epoch 3 from offset 10 on.
    fn epochs() -> LeaderEpochs {
        let mut epochs = LeaderEpochs::default();
        epochs.note(LeaderEpoch::new(1), Offset::ZERO);
        epochs.note(LeaderEpoch::new(3), Offset::new(10));
        epochs
    }

    fn write(storage: &dyn Storage, epochs: &LeaderEpochs, end: Offset) -> Result<(), LogError> {
        NoteFile::open(storage)?.write(epochs, end, Offset::ZERO)
    }

    fn noted(storage: &dyn Storage, epochs: &LeaderEpochs, log_end: u64) -> Option<Offset> {
        read(storage).unwrap().map(|notes| high_watermark(&notes, epochs, Offset::new(log_end)))
    }

    #[test]
    fn golden_bytes_of_a_note() {
        let unsynced = Note { end: Offset::new(258), epoch: LeaderEpoch::new(3), is_synced: false };
        let synced = Note { is_synced: true, ..unsynced };
        for (note, end) in [(unsynced, b"\x8f\x8d\x4e\x1f\0\0\0\0"), (synced, b"\x8f\x8d\x4e\x1fSYNC")] {
            let bytes = encode(note);
            assert_eq!(bytes[..16], *b"\x02\x01\0\0\0\0\0\0\x03\0\0\0\0\0\0\0");
            assert_eq!(bytes[16..], *end);
            assert_eq!(decode(&bytes), Some(note));
        }
    }

    #[test]
    fn the_latest_note_counts_that_is_about_these_records() {
        let storage = MemoryVolume::new().directory("log");
        let read = |epochs: &LeaderEpochs, log_end| noted(&*storage, epochs, log_end);
        assert_eq!(read(&epochs(), 20), None);
        for end in [5, 10, 15] {
            write(&*storage, &epochs(), Offset::new(end)).unwrap();
        }
        assert_eq!(read(&epochs(), 20), Some(Offset::new(15)));
        assert_eq!(read(&epochs(), 14), Some(Offset::new(10)), "the log lost unsynced records");
        let mut others = epochs();
        others.truncate(Offset::new(7));
        others.note(LeaderEpoch::new(4), Offset::new(7));
        assert_eq!(read(&others, 20), Some(Offset::new(5)), "other records are there by now");
        storage.open(COMMITTED_END).unwrap().truncate(30).unwrap();
        assert_eq!(read(&epochs(), 20), Some(Offset::new(5)), "half a note is none");
        write(&*storage, &epochs(), Offset::new(12)).unwrap();
        assert_eq!(read(&epochs(), 20), Some(Offset::new(12)));
    }

    #[test]
    fn the_file_stays_small() {
        let storage = MemoryVolume::new().directory("log");
        let mut notes = NoteFile::open(&*storage).unwrap();
        for end in 1..1000 {
            notes.write(&epochs(), Offset::new(end), Offset::ZERO).unwrap();
            assert!(storage.open(COMMITTED_END).unwrap().bytes().unwrap() <= FILE_BYTES_MAX);
            assert_eq!(noted(&*storage, &epochs(), 1000), Some(Offset::new(end)));
        }
    }
}
