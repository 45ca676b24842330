//! A queue on the stream `output`, and its workers. They ack, fail, answer late, or never. In some worlds transactions
//! write to that stream, too.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt as _;
use liftbridge_queues::{Reason, Verdict, WorkerKind};
use liftbridge_types::{Offset, QueueOrder};
use tokio::sync::oneshot;

use super::World;
use crate::cluster::checkers::{DeliveredMessage, Handle, ShareSession};
use crate::cluster::parcel::{Delay, Parcel};
use crate::cluster::process::{Client, SessionEnd, ShareFetch};
use crate::cluster::replica::Replica;
use crate::cluster::server::Server;
use crate::cluster::words::{OUTPUT, QUEUE, QueueTold, Said};

/// The longest time for which a worker works on a message, and is frozen. The lock is between the two.
const WORK_MAX: Duration = Duration::from_millis(300);
const FREEZE_MAX: Duration = Duration::from_secs(3);
/// How long a queue may need for its last messages, and how often its workers ask meanwhile.
const DRAINING_MAX: Duration = Duration::from_secs(90);
const DRAINING_BEAT: Duration = Duration::from_millis(25);
/// How long new messages come after all faults have ended.
const LAST_PUBLISHING: Duration = Duration::from_secs(2);
/// The longest delay of a message that becomes due in a run, and the delay of one that does not.
const SHORT_DELAY_MAX: Duration = Duration::from_secs(4);
const LONG_DELAY: Duration = Duration::from_hours(24);

/// The queue of a world.
#[derive(Debug, Default)]
pub(super) struct Queueing {
    pub(super) is_on: bool,
    pub(super) order: QueueOrder,
    /// Since when all is well, and workers always ask and answer at once.
    pub(super) calm: Option<Calm>,
    /// Whether the last description has shown that all messages are done.
    pub(super) is_empty: bool,
    pub(super) description: String,
    /// When the operator asked for that description.
    pub(super) described_at: Duration,
    /// The keys in `__queues`.
    pub(super) keys: BTreeSet<Bytes>,
    /// The dead letters that were counted. Each replica shows them.
    pub(super) letters: BTreeSet<Offset>,
    /// The offset of the first dead letter of each message, by its number.
    pub(super) first_letters: BTreeMap<u64, Offset>,
    /// The epoch of the last request of each share session.
    session_epochs: BTreeMap<ShareSession, i32>,
    answers: Vec<Answer>,
    /// The connections of workers, with the times at which they end.
    pub(super) connections: Vec<(Duration, oneshot::Sender<()>)>,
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

impl Answer {
    /// Sends it, and reports the result. Only a share session needs the epoch.
    async fn send(self, client: Client, sent_at: Duration, epoch: i32) {
        let Self { delivered, verdict, .. } = self;
        let result = match delivered.handle {
            Handle::Ticket(ticket) => client.settle(ticket, &verdict).await,
            Handle::Session(session) => client.share_acknowledge(session, epoch, delivered.position, &verdict).await,
        };
        if let Some(result) = result {
            client.say(Said::Queue(QueueTold::Settled { sent_at, delivered, verdict, result }));
        }
    }
}

impl Queueing {
    /// A third of the seeds has only a queue, and a sixth has one beside transactions. Three in seven have order by
    /// key.
    pub(super) fn of_seed(seed: u64) -> Self {
        let order = if matches!(seed % 7, 3..=5) { QueueOrder::Key } else { QueueOrder::None };
        Self { order, is_on: seed % 3 == 2 || matches!(seed % 12, 3 | 6), ..Self::default() }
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
            25 if self.has_queue() => self.describe_queue(),
            25..30 if !self.has_queue() => self.create_queue(),
            30 if !self.healing => self.replay_letter(),
            _ => Ok(()),
        }
    }

    /// Gives some parcels a header that delays their messages.
    pub(super) fn delay_by_chance(&mut self, parcel: &mut Parcel) {
        let short = Duration::from_millis(self.dice.below(SHORT_DELAY_MAX.as_secs() * 1000));
        let clock = self.fastest_clock();
        let delay = match self.dice.below(100) {
            0..15 => Delay::For(short),
            15..22 => Delay::Until { unix_seconds: clock.plus(short).as_nanos() / 1_000_000_000 },
            22..25 => Delay::For(LONG_DELAY),
            _ => return,
        };
        parcel.delay = Some(delay);
        for number in (parcel.number()..).take(parcel.messages.len()) {
            self.rules.queued.on_delayed(number, delay, clock);
        }
    }

    pub(super) fn has_queue(&self) -> bool {
        self.furthest_state().is_some_and(|state| state.queues().get(QUEUE).is_some())
    }

    fn take(&mut self) -> Result<(), String> {
        let now = self.now;
        let limit = [1, 2, 5][self.dice.index(3)];
        if self.dice.percent(40) {
            return self.serve_anywhere(|client| client.take(now, limit));
        }
        // A leader that is cut off is asked, too.
        let Some((number, partition)) = self.some_replica(Replica::leads_queue) else { return Ok(()) };
        let (end, connection) = oneshot::channel();
        let life = self.some_time(FREEZE_MAX);
        self.queueing.connections.push((now + life, end));
        if self.dice.percent(55) {
            let kind = if self.dice.percent(50) { WorkerKind::Stream } else { WorkerKind::IndependentJobs };
            return self.serve(number, |client| client.work(now, kind, limit, connection));
        }
        self.requests += 1;
        let fetch = ShareFetch {
            sent_at: now,
            session: ShareSession { server: number, member: self.requests },
            target: self.replica(number, partition).expect("it was just chosen").target(),
            limit,
            end: if self.dice.percent(50) { SessionEnd::Close } else { SessionEnd::Disconnect },
        };
        self.serve(number, |client| client.share_fetch(fetch, connection).map(drop))
    }

    /// Decides what the worker does with a message. Some messages fail each time.
    pub(super) fn plan_answer(&mut self, delivered: DeliveredMessage) {
        let error = format!("error {}", delivered.number);
        let is_calm = self.queueing.calm.is_some();
        let verdict = match self.dice.below(100) {
            _ if delivered.number.is_multiple_of(11) => Verdict::Retry { error, delay: None },
            0..15 => Verdict::Retry { error, delay: None },
            15..20 => Verdict::Reject { error, reason: Reason::Rejected },
            20..25 if matches!(delivered.handle, Handle::Ticket(_)) => Verdict::Release,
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
        for answer in due {
            self.rules.queued.on_sent(answer.delivered, answer.verdict.clone());
            if let Handle::Session(session) = answer.delivered.handle {
                // A request that a frozen server never gets must not use up an epoch.
                if self.servers[&session.server].is_moving() {
                    let epoch = self.queueing.session_epochs.get(&session).map_or(1, |last| last + 1);
                    self.queueing.session_epochs.insert(session, epoch);
                    self.serve(session.server, |client| answer.send(client, now, epoch))?;
                }
            } else {
                self.serve_anywhere(|client| answer.send(client, now, 0))?;
            }
        }
        Ok(())
    }

    /// Rule: when faults end, nothing stays in flight, waiting, blocked or dead-lettering.
    pub(super) fn drain_queue(&mut self) -> Result<(), String> {
        self.queueing.calm = Some(Calm { since: self.now + FREEZE_MAX, leaderships: self.rules.leaders.count() });
        self.work_until_drained()?;
        self.queueing.calm = None;
        Ok(())
    }

    fn work_until_drained(&mut self) -> Result<(), String> {
        let began = self.now;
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
                0 if self.has_queue() => self.describe_queue()?,
                0 => self.create_queue()?,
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
