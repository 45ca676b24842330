//! Random histories of workers, failed writes and crashes, against the real store and its records.

use std::collections::BTreeSet;

use liftbridge_commitlog::Record;
use liftbridge_coordinator::Machine;
use liftbridge_types::{Message, Timestamp};
use proptest::prelude::*;

use super::*;
use crate::store::{IfMissing, Store};

/// Several pages.
const MESSAGES: u64 = 3000;

#[derive(Clone, Debug)]
enum Step {
    Take(u64),
    /// Which delivery, which part of it, and which verdict.
    Answer(usize, u64, u64, usize),
    Vanish,
    Pass(i64),
    /// Whether the store gets the write, and whether the leader gets the answer.
    Write(bool, bool),
    Copy,
    /// Both servers crash, and the log has only so many records of the last write.
    Crash(usize),
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        4 => (1..700_u64).prop_map(Step::Take),
        8 => (any::<usize>(), 0..700_u64, 1..700_u64, 0..6_usize).prop_map(|it| Step::Answer(it.0, it.1, it.2, it.3)),
        1 => Just(Step::Vanish),
        1 => (0..40_000_i64).prop_map(Step::Pass),
        4 => (prop::bool::weighted(0.9), prop::bool::weighted(0.8)).prop_map(|it| Step::Write(it.0, it.1)),
        2 => Just(Step::Copy),
        1 => (0..5_usize).prop_map(Step::Crash),
    ]
}

struct World {
    queue: Dispatcher,
    worker: WorkerId,
    store: Store,
    log: Vec<Message>,
    epoch: u64,
    now: i64,
    held: Vec<DeliveredOffsets>,
    /// Acks that wait for their answers.
    waiting: Vec<(Receipt, Vec<u64>)>,
    answered: BTreeSet<u64>,
    /// Acknowledged or copied, whether or not that was stored.
    ended: BTreeSet<u64>,
}

impl World {
    fn new() -> Self {
        let mut world = Self {
            queue: queue(&[]),
            worker: 0,
            store: Store::new(u64::MAX),
            log: Vec::new(),
            epoch: 0,
            now: 0,
            held: Vec::new(),
            waiting: Vec::new(),
            answered: BTreeSet::new(),
            ended: BTreeSet::new(),
        };
        world.restart();
        world
    }

    fn restart(&mut self) {
        self.store = Store::new(u64::MAX);
        for (offset, Message { key, value, headers }) in (0..).map(Offset::new).zip(self.log.clone()) {
            self.store.replay(&Record { offset, time: Timestamp::EPOCH, key, value, headers }).unwrap();
        }
        self.store.begin(self.now);
        self.epoch += 1;
        self.queue = Dispatcher::new(settings(&[("tries", "3"), ("retry", "0,1s")]), self.now);
        self.queue.load(self.store.load(head(0, self.epoch), None, IfMissing::Create).unwrap(), Offset::MAX);
        self.log.append(&mut self.store.effects().records);
        self.queue.set_readable_end(stream_partition(0), Offset::new(MESSAGES));
        self.worker = self.queue.worker();
        self.waiting.clear();
    }

    fn write(&mut self, arrives: bool) -> Vec<Message> {
        for state in self.queue.begin_write().iter().filter(|_| arrives) {
            assert!(self.store.save(state));
        }
        std::mem::take(&mut self.store.effects().records)
    }

    fn answer(&mut self, delivered: &DeliveredOffsets, offsets: Range<Offset>, verdict: Verdict) {
        let settlement = Settlement {
            stream_partition: stream_partition(0),
            offsets: offsets.clone(),
            serial: delivered.serial,
            verdict,
        };
        let AppliedSettlement { expired, receipt } = self.queue.settle(&settlement);
        let is_counted = |offset: &u64| !expired.iter().any(|range| range.contains(&Offset::new(*offset)));
        let counted = Vec::from_iter((offsets.start.get()..offsets.end.get()).filter(is_counted));
        if let Some(receipt) = receipt
            && settlement.verdict == Verdict::Ack
        {
            self.ended.extend(&counted);
            self.waiting.push((receipt, counted));
        }
    }

    fn apply(&mut self, step: &Step) {
        match *step {
            Step::Take(limit) => {
                let Some(delivered) = self.queue.take(self.worker, limit) else { return };
                let Range { start, end } = delivered.offsets[0];
                assert_eq!(self.answered.range(start.get()..end.get()).next(), None, "an answered ack is forgotten");
                assert!(delivered.tries <= 3);
                for offsets in &delivered.offsets {
                    self.held.push(DeliveredOffsets { offsets: vec![offsets.clone()], ..delivered });
                }
            }
            Step::Answer(which, skipped, count, verdict) if !self.held.is_empty() => {
                let delivered = self.held[which % self.held.len()].clone();
                let Range { start, end } = delivered.offsets[0];
                let start = start.plus(skipped % end.since(start));
                let reject = Verdict::Reject { error: "no".to_owned(), reason: Reason::Rejected };
                let verdicts = [Verdict::Ack, Verdict::Ack, retry(), reject, Verdict::Extend, Verdict::Release];
                self.answer(&delivered, start..start.plus(count), verdicts[verdict].clone());
            }
            Step::Answer(..) => {}
            Step::Vanish => {
                self.queue.leave(self.worker, LeaveReason::Disconnected);
                self.worker = self.queue.worker();
            }
            Step::Pass(time) => {
                self.now += time;
                self.queue.advance_time(self.now);
            }
            Step::Write(arrives, is_answered) => {
                let records = self.write(arrives);
                self.log.extend(records);
                let outcome = if arrives && is_answered {
                    WriteOutcome::Stored([stream_partition(0)].into())
                } else {
                    WriteOutcome::Unknown
                };
                self.queue.end_write(&outcome);
                let saved = self.waiting.extract_if(.., |(receipt, _)| self.queue.is_saved(*receipt) == Some(true));
                self.answered.extend(saved.flat_map(|(_, offsets)| offsets));
            }
            Step::Copy => {
                for dead_lettering in Vec::from_iter(self.queue.dead_lettering(None)) {
                    self.ended.extend(dead_lettering.offsets.start.get()..dead_lettering.offsets.end.get());
                    self.queue.finish_dead_lettering(&dead_lettering, DeadLetterResult::Copied);
                }
            }
            Step::Crash(stored) => {
                let records = self.write(true);
                self.log.extend(records.into_iter().take(stored));
                self.restart();
            }
        }
    }
}

proptest! {
    #[test]
    fn no_message_is_lost_and_no_answered_ack_is_forgotten(steps in prop::collection::vec(step(), 0..120)) {
        let mut world = World::new();
        steps.iter().for_each(|step| world.apply(step));

        [Step::Write(true, true), Step::Crash(9), Step::Pass(60_000), Step::Copy].iter().for_each(|it| world.apply(it));
        while world.queue.offer(world.worker, &[]).is_some() {
            world.held.clear();
            world.apply(&Step::Take(MESSAGES));
            (0..world.held.len()).for_each(|which| world.apply(&Step::Answer(which, 0, MESSAGES, 0)));
        }
        world.apply(&Step::Write(true, true));
        prop_assert_eq!(world.ended.len() as u64, MESSAGES);
        prop_assert_eq!(world.store.read(head(0, 1).id).unwrap().pages, []);
        prop_assert!(BTreeSet::from_iter(world.log.iter().map(|record| &record.key)).len() <= 4, "a head and 3 pages");
    }
}
