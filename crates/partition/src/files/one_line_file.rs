//! Files in the root of the volume that hold one line of text. Such a file is either whole or not there.

use std::io;

use liftbridge_commitlog::{Storage, Volume, replace_file};
use liftbridge_types::NAME_BYTES_MAX;

/// The content of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Line {
    /// The line, without its newline.
    Whole(String),
    /// Something else: several lines, an incomplete one, or no text.
    Damaged,
    /// There is no such file.
    Missing,
}

/// Reads a file in the root.
pub fn read(volume: &dyn Volume, name: &str) -> io::Result<Line> {
    let file = match volume.directory("").open(name) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Line::Missing),
        Err(error) => return Err(error),
    };
    // Room for the longest name and a newline. A longer file is cut here, and then does not end with a newline or
    // has no legal name.
    let mut bytes = vec![0; NAME_BYTES_MAX + 1];
    let read = file.read_at(&mut bytes, 0)?;
    bytes.truncate(read);
    let text = String::from_utf8(bytes).unwrap_or_default();
    Ok(text.strip_suffix('\n').map_or(Line::Damaged, |line| Line::Whole(line.to_owned())))
}

/// Writes a file in the root, durably.
pub fn create(volume: &dyn Volume, name: &str, line: &str) -> io::Result<()> {
    replace(&*volume.directory(""), name, &format!("{line}\n"))
}

/// Replaces a text file durably.
pub(crate) fn replace(storage: &dyn Storage, name: &str, text: &str) -> io::Result<()> {
    replace_file(storage, &format!("{name}.unfinished"), name, &[text.as_bytes()]).map_err(|error| error.source)
}

/// Removes a file in the root, durably. It is no error if there is none.
pub fn remove(volume: &dyn Volume, name: &str) -> io::Result<()> {
    let root = volume.directory("");
    match root.remove(name) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => root.sync_directory(),
    }
}
