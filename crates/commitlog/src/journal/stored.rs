//! Names and reads the files of the journal.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use bytes::Bytes;

use crate::error::LogError;
use crate::journal::entry::{self, Entry, RING_VERSION};
use crate::journal::patched::{Patch, PatchedDirectory, Patches};
use crate::journal::paths::{JOURNAL_DIRECTORY, path_of, split_path};
use crate::storage::{Storage, Volume};

const SUFFIX: &str = ".journal";
const SPARE_SUFFIX: &str = ".spare";
/// No journal writes a larger file.
const FILE_BYTES_MAX: u64 = 512 * 1024 * 1024;

/// The name of the journal file with this number.
pub(super) fn name(number: u64) -> String {
    format!("{number:020}{SUFFIX}")
}

/// The name of that file while it waits for its next use.
pub(super) fn spare_name(number: u64) -> String {
    format!("{number:020}{SPARE_SUFFIX}")
}

/// The path of that file, from the root of the volume.
pub(super) fn path(number: u64) -> String {
    path_of(JOURNAL_DIRECTORY, &name(number))
}

pub(super) fn sync_directory(storage: &dyn Storage) -> Result<(), LogError> {
    storage.sync_directory().map_err(|error| LogError::new("sync", JOURNAL_DIRECTORY, error))
}

/// The error of an operation on the journal file with this number.
pub(super) fn error(operation: &'static str, number: u64, source: io::Error) -> LogError {
    LogError::new(operation, &path(number), source)
}

/// The numbers of the journal's files, ascending.
pub(super) struct Listing {
    pub(super) in_use: Vec<u64>,
    pub(super) spares: Vec<u64>,
}

pub(super) fn list(storage: &dyn Storage) -> Result<Listing, LogError> {
    let mut files = storage.list().map_err(|error| LogError::new("list", JOURNAL_DIRECTORY, error))?;
    files.sort_unstable_by(|one, other| one.name.cmp(&other.name));
    let numbers = |name_of: fn(u64) -> String| {
        let number = |file: &str| file.split_once('.')?.0.parse().ok().filter(|number| name_of(*number) == file);
        files.iter().filter_map(|file| number(&file.name)).collect()
    };
    Ok(Listing { in_use: numbers(name), spares: numbers(spare_name) })
}

/// The content of a journal file. Empty if the file is gone.
pub(super) fn read(storage: &dyn Storage, number: u64) -> Result<Bytes, LogError> {
    let mut content = Vec::new();
    read_into(storage, number, &mut content)?;
    Ok(content.into())
}

/// The same with the memory of an earlier file. New memory would take longer than the read itself.
pub(super) fn read_into(storage: &dyn Storage, number: u64, content: &mut Vec<u8>) -> Result<(), LogError> {
    let mut read = || {
        let file = storage.open(&name(number))?;
        let bytes = Some(file.bytes()?).filter(|bytes| *bytes <= FILE_BYTES_MAX).and_then(|b| usize::try_from(b).ok());
        let bytes = bytes.ok_or_else(|| io::Error::other("it is larger than any journal"))?;
        content.reserve_exact(bytes.saturating_sub(content.len()));
        content.resize(bytes, 0);
        let count = file.read_at(content, 0)?;
        content.truncate(count);
        match entry::newer_version(content) {
            None => Ok(()),
            Some(version) => Err(io::Error::other(format!(
                "it has format {version}, and this version reads up to format {RING_VERSION}: start the newer version \
                 that wrote it"
            ))),
        }
    };
    match read() {
        Err(gone) if gone.kind() == io::ErrorKind::NotFound => {
            content.clear();
            Ok(())
        }
        read => read.map_err(|source| error("read", number, source)),
    }
}

/// The entries in these journal files that are `wanted`, by the path of their log file.
pub(super) fn patches(
    storage: &dyn Storage,
    numbers: &[u64],
    wanted: impl Fn(&str) -> bool,
) -> Result<Patches, LogError> {
    let mut patches = Patches::new();
    for number in numbers {
        let content = read(storage, *number)?;
        for Entry { path, position, bytes } in entry::entries(&content).filter(|entry| wanted(entry.path)) {
            patches.entry(path.to_owned()).or_default().push(Patch { position, bytes: content.slice_ref(bytes) });
        }
    }
    Ok(patches)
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
        for (path, patches) in patches(&*storage, &list(&*storage)?.in_use, |_| true)? {
            let (directory, name) = split_path(&path);
            by_directory.entry(directory.to_owned()).or_default().insert(name.to_owned(), patches);
        }
        Ok(Self { by_directory: by_directory.into_iter().map(|(path, files)| (path, Arc::new(files))).collect() })
    }

    /// The paths of the ring's files that have lost durable entries. If the machine has crashed, any log may lack
    /// records then. Damage in the last two rounds of a file can pass for a torn write. The journal must not be open.
    ///
    /// # Errors
    /// As [`JournalContent::read`].
    pub fn damaged_files(volume: &dyn Volume) -> Result<Vec<String>, LogError> {
        let storage = volume.directory(JOURNAL_DIRECTORY);
        let mut damaged = Vec::new();
        let mut content = Vec::new();
        for number in list(&*storage)?.in_use {
            read_into(&*storage, number, &mut content)?;
            if entry::is_damaged(&content) {
                damaged.push(path(number));
            }
        }
        Ok(damaged)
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
