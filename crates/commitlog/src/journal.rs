//! A journal that the logs of one volume share, so that one sync makes small appends to many logs durable.
//!
//! A log writes its batches to its own file as always. In place of syncing that file, the caller adds the new bytes
//! to the journal. All entries that come during one sync of the journal are written and synced together: a *round*.
//! From time to time the journal is *settled*: the files of the logs are synced, and the journal's files are removed.
//!
//! After a crash, [`Journal::open`] writes every entry to its place again, before any log is opened. So a log needs
//! no rules of its own for the journal: it finds its files as if it had synced them.
//!
//! Invariant: while the journal has an entry for a file, the bytes of that entry belong at that place. So a file with
//! entries is never cut or replaced. [`Journal::directory`] settles the journal before it allows either.

mod covered_files;
mod entry;
mod guard;
mod patched;
mod paths;
mod rounds;
mod stored;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use parking_lot::Mutex;

pub use paths::JOURNAL_DIRECTORY;
pub use stored::JournalContent;

use crate::commit_log::PendingSync;
use crate::error::LogError;
use crate::journal::covered_files::{CoveredFiles, Need};
use crate::journal::entry::Entry;
use crate::journal::guard::GuardedDirectory;
use crate::journal::paths::path_of;
use crate::journal::rounds::{Round, RoundOutcome, RoundWriter};
use crate::journal::stored::{Kept, SealedFiles};
use crate::storage::{Storage, Volume};

/// The most bytes of one round. Beyond them, logs sync their own files.
const ROUND_BYTES_MAX: usize = 8 * 1024 * 1024;

/// Runs `work` on the calling thread, and on as many others as suit this number of files. Returns when all have ended.
pub type SideBySide = fn(file_count: usize, work: &(dyn Fn() + Sync));

/// The sizes of a [`Journal`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct JournalOptions {
    /// The most bytes of one entry. For more, a sync of the log's own file is cheaper than writing them twice.
    /// Default: 64 KiB.
    pub entry_bytes_max: u64,
    /// The size at which the journal is due to be settled. At three times this size it takes no more entries. Default
    /// and maximum: 64 MiB.
    pub settle_bytes: u64,
}

impl JournalOptions {
    const SETTLE_BYTES_MAX: u64 = 64 * 1024 * 1024;
}

impl Default for JournalOptions {
    fn default() -> Self {
        Self { entry_bytes_max: 64 * 1024, settle_bytes: Self::SETTLE_BYTES_MAX }
    }
}

/// The journal of a volume. Any thread may call it. It starts no thread, and has no file until it gets an entry.
///
/// ```
/// use std::sync::Arc;
/// use std::time::SystemTime;
///
/// use liftbridge_commitlog::{BatchBuilder, CommitLog, DiskVolume, Journal, JournalOptions, LeaderEpoch, LogOptions};
///
/// # fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let directory = tempfile::tempdir()?;
/// # let directory = directory.path();
/// let journal = Journal::open(Arc::new(DiskVolume::new(directory)), JournalOptions::default())?;
/// let mut waiting = Vec::new();
/// for name in ["north", "south"] {
///     let (mut log, _recovered) = CommitLog::open(journal.directory(name), LogOptions::default())?;
///     let mut batch = BatchBuilder::new();
///     batch.push(None, b"21.5", &[])?;
///     log.append(&mut batch, LeaderEpoch::new(1), SystemTime::now().into())?;
///     let sync = log.prepare_sync()?.expect("a record is not durable yet");
///     waiting.push((log, journal.add(name, &sync), sync));
/// }
/// for (mut log, journaled, sync) in waiting {
///     // The first call syncs the journal for both logs.
///     let outcome = journaled.map_or_else(|| sync.run(), |journaled| journaled.run());
///     log.finish_sync(&sync, outcome)?;
/// }
/// journal.settle()?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct Journal {
    volume: Arc<dyn Volume>,
    options: JournalOptions,
    side_by_side: SideBySide,
    /// Locked while the journal is being settled.
    sealed: Mutex<SealedFiles>,
    /// Locked while a round is written. Lock `sealed` before it, and `state` after it.
    writer: Mutex<RoundWriter>,
    /// Never locked during I/O.
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    covered: CoveredFiles,
    /// The entries that are not written yet.
    round: Round,
    /// The bytes of entries since the journal was last sealed.
    bytes: u64,
    /// The bytes of the entries before them that are not settled yet.
    sealed_bytes: u64,
    /// Whether a file with entries was removed. Its space is free only when the journal has closed it.
    holds_removed_file: bool,
    /// Why a round was not written. The journal takes no entries until it has been settled.
    failure: Option<LogError>,
}

/// What went wrong although the journal was settled.
struct Settled {
    /// The files whose entries could not be written back.
    kept: BTreeMap<String, Kept>,
    /// Why a round had failed.
    round_failure: Option<LogError>,
}

/// A sync whose bytes are in the journal's next round.
#[derive(Debug)]
#[must_use = "nothing is durable before it ran and its outcome was handed to `CommitLog::finish_sync`"]
pub struct JournaledSync {
    journal: Arc<Journal>,
    round: RoundOutcome,
    sync: PendingSync,
}

impl JournaledSync {
    /// Makes the bytes durable, in place of [`PendingSync::run`]. Blocks until their round is synced. If the journal
    /// cannot be written, it syncs the log's own file.
    ///
    /// # Errors
    /// As [`PendingSync::run`].
    pub fn run(&self) -> io::Result<()> {
        if self.round.get().is_none() {
            let mut writer = self.journal.writer.lock();
            // Another thread may have written the round meanwhile.
            if self.round.get().is_none() {
                self.journal.write_round(&mut writer);
            }
        }
        if self.round.get() == Some(&true) { Ok(()) } else { self.sync.run() }
    }
}

impl Journal {
    /// Opens the journal of a volume, and writes the entries that a crash has left to the files of their logs. Call
    /// this before any log of the volume is opened, and open the logs in [`Journal::directory`].
    ///
    /// If the entries of a log cannot be written, they stay in the journal. Opening that log tries again, and fails
    /// if that does not help. Entries also stay if their log is gone, because its disk may only be unmounted. They go
    /// when the log begins anew, or with [`Journal::give_up_missing`].
    ///
    /// # Errors
    /// When the journal itself cannot be read, or a newer version wrote it.
    pub fn open(volume: Arc<dyn Volume>, options: JournalOptions) -> Result<Arc<Self>, LogError> {
        Self::open_with_threads(volume, options, |_, work| work())
    }

    /// Like [`Journal::open`], but settling syncs several files at a time. One thread cannot keep up with thousands of
    /// logs.
    ///
    /// # Errors
    /// As [`Journal::open`].
    pub fn open_with_threads(
        volume: Arc<dyn Volume>,
        options: JournalOptions,
        side_by_side: SideBySide,
    ) -> Result<Arc<Self>, LogError> {
        let storage = volume.directory(JOURNAL_DIRECTORY);
        // An earlier process may have removed files without a sync. A crash must not bring their entries back.
        storage.sync_directory().map_err(|error| LogError::new("sync", JOURNAL_DIRECTORY, error))?;
        let sealed = stored::numbers(&*storage)?;
        let mut state = State::default();
        for number in &sealed {
            let content = stored::read(&*storage, *number)?;
            entry::entries(&content).for_each(|entry| state.covered.note_found(&entry, *number));
        }
        let next = sealed.last().map_or(0, |last| last.saturating_add(1));
        let settle_bytes = options.settle_bytes.min(JournalOptions::SETTLE_BYTES_MAX);
        let journal = Arc::new(Self {
            volume,
            options: JournalOptions { settle_bytes, ..options },
            side_by_side,
            sealed: Mutex::new(SealedFiles::new(sealed)),
            writer: Mutex::new(RoundWriter::new(storage, next)),
            state: Mutex::new(state),
        });
        // The opening of each log that this concerns reports the error.
        drop(journal.settle());
        Ok(journal)
    }

    /// The directory at `path` of the volume, for a log that uses the journal.
    pub fn directory(self: &Arc<Self>, path: &str) -> Arc<dyn Storage> {
        Arc::new(GuardedDirectory::new(Arc::clone(self), path))
    }

    /// Adds the bytes that `sync` is to make durable to the next round. `directory` is the path that the log was
    /// opened with. Call this before the log is changed again.
    ///
    /// `None` if the journal does not take them: they are too many, the journal is full, or it cannot be written.
    /// Then run `sync` itself.
    pub fn add(self: &Arc<Self>, directory: &str, sync: &PendingSync) -> Option<JournaledSync> {
        if sync.bytes() > self.options.entry_bytes_max {
            return None;
        }
        let (position, bytes) = sync.read_back()?;
        let path = path_of(directory, sync.file_name());
        let entry = Entry { path: &path, position, bytes: &bytes };
        let header = entry.header()?;
        let mut state = self.state.lock();
        let is_full =
            state.bytes + state.sealed_bytes >= 3 * self.options.settle_bytes || state.round.bytes() >= ROUND_BYTES_MAX;
        if is_full || state.failure.is_some() || state.covered.has_failed(&path) {
            return None;
        }
        state.bytes += entry.stored_bytes() as u64;
        let path = state.covered.note_added(&entry, sync);
        let round = state.round.add(path, &header, &bytes);
        Some(JournaledSync { journal: Arc::clone(self), round, sync: sync.duplicate() })
    }

    /// Whether [`Journal::settle`] is due, because the journal is large, could not be written, or keeps a removed file
    /// open.
    pub fn is_due(&self) -> bool {
        let state = self.state.lock();
        state.bytes >= self.options.settle_bytes || state.failure.is_some() || state.holds_removed_file
    }

    /// Whether the journal has entries for the log in `directory`. It keeps a file of that log open then.
    pub fn covers(&self, directory: &str) -> bool {
        self.state.lock().covered.in_directory(directory).next().is_some()
    }

    /// Gives up the entries of logs that are gone, unless their directory `is_wanted`. They go when the journal is
    /// settled next. Returns whether there were any.
    pub fn give_up_missing(&self, is_wanted: impl Fn(&str) -> bool) -> bool {
        self.state.lock().covered.give_up_missing(is_wanted)
    }

    /// Syncs the files that have entries so far, and removes these entries. Blocks. Other threads can add entries and
    /// write rounds meanwhile.
    ///
    /// # Errors
    /// When the journal's own files cannot be read, written or removed, also in a round since the last call. Nothing is
    /// lost: an entry stays in the journal until its bytes are durable in their own file. If a log's file fails, that
    /// log gets the error at its next sync or opening.
    pub fn settle(&self) -> Result<(), LogError> {
        let mut sealed = self.sealed.lock();
        self.settle_sealed(&mut sealed)?.round_failure.map_or(Ok(()), Err)
    }

    /// Settles the journal if a file `is_in_the_way`. Fails if one still is.
    fn make_way(&self, is_in_the_way: impl Fn(&CoveredFiles) -> Option<Arc<str>>) -> io::Result<()> {
        let in_the_way = || is_in_the_way(&self.state.lock().covered);
        if in_the_way().is_none() {
            return Ok(());
        }
        let mut sealed = self.sealed.lock();
        // Many logs may wait here after a change of leaders. The first one settles the journal for all of them.
        if in_the_way().is_none() {
            return Ok(());
        }
        let settled = self.settle_sealed(&mut sealed);
        let Some(path) = in_the_way() else { return Ok(()) };
        let cause = settled.map_or_else(Some, |mut settled| settled.kept.remove(&*path).and_then(Kept::into_error));
        Err(cause.map_or_else(|| io::Error::other("the journal has entries for this file"), |cause| cause.source))
    }

    fn settle_sealed(&self, sealed: &mut SealedFiles) -> Result<Settled, LogError> {
        let (sealed_end, round_failure) = {
            let mut writer = self.writer.lock();
            self.write_round(&mut writer);
            sealed.add(writer.seal());
            let mut state = self.state.lock();
            let unwritten_bytes = state.round.bytes() as u64;
            state.sealed_bytes += std::mem::replace(&mut state.bytes, unwritten_bytes) - unwritten_bytes;
            state.holds_removed_file = false;
            (writer.number(), state.failure.take())
        };
        self.sync_covered(sealed_end);
        let storage = self.volume.directory(JOURNAL_DIRECTORY);
        let unwritten = self.state.lock().covered.needing(|need| matches!(need, Need::Rewrite));
        let kept = sealed.write_back(&*self.volume, &*storage, &unwritten)?;
        for path in &unwritten {
            match kept.get(&**path) {
                None => self.state.lock().covered.note_need(path, Need::Nothing, sealed_end),
                Some(Kept::LogIsGone) => self.state.lock().covered.note_need(path, Need::ItsLog, sealed_end),
                Some(Kept::Failed(_)) => {}
            }
        }
        let staying = self.state.lock().covered.needing(|need| matches!(need, Need::Rewrite | Need::ItsLog));
        sealed.keep_only(&*storage, staying)?;
        let mut state = self.state.lock();
        state.sealed_bytes = 0;
        state.covered.forget_settled(sealed_end);
        Ok(Settled { kept, round_failure })
    }

    /// Syncs the files that have entries.
    fn sync_covered(&self, sealed_end: u64) {
        let unsynced = self.state.lock().covered.unsynced();
        let (file_count, unsynced) = (unsynced.len(), Mutex::new(unsynced.into_iter()));
        let next = || unsynced.lock().next();
        (self.side_by_side)(file_count, &|| {
            while let Some((path, sync)) = next() {
                match sync.run() {
                    Ok(()) => self.state.lock().covered.note_need(&path, Need::Nothing, sealed_end),
                    Err(_) => self.state.lock().covered.note_failed_sync(&path),
                }
            }
        });
    }

    /// Writes and syncs the entries that wait.
    fn write_round(&self, writer: &mut RoundWriter) {
        let round = {
            let mut state = self.state.lock();
            let round = std::mem::take(&mut state.round);
            round.paths().for_each(|path| state.covered.note_written(path, writer.number()));
            round
        };
        if let Err(error) = writer.write(round) {
            self.state.lock().failure.get_or_insert(error);
        }
    }
}
