//! A volume on a file system.

use std::fs::{self, File, OpenOptions};
use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::directory_lock::DirectoryLockError;
use crate::log_lock::{LogLock, check_unlocked};
use crate::platform::{self, DiskSpace};
use crate::storage::durable_parents::{DurableParents, non_empty, parent, sync_path};
use crate::storage::medium_file::MediumFile;
use crate::storage::path::{check_name, check_path, check_path_below_root};
use crate::storage::{FileEntry, Storage, StorageFile, Volume};

/// The most buffers that one `pwritev` accepts on all supported systems.
const BUFFERS_MAX: usize = 1024;

/// A volume in a directory of a file system. The directory is created with the first file.
///
/// It needs Linux or macOS. On Windows, opening a log in it fails with [`io::ErrorKind::Unsupported`].
#[derive(Clone, Debug)]
pub struct DiskVolume {
    root: PathBuf,
    parents: Arc<DurableParents>,
}

impl DiskVolume {
    /// The volume in the directory `root`.
    pub fn new(root: impl Into<PathBuf>) -> Self {
        let root = root.into();
        Self { root: non_empty(&root).to_owned(), parents: Arc::default() }
    }

    /// The directory of the volume.
    pub fn root(&self) -> &Path {
        &self.root
    }

    fn path_below_root(&self, path: &str) -> io::Result<PathBuf> {
        platform::check_supported()?;
        check_path_below_root(path)?;
        Ok(self.root.join(path))
    }

    /// The file system of the root directory. The root may not exist before the first file. Its nearest existing
    /// ancestor is on the same file system then.
    fn medium(&self) -> Option<DiskSpace> {
        self.root.ancestors().find_map(|path| platform::disk_space(non_empty(path)).ok())
    }
}

impl Volume for DiskVolume {
    fn directory(&self, path: &str) -> Arc<dyn Storage> {
        let (root, path) = (self.root.clone(), path.to_owned());
        Arc::new(DiskDirectory { root, path, parents: Arc::clone(&self.parents), is_durable: AtomicBool::new(false) })
    }

    fn list_directories(&self, path: &str) -> io::Result<Vec<String>> {
        check_path(path)?;
        let mut names = Vec::new();
        for entry in read_directory(&self.root.join(path))? {
            let entry = entry?;
            if entry.file_type()?.is_dir() {
                names.extend(entry.file_name().into_string().ok());
            }
        }
        Ok(names)
    }

    fn rename_directory(&self, from: &str, to: &str) -> io::Result<()> {
        let (source, target) = (self.path_below_root(from)?, self.path_below_root(to)?);
        if !source.try_exists()? {
            return Ok(());
        }
        let (source_parent, target_parent) = (parent(&source), parent(&target));
        self.parents.create(&self.root, target_parent)?;
        self.parents.forget(&source);
        self.parents.forget(&target);
        fs::rename(&source, &target)?;
        sync_path(target_parent)?;
        if source_parent != target_parent { sync_path(source_parent) } else { Ok(()) }
    }

    fn remove_directory(&self, path: &str) -> io::Result<()> {
        let path = self.path_below_root(path)?;
        self.parents.forget(&path);
        match fs::remove_dir_all(&path) {
            Ok(()) => sync_path(parent(&path)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            Err(error) => Err(error),
        }
    }

    fn place(&self) -> String {
        self.root.display().to_string()
    }

    fn free_bytes(&self) -> Option<u64> {
        Some(self.medium()?.free_bytes)
    }

    fn size_bytes(&self) -> Option<u64> {
        Some(self.medium()?.size_bytes)
    }

    fn used_bytes(&self) -> Option<u64> {
        Some(self.medium()?.used_bytes)
    }

    fn free_files(&self) -> Option<u64> {
        self.medium()?.free_files
    }
}

#[derive(Debug)]
struct DiskDirectory {
    root: PathBuf,
    path: String,
    parents: Arc<DurableParents>,
    /// Whether this handle has made the directory and its parents durable.
    is_durable: AtomicBool,
}

impl DiskDirectory {
    fn directory(&self) -> io::Result<PathBuf> {
        platform::check_supported()?;
        check_path(&self.path)?;
        Ok(self.root.join(&self.path))
    }

    fn file(&self, name: &str) -> io::Result<PathBuf> {
        check_name(name)?;
        Ok(self.directory()?.join(name))
    }

    fn directory_to_lock(&self) -> Result<PathBuf, DirectoryLockError> {
        let directory = if self.path.is_empty() { self.root.clone() } else { self.root.join(&self.path) };
        match self.directory() {
            Ok(_) => Ok(directory),
            Err(source) => Err(DirectoryLockError::Storage { directory, source }),
        }
    }

    fn ensure_durable(&self) -> io::Result<()> {
        self.parents.create(&self.root, &self.directory()?)?;
        self.is_durable.store(true, Ordering::Release);
        Ok(())
    }
}

impl Storage for DiskDirectory {
    fn create(&self, name: &str) -> io::Result<Arc<dyn StorageFile>> {
        let path = self.file(name)?;
        let mut options = OpenOptions::new();
        options.read(true).write(true).create_new(true);
        if !self.is_durable.load(Ordering::Acquire) {
            self.ensure_durable()?;
        }
        let file = match options.open(&path) {
            // The directory was removed or renamed after this handle created it.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                self.ensure_durable()?;
                options.open(&path)?
            }
            opened => opened?,
        };
        Ok(Arc::new(DiskFile { file, refuses_changes: None }))
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn StorageFile>> {
        let path = self.file(name)?;
        match OpenOptions::new().read(true).write(true).open(&path) {
            // A file system can be read-only because its disk is failing, or because the operator mounted it that way
            // to save the data. Its files are still readable.
            Err(error)
                if matches!(error.kind(), io::ErrorKind::ReadOnlyFilesystem | io::ErrorKind::PermissionDenied) =>
            {
                Ok(Arc::new(DiskFile { file: File::open(path)?, refuses_changes: Some(error.kind()) }))
            }
            opened => Ok(Arc::new(DiskFile { file: opened?, refuses_changes: None })),
        }
    }

    fn open_medium(&self, name: &str) -> io::Result<Arc<dyn StorageFile>> {
        Ok(Arc::new(MediumFile::open(&self.file(name)?)?))
    }

    fn list(&self) -> io::Result<Vec<FileEntry>> {
        let mut files = Vec::new();
        for entry in read_directory(&self.directory()?)? {
            let entry = entry?;
            let metadata = match entry.metadata() {
                // The file was removed after the directory was read.
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                metadata => metadata?,
            };
            // This library creates no files whose names are not valid text.
            if let (true, Ok(name)) = (metadata.is_file(), entry.file_name().into_string()) {
                files.push(FileEntry { name, bytes: metadata.len() });
            }
        }
        Ok(files)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        fs::rename(self.file(from)?, self.file(to)?)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        fs::remove_file(self.file(name)?)
    }

    fn sync_directory(&self) -> io::Result<()> {
        match sync_path(&self.directory()?) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            synced => synced,
        }
    }

    fn lock(&self) -> Result<Option<LogLock>, DirectoryLockError> {
        let directory = self.directory_to_lock()?;
        match LogLock::acquire(&directory, || self.ensure_durable()) {
            // If nothing can be created there, the log is empty and stays empty.
            Err(DirectoryLockError::Storage { source, .. })
                if matches!(source.kind(), io::ErrorKind::ReadOnlyFilesystem | io::ErrorKind::PermissionDenied) =>
            {
                Ok(None)
            }
            locked => locked,
        }
    }

    fn check_unlocked(&self) -> Result<(), DirectoryLockError> {
        check_unlocked(&self.directory_to_lock()?)
    }
}

#[derive(Debug)]
struct DiskFile {
    file: File,
    /// If the file is read-only: the error for changes.
    refuses_changes: Option<io::ErrorKind>,
}

impl DiskFile {
    fn check_changeable(&self) -> io::Result<()> {
        self.refuses_changes.map_or(Ok(()), |reason| Err(reason.into()))
    }
}

impl StorageFile for DiskFile {
    fn append(&self, position: u64, buffers: &mut [IoSlice<'_>]) -> io::Result<()> {
        self.check_changeable()?;
        let mut position = position;
        let mut rest = buffers;
        IoSlice::advance_slices(&mut rest, 0); // Skips empty buffers, so that 0 bytes written is always an error.
        while !rest.is_empty() {
            let some = rest.get(..BUFFERS_MAX).unwrap_or(rest);
            match platform::write_vectored_at(&self.file, some, position) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(count) => {
                    IoSlice::advance_slices(&mut rest, count);
                    position += count as u64;
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    fn read_if_cached(&self, buffer: &mut [u8], position: u64) -> bool {
        platform::read_if_cached(&self.file, buffer, position)
    }

    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        let mut position = position;
        let mut rest = &mut *buffer;
        while !rest.is_empty() {
            match platform::read_at(&self.file, rest, position) {
                Ok(0) => break,
                Ok(count) => {
                    rest = rest.get_mut(count..).unwrap_or_default();
                    position += count as u64;
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        let missing = rest.len();
        Ok(buffer.len() - missing)
    }

    fn sync(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn truncate(&self, bytes: u64) -> io::Result<()> {
        self.check_changeable()?;
        self.file.set_len(bytes)
    }

    fn punch_hole(&self, bytes: u64) -> io::Result<()> {
        self.check_changeable()?;
        platform::punch_hole(&self.file, bytes)
    }

    fn drop_cache(&self) -> io::Result<()> {
        platform::drop_cache(&self.file)
    }

    fn bytes(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }
}

/// The entries of a directory. Empty if the directory does not exist. A broken link on the way is an error, because
/// the directory may exist on a disk that is not mounted.
fn read_directory(path: &Path) -> io::Result<impl Iterator<Item = io::Result<fs::DirEntry>>> {
    match fs::read_dir(path) {
        Ok(entries) => Ok(Some(entries).into_iter().flatten()),
        Err(error) if error.kind() == io::ErrorKind::NotFound && !is_behind_broken_link(path) => {
            Ok(None.into_iter().flatten())
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => Err(io::Error::other("a link to it leads nowhere")),
        Err(error) => Err(error),
    }
}

fn is_behind_broken_link(path: &Path) -> bool {
    let nearest = path.ancestors().find(|ancestor| ancestor.symlink_metadata().is_ok());
    nearest.is_some_and(|nearest| nearest.is_symlink() && !nearest.exists())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_behind_a_link_that_leads_nowhere_is_not_taken_for_a_missing_one() {
        let root = tempfile::tempdir().unwrap();
        let volume = DiskVolume::new(root.path());
        assert!(volume.directory("missing/0").list().unwrap().is_empty());
        std::os::unix::fs::symlink(root.path().join("disk"), root.path().join("linked")).unwrap();
        assert!(volume.directory("linked").list().is_err() && volume.directory("linked/0").list().is_err());
        fs::create_dir(root.path().join("disk")).unwrap();
        assert!(volume.directory("linked").list().unwrap().is_empty());
        assert!(volume.directory("linked/0").list().unwrap().is_empty());
    }

    #[test]
    fn a_parent_counts_as_durable_only_until_it_is_gone() {
        let root = tempfile::tempdir().unwrap();
        let (volume, stream) = (DiskVolume::new(root.path()), root.path().join("streams/a"));
        let is_known = || volume.parents.has(&stream);
        let remove = || volume.remove_directory("streams").unwrap();
        let rename = || volume.rename_directory("streams/a", "trash/a").unwrap();
        for take_away in [&remove as &dyn Fn(), &rename] {
            volume.directory("streams/a/0").create("file").unwrap();
            assert!(is_known());
            take_away();
            assert!(!is_known());
        }
        volume.directory("streams/a/0").create("file").unwrap();
        fs::remove_dir_all(root.path().join("streams")).unwrap();
        volume.directory("streams/a/1").create("file").expect("a parent that was removed by hand is made again");
    }

    /// On Linux, not even the superuser can write to this file.
    #[cfg(target_os = "linux")]
    #[test]
    fn a_file_that_cannot_be_written_can_still_be_read() {
        let file = DiskVolume::new("/sys/kernel").directory("").open("uevent_seqnum").unwrap();
        assert!(file.read_at(&mut [0; 64], 0).unwrap() > 0);
        let refused = file.append(0, &mut [IoSlice::new(b"1")]).unwrap_err();
        assert!(
            matches!(refused.kind(), io::ErrorKind::ReadOnlyFilesystem | io::ErrorKind::PermissionDenied),
            "{refused}"
        );
        assert!(file.truncate(0).is_err());
    }
}
