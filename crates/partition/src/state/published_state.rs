//! The state that a partition's worker shows to readers. Reading it never waits for the worker.

mod log_start;

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use liftbridge_commitlog::{CommitLog, Damage, DecidedEnds, LogEnds, LogView};
use liftbridge_types::{ArchivePointer, Offset, Timestamp};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::sync::futures::Notified;

use crate::requests::EventTimes;
use crate::state::status::{PartitionStatus, RunState};

/// The state that readers go by.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StateSnapshot {
    /// The state the partition is in.
    pub state: RunState,
    /// Whether no more records are appended.
    pub readonly: bool,
    /// Whether this broker leads it.
    pub leads: bool,
    /// How many times this broker has begun to lead it.
    pub leadership: u64,
    /// Where the log ended when this leadership began. Records before that come from earlier leaderships.
    pub led_from: Offset,
    /// The end of the written records.
    pub log_end: Offset,
    /// The high watermark: the end of the committed records.
    pub high_watermark: Offset,
    /// How far transactions let readers get.
    pub decided: DecidedEnds,
    /// The end of the last marker or transactional batch that this broker has appended as the leader.
    pub(crate) transactional_end: Offset,
    /// The number of the log that this describes. A pause ends one log, and a resume begins the next. A view of one
    /// log shows nothing of the next.
    pub(crate) generation: u64,
}

impl StateSnapshot {
    /// The end of the newest message. It counts while it only waits for its replicas, and for no transaction.
    pub(crate) fn newest_end(&self) -> Offset {
        let is_plain = self.decided.decided_end == self.high_watermark && self.transactional_end <= self.high_watermark;
        if is_plain && self.high_watermark < self.log_end { self.log_end } else { self.decided.visible_end }
    }
}

/// The state of a partition, for all code outside its worker. The lock is held to copy the state, never during I/O.
#[derive(Debug)]
pub struct PublishedState {
    shown: Mutex<Shown>,
    changed: Notify,
    subscription_count: AtomicUsize,
    /// How many of them read for consumer groups.
    group_reader_count: AtomicUsize,
    is_replicated: AtomicBool,
    has_known_ends: AtomicBool,
    /// Whether any offsets are hidden. It spares the reads of all other partitions the lock.
    has_hidden: AtomicBool,
    /// See [`Self::visible_start`].
    visible_start: AtomicU64,
    /// Whether other brokers keep the partition. It is checked for every message, unlike the rest of the state.
    is_released: AtomicBool,
    /// How often other brokers have taken the partition over.
    release_count: AtomicU64,
    /// When readers first met the present damage, in milliseconds of the clock's elapsed time; `u64::MAX` = no
    /// reader has met any.
    damaged_since_ms: AtomicU64,
    /// Since when an in-sync follower is behind, in milliseconds of the clock's elapsed time; `u64::MAX` = none is
    /// behind.
    behind_since_ms: AtomicU64,
}

#[derive(Debug)]
struct Shown {
    seen: StateSnapshot,
    messages_received: EventTimes,
    /// The oldest offset when the log was last open.
    log_start: Offset,
    /// The view for reading the log, while it can be read.
    view: Option<LogView>,
    /// The messages in the archive.
    archived: Option<Arc<ArchivePointer>>,
    /// Committed offsets without a message, which were the last ones when a client asked.
    empty_end: Range<Offset>,
    /// The offsets whose messages no reader gets.
    hidden: Vec<Range<Offset>>,
    tombstones_end: Offset,
    /// The size of the log when it was last closed.
    closed_bytes: u64,
    /// The offsets that are known to be unreadable. Kept while the log is closed.
    damage: Damage,
}

impl PublishedState {
    /// The state of a partition that has no log yet.
    pub fn new(state: RunState, readonly: bool) -> Self {
        let seen = StateSnapshot {
            state,
            readonly,
            leads: false,
            leadership: 0,
            led_from: Offset::ZERO,
            log_end: Offset::ZERO,
            high_watermark: Offset::ZERO,
            decided: DecidedEnds::default(),
            transactional_end: Offset::ZERO,
            generation: 0,
        };
        let messages_received = EventTimes::default();
        let shown = Shown {
            seen,
            messages_received,
            log_start: Offset::ZERO,
            view: None,
            archived: None,
            empty_end: Range::default(),
            hidden: Vec::new(),
            tombstones_end: Offset::ZERO,
            closed_bytes: 0,
            damage: Damage::default(),
        };
        Self {
            shown: Mutex::new(shown),
            changed: Notify::new(),
            subscription_count: AtomicUsize::new(0),
            group_reader_count: AtomicUsize::new(0),
            is_replicated: AtomicBool::new(false),
            has_known_ends: AtomicBool::new(false),
            has_hidden: AtomicBool::new(false),
            visible_start: AtomicU64::new(0),
            is_released: AtomicBool::new(false),
            release_count: AtomicU64::new(0),
            damaged_since_ms: AtomicU64::new(u64::MAX),
            behind_since_ms: AtomicU64::new(u64::MAX),
        }
    }

    /// The state that readers go by, now.
    pub fn seen(&self) -> StateSnapshot {
        self.shown.lock().seen.clone()
    }

    /// The state and the view of the log, both from the same moment. There is no view if the log cannot be read.
    pub fn view(&self) -> (StateSnapshot, Option<LogView>) {
        let shown = self.shown.lock();
        (shown.seen.clone(), shown.view.clone())
    }

    /// False if the files could not be read since the start. The offsets of the status are 0 then, and mean nothing.
    pub fn has_known_ends(&self) -> bool {
        self.has_known_ends.load(Ordering::Acquire)
    }

    pub(crate) fn confirm_ends(&self) {
        self.has_known_ends.store(true, Ordering::Release);
    }

    /// The full status, now.
    pub fn status(&self) -> PartitionStatus {
        let shown = self.shown.lock();
        let (mut seen, local_start) =
            (shown.seen.clone(), shown.view.as_ref().map_or(shown.log_start, LogView::log_start));
        for end in [&mut seen.decided.visible_end, &mut seen.decided.message_end] {
            if *end == shown.empty_end.end {
                *end = shown.empty_end.start;
            }
        }
        PartitionStatus {
            newest_end: seen.newest_end(),
            state: seen.state,
            readonly: seen.readonly,
            leads: seen.leads,
            log_start: self.first_offset(shown.archived.as_deref(), local_start),
            log_end: seen.log_end,
            high_watermark: seen.high_watermark,
            decided: seen.decided,
            messages_received: shown.messages_received,
            subscription_count: self.subscription_count(),
        }
    }

    /// See [`Partition::pass_empty_end`](crate::Partition::pass_empty_end).
    pub(crate) fn empty_end(&self) -> Range<Offset> {
        self.shown.lock().empty_end.clone()
    }

    pub(crate) fn show_empty_end(&self, offsets: Range<Offset>) {
        self.shown.lock().empty_end = offsets;
    }

    /// Compaction may have removed the tombstones before this offset.
    pub fn tombstones_end(&self) -> Offset {
        self.shown.lock().tombstones_end
    }

    pub(crate) fn show_tombstones_end(&self, end: Offset) {
        self.shown.lock().tombstones_end = end;
    }

    /// See [`Self::set_hidden`].
    pub(crate) fn hidden(&self) -> Vec<Range<Offset>> {
        if self.has_hidden.load(Ordering::Acquire) { self.shown.lock().hidden.clone() } else { Vec::new() }
    }

    /// From now on, reads leave out the messages at these offsets, whatever their isolation. The log keeps them.
    pub fn set_hidden(&self, hidden: Vec<Range<Offset>>) {
        let mut shown = self.shown.lock();
        self.has_hidden.store(!hidden.is_empty(), Ordering::Release);
        shown.hidden = hidden;
    }

    /// The messages in the archive, as the cluster has agreed on them.
    pub fn archived(&self) -> Option<Arc<ArchivePointer>> {
        self.shown.lock().archived.clone()
    }

    /// The offset after the archived messages.
    pub fn archived_end(&self) -> Offset {
        self.shown.lock().archived.as_ref().map_or(Offset::ZERO, |pointer| pointer.end)
    }

    /// Shows a pointer that the cluster has agreed on. From now on the replica may remove these messages from its disk.
    pub fn show_archived(&self, archived: Option<Arc<ArchivePointer>>) {
        self.shown.lock().archived = archived;
    }

    /// The bytes of batches in the log. 0 for a partition that has been paused since the server started.
    pub fn stored_bytes(&self) -> u64 {
        let (view, closed_bytes) = {
            let shown = self.shown.lock();
            (shown.view.clone(), shown.closed_bytes)
        };
        view.map_or(closed_bytes, |view| view.size_bytes())
    }

    /// Why nothing can be stored, if the partition is offline, and which offsets are known to be unreadable.
    pub fn storage(&self) -> (Option<String>, Damage) {
        let shown = self.shown.lock();
        let offline = match &shown.seen.state {
            RunState::Offline { reason } => Some(reason.clone()),
            RunState::Open | RunState::Paused | RunState::Released | RunState::Deleted | RunState::Stopped => None,
        };
        (offline, shown.damage.clone())
    }

    /// Whether the partition is offline, and whether any damage is known. Cheaper than [`PublishedState::storage`].
    pub fn has_failed(&self) -> (bool, bool) {
        let shown = self.shown.lock();
        (matches!(shown.seen.state, RunState::Offline { .. }), !shown.damage.is_empty())
    }

    /// Replaces the known damage. Wakes no readers: they find the damage themselves.
    pub(crate) fn show_damage(&self, damage: &Damage) {
        let mut shown = self.shown.lock();
        if shown.damage == *damage {
            return;
        }
        if damage.is_empty() || !damage.without(&shown.damage).is_empty() {
            self.damaged_since_ms.store(u64::MAX, Ordering::Relaxed);
        }
        shown.damage = damage.clone();
    }

    /// Notes that a reader met damage at `now`, in the clock's elapsed time. Returns how long ago a reader first
    /// met it.
    pub(crate) fn note_damage_met(&self, now: Duration) -> Duration {
        let now = u64::try_from(now.as_millis()).unwrap_or(u64::MAX);
        let since = self.damaged_since_ms.fetch_min(now, Ordering::Relaxed).min(now);
        Duration::from_millis(now - since)
    }

    /// Adds these offsets to the known damage.
    pub(crate) fn add_damage(&self, found: Range<Offset>) {
        self.shown.lock().damage.add(found);
    }

    /// Whether the partition has several replicas.
    pub fn is_replicated(&self) -> bool {
        self.is_replicated.load(Ordering::Relaxed)
    }

    /// Shows whether the partition has several replicas.
    pub(crate) fn show_replicated(&self, is_replicated: bool) {
        self.is_replicated.store(is_replicated, Ordering::Relaxed);
    }

    /// Whether other brokers keep the partition.
    pub fn is_released(&self) -> bool {
        self.is_released.load(Ordering::Relaxed)
    }

    /// How often other brokers have taken the partition over. Each time it came back, its log began anew.
    pub fn release_count(&self) -> u64 {
        self.release_count.load(Ordering::Relaxed)
    }

    /// Since when, in the clock's elapsed time, an in-sync follower of this leader is behind; `None` = none is.
    pub(crate) fn behind_since(&self) -> Option<Duration> {
        let since = self.behind_since_ms.load(Ordering::Relaxed);
        (since != u64::MAX).then(|| Duration::from_millis(since))
    }

    /// Shows since when a follower is behind; `None` = none is.
    pub(crate) fn show_behind_since(&self, since: Option<Duration>) {
        let since = since.map_or(u64::MAX, |since| u64::try_from(since.as_millis()).unwrap_or(u64::MAX));
        self.behind_since_ms.store(since, Ordering::Relaxed);
    }

    /// Whether the partition is paused.
    pub fn is_paused(&self) -> bool {
        self.shown.lock().seen.state == RunState::Paused
    }

    /// Becomes ready at the next change. Enable it before you look at the state, or you miss a change in between.
    pub fn changed(&self) -> Notified<'_> {
        self.changed.notified()
    }

    /// Counts a subscription that begins or ends.
    pub(crate) fn count_subscription(&self, begins: bool) {
        if begins {
            self.subscription_count.fetch_add(1, Ordering::Relaxed);
        } else {
            self.subscription_count.fetch_sub(1, Ordering::Relaxed);
        }
    }

    /// The number of subscriptions.
    pub(crate) fn subscription_count(&self) -> usize {
        self.subscription_count.load(Ordering::Relaxed)
    }

    /// Counts a subscription that begins or stops reading for a consumer group.
    pub fn count_group_reader(&self, begins: bool) {
        if begins {
            self.group_reader_count.fetch_add(1, Ordering::Relaxed);
        } else {
            self.group_reader_count.fetch_sub(1, Ordering::Relaxed);
        }
    }

    /// Whether a consumer group reads here.
    pub(crate) fn has_group_readers(&self) -> bool {
        self.group_reader_count.load(Ordering::Relaxed) > 0
    }

    /// Shows a log that was just opened.
    pub(crate) fn show_open(&self, log: &mut CommitLog, high_watermark: Offset) {
        let (view, decided) = (log.view(), log.decided_ends(high_watermark));
        self.change(|shown| {
            shown.seen.state = RunState::Open;
            shown.seen.log_end = view.log_end();
            (shown.seen.high_watermark, shown.seen.decided) = (high_watermark, decided);
            shown.seen.generation += 1;
            shown.log_start = view.log_start();
            shown.view = Some(view);
            self.confirm_ends();
        });
    }

    /// Shows that the log is open for its replicas only. They may write to it, so what readers saw of its files
    /// does not hold any more.
    pub(crate) fn show_touched(&self) {
        self.shown.lock().seen.generation += 1;
    }

    /// Shows that the log was closed, or, if `readable`, that it can only be read from now on.
    pub(crate) fn show_closed(&self, state: RunState, readable: bool) {
        self.is_released.store(state == RunState::Released, Ordering::Relaxed);
        if state == RunState::Released {
            self.limit_visible_start(Offset::ZERO);
        }
        self.release_count.fetch_add(u64::from(state == RunState::Released), Ordering::Relaxed);
        self.change(|shown| {
            shown.seen.state = state;
            if readable {
                return;
            }
            if let Some(view) = shown.view.take() {
                shown.closed_bytes = view.size_bytes();
                shown.seen.generation += 1;
                shown.log_start = view.log_start();
            }
        });
    }

    /// Shows how far a closed log goes.
    pub(crate) fn show_ends(&self, ends: &LogEnds, decided: DecidedEnds) {
        self.change(|shown| {
            shown.log_start = ends.log_start;
            shown.seen.log_end = ends.log_end;
            (shown.seen.high_watermark, shown.seen.decided) = (ends.high_watermark, decided);
            self.confirm_ends();
        });
    }

    /// Shows that everything before `start` will be removed from a closed log.
    pub(crate) fn show_trimmed(&self, start: Offset) {
        let mut shown = self.shown.lock();
        shown.log_start = shown.log_start.max(start.min(shown.seen.log_end));
    }

    /// Shows that records with the times `first..=last` were appended, up to `log_end`. Wakes no readers, as the
    /// records are not committed.
    pub(crate) fn show_appended(&self, log_end: Offset, first: Timestamp, last: Timestamp) {
        let mut shown = self.shown.lock();
        shown.seen.log_end = log_end;
        shown.messages_received.first.get_or_insert(first);
        shown.messages_received.latest = Some(last);
    }

    /// Call this before a marker or a transactional batch is shown as appended.
    pub(crate) fn show_transactional(&self, end: Offset) {
        self.shown.lock().seen.transactional_end = end;
    }

    /// Shows a log end that no publish to this broker caused. Wakes no readers.
    pub(crate) fn show_log_end(&self, log_end: Offset) {
        self.shown.lock().seen.log_end = log_end;
    }

    /// Shows that this broker leads the partition, and has since the log ended at `led_from`. `None` = it does not
    /// lead.
    pub(crate) fn show_leading(&self, led_from: Option<Offset>) {
        self.change(|shown| {
            shown.seen.leads = led_from.is_some();
            shown.seen.leadership += u64::from(led_from.is_some());
            shown.seen.led_from = led_from.unwrap_or_default();
        });
    }

    /// Whether this broker is shown to lead.
    pub(crate) fn leads(&self) -> bool {
        self.shown.lock().seen.leads
    }

    /// Shows that records were committed. Readers that wait for them are not woken before [`PublishedState::wake`].
    pub(crate) fn show_committed(&self, log: &mut CommitLog, high_watermark: Offset) {
        let decided = log.decided_ends(high_watermark);
        let seen = &mut self.shown.lock().seen;
        (seen.high_watermark, seen.decided) = (high_watermark, decided);
    }

    /// Wakes all readers that wait for a change.
    pub(crate) fn wake(&self) {
        self.changed.notify_waiters();
    }

    /// Shows whether publishes are refused.
    pub(crate) fn show_readonly(&self, readonly: bool) {
        self.change(|shown| shown.seen.readonly = readonly);
    }

    fn change(&self, apply: impl FnOnce(&mut Shown)) {
        apply(&mut self.shown.lock());
        self.wake();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_damage_has_time_to_be_repaired_whatever_else_is_damaged() {
        let published_state = PublishedState::new(RunState::Open, false);
        let met = |second| published_state.note_damage_met(Duration::from_secs(second)).as_secs();
        let mut damage = Damage::default();
        damage.add(Offset::new(3)..Offset::new(5));
        published_state.show_damage(&damage);
        assert_eq!((met(10), met(30)), (0, 20));
        damage.add(Offset::new(9)..Offset::new(10));
        published_state.show_damage(&damage);
        assert_eq!((met(31), met(32)), (0, 1));
        damage.remove(&(Offset::new(3)..Offset::new(5)));
        published_state.show_damage(&damage);
        assert_eq!(met(33), 2, "what is left is as old as before");
        published_state.show_damage(&Damage::default());
        assert_eq!(met(34), 0);
    }
}
