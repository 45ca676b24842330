//! Transactional producers with their readers and their operator. They have two streams of their own, so the rules for
//! all other streams need no exception for markers and aborted messages.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt as _;
use liftbridge_metadata_raft::{Command, CreateStream, DeleteStream, ReplicaCount};
use liftbridge_transactions::{Change, Dialect, LastMessage, Name, Outcome, Serial};
use liftbridge_types::{Offset, PartitionId, SettingOverrides, Stamp, StreamName, Subject};

use super::World;
use crate::cluster::checkers;
use crate::cluster::network::Meddling;
use crate::cluster::parcel::{Encoding, Parcel};
use crate::cluster::replica::Replica;
use crate::cluster::transactor::{Act, Acted, DIALECTS, TransactionId, Transactor};
use crate::cluster::words::{COMPACTED_OUTPUT, OUTPUT, PartitionKey, Said, Target};

/// The longest time-out of a transaction.
pub(super) const TIMEOUT_MAX: Duration = Duration::from_secs(5);
/// How long a process waits for an answer. Servers wait longer, so a request can be under way twice.
const TIMEOUT: Duration = Duration::from_millis(1500);
/// The longest pauses of a process: after a failure, between two transactions, and when it is frozen or dead.
const RETRY_PAUSE_MAX: Duration = Duration::from_millis(300);
const PAUSE_MAX: Duration = Duration::from_millis(1200);
const SILENCE_MAX: Duration = Duration::from_secs(6);

/// The transactions of a world. It has none without `transactors`.
#[derive(Debug, Default)]
pub(super) struct Transacting {
    /// One process for each name, and a rival that takes any name now and then.
    pub(super) transactors: Vec<Transactor>,
    /// Until when they and the members of the queue send requests.
    pub(super) busy_until: Duration,
    /// The newest record in each slot of the coordinators.
    pub(super) slots: BTreeMap<(PartitionId, Bytes), Option<Name>>,
    /// The end of the records of each coordinator that were checked.
    pub(super) checked_ends: BTreeMap<PartitionId, Offset>,
    /// Where a bit has flipped in a log.
    pub(super) rotted: Vec<(u64, PartitionKey)>,
}

impl Transacting {
    /// A third of the seeds has transactions.
    pub(super) fn of_seed(seed: u64) -> Self {
        let dialects = DIALECTS.into_iter().chain([Dialect::Native]).filter(|_| seed.is_multiple_of(3));
        Self { transactors: dialects.map(|it| Transactor::new(it, Duration::ZERO)).collect(), ..Self::default() }
    }

    pub(super) fn is_on(&self) -> bool {
        !self.transactors.is_empty()
    }
}

impl World {
    pub(super) fn begin_transacting(&mut self) -> Result<(), String> {
        (self.transacting.busy_until, self.network.meddling) = (Duration::MAX, Meddling::Sometimes);
        for (name, partitions) in [(OUTPUT, 2), (COMPACTED_OUTPUT, 1)] {
            let create = CreateStream {
                name: StreamName::new(name).expect("a legal name"),
                subject: Subject::new(name).expect("a legal subject"),
                group: None,
                partitions,
                replicas: ReplicaCount::Exactly(3),
                overrides: SettingOverrides {
                    compact_enabled: Some(name == COMPACTED_OUTPUT),
                    encryption: self.dice.percent(25).then_some(true),
                    optimistic_concurrency_control: Some(false),
                    tiered: Some(self.bucket.is_some()),
                    local_retention: Some(Duration::from_secs(1)),
                    retention_max_messages: (self.bucket.is_some() && name == OUTPUT).then_some(0),
                    segment_max_bytes: Some(500),
                    cleaner_interval: Some(Duration::from_millis(500)),
                    ..SettingOverrides::default()
                },
                at: self.servers[&1].wall(self.now),
            };
            self.ask(Command::CreateStream(create), Some(checkers::Change::Create(name.to_owned())))?;
        }
        Ok(())
    }

    pub(super) fn let_transactors_work(&mut self) -> Result<(), String> {
        if !self.transacting.is_on() || self.now >= self.transacting.busy_until || self.has_given_up_transactions() {
            return Ok(());
        }
        for index in 0..self.transacting.transactors.len() {
            if self.transacting.transactors[index].still_until <= self.now {
                self.transact(index)?;
            }
        }
        let dialect = self.some_dialect();
        match self.dice.below(1000) {
            0..50 => self.read_one_of(Replica::is_output).map(drop),
            50..80 => self.ask_for_position(dialect),
            80..90 => self.write_plain(),
            90..93 => self.serve_anywhere(|client| client.change_name(dialect, Change::Abort)),
            93 => self.serve_anywhere(|client| client.change_name(dialect, Change::Delete)),
            94 if self.mended_at.is_zero() && self.dice.percent(10) => {
                let name = StreamName::new(OUTPUT).expect("a legal name");
                let change = checkers::Change::Delete(OUTPUT.to_owned());
                self.ask(Command::DeleteStream(DeleteStream::named(name)), Some(change)).map(drop)
            }
            95..100 => self.read_archive(),
            100..200 => {
                self.requests += 1;
                let number = self.requests;
                self.serve_anywhere(|client| client.open_new_name(number))
            }
            _ => Ok(()),
        }
    }

    fn read_archive(&mut self) -> Result<(), String> {
        let Some((bucket, target)) = self.bucket.clone().zip(self.some_target(Replica::is_output)) else {
            return Ok(());
        };
        self.serve_anywhere(|client| client.read_archive(bucket, target).map(drop))
    }

    fn transact(&mut self, index: usize) -> Result<(), String> {
        let (silence, other, timeout) = (self.some_time(SILENCE_MAX), self.some_dialect(), self.some_time(TIMEOUT_MAX));
        let transactor = &mut self.transacting.transactors[index];
        if let Some(request) = transactor.awaited {
            return self.on_acted(request, Acted::Failed);
        }
        match self.dice.below(100) {
            ..15 if index == DIALECTS.len() => *transactor = Transactor::new(other, self.now + 2 * silence),
            0 => *transactor = Transactor::new(transactor.dialect, self.now + silence / 2),
            1 => transactor.still_until = self.now + silence,
            _ if !transactor.plan.is_empty() => return self.send_act(index),
            _ if transactor.must_open => transactor.plan.push_back(Act::Open { timeout }),
            _ => {
                let targets =
                    Vec::from_iter((0..=self.dice.below(4)).filter_map(|_| self.some_target(Replica::is_output)));
                let transactor = &mut self.transacting.transactors[index];
                if transactor.dialect != Dialect::Kafka1 {
                    return self.plan_transaction(index, None, targets);
                }
                transactor.plan.push_back(Act::Add(targets));
            }
        }
        Ok(())
    }

    fn plan_transaction(&mut self, index: usize, serial: Option<Serial>, targets: Vec<Target>) -> Result<(), String> {
        let Transactor { dialect, producer, .. } = self.transacting.transactors[index];
        let (Some(producer), Some(input)) = (producer, self.place_of_positions()) else { return Ok(()) };
        let (id, mut plan, mut last_messages) = (TransactionId { producer, serial }, Vec::new(), BTreeMap::new());
        self.requests += 1;
        self.rules.transactions.on_begun(id, dialect, self.requests)?;
        for target in targets {
            let mut parcel = self.new_output(target.key, Some(id));
            if dialect != Dialect::Native || self.dice.percent(40) {
                parcel.encoding = Encoding::Batch(self.some_compression());
            }
            let next = self.transacting.transactors[index].next_sequences.entry(target.key).or_default();
            parcel.stamp = Some(Stamp::new(producer.id, producer.epoch, *next));
            *next = next.plus(parcel.count());
            let (stream, partition) = (target.name.to_string(), target.key.partition);
            last_messages.insert(target.key, LastMessage { stream, partition, sequence: next.previous() });
            plan.push(Act::Write(target, parcel));
        }
        plan.insert(self.dice.index(plan.len() + 1), Act::SetPosition(input, self.requests));
        let outcome = if self.dice.percent(75) { Outcome::Commit } else { Outcome::Abort };
        plan.push(Act::End(outcome, last_messages.into_values().filter(|_| dialect == Dialect::Native).collect()));
        let transactor = &mut self.transacting.transactors[index];
        (transactor.transaction, transactor.plan) = (Some(id), plan.into());
        Ok(())
    }

    fn send_act(&mut self, index: usize) -> Result<(), String> {
        let Transactor { dialect, producer, transaction, ref plan, .. } = self.transacting.transactors[index];
        let act = plan[0].clone();
        let leader = if let Act::Write(target, _) = &act { self.some_leader_of(target.key) } else { None };
        let Some(number) = leader.or_else(|| self.some_serving()) else { return Ok(()) };
        if let (Act::End(Outcome::Commit, _), Some(id)) = (&act, transaction) {
            self.rules.transactions.on_commit_asked(id);
        }
        self.requests += 1;
        let (request, transactor) = (self.requests, &mut self.transacting.transactors[index]);
        tracing::debug!("{:?} request {request} of {dialect:?} {producer:?} at server {number}: {act:?}", self.now);
        // With votes, a producer need not wait for its acks.
        if dialect == Dialect::Native && matches!(act, Act::Write(..)) && self.dice.percent(20) {
            transactor.on_answer(&Acted::Stored);
        } else {
            (transactor.awaited, transactor.still_until) = (Some(request), self.now + TIMEOUT);
        }
        self.serve(number, |client| async move {
            client.say(Said::Acted { request, acted: client.act(dialect, producer, act).await });
        })
    }

    pub(super) fn on_acted(&mut self, request: u64, acted: Acted) -> Result<(), String> {
        tracing::debug!("{:?} the answer to request {request} is {acted:?}", self.now);
        let awaits = |transactor: &Transactor| transactor.awaited == Some(request);
        let Some(index) = self.transacting.transactors.iter().position(awaits) else { return Ok(()) };
        // Some answers are lost on their way to the client.
        let acted = if self.dice.percent(3) { Acted::Failed } else { acted };
        let pause = match acted {
            Acted::Failed | Acted::Refused => self.some_time(RETRY_PAUSE_MAX),
            Acted::Ended(_) if self.dice.percent(40) => self.some_time(PAUSE_MAX),
            _ => Duration::ZERO,
        };
        let transactor = &mut self.transacting.transactors[index];
        transactor.on_answer(&acted);
        transactor.still_until = self.now + pause;
        match (acted, transactor.transaction) {
            _ if self.has_given_up_transactions() => Ok(()),
            (Acted::Added(serial, targets), _) => self.plan_transaction(index, Some(serial), targets),
            (Acted::Ended(ended), Some(id)) => {
                self.rules.transactions.on_outcome(id, ended.outcome, "an answer").map(drop)
            }
            _ => Ok(()),
        }
    }

    /// Puts messages of no transaction between the others.
    pub(super) fn write_plain(&mut self) -> Result<(), String> {
        let Some(target) = self.some_target(Replica::is_output) else { return Ok(()) };
        let mut parcel = self.new_output(target.key, None);
        if self.queueing.is_on && target.name.as_str() == OUTPUT {
            self.delay_by_chance(&mut parcel);
        }
        self.serve_anywhere(|client| async move { drop(client.write(Dialect::Native, &target, &parcel).await) })
    }

    fn new_output(&mut self, partition: PartitionKey, transaction: Option<TransactionId>) -> Parcel {
        let mut messages = Vec::new();
        for _ in 0..=self.dice.below(2) {
            messages.push((self.new_value(), None));
            self.rules.transactions.on_message(self.published, partition, transaction);
        }
        Parcel::new(messages)
    }

    fn ask_for_position(&mut self, dialect: Dialect) -> Result<(), String> {
        let Some(target) = self.place_of_positions() else { return Ok(()) };
        let least = self.rules.transactions.committed_position(dialect);
        self.serve_anywhere(|client| async move {
            client
                .find_position(dialect, &target)
                .await
                .inspect(|found| client.say(Said::Position { least, found: *found }));
        })
    }

    /// The partition that the cursors of transactions are in. Its stream is never deleted.
    fn place_of_positions(&self) -> Option<Target> {
        let (stream, name) = self.names.iter().find(|(_, name)| name.as_str() == COMPACTED_OUTPUT)?;
        Some(Target { name: name.clone(), key: PartitionKey { stream: *stream, partition: PartitionId::default() } })
    }

    fn some_leader_of(&mut self, key: PartitionKey) -> Option<u64> {
        self.some_replica(|replica| replica.sight.leads && replica.target().key == key).map(|(number, _)| number)
    }

    fn some_dialect(&mut self) -> Dialect {
        DIALECTS[self.dice.index(DIALECTS.len())]
    }

    pub(super) fn some_time(&mut self, longest: Duration) -> Duration {
        longest * u32::try_from(1 + self.dice.below(100)).expect("it is small") / 100
    }
}
