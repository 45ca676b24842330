//! Consumers and a coordinator on a schedule that follows from a seed. Answers get lost, consumers freeze and restart,
//! and the coordinator is replaced by one that has only the committed records. The test plays the shell: it holds each
//! answer back until the records before it are committed.

use std::collections::{BTreeMap, VecDeque};

use proptest::prelude::*;

use super::*;

const CONSUMERS: usize = 4;

#[derive(Clone, Debug)]
enum Action {
    /// A consumer takes its next step.
    Work(usize),
    /// It gives up the request that it waits for.
    LoseAnswer(usize),
    Restart(usize),
    Commit,
    FailOver,
    Wait(i64),
}

#[derive(Clone, Debug, Default)]
struct Consumer {
    id: String,
    generation: i32,
    /// The members to which it has to assign partitions, once it has joined.
    must_sync: Option<Vec<String>>,
    is_member: bool,
    waits_for: Option<Ticket>,
}

struct World {
    groups: Groups,
    now: Millis,
    log: Vec<Message>,
    /// Answers that wait for the uncommitted records.
    held: VecDeque<(Ticket, Deferred)>,
    consumers: [Consumer; CONSUMERS],
    last_ticket: Ticket,
    /// The last offset that the coordinator has taken, and the last one whose commit was answered.
    offsets: (i64, i64),
    /// The members of each generation in which a consumer has got its assignment.
    generations: BTreeMap<i32, Vec<String>>,
}

impl World {
    fn work(&mut self, at: usize) {
        let (consumer, instance) = (&mut self.consumers[at], (at == 0).then_some("static"));
        if consumer.waits_for.is_some() {
            return;
        }
        self.last_ticket += 1;
        if let Some(all) = consumer.must_sync.take() {
            let request =
                sync_request(&consumer.id, consumer.generation, &Vec::from_iter(all.iter().map(String::as_str)));
            self.groups.sync(&request, None, *consumer.waits_for.insert(self.last_ticket));
        } else if !consumer.is_member {
            let joiner = Joiner { version: 5, unique: self.last_ticket.to_string(), ..Joiner::default() };
            self.groups.join(
                &join_request(&consumer.id, instance),
                &joiner,
                &Topics(2),
                *consumer.waits_for.insert(self.last_ticket),
            );
        } else {
            if self.groups.commit_as(&consumer.id, consumer.generation, self.offsets.0 + 1) == ErrorCode::NONE {
                self.offsets.0 += 1;
                assert_eq!(
                    self.groups.get(GROUP).unwrap().generation,
                    consumer.generation,
                    "only the present generation commits"
                );
            }
            consumer.is_member = self.groups.beat(&consumer.id, instance, consumer.generation) == ErrorCode::NONE;
        }
    }

    fn commit(&mut self) {
        self.log.append(&mut self.groups.effects.records);
        self.offsets.1 = self.offsets.0;
        while let Some((ticket, answer)) = self.held.pop_front() {
            let Some(consumer) = self.consumers.iter_mut().find(|it| it.waits_for == Some(ticket)) else { continue };
            consumer.waits_for = None;
            match answer {
                Deferred::Join(joined) => {
                    let is_unknown =
                        [ErrorCode::UNKNOWN_MEMBER_ID, ErrorCode::FENCED_INSTANCE_ID].contains(&joined.error_code);
                    (consumer.id, consumer.generation) =
                        (if is_unknown { String::new() } else { joined.member_id }, joined.generation_id);
                    let all = joined.members.into_iter().map(|member| member.member_id).collect();
                    consumer.must_sync = (joined.error_code == ErrorCode::NONE).then_some(all);
                }
                Deferred::Sync(synced) if synced.error_code == ErrorCode::NONE => {
                    consumer.is_member = true;
                    let known = self.generations.entry(consumer.generation).or_default();
                    let owner = String::from_utf8(synced.assignment.into()).unwrap();
                    assert!(
                        owner == consumer.id || owner.starts_with("static"),
                        "{} got the partitions of `{owner}`",
                        consumer.id
                    );
                    known.push(owner);
                }
                Deferred::Sync(_) => {}
            }
        }
    }

    fn act(&mut self, action: &Action) {
        match *action {
            Action::Work(at) => self.work(at),
            Action::LoseAnswer(at) => self.consumers[at].waits_for = None,
            Action::Restart(at) => self.consumers[at] = Consumer::default(),
            Action::Commit => self.commit(),
            Action::Wait(time) => {
                self.now += time;
                self.groups.pass_time(self.now);
            }
            Action::FailOver => {
                self.groups = replayed(GroupRules::default(), &self.log, self.now);
                self.held.clear();
                self.consumers.iter_mut().for_each(|consumer| consumer.waits_for = None);
                self.offsets.0 = self.offsets.1;
                assert_eq!(self.groups.offset().unwrap_or(0), self.offsets.1, "an answered commit stays");
                let generation = self.groups.get(GROUP).map_or(0, |group| group.generation);
                assert!(
                    self.generations.keys().all(|assigned| *assigned <= generation),
                    "no generation with assignments is used twice"
                );
            }
        }
        self.held.extend(self.groups.effects.answers.drain(..));
    }
}

fn action() -> impl Strategy<Value = Action> {
    prop_oneof![
        30 => (0..CONSUMERS).prop_map(Action::Work),
        15 => Just(Action::Commit),
        6 => (0..4000_i64).prop_map(Action::Wait),
        1 => (0..CONSUMERS).prop_map(Action::LoseAnswer),
        1 => (0..CONSUMERS).prop_map(Action::Restart),
        1 => Just(Action::FailOver),
    ]
}

proptest! {
    #[test]
    fn no_commit_is_lost_and_the_group_becomes_stable_when_the_faults_end(actions in prop::collection::vec(action(), 0..400)) {
        let (log, held, consumers, generations) = Default::default();
        let groups = Groups::new(GroupRules::default(), 0);
        let mut world = World { groups, now: 0, log, held, consumers, last_ticket: 0, offsets: (0, 0), generations };
        let calm = (0..CONSUMERS).map(Action::Work).chain([Action::Commit, Action::Wait(1000)]).cycle().take(200 * (CONSUMERS + 2));
        actions.into_iter().chain(calm).for_each(|action| world.act(&action));
        let group = world.groups.get(GROUP).unwrap();
        prop_assert_eq!((group.phase, group.members.len()), (Phase::Stable, CONSUMERS));
        prop_assert!(world.consumers.iter().all(|it| it.is_member && it.generation == group.generation));
    }
}
