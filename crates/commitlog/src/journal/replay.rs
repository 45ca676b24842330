//! Writes the journal's entries to their log files again. It holds one file of the journal in memory at a time.

use std::collections::{BTreeMap, BTreeSet, btree_map};
use std::io::{self, IoSlice};
use std::sync::Arc;

use parking_lot::Mutex;

use crate::commit_log::CommitLog;
use crate::error::{LogError, Shortage};
use crate::journal::patched::Patch;
use crate::journal::paths::{JOURNAL_DIRECTORY, split_path};
use crate::journal::side_by_side::{self, SideBySide};
use crate::journal::stored;
use crate::storage::{StorageFile, Volume};

/// Log files stay open from one file of the journal to the next, so that each is synced only once.
const OPEN_FILES_MAX: usize = 16 * 1024;

/// Why the entries of a file stay in the journal.
#[derive(Debug)]
pub(super) enum Kept {
    /// Its directory has no log. That may be so because a disk is not mounted.
    LogIsGone,
    Failed(LogError),
}

impl Kept {
    fn failed(path: &str, source: io::Error) -> Self {
        Self::Failed(LogError::new("write the journal's entries to", path, source))
    }

    pub(super) fn into_error(self) -> Option<LogError> {
        if let Self::Failed(error) = self { Some(error) } else { None }
    }
}

/// Writes the entries that the journal files with these `numbers` have for the log files at `paths`, and syncs those.
/// Returns the log files for which that did not work.
pub(super) fn replay(
    volume: &dyn Volume,
    numbers: &[u64],
    paths: &BTreeSet<Arc<str>>,
    side_by_side: SideBySide,
) -> Result<BTreeMap<String, Kept>, LogError> {
    if paths.is_empty() {
        return Ok(BTreeMap::new());
    }
    let run = |open_max| {
        Replay { volume, side_by_side, open_max, open: BTreeMap::new(), kept: BTreeMap::new() }.run(numbers, paths)
    };
    let lacks_descriptors = |error: &LogError| error.shortage() == Some(Shortage::Files);
    match run(if numbers.len() > 1 { OPEN_FILES_MAX } else { 1 }) {
        Err(error) if lacks_descriptors(&error) => run(1),
        Ok(kept) if kept.values().any(|it| matches!(it, Kept::Failed(error) if lacks_descriptors(error))) => run(1),
        outcome => outcome,
    }
}

struct Replay<'a> {
    volume: &'a dyn Volume,
    side_by_side: SideBySide,
    open_max: usize,
    /// The files that were written and not synced. Only the handle that wrote is certain to learn of a failure.
    open: BTreeMap<String, Arc<dyn StorageFile>>,
    kept: BTreeMap<String, Kept>,
}

impl Replay<'_> {
    fn run(mut self, numbers: &[u64], paths: &BTreeSet<Arc<str>>) -> Result<BTreeMap<String, Kept>, LogError> {
        let storage = self.volume.directory(JOURNAL_DIRECTORY);
        for number in numbers {
            let is_wanted = |path: &str| paths.contains(path) && !self.kept.contains_key(path);
            for (path, patches) in stored::patches(&*storage, &[*number], is_wanted)? {
                if let Some(kept) = self.write(&path, &patches).unwrap_or_else(|error| Some(Kept::failed(&path, error)))
                {
                    self.kept.insert(path, kept);
                }
                if self.open.len() >= self.open_max {
                    self.sync_and_close();
                }
            }
        }
        self.sync_and_close();
        Ok(self.kept)
    }

    /// Writes the bytes even if the file seems to have them. After a failed sync, the cache shows bytes that never
    /// reach the medium.
    fn write(&mut self, path: &str, patches: &[Patch]) -> io::Result<Option<Kept>> {
        let (directory, name) = split_path(path);
        let directory = self.volume.directory(directory);
        let file = match self.open.entry(path.to_owned()) {
            btree_map::Entry::Occupied(open) => open.into_mut(),
            btree_map::Entry::Vacant(closed) => match directory.open(name) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {
                    if !directory.list()?.iter().any(|file| CommitLog::is_shown_by(&file.name)) {
                        return Ok(Some(Kept::LogIsGone));
                    }
                    // The log has removed the file. After this sync no crash brings it back without these bytes.
                    return directory.sync_directory().map(|()| None);
                }
                opened => closed.insert(opened?),
            },
        };
        for run in patches.chunk_by(|before, after| before.end() == after.position) {
            let mut buffers: Vec<_> = run.iter().map(|patch| IoSlice::new(&patch.bytes)).collect();
            file.append(run.first().map_or(0, |first| first.position), &mut buffers)?;
        }
        Ok(None)
    }

    fn sync_and_close(&mut self) {
        let kept = Mutex::new(&mut self.kept);
        side_by_side::for_each(self.side_by_side, Vec::from_iter(std::mem::take(&mut self.open)), |(path, file)| {
            if let Err(error) = file.sync() {
                kept.lock().entry(path).or_insert_with_key(|path| Kept::failed(path, error));
            }
        });
    }
}
