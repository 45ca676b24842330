//! The snapshot files: their names, how many are kept, and their encryption.
//!
//! `00000000000000008192.snapshot` holds the state after the entry at that index. It is a `MetadataSnapshot` of
//! `liftbridge.v1`, possibly encrypted. Encrypted files start with bytes that no such message starts with.

use std::borrow::Cow;
use std::io;
use std::ops::ControlFlow;
use std::sync::Arc;

use liftbridge_commitlog::{KeyRing, LogError, Storage};

use crate::encryption_at_rest::EncryptionAtRest;
use crate::framed_file::{FramedReadError, failed, read_framed, read_framed_medium, write_framed};
use crate::log_index::LogIndex;

const MAGIC: [u8; 4] = *b"LBMS";
const SUFFIX: &str = ".snapshot";
const UNFINISHED_SUFFIX: &str = ".snapshot.unfinished";

/// The directory of snapshot files.
#[derive(Debug)]
pub(crate) struct SnapshotStore {
    storage: Arc<dyn Storage>,
    retain: usize,
    at_rest: EncryptionAtRest,
    /// The indexes of the snapshots, ascending.
    kept: Vec<LogIndex>,
}

impl SnapshotStore {
    /// Opens the directory and removes unfinished files. At least one snapshot is kept, even if `retain` is 0.
    pub(crate) fn open(storage: Arc<dyn Storage>, retain: usize, at_rest: EncryptionAtRest) -> Result<Self, LogError> {
        let mut kept = Vec::new();
        for entry in storage.list().map_err(failed("list", "raft/snapshots"))? {
            if entry.name.ends_with(UNFINISHED_SUFFIX) {
                storage.remove(&entry.name).map_err(failed("remove", &entry.name))?;
            } else if let Some(index) = index_of(&entry.name) {
                kept.push(index);
            }
        }
        kept.sort_unstable();
        if !kept.is_empty() {
            // The process may have renamed a snapshot before and failed to sync the directory. From now on the log
            // relies on the snapshots found here, so they must be durable.
            storage.sync_directory().map_err(failed("sync", "raft/snapshots"))?;
        }
        let mut store = Self { storage, retain: retain.max(1), at_rest, kept };
        store.encrypt_anew()?;
        Ok(store)
    }

    /// Rewrites snapshots that are not encrypted as new ones would be, so that older master keys can be removed.
    /// Unreadable ones are skipped; an error is reported when their content is needed. Returns how many were written.
    pub(crate) fn encrypt_anew(&mut self) -> Result<usize, LogError> {
        let EncryptionAtRest { keys, encrypts } = self.at_rest.clone();
        let mut count = 0;
        if keys.is_empty() {
            return Ok(count);
        }
        for index in self.kept.clone() {
            let stored = read_framed(&*self.storage, MAGIC, &file_name(index)).unwrap_or_default();
            let is_as_new = KeyRing::sealed_by(&stored).is_none_or(|id| encrypts && keys.is_current(&id));
            if !is_as_new && let Ok(body) = self.read(index) {
                self.write(index, &body)?;
                count += 1;
            }
        }
        Ok(count)
    }

    /// The indexes of the existing snapshots, ascending.
    pub(crate) fn kept(&self) -> &[LogIndex] {
        &self.kept
    }

    /// Reads the body of the snapshot at `index`.
    pub(crate) fn read(&self, index: LogIndex) -> Result<Vec<u8>, FramedReadError> {
        let name = file_name(index);
        let body = read_framed(&*self.storage, MAGIC, &name)?;
        if KeyRing::sealed_by(&body).is_none() {
            return Ok(body);
        }
        self.at_rest.keys.open_file(&name, &body).map_err(|source| FramedReadError::Key { file: name, source })
    }

    /// Writes a snapshot, durably.
    pub(crate) fn write(&mut self, index: LogIndex, body: &[u8]) -> Result<(), LogError> {
        let (name, unfinished) = (file_name(index), format!("{:020}{UNFINISHED_SUFFIX}", index.get()));
        let body = match self.at_rest.encrypts {
            true => Cow::Owned(
                self.at_rest.keys.seal_file(&name, body).map_err(io::Error::other).map_err(failed("encrypt", &name))?,
            ),
            false => Cow::Borrowed(body),
        };
        let written = write_framed(&*self.storage, MAGIC, &unfinished, &name, &body);
        if written.is_err() {
            // If this fails, the next start removes the file.
            let _ = self.storage.remove(&unfinished);
        }
        written?;
        if let Err(position) = self.kept.binary_search(&index) {
            self.kept.insert(position, index);
        }
        Ok(())
    }

    /// Removes the oldest snapshots beyond the number to keep. Damaged ones are removed, too, because a newer one
    /// exists. Returns the oldest one that is left.
    pub(crate) fn prune(&mut self) -> Result<Option<LogIndex>, LogError> {
        let is_damaged = |index: &LogIndex| {
            matches!(read_framed(&*self.storage, MAGIC, &file_name(*index)), Err(FramedReadError::Damaged { .. }))
        };
        let (newest, older) = self.kept.split_last().map_or((None, &[][..]), |(newest, older)| (Some(*newest), older));
        let (damaged, whole): (Vec<LogIndex>, Vec<LogIndex>) = older.iter().copied().partition(is_damaged);
        self.kept = whole.into_iter().chain(newest).collect();
        let surplus = self.kept.len().saturating_sub(self.retain);
        for index in self.kept.drain(..surplus).chain(damaged).collect::<Vec<_>>() {
            self.remove_file(index)?;
        }
        Ok(self.kept.first().copied())
    }

    /// Removes these snapshots, durably. After a failure they count as kept, so that a later call finishes the work.
    pub(crate) fn remove(&mut self, indexes: &[LogIndex]) -> Result<(), LogError> {
        if indexes.is_empty() {
            return Ok(());
        }
        indexes.iter().try_for_each(|index| self.remove_file(*index))?;
        self.storage.sync_directory().map_err(failed("sync", "raft/snapshots"))?;
        self.kept.retain(|index| !indexes.contains(index));
        Ok(())
    }

    fn remove_file(&self, index: LogIndex) -> Result<(), LogError> {
        let name = file_name(index);
        match self.storage.remove(&name) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(failed("remove", &name)(error)),
            _ => Ok(()),
        }
    }
}

/// The names of the master keys that the snapshots in a directory need. Each encrypted snapshot adds one name.
pub(crate) fn master_keys_of(storage: &dyn Storage) -> Result<Vec<String>, LogError> {
    let entries = storage.list().map_err(failed("list", "raft/snapshots"))?;
    let names = entries.into_iter().map(|entry| entry.name).filter(|name| index_of(name).is_some());
    Ok(names.filter_map(|name| KeyRing::sealed_by(&read_framed(storage, MAGIC, &name).ok()?)).collect())
}

/// The paths below the data directory of all damaged snapshots. `on_bytes` receives the number of bytes read, and may
/// end the check.
pub(crate) fn damaged_snapshots(
    storage: &dyn Storage,
    on_bytes: &mut dyn FnMut(u64) -> ControlFlow<()>,
) -> Result<Vec<String>, LogError> {
    let mut damaged = Vec::new();
    for entry in storage.list().map_err(failed("list", "raft/snapshots"))? {
        if index_of(&entry.name).is_none() {
            continue;
        }
        match read_framed_medium(storage, MAGIC, &entry.name) {
            Err(FramedReadError::Damaged { file }) => damaged.push(format!("raft/snapshots/{file}")),
            // A newer snapshot has replaced this one in the meantime.
            Err(FramedReadError::Storage(error)) if error.source.kind() == io::ErrorKind::NotFound => {}
            Err(FramedReadError::Storage(error)) => return Err(error),
            Ok(_) | Err(FramedReadError::Key { .. } | FramedReadError::NewerFormat { .. }) => {}
        }
        if on_bytes(entry.bytes).is_break() {
            break;
        }
    }
    Ok(damaged)
}

fn file_name(index: LogIndex) -> String {
    format!("{:020}{SUFFIX}", index.get())
}

fn index_of(name: &str) -> Option<LogIndex> {
    let digits = name.strip_suffix(SUFFIX)?;
    let number = digits.parse().ok()?;
    (digits.len() == 20).then_some(LogIndex::new(number))
}

#[cfg(test)]
mod tests;
