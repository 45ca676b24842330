//! Passes the answers to workers, dead letters and the records of `__queues` to the rules about queues.

use std::time::Duration;

use liftbridge_broker::{QueuePartition, SettleResult};
use liftbridge_queues::Verdict as Outcome;
use liftbridge_types::QueueOrder;

use super::World;
use crate::cluster::checkers::removals::CONSUMERS;
use crate::cluster::checkers::{DeliveredMessage, Exchange, Handle, Position, RETRY, Verdict};
use crate::cluster::excuse::Excuse;
use crate::cluster::jetstream::Durable;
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

    pub(super) fn has_rot_in_queue(&self) -> bool {
        [OUTPUT, QUEUES, DEAD_LETTERS].iter().any(|stream| self.has_rot_in(stream))
    }

    pub(super) fn on_queue_told(&mut self, told: QueueTold) -> Verdict {
        if self.has_given_up_queue() {
            return Ok(());
        }
        let answered_at = self.now;
        match told {
            QueueTold::Taken { sent_at, delivered } => {
                for message in &delivered {
                    self.on_delivered(*message, Exchange { sent_at, answered_at }, delivered.len())?;
                }
                Ok(())
            }
            QueueTold::Settled { sent_at, delivered, verdict, result: SettleResult::Ok } => {
                self.count(if verdict == Outcome::Ack { "acks in a queue" } else { "other outcomes in a queue" });
                let has_new_leader = self.rules.queued.on_confirmed(delivered, Exchange { sent_at, answered_at });
                if matches!(delivered.handle, Handle::Session(_)) {
                    self.count("outcomes of share sessions");
                } else if has_new_leader {
                    self.count("tickets that outlasted their leader");
                }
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
            QueueTold::Described { sent_at, partitions } => {
                self.queueing.described_at = sent_at;
                self.on_queue_described(&partitions)
            }
            QueueTold::Replayed { sent_at, number } => {
                self.count("letters replayed");
                let checked = self.rules.queued.on_replayed(number, Exchange { sent_at, answered_at });
                self.unless_state_has_rotted(checked)
            }
            QueueTold::NothingToReplay => {
                self.count("replays that did nothing");
                Ok(())
            }
            QueueTold::SeekConfirmed => {
                self.count("seeks of a queue");
                self.rules.queued.on_seek_confirmed(answered_at);
                Ok(())
            }
        }
    }

    fn on_delivered(&mut self, delivered: DeliveredMessage, taken: Exchange, batch_size: usize) -> Verdict {
        let DeliveredMessage { position, number, .. } = delivered;
        let Position { partition, offset } = position;
        if offset >= self.rules.watermarks.highest(partition) && !self.unseen.contains(&partition) {
            return Err(format!("{position} is delivered before it is committed"));
        }
        self.rules.transactions.on_read(partition, offset, number).map_err(|it| format!("a worker {it}"))?;
        self.rules.queued.on_delivered(delivered, taken, batch_size)?;
        if self.rules.queued.is_delayed(number) {
            self.count("deliveries of delayed messages");
        } else if self.queueing.order == QueueOrder::Key {
            self.count("deliveries in the order of a key");
            self.check_key_order(delivered, taken)?;
        }
        if self.rules.queued.is_after_seek(position) {
            self.count("deliveries after a seek");
        }
        self.plan_answer(delivered);
        // A fault that was planned earlier may still strike.
        let calm = self.queueing.calm.filter(|calm| calm.leaderships == self.rules.leaders.count());
        let retried_at =
            self.rules.queued.retried_before(delivered).filter(|at| calm.is_some_and(|it| it.since <= *at));
        if let Some(retried_at) = retried_at {
            self.count("retries that were timed");
            if self.now > retried_at + RETRY * 6 / 5 + LATENESS_MAX {
                return Err(format!("{position} comes late: its retry was confirmed at {retried_at:?}"));
            }
        }
        self.check_queued(number)
    }

    fn check_key_order(&mut self, delivered: DeliveredMessage, taken: Exchange) -> Verdict {
        let position = delivered.position;
        for earlier in self.rules.queued.overtaken_by(delivered, taken) {
            let checked = self.check_needs_no_end(earlier);
            checked.map_err(|broken| format!("{position} is delivered, and the order of its key {broken}"))?;
        }
        match self.rules.queued.check_not_overtaken(delivered, taken) {
            // One leader has passed it as missed, and the next one still has it.
            Err(_) if self.may_be_removed(position) => Ok(()),
            checked => self.unless_state_has_rotted(checked),
        }
    }

    fn check_queued(&self, number: u64) -> Verdict {
        let jump = if self.clocks.were_far_off() { self.clocks.widest_difference() } else { Duration::ZERO };
        self.unless_state_has_rotted(self.rules.queued.check(number, jump))
    }

    /// A state that is damaged goes back to its oldest pending message, so some come again.
    fn unless_state_has_rotted(&self, checked: Verdict) -> Verdict {
        match checked {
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
        self.queueing.first_letters.entry(number).or_insert(seen.offset);
        let checked = self.rules.queued.on_letter(number, self.now);
        let is_excused = checked.is_ok()
            || self.excuses(Excuse::ShortMemory, self.repeating().forgets())
            || self.excuses(Excuse::WrongClock, self.clocks.were_far_off())
            || self.has_rot_in(QUEUES)
            || self.has_rot_in(DEAD_LETTERS);
        if is_excused { self.check_queued(number) } else { checked }
    }

    /// Compaction keeps each key for ever, so ever new messages must not get ever new keys.
    pub(super) fn on_queue_state_stored(&mut self, seen: &Seen) -> Verdict {
        self.queueing.keys.insert(seen.key.clone());
        // The dead letter stream has the state of the replays.
        let has_state = |key: &PartitionKey| [OUTPUT, DEAD_LETTERS].contains(&self.stream_of(*key));
        let partitions = self.rules.leaders.partitions().into_iter().filter(has_state).count()
            + if self.applications.is_on() { Durable::ALL.len() } else { 0 }
            + if self.removing.is_on() { CONSUMERS.len() } else { 0 };
        // A head, and pages on both sides of a border.
        match self.queueing.keys.len() {
            count if count > 3 * partitions => Err(format!("`{QUEUES}` has {count} keys for {partitions} partitions")),
            _ => Ok(()),
        }
    }

    /// Damage never makes a message done. If no replica has it whole, it waits.
    pub(super) fn on_queue_stuck(&self) -> Verdict {
        if self.has_rot_in_queue() {
            Ok(())
        } else {
            Err(format!("a queue does not drain: {}", self.queueing.description))
        }
    }

    /// Rule: each message that readers see has ended, unless it was removed first, is skipped, or is not due.
    pub(super) fn check_queue_whole(&mut self) -> Verdict {
        for position in self.rules.queued.unfinished(self.slowest_clock_at(self.queueing.described_at)) {
            let checked = self.check_needs_no_end(position);
            checked.map_err(|broken| format!("the queue on {} is done, and {broken}", position.partition))?;
        }
        Ok(())
    }

    /// Checks a message that the queue has passed without an ack or a dead letter.
    fn check_needs_no_end(&mut self, position: Position) -> Verdict {
        let has_unseen_letters = self.unseen.iter().any(|key| self.stream_of(*key) == DEAD_LETTERS);
        if self.may_be_removed(position) || self.excuses(Excuse::Unseen, has_unseen_letters) {
            return Ok(());
        }
        let Position { partition, offset } = position;
        self.rules.transactions.on_passed(partition, offset..offset.next(), false).map(drop)
    }

    fn may_be_removed(&self, Position { partition, offset }: Position) -> bool {
        self.excuses(Excuse::Namesake, self.deleted.contains(&partition.stream))
            || self.excuses(Excuse::RemovedGap, offset < self.removed_to(partition))
    }
}
