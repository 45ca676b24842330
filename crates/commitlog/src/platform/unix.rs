//! Files on Linux and macOS. The two differ only in how a program controls the page cache.

use std::fs::{File, Metadata};
use std::io::{self, IoSlice};
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::Path;

use rustix::io::Errno;

use super::{DiskSpace, FileId};

pub(crate) use page_cache::{drop_cache, open_uncached, stop_bypassing_cache};

/// The disk could not read or write a sector.
pub(crate) const DEVICE_ERROR: i32 = Errno::IO.raw_os_error();
/// The process, or the whole system, has too many open files.
pub(crate) const OUT_OF_DESCRIPTORS_ERRORS: &[i32] = &[Errno::MFILE.raw_os_error(), Errno::NFILE.raw_os_error()];
/// The answers of file systems that have no locks. `NOTSUP` and `OPNOTSUPP` are two codes on macOS.
pub(crate) const NO_LOCKS_ERRORS: &[i32] = &[
    Errno::NOLCK.raw_os_error(),
    Errno::NOSYS.raw_os_error(),
    Errno::NOTSUP.raw_os_error(),
    Errno::OPNOTSUPP.raw_os_error(),
    Errno::INVAL.raw_os_error(),
    Errno::BADF.raw_os_error(),
];

/// Fails on a system on which this crate cannot keep a log on disk.
pub(crate) fn check_supported() -> io::Result<()> {
    Ok(())
}

pub(crate) fn read_at(file: &File, buffer: &mut [u8], position: u64) -> io::Result<usize> {
    file.read_at(buffer, position)
}

#[cfg(target_os = "linux")]
pub(crate) fn read_if_cached(file: &File, buffer: &mut [u8], position: u64) -> bool {
    let length = buffer.len();
    let buffers = &mut [io::IoSliceMut::new(buffer)];
    rustix::io::preadv2(file, buffers, position, rustix::io::ReadWriteFlags::NOWAIT) == Ok(length)
}

/// Other systems have no such call.
#[cfg(not(target_os = "linux"))]
pub(crate) fn read_if_cached(_: &File, _: &mut [u8], _: u64) -> bool {
    false
}

pub(crate) fn write_vectored_at(file: &File, buffers: &[IoSlice<'_>], position: u64) -> io::Result<usize> {
    Ok(rustix::io::pwritev(file, buffers, position)?)
}

/// Frees the first `bytes` bytes of a file, if its file system can.
#[cfg(target_os = "linux")]
pub(crate) fn punch_hole(file: &File, bytes: u64) -> io::Result<()> {
    use rustix::fs::{FallocateFlags, fallocate};

    match fallocate(file, FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE, 0, bytes) {
        Err(Errno::OPNOTSUPP | Errno::NOSYS) => Ok(()),
        punched => Ok(punched?),
    }
}

/// Other systems have no such call that safe Rust can make.
#[cfg(not(target_os = "linux"))]
pub(crate) fn punch_hole(_: &File, _: u64) -> io::Result<()> {
    Ok(())
}

pub(crate) fn file_id(metadata: &Metadata) -> io::Result<FileId> {
    Ok(FileId { device: metadata.dev(), inode: metadata.ino() })
}

/// The file system that has `path`.
pub(crate) fn disk_space(path: &Path) -> io::Result<DiskSpace> {
    let counts = rustix::fs::statvfs(path)?;
    Ok(DiskSpace {
        size_bytes: counts.f_blocks.saturating_mul(counts.f_frsize),
        free_bytes: counts.f_bavail.saturating_mul(counts.f_frsize),
        used_bytes: counts.f_blocks.saturating_sub(counts.f_bfree).saturating_mul(counts.f_frsize),
        // File systems without a fixed number of inodes report 0.
        free_files: (counts.f_files > 0).then_some(counts.f_favail),
    })
}

#[cfg(not(target_vendor = "apple"))]
mod page_cache {
    use std::fs::File;
    use std::io;
    use std::os::unix::fs::OpenOptionsExt as _;
    use std::path::Path;

    use rustix::fs::{Advice, OFlags, fadvise, fcntl_getfl, fcntl_setfl};

    /// Opens a file for reads that bypass the cache. A file system without such reads answers `InvalidInput`, here or
    /// to a read.
    pub(crate) fn open_uncached(path: &Path) -> io::Result<File> {
        File::options().read(true).custom_flags(OFlags::DIRECT.bits().cast_signed()).open(path)
    }

    pub(crate) fn stop_bypassing_cache(file: &File) -> io::Result<()> {
        Ok(fcntl_setfl(file, fcntl_getfl(file)? - OFlags::DIRECT)?)
    }

    pub(crate) fn drop_cache(file: &File) -> io::Result<()> {
        Ok(fadvise(file, 0, None, Advice::DontNeed)?)
    }
}

#[cfg(target_vendor = "apple")]
mod page_cache {
    use std::fs::File;
    use std::io;
    use std::path::Path;

    use rustix::fs::fcntl_nocache;

    /// Opens a file for reads that add nothing to the cache. Pages that are cached already still come from there.
    pub(crate) fn open_uncached(path: &Path) -> io::Result<File> {
        let file = File::open(path)?;
        // On a file system that refuses this, the reads go through the cache.
        let _ = fcntl_nocache(&file, true);
        Ok(file)
    }

    pub(crate) fn stop_bypassing_cache(file: &File) -> io::Result<()> {
        Ok(fcntl_nocache(file, false)?)
    }

    /// macOS has no `posix_fadvise`, so the pages stay until the system needs the memory.
    pub(crate) fn drop_cache(_: &File) -> io::Result<()> {
        Ok(())
    }
}
