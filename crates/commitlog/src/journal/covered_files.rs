//! Which log files have entries in the journal, and what each needs before its entries may go. No I/O happens here.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use crate::commit_log::PendingSync;
use crate::journal::entry::Entry;
use crate::journal::paths::{path_of, split_path};

/// The number of the journal file for an entry whose round is not written yet.
const NOT_WRITTEN: u64 = u64::MAX;

/// What a file needs so that the bytes of its entries are durable in it.
#[derive(Debug)]
pub(super) enum Need {
    /// This sync. It has the handle that wrote the bytes, so it learns of every failure to write them to the medium.
    Sync(PendingSync),
    /// The entries have to be written to it again: after a crash, or after a failed sync that may have dropped them.
    Rewrite,
    /// The directory has no log. If the file comes back, its entries have to be written to it.
    ItsLog,
    Nothing,
}

#[derive(Debug)]
struct Covered {
    need: Need,
    /// The file position after the bytes of its entries.
    end: u64,
    /// The number of the journal file with its newest entry.
    newest: u64,
}

/// The files that have entries, by path.
#[derive(Debug, Default)]
pub(super) struct CoveredFiles {
    files: BTreeMap<Arc<str>, Covered>,
    /// Files of which a sync has failed while they had entries. The medium may report a failure only once, and it may
    /// have reported it to the journal. So their syncs fail until their logs are opened again.
    failed: BTreeSet<Arc<str>>,
}

impl CoveredFiles {
    /// Notes an entry that a crash has left in the journal file `number`.
    pub(super) fn note_found(&mut self, entry: &Entry<'_>, number: u64) {
        self.note(entry, Need::Rewrite, number);
    }

    /// Notes an entry of the next round. Returns its path.
    pub(super) fn note_added(&mut self, entry: &Entry<'_>, sync: &PendingSync) -> Arc<str> {
        self.note(entry, Need::Sync(sync.duplicate()), NOT_WRITTEN)
    }

    fn note(&mut self, entry: &Entry<'_>, need: Need, newest: u64) -> Arc<str> {
        let (path, end) = match self.files.get_key_value(entry.path) {
            Some((path, known)) => (Arc::clone(path), known.end.max(entry.end())),
            None => (Arc::from(entry.path), entry.end()),
        };
        self.files.insert(Arc::clone(&path), Covered { need, end, newest });
        path
    }

    /// Notes that the newest entry of a file goes into the journal file `number`.
    pub(super) fn note_written(&mut self, path: &str, number: u64) {
        if let Some(file) = self.files.get_mut(path) {
            file.newest = number;
        }
    }

    /// Notes what a file needs after its entries in the journal files before `sealed_end` were dealt with.
    pub(super) fn note_need(&mut self, path: &str, need: Need, sealed_end: u64) {
        // With newer entries it needs what it needed before.
        if let Some(file) = self.files.get_mut(path).filter(|file| file.newest < sealed_end) {
            file.need = need;
        }
    }

    /// Notes that a file is there, which may have been missing.
    pub(super) fn note_present(&mut self, path: &str) {
        if let Some(file) = self.files.get_mut(path).filter(|file| matches!(file.need, Need::ItsLog)) {
            file.need = Need::Rewrite;
        }
    }

    /// Lets the entries of missing logs go, unless their directory `is_wanted`. Returns whether there were any.
    pub(super) fn give_up_missing(&mut self, is_wanted: impl Fn(&str) -> bool) -> bool {
        let missing = self.files.iter_mut().filter(|(_, file)| matches!(file.need, Need::ItsLog));
        missing.filter(|(path, _)| !is_wanted(split_path(path).0)).map(|(_, file)| file.need = Need::Nothing).count()
            > 0
    }

    /// Lets the entries of one log go if it is missing. Each new file asks for this, so it looks at no other log.
    pub(super) fn give_up_missing_in(&mut self, directory: &str) {
        if self.in_directory(directory).any(|(_, need)| matches!(need, Need::ItsLog)) {
            self.give_up_missing(|other| other != directory);
        }
    }

    /// Notes that a sync of a file has failed.
    pub(super) fn note_failed_sync(&mut self, path: &str) {
        if let Some(file) = self.files.get_mut(path) {
            file.need = Need::Rewrite;
            self.failed.insert(Arc::from(path));
        }
    }

    /// Notes that the process sees a file as it is on the medium again.
    pub(super) fn forget_failure(&mut self, path: &str) {
        self.failed.remove(path);
    }

    pub(super) fn has_failed(&self, path: &str) -> bool {
        self.failed.contains(path)
    }

    /// Forgets the files whose entries are gone with the journal files before `sealed_end`.
    pub(super) fn forget_settled(&mut self, sealed_end: u64) {
        self.files.retain(|_, file| file.newest >= sealed_end || !matches!(file.need, Need::Nothing));
    }

    /// The files that need a sync.
    pub(super) fn unsynced(&self) -> Vec<(Arc<str>, PendingSync)> {
        let sync = |(path, file): (&Arc<str>, &Covered)| match &file.need {
            Need::Sync(sync) => Some((Arc::clone(path), sync.duplicate())),
            Need::Rewrite | Need::ItsLog | Need::Nothing => None,
        };
        self.files.iter().filter_map(sync).collect()
    }

    /// The files with such a need.
    pub(super) fn needing(&self, is_such: impl Fn(&Need) -> bool) -> BTreeSet<Arc<str>> {
        self.files.iter().filter(|(_, file)| is_such(&file.need)).map(|(path, _)| Arc::clone(path)).collect()
    }

    /// The path, if the file has an entry with bytes at or after `position`.
    pub(super) fn reaching(&self, path: &str, position: u64) -> Option<Arc<str>> {
        self.files.get_key_value(path).filter(|(_, file)| file.end > position).map(|(path, _)| Arc::clone(path))
    }

    /// The files of a directory that have entries, and what they need.
    pub(super) fn in_directory<'a>(&'a self, directory: &'a str) -> impl Iterator<Item = (&'a Arc<str>, &'a Need)> {
        let prefix = path_of(directory, "");
        let below = self.files.range::<str, _>((Bound::Included(prefix.as_str()), Bound::Unbounded));
        let below = below.take_while(move |(path, _)| path.starts_with(&prefix));
        below.filter(move |(path, _)| split_path(path).0 == directory).map(|(path, file)| (path, &file.need))
    }
}
