//! The entries of one directory in two versions: as the process sees them, and as the medium would have them after a
//! power cut.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::storage::faulty::content::Content;
use crate::storage::faulty::random::Random;

/// A file without its name. After a crash, files are processed in the order of their numbers.
#[derive(Debug)]
pub(super) struct Inode {
    pub(super) number: u64,
    pub(super) content: Mutex<Content>,
}

/// A change to a directory since its last sync.
#[derive(Clone, Debug)]
enum Change {
    Create { name: String, inode: Arc<Inode> },
    Rename { from: String, to: String, inode: Arc<Inode> },
    Remove { name: String, inode: Arc<Inode> },
}

/// The entries of a directory, and those that would survive.
#[derive(Clone, Debug, Default)]
pub(super) struct Names {
    current: BTreeMap<String, Arc<Inode>>,
    stable: BTreeMap<String, Arc<Inode>>,
    unsynced: Vec<Change>,
}

impl Names {
    pub(super) fn get(&self, name: &str) -> io::Result<&Arc<Inode>> {
        self.current.get(name).ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&String, &Arc<Inode>)> {
        self.current.iter()
    }

    /// The entries on the medium.
    pub(super) fn synced(&self) -> impl Iterator<Item = (&String, &Arc<Inode>)> {
        self.stable.iter()
    }

    pub(super) fn create(&mut self, name: &str, inode: &Arc<Inode>) -> io::Result<()> {
        if self.current.contains_key(name) {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        self.change(Change::Create { name: name.to_owned(), inode: Arc::clone(inode) });
        Ok(())
    }

    pub(super) fn rename(&mut self, from: &str, to: &str) -> io::Result<()> {
        let inode = Arc::clone(self.get(from)?);
        self.change(Change::Rename { from: from.to_owned(), to: to.to_owned(), inode });
        Ok(())
    }

    pub(super) fn remove(&mut self, name: &str) -> io::Result<Arc<Inode>> {
        let inode = Arc::clone(self.get(name)?);
        self.change(Change::Remove { name: name.to_owned(), inode: Arc::clone(&inode) });
        Ok(inode)
    }

    pub(super) fn sync(&mut self) {
        self.stable.clone_from(&self.current);
        self.unsynced.clear();
    }

    /// Simulates a power cut. Each unsynced change survives or not, independently of the earlier ones. A rename
    /// happens completely or not at all.
    pub(super) fn crash(&mut self, random: &mut Random) {
        for change in std::mem::take(&mut self.unsynced) {
            if random.coin() {
                change.apply(&mut self.stable);
            }
        }
        self.current.clone_from(&self.stable);
    }

    fn change(&mut self, change: Change) {
        change.apply(&mut self.current);
        self.unsynced.push(change);
    }
}

impl Change {
    fn apply(&self, entries: &mut BTreeMap<String, Arc<Inode>>) {
        match self {
            Self::Create { name, inode } => {
                entries.insert(name.clone(), Arc::clone(inode));
            }
            Self::Rename { from, to, inode } => {
                remove_entry(entries, from, inode);
                entries.insert(to.clone(), Arc::clone(inode));
            }
            Self::Remove { name, inode } => remove_entry(entries, name, inode),
        }
    }
}

/// Removes the entry `name`, but only if it still refers to this file. It can refer to another one if an earlier
/// change was lost.
fn remove_entry(entries: &mut BTreeMap<String, Arc<Inode>>, name: &str, inode: &Arc<Inode>) {
    if entries.get(name).is_some_and(|named| Arc::ptr_eq(named, inode)) {
        entries.remove(name);
    }
}
