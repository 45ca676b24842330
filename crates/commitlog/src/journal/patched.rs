//! A read-only view of a directory, in which files have the bytes of their journal entries.

use std::collections::BTreeMap;
use std::io::{self, IoSlice};
use std::sync::Arc;

use bytes::Bytes;

use crate::storage::{FileEntry, Storage, StorageFile};

/// The bytes of one entry, and their position in their file.
#[derive(Clone, Debug)]
pub(super) struct Patch {
    pub(super) position: u64,
    pub(super) bytes: Bytes,
}

impl Patch {
    pub(super) fn end(&self) -> u64 {
        self.position.saturating_add(self.bytes.len() as u64)
    }
}

/// The entries of each file, in the order in which they were added.
pub(super) type Patches = BTreeMap<String, Vec<Patch>>;

/// The length of a file with `bytes` bytes after these entries were written to it.
fn patched_bytes(patches: &[Patch], bytes: u64) -> u64 {
    patches.iter().map(Patch::end).fold(bytes, u64::max)
}

fn read_only<T>() -> io::Result<T> {
    Err(io::ErrorKind::ReadOnlyFilesystem.into())
}

#[derive(Debug)]
pub(super) struct PatchedDirectory {
    pub(super) below: Arc<dyn Storage>,
    /// By the names of the files.
    pub(super) patches: Arc<Patches>,
}

impl PatchedDirectory {
    fn patched(&self, name: &str, below: Arc<dyn StorageFile>) -> Arc<dyn StorageFile> {
        Arc::new(PatchedFile { below, patches: self.patches.get(name).cloned().unwrap_or_default() })
    }
}

impl Storage for PatchedDirectory {
    fn open(&self, name: &str) -> io::Result<Arc<dyn StorageFile>> {
        Ok(self.patched(name, self.below.open(name)?))
    }

    fn open_medium(&self, name: &str) -> io::Result<Arc<dyn StorageFile>> {
        Ok(self.patched(name, self.below.open_medium(name)?))
    }

    fn list(&self) -> io::Result<Vec<FileEntry>> {
        let mut files = self.below.list()?;
        for file in &mut files {
            file.bytes = self.patches.get(&file.name).map_or(file.bytes, |patches| patched_bytes(patches, file.bytes));
        }
        Ok(files)
    }

    fn create(&self, _: &str) -> io::Result<Arc<dyn StorageFile>> {
        read_only()
    }

    fn rename(&self, _: &str, _: &str) -> io::Result<()> {
        read_only()
    }

    fn remove(&self, _: &str) -> io::Result<()> {
        read_only()
    }

    fn sync_directory(&self) -> io::Result<()> {
        Ok(())
    }
}

#[derive(Debug)]
struct PatchedFile {
    below: Arc<dyn StorageFile>,
    patches: Vec<Patch>,
}

impl StorageFile for PatchedFile {
    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        let read = self.below.read_at(buffer, position)?;
        let length = buffer.len();
        // The index in the buffer of a position in the file.
        let index = |at: u64| usize::try_from(at.saturating_sub(position)).map_or(length, |index| index.min(length));
        let count = read.max(index(patched_bytes(&self.patches, 0)));
        buffer[read..count].fill(0);
        for patch in &self.patches {
            let target = &mut buffer[index(patch.position)..index(patch.end())];
            let skipped = usize::try_from(position.saturating_sub(patch.position)).unwrap_or(usize::MAX);
            if let Some(source) = patch.bytes.get(skipped..).and_then(|rest| rest.get(..target.len())) {
                target.copy_from_slice(source);
            }
        }
        Ok(count)
    }

    fn bytes(&self) -> io::Result<u64> {
        Ok(patched_bytes(&self.patches, self.below.bytes()?))
    }

    fn drop_cache(&self) -> io::Result<()> {
        self.below.drop_cache()
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }

    fn append(&self, _: u64, _: &mut [IoSlice<'_>]) -> io::Result<()> {
        read_only()
    }

    fn truncate(&self, _: u64) -> io::Result<()> {
        read_only()
    }
}
