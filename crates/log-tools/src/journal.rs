//! Takes the journal of a data directory into account. After a power cut, the newest messages of a partition may be
//! only there.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use liftbridge_commitlog::{
    CommitLog, DiskVolume, FileEntry, JOURNAL_DIRECTORY, Journal, JournalContent, JournalOptions, Storage, Volume,
    paths_to,
};

use crate::error::ToolError;

/// The number of directories between a data directory and the files of a partition, as in `streams/7-orders/0`.
const PARTITION_DEPTH: usize = 3;

/// A journal as it was read.
struct ReadJournal {
    data: PathBuf,
    files: Vec<FileEntry>,
    content: Arc<JournalContent>,
}

/// The journal that was read last. A tool may look into thousands of partitions of one data directory.
static LAST_READ: Mutex<Option<ReadJournal>> = Mutex::new(None);

/// The partition in `directory` as a server would find it, with the bytes of its journal entries. Changes no file.
pub(crate) fn with_entries(directory: &Path, storage: Arc<dyn Storage>) -> Result<Arc<dyn Storage>, ToolError> {
    let Some((data, path)) = place_of(directory) else { return Ok(storage) };
    let volume = DiskVolume::new(&data);
    let unreadable = |source| ToolError::ReadFile { path: data.join(JOURNAL_DIRECTORY), source };
    let files = volume.directory(JOURNAL_DIRECTORY).list().map_err(unreadable)?;
    let mut last = LAST_READ.lock().unwrap_or_else(PoisonError::into_inner);
    let content = match last.as_ref().filter(|read| read.data == data && read.files == files) {
        Some(read) => Arc::clone(&read.content),
        None => Arc::new(JournalContent::read(&volume)?),
    };
    *last = Some(ReadJournal { data, files, content: Arc::clone(&content) });
    Ok(content.applied_to(&path, storage))
}

/// Writes the journal's entries to their partitions and empties it, as the start of a server does. Call this before the
/// partition in `directory` is changed, with the lock of its data directory.
pub(crate) fn settle(directory: &Path) -> Result<(), ToolError> {
    let Some((data, path)) = place_of(directory) else { return Ok(()) };
    if let Some(file) = damaged_files(directory)?.pop() {
        return Err(ToolError::DamagedJournal(file));
    }
    let journal = Journal::open(Arc::new(DiskVolume::new(data)), JournalOptions::default())?;
    if journal.covers(&path) {
        journal.settle()?;
        // This fails if the entries could not be written back.
        CommitLog::is_in(&*journal.directory(&path))?;
    }
    Ok(())
}

/// The damaged files in the journal of the partition in `directory`.
pub(crate) fn damaged_files(directory: &Path) -> Result<Vec<PathBuf>, ToolError> {
    let Some((data, _)) = place_of(directory) else { return Ok(Vec::new()) };
    Ok(JournalContent::damaged_files(&DiskVolume::new(&data))?.iter().map(|file| data.join(file)).collect())
}

/// The data directory of a partition, if that has a journal, and the partition's path in it.
fn place_of(directory: &Path) -> Option<(PathBuf, String)> {
    paths_to(directory).into_iter().find_map(|path| {
        let data = path.ancestors().nth(PARTITION_DEPTH).filter(|data| data.join(JOURNAL_DIRECTORY).is_dir())?;
        Some((data.to_owned(), path.strip_prefix(data).ok()?.to_str()?.to_owned()))
    })
}
