//! Handles durable ends in copied batches that are not true for this log.
//!
//! Each batch stores how far the log was on stable storage when the batch was first appended
//! ([`crate::BatchHeader::stable_end`]). A follower that copies batches from another log has two choices. It can sync
//! before every batch, which makes this claim true for its own log. Or it notes that the claims are void from some
//! offset on. While this note exists, recovery does not use later batches as proof that earlier ones were durable.

use liftbridge_types::Offset;

use super::CommitLog;
use crate::error::{AppendError, LogError};
use crate::file_names;
use crate::offset_note::OffsetNote;
use crate::storage::Storage;

/// The file with the offset from which claims are void. Its magic is stored on disk: never reuse it.
pub(crate) const VOID_CLAIMS: OffsetNote = OffsetNote { name: file_names::VOID_CLAIMS, magic: *b"LBV\x01" };

impl CommitLog {
    /// From now on, new batches claim only records as durable that are committed, too. Every in-sync follower has
    /// these on stable storage already, so it can copy the batches without a sync in between.
    pub fn claim_only_committed(&mut self) {
        self.claims_only_committed = true;
    }

    /// Whether the durable ends stored in all batches are true for this log.
    pub fn claims_hold(&self) -> bool {
        self.void_from.is_none()
    }

    /// Notes durably that the durable ends stored in later batches may not be true for this log.
    /// [`CommitLog::restore_claims`] and every checkpoint end this.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn void_claims(&mut self) -> Result<(), AppendError> {
        let from = self.log_end();
        if self.void_from.is_some_and(|known| known <= from) {
            return Ok(());
        }
        VOID_CLAIMS.write(self.storage(), from)?;
        self.sync_directory()?;
        self.void_from = Some(from);
        Ok(())
    }

    /// Removes the note, so that stored durable ends count again. Does nothing unless everything in the log is on
    /// stable storage. If the note cannot be removed, it stays. That is safe: recovery then only trusts fewer batches
    /// than it could.
    pub fn restore_claims(&mut self) {
        let is_due = self.void_from.is_some() && self.durable_end() == self.log_end();
        if is_due && VOID_CLAIMS.remove(self.storage()).is_ok() {
            self.void_from = None;
        }
    }
}

/// The offset from which claims are void in the log in `storage`. `None` if all claims hold or the note is
/// unreadable.
pub(crate) fn void_from(storage: &dyn Storage) -> Result<Option<Offset>, LogError> {
    VOID_CLAIMS.read(storage)
}
