//! Keeps the producers and message ids of a partition in step with its log.
//!
//! The log's file `producers` has the state before some committed and durable offset, and the batches behind that
//! offset have the rest. The state is read when it is first needed, and an idle partition drops it again.
//!
//! - The file exists before the first batch with a stamp or an id is written. So a log without it is never searched,
//!   unless the log says that it has lost the file.
//! - The file is brought up to date before batches are removed or compacted.
//! - The file never goes beyond the log's end when the log is appended to.
//! - If batches are removed that the state lacks, the state says so. Then the leader refuses what may repeat them.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use liftbridge_auth::Owner;
use liftbridge_commitlog::{
    AppendError, Batch, BatchHeader, BatchRole, CommitLog, Damage, LogError, OpenBatch, ReadError,
};
use liftbridge_replication::{Lack, Lifetimes, Producers, StoredBatch};
use liftbridge_types::{Offset, ProducerId, Timestamp};

use crate::context::PartitionContext;
use crate::producers::{HeldProducers, hashed_ids, stored_batch};

/// Bytes of batches that are read at once.
const READ_BYTES: usize = 1024 * 1024;
const WARNING_INTERVAL: Duration = Duration::from_mins(1);
/// The file is written again after this many times the bytes between two checkpoints, or this many times its own size.
const SAVE_INTERVAL_FACTOR: u64 = 4;
/// An idle log writes the file only if it has gained more than the bytes between two checkpoints divided by this.
/// Fewer are read faster than the file is synced.
const IDLE_INTERVAL_DIVISOR: u64 = 128;

/// The producers and message ids of one log.
#[derive(Debug)]
pub(crate) struct LogProducers {
    context: Arc<PartitionContext>,
    /// The stream's window for ids.
    window: Duration,
    /// A user has had the messages before this offset removed, so their ids do not count.
    ids_start: Offset,
    /// The offset before which the file holds. `None` = there is no file, and so no producer and no id.
    file_end: Option<Offset>,
    /// Whether the file could not be read. Then it may not exist at all.
    may_lack_file: bool,
    file_bytes: u64,
    /// About how many bytes of batches lie behind `file_end`.
    unsaved_bytes: u64,
    /// The state at the log's end, if it is in memory.
    loaded: Option<Arc<HeldProducers>>,
    /// Damaged offsets that are missing in the state.
    unread: Damage,
    /// The time of the first batch behind them, if the log had one when it was read.
    after_unread: Option<Timestamp>,
    /// When [`Self::warn_of`] writes its next line, in the elapsed time of the clock.
    next_warning: Duration,
}

impl LogProducers {
    /// Finds out whether the log has the file. `window` is the stream's window for ids.
    pub(crate) fn open(context: &Arc<PartitionContext>, log: &CommitLog, window: Duration) -> Result<Self, LogError> {
        let file_end = unless_unreadable(log.producers_end(), Some(Offset::ZERO))?;
        Ok(Self {
            context: Arc::clone(context),
            window,
            ids_start: Offset::ZERO,
            file_end: file_end.or(log.expects_producers().then_some(Offset::ZERO)),
            may_lack_file: false,
            file_bytes: 0,
            unsaved_bytes: 0,
            loaded: None,
            unread: Damage::default(),
            after_unread: None,
            next_warning: Duration::ZERO,
        })
    }

    /// The stream's window for ids.
    pub(crate) fn window(&self) -> Duration {
        self.window
    }

    fn lifetimes(&self) -> Lifetimes {
        Lifetimes { producers: *self.context.server.producers.expire_after.read(), ids: self.window }
    }

    pub(crate) fn set_window(&mut self, window: Duration) {
        self.window = window;
        self.loaded.iter().for_each(|held| held.set_window(window));
    }

    /// Counts a producer that is new here towards the share of its owner.
    pub(crate) fn note_owner(&self, id: ProducerId, owner: Option<&Owner>) {
        self.loaded.iter().zip(owner).for_each(|(held, owner)| held.note_owner(id, owner));
    }

    /// Whether the log may have a producer or an id.
    pub(crate) fn may_have_any(&self) -> bool {
        self.file_end.is_some()
    }

    /// Damaged offsets that are missing in the state.
    pub(crate) fn unread(&self) -> &Damage {
        &self.unread
    }

    /// The state at the log's end. Blocks if it has to be read. Damage that this finds is added to `damaged`.
    pub(crate) fn load(&mut self, log: &CommitLog, damaged: &mut Damage) -> Result<&Arc<HeldProducers>, LogError> {
        if !self.unread.is_empty() {
            let removed = self.unread.ranges().iter().rfind(|unread| unread.start < log.log_start());
            // Without other replicas, the damaged messages were lost, and may be stored again.
            if let (Some(removed), Some(held)) = (removed, &self.loaded)
                && self.context.published_state.is_replicated()
            {
                let time = self.after_unread.unwrap_or_else(|| self.context.server.now());
                held.with(|state| state.note_unread(removed.end.min(log.log_start()), time));
            }
            self.unread.trim(log.log_start());
            // Some of the records were repaired or given up.
            self.loaded.take_if(|_| !self.unread.without(damaged).is_empty());
        }
        let held = match self.loaded.take() {
            Some(held) => held,
            None => self.read(log, damaged)?,
        };
        Ok(self.loaded.insert(held))
    }

    fn read(&mut self, log: &CommitLog, damaged: &mut Damage) -> Result<Arc<HeldProducers>, LogError> {
        let server = Arc::clone(&self.context.server);
        let (start, mut state) = self.read_file(log)?;
        state.truncate(log.log_end());
        let held = server.producers.hold(state, self.window);
        let mut reader = log.view().reader(start);
        let mut first_time = None;
        (self.unread, self.unsaved_bytes) = (Damage::default(), 0);
        loop {
            match reader.read(log.log_end(), READ_BYTES) {
                Ok(batches) if batches.is_empty() => break,
                Ok(batches) => {
                    let time = batches.first().map(|batch| batch.header().append_time);
                    first_time = first_time.or(time);
                    self.after_unread = self.after_unread.or(time);
                    batches.iter().for_each(|batch| self.replay(&held, batch, start));
                }
                Err(ReadError::Damaged { offsets, .. }) => {
                    damaged.add(offsets.clone());
                    self.unread.add(offsets);
                    self.after_unread = None;
                }
                Err(ReadError::Storage(error)) => return Err(error),
                Err(ReadError::Deleted) => break,
            }
            server.producers.make_room(server.now());
        }
        if start < log.log_start() {
            held.with(|state| state.note_unread(log.log_start(), first_time.unwrap_or_else(|| server.now())));
        }
        held.with(|state| state.ids.forget_before(self.ids_start));
        server.producers.make_room(server.now());
        Ok(held)
    }

    /// The stored state, and the offset from which on the batches have to be read.
    fn read_file(&mut self, log: &CommitLog) -> Result<(Offset, Producers), LogError> {
        let salt = self.context.server.producers.salt;
        if self.file_end.is_none() {
            return Ok((log.log_end(), Producers::new(salt)));
        }
        // One error need not mean damage, and only the file knows the producers of removed messages.
        let read = log.read_producers().or_else(|_| log.read_producers());
        if let Some((end, bytes)) = unless_unreadable(read, None)?
            && let Some(state) =
                if bytes.is_empty() { Some(Producers::new(salt)) } else { Producers::decode(&bytes, end, salt) }
        {
            self.file_bytes = bytes.len() as u64;
            return Ok((end, state));
        }
        let route = &self.context.route;
        tracing::warn!(stream = %route.stream, partition = %route.partition,
            "the file `producers` is damaged or lost: reading the whole log instead. Producers whose messages are \
             removed are forgotten");
        (self.file_end, self.may_lack_file) = (Some(Offset::ZERO), true);
        Ok((Offset::ZERO, Producers::new(salt)))
    }

    /// Adds the part of a batch that begins at `start` or later.
    fn replay(&mut self, held: &HeldProducers, batch: &Batch, start: Offset) {
        // Each batch was checked when it was appended.
        let Ok(Some(batch)) = batch.part(&(start..Offset::MAX)) else { return };
        let opened = batch.header().has_message_ids.then(|| batch.open().ok()).flatten();
        let ids = opened.as_ref().map(hashed_ids).unwrap_or_default();
        held.with(|state| state.apply(&stored_batch(batch.header(), batch.role(), &ids), self.lifetimes()));
        self.unsaved_bytes += batch.bytes().len() as u64;
    }

    /// Tells operators why this leader refuses messages that may be repetitions.
    pub(crate) fn warn_of(&mut self, lack: Lack) {
        let (route, now) = (&self.context.route, self.context.server.clock.elapsed());
        if now < self.next_warning {
            return;
        }
        self.next_warning = now + WARNING_INTERVAL;
        let cause = match lack {
            Lack::Forgotten => "it has forgotten producers to stay within `limits.producers.bytes`",
            Lack::Unread => "it has removed messages before it had read their stamps and ids",
        };
        tracing::warn!(stream = %route.stream, partition = %route.partition, cause,
            "this leader refuses messages that may be repetitions. That ends by itself, or when another replica leads");
    }

    /// Call this before a batch with a stamp or an id is appended.
    pub(crate) fn prepare_append(&mut self, log: &mut CommitLog, damaged: &mut Damage) -> Result<(), AppendError> {
        self.load(log, damaged)?;
        if self.file_end.is_none() {
            if log.begin_producers()? {
                self.file_end = Some(Offset::ZERO);
            } else {
                self.write(log, log.high_watermark().min(log.durable_end()))?;
            }
        } else if self.may_lack_file && !matches!(log.producers_end(), Ok(Some(_))) {
            self.write(log, Offset::ZERO)?;
        }
        self.may_lack_file = false;
        Ok(())
    }

    /// Call this after each append of a batch of about this size.
    pub(crate) fn on_appended(&mut self, batch: &StoredBatch<'_>, bytes: usize) {
        self.unsaved_bytes += bytes as u64;
        if let Some(held) = &self.loaded {
            held.with(|state| state.apply(batch, self.lifetimes()));
            self.context.server.producers.make_room(self.context.server.now());
        }
    }

    /// [`Self::on_appended`] for a batch of another replica.
    pub(crate) fn on_copied(&mut self, header: &BatchHeader, batch: &Bytes) {
        let opened = header.has_message_ids.then(|| OpenBatch::parse(batch).ok()).flatten();
        let ids = opened.as_ref().map(hashed_ids).unwrap_or_default();
        self.on_appended(&stored_batch(header, BatchRole::of(batch), &ids), batch.len());
    }

    /// Forgets what the log does not have any more, after it was cut or has lost its end.
    pub(crate) fn follow_log_end(&mut self, log: &mut CommitLog, damaged: &mut Damage) -> Result<(), AppendError> {
        self.forget_from(log.log_end(), log, damaged)
    }

    /// Forgets the batches from `end` on.
    pub(crate) fn forget_from(
        &mut self,
        end: Offset,
        log: &mut CommitLog,
        damaged: &mut Damage,
    ) -> Result<(), AppendError> {
        let is_file_ahead = self.file_end.is_some_and(|file_end| file_end > end);
        if is_file_ahead {
            self.load(log, damaged)?;
        }
        self.unread.truncate(end);
        self.loaded.iter().for_each(|held| held.with(|state| state.truncate(end)));
        if is_file_ahead {
            self.write(log, end)?;
        }
        Ok(())
    }

    /// Forgets the ids of messages that are given up, so that they can be published again.
    pub(crate) fn forget_lost_ids(
        &mut self,
        lost: &Damage,
        log: &mut CommitLog,
        damaged: &mut Damage,
    ) -> Result<(), AppendError> {
        if lost.is_empty() || !self.may_have_any() {
            return Ok(());
        }
        self.load(log, damaged)?.with(|state| state.ids.forget_lost(lost));
        let stored_end = self.file_end.filter(|end| lost.first().is_some_and(|first| first.start < *end));
        stored_end.map_or(Ok(()), |end| self.write(log, end))
    }

    /// Forgets the ids before `start`, because a user has had their messages removed.
    pub(crate) fn forget_ids_before(&mut self, start: Offset) {
        // The limits of a JetStream stream remove messages in the same way, and must not shorten its duplicate window.
        if self.context.indexing.get().is_some() {
            return;
        }
        self.ids_start = start;
        self.loaded.iter().for_each(|held| held.with(|state| state.ids.forget_before(start)));
    }

    /// Replaces the state of an empty log by that of the leader. Bytes that are no state change nothing.
    pub(crate) fn install(&mut self, log: &mut CommitLog, bytes: &[u8]) -> Result<(), AppendError> {
        let memory = &self.context.server.producers;
        let Some(mut state) = Producers::decode(bytes, log.log_end(), memory.salt) else { return Ok(()) };
        state.ids.forget_before(self.ids_start);
        (self.loaded, self.unread) = (Some(memory.hold(state, self.window)), Damage::default());
        self.write_or_remove(log, log.log_end())
    }

    /// Whether so much was appended that reading it after a crash would take long.
    pub(crate) fn is_save_due(&self) -> bool {
        let interval = self.context.server.log_options.checkpoint_interval_bytes.max(self.file_bytes);
        self.may_have_any() && self.unsaved_bytes >= interval.saturating_mul(SAVE_INTERVAL_FACTOR)
    }

    /// Brings the file up to `committed`. Syncs the log if necessary.
    pub(crate) fn save(
        &mut self,
        log: &mut CommitLog,
        damaged: &mut Damage,
        committed: Offset,
    ) -> Result<(), AppendError> {
        let committed = committed.min(log.log_end());
        if self.file_end.is_none_or(|file_end| file_end >= committed) {
            return Ok(());
        }
        self.load(log, damaged)?;
        // Another replica may repair the damage, and then the batches are read again.
        let first_unread = self.unread.first().filter(|_| self.context.published_state.is_replicated());
        let end = first_unread.map_or(committed, |unread| unread.start.min(committed));
        self.unsaved_bytes = 0;
        if self.file_end.is_none_or(|file_end| file_end >= end) {
            return Ok(());
        }
        if log.durable_end() < end {
            log.sync()?;
        }
        self.write_or_remove(log, end)
    }

    /// Frees the memory of an idle log, if the state is quick to read again.
    pub(crate) fn rest(
        &mut self,
        log: &mut CommitLog,
        damaged: &mut Damage,
        committed: Offset,
    ) -> Result<(), AppendError> {
        let is_behind_start = self.file_end.is_some_and(|file_end| file_end < log.log_start());
        let bytes_max = self.context.server.log_options.checkpoint_interval_bytes / IDLE_INTERVAL_DIVISOR;
        if is_behind_start || self.unsaved_bytes > bytes_max {
            self.save(log, damaged, committed)?;
        }
        self.loaded.take_if(|_| self.unread.is_empty());
        Ok(())
    }

    fn write_or_remove(&mut self, log: &mut CommitLog, end: Offset) -> Result<(), AppendError> {
        let is_empty = self.loaded.as_ref().is_some_and(|held| held.with(|state| state.is_empty()));
        if !is_empty || !self.unread.is_empty() {
            return self.write(log, end);
        }
        if self.file_end.is_none() {
            return Ok(());
        }
        let removed = log.remove_producers();
        // If the removal fails, the file may be gone nevertheless.
        self.file_end = self.file_end.filter(|_| log.expects_producers());
        self.may_lack_file = removed.is_err();
        removed
    }

    fn write(&mut self, log: &mut CommitLog, end: Offset) -> Result<(), AppendError> {
        let held = self.loaded.as_ref().expect("the caller has loaded the state");
        let bytes = held.with(|state| state.encode_before(end, usize::MAX));
        log.write_producers(end, &bytes)?;
        (self.file_end, self.file_bytes) = (Some(end), bytes.len() as u64);
        Ok(())
    }
}

/// A file that the medium cannot deliver counts as damaged. A lack of file descriptors passes.
fn unless_unreadable<T>(read: Result<T, LogError>, damaged: T) -> Result<T, LogError> {
    read.or_else(|error| if error.shortage().is_some() { Err(error) } else { Ok(damaged) })
}
