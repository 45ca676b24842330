//! Keeps the transactions of a log in step with its batches, and writes markers.
//!
//! The file `transactions` exists before the first transactional batch. If it is lost, the checkpoint or the batches
//! behind that show it. So a log without transactions is never searched for them.

use std::ops::Range;

use liftbridge_types::{Damage, LeaderEpoch, Offset, Timestamp};

use super::{Appended, CommitLog};
use crate::batch::{Batch, BatchRole, EncodedBatch, ProducerStamp};
use crate::error::{AppendError, LogError};
use crate::file_names::TRANSACTIONS;
use crate::small_file;
use crate::transactions::loading::{Loading, Stored};
use crate::transactions::{DecidedEnds, OpenTransaction, Transactions};

impl CommitLog {
    /// Appends the marker that ends the open transaction of a producer. Without one, the marker has no effect. The
    /// sequence of `producer` does not count.
    ///
    /// # Errors
    /// As [`CommitLog::append`].
    pub fn append_marker(
        &mut self,
        producer: ProducerStamp,
        commits: bool,
        epoch: LeaderEpoch,
        now: Timestamp,
    ) -> Result<Appended, AppendError> {
        let end = self.log_end();
        let distance = self.with_transactions(|state| state.abort_distance(producer.id, end)).filter(|_| !commits);
        let stamp = ProducerStamp { base_sequence: distance.unwrap_or_default(), ..producer };
        let role = if commits { BatchRole::Commit } else { BatchRole::Abort };
        self.append_encoded(EncodedBatch::marker(stamp, role), epoch, now)
    }

    /// How far a reader of committed messages gets, if the records before `high_watermark` are committed.
    pub fn decided_ends(&mut self, high_watermark: Offset) -> DecidedEnds {
        let ends = self.with_transactions(|state| {
            state.settle(high_watermark);
            state.ends(high_watermark)
        });
        ends.unwrap_or(DecidedEnds::at(high_watermark))
    }

    /// See [`LogView::transaction_of`](crate::LogView::transaction_of).
    pub fn transaction_of(&self, producer: u64) -> Option<OpenTransaction> {
        self.with_transactions(|state| state.open_at_end(producer)).flatten()
    }

    /// Damaged offsets that may hide transactional batches or markers.
    pub fn unread_transactions(&self) -> Damage {
        self.with_transactions(|state| state.unread.clone()).unwrap_or_default()
    }

    #[inline]
    pub(super) fn has_transactions(&self) -> bool {
        self.transactions != Stored::Nothing
    }

    #[inline]
    pub(super) fn with_transactions<T>(&self, change: impl FnOnce(&mut Transactions) -> T) -> Option<T> {
        if self.has_transactions() { self.shared.transactions.write().as_mut().map(change) } else { None }
    }

    /// Call this before batches are appended.
    #[inline]
    pub(super) fn prepare_transactions(&mut self, are_plain: bool) -> Result<(), AppendError> {
        if self.transactions == Stored::Nothing && !are_plain {
            *self.shared.transactions.write() = Some(Transactions::beginning_at(self.log_end()));
            self.transactions = Stored::Outdated;
        }
        if self.transactions == Stored::Outdated { self.store_transactions() } else { Ok(()) }
    }

    /// Brings the file up to date.
    pub(super) fn store_transactions(&mut self) -> Result<(), AppendError> {
        let Some(end) = self.with_transactions(|state| state.settled.end) else { return Ok(()) };
        if self.transactions != Stored::Before(end) {
            let content = self.shared.transactions.read().as_ref().map(Transactions::encode).unwrap_or_default();
            small_file::replace(self.storage(), TRANSACTIONS, &content)?;
            self.sync_directory()?;
            self.transactions = Stored::Before(end);
        }
        Ok(())
    }

    pub(super) fn load_transactions(&mut self) -> Result<(), LogError> {
        let loading = Loading { view: &self.view(), high_watermark: self.high_watermark, set_aside: &self.set_aside };
        self.transactions = loading.load()?;
        Ok(())
    }

    /// Call this after the log was cut or emptied.
    pub(super) fn cut_transactions(&mut self) -> Result<(), AppendError> {
        let (end, is_empty) = (self.log_end(), self.log_start() == self.log_end());
        match self.with_transactions(|state| (state.truncate(end), state.settled.start)) {
            Some((fits, start)) if !fits || is_empty => self.read_transactions(start),
            _ => Ok(()),
        }
    }

    /// Call this after damaged offsets were replaced by these batches.
    pub(super) fn mend_transactions(&mut self, whole: &Range<Offset>, batches: &[Batch]) -> Result<(), AppendError> {
        let start = self.with_transactions(|state| state.settled.start).unwrap_or(Offset::MAX);
        // The other replica may not have compacted what this one had.
        let is_new = whole.start < start && batches.iter().any(|batch| batch.role() != BatchRole::Plain);
        let was_unread =
            self.unread_transactions().ranges().iter().any(|it| it.start < whole.end && whole.start < it.end);
        if is_new || was_unread {
            self.read_transactions(start.min(whole.start))?;
            self.store_transactions()?;
        }
        Ok(())
    }

    fn read_transactions(&mut self, start: Offset) -> Result<(), AppendError> {
        let loading = Loading { view: &self.view(), high_watermark: self.high_watermark, set_aside: &self.set_aside };
        loading.read_from(start)?;
        self.transactions = Stored::Outdated;
        Ok(())
    }
}
