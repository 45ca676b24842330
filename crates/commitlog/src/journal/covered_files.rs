//! Which log files have entries in the journal, and what each needs before its entries may go. No I/O happens here.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::{Bound, Range};
use std::sync::Arc;

use crate::commit_log::{FailedSync, PendingSync};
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
    /// How many of its syncs wait for their rounds.
    waiting_count: usize,
    /// The file position up to which the file itself is synced, or is about to be.
    synced_end: u64,
}

/// The sync of one file between two settlings.
#[derive(Debug)]
pub(super) struct DueSync {
    pub(super) path: Arc<str>,
    pub(super) sync: PendingSync,
    /// The end of the file's entries before the sync.
    end: u64,
}

/// The files that have entries, by path.
#[derive(Debug, Default)]
pub(super) struct CoveredFiles {
    files: BTreeMap<Arc<str>, Covered>,
    /// Files of which a sync has failed while they had entries. The medium may report a failure only once, and it may
    /// have reported it to the journal. So their syncs fail until their logs are opened again.
    failed: BTreeMap<Arc<str>, FailedSync>,
    /// The files to sync before the next settling.
    due: BTreeSet<Arc<str>>,
}

impl CoveredFiles {
    /// Notes an entry that a crash has left in the journal file `number`.
    pub(super) fn note_found(&mut self, entry: &Entry<'_>, number: u64) {
        self.note(entry.path, entry.position..entry.end(), Need::Rewrite, number);
    }

    /// Notes entries that wait for a round. Their file is due once it has `step_bytes` to sync. Returns its path.
    pub(super) fn note_added(&mut self, path: &str, sync: &PendingSync, step_bytes: u64) -> Arc<str> {
        let place = sync.position()..sync.position() + sync.bytes();
        let path = self.note(path, place, Need::Sync(sync.duplicate()), NOT_WRITTEN);
        if self.files.get(&path).is_some_and(|file| file.end - file.synced_end >= step_bytes) {
            self.due.insert(Arc::clone(&path));
        }
        path
    }

    fn note(&mut self, path: &str, place: Range<u64>, need: Need, newest: u64) -> Arc<str> {
        let known = self.files.get_key_value(path);
        let waiting_count = known.map_or(0, |(_, known)| known.waiting_count) + usize::from(newest == NOT_WRITTEN);
        let mut file = Covered { need, end: place.end, newest, waiting_count, synced_end: place.start };
        // After a gap between its entries, the log has synced the file itself.
        if let Some((_, known)) = known.filter(|(_, known)| known.end >= place.start) {
            file.end = file.end.max(known.end);
            file.synced_end = known.synced_end;
        }
        let path = known.map_or_else(|| Arc::from(path), |(path, _)| Arc::clone(path));
        self.files.insert(Arc::clone(&path), file);
        path
    }

    pub(super) fn len(&self) -> usize {
        self.files.len()
    }

    /// Whether any file waits for a sync, and so is kept open.
    pub(super) fn has_unsynced(&self) -> bool {
        self.files.values().any(|file| matches!(file.need, Need::Sync(_)))
    }

    pub(super) fn make_due(&mut self, directory: &str) {
        let paths = Vec::from_iter(self.in_directory(directory).map(|(path, _)| Arc::clone(path)));
        self.due.extend(paths);
    }

    pub(super) fn has_due(&self) -> bool {
        !self.due.is_empty()
    }

    pub(super) fn take_due(&mut self) -> Vec<DueSync> {
        let mut syncs = Vec::new();
        for path in std::mem::take(&mut self.due) {
            if let Some(Covered { need: Need::Sync(sync), end, synced_end, .. }) = self.files.get_mut(&path) {
                *synced_end = *end;
                syncs.push(DueSync { path, sync: sync.duplicate(), end: *end });
            }
        }
        syncs
    }

    /// Closes the file, unless it has got further entries during the sync.
    pub(super) fn note_synced(&mut self, due: &DueSync) {
        if let Some(file) = self.files.get_mut(&due.path)
            && file.end == due.end
            && matches!(file.need, Need::Sync(_))
        {
            file.need = Need::Nothing;
        }
    }

    /// Notes that the entries of one sync of a file go into the journal file `number`.
    pub(super) fn note_written(&mut self, path: &str, number: u64) {
        if let Some(file) = self.files.get_mut(path) {
            file.waiting_count -= 1;
            file.newest = if file.waiting_count == 0 { number } else { NOT_WRITTEN };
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
    pub(super) fn note_failed_sync(&mut self, path: &str, error: &io::Error) {
        if let Some(file) = self.files.get_mut(path) {
            file.need = Need::Rewrite;
            self.failed.entry(Arc::from(path)).or_insert_with(|| FailedSync::of(error));
        }
    }

    /// Notes that the process sees a file as it is on the medium again.
    pub(super) fn forget_failure(&mut self, path: &str) {
        self.failed.remove(path);
    }

    pub(super) fn failure(&self, path: &str) -> Option<&FailedSync> {
        self.failed.get(path)
    }

    /// Forgets the files whose entries are gone with the journal files before `sealed_end`.
    pub(super) fn forget_settled(&mut self, sealed_end: u64) {
        self.files.retain(|_, file| file.newest >= sealed_end || !matches!(file.need, Need::Nothing));
    }

    /// Takes the syncs of all files that need one.
    pub(super) fn take_all(&mut self) -> Vec<DueSync> {
        self.due.extend(self.files.keys().cloned());
        self.take_due()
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_stays_covered_until_the_last_of_its_entries_is_written_and_settled() {
        let mut covered = CoveredFiles::default();
        covered.note("a/0.log", 0..10, Need::Nothing, NOT_WRITTEN);
        covered.note("a/0.log", 0..20, Need::Nothing, NOT_WRITTEN);
        covered.note_written("a/0.log", 0);
        covered.forget_settled(1);
        assert_eq!(covered.len(), 1);
        covered.note_written("a/0.log", 1);
        covered.forget_settled(2);
        assert_eq!(covered.len(), 0);
    }
}
