//! A small file that stores one offset.
//!
//! ```text
//!  0  magic                4   three letters that say which note it is, and the format version, 1
//!  4  CRC-32C of 8..16     4
//!  8  offset               8
//! ```

use liftbridge_types::Offset;

use crate::checksum::crc32c;
use crate::error::LogError;
use crate::small_file;
use crate::storage::Storage;

const BYTES: usize = 16;

/// One kind of file.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OffsetNote {
    /// The name of the file.
    pub(crate) name: &'static str,
    /// The first bytes of the file.
    pub(crate) magic: [u8; 4],
}

impl OffsetNote {
    /// Writes the offset and replaces the previous one. As durable as [`small_file::replace`].
    pub(crate) fn write(&self, storage: &dyn Storage, offset: Offset) -> Result<(), LogError> {
        small_file::replace(storage, self.name, &self.encode(offset))
    }

    /// Reads the offset. `None` if the file is missing or damaged.
    pub(crate) fn read(&self, storage: &dyn Storage) -> Result<Option<Offset>, LogError> {
        let content = small_file::read(storage, self.name, BYTES as u64)?;
        Ok(content.and_then(|bytes| self.decode(&bytes)))
    }

    /// Removes the file. It is no error if the file does not exist.
    pub(crate) fn remove(&self, storage: &dyn Storage) -> Result<(), LogError> {
        small_file::remove(storage, self.name)
    }

    fn encode(&self, offset: Offset) -> [u8; BYTES] {
        let mut bytes = [0; BYTES];
        bytes[..4].copy_from_slice(&self.magic);
        bytes[8..].copy_from_slice(&offset.get().to_le_bytes());
        let crc = crc32c(&bytes[8..]);
        bytes[4..8].copy_from_slice(&crc.to_le_bytes());
        bytes
    }

    fn decode(&self, bytes: &[u8]) -> Option<Offset> {
        let bytes: &[u8; BYTES] = bytes.try_into().ok()?;
        let offset = Offset::new(bytes.last_chunk().copied().map(u64::from_le_bytes)?);
        (*bytes == self.encode(offset)).then_some(offset)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commit_log::{COMPACTED_END, VOID_CLAIMS};

    #[test]
    fn the_layout_is_pinned_and_any_other_bytes_are_no_note() {
        let good = VOID_CLAIMS.encode(Offset::new(0x0102));
        assert_eq!(good, *b"LBV\x01\x0c\x64\x53\x76\x02\x01\0\0\0\0\0\0");
        assert_eq!(COMPACTED_END.encode(Offset::new(0x0102)), *b"LBC\x01\x0c\x64\x53\x76\x02\x01\0\0\0\0\0\0");
        assert_eq!(VOID_CLAIMS.decode(&good), Some(Offset::new(0x0102)));
        assert_eq!(COMPACTED_END.decode(&good), None);
        assert_eq!(VOID_CLAIMS.decode(&good[..15]), None);
        for bit in 0..BYTES * 8 {
            let mut bytes = good;
            bytes[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(VOID_CLAIMS.decode(&bytes), None, "bit {bit}");
        }
    }
}
