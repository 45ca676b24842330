//! Small files that list offsets with a problem.
//!
//! - `known-damage`: offsets that were found unreadable. Opening a cleanly closed log does not read its records, so
//!   damage in the middle would be forgotten until a reader reached it again. The file only shows where to check
//!   again. After a crash it may be outdated, and the offsets may have been repaired or become readable since.
//! - `set-aside`: damaged offsets that this log gave up, although another log may still have the records. See
//!   [`crate::commit_log`].
//!
//! ```text
//!  0  magic                4   "LBD" or "LBG" and the format version, 1
//!  4  CRC-32C of the rest  4
//!  8  ranges              16 each: first offset u64, offset after the last u64; ascending
//! ```

use std::ops::Range;

use liftbridge_types::{Damage, Offset};

use crate::checksum::crc32c;
use crate::codec::Cursor;
use crate::error::{LogError, ReadError};
use crate::file_names;
use crate::reader::LogView;
use crate::small_file;
use crate::storage::Storage;

/// The file that lists unreadable offsets. Its magic is stored on disk: never reuse it.
pub const KNOWN_DAMAGE: DamageNote = DamageNote { name: file_names::KNOWN_DAMAGE, magic: *b"LBD\x01" };
/// The file that lists the offsets that were set aside. Its magic is stored on disk: never reuse it.
pub(crate) const SET_ASIDE: DamageNote = DamageNote { name: file_names::SET_ASIDE, magic: *b"LBG\x01" };

const PREFIX_BYTES: usize = 8;
const RANGE_BYTES: usize = 16;
/// The maximum number of ranges in a file. If a log has more, the first ones are enough to alert the operator.
const RANGES_MAX: usize = 4096;
const FILE_BYTES_MAX: u64 = (PREFIX_BYTES + RANGES_MAX * RANGE_BYTES) as u64;
/// Bytes read at once when the damage is checked again.
const READ_BYTES: usize = 1024 * 1024;

/// One kind of file.
#[derive(Clone, Copy, Debug)]
pub struct DamageNote {
    /// The name of the file.
    name: &'static str,
    /// The first bytes of the file.
    magic: [u8; 4],
}

impl DamageNote {
    /// Reads the list for the log in `storage`. Empty if the file is missing or damaged.
    ///
    /// # Errors
    /// When the medium cannot be read.
    pub fn read(&self, storage: &dyn Storage) -> Result<Damage, LogError> {
        let content = small_file::read(storage, self.name, FILE_BYTES_MAX)?;
        Ok(content.and_then(|content| self.decode(&content)).unwrap_or_default())
    }

    /// Durably replaces the list for the log in `storage`.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn write(&self, storage: &dyn Storage, damage: &Damage) -> Result<(), LogError> {
        if damage.is_empty() {
            small_file::remove(storage, self.name)?;
        } else {
            small_file::replace(storage, self.name, &self.encode(damage))?;
        }
        small_file::sync_directory(storage)
    }

    fn encode(&self, damage: &Damage) -> Vec<u8> {
        let ranges = damage.ranges().iter().take(RANGES_MAX);
        let body: Vec<u8> =
            ranges.flat_map(|range| [range.start, range.end]).flat_map(|offset| offset.get().to_le_bytes()).collect();
        [&self.magic[..], &crc32c(&body).to_le_bytes(), &body].concat()
    }

    fn decode(&self, bytes: &[u8]) -> Option<Damage> {
        let mut cursor = Cursor::new(bytes);
        let magic: [u8; 4] = cursor.array().ok()?;
        let crc = cursor.u32().ok()?;
        let body = cursor.rest();
        let offset = |bytes: &[u8]| Some(Offset::new(u64::from_le_bytes(*bytes.first_chunk()?)));
        let range = |bytes: &[u8; RANGE_BYTES]| Some(offset(bytes)?..offset(bytes.get(8..)?)?);
        let is_whole = magic == self.magic && crc == crc32c(body) && body.len().is_multiple_of(RANGE_BYTES);
        let damage: Option<Damage> = body.as_chunks().0.iter().map(range).collect();
        damage.filter(|_| is_whole)
    }
}

/// The part of `damage` that is still unreadable. To save time, the check of a range stops at its first unreadable
/// offset, and everything from there on counts as damaged.
pub(crate) fn look_again(damage: &Damage, view: &LogView) -> Damage {
    let still = |range: &Range<Offset>| {
        let end = range.end.min(view.log_end());
        let mut reader = view.reader(range.start);
        while reader.next_offset() < end {
            match reader.read(end, READ_BYTES) {
                Ok(batches) if batches.is_empty() => break,
                Ok(_) => {}
                Err(ReadError::Damaged { offsets, .. }) => return Some(offsets.start..end.max(offsets.end)),
                // If the medium returns an error here, readers get the same error.
                Err(_) => return Some(reader.next_offset()..end),
            }
        }
        None
    };
    damage.ranges().iter().filter_map(still).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commit_log::CommitLog;
    use crate::file_names;
    use crate::storage::{FaultyVolume, Volume};
    use crate::testing::{append_synced, options};

    fn range(start: u64, end: u64) -> Range<Offset> {
        Offset::new(start)..Offset::new(end)
    }

    #[test]
    fn the_layout_is_pinned_and_any_other_bytes_say_nothing() {
        let damage: Damage = [range(1, 2), range(5, 0x0106)].into_iter().collect();
        let good = KNOWN_DAMAGE.encode(&damage);
        assert_eq!(good[..4], *b"LBD\x01");
        assert_eq!(good[8..], *b"\x01\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0\x05\0\0\0\0\0\0\0\x06\x01\0\0\0\0\0\0");
        assert_eq!(KNOWN_DAMAGE.decode(&good), Some(damage.clone()));
        assert_eq!(KNOWN_DAMAGE.decode(&good[..good.len() - 1]), None);
        assert_eq!(SET_ASIDE.encode(&damage)[..4], *b"LBG\x01");
        assert_eq!(SET_ASIDE.decode(&good), None, "it is another note");
        for bit in 0..good.len() * 8 {
            let mut bytes = good.clone();
            bytes[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(KNOWN_DAMAGE.decode(&bytes), None, "bit {bit}");
        }
    }

    /// A closed log with a flipped bit in its first segment, which opening the log does not read.
    fn rotten() -> (FaultyVolume, Range<Offset>) {
        let volume = FaultyVolume::new(1);
        let (mut log, _) = CommitLog::open(volume.directory("log"), options()).unwrap();
        append_synced(&mut log, 30);
        log.park(Offset::new(30)).unwrap();
        volume.flip_bit(&format!("log/{}", file_names::log(Offset::ZERO)), 60, 1).unwrap();
        (volume, range(0, 1))
    }

    #[test]
    fn noted_damage_is_known_at_the_next_opening_until_the_records_can_be_read() {
        let (volume, damaged) = rotten();
        let open = || CommitLog::open(volume.directory("log"), options()).unwrap();
        let (mut log, report) = open();
        assert_eq!(report.damaged, [], "no damage has been noted yet");
        log.note_damage(&[damaged.clone(), range(20, 22)].into_iter().collect()).unwrap();
        drop(log);
        volume.crash();
        let (log, report) = open();
        assert_eq!(report.damaged, [damaged], "readable records are not damaged, whatever was noted");
        drop(log);
        volume.flip_bit(&format!("log/{}", file_names::log(Offset::ZERO)), 60, 1).unwrap();
        let (mut log, report) = open();
        assert_eq!(report.damaged, []);
        log.note_damage(&Damage::default()).unwrap();
        let storage = volume.directory("log");
        assert!(storage.list().unwrap().iter().all(|file| file.name != file_names::KNOWN_DAMAGE));
    }

    #[test]
    fn records_that_were_set_aside_are_not_noted_as_damage_any_more() {
        let (volume, damaged) = rotten();
        let (mut log, _) = CommitLog::open(volume.directory("log"), options()).unwrap();
        log.note_damage(&std::iter::once(damaged.clone()).collect()).unwrap();
        log.set_aside(damaged.start).unwrap().unwrap();
        assert!(KNOWN_DAMAGE.read(&*volume.directory("log")).unwrap().is_empty());
    }

    #[test]
    fn a_note_that_is_garbage_is_no_obstacle() {
        let (volume, _) = rotten();
        let storage = volume.directory("log");
        for content in [&b""[..], b"garbage", &[0; 64]] {
            small_file::replace(&*storage, file_names::KNOWN_DAMAGE, content).unwrap();
            assert_eq!(CommitLog::open(volume.directory("log"), options()).unwrap().1.damaged, []);
        }
    }
}
