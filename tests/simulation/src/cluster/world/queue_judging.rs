//! Passes the answers to workers, dead letters and the records of `__queues` to the rules about queues.

use std::time::Duration;

use liftbridge_broker::{QueuePartition, SettleResult};
use liftbridge_queues::Verdict as Outcome;

use super::World;
use crate::cluster::checkers::{DeliveredMessage, Exchange, RETRY, Verdict};
use crate::cluster::excuse::Excuse;
use crate::cluster::parcel::number_of;
use crate::cluster::words::{DEAD_LETTERS, OPEN_MAX, OUTPUT, PartitionKey, QUEUES, QueueTold};
use crate::read_back::Seen;

/// How long after its delay a retry may come while a worker is free.
const LATENESS_MAX: Duration = Duration::from_secs(1);

impl World {
    fn serves_queue(&self, partition: PartitionKey) -> bool {
        [OUTPUT, QUEUES, DEAD_LETTERS].contains(&self.stream_of(partition))
    }

    pub(super) fn has_given_up_queue(&self) -> bool {
        self.excuses(Excuse::GivenUp, self.given_up.iter().any(|key| self.serves_queue(*key)))
            || self.has_given_up_transactions()
    }

    pub(super) fn has_rot_in(&self, stream: &str) -> bool {
        self.excuses(Excuse::Rot, self.transacting.rotted.iter().any(|(_, key)| self.stream_of(*key) == stream))
    }

    pub(super) fn on_queue_told(&mut self, told: QueueTold) -> Verdict {
        if self.has_given_up_queue() {
            return Ok(());
        }
        let answered_at = self.now;
        match told {
            QueueTold::Taken { sent_at, delivered } => delivered
                .into_iter()
                .try_for_each(|delivered| self.on_delivered(delivered, Exchange { sent_at, answered_at })),
            QueueTold::Settled { sent_at, delivered, verdict, result: SettleResult::Ok } => {
                self.count(if verdict == Outcome::Ack { "acks in a queue" } else { "other outcomes in a queue" });
                self.rules.queued.on_confirmed(delivered, Exchange { sent_at, answered_at });
                self.check_queued(delivered.number)
            }
            QueueTold::Settled { result: SettleResult::Expired, .. } => {
                self.count("tickets that were over");
                Ok(())
            }
            QueueTold::Settled { delivered, verdict, result: SettleResult::Unavailable, .. } => {
                self.count("outcomes in doubt");
                if self.dice.percent(70) {
                    self.answer_again(delivered, verdict);
                }
                Ok(())
            }
            QueueTold::Described(partitions) => self.on_queue_described(&partitions),
        }
    }

    fn on_delivered(&mut self, delivered: DeliveredMessage, taken: Exchange) -> Verdict {
        let DeliveredMessage { ticket, number, .. } = delivered;
        let partition =
            PartitionKey { stream: ticket.stream_partition.stream, partition: ticket.stream_partition.partition };
        if ticket.offset >= self.rules.watermarks.highest(partition) && !self.unseen.contains(&partition) {
            return Err(format!("{ticket} is delivered before it is committed"));
        }
        self.rules.transactions.on_read(partition, ticket.offset, number).map_err(|it| format!("a worker {it}"))?;
        self.rules.queued.on_delivered(delivered, taken)?;
        self.plan_answer(delivered);
        // A fault that was planned earlier may still strike.
        let calm = self.queueing.calm.filter(|calm| calm.leaderships == self.rules.leaders.count());
        let retried_at =
            self.rules.queued.retried_before(delivered).filter(|at| calm.is_some_and(|it| it.since <= *at));
        if let Some(retried_at) = retried_at {
            self.count("retries that were timed");
            if self.now > retried_at + RETRY * 6 / 5 + LATENESS_MAX {
                return Err(format!("{ticket} comes late: its retry was confirmed at {retried_at:?}"));
            }
        }
        self.check_queued(number)
    }

    /// A state that is damaged goes back to its oldest pending message, so some come again.
    fn check_queued(&self, number: u64) -> Verdict {
        let jump = if self.clocks.were_far_off() { self.clocks.widest_difference() } else { Duration::ZERO };
        match self.rules.queued.check(number, jump) {
            Err(_) if self.has_rot_in(QUEUES) => Ok(()),
            checked => checked,
        }
    }

    fn on_queue_described(&mut self, partitions: &[QueuePartition]) -> Verdict {
        self.queueing.is_empty = partitions.iter().all(|it| it.backlog == Some(0) && it.progress.pending_count() == 0);
        self.queueing.description = format!("{partitions:?}");
        let full = partitions.iter().find(|it| it.progress.pending_count() > OPEN_MAX);
        full.map_or(Ok(()), |full| Err(format!("a queue has too many pending messages: {full:?}")))
    }

    pub(super) fn on_letter_stored(&mut self, seen: &Seen) -> Verdict {
        if !self.queueing.letters.insert(seen.offset) || self.has_given_up_queue() {
            return Ok(());
        }
        self.count("dead letters");
        let number = number_of(&seen.value).unwrap_or_default();
        let is_excused = self.rules.queued.on_letter(number) == 1
            || self.excuses(Excuse::ShortMemory, self.repeating().forgets())
            || self.excuses(Excuse::WrongClock, self.clocks.were_far_off())
            || self.has_rot_in(QUEUES)
            || self.has_rot_in(DEAD_LETTERS);
        if is_excused { self.check_queued(number) } else { Err(format!("message {number} has two dead letters")) }
    }

    /// Compaction keeps each key for ever, so ever new messages must not get ever new keys.
    pub(super) fn on_queue_state_stored(&mut self, seen: &Seen) -> Verdict {
        self.queueing.keys.insert(seen.key.clone());
        let partitions = self.rules.leaders.partitions().iter().filter(|key| self.stream_of(**key) == OUTPUT).count();
        // A head, and pages on both sides of a border.
        match self.queueing.keys.len() {
            count if count > 3 * partitions => Err(format!("`{QUEUES}` has {count} keys for {partitions} partitions")),
            _ => Ok(()),
        }
    }

    /// Damage never makes a message done. If no replica has it whole, it waits.
    pub(super) fn on_queue_stuck(&self) -> Verdict {
        let is_excused = [OUTPUT, QUEUES, DEAD_LETTERS].iter().any(|stream| self.has_rot_in(stream));
        if is_excused { Ok(()) } else { Err(format!("a queue does not drain: {}", self.queueing.description)) }
    }

    /// Rule: each message that readers see has ended, unless it was removed first.
    pub(super) fn check_queue_whole(&mut self) -> Verdict {
        let has_unseen_letters = self.unseen.iter().any(|key| self.stream_of(*key) == DEAD_LETTERS);
        for ((partition, offset), number) in std::mem::take(&mut self.queueing.stored) {
            if self.rules.queued.may_have_ended(number)
                || self.excuses(Excuse::Namesake, self.deleted.contains(&partition.stream))
                || self.excuses(Excuse::RemovedGap, offset < self.removed_to(partition))
                || self.excuses(Excuse::Unseen, has_unseen_letters)
            {
                continue;
            }
            let passed = self.rules.transactions.on_passed(partition, offset..offset.next(), false);
            passed.map_err(|broken| format!("the queue on {partition} is done, and {broken}"))?;
        }
        Ok(())
    }
}
