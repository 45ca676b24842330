//! Tests of how much each [`LimitRule`] keeps, and of removal by age inside a segment.

use proptest::prelude::*;

use super::*;
use crate::commit_log::Cleaning;
use crate::options::{LimitRule, RemovalRules, RetentionLimits};

/// What a limit counts.
#[derive(Clone, Copy, Debug)]
enum Unit {
    Bytes,
    Messages,
}

/// What happens to a log with a limit.
#[derive(Clone, Copy, Debug)]
enum Step {
    Append { record_count: usize, value_bytes: usize },
    Clean { needs_room: bool },
    Reopen,
}

/// A log with a limit, and the sizes of all batches that it ever had.
struct Limited {
    storage: Arc<dyn Storage>,
    options: LogOptions,
    rules: RemovalRules,
    unit: Unit,
    log: CommitLog,
    batches: Vec<Written>,
}

struct Written {
    end: Offset,
    size: u64,
}

impl Limited {
    fn new(unit: Unit, limit: u64, rule: LimitRule, segment_bytes_max: u64, punches_holes: bool) -> Self {
        let retention = match unit {
            Unit::Bytes => RetentionLimits { bytes: Some(limit), ..RetentionLimits::default() },
            Unit::Messages => RetentionLimits { messages: Some(limit), ..RetentionLimits::default() },
        };
        let options = LogOptions { segment_bytes_max, retention, tail_bytes_max: 0, ..LogOptions::default() };
        let rules = RemovalRules { bytes: rule, messages: rule, punches_holes };
        let storage = memory();
        let mut log = open(&storage, options);
        log.set_removal_rules(rules);
        Self { storage, options, rules, unit, log, batches: Vec::new() }
    }

    fn take(&mut self, step: Step) {
        match step {
            Step::Append { record_count, value_bytes } => {
                let bytes_before = self.log.size_bytes();
                let value = "v".repeat(value_bytes);
                append_at(&mut self.log, 1, 0, &vec![value.as_str(); record_count]);
                let size = match self.unit {
                    Unit::Bytes => self.log.size_bytes() - bytes_before,
                    Unit::Messages => record_count as u64,
                };
                self.batches.push(Written { end: self.log.log_end(), size });
            }
            Step::Clean { needs_room } => {
                self.log.clean_as(Cleaning { needs_room, ..Cleaning::new(None, self.log.log_end()) }).unwrap();
                self.log.remove_released().unwrap();
            }
            Step::Reopen => {
                self.log = open(&self.storage, self.options);
                self.log.set_removal_rules(self.rules);
            }
        }
    }

    /// What readers still get, counted without the log's own figures.
    fn kept(&self) -> u64 {
        let start = self.log.log_start();
        let end = self.log.log_end();
        assert_eq!(read(&self.log.view(), start.get(), end.get(), 1 << 16).len() as u64, end.since(start));
        match self.unit {
            Unit::Bytes => self.batches.iter().filter(|batch| batch.end > start).map(|batch| batch.size).sum(),
            Unit::Messages => end.since(start),
        }
    }

    fn written(&self) -> u64 {
        self.batches.iter().map(|batch| batch.size).sum()
    }

    fn largest_batch(&self) -> u64 {
        self.batches.iter().map(|batch| batch.size).max().unwrap_or_default()
    }
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let step = prop_oneof![
        12 => (1..6_usize, 1..4000_usize).prop_map(|(record_count, value_bytes)| {
            Step::Append { record_count, value_bytes }
        }),
        3 => any::<bool>().prop_map(|needs_room| Step::Clean { needs_room }),
        1 => Just(Step::Reopen),
    ];
    prop::collection::vec(step, 1..150)
}

fn limits() -> impl Strategy<Value = (Unit, u64)> {
    prop_oneof![(Just(Unit::Bytes), 1..400_000_u64), (Just(Unit::Messages), 1..200_u64)]
}

fn segment_sizes() -> impl Strategy<Value = u64> {
    prop_oneof![1..200_000_u64, Just(1 << 30)]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, ..ProptestConfig::default() })]

    #[test]
    fn an_upper_limit_keeps_between_three_quarters_and_all_of_it(
        (unit, limit) in limits(),
        segment_bytes_max in segment_sizes(),
        punches_holes in any::<bool>(),
        steps in steps(),
    ) {
        let mut limited = Limited::new(unit, limit, LimitRule::AtMost, segment_bytes_max, punches_holes);
        for step in steps {
            limited.take(step);
            if let Step::Clean { .. } = step {
                let kept = limited.kept();
                prop_assert!(kept <= limit + limited.largest_batch(), "{kept} are too many");
                prop_assert!(kept >= limited.written().min(limit * 3 / 4), "{kept} are too few");
            }
        }
    }

    #[test]
    fn a_lower_limit_keeps_all_of_it_and_no_more_than_that_when_the_disk_needs_room(
        (unit, limit) in limits(),
        segment_bytes_max in segment_sizes(),
        punches_holes in any::<bool>(),
        steps in steps(),
    ) {
        let mut limited = Limited::new(unit, limit, LimitRule::AtLeast, segment_bytes_max, punches_holes);
        for step in steps {
            limited.take(step);
            if let Step::Clean { needs_room } = step {
                let kept = limited.kept();
                prop_assert!(kept >= limited.written().min(limit), "{kept} are too few");
                prop_assert!(!needs_room || kept <= limit + limited.largest_batch(), "{kept} are too many");
            }
        }
    }

    #[test]
    fn the_default_rule_removes_whole_segments_until_the_rest_is_within_the_limit(
        (unit, limit) in limits(),
        segment_bytes_max in segment_sizes(),
        punches_holes in any::<bool>(),
        steps in steps(),
    ) {
        let mut limited = Limited::new(unit, limit, LimitRule::default(), segment_bytes_max, punches_holes);
        for step in steps {
            let before = limited.log.view().segments();
            limited.take(step);
            let Some((active, sealed)) = before.split_last() else { continue };
            prop_assert!(sealed.iter().all(|segment| segment.bytes >= segment_bytes_max), "no roll comes early");
            if let Step::Clean { .. } = step {
                let mut start = active.offsets.start;
                let mut sum = 0;
                for segment in before.iter().rev() {
                    sum += match unit {
                        Unit::Bytes => segment.bytes,
                        Unit::Messages => segment.record_count,
                    };
                    if sum <= limit {
                        start = segment.offsets.start;
                    }
                }
                prop_assert_eq!(limited.log.log_start(), start);
            }
        }
    }
}

#[test]
fn under_an_upper_limit_segments_roll_in_time_so_that_files_go_without_holes() {
    let limit = 400_000;
    let mut limited = Limited::new(Unit::Bytes, limit, LimitRule::AtMost, 1 << 30, false);
    for _ in 0..300 {
        limited.take(Step::Append { record_count: 1, value_bytes: 4000 });
        limited.take(Step::Clean { needs_room: false });
        let in_files: u64 = limited.log.view().segments().iter().map(|segment| segment.bytes).sum();
        assert!(in_files <= limit + limit / 4, "{in_files} bytes");
    }
}

#[test]
fn no_rule_removes_a_record_that_is_not_committed() {
    for rule in [LimitRule::AtMost, LimitRule::AtLeast] {
        let mut log = Limited::new(Unit::Messages, 1, rule, 1 << 30, true).log;
        fill(&mut log, 20, 1);
        log.clean_as(Cleaning { needs_room: true, ..Cleaning::new(None, Offset::new(7)) }).unwrap();
        assert_eq!(log.log_start(), Offset::new(7));
    }
}

fn aged(nanos: u64) -> RetentionLimits {
    RetentionLimits { age: Some(Duration::from_nanos(nanos)), ..RetentionLimits::default() }
}

#[test]
fn without_a_trusted_clock_nothing_goes_for_its_age_but_other_limits_hold() {
    let options = LogOptions { retention: aged(1), segment_age_max: Some(Duration::from_nanos(100)), ..small() };
    let mut log = open(&memory(), options);
    log.set_removal_rules(RemovalRules { messages: LimitRule::AtMost, punches_holes: true, ..RemovalRules::default() });
    fill(&mut log, 60, 1);
    let segments = log.view().segments();
    for needs_room in [false, true] {
        assert_eq!(log.clean_as(Cleaning { needs_room, ..Cleaning::new(None, Offset::new(60)) }).unwrap(), 0);
        assert_eq!((log.log_start(), log.view().segments()), (Offset::ZERO, segments.clone()));
    }

    log.set_options(LogOptions { retention: RetentionLimits { messages: Some(20), ..aged(1) }, ..options });
    log.clean_as(Cleaning::new(None, Offset::new(60))).unwrap();
    assert!((40..=45).contains(&log.log_start().get()), "{}", log.log_start());

    log.clean(Timestamp::from_nanos(10_000), Offset::new(60)).unwrap();
    assert_eq!(log.log_start(), Offset::new(60));
}

#[test]
fn a_shorter_age_cuts_into_a_segment_that_was_written_under_a_longer_one() {
    let mut log = open(&memory(), LogOptions::default());
    log.set_removal_rules(RemovalRules { punches_holes: true, ..RemovalRules::default() });
    fill(&mut log, 100, 1);
    let segment_age_max = Some(Duration::from_nanos(300));
    log.set_options(LogOptions { retention: aged(300), segment_age_max, ..LogOptions::default() });
    for (now, start) in [(1000, 70), (1105, 81)] {
        log.clean(Timestamp::from_nanos(now), Offset::new(100)).unwrap();
        assert_eq!(log.log_start(), Offset::new(start));
        assert_eq!(read(&log.view(), 0, 100, 1000), numbered(start..100));
    }
}

#[test]
fn old_records_leave_the_only_segment_when_the_disk_needs_room() {
    let mut log = open(&memory(), LogOptions { retention: aged(300), ..LogOptions::default() });
    fill(&mut log, 100, 1);
    let cleaning = Cleaning::new(Some(Timestamp::from_nanos(1000)), Offset::new(100));
    log.clean_as(cleaning).unwrap();
    assert_eq!(log.log_start(), Offset::ZERO);
    log.clean_as(Cleaning { needs_room: true, ..cleaning }).unwrap();
    assert_eq!(log.log_start(), Offset::new(70));
}
