//! Everything in this crate that differs between operating systems.
//!
//! Syncs are not here, because the standard library makes them durable on each system: `File::sync_data` is
//! `fdatasync` on Linux, and `F_FULLFSYNC` on macOS, where a plain `fsync` would leave the bytes in the drive's cache.

#[cfg_attr(unix, path = "platform/unix.rs")]
#[cfg_attr(windows, path = "platform/windows.rs")]
mod system;

pub(crate) use system::{
    DEVICE_ERROR, NO_LOCKS_ERRORS, OUT_OF_DESCRIPTORS_ERRORS, check_supported, disk_space, drop_cache, file_id,
    open_uncached, punch_hole, read_at, read_if_cached, stop_bypassing_cache, write_vectored_at,
};

/// Tells one file from all others on a machine, by whichever path it is reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FileId {
    device: u64,
    inode: u64,
}

/// The size of a file system, and what is left of it for a user other than root.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DiskSpace {
    pub(crate) size_bytes: u64,
    pub(crate) free_bytes: u64,
    pub(crate) used_bytes: u64,
    /// `None` if the file system has no fixed number of inodes.
    pub(crate) free_files: Option<u64>,
}

/// Whether the system gave `error` with one of these codes.
pub(crate) fn has_code(error: &std::io::Error, codes: &[i32]) -> bool {
    error.raw_os_error().is_some_and(|code| codes.contains(&code))
}
