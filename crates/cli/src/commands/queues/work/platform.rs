//! Everything in `queues work` that differs between operating systems.

use std::fs::File;
use std::io;

/// A file in memory, so that a message of an encrypted stream reaches no disk.
#[cfg(target_os = "linux")]
pub(super) fn unnamed_file() -> io::Result<File> {
    Ok(rustix::fs::memfd_create("message", rustix::fs::MemfdFlags::CLOEXEC)?.into())
}

/// A file that is deleted before anything is written to it.
#[cfg(not(target_os = "linux"))]
pub(super) fn unnamed_file() -> io::Result<File> {
    tempfile::tempfile()
}
