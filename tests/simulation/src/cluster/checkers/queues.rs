//! Rules for each message of a queue:
//!
//! - It has one end: one answered ack, or one dead letter. It does not come again after that ack.
//! - Only its newest ticket counts.
//! - One leadership delivers it at most [`TRIES`] times, besides releases, and keeps the delay of each retry.
//!
//! Answers arrive in any order, so each new fact is checked against all earlier ones.

use std::collections::BTreeMap;
use std::time::Duration;

use liftbridge_queues::{Ticket, Verdict as Outcome};

use super::Verdict;

/// The settings of the queue.
pub(in crate::cluster) const TRIES: u16 = 3;
pub(in crate::cluster) const RETRY: Duration = Duration::from_millis(400);
/// Servers count time in milliseconds.
const ROUNDING: Duration = Duration::from_millis(2);

/// When a request was sent, and when its answer came.
#[derive(Clone, Copy, Debug)]
pub(in crate::cluster) struct Exchange {
    pub(in crate::cluster) sent_at: Duration,
    pub(in crate::cluster) answered_at: Duration,
}

/// A message in the answer to a take.
#[derive(Clone, Copy, Debug)]
pub(in crate::cluster) struct DeliveredMessage {
    pub(in crate::cluster) ticket: Ticket,
    pub(in crate::cluster) tries: u16,
    /// The number in its value.
    pub(in crate::cluster) number: u64,
}

/// One attempt of a message.
#[derive(Debug)]
struct Try {
    taken: Exchange,
    /// What its worker has sent. It may count without an answer.
    sent: Option<Outcome>,
    confirmed: Option<Exchange>,
}

#[derive(Debug, Default)]
struct History {
    /// By the serials of their tickets.
    tries: BTreeMap<u64, Try>,
    letter_count: u64,
}

/// The messages of the queue, by their numbers.
#[derive(Debug, Default)]
pub(in crate::cluster) struct QueuedMessages {
    messages: BTreeMap<u64, History>,
}

/// The upper bits of a serial name the leadership that has made it. Within one, serials rise.
fn leadership_of(serial: u64) -> u64 {
    serial >> 30
}

impl Try {
    fn confirmed_as(&self, is_wanted: fn(&Outcome) -> bool) -> Option<Exchange> {
        if self.sent.as_ref().is_some_and(is_wanted) { self.confirmed } else { None }
    }

    fn acked(&self) -> Option<Exchange> {
        self.confirmed_as(|outcome| *outcome == Outcome::Ack)
    }

    fn retried(&self) -> Option<Exchange> {
        self.confirmed_as(|outcome| matches!(outcome, Outcome::Retry { .. }))
    }
}

impl History {
    /// The later attempts under the same leadership.
    fn after(&self, serial: u64) -> impl Iterator<Item = &Try> {
        let later = self.tries.range(serial + 1..);
        later.take_while(move |(other, _)| leadership_of(**other) == leadership_of(serial)).map(|(_, it)| it)
    }

    fn check(&self, clocks_differ_by: Duration) -> Verdict {
        let ack_count = self.tries.values().filter_map(Try::acked).count();
        if ack_count + usize::from(self.letter_count > 0) > 1 {
            return Err("has two ends".to_owned());
        }
        for (serial, own) in &self.tries {
            let next = self.after(*serial).next();
            let mut later =
                self.tries.values().filter(|it| own.confirmed.is_some_and(|at| at.answered_at < it.taken.sent_at));
            if own.acked().is_some() && (next.is_some() || later.next().is_some()) {
                return Err("comes again after its ack".to_owned());
            }
            if own.confirmed.zip(next).is_some_and(|(settled, next)| next.taken.answered_at < settled.sent_at) {
                return Err("is settled with an old ticket".to_owned());
            }
            let counted = self.after(*serial).chain([own]).filter(|it| it.sent != Some(Outcome::Release));
            if counted.count() > TRIES.into() {
                return Err("has too many tries".to_owned());
            }
            let due = own.retried().map(|retry| (retry.sent_at + RETRY).saturating_sub(ROUNDING + clocks_differ_by));
            if due.zip(next).is_some_and(|(due, next)| next.taken.answered_at < due) {
                return Err("comes before its delay is over".to_owned());
            }
        }
        Ok(())
    }
}

impl QueuedMessages {
    pub(in crate::cluster) fn on_delivered(
        &mut self,
        DeliveredMessage { ticket, tries, number }: DeliveredMessage,
        taken: Exchange,
    ) -> Verdict {
        let own = Try { taken, sent: None, confirmed: None };
        match self.messages.entry(number).or_default().tries.insert(ticket.serial, own) {
            Some(_) => Err(format!("two workers have the ticket {ticket}")),
            None if !(1..=TRIES).contains(&tries) => Err(format!("{ticket} is delivered as attempt {tries}")),
            None => Ok(()),
        }
    }

    pub(in crate::cluster) fn on_sent(&mut self, delivered: DeliveredMessage, outcome: Outcome) {
        self.try_of(delivered).sent = Some(outcome);
    }

    pub(in crate::cluster) fn on_confirmed(&mut self, delivered: DeliveredMessage, exchange: Exchange) {
        self.try_of(delivered).confirmed.get_or_insert(exchange);
    }

    fn try_of(&mut self, DeliveredMessage { ticket, number, .. }: DeliveredMessage) -> &mut Try {
        self.messages.get_mut(&number).and_then(|it| it.tries.get_mut(&ticket.serial)).expect("it was delivered")
    }

    /// Returns how many dead letters the message has now.
    pub(in crate::cluster) fn on_letter(&mut self, number: u64) -> u64 {
        let history = self.messages.entry(number).or_default();
        history.letter_count += 1;
        history.letter_count
    }

    /// Checks all that is known about a message. A clock that jumps ahead shortens a delay.
    pub(in crate::cluster) fn check(&self, number: u64, clocks_differ_by: Duration) -> Verdict {
        let history = &self.messages[&number];
        history.check(clocks_differ_by).map_err(|broken| format!("message {number} {broken}: {history:?}"))
    }

    /// When the attempt before this one was confirmed as a retry, under the same leadership.
    pub(in crate::cluster) fn retried_before(
        &self,
        DeliveredMessage { ticket, number, .. }: DeliveredMessage,
    ) -> Option<Duration> {
        let (serial, before) = self.messages[&number].tries.range(..ticket.serial).next_back()?;
        if leadership_of(*serial) != leadership_of(ticket.serial) {
            return None;
        }
        before.retried().map(|retry| retry.answered_at)
    }

    /// Whether it is a dead letter, or a worker has sent an ack for it.
    pub(in crate::cluster) fn may_have_ended(&self, number: u64) -> bool {
        let is_acked = |history: &History| history.tries.values().any(|it| it.sent == Some(Outcome::Ack));
        self.messages.get(&number).is_some_and(|history| history.letter_count > 0 || is_acked(history))
    }
}
