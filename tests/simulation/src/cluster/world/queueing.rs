//! A queue on the stream `output`, and its workers. They ack, fail, answer late, or never. In some worlds transactions
//! write to that stream, too.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use liftbridge_queues::{Reason, Verdict};
use liftbridge_types::Offset;
use tokio::sync::oneshot;

use super::World;
use crate::cluster::checkers::DeliveredMessage;
use crate::cluster::process::Client;
use crate::cluster::replica::Replica;
use crate::cluster::server::Server;
use crate::cluster::words::{OUTPUT, PartitionKey, QUEUE};

/// The longest time for which a worker works on a message, and is frozen. The lock is between the two.
const WORK_MAX: Duration = Duration::from_millis(300);
const FREEZE_MAX: Duration = Duration::from_secs(3);
/// How long a queue may need for its last messages, and how often its workers ask meanwhile.
const DRAINING_MAX: Duration = Duration::from_secs(90);
const DRAINING_BEAT: Duration = Duration::from_millis(25);
/// How long new messages come after all faults have ended.
const LAST_PUBLISHING: Duration = Duration::from_secs(2);

/// The queue of a world.
#[derive(Debug, Default)]
pub(super) struct Queueing {
    pub(super) is_on: bool,
    /// Since when all is well, and workers always ask and answer at once.
    pub(super) calm: Option<Calm>,
    /// Whether the last description has shown that all messages are done.
    pub(super) is_empty: bool,
    pub(super) description: String,
    /// The keys in `__queues`.
    pub(super) keys: BTreeSet<Bytes>,
    /// The dead letters that were counted. Each replica shows them.
    pub(super) letters: BTreeSet<Offset>,
    /// The committed messages of its stream, with their numbers.
    pub(super) stored: BTreeMap<(PartitionKey, Offset), u64>,
    answers: Vec<Answer>,
    /// The connections of workers, with the times at which they end.
    connections: Vec<(Duration, oneshot::Sender<()>)>,
}

/// The beginning of a time without faults.
#[derive(Clone, Copy, Debug)]
pub(super) struct Calm {
    pub(super) since: Duration,
    pub(super) leaderships: usize,
}

/// What a worker will say about a message.
#[derive(Debug)]
struct Answer {
    at: Duration,
    delivered: DeliveredMessage,
    verdict: Verdict,
}

impl Queueing {
    /// A third of the seeds has only a queue, and a sixth has one beside transactions.
    pub(super) fn of_seed(seed: u64) -> Self {
        Self { is_on: seed % 3 == 2 || matches!(seed % 12, 3 | 6), ..Self::default() }
    }
}

impl World {
    pub(super) fn let_queue_work(&mut self) -> Result<(), String> {
        if !self.queueing.is_on {
            return Ok(());
        }
        self.send_answers()?;
        if self.now >= self.transacting.busy_until {
            return Ok(());
        }
        match self.dice.below(100) {
            0..10 if !self.transacting.is_on() => self.write_plain(),
            10..25 => self.take(),
            25 if self.has_queue() => self.serve_anywhere(Client::describe_queue),
            25..30 if !self.has_queue() => self.serve_anywhere(Client::create_queue),
            _ => Ok(()),
        }
    }

    fn has_queue(&self) -> bool {
        self.furthest_state().is_some_and(|state| state.queues().get(QUEUE).is_some())
    }

    fn take(&mut self) -> Result<(), String> {
        let now = self.now;
        let limit = [1, 2, 5][self.dice.index(3)];
        if self.dice.percent(50) {
            return self.serve_anywhere(|client| client.take(now, limit));
        }
        // A leader that is cut off is asked, too.
        let leads = |replica: &Replica| replica.is_output() && replica.sight.leads;
        let Some((number, _)) = self.some_replica(leads) else { return Ok(()) };
        let (end, connection) = oneshot::channel();
        let life = if self.queueing.calm.is_some() { FREEZE_MAX } else { self.some_time(FREEZE_MAX) };
        self.queueing.connections.push((now + life, end));
        self.serve(number, |client| client.work(now, limit, connection))
    }

    /// Decides what the worker does with a message. Some messages fail each time.
    pub(super) fn plan_answer(&mut self, delivered: DeliveredMessage) {
        let error = format!("error {}", delivered.number);
        let is_calm = self.queueing.calm.is_some();
        let verdict = match self.dice.below(100) {
            _ if delivered.number.is_multiple_of(11) => Verdict::Retry { error, delay: None },
            0..15 => Verdict::Retry { error, delay: None },
            15..20 => Verdict::Reject { error, reason: Reason::Rejected },
            20..25 => Verdict::Release,
            25..32 if !is_calm => return,
            _ => Verdict::Ack,
        };
        let longest = if self.dice.percent(12) { FREEZE_MAX } else { WORK_MAX };
        let at = if is_calm { self.now } else { self.now + self.some_time(longest) };
        self.queueing.answers.push(Answer { at, delivered, verdict });
    }

    pub(super) fn answer_again(&mut self, delivered: DeliveredMessage, verdict: Verdict) {
        let at = self.now + self.some_time(WORK_MAX);
        self.queueing.answers.push(Answer { at, delivered, verdict });
    }

    fn send_answers(&mut self) -> Result<(), String> {
        let now = self.now;
        self.queueing.connections.retain(|(end, _)| *end > now);
        let due = Vec::from_iter(self.queueing.answers.extract_if(.., |answer| answer.at <= now));
        for Answer { delivered, verdict, .. } in due {
            self.rules.queued.on_sent(delivered, verdict.clone());
            self.serve_anywhere(|client| client.settle(now, delivered, verdict))?;
        }
        Ok(())
    }

    /// Rule: when faults end, nothing stays in flight, waiting or dead-lettering.
    pub(super) fn drain_queue(&mut self) -> Result<(), String> {
        let began = self.now;
        self.queueing.calm = Some(Calm { since: began + FREEZE_MAX, leaderships: self.rules.leaders.count() });
        let mut is_drained = false;
        while !is_drained {
            // An earlier description may lack the last messages.
            self.queueing.is_empty &= self.now >= began + FREEZE_MAX + LAST_PUBLISHING;
            if self.has_given_up_queue() {
                return Ok(());
            }
            if self.now > began + DRAINING_MAX {
                return self.on_queue_stuck();
            }
            self.beat(DRAINING_BEAT)?;
            self.keep_running()?;
            if self.now < began + FREEZE_MAX + LAST_PUBLISHING / 2 && self.dice.percent(30) {
                self.write_plain()?;
            }
            let now = self.now;
            let asked = self.one_of(Server::serves);
            asked.map_or(Ok(()), |number| self.serve(number, |client| client.take(now, 5)))?;
            match self.dice.below(10) {
                0 if self.has_queue() => self.serve_anywhere(Client::describe_queue)?,
                0 => self.serve_anywhere(Client::create_queue)?,
                _ => {}
            }
            // The stream may have been refused, or deleted before the queue was made.
            let has_stream = self.furthest_state().is_none_or(|state| state.streams().get(OUTPUT).is_some());
            self.queueing.is_empty |= !self.has_queue() && !has_stream;
            is_drained = self.queueing.is_empty && self.now >= began + FREEZE_MAX + LAST_PUBLISHING;
        }
        if self.has_queue() {
            self.count("queues drained");
        }
        self.check_queue_whole()
    }
}
