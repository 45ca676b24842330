//! Keeps the subject index of a JetStream stream up to date with the committed messages of its log.
//!
//! The index says what it lacks, and its caller reads that. The leader does so with each commit, from memory, so
//! that the stream is within its limits before a publisher gets its ack. `read/indexed` does the rest: rebuilding,
//! following on the other replicas, and reading the archive.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use liftbridge_auth::Owner;
use liftbridge_commitlog::{Batch, BatchError, LogView, OpenBatch, OpenSegment, RecordView};
use liftbridge_pool::Claim;
use liftbridge_subject_index::{Detail, NotLoaded, Removal, RemovedOffsets, SubjectIndex};
use liftbridge_types::{DiscardPolicy, JetStreamSettings, Offset};
use parking_lot::{MappedMutexGuard, Mutex, MutexGuard, RwLock};

use crate::server_resources::ServerResources;
use crate::state::PublishedState;
use crate::state::described_message::DescribedMessage;

/// The size of one read for the index.
pub(crate) const READ_BYTES: usize = 1024 * 1024;
/// A turn reads no more than this from the files. Publishers wait meanwhile.
const TURN_READ_BYTES_MAX: usize = 24 * 1024 * 1024;
/// An index that is behind by more messages is being rebuilt, and a turn does not help with that.
const TURN_MESSAGES_MAX: u64 = 100_000;
/// How long a commit waits for a search of the index. After that, the next search hides what is beyond the limits.
const COMMIT_WAIT: Duration = Duration::from_millis(2);
/// The claim on memory changes in steps of this size.
const CLAIM_STEP: usize = 16 * 1024;

/// What only the partition of a JetStream stream has.
#[derive(Debug)]
pub(crate) struct Indexing {
    settings: RwLock<Arc<JetStreamSettings>>,
    held: Mutex<Option<HeldIndex>>,
    /// What readers go by. `None` until an index has reached the end of the log.
    shown: Mutex<Option<ShownRemovals>>,
    /// Whether another cluster decides its settings. It may learn of a change late, even as the leader.
    is_copy: AtomicBool,
    /// Whether the index has more memory than its share.
    is_full: AtomicBool,
    /// See [`SubjectIndex::is_far_beyond`].
    is_far_beyond_limits: AtomicBool,
    /// The cluster has removed the messages before this offset, although a full disk may keep the log from that.
    purged_to: AtomicU64,
    /// Earlier limits have hidden the messages before this offset.
    hidden_by_other_limits: AtomicU64,
    /// The segments from which single messages were read lately.
    pub(crate) open_segments: Mutex<Vec<Arc<OpenSegment>>>,
    /// Held by the one task that writes a removal record.
    pub(crate) removing: tokio::sync::Mutex<()>,
    /// Held by the one task that reads for the index.
    pub(crate) reading: tokio::sync::Mutex<()>,
    /// A long search holds this alone. So other tasks wait here, instead of blocking their threads at the index.
    pub(crate) turns: Arc<tokio::sync::RwLock<()>>,
}

#[derive(Debug)]
pub(crate) struct HeldIndex {
    pub(crate) index: SubjectIndex,
    /// The bytes of the messages that it has and its file lacks.
    pub(crate) unsaved_bytes: u64,
    /// See `StateSnapshot::generation`.
    generation: u64,
    /// Where readers of the log began at the last look. The index may have hidden more, and not have shown that yet.
    known_start: Offset,
    memory: Claim,
    agreement: Agreement,
    /// The limits do not apply to the messages before this offset, because removal records say what has become of them.
    limited_from: Offset,
}

/// Whether an index has hidden only what the leader has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Agreement {
    /// All removal records so far have confirmed that.
    Holds,
    /// A record has kept a message that today's limits had hidden here. The index goes on to find the last record, and
    /// then begins anew.
    Broken,
}

/// The removals that the records of one log before `end` have made.
#[derive(Clone, Debug)]
pub(crate) struct ShownRemovals {
    pub(crate) offsets: RemovedOffsets,
    /// `None` once their index is dropped. No read begins then, but those that are under way still need the offsets.
    pub(crate) generation: Option<u64>,
    pub(crate) end: Offset,
    /// See [`SubjectIndex::unchanged_from`].
    pub(crate) unchanged_from: Offset,
}

/// An index from the disk.
pub(crate) struct StoredIndex {
    pub(crate) index: SubjectIndex,
    /// Its limits have hidden the messages before this offset.
    pub(crate) visible_start: Offset,
}

/// Messages that the index needs.
#[derive(Clone, Debug)]
pub(crate) enum Lack {
    /// It has not seen them yet. It can take them in parts.
    New(Range<Offset>),
    /// They are one of its blocks, so it needs all of them at once.
    Block(Range<Offset>),
}

impl Lack {
    pub(crate) fn offsets(&self) -> &Range<Offset> {
        let (Self::New(offsets) | Self::Block(offsets)) = self;
        offsets
    }
}

/// The log that an index is about, at one moment.
#[derive(Clone, Copy)]
pub(crate) struct IndexedLog<'a> {
    pub(crate) server: &'a ServerResources,
    pub(crate) state: &'a PublishedState,
    pub(crate) view: &'a LogView,
    pub(crate) generation: u64,
    /// The end of the messages that readers get.
    pub(crate) end: Offset,
}

impl Indexing {
    pub(crate) fn new(settings: JetStreamSettings) -> Self {
        Self {
            settings: RwLock::new(Arc::new(settings)),
            held: Mutex::default(),
            shown: Mutex::default(),
            is_copy: AtomicBool::new(false),
            is_full: AtomicBool::new(false),
            is_far_beyond_limits: AtomicBool::new(false),
            purged_to: AtomicU64::new(0),
            hidden_by_other_limits: AtomicU64::new(0),
            open_segments: Mutex::default(),
            removing: tokio::sync::Mutex::default(),
            reading: tokio::sync::Mutex::default(),
            turns: Arc::default(),
        }
    }

    pub(crate) fn settings(&self) -> Arc<JetStreamSettings> {
        Arc::clone(&self.settings.read())
    }

    /// See [`ShownRemovals`].
    pub(crate) fn shown_removals(&self) -> Option<ShownRemovals> {
        self.shown.lock().clone()
    }

    pub(crate) fn set_copy(&self, is_copy: bool) {
        self.is_copy.store(is_copy, Ordering::Relaxed);
    }

    pub(crate) fn set_settings(&self, settings: JetStreamSettings, state: &PublishedState) {
        if limits_as_bytes(&settings) == limits_as_bytes(&self.settings()) {
            *self.settings.write() = Arc::new(settings);
            return;
        }
        let mut held = self.held.lock();
        let detail = Detail::of(&settings);
        *self.settings.write() = Arc::new(settings);
        self.hidden_by_other_limits.store(state.visible_start().get(), Ordering::Relaxed);
        self.drop_if_doubtful(&mut held, state);
        let has_to_go = |index: &SubjectIndex| {
            let lacks_detail = detail == Detail::Messages && index.detail() == Detail::Blocks;
            lacks_detail || index.unrecorded_bytes() > 0 && !self.decides(state)
        };
        self.drop_if(&mut held, |held| has_to_go(&held.index));
        // The file of the index is of no use under other limits.
        held.iter_mut().for_each(|held| held.unsaved_bytes = u64::MAX);
    }

    /// Whether the limits take effect when this replica learns of them.
    fn decides(&self, state: &PublishedState) -> bool {
        state.seen().leads && !self.is_copy.load(Ordering::Relaxed)
    }

    fn drop_if(&self, held: &mut Option<HeldIndex>, is_dropped: impl FnOnce(&mut HeldIndex) -> bool) {
        if held.take_if(is_dropped).is_some() {
            self.outdate_shown();
        }
    }

    fn outdate_shown(&self) {
        self.shown.lock().iter_mut().for_each(|shown| shown.generation = None);
    }

    /// A server may learn late that a limit was raised, and hide messages by the old one. As the next leader it would
    /// delete them. So a follower begins anew. What the true leader has hidden, that one has removed for good.
    fn drop_if_doubtful(&self, held: &mut Option<HeldIndex>, state: &PublishedState) {
        if self.is_doubtful(state) && !state.seen().leads {
            self.hidden_by_other_limits.store(0, Ordering::Relaxed);
            self.drop_if(held, |_| true);
            state.limit_visible_start(Offset::ZERO);
        }
    }

    /// Whether the log still has messages that earlier limits have hidden.
    fn is_doubtful(&self, state: &PublishedState) -> bool {
        let hidden_end = self.hidden_by_other_limits.load(Ordering::Relaxed);
        hidden_end > 0 && hidden_end > state.stored_start().get()
    }

    pub(crate) fn note_purged(&self, start: Offset) {
        self.purged_to.fetch_max(start.get(), Ordering::Relaxed);
    }

    pub(crate) fn purged_to(&self) -> Offset {
        Offset::new(self.purged_to.load(Ordering::Relaxed))
    }

    pub(crate) fn is_full(&self) -> bool {
        self.is_full.load(Ordering::Relaxed)
    }

    pub(crate) fn is_far_beyond_limits(&self) -> bool {
        self.is_far_beyond_limits.load(Ordering::Relaxed)
    }

    /// Drops the index if it has messages from `end` on, because the log no longer has those.
    pub(crate) fn forget_from(&self, end: Offset, state: &PublishedState) {
        let mut held = self.held.lock();
        let may_hide_too_much = held.as_ref().is_some_and(|held| held.index.may_have_taken_too_many());
        self.drop_if(&mut held, |held| held.index.end().max(held.limited_from) > end);
        if held.is_none() && may_hide_too_much && self.settings().has_removals {
            state.limit_visible_start(Offset::ZERO);
        }
    }

    /// The index as it is, if there is one.
    pub(crate) fn held(&self) -> Option<MappedMutexGuard<'_, HeldIndex>> {
        MutexGuard::try_map(self.held.lock(), Option::as_mut).ok()
    }

    /// The index, if it would still be right after a restart, and no search has it for longer than `wait`.
    pub(crate) fn lasting(&self, state: &PublishedState, wait: Duration) -> Option<MappedMutexGuard<'_, HeldIndex>> {
        let is_whole = |held: &MappedMutexGuard<'_, HeldIndex>| {
            let agrees = held.agreement == Agreement::Holds && held.index.end() >= held.limited_from;
            agrees && held.index.is_settled() && held.index.damaged().count() == 0
        };
        self.of_open_log(state, wait).filter(|held| is_whole(held) && !self.is_doubtful(state))
    }

    /// The index, if it is about the log that is open, and no search has it for longer than `wait`.
    pub(crate) fn of_open_log(
        &self,
        state: &PublishedState,
        wait: Duration,
    ) -> Option<MappedMutexGuard<'_, HeldIndex>> {
        let held = MutexGuard::try_map(self.held.try_lock_for(wait)?, Option::as_mut).ok()?;
        (held.generation == state.seen().generation).then_some(held)
    }

    /// Goes on with a stored index, unless the settings have changed since the caller has held it against them.
    pub(crate) fn restore(&self, stored: StoredIndex, settings: &JetStreamSettings, log: IndexedLog<'_>) {
        let mut held = self.held.lock();
        if *self.settings() == *settings {
            *held = Some(self.hold(stored.index, log));
            log.state.show_visible_start(stored.visible_start);
        }
    }

    /// The index of this log. It is empty if the log was opened again since.
    pub(crate) fn lock(&self, log: IndexedLog<'_>) -> MappedMutexGuard<'_, HeldIndex> {
        self.of_log(self.held.lock(), log)
    }

    fn of_log<'a>(
        &self,
        held: MutexGuard<'a, Option<HeldIndex>>,
        log: IndexedLog<'_>,
    ) -> MappedMutexGuard<'a, HeldIndex> {
        MutexGuard::map(held, |held| {
            self.drop_if_doubtful(held, log.state);
            // The start goes back, for example, when this server learns that the archive has earlier messages.
            let start = log.state.log_start(log.view);
            self.drop_if(held, |held| held.generation != log.generation || start < held.known_start);
            held.get_or_insert_with(|| self.empty(log))
        })
    }

    fn empty(&self, log: IndexedLog<'_>) -> HeldIndex {
        self.hold(SubjectIndex::new(log.state.log_start(log.view), Detail::of(&self.settings())), log)
    }

    fn hold(&self, index: SubjectIndex, log: IndexedLog<'_>) -> HeldIndex {
        let memory = log.server.subject_memory.claim(Owner::parse(&self.settings().creator).as_ref());
        let known_start = index.start();
        HeldIndex {
            index,
            unsaved_bytes: 0,
            generation: log.generation,
            known_start,
            memory,
            agreement: Agreement::Holds,
            limited_from: Offset::ZERO,
        }
    }

    /// Takes in what the log has removed, and hides what is beyond the limits. `None` if the index is up to date then.
    pub(crate) fn advance(&self, held: &mut HeldIndex, log: IndexedLog<'_>) -> Option<Lack> {
        if held.agreement == Agreement::Broken && held.index.end() >= log.end {
            tracing::debug!("an index of subjects has hidden more than the leader, and begins anew");
            self.outdate_shown();
            log.state.limit_visible_start(Offset::ZERO);
            *held = HeldIndex { limited_from: held.index.removals_end(), ..self.empty(log) };
        }
        let index = &mut held.index;
        let settings = self.settings();
        log.state.show_visible_start(self.purged_to().min(log.end));
        // A clock that is far ahead must not hide messages, because a trim would then delete them.
        let now = log.server.clock.is_confirmed().then(|| log.server.now());
        let end = log.end.max(held.limited_from);
        held.known_start = log.state.log_start(log.view);
        let lack = match index.remove_before(held.known_start) {
            Err(NotLoaded(offsets)) => Some(Lack::Block(offsets)),
            Ok(()) if index.end() < end => Some(Lack::New(index.end()..end)),
            Ok(()) => index.enforce(&settings, now).err().map(|NotLoaded(offsets)| Lack::Block(offsets)),
        };
        // Before the end of the log, a later removal record may still show that it has hidden too much.
        if index.end() >= end && !self.has_shown_more(index.end(), log.state) {
            if index.hidden_bytes() > 0 {
                log.state.show_visible_start(index.start());
            }
            let offsets = index.removed().clone();
            *self.shown.lock() = Some(ShownRemovals {
                offsets,
                generation: Some(held.generation),
                end: index.end(),
                unchanged_from: index.unchanged_from(),
            });
        }
        let bytes = index.memory_bytes().next_multiple_of(CLAIM_STEP);
        let fits = bytes == held.memory.size() || held.memory.try_resize(bytes);
        self.is_full.store(!fits, Ordering::Relaxed);
        self.is_far_beyond_limits.store(index.is_far_beyond(&settings), Ordering::Relaxed);
        lack
    }

    /// Whether an index that was dropped had got further. Reads that are under way still need its removals.
    fn has_shown_more(&self, end: Offset, state: &PublishedState) -> bool {
        let shown_end = self.shown.lock().as_ref().map(|shown| shown.end);
        shown_end.is_some_and(|shown_end| end < shown_end && shown_end <= state.seen().decided.decided_end)
    }

    /// Follows a commit, as far as the newest messages are in memory.
    pub(crate) fn follow_commit(&self, log: IndexedLog<'_>) {
        let Some(held) = self.held.try_lock_for(COMMIT_WAIT) else { return };
        let mut held = self.of_log(held, log);
        if held.index.end() >= log.end || log.view.read_tail(held.index.end(), log.end, 0).is_some() {
            self.catch_up(&mut held, log);
        }
    }

    /// Brings the index up to date from the local files, unless that takes long. Returns whether it is up to date.
    pub(crate) fn catch_up(&self, held: &mut HeldIndex, log: IndexedLog<'_>) -> bool {
        let mut budget = TURN_READ_BYTES_MAX;
        while let Some(lack) = self.advance(held, log) {
            let offsets = lack.offsets();
            let is_near = offsets.end.since(offsets.start) <= TURN_MESSAGES_MAX;
            // New messages go in one read at a time. So what a turn has read is kept when its budget ends.
            let wanted = match lack {
                Lack::New(_) => offsets.start..offsets.start.next(),
                Lack::Block(_) => offsets.clone(),
            };
            let batches = is_near.then(|| read_until(log.view, &wanted, offsets.end, &mut budget)).flatten();
            let Some(batches) = batches else { return false };
            let end = batches.last().map_or(offsets.end, |last| last.header().end_offset().min(offsets.end));
            if held.supply(&lack, &batches, end, &self.settings()).is_err() {
                return false;
            }
        }
        true
    }
}

impl HeldIndex {
    /// Shows in the metrics that a message was refused for the limit on its memory.
    pub(crate) fn count_refusal(&self) {
        self.memory.refuse();
    }

    /// Gives the index all batches from the start of what it lacks up to `end`.
    pub(crate) fn supply(
        &mut self,
        lack: &Lack,
        batches: &[Batch],
        end: Offset,
        settings: &JetStreamSettings,
    ) -> Result<(), BatchError> {
        // The index may have been dropped and begun again while the batches were read.
        if lack.offsets().start > self.index.end() {
            return Ok(());
        }
        let opened = open_all(batches)?;
        let records = opened.iter().flat_map(OpenBatch::records).filter(|record| record.offset < end);
        match lack {
            Lack::New(_) => {
                records.for_each(|record| self.push(record, settings));
                self.index.pass(end);
                let bytes = batches.iter().map(|batch| batch.bytes().len() as u64).sum();
                self.unsaved_bytes = self.unsaved_bytes.saturating_add(bytes);
            }
            Lack::Block(offsets) => {
                let messages = records.filter(|record| !Removal::is_one(record.key(), record.headers()));
                let described = Vec::from_iter(messages.map(DescribedMessage::of));
                self.index.load(offsets, described.iter().map(DescribedMessage::message));
            }
        }
        Ok(())
    }

    fn push(&mut self, record: RecordView<'_>, settings: &JetStreamSettings) {
        if !Removal::is_one(record.key(), record.headers()) {
            let limits = (record.offset >= self.limited_from).then_some(settings);
            return self.index.push(DescribedMessage::of(record).message(), limits);
        }
        let Some(removal) = Removal::decode(record.offset, record.headers(), record.value()) else {
            return self.index.note_damage(record.offset..record.offset.next());
        };
        let agrees = self.index.push_removal(record.offset, &removal);
        // With damage it may lack a record, and a new beginning would end in the same way.
        if !agrees && record.offset >= self.limited_from && self.index.damaged().count() == 0 {
            self.agreement = Agreement::Broken;
        }
    }
}

/// The settings by which an index hides messages, as its file has them.
pub(crate) fn limits_as_bytes(settings: &JetStreamSettings) -> Vec<u8> {
    let age = settings.age_max.map(|age| u64::try_from(age.as_nanos()).unwrap_or(u64::MAX));
    let limits = [settings.messages_max, settings.bytes_max, age, settings.subject_messages_max];
    let mut bytes = limits.map(|limit| limit.unwrap_or(0).to_le_bytes()).concat();
    bytes.push(u8::from(settings.discard == DiscardPolicy::New) | u8::from(settings.removes_finished()) << 1);
    bytes.push(settings.takes_rollups.into());
    bytes
}

/// The batches that have messages.
pub(crate) fn open_all(batches: &[Batch]) -> Result<Vec<OpenBatch>, BatchError> {
    batches.iter().filter(|batch| !batch.role().is_marker()).map(Batch::open).collect()
}

/// All batches at these offsets. `None` if the files do not have them, or they exceed the budget.
pub(crate) fn read_locally(view: &LogView, offsets: &Range<Offset>, budget: &mut usize) -> Option<Vec<Batch>> {
    read_until(view, offsets, offsets.end, budget)
}

/// The same, but the last read may go on up to `limit`.
fn read_until(view: &LogView, offsets: &Range<Offset>, limit: Offset, budget: &mut usize) -> Option<Vec<Batch>> {
    let mut batches = Vec::new();
    let mut next = Some(offsets.start).filter(|start| *start >= view.log_start())?;
    while next < offsets.end {
        let read = view.read_tail(next, limit, READ_BYTES);
        let read = read.or_else(|| view.reader(next).read(limit, READ_BYTES).ok())?;
        *budget = budget.checked_sub(read.iter().map(|batch| batch.bytes().len()).sum())?;
        next = read.last()?.header().end_offset();
        batches.extend(read);
    }
    Some(batches)
}
