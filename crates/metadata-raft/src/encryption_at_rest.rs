//! The settings for encrypting the metadata on the medium. The crate `liftbridge-commitlog` does the encryption.

use std::collections::BTreeMap;

use liftbridge_commitlog::{KeyFileError, KeyRing, LogKeys, Volume, master_keys_in_use};
use thiserror::Error;

use crate::call_reply::Unanswered;
use crate::raft_storage::{LOG_DIRECTORY, SNAPSHOT_DIRECTORY};
use crate::snapshot_store::master_keys_of;

/// How the metadata log and its snapshots are stored.
#[derive(Clone, Debug, Default)]
pub struct EncryptionAtRest {
    /// The master keys. Data that was encrypted before needs them, even if new data is not encrypted.
    pub keys: KeyRing,
    /// Whether new data is encrypted.
    pub encrypts: bool,
}

impl EncryptionAtRest {
    /// The keys of the log at `place`. `None` without master keys.
    pub(crate) fn log_keys(&self, place: &str) -> Option<LogKeys> {
        (!self.keys.is_empty()).then(|| LogKeys { ring: self.keys.clone(), place: place.into() })
    }
}

/// The metadata could not be encrypted with the current master key.
#[derive(Debug, Error)]
pub enum RewrapMetadataError {
    /// A key could not be obtained or written.
    #[error(transparent)]
    Keys(#[from] KeyFileError),
    /// The request was dropped.
    #[error("the metadata log has too much to do or has ended: try again")]
    NotDone,
}

impl Unanswered for Result<usize, RewrapMetadataError> {
    fn unanswered() -> Self {
        Err(RewrapMetadataError::NotDone)
    }
}

/// The number of the metadata's data keys on `volume` that each master key encrypts, by the master key's name.
///
/// # Errors
/// When the storage fails, or a key file is damaged.
pub fn metadata_keys_in_use(volume: &dyn Volume) -> Result<BTreeMap<String, usize>, KeyFileError> {
    let mut in_use = master_keys_in_use(&*volume.directory(LOG_DIRECTORY))?;
    for id in master_keys_of(&*volume.directory(SNAPSHOT_DIRECTORY))? {
        *in_use.entry(id).or_default() += 1;
    }
    Ok(in_use)
}
