//! Gathers entries into a round, and writes and syncs one round after the other.

use std::io::IoSlice;
use std::sync::{Arc, OnceLock};

use crate::commit_log::Preallocation;
use crate::error::LogError;
use crate::journal::stored;
use crate::small_file;
use crate::storage::{Storage, StorageFile};

/// Whether a round is durable in the journal. It is set once the round was written, or could not be.
pub(super) type RoundOutcome = Arc<OnceLock<bool>>;

/// Entries that are synced together.
#[derive(Debug, Default)]
pub(super) struct Round {
    content: Vec<u8>,
    paths: Vec<Arc<str>>,
    outcome: RoundOutcome,
}

impl Round {
    /// Adds an entry for the file at `path`.
    pub(super) fn add(&mut self, path: Arc<str>, header: &[u8], bytes: &[u8]) -> RoundOutcome {
        self.content.extend_from_slice(header);
        self.content.extend_from_slice(bytes);
        self.paths.push(path);
        Arc::clone(&self.outcome)
    }

    pub(super) fn bytes(&self) -> usize {
        self.content.len()
    }

    pub(super) fn paths(&self) -> impl Iterator<Item = &str> {
        self.paths.iter().map(|path| &**path)
    }
}

/// Appends rounds to the newest file of the journal.
#[derive(Debug)]
pub(super) struct RoundWriter {
    storage: Arc<dyn Storage>,
    number: u64,
    file: NewestFile,
}

#[derive(Debug)]
enum NewestFile {
    /// The next round creates it.
    None,
    Open {
        file: Arc<dyn StorageFile>,
        bytes: u64,
        zeros: Preallocation,
    },
    /// It may end with a part of a round. Entries behind that would not be found.
    Failed,
}

impl RoundWriter {
    /// A writer whose first file gets this number.
    pub(super) fn new(storage: Arc<dyn Storage>, number: u64) -> Self {
        Self { storage, number, file: NewestFile::None }
    }

    /// The number of the file that the next round goes to.
    pub(super) fn number(&self) -> u64 {
        self.number
    }

    /// Closes the newest file, and returns its number if there may be one.
    pub(super) fn seal(&mut self) -> Option<u64> {
        let sealed = self.number;
        self.number = sealed.saturating_add(1);
        (!matches!(std::mem::replace(&mut self.file, NewestFile::None), NewestFile::None)).then_some(sealed)
    }

    /// Writes and syncs a round, and sets its outcome. After an error, rounds fail until the file is sealed.
    pub(super) fn write(&mut self, round: Round) -> Result<(), LogError> {
        let written = if round.content.is_empty() { Ok(true) } else { self.append(&round.content) };
        round.outcome.get_or_init(|| matches!(written, Ok(true)));
        written.map(drop)
    }

    /// Returns whether the content is durable.
    fn append(&mut self, content: &[u8]) -> Result<bool, LogError> {
        let number = self.number;
        let failed = |operation| move |error| stored::error(operation, number, error);
        let (file, bytes, mut zeros) = match std::mem::replace(&mut self.file, NewestFile::Failed) {
            NewestFile::Failed => return Ok(false),
            NewestFile::Open { file, bytes, zeros } => (file, bytes, zeros),
            NewestFile::None => {
                let file = self.storage.create(&stored::name(number)).map_err(failed("create"))?;
                small_file::sync_directory(&*self.storage)?;
                (file, 0, Preallocation::default())
            }
        };
        let end = bytes + content.len() as u64;
        // Zeros are no entry, so a reader ends there.
        let ahead = zeros.before_sync(bytes..end, u64::MAX).map_or(0, |ahead| ahead.end - ahead.start);
        let ahead = vec![0; usize::try_from(ahead).unwrap_or_default()];
        file.append(bytes, &mut [IoSlice::new(content), IoSlice::new(&ahead)]).map_err(failed("write"))?;
        file.sync().map_err(failed("sync"))?;
        self.file = NewestFile::Open { file, bytes: end, zeros };
        Ok(true)
    }
}
