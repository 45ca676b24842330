//! Encrypted files that are written as a whole. Layout: the wrapped data key, then nonce, content and tag.

use zeroize::Zeroizing;

use super::data_key::{DataKey, ENCRYPTION_BYTES};
use super::wrapped_key::WrappedKey;
use super::{DATA_KEY_BYTES, KeyError, KeyRing, random};

impl KeyRing {
    /// How many bytes encryption adds to the content.
    pub const SEALING_BYTES: usize = ENCRYPTION_BYTES;

    /// Encrypts the content of a file with its own data key. It can be decrypted only for the same `place`.
    ///
    /// # Errors
    /// When there is no master key.
    pub fn seal_file(&self, place: &str, content: &[u8]) -> Result<Vec<u8>, KeyError> {
        let (mut sealed, rest) = self.seal_apart(place, content)?;
        sealed.extend(rest);
        Ok(sealed)
    }

    /// Like [`KeyRing::seal_file`], but returns the wrapped data key and the encrypted content apart. So the master key
    /// can be changed without a new copy of the content. The content grows by [`KeyRing::SEALING_BYTES`].
    ///
    /// # Errors
    /// When there is no master key.
    pub fn seal_apart(&self, place: &str, content: &[u8]) -> Result<(Vec<u8>, Vec<u8>), KeyError> {
        let bytes: Zeroizing<[u8; DATA_KEY_BYTES]> = Zeroizing::new(random()?);
        let key = self.wrap(place.as_bytes(), &bytes)?.encode();
        Ok((key, DataKey::new(&bytes).seal_bytes(place.as_bytes(), content)?))
    }

    /// Decrypts the content from [`KeyRing::seal_apart`].
    ///
    /// # Errors
    /// As [`KeyRing::open_file`].
    pub fn open_apart(&self, place: &str, key: &[u8], sealed: &[u8]) -> Result<Vec<u8>, KeyError> {
        let bytes = self.unwrap(place.as_bytes(), &WrappedKey::decode(key)?.0)?;
        DataKey::new(&bytes).open_bytes(place.as_bytes(), sealed)
    }

    /// Wraps the data key from [`KeyRing::seal_apart`] with the current master key.
    ///
    /// # Errors
    /// As [`KeyRing::open_file`].
    pub fn rewrap_apart(&self, place: &str, key: &[u8]) -> Result<Vec<u8>, KeyError> {
        let bytes = self.unwrap(place.as_bytes(), &WrappedKey::decode(key)?.0)?;
        Ok(self.wrap(place.as_bytes(), &bytes)?.encode())
    }

    /// The name of the master key needed to open a file made by [`KeyRing::seal_file`]. `None` for any other file.
    pub fn sealed_by(content: &[u8]) -> Option<String> {
        WrappedKey::decode(content).ok().map(|(key, _)| key.master_id)
    }

    /// Decrypts a file made by [`KeyRing::seal_file`].
    ///
    /// # Errors
    /// When its master key is missing, or the content was changed or written for another place.
    pub fn open_file(&self, place: &str, sealed: &[u8]) -> Result<Vec<u8>, KeyError> {
        self.open_apart(place, sealed, WrappedKey::decode(sealed)?.1)
    }
}
