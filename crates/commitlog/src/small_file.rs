//! Small files that are replaced as a whole: written under another name, synced, then renamed. A reader sees either
//! the old or the new content.

use std::io::{self, IoSlice};

use crate::error::LogError;
use crate::storage::Storage;

/// Suffix of a file that is still being written. The log ignores it until it is renamed.
pub(crate) const TEMPORARY_SUFFIX: &str = ".tmp";

/// Suffix for a directory that was found in the place of a file.
const ASIDE_SUFFIX: &str = ".aside";

/// Replaces `name` with `content`. The content is durable when this returns. The rename is durable after the next
/// `sync_directory`; until then, a crash may bring back the old content.
pub(crate) fn replace(storage: &dyn Storage, name: &str, content: &[u8]) -> Result<(), LogError> {
    replace_by_parts(storage, name, &[content])
}

/// Like [`replace`], for a content in several parts.
pub(crate) fn replace_by_parts(storage: &dyn Storage, name: &str, content: &[&[u8]]) -> Result<(), LogError> {
    write_and_rename(storage, &format!("{name}{TEMPORARY_SUFFIX}"), name, content)
}

/// Replaces the file `name` durably, or creates it. The parts of its new content are first written to the file
/// `unfinished`. After a crash, either the old or the new content is there, and `unfinished` may be left.
///
/// # Errors
/// When the storage fails. Then the old content is still there.
pub fn replace_file(storage: &dyn Storage, unfinished: &str, name: &str, content: &[&[u8]]) -> Result<(), LogError> {
    write_and_rename(storage, unfinished, name, content)?;
    sync_directory(storage)
}

fn write_and_rename(storage: &dyn Storage, temporary: &str, name: &str, content: &[&[u8]]) -> Result<(), LogError> {
    remove(storage, temporary)?;
    let file = storage.create(temporary).map_err(|e| LogError::new("create", temporary, e))?;
    let mut parts: Vec<IoSlice<'_>> = content.iter().map(|part| IoSlice::new(part)).collect();
    file.append(0, &mut parts).map_err(|e| LogError::new("write", temporary, e))?;
    file.sync().map_err(|e| LogError::new("sync", temporary, e))?;
    let renamed = match storage.rename(temporary, name) {
        // The directory is renamed, not removed, because the log did not create it.
        Err(error) if error.kind() == io::ErrorKind::IsADirectory => {
            storage.rename(name, &format!("{name}{ASIDE_SUFFIX}")).and_then(|()| storage.rename(temporary, name))
        }
        renamed => renamed,
    };
    renamed.map_err(|e| LogError::new("rename", temporary, e))
}

/// Whether the error of an open means that there is no such file. A directory of that name counts as no file.
pub(crate) fn is_no_file(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::IsADirectory)
}

/// Removes `name`. It is no error if the file does not exist.
pub(crate) fn remove(storage: &dyn Storage, name: &str) -> Result<(), LogError> {
    match storage.remove(name) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(LogError::new("remove", name, error)),
        _ => Ok(()),
    }
}

/// Makes creations, renames and removals of files durable.
pub(crate) fn sync_directory(storage: &dyn Storage) -> Result<(), LogError> {
    storage.sync_directory().map_err(|e| LogError::new("sync", ".", e))
}

/// Reads all of `name`. `None` if there is no such file, or if it is larger than `bytes_max`, so that the log cannot
/// have written it.
pub(crate) fn read(storage: &dyn Storage, name: &str, bytes_max: u64) -> Result<Option<Vec<u8>>, LogError> {
    let file = match storage.open(name) {
        Ok(file) => file,
        Err(error) if is_no_file(&error) => return Ok(None),
        Err(error) => return Err(LogError::new("open", name, error)),
    };
    let bytes = file.bytes().map_err(|e| LogError::new("measure", name, e))?;
    if bytes > bytes_max {
        return Ok(None);
    }
    let Ok(bytes) = usize::try_from(bytes) else { return Ok(None) };
    let mut content = vec![0; bytes];
    let read = file.read_at(&mut content, 0).map_err(|e| LogError::new("read", name, e))?;
    content.truncate(read);
    Ok(Some(content))
}
