//! Removes files in two phases: renames them first and unlinks them later. No crash can leave a file under its old
//! name after another one of the same group was unlinked.

use std::io;

use crate::error::LogError;
use crate::file_names::RELEASED_SUFFIX;
use crate::small_file;
use crate::storage::Storage;

/// The first phase: renames `name`, so that the log ignores the file, and returns the new name. `None` when the file
/// does not exist. Durable after the next `sync_directory`.
pub(crate) fn release(storage: &dyn Storage, name: &str) -> Result<Option<String>, LogError> {
    let released = format!("{name}{RELEASED_SUFFIX}");
    match storage.rename(name, &released) {
        Ok(()) => Ok(Some(released)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(LogError::new("rename", name, error)),
    }
}

/// The second phase, for files that an earlier process renamed, perhaps without syncing the directory. A crash after
/// the unlinking could undo some renames and not others, so this function syncs the renames first.
pub(crate) fn remove_found(storage: &dyn Storage, released: &[String]) -> Result<(), LogError> {
    if released.is_empty() {
        return Ok(());
    }
    small_file::sync_directory(storage)?;
    for name in released {
        small_file::remove(storage, name)?;
    }
    Ok(())
}
