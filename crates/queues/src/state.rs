//! What a queue has done in one partition: how far it has delivered messages, and which of those are pending or
//! deferred. All others before that offset are done.

use std::ops::Range;
use std::sync::Arc;

use liftbridge_coordinator::Millis;
use liftbridge_types::{LeaderEpoch, Offset, PartitionId, StreamId};

use crate::deferred::DeferredPage;

/// A page has the pending messages among this many offsets. Persisted, never change it.
pub const PAGE_OFFSETS: u64 = 1024;

/// All offsets of a partition.
pub(crate) const ALL_OFFSETS: Range<Offset> = Offset::ZERO..Offset::MAX;

/// Holds the messages of a worker whose connection the server has ended, or which got them from an earlier leader.
pub(crate) const ABSENT_WORKER: u64 = 0;

/// A partition of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StreamPartition {
    /// The stream.
    pub stream: StreamId,
    /// The partition.
    pub partition: PartitionId,
}

/// Names a state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct StateId {
    /// The id of the queue.
    pub queue: u64,
    /// The index at which the stream was added to the queue, or [`Self::REPLAYS`].
    pub generation: u64,
    /// The partition.
    pub stream_partition: StreamPartition,
}

impl StateId {
    /// The generation of a state in a dead letter stream. A letter is done there once it is replayed.
    pub const REPLAYS: u64 = 0;
}

/// A state without its pending messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Head {
    /// Which state it is.
    pub id: StateId,
    /// The newest leadership of the partition that has loaded it.
    pub leader_epoch: LeaderEpoch,
    /// Counts the loads. Only the last one may write.
    pub term: u64,
    /// Counts the writes of this term, so that a late one is refused.
    pub write: u64,
    /// The newest write that the leader knows to be committed. A store that has lost it refuses the later ones,
    /// because they lack its pages.
    pub confirmed: u64,
    /// The first offset that the queue has not reached.
    pub next_offset: Offset,
    /// The leadership whose log had all offsets before `next_offset`. 0 = not known.
    pub next_offset_epoch: LeaderEpoch,
    /// What has become of its messages.
    pub totals: Totals,
}

impl Head {
    /// A state that has done nothing, and begins at `start`.
    pub fn new(id: StateId, leader_epoch: LeaderEpoch, start: Offset) -> Self {
        Self {
            id,
            leader_epoch,
            term: 0,
            write: 0,
            confirmed: 0,
            next_offset: start,
            next_offset_epoch: LeaderEpoch::default(),
            totals: Totals::default(),
        }
    }

    /// The state says nothing about messages of a later epoch than this, even if their offsets are before
    /// `next_offset`.
    ///
    /// A forced election, or a power cut on a stream that does not sync, takes messages out of a log. Other messages
    /// get their offsets, from a later leader.
    pub fn known_epoch(&self) -> LeaderEpoch {
        // A new state begins among the messages from before the queue got the stream. Epochs are metadata indexes.
        self.next_offset_epoch.max(LeaderEpoch::new(self.id.generation))
    }
}

/// Counts of messages since the queue got the stream.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    /// Delivered to workers, with each attempt.
    pub delivered: u64,
    /// Acknowledged.
    pub acked: u64,
    /// Failed, with another attempt to come.
    pub retried: u64,
    /// Copied to the dead letter stream, in the order of [`Reason::ALL`].
    pub dead: [u64; 3],
    /// Failed for good in a queue without a dead letter stream.
    pub dropped: u64,
    /// Removed from the stream before they were done.
    pub missed: u64,
}

impl Totals {
    /// The counts in their stored order.
    pub fn to_numbers(self) -> [u64; 8] {
        let Self { delivered, acked, retried, dead: [tries, rejected, report], dropped, missed } = self;
        [delivered, acked, retried, tries, rejected, report, dropped, missed]
    }

    /// The reverse of [`Self::to_numbers`].
    pub fn from_numbers([delivered, acked, retried, tries, rejected, report, dropped, missed]: [u64; 8]) -> Self {
        Self { delivered, acked, retried, dead: [tries, rejected, report], dropped, missed }
    }

    /// The sum of both.
    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        let own = self.to_numbers();
        let other = other.to_numbers();
        Self::from_numbers(std::array::from_fn(|index| own[index].saturating_add(other[index])))
    }
}

/// Why a message has become a dead letter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// Its last attempt has failed.
    Tries,
    /// A worker has said that no attempt can succeed.
    Rejected,
    /// It is a report that names no message of the queue.
    Report,
}

impl Reason {
    /// All of them. The position is persisted, never reuse one.
    pub const ALL: [Self; 3] = [Self::Tries, Self::Rejected, Self::Report];

    /// Its name in headers and metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::Tries => "tries",
            Self::Rejected => "rejected",
            Self::Report => "report",
        }
    }

    /// The reason with this name.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|reason| reason.name() == name)
    }
}

/// How a message has failed for good.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FinalFailure {
    /// Why.
    pub reason: Reason,
    /// The last error.
    pub error: String,
    /// When it failed. This is saved, and is part of the dead letter's message id. So a copy that is repeated after a
    /// crash is a duplicate, while a new failure after a replay gets a letter of its own.
    pub at: Millis,
}

/// Neighbouring pending messages that have the same history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PendingRange {
    pub(crate) offsets: Range<Offset>,
    /// How often they were delivered.
    pub(crate) tries: u16,
    pub(crate) suspicion: Suspicion,
    /// When they were delivered first.
    pub(crate) first_delivered_at: Millis,
    /// The number in the ticket that can settle them. 0 = none can. It is stored only for a handover.
    pub(crate) serial: u64,
    pub(crate) phase: Phase,
}

/// How likely it is that a message makes others fail. `dispatcher/failing` has the rules. The numbers are persisted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Suspicion {
    None = 0,
    /// It has failed once in a way that may have been another message's fault. It is still delivered like any other.
    Noticed = 1,
    /// It is kept apart from other suspects.
    Suspect = 2,
    /// It is a suspect before its last attempt, and gets a worker to itself.
    Isolated = 3,
}

/// The state of a pending message. The head of the crate has the transitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    /// The next worker that asks can get it.
    Available,
    /// It is locked for a worker. Except for a handover, it is stored as `Available` and without this attempt, because
    /// a crash is not the fault of the message.
    InFlight { worker: u64, until: Millis },
    /// An attempt has failed, and the next one is `due` later. The delay bounds the wait at a leader whose clock is
    /// behind.
    Waiting { due: Millis, delay: Millis },
    /// It has failed for good. Its copy is made once the write with this number is committed. The number is not stored.
    DeadLettering { final_failure: Arc<FinalFailure>, write: u64 },
}

impl PendingRange {
    pub(crate) fn available(offsets: Range<Offset>, now: Millis) -> Self {
        Self {
            offsets,
            tries: 0,
            suspicion: Suspicion::None,
            first_delivered_at: now,
            serial: 0,
            phase: Phase::Available,
        }
    }

    pub(crate) fn count(&self) -> u64 {
        self.offsets.end.since(self.offsets.start)
    }

    pub(crate) fn is_suspect(&self) -> bool {
        self.suspicion >= Suspicion::Suspect
    }

    /// The worker for which it is locked.
    pub(crate) fn holder(&self) -> Option<u64> {
        if let Phase::InFlight { worker, .. } = self.phase { Some(worker) } else { None }
    }

    /// Ends its ticket. An attempt that is in flight is taken back.
    pub(crate) fn release_lock(&mut self) {
        self.serial = 0;
        if self.holder().is_some() {
            self.tries = self.tries.saturating_sub(1);
            self.phase = Phase::Available;
        }
    }

    /// Those of its messages that are among `offsets`.
    pub(crate) fn within(&self, offsets: &Range<Offset>) -> Option<Self> {
        let offsets = self.offsets.start.max(offsets.start)..self.offsets.end.min(offsets.end);
        (!offsets.is_empty()).then(|| Self { offsets, ..self.clone() })
    }
}

/// The pending and deferred messages among [`PAGE_OFFSETS`] offsets. A write has only the pages that have changed. No
/// message moves to another page, so each page can be stored alone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Page {
    /// Its first offset, divided by [`PAGE_OFFSETS`].
    pub number: u64,
    /// Ascending.
    pub(crate) pending: Vec<PendingRange>,
    pub(crate) deferred: DeferredPage,
}

impl Page {
    pub(crate) fn empty(number: u64) -> Self {
        Self { number, pending: Vec::new(), deferred: DeferredPage::default() }
    }

    /// Whether all its messages are done. Such a page is deleted.
    pub fn is_empty(&self) -> bool {
        self.pending.is_empty() && !self.has_deferred()
    }

    /// Whether it has delayed, blocked or exhausted messages, which feature levels below 17 cannot read.
    pub fn has_deferred(&self) -> bool {
        !self.deferred.is_empty()
    }

    /// A page in which these ascending offsets are pending, without attempts.
    pub fn with_pending(number: u64, offsets: impl IntoIterator<Item = Offset>) -> Self {
        let mut ranges = Vec::new();
        offsets.into_iter().for_each(|offset| push_offset(&mut ranges, offset));
        let pending = ranges.into_iter().map(|offsets| PendingRange::available(offsets, 0)).collect();
        Self { pending, ..Self::empty(number) }
    }

    /// The number of the page that has this offset.
    pub fn number_of(offset: Offset) -> u64 {
        offset.get() / PAGE_OFFSETS
    }

    /// The offsets that the page with this number covers.
    pub fn span(number: u64) -> Range<Offset> {
        let start = Offset::new(number.saturating_mul(PAGE_OFFSETS));
        start..start.plus(PAGE_OFFSETS)
    }

    /// The pending offsets, ascending.
    pub fn offsets(&self) -> impl Iterator<Item = Offset> {
        self.pending.iter().flat_map(|pending| pending.offsets.start.get()..pending.offsets.end.get()).map(Offset::new)
    }
}

/// Adds an offset behind ascending ranges.
pub(crate) fn push_offset(ranges: &mut Vec<Range<Offset>>, offset: Offset) {
    match ranges.last_mut() {
        Some(last) if last.end == offset => last.end = offset.next(),
        _ => ranges.push(offset..offset.next()),
    }
}

/// A state, or the part of it that has changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct State {
    /// Its head.
    pub head: Head,
    /// Its pages, ascending.
    pub pages: Vec<Page>,
}

impl State {
    /// Drops tickets and locks, for a copy of the state that their workers do not know.
    pub fn release_locks(&mut self) {
        self.pages.iter_mut().flat_map(|page| &mut page.pending).for_each(PendingRange::release_lock);
    }

    /// Gives the messages that wait for their dead letters their last attempt again. A copy of the state in another
    /// cluster would otherwise publish those letters a second time.
    pub fn cancel_dead_lettering(&mut self) {
        for pending in self.pages.iter_mut().flat_map(|page| &mut page.pending) {
            if matches!(pending.phase, Phase::DeadLettering { .. }) {
                pending.tries = pending.tries.saturating_sub(1);
                pending.phase = Phase::Available;
            }
        }
    }

    /// Forgets the offsets from `end` on, because the log no longer has those messages.
    pub fn cut_at(&mut self, end: Offset) {
        self.head.next_offset = self.head.next_offset.min(end);
        for page in &mut self.pages {
            page.deferred.remove(page.number, &(self.head.next_offset..Offset::MAX));
            page.pending = page
                .pending
                .iter()
                .filter_map(|pending| pending.within(&(Offset::ZERO..self.head.next_offset)))
                .collect();
        }
    }
}
