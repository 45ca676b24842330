//! The master keys by name. The last one wraps new data keys.

use std::fmt;
use std::sync::Arc;

use parking_lot::RwLock;
use ring::aead::{AES_128_GCM, AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use ring::digest::{SHA256, SHA256_OUTPUT_LEN, digest};
use thiserror::Error;
use zeroize::Zeroizing;

use super::wrapped_key::{KEY_ID_BYTES_MAX, WrappedKey};
use super::{DATA_KEY_BYTES, KeyError, NONCE_BYTES, TAG_BYTES, random};

/// Why bytes are not a valid master key. The error never contains the bytes.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum InvalidMasterKey {
    /// The key has an unsupported size.
    #[error("invalid AES key size; want 16 or 32, got {bytes}")]
    Size {
        /// The number of bytes given.
        bytes: usize,
    },
    /// The name is empty, too long, or has characters that are not allowed.
    #[error("a key is called by 1 to {KEY_ID_BYTES_MAX} letters, digits, `-`, `_` or `.`")]
    Id,
}

/// Two different keys have the same name. Stored data refers to its master key by name, so one of the two would never
/// be found again.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum KeyNameTaken {
    /// Both keys are in the same list.
    #[error("two different master keys are called `{id}`: give the newer one a name of its own")]
    Twice {
        /// The name.
        id: String,
    },
    /// One of the keys is already in use.
    #[error(
        "the master key `{id}` is another one than the `{id}` in use: put that one back, and give the new one a name of its own; \
         or restart the server if the one in use was never the right one"
    )]
    InUse {
        /// The name.
        id: String,
    },
}

/// A named key that wraps data keys. Its bytes are not kept, only the AES key schedule made from them.
#[derive(Clone)]
pub struct MasterKey {
    id: Arc<str>,
    key: Arc<LessSafeKey>,
    /// Distinguishes the key from others with the same name.
    digest: [u8; SHA256_OUTPUT_LEN],
}

impl fmt::Debug for MasterKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "MasterKey({}, ***)", self.id)
    }
}

impl MasterKey {
    /// Creates a key from 16 or 32 bytes.
    ///
    /// # Errors
    /// When the number of bytes or the name is invalid.
    pub fn new(id: &str, bytes: &[u8]) -> Result<Self, InvalidMasterKey> {
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.');
        if !(1..=KEY_ID_BYTES_MAX).contains(&id.len()) || !id.bytes().all(is_plain) {
            return Err(InvalidMasterKey::Id);
        }
        let size = InvalidMasterKey::Size { bytes: bytes.len() };
        let algorithm = match bytes.len() {
            16 => &AES_128_GCM,
            32 => &AES_256_GCM,
            _ => return Err(size),
        };
        let key = UnboundKey::new(algorithm, bytes).map_err(|_| size)?;
        let mut of_key = [0; SHA256_OUTPUT_LEN];
        of_key.copy_from_slice(digest(&SHA256, bytes).as_ref());
        Ok(Self { id: id.into(), key: Arc::new(LessSafeKey::new(key)), digest: of_key })
    }

    /// The name of the key.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Whether the other key has the same name but different bytes.
    fn contradicts(&self, other: &Self) -> bool {
        self.id == other.id && self.digest != other.digest
    }
}

/// The master keys. Clones share them: after [`KeyRing::replace`], every clone uses the new keys.
///
/// Invariant: while a name is in the ring, it always refers to the same key.
#[derive(Clone, Debug, Default)]
pub struct KeyRing {
    keys: Arc<RwLock<Vec<MasterKey>>>,
}

impl KeyRing {
    /// Creates a ring of these keys. The last one wraps new data keys.
    ///
    /// # Errors
    /// When two different keys have the same name.
    pub fn new(keys: Vec<MasterKey>) -> Result<Self, KeyNameTaken> {
        Ok(Self { keys: Arc::new(RwLock::new(distinct(keys)?)) })
    }

    /// Replaces all keys.
    ///
    /// # Errors
    /// When two different keys have the same name, or a name refers to another key than before. The old keys then
    /// stay.
    pub fn replace(&self, keys: Vec<MasterKey>) -> Result<(), KeyNameTaken> {
        let keys = distinct(keys)?;
        let mut known = self.keys.write();
        if let Some(key) = keys.iter().find(|key| known.iter().any(|known| known.contradicts(key))) {
            return Err(KeyNameTaken::InUse { id: key.id().to_owned() });
        }
        *known = keys;
        Ok(())
    }

    /// The names of the keys. The last key wraps new data keys.
    pub fn ids(&self) -> Vec<String> {
        self.keys.read().iter().map(|key| key.id().to_owned()).collect()
    }

    /// The name of each key with a check value, which tells different keys apart and reveals none. The last key wraps
    /// new data keys.
    pub fn check_values(&self) -> Vec<(String, u32)> {
        let check = |key: &MasterKey| {
            let hash = digest(&SHA256, &[b"check value".as_slice(), &key.digest].concat());
            (key.id().to_owned(), hash.as_ref().first_chunk().map_or(0, |bytes| u32::from_le_bytes(*bytes)))
        };
        self.keys.read().iter().map(check).collect()
    }

    /// Whether the ring has no key.
    pub fn is_empty(&self) -> bool {
        self.keys.read().is_empty()
    }

    fn current(&self) -> Result<MasterKey, KeyError> {
        self.keys.read().last().cloned().ok_or(KeyError::NoMasterKey)
    }

    /// Whether the key with this name wraps new data keys.
    pub fn is_current(&self, id: &str) -> bool {
        self.current().is_ok_and(|key| key.id() == id)
    }

    /// Wraps a data key for `place`.
    pub(super) fn wrap(&self, place: &[u8], data_key: &[u8; DATA_KEY_BYTES]) -> Result<WrappedKey, KeyError> {
        let master = self.current()?;
        let nonce: [u8; NONCE_BYTES] = random()?;
        let mut sealed = [0; DATA_KEY_BYTES + TAG_BYTES];
        let (body, tag) = sealed.split_at_mut(DATA_KEY_BYTES);
        body.copy_from_slice(data_key);
        let sealing =
            master.key.seal_in_place_separate_tag(Nonce::assume_unique_for_key(nonce), Aad::from(place), body);
        tag.copy_from_slice(sealing.map_err(|_| KeyError::Refused { id: master.id().to_owned() })?.as_ref());
        Ok(WrappedKey { master_id: master.id().to_owned(), nonce, sealed })
    }

    /// Unwraps a data key that was wrapped for `place`.
    pub(super) fn unwrap(
        &self,
        place: &[u8],
        wrapped: &WrappedKey,
    ) -> Result<Zeroizing<[u8; DATA_KEY_BYTES]>, KeyError> {
        let id = || wrapped.master_id.clone();
        let master = self.keys.read().iter().find(|key| key.id() == wrapped.master_id).cloned();
        let master = master.ok_or_else(|| match self.is_empty() {
            true => KeyError::NoMasterKey,
            false => KeyError::UnknownMasterKey { id: id() },
        })?;
        let mut sealed = Zeroizing::new(wrapped.sealed);
        let nonce = Nonce::assume_unique_for_key(wrapped.nonce);
        let opened = master.key.open_in_place(nonce, Aad::from(place), &mut sealed[..]);
        let opened = opened.map_err(|_| KeyError::Refused { id: id() })?;
        let mut data_key = Zeroizing::new([0; DATA_KEY_BYTES]);
        data_key.copy_from_slice(opened);
        Ok(data_key)
    }
}

/// Removes repeated keys and keeps the last of each.
fn distinct(keys: Vec<MasterKey>) -> Result<Vec<MasterKey>, KeyNameTaken> {
    let mut distinct: Vec<MasterKey> = Vec::with_capacity(keys.len());
    for key in keys {
        if distinct.iter().any(|known| known.contradicts(&key)) {
            return Err(KeyNameTaken::Twice { id: key.id().to_owned() });
        }
        distinct.retain(|known| known.id != key.id);
        distinct.push(key);
    }
    Ok(distinct)
}
