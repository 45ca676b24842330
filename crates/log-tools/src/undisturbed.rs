//! Reads a log while a server may be using it, without mistaking the server's changes for damage.

use std::io;
use std::path::Path;

use liftbridge_commitlog::scan::{LogFile, log_files};

use crate::error::ToolError;
use crate::opening::storage;

/// How often a log is read again if a server replaces its files meanwhile.
const ATTEMPTS_MAX: usize = 10;

/// Returns what `look` finds in the log at `path`. A server that compacts the log replaces files while they are
/// being read. They then seem damaged or are missing, so `look` runs again. Real damage is found again.
pub(crate) fn undisturbed<T>(
    path: &Path,
    look: impl Fn() -> Result<T, ToolError>,
    is_sound: impl Fn(&T) -> bool,
) -> Result<T, ToolError> {
    let mut attempts = 1;
    loop {
        let before = sealed(path)?;
        let found = look();
        let after = sealed(path)?;
        let is_certain = match &found {
            Ok(found) => is_sound(found),
            Err(ToolError::Log(error)) => error.source.kind() != io::ErrorKind::NotFound,
            Err(_) => true,
        };
        if is_certain || attempts == ATTEMPTS_MAX || before.iter().all(|file| after.contains(file)) {
            return found;
        }
        attempts += 1;
    }
}

/// The files to which the server appends no more records.
fn sealed(path: &Path) -> Result<Vec<LogFile>, ToolError> {
    let mut files = log_files(&*storage(path)?)?;
    files.pop();
    Ok(files)
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::fs;

    use liftbridge_commitlog::LogError;

    use super::*;

    #[test]
    fn damage_counts_only_where_no_file_was_replaced_meanwhile() {
        let directory = tempfile::tempdir().unwrap();
        let file = |base: u64| directory.path().join(format!("{base:020}.log"));
        for number in 0..2 {
            fs::write(file(number), "").unwrap();
        }
        let (looks, replacements, bytes) = (Cell::new(0), Cell::new(0), Cell::new(0));
        let look = |found: Result<usize, ToolError>| {
            looks.set(looks.get() + 1);
            if replacements.get() > 0 {
                replacements.set(replacements.get() - 1);
                bytes.set(bytes.get() + 1);
                fs::write(file(0), "x".repeat(bytes.get())).unwrap();
            }
            found
        };
        let check = |found: fn() -> Result<usize, ToolError>, disturbances, expected| {
            looks.set(0);
            replacements.set(disturbances);
            let damaged = undisturbed(directory.path(), || look(found()), |damaged| *damaged == 0);
            assert_eq!((damaged.ok(), looks.get()), expected);
        };
        let gone = || {
            let (file, source) = ("0.log".to_owned(), io::ErrorKind::NotFound.into());
            Err(LogError { operation: "open", file, source }.into())
        };
        check(|| Ok(0), 9, (Some(0), 1));
        check(|| Ok(3), 0, (Some(3), 1));
        check(|| Ok(3), 2, (Some(3), 3));
        check(|| Ok(3), 9, (Some(3), ATTEMPTS_MAX));
        check(gone, 2, (None, 3));
    }
}
