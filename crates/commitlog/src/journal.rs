//! A journal that the logs of one volume share, so that one sync makes small appends to many logs durable.
//!
//! A log writes its batches to its own file as always. In place of syncing that file, the caller adds the new bytes
//! to the journal. All entries that come during one sync of the journal are written and synced together: a *round*.
//! Logs with the same parent directory, such as the partitions of a stream, get a limited share of a round.
//! From time to time the journal is *settled*: the files of the logs are synced, and the journal's files are removed.
//!
//! A [ring](Journal::use_ring) keeps its files and overwrites them, because a sync is faster if its file has not grown.
//!
//! After a crash, [`Journal::open`] writes every entry to its place again, before any log is opened. So a log needs
//! no rules of its own for the journal: it finds its files as if it had synced them.
//!
//! Invariant: while the journal has an entry for a file, the bytes of that entry belong at that place. So a file with
//! entries is never cut or replaced, and gets no hole. [`Journal::directory`] settles the journal before it
//! allows that.

mod covered_files;
mod entry;
mod guard;
mod pacing;
mod patched;
mod paths;
mod replay;
mod rounds;
mod sealed_files;
mod settling;
mod side_by_side;
mod stored;
#[cfg(test)]
mod tests;
mod waiting_rounds;

use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use parking_lot::Mutex;
use smallvec::SmallVec;

pub use pacing::{Pacing, StepSize};
pub use paths::JOURNAL_DIRECTORY;
pub use side_by_side::SideBySide;
pub use stored::JournalContent;

use crate::commit_log::PendingSync;
use crate::error::LogError;
use crate::journal::covered_files::CoveredFiles;
use crate::journal::entry::{Entry, ShortBytes};
use crate::journal::guard::GuardedDirectory;
use crate::journal::paths::path_parts;
use crate::journal::rounds::{EncodedEntry, Layout, RoundOutcome, RoundWriter};
use crate::journal::sealed_files::SealedFiles;
use crate::journal::waiting_rounds::WaitingRounds;
use crate::storage::{Storage, Volume};

/// The most bytes that wait for their rounds. Beyond them, logs sync their own files.
const WAITING_BYTES_MAX: u64 = 32 * 1024 * 1024;
/// A ring has at least this many files, so that rounds go on while half of it is settled.
const RING_FILES_MIN: u64 = 4;

/// The sizes of a [`Journal`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct JournalOptions {
    /// The most bytes of one entry. For more, a sync of the log's own file is cheaper than writing them twice.
    /// Default: 64 KiB.
    pub entry_bytes_max: u64,
    /// The size at which the journal is due to be settled. At three times this size it takes no more entries. For a
    /// [ring](Journal::use_ring), it is the size of one file. Default and maximum: 64 MiB.
    pub settle_bytes: u64,
    /// [`Journal::maintain`] syncs the file of a log when this many of its bytes are durable only in the journal. A
    /// larger sync would delay the rounds. Default: 2 MiB.
    pub log_sync_bytes: u64,
    /// Once the logs with the same parent directory have this many bytes in a round, their further entries wait for
    /// later rounds. So a burst to some logs does not make the rounds of all others long. Default: 512 KiB.
    pub round_share_bytes: u64,
}

impl JournalOptions {
    const SETTLE_BYTES_MAX: u64 = 64 * 1024 * 1024;
}

impl Default for JournalOptions {
    fn default() -> Self {
        Self {
            entry_bytes_max: 64 * 1024,
            settle_bytes: Self::SETTLE_BYTES_MAX,
            log_sync_bytes: 2 * 1024 * 1024,
            round_share_bytes: 512 * 1024,
        }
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
    /// How many threads wait for that lock. A paced settling must not rest meanwhile.
    waiting_count: AtomicUsize,
    /// Locked while a round is written. Lock `sealed` before it, and `state` after it.
    writer: Mutex<RoundWriter>,
    /// Never locked during I/O.
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    layout: Layout,
    covered: CoveredFiles,
    /// The entries that are not written yet.
    waiting: WaitingRounds,
    /// The bytes of the rounds since the journal was last sealed.
    bytes: u64,
    /// The bytes of the rounds before them that are not settled yet.
    sealed_bytes: u64,
    /// Whether a file with entries was removed. Its space is free only when the journal has closed it. Or whether
    /// the sync of one has failed: readers may miss its bytes until settling has written them again.
    must_settle: bool,
    /// Why a round was not written. The journal takes no entries until it has been settled.
    failure: Option<LogError>,
}

/// A sync whose bytes wait for their round of the journal.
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
        if self.commit() { Ok(()) } else { self.sync.run() }
    }

    /// Like [`Self::run`], but returns false if the journal cannot be written. Then run the [`PendingSync`] itself.
    #[must_use = "the bytes are not durable if it is false"]
    pub fn commit(&self) -> bool {
        self.journal.commit_up_to(&self.round)
    }

    /// What [`Self::commit`] would return. `None` while the round is not written. Does not block.
    pub fn outcome(&self) -> Option<bool> {
        self.round.get().copied()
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
    /// Damaged entries are left out. Call [`JournalContent::damaged_files`] first to learn of them.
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
        stored::sync_directory(&*storage)?;
        let stored::Listing { in_use: sealed, spares } = stored::list(&*storage)?;
        let mut state = State::default();
        let mut content = Vec::new();
        for number in &sealed {
            stored::read_into(&*storage, *number, &mut content)?;
            entry::entries(&content).for_each(|entry| state.covered.note_found(&entry, *number));
        }
        // Settling needs as much memory again.
        drop(content);
        let next = sealed.last().max(spares.last()).map_or(0, |last| last.saturating_add(1));
        let settle_bytes = options.settle_bytes.min(JournalOptions::SETTLE_BYTES_MAX);
        let journal = Arc::new(Self {
            volume,
            options: JournalOptions { settle_bytes, ..options },
            side_by_side,
            sealed: Mutex::new(SealedFiles::new(sealed)),
            waiting_count: AtomicUsize::new(0),
            writer: Mutex::new(RoundWriter::new(storage, next, spares)),
            state: Mutex::new(state),
        });
        // The opening of each log that this concerns reports the error.
        drop(journal.settle());
        Ok(journal)
    }

    /// Makes the journal a ring with up to `ring_bytes` of entries, in files of up to
    /// [`settle_bytes`](JournalOptions::settle_bytes). Call [`Journal::maintain`] to have them used again.
    ///
    /// New files then have format 2. Releases before 0.1.3 refuse to open a journal in which a crash has left one.
    pub fn use_ring(&self, ring_bytes: u64) {
        let file_bytes = self.options.settle_bytes.min(ring_bytes / RING_FILES_MIN);
        self.state.lock().layout = Layout::Ring { file_bytes, ring_bytes };
    }

    /// The directory at `path` of the volume, for a log that uses the journal.
    pub fn directory(self: &Arc<Self>, path: &str) -> Arc<dyn Storage> {
        Arc::new(GuardedDirectory::new(Arc::clone(self), path))
    }

    /// Adds the bytes that `sync` is to make durable to the next round with room. `directory` is the path that the log
    /// was opened with. Call this before the log is changed again.
    ///
    /// `None` if the journal does not take them: they are too many, the journal is full, or it cannot be written.
    /// Then run `sync` itself.
    pub fn add(self: &Arc<Self>, directory: &str, sync: &PendingSync) -> Option<JournaledSync> {
        if sync.bytes() > self.options.entry_bytes_max {
            return None;
        }
        let path = ShortBytes::from_iter(path_parts(directory, sync.file_name()).into_iter().flat_map(str::bytes));
        let path = str::from_utf8(&path).ok()?;
        let mut entries = SmallVec::<EncodedEntry, 2>::new();
        let mut position = sync.position();
        for bytes in sync.batches()?.iter() {
            let entry = Entry { path, position, bytes };
            entries.push(EncodedEntry { header: entry.header()?, bytes: bytes.clone() });
            position = entry.end();
        }
        debug_assert_eq!(position, sync.position() + sync.bytes(), "the entries have all bytes of the sync");

        let mut state = self.state.lock();
        let share_bytes = self.options.round_share_bytes;
        let bytes = state.sealed_bytes + state.bytes + state.waiting.bytes();
        let is_full = match state.layout {
            Layout::SingleUse => {
                bytes >= 3 * self.options.settle_bytes || !state.waiting.has_room(path, share_bytes, WAITING_BYTES_MAX)
            }
            // The last round of a file goes beyond its size.
            Layout::Ring { file_bytes, ring_bytes } => {
                bytes >= ring_bytes || !state.waiting.has_room(path, share_bytes, file_bytes / 2)
            }
        };
        if is_full || state.failure.is_some() || state.covered.failure(path).is_some() {
            return None;
        }
        let path = state.covered.note_added(path, sync, self.options.log_sync_bytes);
        let round = state.waiting.add(path, entries, share_bytes);
        Some(JournaledSync { journal: Arc::clone(self), round, sync: sync.duplicate() })
    }

    /// Writes and syncs the oldest round that waits, if there is one. Blocks. Its syncs then have their
    /// [outcome](JournaledSync::outcome). Another thread may be writing a round, and `is_needed` is asked after that.
    pub fn commit_next_round(&self, is_needed: impl FnOnce() -> bool) {
        let mut writer = self.writer.lock();
        if is_needed() {
            self.write_next_round(&mut writer);
        }
    }

    /// Has [`Journal::maintain`] sync and close the files of the log in `directory`. Call this after parking the log.
    pub fn release(&self, directory: &str) {
        self.state.lock().covered.make_due(directory);
    }

    /// Whether the journal keeps the file of any log open, because it has yet to sync it.
    pub fn has_unsynced_logs(&self) -> bool {
        self.state.lock().covered.has_unsynced()
    }

    /// Whether the journal has entries for the log in `directory`. It may keep a file of that log open then.
    pub fn covers(&self, directory: &str) -> bool {
        self.state.lock().covered.in_directory(directory).next().is_some()
    }

    /// Gives up the entries of logs that are gone, unless their directory `is_wanted`. They go when the journal is
    /// settled next. Returns whether there were any.
    pub fn give_up_missing(&self, is_wanted: impl Fn(&str) -> bool) -> bool {
        self.state.lock().covered.give_up_missing(is_wanted)
    }

    /// Whether the file at `path` has an entry with bytes at or after `position`.
    fn has_entries_from(&self, path: &str, position: u64) -> bool {
        self.state.lock().covered.reaching(path, position).is_some()
    }

    /// Writes and syncs rounds until this one is written. Returns whether it is durable.
    fn commit_up_to(&self, round: &RoundOutcome) -> bool {
        loop {
            if let Some(is_durable) = round.get() {
                return *is_durable;
            }
            self.commit_next_round(|| round.get().is_none());
        }
    }

    fn write_next_round(&self, writer: &mut RoundWriter) {
        let mut state = self.state.lock();
        let Some(round) = state.waiting.take_first() else { return };
        round.paths().for_each(|path| state.covered.note_written(path, writer.number()));
        let layout = state.layout;
        drop(state);
        match writer.write(&round, layout) {
            Ok(bytes) => self.state.lock().bytes += bytes,
            Err(error) => _ = self.state.lock().failure.get_or_insert(error),
        }
    }
}
