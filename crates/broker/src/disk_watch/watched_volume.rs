//! A volume that tells the [`DiskWatch`] when its operations begin and return.

use std::io::{self, IoSlice};
use std::sync::Arc;

use liftbridge_commitlog::{DirectoryLockError, FileEntry, LogLock, Storage, StorageFile, Volume};

use super::{DiskOperation, DiskWatch};

/// A volume, one of its directories, or one of their files.
#[derive(Debug)]
struct Watched<T: ?Sized> {
    inner: Arc<T>,
    watch: Arc<DiskWatch>,
}

impl DiskWatch {
    /// The same volume, with its operations watched.
    pub(crate) fn watch(self: &Arc<Self>, volume: Arc<dyn Volume>) -> Arc<dyn Volume> {
        self.wrap(volume)
    }

    fn wrap<T: ?Sized>(self: &Arc<Self>, inner: Arc<T>) -> Arc<Watched<T>> {
        Arc::new(Watched { inner, watch: Arc::clone(self) })
    }
}

impl Volume for Watched<dyn Volume> {
    fn directory(&self, path: &str) -> Arc<dyn Storage> {
        self.watch.wrap(self.inner.directory(path))
    }

    fn list_directories(&self, path: &str) -> io::Result<Vec<String>> {
        self.inner.list_directories(path)
    }

    fn rename_directory(&self, from: &str, to: &str) -> io::Result<()> {
        let _open = self.watch.begin(DiskOperation::Directory);
        self.inner.rename_directory(from, to)
    }

    fn remove_directory(&self, path: &str) -> io::Result<()> {
        let _open = self.watch.begin(DiskOperation::Directory);
        self.inner.remove_directory(path)
    }

    fn free_bytes(&self) -> Option<u64> {
        self.inner.free_bytes()
    }

    fn size_bytes(&self) -> Option<u64> {
        self.inner.size_bytes()
    }

    fn used_bytes(&self) -> Option<u64> {
        self.inner.used_bytes()
    }

    fn free_files(&self) -> Option<u64> {
        self.inner.free_files()
    }

    fn place(&self) -> String {
        self.inner.place()
    }
}

impl Storage for Watched<dyn Storage> {
    fn create(&self, name: &str) -> io::Result<Arc<dyn StorageFile>> {
        let _open = self.watch.begin(DiskOperation::Directory);
        Ok(self.watch.wrap(self.inner.create(name)?))
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn StorageFile>> {
        let _open = self.watch.begin(DiskOperation::Directory);
        Ok(self.watch.wrap(self.inner.open(name)?))
    }

    fn open_medium(&self, name: &str) -> io::Result<Arc<dyn StorageFile>> {
        let _open = self.watch.begin(DiskOperation::Directory);
        Ok(self.watch.wrap(self.inner.open_medium(name)?))
    }

    fn list(&self) -> io::Result<Vec<FileEntry>> {
        self.inner.list()
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let _open = self.watch.begin(DiskOperation::Directory);
        self.inner.rename(from, to)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        let _open = self.watch.begin(DiskOperation::Directory);
        self.inner.remove(name)
    }

    fn sync_directory(&self) -> io::Result<()> {
        let _open = self.watch.begin(DiskOperation::Sync);
        self.inner.sync_directory()
    }

    fn lock(&self) -> Result<Option<LogLock>, DirectoryLockError> {
        self.inner.lock()
    }

    fn check_unlocked(&self) -> Result<(), DirectoryLockError> {
        self.inner.check_unlocked()
    }
}

impl StorageFile for Watched<dyn StorageFile> {
    fn append(&self, position: u64, buffers: &mut [IoSlice<'_>]) -> io::Result<()> {
        let _open = self.watch.begin(DiskOperation::Write);
        self.inner.append(position, buffers)
    }

    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        self.inner.read_at(buffer, position)
    }

    fn read_if_cached(&self, buffer: &mut [u8], position: u64) -> bool {
        self.inner.read_if_cached(buffer, position)
    }

    fn sync(&self) -> io::Result<()> {
        let _open = self.watch.begin(DiskOperation::Sync);
        self.inner.sync()
    }

    fn truncate(&self, bytes: u64) -> io::Result<()> {
        let _open = self.watch.begin(DiskOperation::Write);
        self.inner.truncate(bytes)
    }

    fn punch_hole(&self, bytes: u64) -> io::Result<()> {
        let _open = self.watch.begin(DiskOperation::Write);
        self.inner.punch_hole(bytes)
    }

    fn drop_cache(&self) -> io::Result<()> {
        self.inner.drop_cache()
    }

    fn bytes(&self) -> io::Result<u64> {
        self.inner.bytes()
    }
}
