//! Lets fewer requests run at once while a store throttles.
//!
//! There is no limit until the store throttles a request. That halves the number of parallel requests. The limit then
//! grows by one after as many answers as it allows requests. Reads go first, then uploads, then lists and deletions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};

use liftbridge_tiered_storage::Operation;
use tokio::sync::watch;

/// One long upload or list must not hold up all other requests.
const LIMIT_MIN: usize = 2;

/// How many later reads may overtake a request. Without a bound, readers could hold up uploads until the disk is full.
fn overtakers_max(operation: Operation) -> u64 {
    match operation {
        Operation::Get => 0,
        Operation::Put => 4,
        Operation::List | Operation::Delete => 16,
    }
}

/// Requests begin in the order of their tickets. A repeated request keeps its ticket, so it goes before newer ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Ticket {
    place: u64,
    number: u64,
    is_read: bool,
}

impl Ticket {
    fn new(number: u64, operation: Operation) -> Self {
        Self { place: number + overtakers_max(operation), number, is_read: operation == Operation::Get }
    }
}

#[derive(Debug, Default)]
struct Queue {
    limit: Option<usize>,
    /// The answers since the limit last changed.
    answers: usize,
    halvings: u64,
    waiting: BTreeSet<Ticket>,
    /// With the number of halvings before each one began.
    running: BTreeMap<Ticket, u64>,
}

impl Queue {
    fn join(&mut self, ticket: Ticket) {
        self.waiting.insert(ticket);
        self.admit();
    }

    fn admit(&mut self) {
        while let Some(ticket) = self.next() {
            self.waiting.remove(&ticket);
            self.running.insert(ticket, self.halvings);
        }
    }

    fn next(&self) -> Option<Ticket> {
        let has_room = self.limit.is_none_or(|limit| self.running.len() < limit);
        // Uploads and lists can take minutes. So one read may always run beside them.
        let is_reading = self.running.keys().any(|ticket| ticket.is_read);
        self.waiting.iter().find(|ticket| has_room || (ticket.is_read && !is_reading)).copied()
    }

    fn note_answer(&mut self, ticket: Ticket, is_throttled: bool) {
        // The answer to a request from before the last halving says nothing about the present limit.
        if self.running.get(&ticket) != Some(&self.halvings) {
            return;
        }
        if is_throttled {
            let parallel = self.running.len().min(self.limit.unwrap_or(usize::MAX));
            (self.limit, self.answers) = (Some(LIMIT_MIN.max(parallel / 2)), 0);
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
pub(crate) struct Turns {
    queue: watch::Sender<Queue>,
    tickets: AtomicU64,
}

/// The right to send one request. Dropping it lets the next request begin.
pub(crate) struct Turn<'a> {
    queue: &'a watch::Sender<Queue>,
    ticket: Ticket,
}

impl Turns {
    pub(crate) fn ticket(&self, operation: Operation) -> Ticket {
        Ticket::new(self.tickets.fetch_add(1, Ordering::Relaxed), operation)
    }

    /// Waits for a turn. Each request before it has a time limit. Cancel safe.
    pub(crate) async fn take(&self, ticket: Ticket) -> Turn<'_> {
        self.queue.send_modify(|queue| queue.join(ticket));
        let turn = Turn { queue: &self.queue, ticket };
        // It fails only without a sender.
        drop(self.queue.subscribe().wait_for(|queue| queue.running.contains_key(&ticket)).await);
        turn
    }
}

impl Turn<'_> {
    /// Adapts the limit to the store's answer.
    pub(crate) fn note_answer(&self, is_throttled: bool) {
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
    use futures_util::FutureExt;

    use super::*;

    /// A ticket after all others in the queue.
    fn join(queue: &mut Queue, operation: Operation) -> Ticket {
        let numbers = queue.waiting.iter().chain(queue.running.keys()).map(|ticket| ticket.number + 1);
        let ticket = Ticket::new(numbers.max().unwrap_or(0), operation);
        queue.join(ticket);
        ticket
    }

    fn answer(queue: &mut Queue, ticket: Ticket, is_throttled: bool) {
        queue.note_answer(ticket, is_throttled);
        queue.leave(ticket);
    }

    fn throttled() -> Queue {
        Queue { limit: Some(LIMIT_MIN), ..Queue::default() }
    }

    #[test]
    fn a_burst_of_refusals_halves_the_requests_once_and_answers_bring_them_back() {
        let mut queue = Queue::default();
        let burst: Vec<_> = (0..16).map(|_| join(&mut queue, Operation::Get)).collect();
        assert_eq!(queue.running.len(), 16);
        for ticket in burst {
            answer(&mut queue, ticket, true);
        }
        let later: Vec<_> = (0..20).map(|_| join(&mut queue, Operation::Get)).collect();
        assert_eq!(queue.running.len(), 8);
        for ticket in &later[..8] {
            answer(&mut queue, *ticket, false);
        }
        assert_eq!(queue.running.len(), 9);
        answer(&mut queue, later[8], true);
        assert_eq!(queue.limit, Some(4));
    }

    #[test]
    fn some_later_reads_overtake_an_upload_and_more_overtake_a_deletion() {
        let mut queue = throttled();
        let [_, mut running, deletion, upload] =
            [Operation::Get, Operation::Get, Operation::Delete, Operation::Put].map(|it| join(&mut queue, it));
        let reads: Vec<_> = (0..16).map(|_| join(&mut queue, Operation::Get)).collect();
        for ticket in [&reads[..3], &[upload], &reads[3..14], &[deletion], &reads[14..]].concat() {
            assert!(!queue.running.contains_key(&ticket));
            queue.leave(std::mem::replace(&mut running, ticket));
            assert!(queue.running.contains_key(&ticket));
        }
    }

    #[test]
    fn one_read_runs_beside_long_requests() {
        let mut queue = throttled();
        let operations = [Operation::Put, Operation::List, Operation::Put, Operation::Get, Operation::Get];
        let tickets = operations.map(|operation| join(&mut queue, operation));
        assert_eq!(tickets.map(|ticket| queue.running.contains_key(&ticket)), [true, true, false, true, false]);
    }

    #[test]
    fn a_cancelled_request_keeps_no_place() {
        let turns = Turns { queue: watch::Sender::new(throttled()), ..Turns::default() };
        let take = || turns.take(turns.ticket(Operation::Get)).now_or_never();
        let running = [take(), take()];
        assert!(take().is_none());
        drop(running);
        assert!([take(), take()].iter().all(Option::is_some));
    }
}
