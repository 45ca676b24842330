use std::collections::BTreeMap;
use std::time::Duration;

use liftbridge_types::{JetStreamSettings, Offset, Subject, Timestamp};
use proptest::prelude::*;

use crate::{IndexedMessage, NotLoaded, SubjectFilter, SubjectIndex, counted_bytes, header_block_bytes};

const SUBJECTS: [&str; 4] = ["a.1", "a.2", "b.1", "c"];
const FILTERS: [&[&str]; 5] = [&[], &["a.1"], &["a.*"], &["*.1", "c"], &["d"]];

#[derive(Clone, Debug)]
enum Step {
    Publish { subject: usize, bytes: u32, gap: u64 },
    Purge { count: u64 },
    Limit { messages: u64, bytes: u64, age: u64 },
    DropLoaded,
    Restart,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let publish = (0..SUBJECTS.len(), 1..9_u32, 0..20_u64);
    let step = prop_oneof![
        30 => publish.prop_map(|(subject, bytes, gap)| Step::Publish { subject, bytes, gap: gap / 18 }),
        1 => (0..12_u64).prop_map(|count| Step::Purge { count }),
        1 => (1..60_u64, 1..300_u64, 1..90_u64).prop_map(|(messages, bytes, age)| Step::Limit { messages, bytes, age }),
        1 => Just(Step::DropLoaded),
        1 => Just(Step::Restart),
    ];
    prop::collection::vec(step, 0..120)
}

/// An index beside a plain list of its visible messages.
#[derive(Default)]
struct Model {
    index: SubjectIndex,
    visible: Vec<IndexedMessage<'static>>,
}

impl Model {
    /// Asks as a partition does. Its log still has the messages that limits are about to hide.
    fn ask<T>(&mut self, question: impl Fn(&mut SubjectIndex) -> Result<T, NotLoaded>) -> T {
        for _ in 0..100 {
            match question(&mut self.index) {
                Ok(answer) => return answer,
                Err(NotLoaded(offsets)) => self.index.load(&offsets, self.visible.iter().copied()),
            }
        }
        panic!("the loads do not end");
    }

    fn apply(&mut self, step: &Step) {
        let now = Timestamp::from_nanos(self.index.end().get().cast_signed());
        match *step {
            Step::Publish { subject, bytes, gap } => {
                let offset = self.index.end().plus(gap);
                let message = IndexedMessage { offset, time: now, subject: SUBJECTS[subject], bytes };
                self.index.push(message);
                self.visible.push(message);
            }
            Step::Purge { count } => {
                let start = self.index.start().plus(count);
                self.visible.retain(|message| message.offset >= start);
                self.ask(|index| index.remove_before(start));
            }
            Step::Limit { messages, bytes, age } => {
                let mut limits = JetStreamSettings::default();
                limits.messages_max = Some(messages);
                limits.bytes_max = Some(bytes);
                limits.age_max = Some(Duration::from_nanos(age));
                self.ask(|index| index.enforce(&limits, Some(now)));
                while self.visible.len() as u64 > messages
                    || self.bytes() > bytes
                    || self.visible.first().is_some_and(|first| now.since(first.time) >= Duration::from_nanos(age))
                {
                    self.visible.remove(0);
                }
            }
            Step::DropLoaded => self.index.drop_loaded(),
            Step::Restart => self.index = SubjectIndex::read_summary(&summary_of(&self.index)).unwrap(),
        }
    }

    fn bytes(&self) -> u64 {
        self.visible.iter().map(|message| u64::from(message.bytes)).sum()
    }

    fn check(&mut self, filter: &SubjectFilter, from: Offset, to: Offset) {
        let matching = Vec::from_iter(self.visible.iter().copied().filter(|message| filter.matches(message.subject)));
        let count = matching.iter().filter(|message| (from..to).contains(&message.offset)).count() as u64;
        assert_eq!(self.ask(|index| index.count_in(filter, &(from..to))), count);
        let first = matching.iter().map(|message| message.offset).find(|offset| *offset >= from);
        assert_eq!(self.ask(|index| index.first_from(filter, from)), first);
        assert_eq!(self.index.last_of(filter), matching.last().map(|message| message.offset));
        let mut counts = BTreeMap::new();
        matching.iter().for_each(|message| *counts.entry(message.subject).or_insert(0) += 1);
        assert_eq!(BTreeMap::from_iter(self.index.subjects(filter)), counts);
    }
}

fn summary_of(index: &SubjectIndex) -> Vec<u8> {
    let mut summary = Vec::new();
    index.write_summary(&mut summary);
    summary
}

/// An index that has `a.1` at offset 5, and `c` at 6 and 8.
fn small_index() -> SubjectIndex {
    let mut index = SubjectIndex::new(Offset::new(5));
    for (offset, subject) in [(5, "a.1"), (6, "c"), (8, "c")] {
        let time = Timestamp::from_nanos(offset + 10);
        index.push(IndexedMessage { offset: Offset::new(offset.cast_unsigned()), time, subject, bytes: 32 });
    }
    index
}

#[test]
fn the_layout_of_a_summary_is_pinned() {
    let expected: [&[u8]; 7] = [
        b"\x05\0\0\0\0\0\0\0\x09\0\0\0\0\0\0\0\x12\0\0\0\0\0\0\0",
        b"\x02\0\0\0",
        b"\x05\0\0\0\0\0\0\0\x03\0\0\0a.1\x08\0\0\0\0\0\0\0\x01\0\0\0c",
        b"\x01\0\0\0",
        b"\x05\0\0\0\0\0\0\0\x09\0\0\0\0\0\0\0\x60\0\0\0\0\0\0\0",
        b"\x0f\0\0\0\0\0\0\0\x12\0\0\0\0\0\0\0",
        b"\x02\0\0\0\0\0\0\0\x01\0\0\0\x01\0\0\0\x02\0\0\0",
    ];
    assert_eq!(summary_of(&small_index()), expected.concat());
}

#[test]
fn a_harmed_summary_is_refused_or_gives_an_index_that_works() {
    let summary = summary_of(&small_index());
    assert!((0..summary.len()).all(|length| SubjectIndex::read_summary(&summary[..length]).is_none()));
    for bit in 0..summary.len() * 8 {
        let mut harmed = summary.clone();
        harmed[bit / 8] ^= 1 << (bit % 8);
        if let Some(mut index) = SubjectIndex::read_summary(&harmed) {
            assert_eq!(index.remove_before(index.end()), Ok(()));
            assert_eq!((index.count(), index.subject_count()), (0, 0), "bit {bit}");
        }
    }
}

#[test]
fn a_search_stops_at_damaged_offsets() {
    let mut index = small_index();
    index.note_damage(Offset::new(7)..Offset::new(8));
    let filter = SubjectFilter(vec![Subject::new("a.1").unwrap()]);
    assert_eq!(index.first_from(&filter, Offset::new(6)), Ok(Some(Offset::new(7))));
    assert_eq!(index.damage_after(index.last_of(&filter)), Some(Offset::new(7)));
    assert_eq!(index.damage_after(index.last_of(&SubjectFilter::default())), None);
    assert_eq!(index.remove_before(Offset::new(8)), Ok(()));
    assert_eq!(index.first_from(&filter, Offset::new(6)), Ok(None));
}

#[test]
fn a_block_that_was_the_newest_stays_loaded_beside_another() {
    let mut model = Model::default();
    let publish = Step::Publish { subject: 0, bytes: 1, gap: 0 };
    let filter = SubjectFilter(vec![Subject::new("a.1").unwrap()]);
    (0..12).for_each(|_| model.apply(&publish));
    model.apply(&Step::Restart);
    model.ask(|index| index.first_from(&filter, Offset::new(9)));
    model.apply(&publish);
    assert_eq!(model.ask(|index| index.count_in(&filter, &(Offset::new(5)..Offset::new(10)))), 5);
}

proptest! {
    #[test]
    fn each_answer_equals_a_scan_of_the_visible_messages(steps in steps(), from in 0..100_u64, length in 0..100_u64) {
        let mut model = Model::default();
        for step in &steps {
            model.apply(step);
            assert_eq!((model.index.count(), model.index.bytes()), (model.visible.len() as u64, model.bytes()));
            assert_eq!(model.index.first(), model.visible.first().map(|first| (first.offset, first.time)));
        }
        for subjects in FILTERS {
            let filter = SubjectFilter(subjects.iter().map(|text| Subject::new(text).unwrap()).collect());
            model.check(&filter, Offset::new(from), Offset::new(from + length));
        }
        let kept = usize::try_from(length).unwrap().min(model.visible.len());
        let start = model.ask(|index| index.start_of_last(length));
        assert_eq!(model.visible.iter().filter(|message| message.offset >= start).count(), kept);
        let end = model.index.end();
        model.ask(|index| index.remove_before(end));
        assert_eq!(model.index.memory_bytes(), 0);
    }
}

#[test]
fn bytes_are_counted_as_in_the_files_of_nats_server() {
    assert_eq!(counted_bytes(3, 0, 3), 36);
    let headers = [(&b"Nats-Msg-Id"[..], &b"1"[..]), (b"K", b"v")];
    assert_eq!(header_block_bytes(headers.into_iter()), 34);
    assert_eq!(counted_bytes(3, 34, 3), 74);
}
