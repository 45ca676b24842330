//! The messages that a queue has passed without delivering them: *delayed* ones wait for their time, and *blocked* ones
//! for an earlier message with their key. *Exhausted* ones are kept in the same way: they have had their last attempt,
//! and stay unfinished until an ack or their removal.
//!
//! There can be millions, so each takes one bit of its page. The due times stay in the log, and a page stores only the
//! earliest and the latest. When the earliest has come, the page's messages are read again. That read lists those that
//! are due and the next few, so that a page is not read once for each message.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Range, RangeInclusive};

use liftbridge_coordinator::Millis;
use liftbridge_types::Offset;

use crate::log_slice::KeyHash;
use crate::offset_set::OffsetSet;
use crate::state::{ALL_OFFSETS, Page, StreamPartition};

/// The due time of a message that only waits for a read of its page. The present time would make it wait under a
/// clock that is behind.
pub(crate) const DUE_AT_ONCE: Millis = 0;

/// The memory of a page with its indexes.
const PAGE_BYTES: u64 = 640;
/// The memory of a blocked message in the list of its key, which may be half empty.
const BLOCKED_MESSAGE_BYTES: u64 = 16;

/// The deferred messages of one page, as they are stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct DeferredPage {
    pub(crate) delayed: OffsetSet,
    /// No delayed message is due before this time, or after `latest_due`.
    pub(crate) earliest_due: Millis,
    pub(crate) latest_due: Millis,
    pub(crate) blocked: OffsetSet,
    pub(crate) exhausted: OffsetSet,
}

impl DeferredPage {
    pub(crate) fn is_empty(&self) -> bool {
        self.delayed.is_empty() && self.blocked.is_empty() && self.exhausted.is_empty()
    }

    /// Removes the messages among `offsets` from the page with this number, and returns how many of them were waiting.
    pub(crate) fn remove(&mut self, page: u64, offsets: &Range<Offset>) -> u64 {
        let span = Page::span(page);
        let mut count = 0;
        for offset in (span.start.max(offsets.start).get()..span.end.min(offsets.end).get()).map(Offset::new) {
            count += u64::from(self.delayed.remove(offset) || self.blocked.remove(offset));
            self.exhausted.remove(offset);
        }
        count
    }
}

/// A delayed message whose record was read.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DelayedMessage {
    pub(crate) offset: Offset,
    pub(crate) due: Millis,
    pub(crate) key: Option<KeyHash>,
}

/// The read of a page, which may take several batches.
#[derive(Debug)]
pub(crate) struct PageRead {
    pub(crate) number: u64,
    pub(crate) next: Offset,
    pub(crate) found: Vec<DelayedMessage>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct PageId {
    pub(crate) stream_partition: StreamPartition,
    pub(crate) number: u64,
}

impl PageId {
    pub(crate) fn of(stream_partition: StreamPartition, offset: Offset) -> Self {
        Self { stream_partition, number: Page::number_of(offset) }
    }

    fn covering(stream_partition: StreamPartition, offsets: &Range<Offset>) -> RangeInclusive<Self> {
        Self::of(stream_partition, offsets.start)..=Self::of(stream_partition, offsets.end.max(offsets.start))
    }
}

#[derive(Debug, Default)]
struct Entry {
    page: DeferredPage,
    /// The delayed messages that are due first, by offset.
    listed: Vec<DelayedMessage>,
    /// The earliest due time of the other ones.
    unlisted_due: Option<Millis>,
    /// The page is left alone until then, because it could not be read.
    postponed_until: Millis,
}

impl Entry {
    fn timer(&self) -> Option<Millis> {
        (!self.page.delayed.is_empty()).then(|| self.page.earliest_due.max(self.postponed_until))
    }
}

/// The deferred messages of one queue on one server. Times are those of the wall clock.
#[derive(Debug, Default)]
pub(crate) struct DeferredMessages {
    entries: BTreeMap<PageId, Box<Entry>>,
    /// Each page with a delayed message is either here, or in `due`.
    timers: BTreeSet<(Millis, PageId)>,
    /// In the order of the log, so that messages with the same time keep their order.
    due: BTreeSet<PageId>,
    listed_count: usize,
    blocked_count: u64,
    now: Millis,
}

impl DeferredMessages {
    pub(crate) fn now(&self) -> Millis {
        self.now
    }

    pub(crate) fn set_time(&mut self, now: Millis) {
        if now < self.now {
            for id in std::mem::take(&mut self.due) {
                self.timers.extend(self.entries[&id].timer().map(|timer| (timer, id)));
            }
        }
        self.now = now;
        while let Some(&(timer, id)) = self.timers.first()
            && timer <= now
        {
            self.timers.pop_first();
            self.due.insert(id);
        }
    }

    /// How long it is until the next page is due.
    pub(crate) fn time_to_next(&self) -> Option<Millis> {
        self.timers.first().map(|(timer, _)| timer.saturating_sub(self.now))
    }

    pub(crate) fn bytes(&self) -> u64 {
        let listed_bytes = (self.listed_count * size_of::<DelayedMessage>()) as u64;
        self.entries.len() as u64 * PAGE_BYTES + listed_bytes + self.blocked_bytes()
    }

    pub(crate) fn blocked_bytes(&self) -> u64 {
        self.blocked_count * BLOCKED_MESSAGE_BYTES
    }

    /// Changes a page, and keeps the indexes right.
    fn change<T>(&mut self, id: PageId, change: impl FnOnce(&mut Entry) -> T) -> T {
        let entry = self.entries.entry(id).or_default();
        let timer_before = entry.timer();
        self.listed_count -= entry.listed.len();
        let result = change(entry);
        if entry.page.delayed.is_empty() {
            entry.listed = Vec::new();
            entry.unlisted_due = None;
            entry.page.earliest_due = 0;
            entry.page.latest_due = 0;
        }
        self.listed_count += entry.listed.len();

        if entry.timer() != timer_before {
            if let Some(timer) = timer_before {
                self.timers.remove(&(timer, id));
                self.due.remove(&id);
            }
            match entry.timer() {
                Some(timer) if timer <= self.now => self.due.extend([id]),
                timer => self.timers.extend(timer.map(|timer| (timer, id))),
            }
        }
        if entry.page.is_empty() {
            self.entries.remove(&id);
        }
        self.check(id);
        result
    }

    /// Asserts what the fields promise about one page.
    fn check(&self, id: PageId) {
        let Some(entry) = self.entries.get(&id) else {
            return debug_assert!(!self.due.contains(&id), "{id:?} is due without a message");
        };
        let Entry { page, listed, .. } = &**entry;
        debug_assert!(
            entry.timer().is_none_or(|timer| self.timers.contains(&(timer, id)) != self.due.contains(&id)),
            "{id:?} has a delayed message, so it either waits or is due"
        );
        debug_assert!(listed.is_sorted_by_key(|message| message.offset), "{id:?} is listed out of order");
        debug_assert!(
            listed.iter().all(|message| page.delayed.contains(message.offset) && message.due >= page.earliest_due),
            "{id:?} lists a message that is not delayed, or is due before the page"
        );
    }

    pub(crate) fn load(&mut self, id: PageId, page: DeferredPage) {
        self.blocked_count += page.blocked.count();
        self.change(id, |entry| *entry = Entry { page, unlisted_due: Some(page.earliest_due), ..Entry::default() });
    }

    pub(crate) fn page(&self, id: PageId) -> DeferredPage {
        self.entries.get(&id).map(|entry| entry.page).unwrap_or_default()
    }

    /// The pages that may have any of these offsets, ascending.
    pub(crate) fn pages(
        &self,
        stream_partition: StreamPartition,
        offsets: &Range<Offset>,
    ) -> impl Iterator<Item = (PageId, &DeferredPage)> + use<'_> {
        self.entries.range(PageId::covering(stream_partition, offsets)).map(|(id, entry)| (*id, &entry.page))
    }

    pub(crate) fn first(&self, stream_partition: StreamPartition) -> Option<Offset> {
        let (id, page) = self.pages(stream_partition, &ALL_OFFSETS).next()?;
        [page.delayed, page.blocked].iter().filter_map(|set| set.offsets(id.number).next()).min()
    }

    pub(crate) fn contains(&self, stream_partition: StreamPartition, offset: Offset) -> bool {
        let page = self.page(PageId::of(stream_partition, offset));
        page.delayed.contains(offset) || page.blocked.contains(offset)
    }

    /// Removes the messages of a page that are among `offsets`, and returns how many of them were waiting.
    pub(crate) fn remove(&mut self, id: PageId, offsets: &Range<Offset>) -> u64 {
        self.blocked_count -= self.page(id).blocked.count();
        let count = self.change(id, |entry| {
            entry.listed.retain(|message| !offsets.contains(&message.offset));
            entry.page.remove(id.number, offsets)
        });
        self.blocked_count += self.page(id).blocked.count();
        count
    }

    pub(crate) fn block(&mut self, stream_partition: StreamPartition, offset: Offset) {
        self.entries.entry(PageId::of(stream_partition, offset)).or_default().page.blocked.insert(offset);
        self.blocked_count += 1;
    }

    pub(crate) fn exhaust(&mut self, stream_partition: StreamPartition, offset: Offset) {
        self.change(PageId::of(stream_partition, offset), |entry| entry.page.exhausted.insert(offset));
    }

    /// Takes out the exhausted messages among `offsets`.
    pub(crate) fn take_exhausted(&mut self, stream_partition: StreamPartition, offsets: &Range<Offset>) -> Vec<Offset> {
        let listed = self.pages(stream_partition, offsets).flat_map(|(id, page)| page.exhausted.offsets(id.number));
        let taken = Vec::from_iter(listed.filter(|offset| offsets.contains(offset)));
        for &offset in &taken {
            self.change(PageId::of(stream_partition, offset), |entry| entry.page.exhausted.remove(offset));
        }
        taken
    }

    /// Returns whether the message was blocked.
    pub(crate) fn unblock(&mut self, stream_partition: StreamPartition, offset: Offset) -> bool {
        let was_blocked = self.change(PageId::of(stream_partition, offset), |entry| entry.page.blocked.remove(offset));
        self.blocked_count -= u64::from(was_blocked);
        was_blocked
    }

    /// The blocked messages among `offsets`, ascending.
    pub(crate) fn blocked(
        &self,
        stream_partition: StreamPartition,
        offsets: Range<Offset>,
    ) -> impl Iterator<Item = Offset> {
        let pages = self.pages(stream_partition, &offsets);
        pages.flat_map(|(id, page)| page.blocked.offsets(id.number)).filter(move |offset| offsets.contains(offset))
    }

    pub(crate) fn delay(&mut self, stream_partition: StreamPartition, offset: Offset, due: Millis) {
        self.change(PageId::of(stream_partition, offset), |Entry { page, unlisted_due, .. }| {
            page.earliest_due = if page.delayed.is_empty() { due } else { page.earliest_due.min(due) };
            page.latest_due = page.latest_due.max(due);
            page.delayed.insert(offset);
            *unlisted_due = Some(unlisted_due.map_or(due, |earliest| earliest.min(due)));
        });
    }

    pub(crate) fn postpone(&mut self, id: PageId, pause: Millis) {
        let until = self.now.saturating_add(pause);
        self.change(id, |entry| entry.postponed_until = until);
    }

    /// The first due page of each partition that has one.
    pub(crate) fn due_pages(&self) -> impl Iterator<Item = PageId> {
        let of_next_partition = |id: &PageId| self.due.range(PageId { number: u64::MAX, ..*id }..).next().copied();
        std::iter::successors(self.due.first().copied(), of_next_partition)
    }

    /// Whether a message of the page may be due that is not listed.
    pub(crate) fn needs_read(&self, id: PageId) -> bool {
        self.entries.get(&id).and_then(|entry| entry.unlisted_due).is_some_and(|due| due <= self.now)
    }

    /// Takes all delayed messages that a read of the page has found. It lists those that are due, and `ahead` more.
    /// Returns how many delayed messages the log no longer has.
    pub(crate) fn list(&mut self, id: PageId, mut found: Vec<DelayedMessage>, ahead: usize) -> u64 {
        let now = self.now;
        self.change(id, |entry| {
            let before = std::mem::take(&mut entry.page.delayed);
            found.retain(|message| before.contains(message.offset));
            found.iter().for_each(|message| entry.page.delayed.insert(message.offset));

            found.sort_by_key(|message| message.due);
            let listed_count = found.partition_point(|message| message.due <= now) + ahead;
            entry.page.earliest_due = found.first().map_or(0, |message| message.due);
            entry.unlisted_due = found.get(listed_count).map(|message| message.due);
            found.truncate(listed_count);
            found.sort_by_key(|message| message.offset);
            found.shrink_to_fit();
            entry.listed = found;
            before.count() - entry.page.delayed.count()
        })
    }

    /// Takes out up to `limit` listed messages that are due, in the order of the log.
    pub(crate) fn take_due(&mut self, id: PageId, limit: u64) -> Vec<DelayedMessage> {
        let now = self.now;
        let limit = usize::try_from(limit).unwrap_or(usize::MAX);
        self.change(id, |Entry { page, listed, unlisted_due, .. }| {
            let due = Vec::from_iter(listed.extract_if(.., |message| message.due <= now).take(limit));
            listed.shrink_to_fit();
            for message in &due {
                page.delayed.remove(message.offset);
            }
            page.earliest_due = listed.iter().map(|message| message.due).chain(*unlisted_due).min().unwrap_or(0);
            due
        })
    }
}
