//! The text of a model or policy file, and the errors that point into it.

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use thiserror::Error;

const FILE_BYTES_MAX: u64 = 16 * 1024 * 1024;
/// A message repeats no more of a file's text than this.
const SHOWN_CHARACTERS_MAX: usize = 80;

/// Why the files cannot be used.
#[derive(Debug, Error)]
pub enum PolicyFileError {
    /// A file cannot be read.
    #[error("cannot read `{}`: {reason}", path.display())]
    Unreadable {
        /// The file.
        path: PathBuf,
        /// What the system says.
        reason: io::Error,
    },
    /// A file has a mistake.
    #[error("`{}`{}: {reason}", path.display(), line.map(|line| format!(", line {line}")).unwrap_or_default())]
    Invalid {
        /// The file.
        path: PathBuf,
        /// The line, from 1. `None` if the mistake is in the file as a whole.
        line: Option<usize>,
        /// What is wrong, and what to do.
        reason: String,
    },
}

pub(crate) struct Source<'a> {
    pub(crate) path: &'a Path,
    text: String,
}

impl<'a> Source<'a> {
    pub(crate) fn read(path: &'a Path) -> Result<Self, PolicyFileError> {
        let mut bytes = Vec::new();
        let read = File::open(path).and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes));
        let size = read.map_err(|reason| PolicyFileError::Unreadable { path: path.to_owned(), reason })?;
        let empty = Self { path, text: String::new() };
        if size as u64 > FILE_BYTES_MAX {
            return Err(empty.invalid(None, format!("the file has more than {FILE_BYTES_MAX} bytes: use roles")));
        }
        // UTF-16 without a byte order mark is valid UTF-8 with zeros.
        let valid = bytes.utf8_chunks().next().map_or("", |chunk| chunk.valid());
        let valid = valid.split('\0').next().unwrap_or_default();
        if valid.len() < size {
            let line = valid.matches('\n').count() + 1;
            return Err(empty.invalid(Some(line), "the text is not UTF-8: save the file as UTF-8"));
        }
        let text = valid.trim_start_matches('\u{feff}').replace("\r\n", "\n").replace('\r', "\n");
        Ok(Self { path, text })
    }

    /// The trimmed lines with their numbers.
    pub(crate) fn lines(&self) -> impl Iterator<Item = (usize, &str)> {
        (1..).zip(self.text.lines().map(str::trim))
    }

    pub(crate) fn invalid(&self, line: Option<usize>, reason: impl Into<String>) -> PolicyFileError {
        PolicyFileError::Invalid { path: self.path.to_owned(), line, reason: reason.into() }
    }
}

/// A piece of a file for a message: short, and without control characters.
pub(crate) fn shown(text: &str) -> String {
    text.chars().take(SHOWN_CHARACTERS_MAX).map(|c| if c.is_control() { '\u{fffd}' } else { c }).collect()
}
