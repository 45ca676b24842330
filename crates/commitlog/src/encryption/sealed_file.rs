//! Encrypted files that are written as a whole. Layout: the wrapped data key, then nonce, content and tag.

use zeroize::Zeroizing;

use super::data_key::DataKey;
use super::wrapped_key::WrappedKey;
use super::{DATA_KEY_BYTES, KeyError, KeyRing, random};

impl KeyRing {
    /// Encrypts the content of a file with its own data key. It can be decrypted only for the same `place`.
    ///
    /// # Errors
    /// When there is no master key.
    pub fn seal_file(&self, place: &str, content: &[u8]) -> Result<Vec<u8>, KeyError> {
        let bytes: Zeroizing<[u8; DATA_KEY_BYTES]> = Zeroizing::new(random()?);
        let mut sealed = self.wrap(place.as_bytes(), &bytes)?.encode();
        sealed.extend(DataKey::new(&bytes).seal_bytes(place.as_bytes(), content)?);
        Ok(sealed)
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
        let (wrapped, rest) = WrappedKey::decode(sealed)?;
        let bytes = self.unwrap(place.as_bytes(), &wrapped)?;
        DataKey::new(&bytes).open_bytes(place.as_bytes(), rest)
    }
}
