//! The master keys for encrypted partitions, from a file or the environment. They are never printed.

use std::path::{Path, PathBuf};

use liftbridge_commitlog::{KeyRing, LogKeys, MasterKey, Rehearsal};

use crate::error::ToolError;

/// The environment variable from which servers also take a key.
pub const KEY_VARIABLE: &str = "LIFTBRIDGE_ENCRYPTION_KEY";
/// The id of that key.
pub const VARIABLE_KEY_ID: &str = "environment";

/// The number of path components that name a partition, as in `streams/7-orders/0`.
const NAMING_LEVELS: usize = 3;

/// Where the master keys come from. It has no `Debug`, because it can hold a key.
#[derive(Default)]
pub struct KeySources {
    /// The value of [`KEY_VARIABLE`].
    pub variable: Option<Vec<u8>>,
    /// A file with keys.
    pub file: Option<PathBuf>,
    /// The place of an encrypted partition in its data directory, if the partition was moved since.
    pub stored_as: Option<String>,
}

impl KeySources {
    /// Lets the rehearsal decrypt the partition in `directory`, if the user gave keys.
    pub(crate) fn unlock(&self, directory: &Path, rehearsal: &Rehearsal) -> Result<(), ToolError> {
        if let Some(keys) = self.keys(directory)? {
            rehearsal.unlock(&keys)?;
        }
        Ok(())
    }

    /// The keys for the partition in `directory`. `None` if the user gave no keys.
    pub(crate) fn keys(&self, directory: &Path) -> Result<Option<LogKeys>, ToolError> {
        let refused =
            |place: &dyn std::fmt::Display, reason: String| ToolError::InvalidKey { place: place.to_string(), reason };
        let mut keys = Vec::new();
        if let Some(key) = &self.variable {
            let key = MasterKey::new(VARIABLE_KEY_ID, key);
            keys.push(key.map_err(|error| refused(&KEY_VARIABLE, error.to_string()))?);
        }
        if let Some(path) = &self.file {
            let list = std::fs::read_to_string(path);
            let list = list.map_err(|source| ToolError::ReadFile { path: path.clone(), source })?;
            let listed = MasterKey::parse_list(&list);
            keys.extend(listed.map_err(|(line, error)| {
                refused(&format_args!("{}, line {line}", path.display()), error.to_string())
            })?);
        }
        if keys.is_empty() {
            return Ok(None);
        }
        let ring = KeyRing::new(keys).map_err(|taken| refused(&"the keys that were given", taken.to_string()))?;
        let place = self.stored_as.clone().unwrap_or_else(|| place_of(directory));
        Ok(Some(LogKeys { ring, place: place.into() }))
    }
}

/// The path of the partition in `directory`, relative to its data directory.
fn place_of(directory: &Path) -> String {
    let absolute = directory.canonicalize().unwrap_or_else(|_| directory.to_owned());
    let parts: Vec<String> = absolute.iter().map(|part| part.to_string_lossy().into_owned()).collect();
    parts.get(parts.len().saturating_sub(NAMING_LEVELS)..).unwrap_or_default().join("/")
}
