//! The log files of a partition at one moment. With it, a tool can tell real damage from files that a server has
//! replaced or removed since.
//!
//! A tool opens the files by name, one after the other. If a server compacts the log meanwhile, it replaces some
//! files and removes others. Compared with the old list of files, the log then seems damaged.

use std::path::Path;

use liftbridge_commitlog::scan::{LogFile, log_files};

use crate::error::ToolError;
use crate::opening::storage;

/// The log files of a partition at one moment.
#[derive(Debug)]
pub(crate) struct Moment<'a> {
    directory: &'a Path,
    files: Vec<LogFile>,
}

impl<'a> Moment<'a> {
    /// The files as they are now. Create this before reading anything that is to be compared with it.
    pub(crate) fn now(directory: &'a Path) -> Result<Self, ToolError> {
        Ok(Self { directory, files: log_files(&*storage(directory)?)? })
    }

    /// Whether the file with this name may have been replaced since. If so, damage found in it may not be real.
    pub(crate) fn has_changed(&self, name: &str) -> Result<bool, ToolError> {
        Ok(self.differs(&log_files(&*storage(self.directory)?)?, name))
    }

    /// Whether any file may have been replaced or removed since. If so, records found missing may not be missing.
    pub(crate) fn is_over(&self) -> Result<bool, ToolError> {
        let files = log_files(&*storage(self.directory)?)?;
        Ok(self.files.iter().any(|file| self.differs(&files, &file.name)))
    }

    fn differs(&self, files: &[LogFile], name: &str) -> bool {
        let then = self.files.iter().find(|file| file.name == name);
        let now = files.iter().find(|file| file.name == name);
        // The newest file grows, and the server does not replace it before it is sealed.
        let is_newest = |files: &[LogFile]| files.last().is_some_and(|file| file.name == name);
        now != then && !(is_newest(&self.files) && is_newest(files))
    }
}
