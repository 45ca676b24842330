//! The file `begun-logs`, which notes which logs were ever begun here. It tells a log whose files are gone from a
//! log that never had any.
//!
//! A log has no directory before its first record. Without a note, a server that lost a partition's files would
//! believe that nothing was ever published to it. It would report that it has every record, and that would count.
//! So a log is noted when its first segment is on the medium, and before that file has any content. If the note came
//! first and the file could then not be created, the file would be missed as if it had held records. If that was
//! the only in-sync replica, no broker could lead.
//!
//! The file has one line for each log, `<stream id>/<partition>`, and only grows. Other lines are skipped: if a
//! crash tore a line, no server ever relied on it. The next start drops the lines of streams that are gone.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::io::{self, IoSlice};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use liftbridge_commitlog::{CommitLog, DirectoryLockError, FileEntry, LogLock, Storage, StorageFile, Volume};
use liftbridge_types::{PartitionId, StreamId};
use parking_lot::Mutex;

use crate::files::doubted_logs::DoubtedLogs;
use crate::files::one_line_file;

const FILE: &str = "begun-logs";

/// A partition of a stream. A stream that is created again under the same name has another id.
pub type LogKey = (StreamId, PartitionId);

/// The logs that were begun here.
#[derive(Debug)]
pub struct KnownLogs {
    root: Arc<dyn Storage>,
    list: Mutex<List>,
    /// How far the file is on the medium. A caller that comes during another one's sync waits here. Its own note
    /// may then be synced already.
    synced: Mutex<u64>,
    doubted: DoubtedLogs,
}

#[derive(Debug, Default)]
struct List {
    logs: BTreeSet<LogKey>,
    /// The length of the whole lines in the file.
    bytes: u64,
}

impl KnownLogs {
    /// Reads the notes on this volume.
    pub fn open(volume: &dyn Volume) -> io::Result<Self> {
        let root = volume.directory("");
        let list = match root.open(FILE) {
            Ok(file) => {
                let bytes = file.bytes()?;
                let (logs, whole_bytes) = parse(&read(&*file, bytes)?);
                if whole_bytes < bytes {
                    file.truncate(whole_bytes)?;
                }
                List { logs, bytes: whole_bytes }
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => List::default(),
            Err(error) => return Err(error),
        };
        let doubted = DoubtedLogs::open(Arc::clone(&root))?;
        Ok(Self { root, list: Mutex::new(list), synced: Mutex::new(0), doubted })
    }

    /// The logs that may have lost records in a failed sync.
    pub fn doubted(&self) -> &DoubtedLogs {
        &self.doubted
    }

    /// Every log that was begun.
    pub fn all(&self) -> BTreeSet<LogKey> {
        self.list.lock().logs.clone()
    }

    /// Whether this log was begun.
    pub(crate) fn has(&self, log: LogKey) -> bool {
        self.list.lock().logs.contains(&log)
    }

    /// Forgets all logs that are not `wanted`, if there are enough of them to make that worthwhile.
    pub fn keep(&self, wanted: impl Fn(&LogKey) -> bool) -> io::Result<()> {
        let mut list = self.list.lock();
        let kept: BTreeSet<LogKey> = list.logs.iter().filter(|log| wanted(log)).copied().collect();
        if list.logs.len() < kept.len().saturating_mul(2).saturating_add(64) {
            return Ok(());
        }
        self.replace(&mut list, kept)
    }

    /// Forgets these logs.
    pub fn forget(&self, logs: &BTreeSet<LogKey>) -> io::Result<()> {
        let mut list = self.list.lock();
        if list.logs.is_disjoint(logs) {
            return Ok(());
        }
        let kept = list.logs.difference(logs).copied().collect();
        self.replace(&mut list, kept)
    }

    /// Call this before any log is opened: it would not be known whether notes made meanwhile are on the medium.
    fn replace(&self, list: &mut List, kept: BTreeSet<LogKey>) -> io::Result<()> {
        let text = kept.iter().fold(String::new(), |mut text, log| {
            write_line(&mut text, *log);
            text
        });
        one_line_file::replace(&*self.root, FILE, &text)?;
        *list = List { logs: kept, bytes: text.len() as u64 };
        Ok(())
    }

    /// Notes durably that a log begins. Calls at the same time share syncs.
    pub(crate) fn note(&self, log: LogKey) -> io::Result<()> {
        let line = self.write(log)?;
        self.make_durable(log, line)
    }

    /// Writes the note, if there is none yet. If that fails, there is none.
    fn write(&self, log: LogKey) -> io::Result<Option<Note>> {
        let mut list = self.list.lock();
        if list.logs.contains(&log) {
            return Ok(None);
        }
        let file = self.open_file()?;
        let mut line = String::new();
        write_line(&mut line, log);
        if let Err(error) = file.append(list.bytes, &mut [IoSlice::new(line.as_bytes())]) {
            // Whatever the failed append left is not a line. The next line overwrites it.
            let _ = file.truncate(list.bytes);
            return Err(error);
        }
        list.bytes += line.len() as u64;
        Ok(Some(Note { file, end: list.bytes }))
    }

    fn make_durable(&self, log: LogKey, note: Option<Note>) -> io::Result<()> {
        let Some(Note { file, end }) = note else { return Ok(()) };
        let mut synced = self.synced.lock();
        if *synced < end {
            let so_far = self.list.lock().bytes;
            file.sync()?;
            *synced = so_far;
        }
        drop(synced);
        self.list.lock().logs.insert(log);
        Ok(())
    }

    /// Opens the file. It is open only while something is noted, which is seldom.
    fn open_file(&self) -> io::Result<Arc<dyn StorageFile>> {
        match self.root.open(FILE) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                let file = self.root.create(FILE)?;
                self.root.sync_directory()?;
                Ok(file)
            }
            found => found,
        }
    }

    /// Wraps a partition's directory, so that its log is noted as begun before it has any content. The directory
    /// stays unlocked while the log is open: the server has locked the data directory, and one descriptor for each
    /// idle partition would be too many.
    pub(crate) fn watched(self: &Arc<Self>, log: LogKey, directory: Arc<dyn Storage>) -> Arc<dyn Storage> {
        let (is_noted, is_just_synced) = Default::default();
        Arc::new(Watched { directory, log, is_noted, is_just_synced, begun: Arc::clone(self) })
    }
}

fn write_line(text: &mut String, (stream, partition): LogKey) {
    // Writing to a string cannot fail.
    let _ = writeln!(text, "{stream}/{partition}");
}

fn read(file: &dyn StorageFile, bytes: u64) -> io::Result<Vec<u8>> {
    let mut content = vec![0; usize::try_from(bytes).map_err(io::Error::other)?];
    let read = file.read_at(&mut content, 0)?;
    content.truncate(read);
    Ok(content)
}

/// The logs that these bytes name, and the length of the lines that are complete.
fn parse(content: &[u8]) -> (BTreeSet<LogKey>, u64) {
    let whole = content.iter().rposition(|byte| *byte == b'\n').map_or(0, |end| end + 1);
    let lines = content.get(..whole).unwrap_or_default().split(|byte| *byte == b'\n');
    (lines.filter_map(parse_line).collect(), whole as u64)
}

fn parse_line(line: &[u8]) -> Option<LogKey> {
    let (stream, partition) = std::str::from_utf8(line).ok()?.split_once('/')?;
    Some((StreamId::new(stream.parse().ok()?), PartitionId::new(partition.parse().ok()?)?))
}

/// A note that is written, but may not be on the medium yet.
struct Note {
    file: Arc<dyn StorageFile>,
    /// Where it ends in the file.
    end: u64,
}

/// See [`KnownLogs::watched`].
#[derive(Debug)]
struct Watched {
    directory: Arc<dyn Storage>,
    log: LogKey,
    is_noted: AtomicBool,
    /// Whether no name has changed since the sync before the note. The log's own sync can then be left out.
    is_just_synced: AtomicBool,
    begun: Arc<KnownLogs>,
}

impl Watched {
    /// The directory, for a change of its names.
    fn changing(&self) -> &dyn Storage {
        self.is_just_synced.store(false, Ordering::Relaxed);
        &*self.directory
    }

    /// Whether this file is the first one to show that there is a log. A key comes before its segment, and a start that
    /// finds only the key must not take the log for lost.
    fn begins_with(&self, name: &str) -> bool {
        !self.is_noted.load(Ordering::Relaxed) && CommitLog::is_shown_by(name)
    }

    /// Notes the log if this existing file is the first one to show it.
    fn note_for(&self, name: &str) -> io::Result<()> {
        if self.begins_with(name) {
            if !self.begun.has(self.log) {
                self.directory.sync_directory()?;
                self.begun.note(self.log)?;
            }
            self.is_noted.store(true, Ordering::Relaxed);
        }
        Ok(())
    }
}

impl Storage for Watched {
    fn create(&self, name: &str) -> io::Result<Arc<dyn StorageFile>> {
        let file = self.changing().create(name)?;
        if self.begins_with(name) {
            let written = self.directory.sync_directory().and_then(|()| self.begun.write(self.log));
            // A caller that is told that there is no file must be able to create it later.
            let note = written.inspect_err(|_| drop(self.directory.remove(name)))?;
            // From here on the note may be on the medium, so the file has to stay.
            self.begun.make_durable(self.log, note)?;
            self.is_noted.store(true, Ordering::Relaxed);
            self.is_just_synced.store(true, Ordering::Relaxed);
        }
        Ok(file)
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn StorageFile>> {
        let file = self.directory.open(name)?;
        // A crash may have come between the file and the note.
        self.note_for(name)?;
        Ok(file)
    }

    fn open_medium(&self, name: &str) -> io::Result<Arc<dyn StorageFile>> {
        self.directory.open_medium(name)
    }

    fn list(&self) -> io::Result<Vec<FileEntry>> {
        self.directory.list()
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.changing().rename(from, to)?;
        self.note_for(to)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.changing().remove(name)
    }

    fn sync_directory(&self) -> io::Result<()> {
        if self.is_just_synced.swap(false, Ordering::Relaxed) { Ok(()) } else { self.directory.sync_directory() }
    }

    /// Another program may have opened the log before the server locked the data directory.
    fn lock(&self) -> Result<Option<LogLock>, DirectoryLockError> {
        self.directory.check_unlocked().map(|()| None)
    }
}

#[cfg(test)]
mod tests {
    use liftbridge_commitlog::{CommitLog, DiskVolume, FaultyVolume, LogOptions, MemoryVolume, OpenError};
    use liftbridge_types::{LeaderEpoch, Timestamp};

    use super::*;

    fn log(stream: u64, partition: u32) -> LogKey {
        (StreamId::new(stream), PartitionId::new(partition).unwrap())
    }

    #[test]
    fn a_log_that_was_noted_survives_a_power_cut() {
        let volume = FaultyVolume::new(1);
        let begun = KnownLogs::open(&volume).unwrap();
        assert!(begun.all().is_empty());
        begun.note(log(7, 0)).unwrap();
        begun.note(log(7, 1)).unwrap();
        begun.note(log(7, 0)).unwrap();
        volume.crash();
        let again = KnownLogs::open(&volume).unwrap();
        assert_eq!(again.all(), [log(7, 0), log(7, 1)].into());
        again.note(log(12, 3)).unwrap();
        assert_eq!(KnownLogs::open(&volume).unwrap().all().len(), 3);
    }

    const SEGMENT: &str = "00000000000000000000.log";

    /// How many operations it takes to create the first file of a log, and a few more.
    const OPERATIONS: u64 = 12;

    /// Creates the first file of a log on a volume that has this fault.
    fn begin_with(fault: impl FnOnce(&FaultyVolume), seed: u64) -> (FaultyVolume, bool) {
        let volume = FaultyVolume::new(seed);
        let begun = Arc::new(KnownLogs::open(&volume).unwrap());
        let directory = begun.watched(log(7, 0), volume.directory("log"));
        fault(&volume);
        let is_made = directory.create(SEGMENT).is_ok();
        assert!(begun.has(log(7, 0)) || !is_made);
        (volume, is_made)
    }

    #[track_caller]
    fn check_not_missed(volume: &FaultyVolume, after: u64) {
        let is_noted = KnownLogs::open(volume).unwrap().has(log(7, 0));
        let is_there = !volume.directory("log").list().unwrap().is_empty();
        assert!(is_there || !is_noted, "operation {after}");
    }

    #[test]
    fn a_log_without_a_file_was_never_begun_wherever_the_power_went_or_something_failed() {
        for after in 0..OPERATIONS {
            let (volume, _) = begin_with(|volume| volume.cut_power(Some(after)), after);
            volume.crash();
            check_not_missed(&volume, after);
            let (volume, is_made) = begin_with(|volume| volume.fail_operation(after, io::ErrorKind::Other), after);
            if !is_made {
                check_not_missed(&volume, after);
            }
        }
    }

    #[test]
    fn a_log_whose_first_append_fails_is_not_missed() {
        for after in 0..2 * OPERATIONS {
            let volume = FaultyVolume::new(after);
            let begun = Arc::new(KnownLogs::open(&volume).unwrap());
            let directory = begun.watched(log(7, 0), volume.directory("log"));
            let (mut first, _) = CommitLog::open(directory, LogOptions::default()).unwrap();
            let mut records = liftbridge_commitlog::BatchBuilder::default();
            records.push(None, b"value", &[]).unwrap();
            volume.fail_operation(after, io::ErrorKind::StorageFull);
            if first.append(&mut records, LeaderEpoch::new(1), Timestamp::from_nanos(1)).is_err() {
                check_not_missed(&volume, after);
            }
        }
    }

    #[test]
    fn a_name_that_follows_the_note_gets_its_sync() {
        for seed in 0..20 {
            let volume = FaultyVolume::new(seed);
            let directory = Arc::new(KnownLogs::open(&volume).unwrap()).watched(log(7, 0), volume.directory("log"));
            directory.create(SEGMENT).and_then(|_| directory.create("other")).unwrap();
            directory.sync_directory().unwrap();
            volume.crash();
            assert_eq!(volume.directory("log").list().unwrap().len(), 2);
        }
    }

    #[test]
    fn a_log_is_noted_when_it_is_opened_if_a_crash_came_before_the_note() {
        let volume = MemoryVolume::new();
        volume.directory("log").create(SEGMENT).unwrap();
        let begun = Arc::new(KnownLogs::open(&volume).unwrap());
        begun.watched(log(7, 0), volume.directory("log")).open(SEGMENT).unwrap();
        assert_eq!(begun.all(), [log(7, 0)].into());
    }

    #[test]
    fn a_log_that_a_program_has_open_is_refused_and_none_stays_locked() {
        let data = tempfile::tempdir().unwrap();
        let volume = DiskVolume::new(data.path());
        let begun = Arc::new(KnownLogs::open(&volume).unwrap());
        let open = || CommitLog::open(begun.watched(log(7, 0), volume.directory("log")), LogOptions::default());
        drop(open().unwrap());
        assert!(!data.path().join("log").exists());
        let of_program = CommitLog::open(volume.directory("log"), LogOptions::default()).unwrap();
        assert!(matches!(open(), Err(OpenError::InUse { .. })));
        drop(of_program);
        std::fs::create_dir(data.path().join("log")).unwrap();
        let _open = open().unwrap();
        assert!(volume.directory("log").lock().unwrap().is_some());
    }

    #[test]
    fn a_log_is_noted_with_its_first_segment() {
        let volume = MemoryVolume::new();
        let begun = Arc::new(KnownLogs::open(&volume).unwrap());
        let directory = begun.watched(log(7, 0), volume.directory("streams/7-orders/0"));
        assert!(directory.list().unwrap().is_empty());
        assert!(begun.all().is_empty(), "it was only looked at");
        directory.create("key.tmp").unwrap();
        directory.rename("key.tmp", "00000000000000000000.key").unwrap();
        directory.open("00000000000000000000.key").unwrap();
        assert!(begun.all().is_empty(), "after a crash here, the next start would take the log for lost");
        directory.create(SEGMENT).unwrap();
        assert_eq!(begun.all(), [log(7, 0)].into());
    }

    #[test]
    fn a_log_that_is_forgotten_may_begin_again() {
        let volume = MemoryVolume::new();
        let begun = KnownLogs::open(&volume).unwrap();
        begun.note(log(7, 0)).unwrap();
        begun.note(log(7, 1)).unwrap();
        begun.forget(&[log(7, 1), log(8, 0)].into()).unwrap();
        let begun = KnownLogs::open(&volume).unwrap();
        assert_eq!(begun.all(), [log(7, 0)].into());
        begun.note(log(7, 1)).unwrap();
        assert_eq!(KnownLogs::open(&volume).unwrap().all(), [log(7, 0), log(7, 1)].into());
    }

    #[test]
    fn a_line_that_a_crash_tore_and_bytes_that_are_no_line_are_passed_over() {
        let (logs, whole) = parse(b"7/0\nnonsense\n\xff\xfe\n7/1\n12/");
        assert_eq!((logs, whole), ([log(7, 0), log(7, 1)].into(), 20));
    }

    #[test]
    fn logs_that_are_gone_for_good_are_forgotten_when_they_are_many() {
        let volume = MemoryVolume::new();
        let begun = KnownLogs::open(&volume).unwrap();
        for stream in 0..100 {
            begun.note(log(stream, 0)).unwrap();
        }
        begun.keep(|(stream, _)| stream.get() < 60).unwrap();
        assert_eq!(begun.all().len(), 100, "not worth it");
        begun.keep(|(stream, _)| stream.get() < 10).unwrap();
        begun.note(log(100, 0)).unwrap();
        assert_eq!(KnownLogs::open(&volume).unwrap().all().len(), 11);
    }
}
