//! Rules for the attempts of each message:
//!
//! - It has one end: one confirmed ack, or one dead letter. It does not come again after that ack.
//! - Nor does it after a share session's ack or reject was confirmed.
//! - Only its newest ticket counts. The next leader may know only an older one, because a delivery waits for no write.
//! - One leadership delivers it at most [`TRIES`] times, and keeps the delay of each retry. Releases do not count, nor
//!   does a last attempt beside other messages, whose failure may be their fault.
//!
//! Each request that may have revived the message allows one more end, and all attempts again.

use std::time::Duration;

use liftbridge_queues::Verdict as Outcome;

use super::{Exchange, Handle, Position, RETRY, ROUNDING, TRIES, Verdict};

/// One attempt of a message.
#[derive(Debug)]
pub(super) struct Try {
    pub(super) handle: Handle,
    pub(super) delivery_count: u16,
    /// How many messages its worker holds. Each worker takes only once.
    pub(super) batch_size: usize,
    pub(super) taken: Exchange,
    /// What its worker has sent. It may count without an answer.
    pub(super) sent: Option<Outcome>,
    pub(super) confirmed: Option<Exchange>,
    /// Whether its partition got another leader before that.
    pub(super) has_outlasted_leader: bool,
}

/// What has happened to one message.
#[derive(Debug, Default)]
pub(super) struct History {
    pub(super) position: Option<Position>,
    /// In the order of their serials.
    pub(super) tries: Vec<Try>,
    /// When its dead letters were committed.
    pub(super) letters: Vec<Duration>,
}

impl Try {
    fn serial(&self) -> Option<u64> {
        match self.handle {
            Handle::Ticket(ticket) => Some(ticket.serial),
            Handle::Session(_) => None,
        }
    }

    /// The upper bits of a serial name the leadership that has made it. Within one, serials rise.
    fn shares_leadership(&self, other: &Self) -> bool {
        self.serial().zip(other.serial()).is_some_and(|(own, other)| own >> 30 == other >> 30)
    }

    fn is_acked_by_ticket(&self) -> bool {
        self.serial().is_some() && self.confirmed.is_some() && self.sent == Some(Outcome::Ack)
    }

    /// As in Kafka, a session's outcome is also confirmed if the message was done before. So it is no end of its own.
    fn is_finished_by_session(&self) -> bool {
        let is_final = matches!(self.sent, Some(Outcome::Ack | Outcome::Reject { .. }));
        self.serial().is_none() && self.confirmed.is_some() && is_final
    }

    fn retried(&self) -> Option<Exchange> {
        self.confirmed.filter(|_| matches!(self.sent, Some(Outcome::Retry { .. })))
    }

    fn must_count(&self) -> bool {
        let may_be_repeated = self.delivery_count == TRIES && self.batch_size > 1;
        self.sent != Some(Outcome::Release) && !may_be_repeated
    }
}

impl History {
    pub(super) fn add(&mut self, new: Try) {
        self.tries.push(new);
        self.tries.sort_by_key(Try::serial);
    }

    /// The later attempts under the same leadership.
    fn after<'a>(&'a self, own: &'a Try) -> impl Iterator<Item = &'a Try> {
        self.tries.iter().filter(|other| own.shares_leadership(other) && other.serial() > own.serial())
    }

    /// The next attempt, if the leader that got the outcome of this one must know both.
    fn successor<'a>(&'a self, own: &'a Try) -> Option<&'a Try> {
        if own.has_outlasted_leader { None } else { self.after(own).next() }
    }

    /// Whether the message came again after the outcome of this attempt.
    fn is_followed(&self, own: &Try) -> bool {
        let is_later = |other: &Try| own.confirmed.is_some_and(|settled| settled.answered_at < other.taken.sent_at);
        self.successor(own).is_some() || self.tries.iter().any(is_later)
    }

    pub(super) fn check(&self, revival_count: usize, clocks_differ_by: Duration) -> Verdict {
        let acks = Vec::from_iter(self.tries.iter().filter(|own| own.is_acked_by_ticket()));
        if acks.len() + usize::from(!self.letters.is_empty()) > 1 + revival_count {
            return Err("has too many ends".to_owned());
        }
        if acks.iter().filter(|own| self.is_followed(own)).count() > revival_count {
            return Err("comes again after its ack".to_owned());
        }
        for own in &self.tries {
            if revival_count == 0 && own.is_finished_by_session() && self.is_followed(own) {
                return Err("comes again after a share session has finished it".to_owned());
            }
            let counted = self.after(own).chain([own]).filter(|it| it.must_count());
            if counted.count() > usize::from(TRIES) * (1 + revival_count) {
                return Err("has too many tries".to_owned());
            }
            let Some(next) = self.successor(own) else { continue };
            if own.confirmed.is_some_and(|settled| next.taken.answered_at < settled.sent_at) {
                return Err("is settled with an old ticket".to_owned());
            }
            let due = own.retried().map(|retry| (retry.sent_at + RETRY).saturating_sub(ROUNDING + clocks_differ_by));
            if revival_count == 0 && due.is_some_and(|due| next.taken.answered_at < due) {
                return Err("comes before its delay is over".to_owned());
            }
        }
        Ok(())
    }

    pub(super) fn retried_before(&self, handle: Handle) -> Option<Duration> {
        let index = self.tries.iter().position(|own| own.handle == handle)?;
        let before = self.tries[..index].last().filter(|before| before.shares_leadership(&self.tries[index]))?;
        before.retried().map(|retry| retry.answered_at)
    }

    /// Whether it has a dead letter, or a worker has sent an ack for it. Ends from before `revived_at` do not count.
    pub(super) fn may_have_ended(&self, revived_at: Option<Duration>) -> bool {
        let since = revived_at.unwrap_or_default();
        self.letters.iter().any(|at| *at > since)
            || self.tries.iter().any(|own| own.sent == Some(Outcome::Ack) && own.taken.answered_at >= since)
    }
}
