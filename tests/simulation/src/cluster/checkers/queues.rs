//! What is known about the messages of a queue. Each submodule has the rules of one subject.
//!
//! Answers arrive in any order, so each new fact is checked against all earlier ones.

mod attempts;
mod delays;
mod keys;
mod replays;
mod seeks;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use liftbridge_queues::{StreamPartition, Ticket, Verdict as Outcome};
use liftbridge_types::{Offset, Timestamp};

use super::Verdict;
use crate::cluster::words::PartitionKey;
use attempts::{History, Try};
use delays::DelayedMessage;
use replays::Revival;
use seeks::Seek;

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

/// An offset in a partition of the queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::cluster) struct Position {
    pub(in crate::cluster) partition: PartitionKey,
    pub(in crate::cluster) offset: Offset,
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of {}", self.offset, self.partition)
    }
}

/// A session of one of Kafka's share consumers. Each fetches only once, so it names one attempt of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::cluster) struct ShareSession {
    pub(in crate::cluster) server: u64,
    pub(in crate::cluster) member: u64,
}

/// What a worker needs to settle an attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::cluster) enum Handle {
    Ticket(Ticket),
    Session(ShareSession),
}

/// A message in the answer to a take.
#[derive(Clone, Copy, Debug)]
pub(in crate::cluster) struct DeliveredMessage {
    pub(in crate::cluster) position: Position,
    pub(in crate::cluster) handle: Handle,
    pub(in crate::cluster) tries: u16,
    /// The number in its value.
    pub(in crate::cluster) number: u64,
}

impl DeliveredMessage {
    pub(in crate::cluster) fn with_ticket(ticket: Ticket, tries: u16, number: u64) -> Self {
        let StreamPartition { stream, partition } = ticket.stream_partition;
        let position = Position { partition: PartitionKey { stream, partition }, offset: ticket.offset };
        Self { position, handle: Handle::Ticket(ticket), tries, number }
    }
}

/// The messages of the queue. Most maps have their numbers as keys.
#[derive(Debug, Default)]
pub(in crate::cluster) struct QueuedMessages {
    /// The numbers of the messages below the high watermarks.
    log: BTreeMap<Position, u64>,
    messages: BTreeMap<u64, History>,
    delayed: BTreeMap<u64, DelayedMessage>,
    replays: BTreeMap<u64, Revival>,
    seek: Option<Seek>,
    /// When the newest leadership of each partition began.
    led_since: BTreeMap<PartitionKey, Duration>,
}

impl QueuedMessages {
    /// Notes a message below a high watermark, with its time in the log.
    pub(in crate::cluster) fn on_stored(&mut self, position: Position, number: u64, time: Timestamp) {
        self.history_at(position, number);
        if let Some(delayed) = self.delayed.get_mut(&number) {
            delayed.on_stored(time);
        }
    }

    fn history_at(&mut self, position: Position, number: u64) -> &mut History {
        self.log.insert(position, number);
        let history = self.messages.entry(number).or_default();
        history.position = Some(position);
        history
    }

    /// Notes one of the `batch_size` messages in an answer.
    pub(in crate::cluster) fn on_delivered(
        &mut self,
        delivered: DeliveredMessage,
        taken: Exchange,
        batch_size: usize,
    ) -> Verdict {
        let DeliveredMessage { position, handle, tries, number } = delivered;
        let history = self.history_at(position, number);
        if history.tries.iter().any(|other| other.handle == handle) {
            return Err(format!("{position} is delivered twice with {handle:?}"));
        }
        if !(1..=TRIES).contains(&tries) {
            return Err(format!("{position} is delivered as attempt {tries}"));
        }
        history.add(Try {
            handle,
            delivery_count: tries,
            batch_size,
            taken,
            sent: None,
            confirmed: None,
            has_outlasted_leader: false,
        });
        self.check_due(number)?;
        self.check_not_skipped(number, position, taken)
    }

    pub(in crate::cluster) fn on_sent(&mut self, delivered: DeliveredMessage, outcome: Outcome) {
        self.try_of(delivered).sent = Some(outcome);
    }

    pub(in crate::cluster) fn on_new_leader(&mut self, partition: PartitionKey, now: Duration) {
        self.led_since.insert(partition, now);
    }

    /// Returns whether the partition got another leader while the worker had the message.
    pub(in crate::cluster) fn on_confirmed(&mut self, delivered: DeliveredMessage, settled: Exchange) -> bool {
        let led_since = self.led_since.get(&delivered.position.partition).copied().unwrap_or_default();
        let own = self.try_of(delivered);
        own.confirmed.get_or_insert(settled);
        own.has_outlasted_leader = own.taken.sent_at <= led_since;
        (own.taken.answered_at..settled.sent_at).contains(&led_since)
    }

    fn try_of(&mut self, delivered: DeliveredMessage) -> &mut Try {
        let history = self.messages.get_mut(&delivered.number).expect("it was delivered");
        history.tries.iter_mut().find(|own| own.handle == delivered.handle).expect("it was delivered")
    }

    /// Notes a dead letter, and checks that it is not one too many.
    pub(in crate::cluster) fn on_letter(&mut self, number: u64, now: Duration) -> Verdict {
        self.messages.entry(number).or_default().letters.push(now);
        let count = self.messages[&number].letters.len();
        if count > 1 + self.revival_count(number) {
            return Err(format!("message {number} has {count} dead letters"));
        }
        Ok(())
    }

    /// Checks all that is known about a message. A clock that jumps ahead shortens the delay of a retry.
    pub(in crate::cluster) fn check(&self, number: u64, clocks_differ_by: Duration) -> Verdict {
        let history = &self.messages[&number];
        let checked = history.check(self.revival_count(number), clocks_differ_by);
        checked.map_err(|broken| format!("message {number} {broken}: {history:?}"))
    }

    /// When the attempt before this one was confirmed as a retry, under the same leadership.
    pub(in crate::cluster) fn retried_before(&self, delivered: DeliveredMessage) -> Option<Duration> {
        self.messages[&delivered.number].retried_before(delivered.handle)
    }

    /// The messages that lack an end, although they were due when every clock had reached `slowest_clock`.
    pub(in crate::cluster) fn unfinished(&self, slowest_clock: Timestamp) -> Vec<Position> {
        let mut unfinished = Vec::new();
        for (&position, &number) in &self.log {
            let revived_at = self.revivals(number).filter_map(Revival::counts_from).max();
            let has_ended = self.messages[&number].may_have_ended(revived_at);
            if !has_ended && !self.may_be_skipped(position) && self.is_due(number, slowest_clock) {
                unfinished.push(position);
            }
        }
        unfinished
    }

    fn revivals(&self, number: u64) -> impl Iterator<Item = &Revival> {
        let by_seek = self.messages[&number].position.and_then(|position| self.revival_by_seek(position));
        self.replays.get(&number).into_iter().chain(by_seek)
    }

    /// How often replays and seeks may have made a message begin anew.
    fn revival_count(&self, number: u64) -> usize {
        self.revivals(number).map(Revival::request_count).sum()
    }
}
