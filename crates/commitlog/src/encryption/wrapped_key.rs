//! A data key in its stored form.
//!
//! ```text
//!  0  magic                       4   "LBW" and the format version, 1
//!  4  CRC-32C of the rest         4
//!  8  length of the master key's id   1
//!  9  id of the master key        1 to 64 bytes
//!     nonce                       12
//!     data key, encrypted         32
//!     tag                         16
//! ```

use super::{DATA_KEY_BYTES, KeyError, NONCE_BYTES, TAG_BYTES};
use crate::checksum::crc32c;
use crate::codec::Cursor;

/// Stored on disk: never reuse a value.
const MAGIC: [u8; 4] = *b"LBW\x01";
/// The maximum length of the name of a master key.
pub(super) const KEY_ID_BYTES_MAX: usize = 64;

/// A data key that only its master key can unwrap.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct WrappedKey {
    pub(super) master_id: String,
    pub(super) nonce: [u8; NONCE_BYTES],
    pub(super) sealed: [u8; DATA_KEY_BYTES + TAG_BYTES],
}

impl WrappedKey {
    pub(super) fn encode(&self) -> Vec<u8> {
        let id_bytes = u8::try_from(self.master_id.len()).expect("the longest id is shorter");
        let body = [&[id_bytes], self.master_id.as_bytes(), &self.nonce, &self.sealed].concat();
        [&MAGIC[..], &crc32c(&body).to_le_bytes(), &body].concat()
    }

    /// Decodes the key at the beginning of `bytes`. Also returns the bytes after it.
    pub(super) fn decode(bytes: &[u8]) -> Result<(Self, &[u8]), KeyError> {
        Self::read(&mut Cursor::new(bytes)).ok_or(KeyError::Damaged)
    }

    fn read<'a>(cursor: &mut Cursor<'a>) -> Option<(Self, &'a [u8])> {
        let magic: [u8; 4] = cursor.array().ok()?;
        let stored = cursor.u32().ok()?;
        let covered = cursor.rest();
        let [id_bytes] = cursor.array().ok()?;
        let id = cursor.take(usize::from(id_bytes)).ok()?;
        let key = Self {
            master_id: std::str::from_utf8(id).ok()?.to_owned(),
            nonce: cursor.array().ok()?,
            sealed: cursor.array().ok()?,
        };
        let rest = cursor.rest();
        let body = covered.get(..covered.len() - rest.len())?;
        (magic == MAGIC && crc32c(body) == stored).then_some((key, rest))
    }
}
