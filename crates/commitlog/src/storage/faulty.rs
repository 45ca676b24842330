//! A volume that fails on purpose: it loses unsynced data, tears writes, flips bits, fills up and returns errors. One
//! seed determines all faults. It is meant for tests and simulations of code that uses a [`Volume`].
//!
//! It is as adversarial as the contracts of [`Storage`] and [`StorageFile`] allow, and no more:
//! - After a crash, everything that was synced is intact. Of the truncations and directory changes since the last
//!   sync, any subset survives. A rename happens completely or not at all.
//! - Of the unsynced writes, each aligned sector of 512 bytes has its content of some moment, independently of the
//!   other sectors. The same holds for the length of the file, which may also end inside the last write. Places that
//!   no write reached are zeros. No sector is torn, and no foreign bytes appear in a file: real media correct or
//!   refuse such reads, and file systems only provide blocks that read as zeros.
//! - A failed sync leaves the same state, and later syncs skip the remaining writes.
//! - A failed append leaves any part of its bytes, counted from the beginning.
//! - Creating, renaming or removing a directory is durable as soon as the call returns.

mod content;
mod faults;
mod names;
mod random;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, IoSlice};
use std::ops::Range;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::storage::faulty::content::{Content, SECTOR_BYTES};
use crate::storage::faulty::faults::Faults;
use crate::storage::faulty::names::{Inode, Names};
use crate::storage::faulty::random::Random;
use crate::storage::memory::{MemoryVolume, copy_at, file_position};
use crate::storage::path::{check_name, check_path, check_path_below_root, child_of, renamed};
use crate::storage::{FileEntry, Storage, StorageFile, Volume};

/// A volume in memory with faults. Clones share it. If it is used from one thread, the same seed and the same calls
/// have the same outcome.
#[derive(Clone, Debug)]
pub struct FaultyVolume {
    medium: Arc<Mutex<Medium>>,
}

#[derive(Debug)]
struct Medium {
    directories: BTreeMap<String, Names>,
    faults: Faults,
    random: Random,
    inode_count: u64,
    /// Grows with every crash. Handles from before a crash no longer work.
    life: u64,
    /// By the extension of the old name.
    rename_counts: BTreeMap<String, u64>,
}

impl FaultyVolume {
    /// An empty volume without planned faults.
    pub fn new(seed: u64) -> Self {
        let (directories, faults, random) = (BTreeMap::new(), Faults::default(), Random::new(seed));
        let medium = Medium { directories, faults, random, inode_count: 0, life: 0, rename_counts: BTreeMap::new() };
        Self { medium: Arc::new(Mutex::new(medium)) }
    }

    /// Simulates a power cut. Handles of directories and files from before it return errors, and new handles show the
    /// data that survived. Planned faults stay planned, except for [`FaultyVolume::cut_power`].
    pub fn crash(&self) {
        let Medium { directories, random, life, faults, .. } = &mut *self.medium.lock();
        *life += 1;
        faults.plan_power_cut(None);
        let mut survivors = BTreeMap::new();
        for names in directories.values_mut() {
            names.crash(random);
            survivors.extend(names.iter().map(|(_, inode)| (inode.number, Arc::clone(inode))));
        }
        for inode in survivors.values() {
            inode.content.lock().crash(random);
        }
    }

    /// How many files with this extension have got another name. For `spare`, that is how often a
    /// [`Journal`](crate::Journal) has reused a file.
    pub fn rename_count(&self, extension: &str) -> u64 {
        self.medium.lock().rename_counts.get(extension).copied().unwrap_or_default()
    }

    /// The number of operations of all kinds so far. With [`FaultyVolume::fail_operation`], a test can let each of
    /// them fail.
    pub fn operation_count(&self) -> u64 {
        self.medium.lock().faults.operation_count()
    }

    /// Makes one operation fail: the next one if `after` is 0, otherwise the one after `after` others.
    pub fn fail_operation(&self, after: u64, kind: io::ErrorKind) {
        self.medium.lock().faults.plan_operation(after, kind);
    }

    /// Cuts the power after `after` more operations. From then on, every operation fails and changes nothing, until
    /// [`FaultyVolume::crash`] is called. With this, a test can check a power cut at every operation. `None` = the
    /// power stays on.
    pub fn cut_power(&self, after: Option<u64>) {
        self.medium.lock().faults.plan_power_cut(after);
    }

    /// Makes all syncs of files and directories fail with this error. `None` = they succeed again.
    pub fn fail_syncs(&self, kind: Option<io::ErrorKind>) {
        self.medium.lock().faults.plan_syncs(kind);
    }

    /// Leaves room for `bytes` more bytes. After that, appends fail with `StorageFull`. `None` = no limit. Truncating
    /// and removing files frees room.
    pub fn limit_free_bytes(&self, bytes: Option<u64>) {
        self.medium.lock().faults.limit_free_bytes(bytes);
    }

    /// After `after` more operations, no file or directory can be opened any more: the error is `EMFILE`. Open files
    /// stay open. `None` = files can be opened again.
    pub fn exhaust_files(&self, after: Option<u64>) {
        self.medium.lock().faults.plan_exhaustion(after);
    }

    /// Runs `work` as if file descriptors were available. For code that only observes and does not belong to the
    /// simulated process.
    pub fn with_spare_files<T>(&self, work: impl FnOnce() -> T) -> T {
        let planned = self.medium.lock().faults.put_exhaustion(None);
        let done = work();
        self.medium.lock().faults.put_exhaustion(planned);
        done
    }

    /// Makes reads in `range` of the file at `path` (`<directory>/<name>`) fail, until another file gets this name.
    /// `None` = reads succeed again.
    pub fn fail_reads(&self, path: &str, range: Option<Range<u64>>) {
        self.medium.lock().faults.plan_unreadable(path, range);
    }

    /// A copy of the synced content of a directory: the data that survives any crash. It does not count as an
    /// operation, so planned faults do not affect it.
    pub fn synced(&self, directory: &str) -> MemoryVolume {
        let medium = self.medium.lock();
        let files = medium.directories.get(directory).into_iter().flat_map(Names::synced);
        MemoryVolume::of_files(
            directory,
            files.map(|(name, inode)| (name.clone(), inode.content.lock().synced().to_vec())),
        )
    }

    /// Flips one bit of the file at `path` (`<directory>/<name>`), on the medium and for every reader.
    ///
    /// # Errors
    /// `NotFound` when the file does not exist. `UnexpectedEof` when `position` is beyond its end.
    pub fn flip_bit(&self, path: &str, position: u64, bit: u8) -> io::Result<()> {
        let (directory, name) = path.rsplit_once('/').unwrap_or(("", path));
        let mut medium = self.medium.lock();
        let inode = medium.names(directory)?.get(name)?;
        let is_there = inode.content.lock().flip_bit(file_position(position)?, bit);
        if is_there { Ok(()) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
    }

    /// Starts an operation of a handle. `life` is the crash count when the handle was created. An operation that is
    /// planned to fail has no effect.
    fn operate<T>(&self, life: u64, work: impl FnOnce(&mut Medium) -> io::Result<T>) -> io::Result<T> {
        self.operate_partly(life, |medium, fault| {
            fault?;
            work(medium)
        })
    }

    /// Like `operate`, for operations that have an effect even if they fail.
    fn operate_partly<T>(
        &self,
        life: u64,
        work: impl FnOnce(&mut Medium, io::Result<()>) -> io::Result<T>,
    ) -> io::Result<T> {
        let mut medium = self.medium.lock();
        if medium.life != life {
            return Err(io::Error::other("this handle is from before a crash"));
        }
        let fault = medium.faults.on_operation();
        if medium.faults.is_power_off() {
            return Err(io::Error::other("the power is off"));
        }
        work(&mut medium, fault)
    }

    fn life(&self) -> u64 {
        self.medium.lock().life
    }
}

impl Medium {
    fn names(&mut self, directory: &str) -> io::Result<&mut Names> {
        self.directories.get_mut(directory).ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    fn append(&mut self, inode: &Inode, position: usize, bytes: &[u8], fault: io::Result<()>) -> io::Result<()> {
        let mut part = if fault.is_ok() { bytes.len() } else { self.random.up_to(bytes.len()) };
        let mut content = inode.content.lock();
        let reached = position.saturating_add(part);
        if part < bytes.len() && reached < content.bytes().len() {
            // A write that fails over existing bytes tears no sector either.
            part = (reached - reached % SECTOR_BYTES).saturating_sub(position);
        }
        let growth = position.saturating_add(part).saturating_sub(content.bytes().len());
        let granted = usize::try_from(self.faults.take_room(growth as u64)).unwrap_or(growth);
        let missing = growth.saturating_sub(granted);
        content.write(position, bytes.get(..part.saturating_sub(missing)).unwrap_or_default());
        fault?;
        if missing == 0 { Ok(()) } else { Err(io::ErrorKind::StorageFull.into()) }
    }

    fn sync(&mut self, inode: &Inode, fault: io::Result<()>) -> io::Result<()> {
        let synced = fault.and_then(|()| self.faults.on_sync());
        let mut content = inode.content.lock();
        match &synced {
            Ok(()) => content.sync(),
            Err(_) => content.fail_sync(&mut self.random),
        }
        synced
    }

    fn truncate(&mut self, inode: &Inode, bytes: usize) {
        let mut content = inode.content.lock();
        self.faults.give_room(content.bytes().len().saturating_sub(bytes) as u64);
        content.truncate(bytes);
    }
}

impl Volume for FaultyVolume {
    fn directory(&self, path: &str) -> Arc<dyn Storage> {
        Arc::new(FaultyDirectory { volume: self.clone(), life: self.life(), path: path.to_owned() })
    }

    fn list_directories(&self, path: &str) -> io::Result<Vec<String>> {
        check_path(path)?;
        self.operate(self.life(), |medium| {
            let names: BTreeSet<_> = medium.directories.keys().filter_map(|key| child_of(path, key)).collect();
            Ok(names.into_iter().map(str::to_owned).collect())
        })
    }

    fn rename_directory(&self, from: &str, to: &str) -> io::Result<()> {
        check_path_below_root(from)?;
        check_path_below_root(to)?;
        self.operate(self.life(), |medium| {
            let keys = medium.directories.keys();
            let moves: Vec<_> = keys.filter_map(|key| Some((key.clone(), renamed(key, from, to)?))).collect();
            if from == to || moves.is_empty() {
                return Ok(());
            }
            if medium.directories.keys().any(|key| renamed(key, to, "").is_some()) {
                return Err(io::ErrorKind::DirectoryNotEmpty.into());
            }
            for (source, target) in moves {
                if let Some(names) = medium.directories.remove(&source) {
                    medium.directories.insert(target, names);
                }
            }
            Ok(())
        })
    }

    fn remove_directory(&self, path: &str) -> io::Result<()> {
        check_path_below_root(path)?;
        self.operate(self.life(), |medium| {
            let Medium { directories, faults, .. } = medium;
            directories.retain(|key, names| {
                let is_removed = renamed(key, path, "").is_some();
                if is_removed {
                    let bytes = names.iter().map(|(_, inode)| inode.content.lock().bytes().len() as u64);
                    faults.give_room(bytes.sum());
                }
                !is_removed
            });
            Ok(())
        })
    }

    fn free_bytes(&self) -> Option<u64> {
        self.medium.lock().faults.free_bytes()
    }
}

#[derive(Debug)]
struct FaultyDirectory {
    volume: FaultyVolume,
    life: u64,
    path: String,
}

impl FaultyDirectory {
    fn operate<T>(&self, work: impl FnOnce(&mut Medium) -> io::Result<T>) -> io::Result<T> {
        check_path(&self.path)?;
        self.volume.operate(self.life, work)
    }

    fn handle(&self, name: &str, inode: Arc<Inode>) -> Arc<dyn StorageFile> {
        let path = if self.path.is_empty() { name.to_owned() } else { format!("{}/{name}", self.path) };
        Arc::new(FaultyFile { volume: self.volume.clone(), life: self.life, path, inode })
    }
}

impl Storage for FaultyDirectory {
    fn create(&self, name: &str) -> io::Result<Arc<dyn StorageFile>> {
        check_name(name)?;
        let inode = self.operate(|medium| {
            medium.faults.on_open()?;
            let number = medium.inode_count;
            let inode = Arc::new(Inode { number, content: Mutex::new(Content::default()) });
            medium.directories.entry(self.path.clone()).or_default().create(name, &inode)?;
            medium.inode_count += 1;
            Ok(inode)
        })?;
        Ok(self.handle(name, inode))
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn StorageFile>> {
        check_name(name)?;
        let inode = self.operate(|medium| {
            medium.faults.on_open()?;
            medium.names(&self.path)?.get(name).cloned()
        })?;
        Ok(self.handle(name, inode))
    }

    fn list(&self) -> io::Result<Vec<FileEntry>> {
        let entry = |(name, inode): (&String, &Arc<Inode>)| FileEntry {
            name: name.clone(),
            bytes: inode.content.lock().bytes().len() as u64,
        };
        self.operate(|medium| {
            medium.faults.on_open()?;
            Ok(medium.names(&self.path).map_or(Vec::new(), |names| names.iter().map(entry).collect()))
        })
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        check_name(from)?;
        check_name(to)?;
        self.operate(|medium| {
            medium.names(&self.path)?.rename(from, to)?;
            if let Some((_, extension)) = from.rsplit_once('.') {
                *medium.rename_counts.entry(extension.to_owned()).or_default() += 1;
            }
            // The file that now has this name is at another place on the medium.
            medium.faults.plan_unreadable(&format!("{}/{to}", self.path), None);
            Ok(())
        })
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        check_name(name)?;
        self.operate(|medium| {
            let inode = medium.names(&self.path)?.remove(name)?;
            medium.faults.give_room(inode.content.lock().bytes().len() as u64);
            Ok(())
        })
    }

    fn sync_directory(&self) -> io::Result<()> {
        self.operate(|medium| {
            medium.faults.on_open()?;
            medium.faults.on_sync()?;
            if let Ok(names) = medium.names(&self.path) {
                names.sync();
            }
            Ok(())
        })
    }
}

#[derive(Debug)]
struct FaultyFile {
    volume: FaultyVolume,
    life: u64,
    /// The path when the file was opened. Planned read errors refer to it.
    path: String,
    inode: Arc<Inode>,
}

impl StorageFile for FaultyFile {
    fn append(&self, position: u64, buffers: &mut [IoSlice<'_>]) -> io::Result<()> {
        let mut bytes = Vec::new();
        buffers.iter().for_each(|buffer| bytes.extend_from_slice(buffer));
        let position = file_position(position)?;
        self.volume.operate_partly(self.life, |medium, fault| medium.append(&self.inode, position, &bytes, fault))
    }

    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        let range = position..position.saturating_add(buffer.len() as u64);
        self.volume.operate(self.life, |medium| {
            medium.faults.on_read(&self.path, &range)?;
            Ok(copy_at(self.inode.content.lock().bytes(), buffer, position))
        })
    }

    fn sync(&self) -> io::Result<()> {
        self.volume.operate_partly(self.life, |medium, fault| medium.sync(&self.inode, fault))
    }

    fn truncate(&self, bytes: u64) -> io::Result<()> {
        let bytes = file_position(bytes)?;
        self.volume.operate(self.life, |medium| {
            medium.truncate(&self.inode, bytes);
            Ok(())
        })
    }

    /// The zeros are as durable as a write, and the room comes back only with the file.
    fn punch_hole(&self, bytes: u64) -> io::Result<()> {
        let zeros = vec![0; file_position(bytes.min(self.bytes()?))?];
        self.volume.operate_partly(self.life, |medium, fault| medium.append(&self.inode, 0, &zeros, fault))
    }

    fn drop_cache(&self) -> io::Result<()> {
        self.volume.operate(self.life, |_| {
            self.inode.content.lock().drop_cache();
            Ok(())
        })
    }

    fn bytes(&self) -> io::Result<u64> {
        self.volume.operate(self.life, |_| Ok(self.inode.content.lock().bytes().len() as u64))
    }
}
