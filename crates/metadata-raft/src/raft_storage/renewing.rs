//! Replaces damaged and outdated files of raft's storage, and gives access to the files to check them.

use std::io::ErrorKind;

use liftbridge_commitlog::{KeyFileError, LogError, Volume};
use liftbridge_types::Offset;
use raft::eraftpb::ConfState;

use super::{InstallSnapshotError, RaftStorage, SNAPSHOT_DIRECTORY};
use crate::codec::decode_snapshot;
use crate::framed_file::FramedReadError;
use crate::log_index::LogIndex;
use crate::scrub::StoredFiles;

impl RaftStorage {
    /// Writes a snapshot that contains every entry. If the log is damaged, also repairs its key files and empties it,
    /// because the entries before the damage are useless without the damaged ones.
    pub(crate) fn renew(
        &mut self,
        index: LogIndex,
        term: u64,
        membership: ConfState,
        body: &[u8],
        log_is_damaged: bool,
    ) -> Result<(), InstallSnapshotError> {
        self.install_snapshot(index, term, membership, body)?;
        if log_is_damaged {
            self.log.mend_keys()?;
            self.log.reset(index, &self.hard_state)?;
        }
        Ok(())
    }

    /// Removes the older snapshots whose feature level is below `level`, durably.
    pub(crate) fn remove_snapshots_below(&mut self, level: u32) -> Result<(), LogError> {
        let mut outdated = Vec::new();
        for index in self.snapshots.kept().iter().copied().filter(|index| *index < self.snapshot_index) {
            match self.snapshots.read(index) {
                Ok(body) if decode_snapshot(&body).is_ok_and(|older| older.state.feature_level() < level) => {
                    outdated.push(index);
                }
                // An earlier call has removed it, and could not make that durable.
                Err(FramedReadError::Storage(error)) if error.source.kind() == ErrorKind::NotFound => {
                    outdated.push(index);
                }
                Err(FramedReadError::Storage(error)) => return Err(error),
                // No release starts from a snapshot that cannot be read.
                Ok(_) | Err(_) => {}
            }
        }
        self.snapshots.remove(&outdated)
    }

    /// Encrypts log and snapshots with the current master key, so that older ones can be removed. Returns how many
    /// files had used another one.
    pub(crate) fn rewrap_keys(&mut self) -> Result<usize, KeyFileError> {
        Ok(self.log.rewrap_keys()? + self.snapshots.encrypt_anew()?)
    }

    /// The index of the last stored entry.
    pub(crate) fn last_stored(&self) -> LogIndex {
        LogIndex::new(self.last())
    }

    /// The first log record that a start would need.
    pub(crate) fn log_needed_from(&self) -> Offset {
        self.log.needed_from()
    }

    /// The files, so that other threads can read them.
    pub(crate) fn files(&self, volume: &dyn Volume) -> StoredFiles {
        let snapshots = volume.directory(SNAPSHOT_DIRECTORY);
        StoredFiles::new(self.log.view(), snapshots, self.joined.clone(), self.log.needed_from())
    }
}
