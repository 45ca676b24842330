//! Random histories of a stream. Its leader, a follower that copies a log which is being compacted, and an index that
//! is rebuilt must all agree with a plain list of the visible messages.

use std::collections::BTreeMap;
use std::time::Duration;

use liftbridge_types::{JetStreamSettings, Offset, Subject, Timestamp};
use proptest::prelude::*;

use super::{span, summary_of};
use crate::{Detail, Erasure, IndexedMessage, NotLoaded, OffsetSet, Removal, SubjectFilter, SubjectIndex};

const SUBJECTS: [&str; 4] = ["k.a.1", "k.a.2", "k.b.1", "k.c"];
const FILTERS: [&[&str]; 6] = [&[], &["k.a.1"], &["k.a.>"], &["k.*.1", "k.c"], &["d"], &["k.>"]];

#[derive(Clone, Debug)]
enum Step {
    Publish { subject: usize, bytes: u32, gap: u64, is_rollup: bool, time_to_live: Option<u64> },
    Trim { count: u64 },
    Limit { messages: u64, bytes: u64, of_subject: u64 },
    Age { age: u64 },
    Delete { position: usize },
    Purge { filter: usize, keep: u64 },
    Expire,
    Compact { position: u64 },
    Copy { count: usize },
    DropLoaded,
    Restart,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let publish = (0..SUBJECTS.len(), 1..9_u32, 0..20_u64, 0..12_u64, prop::option::weighted(0.2, 1..30_u64));
    let limit = (1..60_u64, 9..300_u64, 1..9_u64);
    let step = prop_oneof![
        40 => publish.prop_map(|(subject, bytes, gap, rollup, time_to_live)| {
            Step::Publish { subject, bytes, gap: gap / 18, is_rollup: rollup == 0, time_to_live }
        }),
        1 => (0..12_u64).prop_map(|count| Step::Trim { count }),
        2 => limit.prop_map(|(messages, bytes, of_subject)| Step::Limit { messages, bytes, of_subject }),
        1 => (1..90_u64).prop_map(|age| Step::Age { age }),
        4 => any::<usize>().prop_map(|position| Step::Delete { position }),
        1 => (0..FILTERS.len(), 0..9_u64).prop_map(|(filter, keep)| Step::Purge { filter, keep }),
        2 => Just(Step::Expire),
        3 => any::<u64>().prop_map(|position| Step::Compact { position }),
        4 => (1..9_usize).prop_map(|count| Step::Copy { count }),
        1 => Just(Step::DropLoaded),
        1 => Just(Step::Restart),
    ];
    prop::collection::vec(step, 0..160)
}

fn filter_of(number: usize) -> SubjectFilter {
    SubjectFilter(FILTERS[number].iter().map(|text| Subject::new(text).unwrap()).collect())
}

#[derive(Clone, Debug)]
enum Record {
    Message(IndexedMessage<'static>),
    Removal(Removal),
}

/// A log with its index, which is used as a partition uses it.
struct Replica {
    log: BTreeMap<Offset, Record>,
    index: SubjectIndex,
    trimmed_to: Offset,
}

impl Replica {
    fn new(detail: Detail) -> Self {
        Self { log: BTreeMap::new(), index: SubjectIndex::new(Offset::ZERO, detail), trimmed_to: Offset::ZERO }
    }

    fn ask<T>(&mut self, question: impl Fn(&mut SubjectIndex) -> Result<T, NotLoaded>) -> T {
        for _ in 0..200 {
            let offsets = match question(&mut self.index) {
                Ok(answer) => return answer,
                Err(NotLoaded(offsets)) => offsets,
            };
            let records = self.log.range(offsets.clone()).map(|(_, record)| record);
            self.index
                .load(&offsets, records.filter_map(|it| if let Record::Message(it) = it { Some(*it) } else { None }));
        }
        panic!("the loads do not end");
    }

    fn trim(&mut self, start: Offset) {
        self.trimmed_to = self.trimmed_to.max(start);
        self.log.retain(|offset, _| *offset >= start);
        self.ask(|index| index.remove_before(start));
        self.index.note_stored_start(start);
    }

    fn forget(&mut self) {
        self.index = SubjectIndex::new(self.trimmed_to, self.index.detail());
    }

    /// Applies the limits to the messages from an offset on. Returns whether the index agrees with all removal records.
    fn read_on(&mut self, limits: &JetStreamSettings, limited_from: Offset) -> bool {
        let mut agrees = true;
        for (offset, record) in self.log.range(self.index.end()..) {
            match record {
                Record::Message(message) => self.index.push(*message, (*offset >= limited_from).then_some(limits)),
                Record::Removal(removal) => agrees &= self.index.push_removal(*offset, removal),
            }
        }
        agrees
    }

    fn catch_up(&mut self, limits: &JetStreamSettings) {
        if !self.read_on(limits, Offset::ZERO) {
            let limited_from = self.index.removals_end();
            self.forget();
            self.read_on(limits, limited_from);
        }
        self.ask(|index| index.enforce(limits, None));
    }

    /// Compacts a part of the log, as a pass does that is interrupted or leaves out some segments.
    fn compact(&mut self, position: u64) {
        let from = position % (self.index.end().get() + 1);
        let disposable = self.index.disposable(&span(from..from + 20));
        self.log.retain(|offset, _| !disposable.contains(*offset));
    }

    fn check(&mut self, visible: &[IndexedMessage<'_>], offsets: &std::ops::Range<Offset>) {
        assert_eq!((self.index.count(), self.index.bytes()), (visible.len() as u64, bytes_of(visible)));
        assert_eq!(self.index.first(), visible.first().map(|first| (first.offset, first.time)));
        let removed = self.index.removed().read().clone();
        let read = self.log.range(self.index.start()..).map(|(offset, _)| *offset).filter(|it| !removed.contains(*it));
        assert_eq!(Vec::from_iter(read), Vec::from_iter(visible.iter().map(|message| message.offset)));
        for filter in (0..FILTERS.len()).map(filter_of) {
            let matching = Vec::from_iter(visible.iter().filter(|message| filter.matches(message.subject)));
            assert_eq!(self.index.last_of(&filter), matching.last().map(|message| message.offset));
            let lasts = BTreeMap::from_iter(matching.iter().map(|message| (message.subject, message.offset)));
            let listed = self.index.last_per_subject(&filter, self.index.end());
            let single = |offset: Offset| offset..offset.next();
            assert_eq!(OffsetSet::from_iter(listed.map(single)), lasts.into_values().map(single).collect());
            let count = matching.iter().filter(|message| offsets.contains(&message.offset)).count() as u64;
            assert_eq!(self.ask(|index| index.count_in(&filter, offsets)), count);
            let first = matching.iter().map(|message| message.offset).find(|offset| *offset >= offsets.start);
            assert_eq!(self.ask(|index| index.first_from(&filter, offsets.start)), first);
            let mut counts = BTreeMap::new();
            matching.iter().for_each(|message| *counts.entry(message.subject).or_insert(0) += 1);
            assert_eq!(BTreeMap::from_iter(self.index.subjects(&filter)), counts);
        }
    }
}

fn bytes_of(messages: &[IndexedMessage<'_>]) -> u64 {
    messages.iter().map(|message| u64::from(message.bytes)).sum()
}

struct Stream {
    limits: JetStreamSettings,
    leader: Replica,
    follower: Replica,
    visible: Vec<IndexedMessage<'static>>,
}

impl Stream {
    fn now(&self) -> Timestamp {
        Timestamp::from_nanos(self.leader.index.end().get().cast_signed())
    }

    fn apply(&mut self, step: &Step) {
        let now = self.now();
        match *step {
            Step::Publish { subject, bytes, gap, is_rollup, time_to_live } => self.publish(IndexedMessage {
                offset: self.leader.index.end().plus(gap),
                time: now,
                subject: SUBJECTS[subject],
                bytes,
                is_rollup: is_rollup && self.limits.takes_rollups,
                time_to_live: time_to_live.map(Duration::from_nanos),
            }),
            Step::Trim { count } => self.trim(self.leader.index.start().plus(count).min(self.leader.index.end())),
            Step::Limit { messages, bytes, of_subject } => self.change_limits(messages, bytes, of_subject),
            Step::Age { age } => {
                let mut limits = self.limits.clone();
                limits.age_max = Some(Duration::from_nanos(age));
                self.leader.ask(|index| index.enforce(&limits, Some(now)));
                self.visible.retain(|message| now.since(message.time) < Duration::from_nanos(age));
                self.trim(self.leader.index.start());
            }
            Step::Delete { position } if !self.visible.is_empty() => {
                let offset = self.visible.remove(position % self.visible.len()).offset;
                self.remove(&(offset..offset.next()).into());
            }
            Step::Delete { .. } => {}
            Step::Purge { filter, keep } => self.purge(&filter_of(filter), keep),
            Step::Expire => {
                self.visible.retain(|message| message.time_to_live.is_none_or(|time| now.since(message.time) < time));
                self.remove(&self.leader.index.expired(now));
            }
            Step::Compact { position } => {
                [&mut self.leader, &mut self.follower].into_iter().for_each(|it| it.compact(position))
            }
            Step::Copy { count } => self.copy(count),
            Step::DropLoaded => self.leader.index.drop_loaded(),
            Step::Restart => self.leader.index = SubjectIndex::read_summary(&summary_of(&self.leader.index)).unwrap(),
        }
        assert!(self.leader.read_on(&self.limits, Offset::ZERO), "the leader agrees with its own records");
        self.leader.catch_up(&self.limits);
    }

    fn publish(&mut self, message: IndexedMessage<'static>) {
        self.leader.log.insert(message.offset, Record::Message(message));
        self.visible.push(message);
        self.apply_limits();
        if message.is_rollup {
            self.visible.retain(|other| other.subject != message.subject || other.offset == message.offset);
        }
    }

    fn apply_limits(&mut self) {
        let all = self.visible.clone();
        let newer =
            |of: &IndexedMessage<'_>| all.iter().filter(|it| it.subject == of.subject && it.offset > of.offset).count();
        self.visible.retain(|message| self.limits.subject_messages_max.is_none_or(|max| (newer(message) as u64) < max));
        while self.limits.messages_max.is_some_and(|max| self.visible.len() as u64 > max)
            || self.limits.bytes_max.is_some_and(|max| bytes_of(&self.visible) > max)
        {
            self.visible.remove(0);
        }
    }

    /// As the API does it. The follower learns of the change at once, however far behind its log is.
    fn change_limits(&mut self, messages: u64, bytes: u64, of_subject: u64) {
        self.store_what_is_hidden();
        self.limits.messages_max = Some(messages);
        self.limits.bytes_max = Some(bytes);
        self.limits.subject_messages_max = self.limits.takes_rollups.then_some(of_subject);
        self.apply_limits();
        self.follower.forget();
        self.leader.catch_up(&self.limits);
        self.store_what_is_hidden();
    }

    fn store_what_is_hidden(&mut self) {
        self.remove(&OffsetSet::default());
        self.trim(self.leader.index.start());
    }

    fn trim(&mut self, start: Offset) {
        self.visible.retain(|message| message.offset >= start);
        self.leader.trim(start);
        self.follower.trim(start);
    }

    fn purge(&mut self, filter: &SubjectFilter, keep: u64) {
        let matching = Vec::from_iter(self.visible.iter().copied().filter(|message| filter.matches(message.subject)));
        let purged = &matching[..matching.len().saturating_sub(keep.try_into().unwrap())];
        self.visible.retain(|message| !purged.contains(message));
        let mut rest = Offset::ZERO..self.leader.ask(|index| index.start_of_last(filter, keep));
        let mut selected = OffsetSet::default();
        let mut count = 0;
        while !rest.is_empty() {
            let step = self.leader.ask(|index| index.select_matching(filter, &rest));
            selected.extend(step.offsets);
            count += step.count;
            rest.start = step.next;
        }
        assert_eq!(count, purged.len() as u64);
        self.remove(&selected);
    }

    fn remove(&mut self, offsets: &OffsetSet) {
        let records = self.leader.index.plan_removal(offsets, Erasure::WhenWorthwhile, self.leader.trimmed_to);
        let offsets = (self.leader.index.end().get()..).map(Offset::new);
        self.leader.log.extend(offsets.zip(records.into_iter().map(Record::Removal)));
        assert!(self.leader.read_on(&self.limits, Offset::ZERO), "the leader agrees with its own records");
        self.leader.catch_up(&self.limits);
    }

    fn copy(&mut self, count: usize) {
        let next = self.follower.log.last_key_value().map_or(Offset::ZERO, |(last, _)| last.next());
        let copied = self.leader.log.range(next..).take(count);
        self.follower.log.extend(copied.map(|(offset, record)| (*offset, record.clone())));
        self.follower.catch_up(&self.limits);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(512))]
    #[test]
    fn each_answer_of_each_replica_equals_a_scan_of_the_visible_messages(
        steps in steps(),
        takes_rollups: bool,
        from in 0..100_u64,
        length in 0..100_u64,
    ) {
        let mut limits = JetStreamSettings::default();
        limits.takes_rollups = takes_rollups;
        let detail = Detail::of(&limits);
        let mut stream =
            Stream { limits, leader: Replica::new(detail), follower: Replica::new(detail), visible: Vec::new() };
        for step in &steps {
            stream.apply(step);
            assert_eq!(stream.leader.index.count(), stream.visible.len() as u64, "after {step:?}");
        }
        let offsets = span(from..from + length);
        stream.leader.check(&stream.visible, &offsets);
        stream.copy(usize::MAX);
        stream.follower.check(&stream.visible, &offsets);
        stream.leader.forget();
        stream.leader.catch_up(&stream.limits);
        stream.leader.check(&stream.visible, &offsets);

        let end = stream.leader.index.end();
        stream.leader.trim(end);
        stream.leader.catch_up(&stream.limits);
        assert!(stream.leader.index.memory_bytes() <= OffsetSet::RANGE_BYTES);
    }
}
