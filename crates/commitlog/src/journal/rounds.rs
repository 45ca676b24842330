//! Gathers entries into a round, and writes and syncs one round after the other.

use std::io::{self, IoSlice};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;

use crate::commit_log::Preallocation;
use crate::encryption::random;
use crate::error::LogError;
use crate::journal::entry::{Salt, ShortBytes, ring_header};
use crate::journal::stored;
use crate::storage::{BLOCK_BYTES, Storage, StorageFile};

/// From this size on, a round that makes a file of the ring grow gives its pages back to the system.
const UNCACHED_ROUND_BYTES: u64 = 512 * 1024;

/// Whether a round is durable in the journal. It is set once the round was written, or could not be.
pub(super) type RoundOutcome = Arc<OnceLock<bool>>;

/// An entry that shares its bytes with its log.
#[derive(Debug)]
pub(super) struct EncodedEntry {
    pub(super) header: ShortBytes,
    pub(super) bytes: Bytes,
}

/// Entries that are synced together.
#[derive(Debug, Default)]
pub(super) struct Round {
    entries: Vec<EncodedEntry>,
    bytes: u64,
    paths: Vec<Arc<str>>,
    outcome: RoundOutcome,
}

impl Round {
    /// Adds entries for the file at `path`.
    pub(super) fn add(&mut self, path: Arc<str>, entries: impl IntoIterator<Item = EncodedEntry>) -> RoundOutcome {
        for entry in entries {
            self.bytes += (entry.header.len() + entry.bytes.len()) as u64;
            self.entries.push(entry);
        }
        self.paths.push(path);
        self.outcome()
    }

    pub(super) fn outcome(&self) -> RoundOutcome {
        Arc::clone(&self.outcome)
    }

    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) fn paths(&self) -> impl Iterator<Item = &str> {
        self.paths.iter().map(|path| &**path)
    }
}

impl Drop for Round {
    /// After a panic during its write, its logs must not wait for it for ever.
    fn drop(&mut self) {
        self.outcome.get_or_init(|| false);
    }
}

/// Appends rounds to the newest file of the journal.
#[derive(Debug)]
pub(super) struct RoundWriter {
    storage: Arc<dyn Storage>,
    number: u64,
    file: NewestFile,
    /// The numbers of the files that were filled since the journal was last sealed.
    full: Vec<u64>,
    /// The numbers of the settled files that wait for their next use.
    pub(super) spares: Vec<u64>,
}

#[derive(Debug)]
enum NewestFile {
    /// The next round begins it.
    None,
    Open(OpenFile),
    /// It may end with a part of a round. Entries behind that would not be found.
    Failed,
}

#[derive(Debug)]
struct OpenFile {
    file: Arc<dyn StorageFile>,
    /// Where the next round begins.
    end: u64,
    /// Its length before this use.
    old_bytes: u64,
    zeros: Preallocation,
    /// `None` in format 1.
    salt: Option<Salt>,
}

/// How the journal uses its files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Layout {
    /// Format 1: one file grows until it is settled, and is then removed.
    #[default]
    SingleUse,
    /// Format 2: files of a fixed size are used again and again.
    Ring { file_bytes: u64, ring_bytes: u64 },
}

impl RoundWriter {
    /// A writer whose first file gets this number.
    pub(super) fn new(storage: Arc<dyn Storage>, number: u64, spares: Vec<u64>) -> Self {
        Self { storage, number, file: NewestFile::None, full: Vec::new(), spares }
    }

    /// The number of the file that the next round goes to.
    pub(super) fn number(&self) -> u64 {
        self.number
    }

    /// Closes the newest file. Returns the numbers of the files that may have got entries since the last call.
    pub(super) fn seal(&mut self) -> Vec<u64> {
        self.close();
        std::mem::take(&mut self.full)
    }

    fn close(&mut self) {
        if !matches!(std::mem::replace(&mut self.file, NewestFile::None), NewestFile::None) {
            self.full.push(self.number);
        }
        self.number = self.number.saturating_add(1);
    }

    /// Writes and syncs a round, and sets its outcome. Returns the bytes that it takes in the file. After an error,
    /// rounds fail until the file is sealed.
    pub(super) fn write(&mut self, round: &Round, layout: Layout) -> Result<u64, LogError> {
        let written = self.append(round, layout);
        round.outcome.get_or_init(|| matches!(written, Ok(Some(_))));
        written.map(Option::unwrap_or_default)
    }

    /// Returns `None` if an earlier round has failed.
    fn append(&mut self, round: &Round, layout: Layout) -> Result<Option<u64>, LogError> {
        let number = self.number;
        let failed = |operation| move |error| stored::error(operation, number, error);
        let mut open = match std::mem::replace(&mut self.file, NewestFile::Failed) {
            NewestFile::Failed => return Ok(None),
            NewestFile::Open(open) => open,
            NewestFile::None => {
                let open = self.begin_file(layout).map_err(failed("create"))?;
                stored::sync_directory(&*self.storage)?;
                open
            }
        };
        let file_bytes = match layout {
            Layout::SingleUse => u64::MAX,
            Layout::Ring { file_bytes, .. } => file_bytes,
        };
        let bytes = open.append(round, file_bytes).map_err(failed("write"))?;
        open.file.sync().map_err(failed("sync"))?;
        if open.salt.is_some() && open.end > open.old_bytes && bytes >= UNCACHED_ROUND_BYTES {
            // Only a recovery reads these pages. Once they are free, the next round reuses them, which costs less than
            // fresh memory. The round is durable even if this fails.
            drop(open.file.drop_cache());
        }
        let is_full = open.end >= file_bytes;
        self.file = NewestFile::Open(open);
        if is_full {
            self.close();
        }
        Ok(Some(bytes))
    }

    fn begin_file(&mut self, layout: Layout) -> io::Result<OpenFile> {
        let name = stored::name(self.number);
        if layout == Layout::SingleUse {
            return Ok(OpenFile {
                file: self.storage.create(&name)?,
                end: 0,
                old_bytes: 0,
                zeros: Preallocation::default(),
                salt: None,
            });
        }

        let salt = random().map_err(io::Error::other)?;
        let spare = self.spares.last().copied().map(stored::spare_name);
        let file = spare.as_ref().map_or_else(|| self.storage.create(&name), |spare| self.storage.open(spare))?;
        file.append(0, &mut [IoSlice::new(&ring_header(salt))])?;
        if let Some(spare) = spare {
            // Under its new name and with its old salt, the file would bring its old entries back.
            file.sync()?;
            self.storage.rename(&spare, &name)?;
            self.spares.pop();
        }
        let old_bytes = file.bytes()?;
        Ok(OpenFile {
            zeros: Preallocation::up_to(old_bytes),
            file,
            old_bytes,
            end: BLOCK_BYTES as u64,
            salt: Some(salt),
        })
    }
}

impl OpenFile {
    /// Returns the bytes that the round takes.
    fn append(&mut self, round: &Round, file_bytes: u64) -> io::Result<u64> {
        let salt = self.salt.as_slice().as_flattened();
        let start = self.end;
        let entries_end = start + round.bytes + (round.entries.len() * salt.len()) as u64;
        // The ring is written in whole blocks. So the system reads none, and rewrites none with acknowledged entries.
        self.end = if self.salt.is_some() { entries_end.next_multiple_of(BLOCK_BYTES as u64) } else { entries_end };
        let zeros_end = self.zeros.before_sync(start..self.end, file_bytes).map_or(self.end, |ahead| ahead.end);
        let zeros = vec![0; usize::try_from(zeros_end - entries_end).map_err(io::Error::other)?];
        let parts = round.entries.iter().flat_map(|entry| [salt, &entry.header, &entry.bytes]);
        self.file.append(start, &mut Vec::from_iter(parts.chain([&zeros[..]]).map(IoSlice::new)))?;
        Ok(self.end - start)
    }
}
