//! Damages the files of a stopped server.

use std::fs::{self, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

/// The directories of the partitions in a data directory: all that have segments, below `streams`.
pub fn partition_directories(data: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    let mut folders = vec![data.join("streams")];
    while let Some(folder) = folders.pop() {
        let mut has_segments = false;
        for path in entries(&folder) {
            has_segments |= has_extension(&path, "log");
            if path.is_dir() {
                folders.push(path);
            }
        }
        if has_segments {
            found.push(folder);
        }
    }
    found.sort();
    found
}

/// The files with this extension in a partition's directory, by name. For segments this means oldest first.
pub fn files(partition: &Path, extension: &str) -> Vec<PathBuf> {
    let mut files: Vec<PathBuf> =
        entries(partition).into_iter().filter(|path| has_extension(path, extension)).collect();
    files.sort();
    files
}

/// Copies a directory and everything below it. A server may write to it meanwhile: files that vanish are left out,
/// and so is its socket.
pub fn copy_tree(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("a directory can be made");
    for path in entries(from) {
        let copy = to.join(path.file_name().expect("an entry has a name"));
        if path.is_dir() {
            copy_tree(&path, &copy);
        } else if path.is_file()
            && let Err(error) = fs::copy(&path, &copy)
        {
            assert_eq!(error.kind(), io::ErrorKind::NotFound, "{}: {error}", path.display());
        }
    }
}

/// Flips one bit of the byte at `at`.
pub fn flip_bit(file: &Path, at: u64) {
    let file = open(file);
    let mut byte = [0];
    file.read_exact_at(&mut byte, at).expect("the byte can be read");
    file.write_all_at(&[byte[0] ^ 0x10], at).expect("the byte can be written");
}

/// The position of `needle` in a file.
pub fn find(file: &Path, needle: &[u8]) -> Option<u64> {
    let bytes = fs::read(file).expect("the file can be read");
    let place = bytes.windows(needle.len()).position(|window| window == needle)?;
    u64::try_from(place).ok()
}

/// Appends these bytes to a file.
pub fn append(file: &Path, bytes: &[u8]) {
    let end = fs::metadata(file).expect("the file exists").len();
    open(file).write_all_at(bytes, end).expect("the file can be written");
}

/// Sets the length of a file. It is cut, or filled with zeros.
pub fn resize(file: &Path, bytes: u64) {
    open(file).set_len(bytes).expect("the file can be resized");
}

/// Replaces the contents of a file.
pub fn replace(file: &Path, bytes: &[u8]) {
    fs::write(file, bytes).expect("the file can be written");
}

fn open(file: &Path) -> fs::File {
    OpenOptions::new().read(true).write(true).open(file).expect("the file can be opened")
}

fn entries(folder: &Path) -> Vec<PathBuf> {
    let Ok(entries) = fs::read_dir(folder) else { return Vec::new() };
    entries.map(|entry| entry.expect("the folder can be listed").path()).collect()
}

fn has_extension(path: &Path, extension: &str) -> bool {
    path.extension().is_some_and(|found| found == extension)
}
