//! Counts what transactions have left in a log.

use std::fmt;

use liftbridge_commitlog::BatchOutcome;
use serde::Serialize;

/// The messages that subscribers do not get, by the outcome of their transactions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Uncommitted {
    /// Their transactions are aborted.
    pub aborted_messages: u64,
    /// Their transactions have no marker in this log.
    pub open_messages: u64,
    /// Damage may hide their markers.
    pub unknown_messages: u64,
}

impl Uncommitted {
    pub(crate) fn add(&mut self, outcome: BatchOutcome, count: u64) {
        match outcome {
            BatchOutcome::Committed => {}
            BatchOutcome::Aborted => self.aborted_messages += count,
            BatchOutcome::Open => self.open_messages += count,
            _ => self.unknown_messages += count,
        }
    }
}

impl fmt::Display for Uncommitted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} messages of aborted transactions, {} of open ones", self.aborted_messages, self.open_messages)?;
        match self.unknown_messages {
            0 => Ok(()),
            count => write!(f, ", {count} whose outcome is hidden by damage"),
        }
    }
}

/// The transactions of a log.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct TransactionCounts {
    /// Number of markers that commit. Compaction removes older ones.
    pub commit_markers: u64,
    /// Number of markers that abort.
    pub abort_markers: u64,
    /// They are among the messages of the log.
    #[serde(flatten)]
    pub uncommitted: Uncommitted,
}
