//! Sends each outcome until a server confirms it, or its time is over.

use std::ops::Range;

use liftbridge_proto::v1::QueueOutcome;
use liftbridge_types::Offset;
use tokio::time::Instant;

use super::{Desk, Handout, Held, Link, Sent, Source, Stage};
use crate::queues::outbox::{Outcome, Receipt, Request};

impl Handout {
    pub(in crate::queues) fn settle(&self, offset: Offset, outcome: Outcome) -> Receipt {
        let Some(shared) = self.shared.upgrade() else { return Receipt::in_doubt() };
        let mut desk = shared.desk.lock();
        let receipt = desk.send(&self.source, offset.get()..offset.next().get(), outcome);
        desk.begun_count -= 1;
        if self.source.is_suspect {
            desk.forget_suspects(1);
        }
        desk.plan();
        receipt
    }
}

impl Desk {
    /// Prefers the server that has delivered the messages, because it most likely leads their partition.
    fn send(&mut self, source: &Source, offsets: Range<u64>, outcome: Outcome) -> Receipt {
        if self.stage == Stage::Finished {
            return Receipt::in_doubt();
        }
        let Some(link) = self.links.get_mut(&source.server).filter(|link| link.is_connected) else {
            self.wake_links();
            return self.detoured.push(source.id, offsets, outcome);
        };
        if link.outcomes.requests.is_empty() {
            link.has_work.notify_one();
        }
        link.outcomes.push(source.id, offsets, outcome)
    }

    /// Releases the messages of a handout that are not begun. It keeps the offsets of the others.
    pub(super) fn release(&mut self, held: &mut Held) {
        let mut left = std::mem::take(&mut held.unbegun_count) as u64;
        while left > 0
            && let Some(range) = held.offsets.pop()
        {
            let start = range.end - left.min(range.end - range.start);
            left -= range.end - start;
            self.send(&held.source, start..range.end, Outcome::plain(QueueOutcome::Release));
            if range.start < start {
                held.offsets.push(range.start..start);
            }
        }
    }

    /// Releases what is not begun of the chosen handouts, and frees its places.
    pub(super) fn release_unbegun(&mut self, is_chosen: impl Fn(&Held) -> bool) {
        for mut held in std::mem::take(&mut self.unbegun) {
            if !is_chosen(&held) {
                self.unbegun.push_back(held);
                continue;
            }
            self.unbegun_count -= held.unbegun_count;
            if held.source.is_suspect {
                self.forget_suspects(held.unbegun_count);
            }
            self.release(&mut held);
            self.begun.push(held);
        }
    }

    /// The position of the first detoured request for this server. One that has left a request in doubt may be cut off
    /// from the leader, so another one gets it next.
    pub(super) fn next_detoured(&self, server: &str) -> Option<usize> {
        let fits = |request: &Request| request.sent_to.as_deref() != Some(server) || self.connected_count() == 1;
        self.detoured.requests.iter().position(fits)
    }

    pub(super) fn repeat_outcomes(&mut self, now: Instant) {
        self.detoured.requests.extend(self.in_doubt.drain(..));
        self.detoured.requests.retain(|request| !request.is_overdue(now));
        for request in &mut self.detoured.requests {
            request.seal();
        }
        if !self.detoured.requests.is_empty() {
            self.wake_links();
        }
        for link in self.links.values_mut() {
            link.outcomes.requests.retain(|request| !request.is_overdue(now));
            for sent in &mut link.unanswered {
                if matches!(sent, Sent::Outcomes(request) if request.is_overdue(now)) {
                    *sent = Sent::Overdue;
                }
            }
        }
    }

    pub(super) fn has_unconfirmed_outcomes(&self) -> bool {
        let is_busy = |link: &Link| {
            !link.outcomes.requests.is_empty() || link.unanswered.iter().any(|sent| matches!(sent, Sent::Outcomes(_)))
        };
        // A release is not worth a wait for a server: the end of the lock frees the message too.
        let counts = |request: &Request| self.connected_count() > 0 || !request.has_only_releases();
        self.links.values().any(is_busy) || self.detoured.requests.iter().chain(&self.in_doubt).any(counts)
    }
}
