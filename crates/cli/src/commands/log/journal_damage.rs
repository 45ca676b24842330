//! Reports a damaged journal. The logs that have lost messages with it may look whole.

use std::path::PathBuf;

use liftbridge_log_tools::{FoundLog, damaged_journal_files};

use crate::failure::{self, Failure};

/// Prints a warning for each damaged file in the journal of these logs, and returns the files.
pub(super) fn report(logs: &[FoundLog]) -> Result<Vec<PathBuf>, Failure> {
    let files = damaged_journal_files(logs)?;
    for file in &files {
        failure::warn(&format!(
            "`{}` is damaged: if the machine has crashed, any log may lack its newest messages. The next start of the \
             server removes this file, and `log repair` works only after that",
            file.display()
        ));
    }
    Ok(files)
}

/// The same, but any such file is a failure.
pub(super) fn check(logs: &[FoundLog]) -> Result<(), Failure> {
    report(logs)?.pop().map_or(Ok(()), |path| Err(Failure::Damaged { path, ranges: 1 }))
}
