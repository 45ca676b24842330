//! Collects the errors of several logs, so that one unreadable log does not keep a command from reading the others.

use crate::failure::{self, Failure};

/// The damage and the errors so far. They are already reported to the user.
#[derive(Debug)]
pub(super) struct Unread {
    /// Whether there is only one log. Then its error is the result of the command.
    pub(super) is_one_log: bool,
    /// Number of damaged ranges.
    pub(super) damaged: u64,
    /// Number of logs that could not be read to their end.
    pub(super) broken_off: u64,
}

impl Unread {
    /// No errors yet.
    pub(super) fn new(is_one_log: bool) -> Self {
        Self { is_one_log, damaged: 0, broken_off: 0 }
    }

    /// Returns the result of reading a log. If it is an error, reports it and returns `None`, so that the command
    /// continues.
    pub(super) fn found<T>(&mut self, found: Result<T, impl Into<Failure>>) -> Result<Option<T>, Failure> {
        match found.map_err(Into::into) {
            Err(error) if !self.is_one_log && !matches!(error, Failure::Output(_)) => {
                failure::tell(&error);
                self.broken_off += 1;
                Ok(None)
            }
            found => found.map(Some),
        }
    }

    pub(super) fn result(self) -> Result<(), Failure> {
        match self {
            Self { damaged: 0, broken_off: 0, .. } => Ok(()),
            Self { damaged, broken_off, .. } => Err(Failure::NotAllRead { damaged, broken_off }),
        }
    }
}
