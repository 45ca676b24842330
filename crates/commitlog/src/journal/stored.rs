//! The files of the journal: reading them, writing their entries back to the logs, and removing them.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, IoSlice};
use std::sync::Arc;

use bytes::Bytes;

use crate::commit_log::CommitLog;
use crate::error::LogError;
use crate::journal::entry::{self, Entry, FORMAT_VERSION};
use crate::journal::patched::{Patch, PatchedDirectory, Patches};
use crate::journal::paths::{JOURNAL_DIRECTORY, path_of, split_path};
use crate::small_file;
use crate::storage::{Storage, Volume};

const SUFFIX: &str = ".journal";
/// The file that the remaining entries are written to before they replace the oldest file.
const UNFINISHED: &str = "remaining.tmp";
/// No journal writes a larger file.
const FILE_BYTES_MAX: u64 = 512 * 1024 * 1024;

/// The name of the journal file with this number.
pub(super) fn name(number: u64) -> String {
    format!("{number:020}{SUFFIX}")
}

/// The error of an operation on the journal file with this number.
pub(super) fn error(operation: &'static str, number: u64, source: io::Error) -> LogError {
    LogError::new(operation, &path_of(JOURNAL_DIRECTORY, &name(number)), source)
}

/// The numbers of the journal's files, ascending.
pub(super) fn numbers(storage: &dyn Storage) -> Result<Vec<u64>, LogError> {
    let files = storage.list().map_err(|error| LogError::new("list", JOURNAL_DIRECTORY, error))?;
    let number = |file: &str| file.strip_suffix(SUFFIX)?.parse().ok().filter(|number| name(*number) == file);
    let mut numbers: Vec<u64> = files.iter().filter_map(|file| number(&file.name)).collect();
    numbers.sort_unstable();
    Ok(numbers)
}

/// The content of a journal file. Empty if the file is gone.
pub(super) fn read(storage: &dyn Storage, number: u64) -> Result<Bytes, LogError> {
    let read = || {
        let file = storage.open(&name(number))?;
        let bytes = Some(file.bytes()?).filter(|bytes| *bytes <= FILE_BYTES_MAX).and_then(|b| usize::try_from(b).ok());
        let mut content = vec![0; bytes.ok_or_else(|| io::Error::other("it is larger than any journal"))?];
        let count = file.read_at(&mut content, 0)?;
        content.truncate(count);
        match entry::newer_version(&content) {
            None => Ok(Bytes::from(content)),
            Some(version) => Err(io::Error::other(format!(
                "it has format {version}, and this version reads format {FORMAT_VERSION}: start the newer version that \
                 wrote it"
            ))),
        }
    };
    match read() {
        Err(gone) if gone.kind() == io::ErrorKind::NotFound => Ok(Bytes::new()),
        read => read.map_err(|source| error("read", number, source)),
    }
}

/// The entries in these journal files that are `wanted`, by the path of their log file.
fn patches(storage: &dyn Storage, numbers: &[u64], wanted: impl Fn(&str) -> bool) -> Result<Patches, LogError> {
    let mut patches = Patches::new();
    for number in numbers {
        let content = read(storage, *number)?;
        for Entry { path, position, bytes } in entry::entries(&content).filter(|entry| wanted(entry.path)) {
            patches.entry(path.to_owned()).or_default().push(Patch { position, bytes: content.slice_ref(bytes) });
        }
    }
    Ok(patches)
}

/// Why the entries of a file stay in the journal.
#[derive(Debug)]
pub(super) enum Kept {
    /// Its directory has no log. That may be so because a disk is not mounted.
    LogIsGone,
    Failed(LogError),
}

impl Kept {
    pub(super) fn into_error(self) -> Option<LogError> {
        if let Self::Failed(error) = self { Some(error) } else { None }
    }
}

/// The files of the journal that take no more entries.
#[derive(Debug)]
pub(super) struct SealedFiles {
    /// Ascending.
    numbers: Vec<u64>,
    /// The log files whose entries, and no others, are known to be in the oldest one.
    remaining: BTreeSet<Arc<str>>,
}

impl SealedFiles {
    pub(super) fn new(numbers: Vec<u64>) -> Self {
        Self { numbers, remaining: BTreeSet::new() }
    }

    pub(super) fn add(&mut self, number: Option<u64>) {
        self.numbers.extend(number);
    }

    /// Writes the entries of the `unwritten` files to these files, and syncs them. Returns the files for which that did
    /// not work.
    pub(super) fn write_back(
        &self,
        volume: &dyn Volume,
        storage: &dyn Storage,
        unwritten: &BTreeSet<Arc<str>>,
    ) -> Result<BTreeMap<String, Kept>, LogError> {
        if unwritten.is_empty() {
            return Ok(BTreeMap::new());
        }
        let kept = |(path, patches): (String, Vec<Patch>)| {
            let failed = |source| Some(Kept::Failed(LogError::new("write the journal's entries to", &path, source)));
            write_to_file(volume, &path, &patches).unwrap_or_else(failed).map(|kept| (path, kept))
        };
        Ok(patches(storage, &self.numbers, |path| unwritten.contains(path))?.into_iter().filter_map(kept).collect())
    }

    /// Removes the files durably. The entries of the `staying` log files stay in the oldest one.
    pub(super) fn keep_only(&mut self, storage: &dyn Storage, staying: BTreeSet<Arc<str>>) -> Result<(), LogError> {
        let Some(oldest) = self.numbers.first() else { return Ok(()) };
        // Such files get no new entries. So a full disk need not keep the others from going.
        let is_written = std::mem::take(&mut self.remaining) == staying;
        if !staying.is_empty() && !is_written {
            let mut content = Vec::new();
            for (path, patches) in patches(storage, &self.numbers, |path| staying.contains(path))? {
                for Patch { position, bytes } in patches {
                    content.extend(Entry { path: &path, position, bytes: &bytes }.header().unwrap_or_default());
                    content.extend_from_slice(&bytes);
                }
            }
            small_file::replace_file(storage, UNFINISHED, &name(*oldest), &[&content])?;
        }
        let kept = usize::from(!staying.is_empty());
        self.numbers.iter().skip(kept).try_for_each(|number| small_file::remove(storage, &name(*number)))?;
        small_file::sync_directory(storage)?;
        self.numbers.truncate(kept);
        self.remaining = staying;
        Ok(())
    }
}

/// Writes the bytes even if the file seems to have them. After a failed sync, the cache shows bytes that never reach
/// the medium.
fn write_to_file(volume: &dyn Volume, path: &str, patches: &[Patch]) -> io::Result<Option<Kept>> {
    let (directory, name) = split_path(path);
    let directory = volume.directory(directory);
    let file = match directory.open(name) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            if !directory.list()?.iter().any(|file| CommitLog::is_shown_by(&file.name)) {
                return Ok(Some(Kept::LogIsGone));
            }
            // The log has removed the file. After this sync no crash brings it back without these bytes.
            return directory.sync_directory().map(|()| None);
        }
        opened => opened?,
    };
    for run in patches.chunk_by(|before, after| before.end() == after.position) {
        let mut buffers: Vec<_> = run.iter().map(|patch| IoSlice::new(&patch.bytes)).collect();
        file.append(run.first().map_or(0, |first| first.position), &mut buffers)?;
    }
    file.sync().map(|()| None)
}

/// The entries that a volume's journal has at one moment. For offline tools, which must not change any file.
#[derive(Debug)]
pub struct JournalContent {
    by_directory: BTreeMap<String, Arc<Patches>>,
}

impl JournalContent {
    /// Reads the journal of a volume.
    ///
    /// # Errors
    /// When the journal cannot be read, or a newer version wrote it.
    pub fn read(volume: &dyn Volume) -> Result<Self, LogError> {
        let storage = volume.directory(JOURNAL_DIRECTORY);
        let mut by_directory: BTreeMap<String, Patches> = BTreeMap::new();
        for (path, patches) in patches(&*storage, &numbers(&*storage)?, |_| true)? {
            let (directory, name) = split_path(&path);
            by_directory.entry(directory.to_owned()).or_default().insert(name.to_owned(), patches);
        }
        Ok(Self { by_directory: by_directory.into_iter().map(|(path, files)| (path, Arc::new(files))).collect() })
    }

    /// Shows a log's directory as [`Journal::open`](crate::Journal::open) would leave it. `storage` is the directory at
    /// `path` of the volume. The result is only for reading, for example by a [`Rehearsal`](crate::Rehearsal).
    pub fn applied_to(&self, path: &str, storage: Arc<dyn Storage>) -> Arc<dyn Storage> {
        match self.by_directory.get(path) {
            Some(patches) => Arc::new(PatchedDirectory { below: storage, patches: Arc::clone(patches) }),
            None => storage,
        }
    }
}
