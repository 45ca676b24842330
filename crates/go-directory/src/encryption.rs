//! Opens the values that a Go server has encrypted: a wrapped data key, a nonce, and AES-GCM.

use std::fmt;

use aes_kw::{KeyInit as _, KwpAes128, KwpAes256};
use ring::aead::{AES_128_GCM, AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use zeroize::Zeroizing;

use crate::error::GoError;

/// A wrapped data key of 32 bytes.
const WRAPPED_BYTES: u8 = 40;
const TAG_BYTES: usize = 16;

/// The master key of a Go server.
#[derive(Clone)]
pub struct GoKey(Zeroizing<Vec<u8>>);

impl fmt::Debug for GoKey {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("GoKey")
    }
}

impl GoKey {
    /// Takes the bytes of `LIFTBRIDGE_ENCRYPTION_KEY`.
    ///
    /// # Errors
    /// When they are neither 16 nor 32.
    pub fn new(bytes: &[u8]) -> Result<Self, GoError> {
        match bytes.len() {
            16 | 32 => Ok(Self(Zeroizing::new(bytes.to_vec()))),
            other => Err(GoError::KeyLength(other)),
        }
    }

    /// The plain value. `None` if this key did not encrypt it.
    pub(crate) fn open(&self, value: &[u8]) -> Option<Vec<u8>> {
        let (length, rest) = value.split_first()?;
        let (wrapped, rest) = rest.split_at_checked(usize::from(*length))?;
        let (nonce, sealed) = rest.split_first_chunk::<NONCE_LEN>()?;
        let mut room = Zeroizing::new(vec![0; wrapped.len().checked_sub(8).filter(|bytes| *bytes >= 16)?]);
        let data_key = match KwpAes128::new_from_slice(&self.0) {
            Ok(key) => key.unwrap_key(wrapped, &mut room),
            Err(_) => KwpAes256::new_from_slice(&self.0).ok()?.unwrap_key(wrapped, &mut room),
        };
        let data_key = data_key.ok()?;
        let algorithm = if data_key.len() == 16 { &AES_128_GCM } else { &AES_256_GCM };
        let (key, mut plain) = (LessSafeKey::new(UnboundKey::new(algorithm, data_key).ok()?), sealed.to_vec());
        let length = key.open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::empty(), &mut plain).ok()?.len();
        plain.truncate(length);
        Some(plain)
    }
}

/// Whether the value has the shape of an encrypted one. No flag marks it.
pub(crate) fn looks_encrypted(value: &[u8]) -> bool {
    value.first() == Some(&WRAPPED_BYTES)
        && value.len() > usize::from(WRAPPED_BYTES) + NONCE_LEN + TAG_BYTES
        && str::from_utf8(value).is_err()
}
