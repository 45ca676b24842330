//! Rewrites damaged metadata files from memory as soon as that is safe. Module `scrub` finds the damage.

use liftbridge_commitlog::KeyFileError;
use liftbridge_types::Offset;
use raft::Storage as _;

use super::{DueSnapshot, NodeFailure, RaftNode};
use crate::log_index::LogIndex;
use crate::raft_storage::InstallSnapshotError;

impl RaftNode {
    /// Asks for a new snapshot. If the log is damaged, too, it is emptied, because the snapshot replaces its entries.
    pub(crate) fn renew(&mut self, log_is_damaged: bool) {
        self.renewal = Some(log_is_damaged || self.renewal == Some(true));
    }

    /// Encrypts all stored data keys with the current master key. Returns how many files had used another one.
    pub(crate) fn rewrap_keys(&mut self) -> Result<usize, KeyFileError> {
        self.raw.mut_store().rewrap_keys()
    }

    /// The first log record that a start would need.
    pub(crate) fn log_needed_from(&self) -> Offset {
        self.raw.store().log_needed_from()
    }

    /// Rewrites the damaged files if every entry in the log is applied and all events were carried out. Returns true
    /// when it is done. If there is no room, it is tried again only after the damage is found again.
    pub(crate) fn maybe_renew(&mut self, carried_out: LogIndex) -> Result<bool, NodeFailure> {
        let is_settled = self.unstored.is_none()
            && self.raw.store().last_stored() == self.applied
            && self.state.look(|_| ()).0 <= carried_out;
        let Some(log_is_damaged) = self.renewal.take_if(|_| is_settled) else { return Ok(false) };
        let term = self.raw.store().term(self.applied.get())?;
        self.prepare_snapshot(self.applied, term);
        let Some(DueSnapshot { index, term, membership, body, .. }) = self.due_snapshot.take() else {
            return Ok(false);
        };
        match self.raw.mut_store().renew(index, term, membership, &body, log_is_damaged) {
            Ok(()) => {
                tracing::info!(%index, "damaged metadata was written anew");
                Ok(true)
            }
            Err(InstallSnapshotError::Log(error)) if error.shortage().is_none() => Err(error.into()),
            Err(error) => {
                tracing::error!(%error, "damaged metadata was not written anew: a restart may need it");
                Ok(false)
            }
        }
    }
}
