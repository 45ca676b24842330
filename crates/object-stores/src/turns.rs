//! Lets fewer requests run at once while a store throttles.
//!
//! There is no limit until the store throttles a request. That halves the number of parallel requests. The limit then
//! grows by one after as many answers as it allows requests. Reads go first, then uploads, then lists and deletions.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use liftbridge_tiered_storage::Operation;
use tokio::sync::watch;

/// A request begins after this time even without a turn. Otherwise busy readers could hold up uploads until the disk is
/// full.
const WAIT_MAX: Duration = Duration::from_secs(5);

/// The most urgent first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Urgency {
    Read,
    Upload,
    Upkeep,
}

/// A request's place in the queue.
type Ticket = (Urgency, u64);

#[derive(Debug, Default)]
struct Queue {
    limit: Option<usize>,
    /// The answers since the limit last changed.
    answers: usize,
    halvings: u64,
    tickets: u64,
    waiting: BTreeSet<Ticket>,
    /// With the number of halvings before each one began.
    running: BTreeMap<Ticket, u64>,
}

impl Queue {
    fn join(&mut self, operation: Operation) -> Ticket {
        let urgency = match operation {
            Operation::Get => Urgency::Read,
            Operation::Put => Urgency::Upload,
            Operation::List | Operation::Delete => Urgency::Upkeep,
        };
        self.tickets += 1;
        self.waiting.insert((urgency, self.tickets));
        self.admit();
        (urgency, self.tickets)
    }

    fn admit(&mut self) {
        while let Some(&ticket) = self.waiting.first() {
            // An upload or a list can take minutes, so only requests that are at least as urgent count.
            let running = self.running.range(..=(ticket.0, u64::MAX)).count();
            if self.limit.is_some_and(|limit| running >= limit) {
                return;
            }
            self.begin(ticket);
        }
    }

    fn begin(&mut self, ticket: Ticket) {
        if self.waiting.remove(&ticket) {
            self.running.insert(ticket, self.halvings);
        }
    }

    fn note_answer(&mut self, ticket: Ticket, is_throttled: bool) {
        // The answer to a request from before the last halving says nothing about the present limit.
        if self.running.get(&ticket) != Some(&self.halvings) {
            return;
        }
        if is_throttled {
            let parallel = self.running.len().min(self.limit.unwrap_or(usize::MAX));
            (self.limit, self.answers) = (Some((parallel / 2).max(1)), 0);
            self.halvings += 1;
        } else if let Some(limit) = self.limit {
            self.answers += 1;
            if self.answers >= limit {
                (self.limit, self.answers) = (Some(limit + 1), 0);
            }
        }
    }

    fn leave(&mut self, ticket: Ticket) {
        self.waiting.remove(&ticket);
        self.running.remove(&ticket);
        self.admit();
    }
}

/// The requests to one store.
#[derive(Debug, Default)]
pub(crate) struct Turns(watch::Sender<Queue>);

/// The right to send one request. Dropping it lets the next request begin.
pub(crate) struct Turn<'a> {
    queue: &'a watch::Sender<Queue>,
    ticket: Ticket,
}

impl Turns {
    /// Waits for a turn, at most for [`WAIT_MAX`]. Cancel safe.
    pub(crate) async fn take(&self, operation: Operation) -> Turn<'_> {
        let mut ticket = (Urgency::Read, 0);
        self.0.send_modify(|queue| ticket = queue.join(operation));
        let (turn, mut changes) = (Turn { queue: &self.0, ticket }, self.0.subscribe());
        let admitted = changes.wait_for(|queue| queue.running.contains_key(&ticket));
        if tokio::time::timeout(WAIT_MAX, admitted).await.is_err() {
            self.0.send_modify(|queue| queue.begin(ticket));
        }
        turn
    }
}

impl Turn<'_> {
    /// Ends the turn of a request that the store has answered.
    pub(crate) fn end(self, is_throttled: bool) {
        self.queue.send_modify(|queue| queue.note_answer(self.ticket, is_throttled));
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        self.queue.send_modify(|queue| queue.leave(self.ticket));
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::{Instant, timeout};

    use super::*;

    fn answer(queue: &mut Queue, ticket: Ticket, is_throttled: bool) {
        queue.note_answer(ticket, is_throttled);
        queue.leave(ticket);
    }

    #[test]
    fn a_burst_of_refusals_halves_the_requests_once_and_answers_bring_them_back() {
        let mut queue = Queue::default();
        let burst: Vec<_> = (0..16).map(|_| queue.join(Operation::Get)).collect();
        assert_eq!(queue.running.len(), 16);
        for ticket in burst {
            answer(&mut queue, ticket, true);
        }
        let later: Vec<_> = (0..20).map(|_| queue.join(Operation::Get)).collect();
        assert_eq!(queue.running.len(), 8);
        for ticket in &later[..8] {
            answer(&mut queue, *ticket, false);
        }
        assert_eq!(queue.running.len(), 9);
        answer(&mut queue, later[8], true);
        assert_eq!(queue.limit, Some(4));
    }

    #[test]
    fn reads_go_before_uploads_and_uploads_before_deletions() {
        let mut queue = Queue { limit: Some(1), ..Queue::default() };
        let operations = [Operation::Put, Operation::Delete, Operation::Put, Operation::Get, Operation::Get];
        let [upload, deletion, later_upload, read, later_read] = operations.map(|operation| queue.join(operation));
        let running = |queue: &Queue| queue.running.keys().copied().collect::<Vec<_>>();
        assert_eq!(running(&queue), [read, upload], "a read does not wait for the end of an upload");
        queue.leave(upload);
        for ticket in [read, later_read, later_upload, deletion] {
            assert_eq!(running(&queue), [ticket]);
            queue.leave(ticket);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_upload_does_not_wait_for_ever_and_a_cancelled_request_keeps_no_place() {
        let turns = Turns::default();
        turns.take(Operation::Get).await.end(true);
        let (read, began) = (turns.take(Operation::Get).await, Instant::now());
        assert!(timeout(Duration::ZERO, turns.take(Operation::Get)).await.is_err());
        drop((turns.take(Operation::Put).await, read));
        assert_eq!(began.elapsed(), WAIT_MAX);
        assert!(timeout(Duration::ZERO, turns.take(Operation::Delete)).await.is_ok());
    }
}
