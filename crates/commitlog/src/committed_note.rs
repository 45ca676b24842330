//! Notes the high watermark of a log as it grows. Each note is 24 bytes at the end of a small file. The file is not
//! synced.
//!
//! Batches store the high watermark at their append, and checkpoints store it when they are written. After a crash,
//! the log would not know about later commits. Until the other replicas return, readers would then miss messages that
//! they have already seen.
//!
//! A note counts only for the records that it was made for. It stores the epoch of the last committed record. Two
//! records with the same offset and the same epoch are identical, and so is everything before them.

use std::io::{self, IoSlice};

use liftbridge_types::{LeaderEpoch, Offset};

use crate::checksum::crc32c;
use crate::error::LogError;
use crate::file_names::COMMITTED_END;
use crate::leader_epochs::LeaderEpochs;
use crate::small_file;
use crate::storage::Storage;

const NOTE_BYTES: usize = 24;
/// The file starts again from the beginning when it reaches this size.
const FILE_BYTES_MAX: u64 = 170 * NOTE_BYTES as u64;

/// Notes that everything before `end` is committed. A crash of the machine may lose the note.
pub(crate) fn write(storage: &dyn Storage, epochs: &LeaderEpochs, end: Offset) -> Result<(), LogError> {
    let Some(epoch) = end.previous().and_then(|last| epochs.at(last)) else { return Ok(()) };
    let file = match storage.open(COMMITTED_END) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => storage.create(COMMITTED_END),
        opened => opened,
    };
    let file = file.map_err(|error| LogError::new("open", COMMITTED_END, error))?;
    let written = file.bytes().and_then(|bytes| {
        let is_in_order = bytes < FILE_BYTES_MAX && bytes % NOTE_BYTES as u64 == 0;
        if !is_in_order {
            file.truncate(0)?;
        }
        file.append(if is_in_order { bytes } else { 0 }, &mut [IoSlice::new(&encode(end, epoch))])
    });
    written.map_err(|error| LogError::new("write", COMMITTED_END, error))
}

/// The high watermark according to the notes that match `epochs`. `None` if there is no file of notes.
pub(crate) fn read(storage: &dyn Storage, epochs: &LeaderEpochs, log_end: Offset) -> Result<Option<Offset>, LogError> {
    let Some(content) = small_file::read(storage, COMMITTED_END, FILE_BYTES_MAX)? else { return Ok(None) };
    let notes = content.chunks_exact(NOTE_BYTES).filter_map(decode);
    let is_of_this = |(end, epoch): &(Offset, LeaderEpoch)| {
        *end <= log_end && end.previous().is_some_and(|last| epochs.at(last) == Some(*epoch))
    };
    Ok(Some(notes.filter(is_of_this).map(|(end, _)| end).max().unwrap_or_default()))
}

fn encode(end: Offset, epoch: LeaderEpoch) -> [u8; NOTE_BYTES] {
    let mut note = [0; NOTE_BYTES];
    note[..8].copy_from_slice(&end.get().to_le_bytes());
    note[8..16].copy_from_slice(&epoch.get().to_le_bytes());
    let crc = crc32c(&note[..16]);
    note[16..20].copy_from_slice(&crc.to_le_bytes());
    note
}

fn decode(note: &[u8]) -> Option<(Offset, LeaderEpoch)> {
    let (content, rest) = note.split_first_chunk::<16>()?;
    let crc = u32::from_le_bytes(*rest.first_chunk()?);
    let (end, epoch) = content.split_first_chunk::<8>()?;
    let epoch = LeaderEpoch::new(u64::from_le_bytes(*epoch.first_chunk()?));
    (crc == crc32c(content)).then(|| (Offset::new(u64::from_le_bytes(*end)), epoch))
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

    #[test]
    fn golden_bytes_of_a_note() {
        let note = encode(Offset::new(258), LeaderEpoch::new(3));
        assert_eq!(note[..16], *b"\x02\x01\0\0\0\0\0\0\x03\0\0\0\0\0\0\0");
        assert_eq!(note[16..], *b"\x8f\x8d\x4e\x1f\0\0\0\0");
    }

    #[test]
    fn the_latest_note_counts_that_is_about_these_records() {
        let storage = MemoryVolume::new().directory("log");
        let read = |epochs: &LeaderEpochs, log_end| read(&*storage, epochs, Offset::new(log_end)).unwrap();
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
        for end in 1..1000 {
            write(&*storage, &epochs(), Offset::new(end)).unwrap();
            assert!(storage.open(COMMITTED_END).unwrap().bytes().unwrap() <= FILE_BYTES_MAX);
            assert_eq!(read(&*storage, &epochs(), Offset::new(1000)).unwrap(), Some(Offset::new(end)));
        }
    }
}
