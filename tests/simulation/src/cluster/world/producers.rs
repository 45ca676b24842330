//! Clients that repeat messages: idempotent producers, two processes under one name, and publishers of messages with
//! ids. Their requests and the answers get lost, and old requests arrive again.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use liftbridge_metadata_raft::{Command, OpenProducer};
use liftbridge_types::{AckPolicy, Offset, ProducerEpoch, ProducerId, ProducerName, Sequence};

use super::{Step, World};
use crate::cluster::excuse::Excuse;
use crate::cluster::parcel::{Encoding, Parcel, Receipt};
use crate::cluster::producer::Producer;
use crate::cluster::replica::Replica;
use crate::cluster::words::{PartitionKey, Target};

/// How many processes there are without a name, and with the one name.
const UNNAMED_COUNT: usize = 3;
const NAMED_COUNT: usize = 2;
/// The most parcels that are sent together, that have no answer, and the most messages in one.
const TOGETHER_MAX: u64 = 4;
const OPEN_MAX: usize = 8;
const MESSAGES_MAX: u64 = 4;
/// How often a request is lost, and how often an answer.
const LOST_REQUEST_PERCENT: u64 = 4;
const LOST_ANSWER_PERCENT: u64 = 15;
/// How often a message with an id has one that was used before.
const KNOWN_ID_PERCENT: u64 = 35;

/// The clients that repeat messages.
#[derive(Debug, Default)]
pub(super) struct Producers {
    unnamed: Vec<Producer>,
    /// The newest process is the last. The others do not end when they are fenced.
    named: Vec<Producer>,
    id_count: u64,
    /// The message ids of each parcel that had some.
    message_ids: BTreeMap<PartitionKey, Vec<Vec<Option<u64>>>>,
    /// Requests without an answer.
    pub(super) requests: BTreeMap<u64, Request>,
    /// The time at which each message was last sent.
    pub(super) sent_at: BTreeMap<u64, Duration>,
    /// Replicas whose tables are checked soon, because something has happened to them.
    pub(super) suspects: BTreeSet<(u64, PartitionKey)>,
    /// Replicas that have removed messages on a full disk. They do so even if they cannot store their table first.
    pub(super) endangered: BTreeSet<(u64, PartitionKey)>,
    /// The first offset of each batch that has rotted in a replica.
    pub(super) rotted: BTreeSet<(u64, PartitionKey, Offset)>,
    /// Partitions in which an endangered replica has lost its memory, or a replica has removed a rotted batch. Their
    /// tables may have gaps.
    pub(super) gapped: BTreeSet<PartitionKey>,
}

/// A parcel that a server has got.
#[derive(Debug)]
pub(super) struct Request {
    pub(super) partition: PartitionKey,
    pub(super) parcel: Parcel,
    /// That server, and the first request of those that it got together.
    pub(super) server: u64,
    pub(super) burst: u64,
    /// Whether that server led, and showed the parcel as committed at that time.
    pub(super) was_committed: bool,
    /// Whether nothing is wrong with the cluster, so that a refusal breaks a rule.
    pub(super) must_succeed: bool,
}

impl World {
    /// Lets one of these clients send something to a server.
    pub(super) fn produce(&mut self, number: u64, key: PartitionKey) -> Step {
        self.start_producers()?;
        let mut parcels: Vec<Parcel> = if self.dice.percent(25) {
            (0..=self.dice.below(TOGETHER_MAX)).map(|_| self.unstamped_parcel(key)).collect()
        } else {
            self.stamped_parcels(key)
        };
        parcels.retain(|_| !self.dice.percent(LOST_REQUEST_PERCENT));
        let told = self.send_parcels(number, key, parcels, false)?;
        if self.dice.percent(4) {
            self.check_memory(number)?;
        }
        if self.dice.percent(10) {
            self.producers.suspects.extend(self.servers.keys().map(|number| (*number, key)));
        }
        Ok(told)
    }

    /// Starts processes in place of those that have ended, and now and then in place of others.
    fn start_producers(&mut self) -> Result<(), String> {
        if !self.producers.unnamed.is_empty() && self.dice.percent(if self.repeating().forgets() { 25 } else { 2 }) {
            self.producers.unnamed.remove(0);
        }
        while self.producers.unnamed.len() < UNNAMED_COUNT {
            let id = self.fresh_id();
            let producer = self.new_producer(id, ProducerEpoch::default());
            self.producers.unnamed.push(producer);
        }
        let name = ProducerName::new("named").expect("a legal name");
        if self.dice.percent(4) {
            let (fresh_id, at) = (self.fresh_id(), self.servers[&1].wall(self.now));
            let open = OpenProducer { name: name.clone(), owner: String::new(), address: None, fresh_id, at };
            self.ask(Command::OpenProducer(open), None)?;
        }
        let state = self.furthest_state();
        if let Some(opened) = state.as_ref().and_then(|state| state.producers().get(&name))
            && self.producers.named.last().is_none_or(|newest| newest.epoch < opened.epoch)
        {
            let producer = self.new_producer(opened.id, opened.epoch);
            self.producers.named.push(producer);
            if self.producers.named.len() > NAMED_COUNT {
                self.producers.named.remove(0);
            }
        }
        Ok(())
    }

    fn fresh_id(&mut self) -> ProducerId {
        self.producers.id_count += 1;
        ProducerId::wrapping(self.producers.id_count)
    }

    /// Some producers begin shortly before the sequences wrap.
    fn new_producer(&mut self, id: ProducerId, epoch: ProducerEpoch) -> Producer {
        let first = if self.dice.percent(25) { u64::MAX - self.dice.below(8) } else { 0 };
        Producer::new(id, epoch, Sequence::wrapping(first))
    }

    /// A producer sends new parcels, or all that have no answer yet, or an old one.
    fn stamped_parcels(&mut self, key: PartitionKey) -> Vec<Parcel> {
        let at = self.dice.index(self.producers.unnamed.len() + self.producers.named.len());
        let lane = self.producers.process(at).lane(key);
        let mut parcels = Vec::new();
        if !lane.done.is_empty() && self.dice.percent(25) {
            parcels.push(lane.done[self.dice.index(lane.done.len())].clone());
        }
        if lane.open.len() >= OPEN_MAX || self.dice.percent(50) {
            parcels.extend(lane.open.iter().cloned());
        }
        if lane.open.len() < OPEN_MAX {
            for _ in 0..=self.dice.below(TOGETHER_MAX) {
                let (has_ids, left_out) = (self.dice.percent(15), u32::from(self.dice.percent(5)));
                // Others can follow a first message that was passed over for its id. It would then be stored behind
                // them once the producer has expired.
                let is_first = self.producers.process(at).lane(key).is_new();
                let has_ids = has_ids && !(is_first && self.may_miss_first_message());
                let parcel = self.new_parcel(key, has_ids);
                parcels.push(self.producers.process(at).add(key, parcel, left_out));
            }
        }
        let may_be_stored_twice = |parcel: &Parcel| {
            parcel.stamp.is_some_and(|stamp| stamp.after.is_none()) && self.rules.sent.may_be_stored(parcel.number())
        };
        parcels.retain(|parcel| !(may_be_stored_twice(parcel) && self.may_miss_first_message()));
        parcels
    }

    fn unstamped_parcel(&mut self, key: PartitionKey) -> Parcel {
        let has_ids = self.dice.percent(85);
        let ack_policy = if self.dice.percent(80) { AckPolicy::All } else { AckPolicy::Leader };
        Parcel { ack_policy, ..self.new_parcel(key, has_ids) }
    }

    /// A repeated id comes with a new value. So the log shows which of the two messages it has.
    fn new_parcel(&mut self, key: PartitionKey, has_ids: bool) -> Parcel {
        let count = if self.dice.percent(70) { 1 } else { 1 + self.dice.below(MESSAGES_MAX) };
        let mut ids: Vec<_> = (1..=count).map(|index| has_ids.then_some(self.published + index)).collect();
        if has_ids {
            let used = self.producers.message_ids.entry(key).or_default();
            if !used.is_empty() && self.dice.percent(KNOWN_ID_PERCENT) {
                let among = if self.dice.percent(50) { used.len().min(3) } else { used.len() };
                let known = &used[used.len() - 1 - self.dice.index(among)];
                if self.dice.percent(85) { ids.clone_from(known) } else { ids[0] = known[0] }
            }
            used.push(ids.clone());
        }
        let is_encoded = self.dice.percent(if ids.len() > 1 { 50 } else { 10 });
        let encoding = if is_encoded { Encoding::Batch(self.some_compression()) } else { Encoding::Messages };
        Parcel { encoding, ..Parcel::new(ids.into_iter().map(|id| (self.new_value(), id)).collect()) }
    }

    /// Sends parcels to a server together.
    pub(super) fn send_parcels(
        &mut self,
        server: u64,
        key: PartitionKey,
        parcels: Vec<Parcel>,
        must_succeed: bool,
    ) -> Step {
        if !self.servers[&server].serves() {
            return Ok(self.idle("no server serves"));
        }
        let committed_end = self.replica(server, key).filter(|it| it.sight.leads).and_then(Replica::committed_end);
        let (mut requests, mut told, burst) = (Vec::new(), Vec::new(), self.requests + 1);
        for parcel in parcels {
            self.requests += 1;
            self.rules.sent.on_sent(&parcel);
            let first = parcel.number();
            self.producers.sent_at.extend((0..parcel.count()).map(|index| (first + u64::from(index), self.now)));
            let was_committed = self.rules.history.offset_of(first).is_some_and(|at| Some(at) < committed_end);
            let stamp = parcel.stamp.map(|it| format!(" as {}:{}:{}", it.producer, it.epoch, it.sequence));
            told.push(format!("{first}+{}{}", parcel.count(), stamp.unwrap_or_default()));
            requests.push((self.requests, parcel.clone()));
            let request = Request { partition: key, parcel, server, burst, was_committed, must_succeed };
            self.producers.requests.insert(self.requests, request);
        }
        let target = Target { name: self.names[&key.stream].clone(), key };
        self.serve(server, |client| client.publish(target, requests))?;
        Ok(format!("to {key} on server {server}: {}", told.join(", ")))
    }

    /// Whether a leader may miss a repetition in this partition. It refuses one for a time, by its own clock.
    pub(super) fn may_miss_repetitions(&self, key: PartitionKey) -> bool {
        self.excuses(Excuse::WrongClock, self.producers.gapped.contains(&key) && self.clocks.were_far_off())
    }

    /// The same for the first message of a producer.
    fn may_miss_first_message(&self) -> bool {
        self.excuses(Excuse::ExpiredProducer, self.repeating().expires_soon())
            || self.excuses(Excuse::WrongClock, self.repeating().forgets() && self.clocks.were_far_off())
    }

    /// Gives an answer to its producer, unless it is lost.
    pub(super) fn pass_on_receipt(&mut self, partition: PartitionKey, parcel: &Parcel, receipt: &Receipt) {
        let Some(stamp) = parcel.stamp.filter(|_| !self.dice.percent(LOST_ANSWER_PERCENT)) else { return };
        let goes_on = |producer: &mut Producer| {
            (producer.id, producer.epoch) != (stamp.producer, stamp.epoch)
                || producer.on_answer(partition, parcel.number(), receipt)
        };
        self.producers.unnamed.retain_mut(goes_on);
        // A process with a name stays until the name is opened again.
        for producer in &mut self.producers.named {
            goes_on(producer);
        }
    }
}

impl Producers {
    /// A server's process has ended, or it has closed a log after a failure.
    pub(super) fn on_ended(&mut self, number: u64) {
        self.gapped.extend(self.endangered.iter().filter(|(of, _)| *of == number).map(|(_, key)| *key));
    }

    /// A replica has removed messages. It may never have read the stamps of those that had rotted.
    pub(super) fn on_let_go(&mut self, number: u64, key: PartitionKey, end: Offset) {
        if self.rotted.range((number, key, Offset::ZERO)..(number, key, end)).next().is_some() {
            self.gapped.insert(key);
        }
    }

    fn process(&mut self, at: usize) -> &mut Producer {
        self.unnamed.iter_mut().chain(&mut self.named).nth(at).expect("there are so many")
    }
}
