//! Members of both protocols and a coordinator, on a schedule that follows from a seed. Answers get lost, members are
//! slow or restart with the other protocol, the topic grows, and the coordinator fails in the middle of a write.

use std::collections::BTreeSet;

use liftbridge_kafka_codec::consumer_protocol::{assigned_partitions, assignment_of};
use proptest::prelude::Rng as _;
use proptest::test_runner::{RngAlgorithm, TestRng};

use super::consumers::full;
use super::*;

const CLIENTS: usize = 4;
const SHARED: &str = "two members read one partition";

#[derive(Clone, Debug, Default)]
struct Client {
    is_classic: bool,
    id: String,
    /// 0 = it has to join.
    epoch: i32,
    assigned: Vec<i32>,
    /// With the new protocol, it gives up partitions some time after it has heard of that.
    reads: Vec<i32>,
    /// The members to which it has to assign partitions, once it has joined.
    must_sync: Option<Vec<String>>,
    waits_for: Option<Ticket>,
}

struct World {
    groups: Groups,
    log: Vec<Message>,
    clients: [Client; CLIENTS],
    topics: Topics,
    now: Millis,
    last_ticket: Ticket,
}

impl World {
    /// Sends the next request of a client. Returns the client as it is if the answer arrives.
    fn work(&mut self, at: usize) -> Client {
        self.last_ticket += 1;
        let mut client = self.clients[at].clone();
        if client.is_classic {
            return self.work_classic(client, (at == 0).then_some("static"));
        }
        let mut beat = full(&client.id, client.epoch, &client.reads);
        beat.request.instance_id = (at == 0).then(|| "static".to_owned());
        beat.request.server_assignor = (at == 1).then(|| "range".to_owned());
        let Ok(heard) = self.groups.consumer_heartbeat(&beat, &self.topics) else {
            return Client { id: client.id, ..Client::default() };
        };
        (client.epoch, client.assigned) = (heard.epoch, heard.assigned.unwrap().iter().map(|it| it.number).collect());
        client.reads = BTreeSet::from_iter(client.reads.iter().chain(&client.assigned).copied()).into_iter().collect();
        client
    }

    fn work_classic(&mut self, mut client: Client, instance: Option<&str>) -> Client {
        if client.waits_for.is_some() {
            return client;
        }
        if let Some(all) = client.must_sync.take() {
            let mut request = sync_request(&client.id, client.epoch, &Vec::from_iter(all.iter().map(String::as_str)));
            for (first, it) in (0..).zip(&mut request.assignments) {
                it.assignment = assignment_of(vec![("a".into(), (first..self.topics.0).step_by(all.len()).collect())]);
            }
            self.groups.sync(&request, None, *client.waits_for.insert(self.last_ticket));
        } else if client.epoch == 0 {
            let mut request = join_request(&client.id, instance);
            request.protocols[0].metadata = Bytes::from_static(b"\0\0\0\0\0\x01\0\x01a\0\0\0\0");
            let joiner = Joiner { version: 5, unique: self.last_ticket.to_string(), ..Joiner::default() };
            self.groups.join(&request, &joiner, &self.topics, *client.waits_for.insert(self.last_ticket));
        } else {
            let (group_id, member_id, generation_id) = (GROUP.to_owned(), client.id.clone(), client.epoch);
            let request = heartbeat::Request { group_id, member_id, generation_id, group_instance_id: None };
            if self.groups.heartbeat(&request, &self.topics).is_err() {
                (client.epoch, client.assigned, client.reads) = Default::default();
            }
        }
        client
    }

    /// Commits the records, delivers the answers that have waited, and checks who reads what.
    fn commit(&mut self) -> Result<(), &'static str> {
        self.log.append(&mut self.groups.effects.records);
        for (ticket, answer) in self.groups.effects.answers.drain(..) {
            let Some(client) = self.clients.iter_mut().find(|it| it.waits_for == Some(ticket)) else { continue };
            client.waits_for = None;
            match answer {
                Deferred::Join(it) if it.error_code == ErrorCode::NONE => {
                    (client.id, client.epoch) = (it.member_id, it.generation_id);
                    client.must_sync = Some(it.members.into_iter().map(|member| member.member_id).collect());
                }
                Deferred::Join(it) if it.error_code == ErrorCode::MEMBER_ID_REQUIRED => client.id = it.member_id,
                Deferred::Join(it) if it.error_code == ErrorCode::REBALANCE_IN_PROGRESS => {}
                Deferred::Join(_) => client.id.clear(),
                Deferred::Sync(it) if it.error_code == ErrorCode::NONE => {
                    client.assigned = assigned_partitions(&it.assignment).pop().unwrap_or_default().1;
                    client.reads.clone_from(&client.assigned);
                }
                Deferred::Sync(_) => client.epoch = 0,
            }
        }
        let mut seen = BTreeSet::new();
        self.clients.iter().flat_map(|it| &it.reads).all(|number| seen.insert(number)).then_some(()).ok_or(SHARED)
    }

    /// Only a time-out excuses the removal of a member that still reads.
    fn wait(&mut self, time: Millis) {
        self.now += time;
        let before = self.members();
        self.groups.pass_time(self.now);
        let gone = &before - &self.members();
        for client in self.clients.iter_mut().filter(|it| gone.contains(&it.id)) {
            (client.epoch, client.assigned, client.reads) = Default::default();
        }
    }

    fn members(&self) -> BTreeSet<String> {
        self.groups.iter().flat_map(|group| group.details(|_| None).view.members).map(|it| it.id).collect()
    }

    /// The next coordinator finds `count` records of the last write, in a compacted log.
    fn fail_over(&mut self, count: usize, store: fn(Message) -> Message) {
        self.log.extend(self.groups.effects.records.drain(..).take(count));
        let mut keys = BTreeSet::new();
        self.log = self.log.drain(..).rev().filter(|it| keys.insert(it.key.clone())).map(store).collect();
        self.log.reverse();
        self.groups = replayed(rules(), &self.log, self.now);
        for client in self.clients.iter_mut().filter(|it| it.waits_for.is_some()) {
            (client.waits_for, client.epoch) = (None, 0);
        }
    }

    fn restart(&mut self, at: usize, is_classic: bool) {
        self.last_ticket += 1;
        let id = if is_classic { String::new() } else { self.last_ticket.to_string() };
        self.clients[at] = Client { is_classic, id, ..Client::default() };
    }
}

/// `store` is what the log makes of a record.
fn run(seed: u8, store: fn(Message) -> Message) -> Result<(), &'static str> {
    let mut random = TestRng::from_seed(RngAlgorithm::ChaCha, &[seed; 32]);
    let mut below = |end: usize| random.next_u32() as usize % end;
    let (groups, (log, clients)) = (Groups::new(rules(), 0), Default::default());
    let mut world = World { groups, log, clients, topics: Topics(5), now: 0, last_ticket: 0 };
    let classic_quarters = usize::from(seed % 4);
    (0..CLIENTS).for_each(|at| world.restart(at, below(4) < classic_quarters));
    for _ in 0..400 {
        let at = below(CLIENTS);
        match below(100) {
            0..60 => world.clients[at] = world.work(at),
            60..75 => world.clients[at].reads = world.clients[at].assigned.clone(),
            75..80 => drop(world.work(at)),
            80..90 => world.wait(3000),
            90..93 => {
                let leaving = full(&world.clients[at].id, if at == 0 { -2 } else { -1 }, &[]);
                let _ = (below(3) > 0).then(|| world.groups.consumer_heartbeat(&leaving, &world.topics));
                world.restart(at, below(4) < classic_quarters);
            }
            93 => world.topics.0 += 1,
            _ => {}
        }
        world.commit()?;
        if below(12) == 0 {
            world.work(at);
            world.fail_over(below(world.groups.effects.records.len() + 1), store);
        }
    }
    for at in (0..CLIENTS).cycle().take(50 * CLIENTS) {
        world.clients[at] = world.work(at);
        world.wait(750);
        world.commit()?;
        world.clients[at].reads = world.clients[at].assigned.clone();
    }
    let (group, count) = (world.groups.get(GROUP).unwrap(), world.topics.0.unsigned_abs() as usize);
    let loads = world.clients.each_ref().map(|client| client.reads.len());
    let is_even = loads.iter().sum::<usize>() == count && loads.iter().all(|load| *load >= count / CLIENTS);
    // The classic leader of this test does not watch the topic.
    let is_right = if world.clients.iter().all(|it| it.is_classic) { !group.consumers.is_used } else { is_even };
    (is_right && group.phase == Phase::Stable && world.members().len() == CLIENTS).then_some(()).ok_or("not stable")
}

#[test]
fn no_partition_has_two_members_and_each_member_reaches_its_target() {
    (0..32).for_each(|seed| assert_eq!(run(seed, |record| record), Ok(()), "seed {seed}"));
}

#[test]
fn records_without_the_partitions_that_a_member_has_to_give_up_are_caught() {
    fn faulty(record: Message) -> Message {
        let mut record = GroupRecord::decode(&record.key.unwrap(), &record.value).unwrap().unwrap();
        if let GroupRecord::Consumer(_, _, Some(member)) = &mut record {
            member.revoking.clear();
        }
        record.encode()
    }
    assert!((0..20).any(|seed| run(seed, faulty) == Err(SHARED)));
}
