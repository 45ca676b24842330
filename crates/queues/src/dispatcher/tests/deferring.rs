//! Delayed delivery and order by key, against the real store.

use liftbridge_coordinator::Machine;
use proptest::prelude::*;

use super::*;
use crate::log_slice::MessageInfo;
use crate::store::{IfMissing, Store};

const BATCH: u64 = 300;

/// A leader with one worker, on a log that a function describes.
struct Leader {
    queue: Dispatcher,
    worker: WorkerId,
    store: Store,
    log: Box<dyn Fn(u64) -> Option<MessageInfo>>,
    end: u64,
    /// The serial of each message that the worker holds.
    held: BTreeMap<u64, u64>,
}

fn message(offset: u64, due: Option<Millis>, key: Option<u64>) -> Option<MessageInfo> {
    Some(MessageInfo { offset: Offset::new(offset), due, key })
}

impl Leader {
    fn new(texts: &[(&str, &str)], end: u64, log: impl Fn(u64) -> Option<MessageInfo> + 'static) -> Self {
        let store = Store::new(u64::MAX);
        let mut leader = Self { queue: queue(texts), worker: 0, store, log: Box::new(log), end, held: BTreeMap::new() };
        leader.worker = leader.queue.join(String::new(), Assignment::StreamsAt(1), WorkerKind::IndependentJobs);
        leader.crash();
        leader
    }

    fn crash(&mut self) {
        self.queue.load(self.store.load(head(0, 1), None, IfMissing::Create).unwrap(), Offset::MAX);
        self.queue.set_readable_end(stream_partition(0), Offset::new(self.end));
        self.held.clear();
    }

    fn save(&mut self) {
        self.queue.begin_write().iter().for_each(|state| assert!(self.store.save(state)));
        self.queue.end_write(&WriteOutcome::Stored([stream_partition(0)].into()));
    }

    /// Serves one offer. `None` if there is none.
    fn step(&mut self, limit: u64) -> Option<Vec<u64>> {
        let offer = self.queue.offer(self.worker, &[])?;
        let start = offer.offsets.start.get() / BATCH * BATCH;
        let mut slice = slice(&[], self.end.min(start + BATCH));
        slice.messages.extend((start..slice.end.get()).filter_map(&self.log));
        slice.messages.iter().for_each(|message| crate::state::push_offset(&mut slice.present, message.offset));
        let Some(delivered) = self.queue.deliver(self.worker, &offer, &slice, limit) else { return Some(Vec::new()) };
        let offsets = Vec::from_iter(delivered.offsets.iter().flat_map(|range| range.start.get()..range.end.get()));
        self.held.extend(offsets.iter().map(|offset| (*offset, delivered.serial)));
        Some(offsets)
    }

    fn take_all(&mut self) -> Vec<u64> {
        std::iter::from_fn(|| self.step(u64::MAX)).flatten().collect()
    }

    fn settle(&mut self, offset: u64, verdict: Verdict) {
        let serial = self.held.remove(&offset).unwrap();
        let offsets = span(offset..offset + 1);
        let settlement = Settlement { stream_partition: stream_partition(0), offsets, serial, verdict };
        assert_eq!(self.queue.settle(&settlement).expired, []);
    }
}

const NOTHING: [u64; 0] = [];

#[test]
fn a_delayed_message_comes_at_its_time_and_holds_up_neither_its_key_nor_open_max() {
    let log = |offset| message(offset, (offset < 3).then_some(1000), Some(7));
    let mut leader = Leader::new(&[("order", "key"), ("open-max", "1")], 4, log);
    assert_eq!(leader.take_all(), [3]);
    leader.settle(3, Verdict::Ack);
    leader.save();
    leader.crash();
    leader.queue.set_wall_time(999);
    assert_eq!(leader.take_all(), NOTHING);
    assert_eq!(leader.queue.progress()[0].delayed, 3);
    leader.queue.set_wall_time(1000);
    assert_eq!(leader.take_all(), [0]);
}

/// Offset 0 is delayed, 1 waits for its retry, 2 is blocked by it, 3 is done, and 4 is delayed.
#[test]
fn a_seek_skips_what_was_counted_and_can_keep_delayed_messages() {
    for (delayed, skipped, later) in [(DelayedMessages::Keep, 2, &[0, 4][..]), (DelayedMessages::Skip, 3, &[4])] {
        let log = |offset: u64| message(offset, offset.is_multiple_of(4).then_some(1000), Some(offset.max(2)));
        let mut leader = Leader::new(&[("order", "key"), ("retry", "1h")], 5, log);
        assert_eq!(leader.take_all(), [1, 3]);
        leader.settle(1, retry());
        leader.settle(3, Verdict::Ack);
        leader.save();
        leader.crash();
        let state = leader.store.load(head(0, 1), None, IfMissing::Create).unwrap();
        assert_eq!(crate::Unfinished::among(&state, &span(0..3)).skipped(delayed), skipped);

        leader.crash();
        leader.queue.leave(leader.worker, LeaveReason::KeepsLocks);
        leader.queue.seek(stream_partition(0), Offset::new(3), delayed).unwrap();
        leader.save();
        leader.crash();
        leader.worker = leader.queue.worker();
        assert_eq!(leader.take_all(), [3]);
        leader.queue.set_wall_time(1000);
        assert_eq!(leader.take_all(), later);
    }
}

#[test]
fn a_million_delayed_messages_take_less_than_a_byte_each() {
    let log = |offset: u64| message(offset, Some(1 + (offset * 7919 % 1_000_003).cast_signed()), None);
    let mut leader = Leader::new(&[], 1_000_000, log);
    assert_eq!(leader.take_all(), NOTHING);
    leader.save();
    assert_eq!(leader.store.progress(1, 0)[0].delayed, 1_000_000);
    assert!(leader.queue.bytes() + leader.store.table_use().share.used < 1_000_000);

    leader.queue.set_free_bytes(0);
    leader.queue.set_wall_time(1);
    assert_eq!(leader.take_all(), [0], "a full memory must be able to drain");
}

#[test]
fn deferred_messages_that_leave_the_log_are_missed_and_free_their_keys() {
    let log = |offset| message(offset, (offset % 2 == 1).then_some(1000), Some(7));
    let mut leader = Leader::new(&[("order", "key")], 7, log);
    assert_eq!(leader.take_all(), [0]);
    leader.settle(0, retry());
    leader.save();
    leader.log = Box::new(move |offset| if offset == 6 { log(offset) } else { None });
    leader.crash();
    leader.queue.drop_removed(stream_partition(0), &span(0..3));
    leader.queue.set_wall_time(1000);
    assert_eq!(leader.take_all(), NOTHING);
    leader.save();
    assert_eq!((leader.take_all(), leader.queue.totals().missed), (vec![6], 6));
}

#[test]
fn a_removal_in_the_middle_of_the_log_strands_no_earlier_message() {
    let mut leader = Leader::new(&[("order", "key")], 5, |offset| message(offset, None, Some(offset.min(2) / 2)));
    assert_eq!(leader.take_all(), [0, 2]);
    leader.queue.drop_removed(stream_partition(0), &span(3..4));
    leader.settle(0, Verdict::Ack);
    leader.settle(2, Verdict::Ack);
    leader.save();
    assert_eq!(leader.take_all(), [1, 4]);
}

#[test]
fn a_replay_waits_for_its_key_and_turning_the_order_off_frees_all() {
    let mut leader = Leader::new(&[("order", "key")], 3, |offset| message(offset, None, Some(7)));
    assert_eq!(leader.take_all(), [0]);
    leader.settle(0, Verdict::Ack);
    assert_eq!(leader.take_all(), NOTHING, "the ack is not saved");
    leader.save();
    assert_eq!(leader.take_all(), [1]);
    leader.queue.redeliver(stream_partition(0), &[Offset::ZERO]).unwrap();
    assert_eq!(leader.take_all(), NOTHING);
    leader.queue.set_settings(settings(&[]));
    assert_eq!(leader.take_all(), [0, 2]);
}

#[test]
fn a_hot_key_starves_neither_its_due_message_nor_new_keys() {
    let log = |offset| message(offset, (offset == 0).then_some(1000), Some(offset / 100));
    let mut leader = Leader::new(&[("order", "key")], 100, log);
    assert_eq!(leader.take_all(), [1]);
    leader.end = 101;
    leader.queue.set_readable_end(stream_partition(0), Offset::new(101));
    leader.queue.set_wall_time(1000);
    let mut last = 1;
    let order = [(); 4].map(|()| {
        leader.settle(last, Verdict::Ack);
        leader.save();
        last = std::iter::from_fn(|| leader.step(1)).flatten().next().unwrap();
        last
    });
    assert_eq!(order, [0, 100, 2, 3]);
}

#[test]
fn after_a_handover_a_key_waits_for_a_running_job_whose_message_is_compacted() {
    let mut leader = Leader::new(&[("order", "key")], 2, |offset| message(offset, None, Some(7)));
    assert_eq!(leader.take_all(), [0]);
    leader.queue.hand_over(stream_partition(0));
    leader.save();
    leader.log = Box::new(|offset| if offset == 0 { None } else { message(offset, None, Some(7)) });
    let held = leader.held.clone();
    leader.crash();
    leader.held = held;
    assert_eq!(leader.take_all(), NOTHING);
    leader.settle(0, Verdict::Ack);
    leader.save();
    leader.queue.advance_time(1000);
    assert_eq!(leader.take_all(), [1]);
}

#[derive(Clone, Debug)]
enum Step {
    Take(u64),
    Settle { every: usize, verdict: Verdict },
    SetClock(Millis),
    Save,
    Crash,
}

const MESSAGES: u64 = 1500;
const DUE_MAX: Millis = 1000;

fn step() -> impl Strategy<Value = Step> {
    let verdict = prop::sample::select(vec![Verdict::Ack, Verdict::Ack, retry(), Verdict::Release]);
    prop_oneof![
        12 => (1..200_u64).prop_map(Step::Take),
        4 => (1..4_usize, verdict).prop_map(|(every, verdict)| Step::Settle { every, verdict }),
        2 => (0..DUE_MAX).prop_map(Step::SetClock),
        4 => Just(Step::Save),
        1 => Just(Step::Crash),
    ]
}

/// Checks each delivery against the acks so far.
struct History {
    leader: Leader,
    clock_max: Millis,
    unsaved_acks: Vec<u64>,
    /// The messages of each key that are not saved as done.
    open: BTreeMap<Option<u64>, BTreeSet<u64>>,
}

impl History {
    fn info(&self, offset: u64) -> MessageInfo {
        (self.leader.log)(offset).unwrap()
    }

    fn check_delivery(&self, offset: u64) {
        let MessageInfo { due, key, .. } = self.info(offset);
        assert!(due <= Some(self.clock_max), "{offset} comes early");
        assert!(self.open[&key].contains(&offset), "{offset} comes after its ack");
        for other in self.open[&key].iter().filter(|other| key.is_some() && **other != offset) {
            assert!(
                !self.leader.held.contains_key(other) && !self.unsaved_acks.contains(other),
                "{offset} and {other}"
            );
            assert!(*other > offset || self.info(*other).due.is_some(), "{offset} overtakes {other}");
        }
    }

    fn apply(&mut self, step: &Step) {
        match step {
            Step::Take(limit) => self.leader.step(*limit).into_iter().flatten().for_each(|it| self.check_delivery(it)),
            Step::Settle { every, verdict } => {
                for offset in Vec::from_iter(self.leader.held.keys().copied().step_by(*every)) {
                    self.leader.settle(offset, verdict.clone());
                    self.unsaved_acks.extend((*verdict == Verdict::Ack).then_some(offset));
                }
            }
            Step::SetClock(now) => {
                self.clock_max = self.clock_max.max(*now);
                self.leader.queue.set_wall_time(*now);
            }
            Step::Save => {
                self.leader.save();
                for offset in std::mem::take(&mut self.unsaved_acks) {
                    self.open.get_mut(&self.info(offset).key).unwrap().remove(&offset);
                }
            }
            Step::Crash => {
                self.leader.crash();
                self.unsaved_acks.clear();
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn no_message_is_lost_early_or_out_of_order(
        seed: u32,
        open_max in 20..200_u32,
        steps in prop::collection::vec(step(), 0..300),
    ) {
        let log = move |offset: u64| {
            let dice = crc32fast::hash(&(offset + u64::from(seed)).to_le_bytes());
            let due = dice.is_multiple_of(3).then_some(i64::from(dice) % DUE_MAX);
            message(offset, due, u64::from(dice % 61).checked_sub(1))
        };
        let texts = [("order", "key"), ("tries", "1000"), ("open-max", &open_max.to_string())];
        let leader = Leader::new(&texts, MESSAGES, log);
        let mut history = History { leader, clock_max: 0, unsaved_acks: Vec::new(), open: BTreeMap::new() };
        for offset in 0..MESSAGES {
            history.open.entry(history.info(offset).key).or_default().insert(offset);
        }
        steps.iter().for_each(|step| history.apply(step));

        let round = [Step::SetClock(DUE_MAX), Step::Take(200), Step::Settle { every: 1, verdict: Verdict::Ack }, Step::Save];
        round.iter().cycle().take(8000).for_each(|step| history.apply(step));
        prop_assert!(history.open.values().all(BTreeSet::is_empty));
        prop_assert_eq!(history.leader.queue.bytes(), PARTITION_BYTES);
        prop_assert_eq!(history.leader.store.read(head(0, 1).id).unwrap().pages, []);
    }
}

#[test]
fn reading_ahead_slows_down_while_many_keys_move_and_passes_them_when_they_are_stuck() {
    let key = |offset| if offset < 50_000 { offset % 2000 } else { offset };
    let mut leader = Leader::new(&[("order", "key")], 4000, move |offset| message(offset, None, Some(key(offset))));
    assert_eq!(leader.take_all().len(), 2000);
    (0..100).for_each(|offset| leader.settle(offset, Verdict::Ack));
    leader.save();
    leader.end = 50_001;
    leader.queue.set_readable_end(stream_partition(0), Offset::new(leader.end));
    assert_eq!(leader.take_all(), Vec::from_iter(2000..2100));
    assert!(leader.queue.progress()[0].blocked < 3000);
    assert_eq!(leader.queue.deadline(), Some(5));

    leader.queue.redeliver(stream_partition(0), &[Offset::new(1)]).unwrap();
    let offer = leader.queue.offer(leader.worker, &[]).expect("a replayed message does not wait for the pause");
    assert_eq!(offer.kind, OfferKind::DueTimes);

    leader.queue.advance_time(50);
    leader.settle(2000, Verdict::Ack);
    leader.save();
    assert_eq!(leader.take_all(), [4000, 50_000]);
}
