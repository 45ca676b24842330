//! Encryption at rest with AES-256-GCM. Each segment has its own data key, which is encrypted (wrapped) with a named
//! master key.
//!
//! - [`master_keys`]: the keys that the operator provides, by name. They only encrypt data keys.
//! - [`key_list`]: the text format for master keys.
//! - [`wrapped_key`]: a data key in its stored form.
//! - [`data_key`]: encrypts batches.
//! - [`segment_key`]: the file with the data key of a segment, beside its log file.
//! - [`sealed_file`]: files that are written as a whole, each with its own data key.
//!
//! Keys never appear in any output. Encrypted data that was moved to another place cannot be decrypted there.
//!
//! Each server encrypts for itself. Batches travel between servers unencrypted, over connections that are encrypted
//! themselves. So servers need not share keys, and a lost or stolen key can be replaced on one server alone. An
//! encrypted batch has a normal header and checksum, so recovery, indexes and retention need no key.

pub(crate) mod data_key;
mod key_list;
mod master_keys;
mod sealed_file;
pub(crate) mod segment_key;
#[cfg(test)]
mod tests;
pub(crate) mod wrapped_key;

use std::sync::Arc;

use ring::rand::{SecureRandom as _, SystemRandom};
use thiserror::Error;

pub use key_list::InvalidKeyLine;
pub use master_keys::{InvalidMasterKey, KeyNameTaken, KeyRing, MasterKey};
pub use segment_key::master_keys_in_use;

/// Size of a nonce in bytes. Nonces are random. A data key encrypts only the batches of one segment, so few that two
/// equal nonces are practically impossible.
const NONCE_BYTES: usize = 12;
/// Size of the authentication tag after the encrypted bytes.
const TAG_BYTES: usize = 16;
/// Size of a data key in bytes.
const DATA_KEY_BYTES: usize = 32;

/// Why data cannot be encrypted or decrypted.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum KeyError {
    /// No master key was provided.
    #[error("it requires a master key, and there is none")]
    NoMasterKey,
    /// The required master key was not provided.
    #[error("it requires the master key `{id}`, which is not among those that were given")]
    UnknownMasterKey {
        /// The name of the key.
        id: String,
    },
    /// The data cannot be decrypted with the key of that name.
    #[error(
        "the master key `{id}` is not the one that this was encrypted under, or this was encrypted for another place"
    )]
    Refused {
        /// The name of the key.
        id: String,
    },
    /// The wrapped data key differs from what was written.
    #[error("the key in it is damaged")]
    Damaged,
    /// The system provides no random numbers for a new key.
    #[error("the system gives no random numbers")]
    NoRandomNumbers,
}

/// The keys of one log: the master keys, and the name of the log, to which its data keys are bound.
#[derive(Clone, Debug, Default)]
pub struct LogKeys {
    /// The master keys.
    pub ring: KeyRing,
    /// The name of the log. It must be unique and must not change while the log exists.
    pub place: Arc<str>,
}

pub(crate) fn random<const N: usize>() -> Result<[u8; N], KeyError> {
    let mut bytes = [0; N];
    SystemRandom::new().fill(&mut bytes).map_err(|_| KeyError::NoRandomNumbers)?;
    Ok(bytes)
}
