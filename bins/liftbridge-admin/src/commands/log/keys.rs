//! The master keys for encrypted partitions, from the command line or the environment. They are never printed.

use std::path::{Path, PathBuf};

use liftbridge_commitlog::{KeyRing, LogKeys, MasterKey};

use crate::failure::Failure;

/// The environment variable from which servers also take a key, and the id of that key.
pub(in crate::commands) const KEY_VARIABLE: &str = "LIFTBRIDGE_ENCRYPTION_KEY";
pub(in crate::commands) const VARIABLE_KEY_ID: &str = "environment";

/// The number of path components that name a partition, as in `streams/7-orders/0`.
const NAMING_LEVELS: usize = 3;

#[derive(Debug, clap::Args)]
pub(super) struct KeyArguments {
    /// File with the master keys for encrypted logs, like that of the server's `encryption.key.file`. The key in
    /// `LIFTBRIDGE_ENCRYPTION_KEY` is used, too.
    #[arg(long, value_name = "FILE")]
    key_file: Option<PathBuf>,
    /// Where in the data directory an encrypted partition was, such as streams/7-orders/0, if it was moved since.
    #[arg(long, value_name = "PATH")]
    stored_as: Option<String>,
}

impl KeyArguments {
    /// The keys for the partition in `directory`. `None` if the user gave no keys.
    pub(super) fn keys(&self, directory: &Path) -> Result<Option<LogKeys>, Failure> {
        let refused =
            |place: &dyn std::fmt::Display, reason: String| Failure::BadInput { place: place.to_string(), reason };
        let mut keys = Vec::new();
        if let Some(key) = std::env::var_os(KEY_VARIABLE).filter(|key| !key.is_empty()) {
            let key = MasterKey::new(VARIABLE_KEY_ID, key.as_encoded_bytes());
            keys.push(key.map_err(|error| refused(&KEY_VARIABLE, error.to_string()))?);
        }
        if let Some(path) = &self.key_file {
            let list = std::fs::read_to_string(path);
            let list = list.map_err(|source| Failure::ReadFile { path: path.clone(), source })?;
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
