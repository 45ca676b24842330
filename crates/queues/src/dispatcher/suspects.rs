//! Delivers suspects apart from each other, so that a bad one fails alone, and keeps them from starving the rest.
//!
//! | the worker | a suspect | an isolated suspect |
//! |---|---|---|
//! | takes batches | is a batch of its own | is a batch of its own |
//! | runs jobs side by side | runs beside ordinary messages | waits until the worker holds nothing |

use liftbridge_coordinator::Millis;

use super::workers::{Draining, Worker};
use super::{Dispatcher, Offer, WorkerId, WorkerKind, millis};
use crate::pending_ranges::RangeKind;

const SUSPECT_KINDS: [RangeKind; 2] = [RangeKind::Suspect, RangeKind::Isolated];
/// An outage makes suspects of all messages, and one at a time would be slow afterwards. So with each so many suspects
/// that are acked in a row, a worker may hold one more.
const ACKS_PER_EXTRA_SUSPECT: u64 = 16;
/// When only suspects were delivered for this long, ordinary messages go first once.
const TURN_TIME: Millis = 1000;

fn needs_whole_worker(kind: RangeKind, worker: &Worker) -> bool {
    kind == RangeKind::Isolated || worker.kind.takes_batches()
}

impl Dispatcher {
    /// Chooses between a suspect, the offer of ordinary messages, and nothing.
    pub(super) fn suspect_or(&self, ordinary: Option<Offer>, id: WorkerId, worker: &Worker) -> Option<Offer> {
        let held = self.pending.held_counts(id);
        let is_taken = SUSPECT_KINDS.iter().any(|kind| held.of(*kind) > 0 && needs_whole_worker(*kind, worker));
        let suspects_max = 1 + self.suspects.acks_in_a_row / ACKS_PER_EXTRA_SUSPECT;
        let room = suspects_max.saturating_sub(held.total() - held.of(RangeKind::Ordinary));
        let is_turn_over = self.suspects.turn_began_at.is_some_and(|began_at| self.now >= began_at + TURN_TIME);

        if room > 0 && !(is_turn_over && ordinary.is_some()) {
            for kind in SUSPECT_KINDS {
                let Some(offer) = self.offer_suspect(worker, kind) else { continue };
                let fits = if needs_whole_worker(kind, worker) { held.total() == held.of(kind) } else { !is_taken };
                if fits {
                    return Some(Offer { count_max: offer.count_max.min(room), ..offer });
                }
                if self.suspects.draining.is_some_and(|draining| draining.worker == id && self.now < draining.until) {
                    return None;
                }
            }
        }
        if is_taken { None } else { ordinary }
    }

    fn offer_suspect(&self, worker: &Worker, kind: RangeKind) -> Option<Offer> {
        if worker.kind == WorkerKind::RestOfBatch { None } else { self.offer_available(worker, kind) }
    }

    /// Begins to drain this worker if a suspect needs that, and no other worker is being drained.
    pub(super) fn consider_draining(&mut self, id: WorkerId) {
        let Some(worker) = self.workers.all.get(&id) else { return };
        let lock = millis(self.settings.lock);
        let may_begin = match self.suspects.draining {
            None => true,
            // This worker was drained, and is still busy. It gets ordinary messages for the
            // same time before it is drained again, so that one long job does not starve it.
            Some(draining) if draining.worker == id => self.now >= draining.until + draining.length,
            Some(draining) => self.now >= draining.until,
        };
        let is_needed = |kind| needs_whole_worker(kind, worker) && self.offer_suspect(worker, kind).is_some();
        if !SUSPECT_KINDS.into_iter().any(is_needed) {
            self.suspects.stop_draining(id);
        } else if may_begin {
            let length = self.suspects.draining.map_or(lock, |before| before.length * 2);
            self.suspects.draining = Some(Draining { worker: id, until: self.now + length, length });
        }
    }

    pub(super) fn on_delivery(&mut self, worker: WorkerId, kind: RangeKind) {
        if kind == RangeKind::Ordinary {
            self.suspects.turn_began_at = None;
        } else {
            self.suspects.turn_began_at.get_or_insert(self.now);
            if self.workers.all.get(&worker).is_some_and(|worker| needs_whole_worker(kind, worker)) {
                self.suspects.draining = None;
            }
        }
    }
}
