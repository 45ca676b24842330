//! The directory for the files of measurements. It is in the build's target directory, which is on a disk. The
//! system's temporary directory may be in memory. The files are deleted afterwards.

use std::fs;
use std::path::{Path, PathBuf};

use tempfile::TempDir;

use crate::Failure;

/// An empty directory that is deleted when this value is dropped.
pub(crate) fn scratch() -> Result<TempDir, Failure> {
    let parent = binaries()?.join("../tmp");
    fs::create_dir_all(&parent)?;
    Ok(tempfile::Builder::new().prefix("bench-").tempdir_in(parent.canonicalize()?)?)
}

/// The directory with this program and the servers that it measures.
pub(crate) fn binaries() -> Result<PathBuf, Failure> {
    let program = std::env::current_exe()?;
    Ok(program.parent().ok_or("this program lies in no directory")?.to_path_buf())
}

/// The server removes files meanwhile, and those count as empty.
pub(crate) fn file_bytes(file: &Path) -> u64 {
    file.metadata().map_or(0, |metadata| metadata.len())
}

pub(crate) fn files_below(folder: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path());
    paths.flat_map(|path| if path.is_dir() { files_below(&path) } else { vec![path] }).collect()
}
