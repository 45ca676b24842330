//! The rule by its examples, and the state against a model that remembers every message.

use proptest::prelude::*;

use super::*;

const MINUTE: Duration = Duration::from_mins(1);
const LIFETIMES: Lifetimes = Lifetimes { producers: Duration::from_hours(24), ids: Duration::from_mins(2) };

/// A partition whose messages are all committed at once.
struct Log {
    state: Producers,
    end: Offset,
    now: Timestamp,
    /// Whether the next batches are those of a Kafka producer.
    is_kafka: bool,
}

fn stamp(producer: u64, epoch: u32, sequence: u32) -> Stamp {
    Stamp::from_wire((producer, epoch, sequence), None, false).unwrap()
}

fn after(before: u32, stamp: Stamp) -> Stamp {
    Stamp { after: Sequence::new(before).ok(), ..stamp }
}

fn last(sequence: u32) -> Sequence {
    Sequence::new(sequence).unwrap()
}

impl Log {
    fn new() -> Self {
        Self { state: Producers::new(7), end: Offset::ZERO, now: Timestamp::EPOCH, is_kafka: false }
    }

    fn offer(&mut self, stamp: Option<Stamp>, count: u32, ids: &[&str]) -> Verdict {
        let ids: Vec<_> = (0..).zip(ids.iter().map(|id| IdHash::of(id.as_bytes()))).collect();
        let is_kafka = self.is_kafka;
        let verdict = self.state.judge(&Claim { count, stamp, is_kafka, ids: &ids }, self.now, LIFETIMES.ids);
        if verdict == Verdict::Store {
            let (committed, offsets) = (self.end, self.end..self.end.plus(count.into()));
            let stamp = stamp.map(|stamp| (stamp.producer, stamp.epoch, stamp.sequence));
            self.end = offsets.end;
            self.state
                .apply(&StoredBatch { offsets, time: self.now, committed, stamp, is_kafka, ids: &ids }, LIFETIMES);
            self.now = self.now.plus(Duration::from_nanos(count.into()));
        }
        verdict
    }

    fn stamped(&mut self, stamp: Stamp, count: u32) -> Verdict {
        self.offer(Some(stamp), count, &[])
    }

    fn with_ids(&mut self, ids: &[&str]) -> Verdict {
        self.offer(None, ids.len().try_into().unwrap(), ids)
    }

    /// Producer 1 has the sequences 0 to 4 at offset 100, and 5 to 7 at offset 109.
    fn example() -> Self {
        let mut log = Self::new();
        log.offer(None, 100, &[]);
        log.stamped(stamp(1, 0, 0), 5);
        log.offer(None, 4, &[]);
        log.stamped(stamp(1, 0, 5), 3);
        log
    }
}

#[test]
fn only_a_whole_batch_of_kafka_is_a_repetition() {
    let mut log = Log { is_kafka: true, ..Log::new() };
    for (first, count) in [(0, 3), (3, 2), (5, 70_000)] {
        assert_eq!(log.stamped(stamp(1, 0, first), count), Verdict::Store);
    }
    for is_restarted in [false, true] {
        if is_restarted {
            log.state = Producers::decode(&log.state.encode_before(log.end, usize::MAX), log.end, 7).unwrap();
        }
        for (first, count) in [(0, 3), (3, 2), (5, 70_000)] {
            assert_eq!(log.stamped(stamp(1, 0, first), count), Verdict::RepeatsStamp(Offset::new(first.into())));
        }
        for (first, count) in [(0, 1), (1, 2), (0, 5), (2, 2), (5, 1)] {
            let verdict = log.stamped(stamp(1, 0, first), count);
            assert_eq!(verdict, Verdict::OutOfSequence { last: last(70_004) }, "{count} from {first}");
        }
    }
}

#[test]
fn a_new_epoch_of_kafka_begins_with_sequence_zero() {
    let mut log = Log { is_kafka: true, ..Log::new() };
    log.stamped(stamp(1, 0, 0), 3);
    assert_eq!(log.stamped(Stamp { after: None, ..stamp(1, 1, 3) }, 1), Verdict::OutOfSequence { last: last(2) });
    assert_eq!(log.stamped(stamp(1, 1, 0), 1), Verdict::Store);
}

#[test]
fn the_next_sequence_is_stored_and_a_stored_one_names_its_offset() {
    let mut log = Log::example();
    assert_eq!(log.stamped(stamp(1, 0, 6), 1), Verdict::RepeatsStamp(Offset::new(110)));
    assert_eq!(log.stamped(stamp(1, 0, 0), 5), Verdict::RepeatsStamp(Offset::new(100)));
    assert_eq!(log.stamped(stamp(1, 0, 9), 1), Verdict::OutOfSequence { last: last(7) });
    assert_eq!(log.stamped(stamp(1, 0, 8), 1), Verdict::Store);
}

#[test]
fn a_sequence_that_was_left_out_is_no_duplicate() {
    let mut log = Log::example();
    assert_eq!(log.stamped(after(7, stamp(1, 0, 9)), 1), Verdict::Store);
    assert_eq!(log.stamped(stamp(1, 0, 8), 1), Verdict::OutOfSequence { last: last(9) });
}

#[test]
fn old_and_new_messages_together_are_judged_one_by_one() {
    let mut log = Log::example();
    assert_eq!(log.stamped(stamp(1, 0, 7), 2), Verdict::Mixed);
    assert_eq!(log.stamped(stamp(1, 0, 4), 2), Verdict::Mixed, "both are stored, but not in a row");
}

#[test]
fn a_later_epoch_begins_anew_or_goes_on_and_shuts_the_earlier_one_out() {
    let mut log = Log::example();
    assert_eq!(log.stamped(stamp(1, 1, 7), 1), Verdict::OutOfSequence { last: last(7) });
    assert_eq!(log.stamped(stamp(1, 1, 8), 1), Verdict::Store);
    assert_eq!(log.stamped(stamp(1, 0, 8), 1), Verdict::Fenced);
    assert_eq!(log.stamped(stamp(1, 2, 0), 1), Verdict::Store);
    assert_eq!(log.stamped(stamp(1, 2, 0), 1), Verdict::RepeatsStamp(Offset::new(113)));
}

#[test]
fn an_unknown_producer_has_to_say_that_it_begins() {
    let mut log = Log::new();
    assert_eq!(log.stamped(stamp(2, 0, 500), 1), Verdict::UnknownProducer);
    assert_eq!(log.stamped(Stamp { after: None, ..stamp(2, 0, 500) }, 1), Verdict::Store);
}

#[test]
fn sequences_begin_again_after_the_last_one() {
    let mut log = Log::new();
    let end = u32::MAX / 2;
    log.stamped(Stamp { after: None, ..stamp(1, 0, end - 1) }, 2);
    assert_eq!(log.stamped(stamp(1, 0, 0), 2), Verdict::Store);
    assert_eq!(log.stamped(stamp(1, 0, end), 3), Verdict::RepeatsStamp(Offset::new(1)));
}

#[test]
fn the_last_64_batches_and_4096_messages_are_recognised_and_older_ones_are_called_unknown() {
    for (size, kept) in [(1, 4096), (70_000, 32), (2000, 64)] {
        let mut log = Log::new();
        let count = 2 * kept + 10;
        for batch in 0..count {
            assert_eq!(log.stamped(stamp(1, 0, batch * size), size), Verdict::Store);
            log.offer(None, 1, &[]);
        }
        let oldest = count - kept;
        let offset = Offset::new((oldest * (size + 1)).into());
        assert_eq!(log.stamped(stamp(1, 0, oldest * size), size), Verdict::RepeatsStamp(offset));
        assert_eq!(log.stamped(stamp(1, 0, 0), size), Verdict::Forgotten { last: last(count * size - 1) });
    }
}

#[test]
fn a_producer_is_forgotten_by_the_time_of_the_newest_record() {
    let mut log = Log::example();
    log.now = log.now.plus(LIFETIMES.producers);
    assert_eq!(log.stamped(stamp(1, 0, 7), 1), Verdict::RepeatsStamp(Offset::new(111)));
    log.offer(None, 1, &[]);
    assert_eq!(log.stamped(stamp(1, 0, 8), 1), Verdict::UnknownProducer);
    assert_eq!(log.state.table.bytes(), 0);
}

#[test]
fn an_id_counts_from_its_first_message_and_a_repetition_does_not_prolong_that() {
    let mut log = Log::new();
    assert_eq!(log.with_ids(&["a", "b"]), Verdict::Store);
    log.now = log.now.plus(MINUTE);
    assert_eq!(log.with_ids(&["b"]), Verdict::RepeatsId(Offset::new(1)));
    assert_eq!(log.with_ids(&["a", "b"]), Verdict::RepeatsId(Offset::ZERO));
    for mixed in [["b", "a"], ["b", "c"], ["c", "c"]] {
        assert_eq!(log.with_ids(&mixed), Verdict::Mixed);
    }
    log.now = log.now.plus(MINUTE);
    assert_eq!(log.with_ids(&["b"]), Verdict::Store);
    assert_eq!(log.with_ids(&["b"]), Verdict::RepeatsId(Offset::new(2)));
    assert_eq!(log.state.ids.len(), 1);
}

#[test]
fn ids_of_a_clock_that_was_ahead_go_one_window_after_the_clock_was_set_right() {
    let mut log = Log::new();
    log.now = log.now.plus(Duration::from_hours(1000));
    log.with_ids(&["a"]);
    log.now = Timestamp::EPOCH;
    log.with_ids(&["b"]);
    assert_eq!(log.with_ids(&["a"]), Verdict::RepeatsId(Offset::ZERO));
    log.now = log.now.plus(LIFETIMES.ids);
    assert_eq!(log.with_ids(&["a"]), Verdict::Store);
}

#[test]
fn a_producer_goes_on_behind_a_message_that_was_passed_over_for_its_id() {
    let mut log = Log::new();
    log.with_ids(&["a"]);
    assert_eq!(log.offer(Some(stamp(1, 0, 0)), 1, &["a"]), Verdict::RepeatsId(Offset::ZERO));
    assert_eq!(log.offer(Some(stamp(1, 0, 1)), 1, &["b"]), Verdict::Store);
    assert_eq!(log.offer(Some(stamp(1, 0, 0)), 1, &["a"]), Verdict::RepeatsId(Offset::ZERO));
    assert_eq!(log.offer(Some(stamp(1, 0, 1)), 1, &["b"]), Verdict::RepeatsStamp(Offset::new(1)));
    assert_eq!(log.offer(Some(stamp(1, 0, 3)), 1, &["a"]), Verdict::OutOfSequence { last: last(1) });
}

#[test]
fn when_memory_is_short_idle_producers_go_first_and_busy_ones_only_by_force() {
    let mut log = Log::new();
    log.stamped(stamp(1, 0, 0), 1);
    log.now = log.now.plus(20 * MINUTE);
    for sequence in 0..100 {
        log.stamped(stamp(2, 0, sequence), 1);
        log.offer(None, 1, &[]);
    }
    log.state.table.shrink_to(0, log.now);
    let left: Vec<_> = log.state.table.summaries().map(|it| (it.id.get(), it.runs.len())).collect();
    assert_eq!(left, [(2, 8)]);
    log.state.table.force_to(0);
    assert_eq!((log.state.table.len(), log.state.table.bytes()), (0, 0));
}

/// The same state after it was stored and read again.
fn reopen(log: &mut Log) {
    log.state = Producers::decode(&log.state.encode_before(log.end, usize::MAX), log.end, 7).unwrap();
}

#[test]
fn the_first_message_of_a_producer_that_was_forgotten_by_force_is_refused_and_not_stored_again() {
    let mut log = Log::new();
    log.stamped(stamp(1, 0, 0), 1);
    log.stamped(stamp(2, 0, 0), 1);
    log.state.table.force_to(ProducerTable::PRODUCER_BYTES_MIN);
    reopen(&mut log);
    assert_eq!(log.stamped(stamp(1, 0, 0), 1), Verdict::InDoubt(Lack::Forgotten));
    assert_eq!(log.stamped(stamp(2, 0, 1), 1), Verdict::Store, "a known producer goes on");
    assert_eq!(log.state.table.len(), 1);
    log.now = log.now.plus(15 * MINUTE);
    assert_eq!(log.stamped(stamp(3, 0, 0), 1), Verdict::Store);
    assert!(log.state.table.doubts.is_empty());
}

#[test]
fn what_may_have_been_in_an_unread_batch_is_refused_for_as_long_as_it_may_be_repeated() {
    let mut log = Log::new();
    log.stamped(stamp(1, 0, 0), 1);
    log.stamped(stamp(2, 0, 0), 1);
    // Sequence 1 of both producers is never applied.
    log.end = log.end.plus(2);
    let unread_end = log.end;
    log.stamped(after(0, stamp(2, 0, 2)), 1);
    log.state.note_unread(unread_end, log.now);
    reopen(&mut log);
    for repeated in [stamp(1, 0, 1), stamp(3, 0, 0)] {
        assert_eq!(log.stamped(repeated, 1), Verdict::InDoubt(Lack::Unread));
    }
    assert_eq!(log.with_ids(&["a"]), Verdict::InDoubt(Lack::Unread));
    assert_eq!(log.stamped(stamp(2, 0, 1), 1), Verdict::Forgotten { last: last(2) });
    assert_eq!(log.stamped(stamp(1, 0, 0), 1), Verdict::RepeatsStamp(Offset::ZERO));
    assert_eq!([log.stamped(stamp(2, 0, 3), 1), log.offer(None, 1, &[])], [Verdict::Store; 2]);
    log.now = log.now.plus(15 * MINUTE);
    assert_eq!([log.with_ids(&["a"]), log.stamped(stamp(1, 0, 1), 1)], [Verdict::Store; 2]);
}

#[test]
fn when_memory_is_short_the_window_gets_shorter() {
    let mut log = Log::new();
    for number in 0..1000 {
        log.with_ids(&[&number.to_string()]);
        log.now = log.now.plus(Duration::from_millis(100));
    }
    let half = log.state.ids.bytes() / 2;
    log.state.ids.force_to(half);
    assert!(log.state.ids.bytes() <= half + half / 8);
    assert!((45..60).contains(&log.state.ids.kept_window(log.now, LIFETIMES.ids).as_secs()));
    assert_eq!(log.with_ids(&["999"]), Verdict::RepeatsId(Offset::new(999)));
    assert_eq!(log.with_ids(&["0"]), Verdict::Store);
}

#[test]
fn the_bytes_of_version_1_stay_as_they_are() {
    let mut log = Log::new();
    log.offer(None, 2, &[]);
    log.offer(Some(Stamp { after: None, ..stamp(9, 3, 5) }), 1, &["abc"]);
    let hex: String = log.state.encode_before(log.end, usize::MAX).iter().map(|byte| format!("{byte:02x}")).collect();
    let producer = "01000000 0900000000000000 0200000000000000 01000000 0200000000000000 05000000 0100 0300";
    let id = "01000000 ba7816bf8f01cfea414140de5dae2223 0200000000000000 0200000000000000";
    assert_eq!(hex, format!("01{producer}{id}").replace(' ', ""));
}

/// Every sequence and every id with its offset.
type Contents = (Vec<(u64, u32, u64)>, Vec<(IdHash, Offset)>);

fn contents(state: &Producers) -> Contents {
    let mut messages = Vec::new();
    for ProducerSummary { id, runs, .. } in state.table.summaries() {
        for run in runs {
            let message = |n: u16| (id.get(), run.first.plus(n.into()).get(), run.offset.plus(n.into()).get());
            messages.extend((0..run.count).map(message));
        }
    }
    (messages, state.ids.iter().collect())
}

proptest! {
    #[test]
    fn a_cut_and_the_bytes_before_an_offset_give_the_state_that_the_log_had_there(
        batches in proptest::collection::vec((0..4u64, 1..4u32, any::<bool>()), 1..60),
        cut in any::<proptest::sample::Index>(),
    ) {
        let (mut log, mut next, mut states) = (Log::new(), [0; 4], Vec::new());
        for (number, (producer, count, has_id)) in batches.into_iter().enumerate() {
            states.push((log.end, contents(&log.state)));
            let (id, sequence) = (number.to_string(), &mut next[usize::try_from(producer).unwrap()]);
            let ids = if has_id { vec![id.as_str()] } else { Vec::new() };
            prop_assert_eq!(log.offer(Some(stamp(producer, 0, *sequence)), count, &ids), Verdict::Store);
            *sequence += count;
        }
        let (end, expected) = cut.get(&states);
        let decoded = Producers::decode(&log.state.encode_before(*end, usize::MAX), *end, 1).unwrap();
        prop_assert_eq!(&contents(&decoded), expected);
        log.state.truncate(*end);
        prop_assert_eq!(&contents(&log.state), expected);
    }

    #[test]
    fn changed_bytes_are_refused_or_give_a_state_that_works(at in any::<proptest::sample::Index>(), byte: u8) {
        let mut log = Log::example();
        log.offer(Some(stamp(2, 0, 0)), 2, &["a", "b"]);
        let mut bytes = log.state.encode_before(log.end, usize::MAX);
        *at.get_mut(&mut bytes) = byte;
        if let Some(mut state) = Producers::decode(&bytes, log.end, 1) {
            state.truncate(Offset::ZERO);
            prop_assert_eq!((state.is_empty(), state.table.bytes()), (true, 0));
        }
    }
}
