//! Extends the locks of the messages that a worker holds, and tells a job when its lock is lost.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_proto::v1::{self, QueueOutcome};
use liftbridge_types::Offset;
use tokio::time::Instant;

use super::{Desk, Handout};
use crate::queues::outbox::{HandoutId, Outcome, Request, covers};

/// A lock is extended this many times in its length.
const EXTENSIONS_PER_LOCK: u32 = 3;
/// Also with a long lock, a job soon learns that its lock is lost.
const EXTENSION_INTERVAL_MAX: Duration = Duration::from_secs(5);

impl Desk {
    /// Messages have come with a lock of this length.
    pub(super) fn schedule_extension(&mut self, lock: Duration) {
        self.extension_interval = (lock / EXTENSIONS_PER_LOCK).min(EXTENSION_INTERVAL_MAX);
        let latest = Instant::now() + self.extension_interval;
        self.extend_at = Some(self.extend_at.map_or(latest, |time| time.min(latest)));
    }

    /// Begins the locks of all handouts anew. The leader passes over the messages that are settled.
    pub(super) fn extend(&mut self, now: Instant) {
        self.begun.retain(|held| held.handout.strong_count() > 0);
        let holds_any = !self.begun.is_empty() || !self.unbegun.is_empty();
        self.extend_at = holds_any.then(|| now + self.extension_interval);
        for link in self.links.values_mut() {
            link.extensions.requests.clear();
        }
        let Some(detour) = self.next_detour() else { return };
        for held in self.begun.iter().chain(&self.unbegun) {
            if now.duration_since(held.came_at) >= self.extension_time {
                continue;
            }
            let is_connected = self.links.get(&held.source.server).is_some_and(|link| link.is_connected);
            let server = if is_connected { &held.source.server } else { &detour };
            let Some(link) = self.links.get_mut(server) else { continue };
            for range in &held.offsets {
                link.extensions.push(held.source.id, range.clone(), Outcome::plain(QueueOutcome::Extend));
            }
            link.has_work.notify_one();
        }
    }

    /// The server that stands in for those without a call. They take turns, because one may be cut off from the leader.
    fn next_detour(&mut self) -> Option<Arc<str>> {
        self.extension_count = self.extension_count.wrapping_add(1);
        let turn = self.extension_count.checked_rem(self.connected_count())?;
        let (server, _) = self.links.iter().filter(|(_, link)| link.is_connected).nth(turn)?;
        Some(Arc::clone(server))
    }

    pub(super) fn on_extended(&mut self, request: &Request, results: Vec<v1::RangeResult>) {
        let mut over = BTreeMap::<HandoutId, Vec<v1::OffsetSpan>>::new();
        for (id, result) in request.handouts().zip(results) {
            if result.is_in_doubt {
                self.extend_at = Some(Instant::now());
            }
            if !result.over.is_empty() {
                over.entry(id).or_default().extend(result.over);
            }
        }
        for held in self.begun.iter().chain(&self.unbegun) {
            if let Some(spans) = over.get(&held.source.id)
                && let Some(handout) = held.handout.upgrade()
            {
                handout.mark_over(spans);
            }
        }
        // The last message is not begun, so no outcome has ended its ticket. Another worker may have it by now.
        self.release_unbegun(|held| {
            let Some(spans) = over.get(&held.source.id) else { return false };
            held.offsets.last().is_some_and(|last| covers(spans, last.end - 1))
        });
    }
}

impl Handout {
    fn mark_over(&self, spans: &[v1::OffsetSpan]) {
        let mut over = self.over.lock();
        // Each answer repeats the earlier spans. Merging them bounds the list.
        let mut all = std::mem::take(&mut *over);
        all.extend_from_slice(spans);
        all.sort_by_key(|span| span.start);
        for span in all {
            match over.last_mut() {
                Some(last) if span.start <= last.end => last.end = last.end.max(span.end),
                _ => over.push(span),
            }
        }
        self.has_more_over.notify_waiters();
    }

    pub(in crate::queues) fn is_over(&self, offset: Offset) -> bool {
        covers(&self.over.lock(), offset.get())
    }

    pub(in crate::queues) async fn until_over(&self, offset: Offset) {
        loop {
            let has_more_over = pin!(self.has_more_over.notified());
            if self.is_over(offset) {
                return;
            }
            has_more_over.await;
        }
    }
}
