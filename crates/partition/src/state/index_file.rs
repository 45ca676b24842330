//! The file `subjects` has the subject index of a JetStream stream up to some committed offset. With it, a start reads
//! only the batches behind that offset. It is derived from the log, so no failure here stops the partition.
//!
//! ```text
//! magic            4   "LBS" and the format version, 2
//! CRC-32C          4   of all that follows
//! is encrypted     1   then the rest is sealed with a master key
//! leader epoch     8   of the last record that the index has
//! visible start    8
//! limits          34   under which it has hidden messages
//! the summary of the index
//! ```

use std::io;
use std::time::Duration;

use liftbridge_commitlog::{CommitLog, Damage, Storage, replace_file};
use liftbridge_subject_index::SubjectIndex;
use liftbridge_types::{JetStreamSettings, Offset};
use parking_lot::MappedMutexGuard;

use crate::context::PartitionContext;
use crate::state::indexing::{HeldIndex, StoredIndex, limits_as_bytes};

const NAME: &str = "subjects";
const UNFINISHED_NAME: &str = "subjects.tmp";
/// Stored on disk: never reuse it.
const MAGIC: [u8; 4] = *b"LBS\x02";
const DAMAGED: &str = "it is damaged, or has another format";
/// A larger file counts as damaged.
const BYTES_MAX: u64 = 4 * 1024 * 1024 * 1024;
/// A busy log writes the file after this many times its size, or the bytes between two checkpoints if that is more.
const BUSY_FACTOR: u64 = 4;
/// An idle log writes it after its size, and after the bytes between two checkpoints divided by this. Fewer are read
/// faster than a file is synced.
const IDLE_DIVISOR: u64 = 128;
/// How long a write waits for a search of the index.
const INDEX_WAIT: Duration = Duration::from_millis(50);

/// What the file of one open log has. All is 0 if there is none.
#[derive(Debug, Default)]
pub(crate) struct IndexFile {
    bytes: u64,
    start: Offset,
    end: Offset,
    /// Whether an outdated file had to go without a new one.
    is_missing: bool,
}

impl IndexFile {
    const MISSING: Self = Self { bytes: 0, start: Offset::ZERO, end: Offset::ZERO, is_missing: true };

    fn of(index: &SubjectIndex, bytes: u64) -> Self {
        Self { bytes, start: index.start(), end: index.end(), is_missing: false }
    }

    /// Gives the partition the stored index, if that fits the log which was just shown to readers.
    pub(crate) fn restore(context: &PartitionContext, log: &CommitLog, damaged: &Damage) -> Self {
        let Some(indexing) = context.indexing.get() else { return Self::default() };
        let settings = indexing.settings();
        let (stored, bytes) = match read(context) {
            Ok(None) => return Self::default(),
            Ok(Some(body)) => (parse(&body, &settings, log, damaged), body.len() as u64),
            Err(reason) => (Err(reason), 0),
        };
        match stored {
            Ok(stored) => {
                let file = Self::of(&stored.index, bytes);
                let seen = context.published_state.seen();
                indexing.restore(stored, &settings, context.indexed_log(&log.view(), seen.generation, file.end));
                file
            }
            Err(reason) => {
                tracing::info!(stream = %context.route.stream, reason,
                    "the file `subjects` is not used: reading the whole stream instead");
                remove(context);
                Self::default()
            }
        }
    }

    /// Whether the index of a busy log has gained so much that the file should be written.
    pub(crate) fn is_due(&self, context: &PartitionContext) -> bool {
        let interval = context.server.log_options.checkpoint_interval_bytes.max(self.bytes);
        lasting_index(context, Duration::ZERO)
            .is_some_and(|held| held.unsaved_bytes >= interval.saturating_mul(BUSY_FACTOR))
    }

    /// Brings the file of a parked log up to date, if that is worth a sync.
    pub(crate) fn rest(&mut self, context: &PartitionContext, log: &CommitLog) {
        let Some(indexing) = context.indexing.get() else { return };
        let stored_start = context.published_state.stored_start();
        // The subjects of purged messages must not stay on the disk.
        let has_removed_messages = self.bytes > 0 && self.start < stored_start;
        let interval = (context.server.log_options.checkpoint_interval_bytes / IDLE_DIVISOR).max(self.bytes);
        let unsaved_bytes = lasting_index(context, INDEX_WAIT).and_then(|mut held| {
            let seen = context.published_state.seen();
            let end = seen.decided.decided_end.min(log.high_watermark());
            indexing.catch_up(&mut held, context.indexed_log(&log.view(), seen.generation, end));
            (held.index.start() >= stored_start).then_some(held.unsaved_bytes)
        });
        match unsaved_bytes {
            Some(bytes) if has_removed_messages || self.is_missing || bytes > interval => self.write(context, log),
            None if has_removed_messages => self.remove(context),
            _ => {}
        }
    }

    /// Call this after a checkpoint, because the next start must find the indexed records as committed.
    pub(crate) fn write(&mut self, context: &PartitionContext, log: &CommitLog) {
        let Some((indexing, mut held)) = context.indexing.get().zip(lasting_index(context, INDEX_WAIT)) else { return };
        // After a failure, the next attempt also waits for as many new bytes.
        held.unsaved_bytes = 0;
        let index = &held.index;
        let head = [epoch_before(log, index.end()), context.published_state.visible_start().get()];
        let mut body = head.map(u64::to_le_bytes).concat();
        body.extend(limits_as_bytes(&indexing.settings()));
        index.write_summary(&mut body);
        *self = Self::of(index, body.len() as u64);
        drop(held);
        if !write_or_remove(context, &body) {
            *self = Self::MISSING;
        }
    }

    /// The log has lost its records from this offset on.
    pub(crate) fn forget_from(&mut self, context: &PartitionContext, offset: Offset) {
        if offset < self.end {
            self.remove(context);
        }
    }

    pub(crate) fn remove(&mut self, context: &PartitionContext) {
        *self = Self::MISSING;
        remove(context);
    }
}

/// Encrypts the file with the current master key.
pub(crate) fn rewrap(context: &PartitionContext) {
    if context.indexing.get().is_some()
        && let Ok(Some(body)) = read(context)
    {
        write_or_remove(context, &body);
    }
}

/// A file that stays is held against the log again before it is used.
pub(crate) fn remove(context: &PartitionContext) {
    let storage = context.storage();
    let removed = [UNFINISHED_NAME, NAME].map(|name| storage.remove(name));
    if removed.iter().any(Result::is_ok)
        && let Err(error) = storage.sync_directory()
    {
        tracing::debug!(stream = %context.route.stream, %error, "the removal of the file `subjects` is not synced");
    }
}

/// The error says why the index does not fit this log.
fn parse(body: &[u8], settings: &JetStreamSettings, log: &CommitLog, damaged: &Damage) -> Result<StoredIndex, String> {
    let (epoch, rest) = body.split_first_chunk().ok_or(DAMAGED)?;
    let (visible_start, rest) = rest.split_first_chunk().ok_or(DAMAGED)?;
    let summary = rest.strip_prefix(&limits_as_bytes(settings)[..]).ok_or("the stream has other limits now")?;
    let index = SubjectIndex::read_summary(summary).ok_or(DAMAGED)?;
    let end = index.end();
    // One leader epoch never has two different records at an offset.
    let has_its_records = end <= log.high_watermark() && epoch_before(log, end) == u64::from_le_bytes(*epoch);
    if end > log.log_start() && !has_its_records {
        return Err("the log has other records now".to_owned());
    }
    if damaged.ranges().iter().any(|offsets| offsets.start < end && index.start() < offsets.end) {
        return Err("some of its messages are damaged".to_owned());
    }
    Ok(StoredIndex { visible_start: Offset::new(u64::from_le_bytes(*visible_start)).min(index.start()), index })
}

fn lasting_index(context: &PartitionContext, wait: Duration) -> Option<MappedMutexGuard<'_, HeldIndex>> {
    context.indexing.get()?.lasting(&context.published_state, wait)
}

fn epoch_before(log: &CommitLog, end: Offset) -> u64 {
    log.leader_epochs().into_iter().rfind(|(_, start)| *start < end).map_or(0, |(epoch, _)| epoch.get())
}

/// Returns whether the file is written. An unfinished one must not fill the disk.
fn write_or_remove(context: &PartitionContext, body: &[u8]) -> bool {
    let Err(error) = pack_and_write(context, body) else { return true };
    tracing::warn!(stream = %context.route.stream, error,
        "could not write the file `subjects`: the next start may read the whole stream");
    remove(context);
    false
}

fn pack_and_write(context: &PartitionContext, body: &[u8]) -> Result<(), String> {
    // Subjects are a part of the messages, and any segment may be encrypted if the server has a key.
    let keys = &context.server.keys;
    let sealed = (!keys.is_empty()).then(|| keys.seal_file(&context.directory, body));
    let sealed = sealed.transpose().map_err(|error| error.to_string())?;
    let content = [&[sealed.is_some().into()], sealed.as_deref().unwrap_or(body)].concat();
    let parts: [&[u8]; 3] = [&MAGIC, &crc_fast::crc32_iscsi(&content).to_le_bytes(), &content];
    replace_file(&*context.storage(), UNFINISHED_NAME, NAME, &parts).map_err(|error| error.to_string())
}

/// What the file has below its encryption. `None` if there is no file.
fn read(context: &PartitionContext) -> Result<Option<Vec<u8>>, String> {
    let file = match read_whole(&*context.storage()) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        read => read.map_err(|error| error.to_string())?,
    };
    let (crc, content) = file.strip_prefix(&MAGIC).and_then(<[u8]>::split_first_chunk).ok_or(DAMAGED)?;
    match content.split_first().filter(|_| crc_fast::crc32_iscsi(content) == u32::from_le_bytes(*crc)).ok_or(DAMAGED)? {
        (0, body) => Ok(Some(body.to_vec())),
        (_, sealed) => context.server.keys.open_file(&context.directory, sealed).map(Some).map_err(|it| it.to_string()),
    }
}

fn read_whole(storage: &dyn Storage) -> io::Result<Vec<u8>> {
    let file = storage.open(NAME)?;
    let bytes = Some(file.bytes()?).filter(|bytes| *bytes <= BYTES_MAX).and_then(|bytes| usize::try_from(bytes).ok());
    let mut content = vec![0; bytes.ok_or(io::ErrorKind::FileTooLarge)?];
    let read = file.read_at(&mut content, 0)?;
    content.truncate(read);
    Ok(content)
}
