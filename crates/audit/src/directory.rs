//! The files of the audit directory: their names, their retention, and the position of the copy to the stream.

use std::fs::{self, OpenOptions};
use std::io::{self, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use thiserror::Error;

use crate::chain::Head;

/// Only the server's user may read the files.
pub(crate) const FILE_MODE: u32 = 0o600;
/// The call of the record that announces the removal of old files. Its `after` is the first `seq` that stays.
pub(crate) const EXPIRE: &str = "Expire";
/// Holds the head of the lines that the stream has.
const POSITION: &str = "stream-position";
const POSITION_BYTES_MAX: u64 = 128;

/// An audit file, or its directory, cannot be used.
#[derive(Debug, Error)]
#[error("cannot {action} `{}`: {error}", path.display())]
pub struct FileError {
    action: &'static str,
    path: PathBuf,
    error: io::Error,
}

impl FileError {
    pub(crate) fn of(action: &'static str, path: &Path) -> impl Fn(io::Error) -> Self {
        move |error| Self { action, path: path.to_owned(), error }
    }
}

/// When a new file begins, and when old ones are removed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    pub(crate) file_bytes: u64,
    pub(crate) total_bytes: u64,
    pub(crate) age: Duration,
}

impl Limits {
    pub(crate) const DEFAULT: Self =
        Self { file_bytes: 64 << 20, total_bytes: 1 << 30, age: Duration::from_hours(30 * 24) };
}

/// The file that begins with this line. The digits make the order of names the order of lines.
pub(crate) fn path_of(directory: &Path, first_seq: u64) -> PathBuf {
    directory.join(format!("audit-{first_seq:020}.jsonl"))
}

/// The audit files of a directory with the `seq` of their first lines, oldest first.
///
/// # Errors
/// When the directory cannot be read.
pub fn files_in(directory: &Path) -> Result<Vec<(u64, PathBuf)>, FileError> {
    let failed = FileError::of("list", directory);
    let mut files = Vec::new();
    for entry in fs::read_dir(directory).map_err(&failed)? {
        let entry = entry.map_err(&failed)?;
        let name = entry.file_name();
        let digits = name.to_str().and_then(|name| name.strip_prefix("audit-")?.strip_suffix(".jsonl"));
        files.extend(digits.and_then(|digits| digits.parse().ok()).map(|first_seq| (first_seq, entry.path())));
    }
    files.sort();
    Ok(files)
}

/// The oldest files that are beyond the limits, and the first `seq` that stays. The newest file always stays.
pub(crate) fn expired(
    directory: &Path,
    limits: Limits,
    now: SystemTime,
) -> Result<Option<(Vec<PathBuf>, u64)>, FileError> {
    let files = files_in(directory)?;
    let (mut total_bytes, mut first_kept) = (0, None);
    for (index, (first_seq, path)) in files.iter().enumerate().rev() {
        let facts = fs::metadata(path).map_err(FileError::of("read", path))?;
        let age = facts.modified().ok().and_then(|modified| now.duration_since(modified).ok()).unwrap_or_default();
        total_bytes = facts.len().saturating_add(total_bytes);
        if let Some(first_kept) = first_kept.filter(|_| total_bytes > limits.total_bytes || age > limits.age) {
            return Ok(Some((files[..=index].iter().map(|(_, path)| path.clone()).collect(), first_kept)));
        }
        first_kept = Some(*first_seq);
    }
    Ok(None)
}

/// The last line that the stream has. `None` if that is unknown: then every line is copied again.
pub(crate) fn read_position(directory: &Path) -> Option<Head> {
    let file = fs::File::open(directory.join(POSITION)).ok()?;
    Head::parse(&io::read_to_string(file.take(POSITION_BYTES_MAX)).ok()?)
}

/// Does not sync: a lost position only causes duplicates.
pub(crate) fn write_position(directory: &Path, head: &Head) -> Result<(), FileError> {
    let path = directory.join(POSITION);
    let new = path.with_extension("new");
    let file = OpenOptions::new().write(true).create(true).truncate(true).mode(FILE_MODE).open(&new);
    file.and_then(|mut file| file.write_all(format!("{} {}\n", head.seq, head.hash).as_bytes()))
        .and_then(|()| fs::rename(&new, &path))
        .map_err(FileError::of("write", &path))
}
