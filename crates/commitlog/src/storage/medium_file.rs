//! A file that is read past the cache of the operating system. Such reads need aligned memory and positions.
//!
//! If a caller reads whole blocks into aligned memory, the bytes come directly from the medium. Otherwise they are
//! copied. If the file system does not support such reads, the file is read through the cache.

use std::fs::File;
use std::io::{self, IoSlice};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::platform;
use crate::storage::{BLOCK_BYTES, StorageFile};

/// A read-only file.
#[derive(Debug)]
pub(super) struct MediumFile {
    file: File,
    /// Whether reads bypass the cache.
    is_direct: AtomicBool,
}

impl MediumFile {
    /// Opens the file at `path`.
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        match platform::open_uncached(path) {
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => {
                Ok(Self { file: File::open(path)?, is_direct: AtomicBool::new(false) })
            }
            opened => Ok(Self { file: opened?, is_direct: AtomicBool::new(true) }),
        }
    }

    /// Fills whole blocks, except for the last one of the file.
    fn read_blocks(&self, blocks: &mut [u8], position: u64) -> io::Result<usize> {
        let mut count = 0;
        while count < blocks.len() {
            match platform::read_at(&self.file, &mut blocks[count..], position + count as u64) {
                Ok(read) => {
                    count += read;
                    if read == 0 || !count.is_multiple_of(BLOCK_BYTES) {
                        break;
                    }
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) if error.kind() == io::ErrorKind::InvalidInput && self.go_through_cache()? => {}
                Err(error) => return Err(error),
            }
        }
        Ok(count)
    }

    /// Switches to reads through the cache, because the file system accepts the flag but not the reads. Returns false
    /// if this was already done.
    fn go_through_cache(&self) -> io::Result<bool> {
        let was_direct = self.is_direct.swap(false, Ordering::Relaxed);
        if was_direct {
            platform::stop_bypassing_cache(&self.file)?;
        }
        Ok(was_direct)
    }
}

impl StorageFile for MediumFile {
    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        let before = usize::try_from(position % BLOCK_BYTES as u64).map_err(io::Error::other)?;
        let is_of_blocks = before == 0 && buffer.len().is_multiple_of(BLOCK_BYTES);
        if is_of_blocks && buffer.as_ptr().align_offset(BLOCK_BYTES) == 0 {
            return self.read_blocks(buffer, position);
        }
        let length = (before + buffer.len()).next_multiple_of(BLOCK_BYTES);
        let mut memory = vec![0; length + BLOCK_BYTES];
        let begin = memory.as_ptr().align_offset(BLOCK_BYTES).min(BLOCK_BYTES);
        let blocks = &mut memory[begin..begin + length];
        let read = self.read_blocks(blocks, position - before as u64)?;
        let count = read.saturating_sub(before).min(buffer.len());
        buffer[..count].copy_from_slice(&blocks[before..before + count]);
        Ok(count)
    }

    fn drop_cache(&self) -> io::Result<()> {
        Ok(())
    }

    fn bytes(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn append(&self, _: u64, _: &mut [IoSlice<'_>]) -> io::Result<()> {
        Err(io::ErrorKind::PermissionDenied.into())
    }

    fn truncate(&self, _: u64) -> io::Result<()> {
        Err(io::ErrorKind::PermissionDenied.into())
    }

    fn sync(&self) -> io::Result<()> {
        Err(io::ErrorKind::PermissionDenied.into())
    }
}

#[cfg(test)]
mod tests {
    use std::fs::OpenOptions;
    use std::os::unix::fs::FileExt as _;

    use super::*;

    #[test]
    fn every_part_is_read_as_it_was_written() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("file");
        let content: Vec<u8> = (0..=250).cycle().take(20 * BLOCK_BYTES + 77).collect();
        std::fs::write(&path, &content).unwrap();
        let file = MediumFile::open(&path).unwrap();
        for (begin, length) in [(0, 10), (5, 60_000), (4095, 4098), (8191, 2), (content.len() - 3, 9)] {
            let mut buffer = vec![0; length];
            let count = file.read_at(&mut buffer, begin as u64).unwrap();
            let end = content.len().min(begin + length);
            assert_eq!(buffer[..count], content[begin..end], "{length} bytes from {begin}");
        }
        assert_eq!(file.read_at(&mut [0; 8], content.len() as u64 + 5000).unwrap(), 0);
        assert!(file.truncate(0).is_err() && file.append(0, &mut []).is_err());
    }

    #[test]
    fn bytes_written_through_the_cache_a_moment_ago_are_seen() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("file");
        std::fs::write(&path, [7; 5000]).unwrap();
        let writer = OpenOptions::new().write(true).open(&path).unwrap();
        for value in 0..20 {
            writer.write_all_at(&[value], 4500).unwrap();
            let mut byte = [99];
            MediumFile::open(&path).unwrap().read_at(&mut byte, 4500).unwrap();
            assert_eq!(byte, [value]);
        }
    }
}
