//! Appends to the newest file, and continues the chain across files, failures and restarts.

use std::fs::{self, DirBuilder, File, OpenOptions, TryLockError};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use crate::chain::Head;
use crate::directory::{FILE_MODE, FileError, Limits, files_in, path_of, read_position};
use crate::event::push_name;
use crate::queue::Entry;

const DIRECTORY_MODE: u32 = 0o700;
const SECONDS_PER_DAY: u64 = 86_400;
/// How far before the end of a file its last line is looked for.
const TAIL_BYTES_MAX: u64 = 1 << 20;

#[derive(Debug)]
struct OpenFile {
    file: File,
    path: PathBuf,
    /// Its device and inode.
    identity: (u64, u64),
    bytes: u64,
    /// The day of its lines, in UTC.
    day: u64,
    is_synced: bool,
}

impl OpenFile {
    fn open(path: PathBuf) -> Result<Self, FileError> {
        let open = || {
            let file = OpenOptions::new().read(true).append(true).create(true).mode(FILE_MODE).open(&path)?;
            // Other errors mean that the file system has no locks.
            if let Err(TryLockError::WouldBlock) = file.try_lock() {
                return Err(io::Error::other("another server writes to it; each needs its own `audit.file`"));
            }
            let facts = file.metadata()?;
            let (identity, day) = ((facts.dev(), facts.ino()), day_of(facts.modified()?));
            Ok(Self { file, path: path.clone(), identity, bytes: facts.len(), day, is_synced: true })
        };
        open().map_err(FileError::of("open", &path))
    }

    /// Whether its name still leads to it, and no other program has changed its length.
    fn is_in_place(&self) -> bool {
        fs::metadata(&self.path).is_ok_and(|now| (now.dev(), now.ino()) == self.identity && now.len() == self.bytes)
    }

    /// Returns its last record. Cuts off a line without an end, which a crash leaves behind.
    fn mend(&mut self, notes: &mut Vec<Entry>) -> io::Result<Option<Head>> {
        let start = self.bytes.saturating_sub(TAIL_BYTES_MAX);
        let mut tail = vec![0; usize::try_from(self.bytes - start).unwrap_or_default()];
        self.file.read_exact_at(&mut tail, start)?;
        let mut lines = tail.rsplit(|byte| *byte == b'\n');
        let torn_bytes = lines.next().map_or(0, |torn| torn.len() as u64);
        if torn_bytes > 0 {
            self.bytes -= torn_bytes;
            self.file.set_len(self.bytes)?;
            let reason = format!("an unfinished line of {torn_bytes} bytes was cut off `{}`", self.path.display());
            notes.push(Entry::system("Repair", Some(&reason)));
        }
        // The last run may have ended before its sync.
        self.file.sync_data()?;
        Ok(lines.find_map(Head::of))
    }
}

#[derive(Debug)]
pub(crate) struct FileSink {
    directory: PathBuf,
    /// The field `server` of each line.
    server: String,
    pub(crate) limits: Limits,
    head: Head,
    open: Option<OpenFile>,
    /// Records about the files themselves. They wait here until they are written.
    notes: Vec<Entry>,
    first_seq: Option<u64>,
}

impl FileSink {
    pub(crate) fn new(directory: PathBuf, server_id: &str, limits: Limits) -> Self {
        let mut server = String::new();
        push_name(&mut server, "server", "", server_id);
        Self { directory, server, limits, head: Head::empty(), open: None, notes: Vec::new(), first_seq: None }
    }

    /// The first line that this run has written.
    pub(crate) fn first_seq(&self) -> Option<u64> {
        self.first_seq
    }

    /// Writes all entries or none. Even without entries, it replaces a file that was deleted or moved.
    pub(crate) fn append(&mut self, entries: &[Entry], now: SystemTime) -> Result<(), FileError> {
        if let Some(gone) = self.open.as_ref().filter(|open| !open.is_in_place()) {
            let reason = format!("`{}` was deleted, moved or changed by another program", gone.path.display());
            self.notes.push(Entry::system("Reopen", Some(&reason)));
            self.close()?;
        }
        if entries.is_empty() && self.notes.is_empty() {
            return Ok(());
        }
        if self.open.as_ref().is_some_and(|open| !self.has_room(open, now)) {
            self.close()?;
        }
        let mut open = self.open.take().map_or_else(|| self.reopen(now), Ok)?;
        let (mut head, mut lines) = (self.head.clone(), String::new());
        self.notes.iter().chain(entries).for_each(|entry| head.link(&mut lines, &self.server, entry));
        if let Err(error) = open.file.write_all(lines.as_bytes()) {
            let error = FileError::of("write", &open.path)(error);
            // A full disk takes a part of the lines. If they cannot be removed, `reopen` continues after them.
            self.open = open.file.set_len(open.bytes).is_ok().then_some(open);
            return Err(error);
        }
        open.bytes += lines.len() as u64;
        open.is_synced = false;
        self.first_seq.get_or_insert(self.head.seq + 1);
        self.notes.clear();
        (self.head, self.open) = (head, Some(open));
        Ok(())
    }

    /// Makes all lines durable, and returns the `seq` of the last.
    pub(crate) fn sync(&mut self) -> Result<u64, FileError> {
        if let Some(mut open) = self.open.take_if(|open| !open.is_synced) {
            open.file.sync_data().map_err(FileError::of("sync", &open.path))?;
            open.is_synced = true;
            self.open = Some(open);
        }
        Ok(self.head.seq)
    }

    fn close(&mut self) -> Result<(), FileError> {
        self.sync()?;
        self.open = None;
        Ok(())
    }

    fn has_room(&self, open: &OpenFile, now: SystemTime) -> bool {
        open.bytes < self.limits.file_bytes && open.day == day_of(now)
    }

    /// Opens the newest file if the chain ends in it and it has room, or else a new one. The chain continues from
    /// the furthest line known. So lines that were cut off the files leave a hole that `verify` finds.
    fn reopen(&mut self, now: SystemTime) -> Result<OpenFile, FileError> {
        let directory = self.directory.clone();
        let made = DirBuilder::new().recursive(true).mode(DIRECTORY_MODE).create(&directory);
        made.map_err(FileError::of("create", &directory))?;
        liftbridge_directories::sync_path_to(&directory).map_err(FileError::of("sync", &directory))?;
        self.advance_to(read_position(&directory));
        for (index, (_, path)) in files_in(&directory)?.into_iter().rev().enumerate() {
            let mut open = OpenFile::open(path.clone())?;
            let Some(last) = open.mend(&mut self.notes).map_err(FileError::of("read", &path))? else { continue };
            self.advance_to(Some(last.clone()));
            if index == 0 && last == self.head && self.has_room(&open, now) {
                return Ok(open);
            }
            break;
        }
        let open = OpenFile::open(path_of(&directory, self.head.seq + 1))?;
        sync_directory(&directory)?;
        Ok(OpenFile { day: day_of(now), ..open })
    }

    fn advance_to(&mut self, known: Option<Head>) {
        if let Some(known) = known.filter(|known| known.seq > self.head.seq) {
            self.head = known;
        }
    }
}

fn sync_directory(directory: &Path) -> Result<(), FileError> {
    File::open(directory).and_then(|opened| opened.sync_all()).map_err(FileError::of("sync", directory))
}

fn day_of(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs() / SECONDS_PER_DAY
}
