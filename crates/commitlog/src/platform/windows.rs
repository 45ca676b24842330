//! On Windows, this crate reads and writes batches, and keeps logs in memory. `liftbridge-client` needs no more.
//!
//! A log on disk relies on syncing and locking directories, and on renaming and removing files that are open. Windows
//! has other rules for all of these. So every use of a disk is refused, rather than offered without its guarantees.

use std::fs::{File, Metadata};
use std::io::{self, IoSlice};
use std::path::Path;

use super::{DiskSpace, FileId};

/// `ERROR_IO_DEVICE`.
pub(crate) const DEVICE_ERROR: i32 = 1117;
/// `ERROR_TOO_MANY_OPEN_FILES`.
pub(crate) const OUT_OF_DESCRIPTORS_ERRORS: &[i32] = &[4];
pub(crate) const NO_LOCKS_ERRORS: &[i32] = &[];

fn unsupported<T>() -> io::Result<T> {
    Err(io::Error::new(io::ErrorKind::Unsupported, "a log on disk needs Linux or macOS: on Windows, use WSL"))
}

pub(crate) fn check_supported() -> io::Result<()> {
    unsupported()
}

pub(crate) fn read_at(_: &File, _: &mut [u8], _: u64) -> io::Result<usize> {
    unsupported()
}

pub(crate) fn read_if_cached(_: &File, _: &mut [u8], _: u64) -> bool {
    false
}

pub(crate) fn write_vectored_at(_: &File, _: &[IoSlice<'_>], _: u64) -> io::Result<usize> {
    unsupported()
}

pub(crate) fn punch_hole(_: &File, _: u64) -> io::Result<()> {
    unsupported()
}

pub(crate) fn file_id(_: &Metadata) -> io::Result<FileId> {
    unsupported()
}

pub(crate) fn disk_space(_: &Path) -> io::Result<DiskSpace> {
    unsupported()
}

pub(crate) fn open_uncached(_: &Path) -> io::Result<File> {
    unsupported()
}

pub(crate) fn stop_bypassing_cache(_: &File) -> io::Result<()> {
    unsupported()
}

pub(crate) fn drop_cache(_: &File) -> io::Result<()> {
    unsupported()
}
