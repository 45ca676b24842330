//! Reads the transactions of a log from its file `transactions`, and from the batches behind it. It needs no key.

use liftbridge_types::{Damage, Offset};

use super::Transactions;
use crate::error::{LogError, ReadError};
use crate::file_names::TRANSACTIONS;
use crate::reader::LogView;
use crate::small_file;

/// A larger file counts as damaged.
const BYTES_MAX: u64 = 4 * 1024 * 1024 * 1024;
const READ_BYTES: usize = 1024 * 1024;

/// What the file `transactions` has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stored {
    /// There is no file, because the log never had a transaction.
    Nothing,
    /// The state before this offset.
    Before(Offset),
    /// Something that may not fit the log. It has to be replaced before the log grows.
    Outdated,
}

/// What the reading of batches needs to know besides their bytes.
pub(crate) struct Loading<'a> {
    pub(crate) view: &'a LogView,
    pub(crate) high_watermark: Offset,
    /// Empty batches stand in for these damaged offsets.
    pub(crate) set_aside: &'a Damage,
}

impl Loading<'_> {
    /// Gives the view the state of a log that has the file.
    pub(crate) fn load(&self) -> Result<Stored, LogError> {
        let stored = match small_file::read(&*self.view.shared.storage, TRANSACTIONS, BYTES_MAX) {
            Err(error) if error.shortage().is_some() => return Err(error),
            read => read.ok().flatten().and_then(|bytes| Transactions::decode(&bytes)),
        };
        match stored {
            Some(state) if self.fits(&state) => {
                let end = state.settled.end;
                self.read_on(state).map(|()| Stored::Before(end))
            }
            unfit => self.read_from(unfit.map_or(Offset::ZERO, |state| state.settled.start)).map(|()| Stored::Outdated),
        }
    }

    /// A crash may have come between a cut, a trim or a repair, and the writing of the file.
    fn fits(&self, state: &Transactions) -> bool {
        let is_repaired = |offsets: &std::ops::Range<Offset>| {
            let read = self.view.header_reader(offsets.start).read(offsets.end, 1).unwrap_or_default();
            read.first().is_some_and(|batch| batch.header().record_count > 0 || batch.header().producer.is_some())
        };
        (self.view.log_start()..=self.view.log_end()).contains(&state.settled.end)
            && !state.unread.ranges().iter().any(is_repaired)
    }

    /// Gives the view the state that follows from the batches alone. No transaction lies before `start`.
    pub(crate) fn read_from(&self, start: Offset) -> Result<(), LogError> {
        self.read_on(Transactions::beginning_at(start.min(self.view.log_end()).max(self.view.log_start())))
    }

    fn read_on(&self, mut state: Transactions) -> Result<(), LogError> {
        let mut reader = self.view.header_reader(state.settled.end);
        loop {
            match reader.read(Offset::MAX, READ_BYTES) {
                Ok(batches) if batches.is_empty() => break,
                Ok(batches) => {
                    for batch in batches {
                        let header = *batch.header();
                        match self.set_aside.at(header.base_offset) {
                            Some(_) => state.push_damage(header.base_offset..header.end_offset()),
                            None => state.push(header, batch.role()),
                        }
                    }
                }
                Err(ReadError::Damaged { offsets, .. }) => state.push_damage(offsets),
                Err(ReadError::Storage(error)) => return Err(error),
                Err(ReadError::Deleted) => break,
            }
            state.settle(self.high_watermark);
        }
        state.trim(self.view.log_start());
        *self.view.shared.transactions.write() = Some(state);
        Ok(())
    }
}
