//! Random histories of appends, compactions, failures and crashes, repeatable by seed. Each is checked against a
//! model.

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::*;
use crate::{KAFKA_NULL_HEADER, KAFKA_NULL_MARK, RemovalRules};

/// The records that a log must hold: all that no newer committed record has replaced.
#[derive(Default)]
struct Model {
    records: BTreeMap<u64, Kept>,
    /// Records of failed appends, which may still be in the log.
    maybe: Vec<(u64, Kept)>,
    durable_end: u64,
    committed_end: u64,
    /// The log may have removed all records before this offset.
    trimmed_end: u64,
    /// The log may have removed the tombstones before this offset.
    tombstones_end: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Kept {
    key: Option<Vec<u8>>,
    /// Empty in a tombstone.
    value: Vec<u8>,
}

struct World {
    volume: FaultyVolume,
    options: LogOptions,
    /// `None` only while the log is being opened.
    log: Option<CommitLog>,
    /// The current pass, before or after a run.
    compaction: Option<Compaction>,
    model: Model,
    epoch: u64,
}

impl World {
    fn new(seed: u64, shape: u8) -> Self {
        let compaction = CompactionOptions {
            dirty_percent_min: if shape & 1 == 0 { 0 } else { 50 },
            keys_bytes_max: if shape & 2 == 0 { 1 << 20 } else { 200 },
            ..CompactionOptions::default()
        };
        let segment_bytes_max = if shape & 4 == 0 { 400 } else { 1500 };
        let compression = Compression::of(if shape & 8 == 0 { Codec::None } else { Codec::Lz4 });
        let options = LogOptions {
            segment_bytes_max,
            compaction: Some(compaction),
            compression: compression.into(),
            ..options()
        };
        let (volume, model) = (FaultyVolume::new(seed), Model::default());
        let mut world = Self { volume, options, log: None, compaction: None, model, epoch: 1 };
        world.open();
        world
    }

    fn log(&mut self) -> &mut CommitLog {
        self.log.as_mut().expect("it is open between two steps")
    }

    fn open(&mut self) {
        self.log = None;
        loop {
            // A planned fault may affect the opening itself. The next attempt sees the medium in the resulting state.
            if let Ok((mut log, report)) = CommitLog::open(self.volume.directory("log"), self.options) {
                assert_eq!(report.damaged, [], "nothing durable is ever lost");
                log.set_removal_rules(RemovalRules { punches_holes: true, ..RemovalRules::default() });
                self.log = Some(log);
                return;
            }
        }
    }

    fn step(&mut self, serial: usize, action: u8, amount: u8) {
        match action % 18 {
            0..=5 => self.append(serial, amount),
            6 | 7 => drop(self.log().sync()),
            8 => self.commit(),
            9..=11 => self.compact(amount),
            12 => {
                let committed = Offset::new(self.model.committed_end);
                drop(if amount.is_multiple_of(2) {
                    self.log().park(committed)
                } else {
                    self.log().checkpoint(committed)
                });
            }
            13 => self.truncate(amount),
            14 => self.volume.fail_operation(u64::from(amount % 24), std::io::ErrorKind::Other),
            15 => self.trim(amount),
            16 => self.allow_removing_tombstones(amount),
            _ => self.crash(),
        }
        self.model.durable_end = self.model.durable_end.max(self.log().durable_end().get());
    }

    fn append(&mut self, serial: usize, amount: u8) {
        self.epoch += u64::from(amount.is_multiple_of(16));
        let mut builder = BatchBuilder::new();
        let record = |number: u8| {
            let key = (amount.wrapping_add(number) % 6).checked_sub(1).map(|key| vec![b'a' + key]);
            let is_tombstone = key.is_some() && (serial + usize::from(number)).is_multiple_of(4);
            let repeat_count = if is_tombstone { 0 } else { 1 + usize::from(amount) / 16 };
            Kept { key, value: format!("{serial}-{number}").repeat(repeat_count).into() }
        };
        let records: Vec<Kept> = (0..=amount % 4).map(record).collect();
        for Kept { key, value } in &records {
            let mark =
                value.is_empty().then(|| Header { name: KAFKA_NULL_HEADER.into(), value: KAFKA_NULL_MARK.into() });
            builder.push(key.as_deref(), value, mark.as_slice()).unwrap();
        }
        let (base, epoch) = (self.log().log_end().get(), LeaderEpoch::new(self.epoch));
        if self.log().append(&mut builder, epoch, Timestamp::EPOCH).is_err() {
            self.model.maybe.extend((base..).zip(records));
        } else {
            self.model.records.split_off(&base);
            self.model.records.extend((base..).zip(records));
        }
    }

    fn commit(&mut self) {
        if self.log().sync().is_ok() {
            self.model.committed_end = self.log().durable_end().get();
        }
    }

    /// One step of a pass: begin it, run it, or put its result in place. Other operations can happen in between.
    fn compact(&mut self, amount: u8) {
        let committed = Offset::new(self.model.committed_end);
        let Some(mut compaction) = self.compaction.take() else {
            self.compaction = self.log().begin_compaction(Timestamp::MAX, committed);
            return;
        };
        let mut timeout = u32::from(amount);
        let is_going_on = compaction.run(|_| {
            timeout = timeout.saturating_sub(1);
            if timeout == 0 { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        });
        if is_going_on.is_ok()
            && (amount.is_multiple_of(8) || self.log().take_compacted(&mut compaction).unwrap_or(false))
        {
            self.compaction = Some(compaction);
        }
    }

    fn truncate(&mut self, amount: u8) {
        let end = self.log().log_end().get().saturating_sub(u64::from(amount % 6)).max(self.model.committed_end);
        let is_cut = self.log().truncate(Offset::new(end)).is_ok();
        self.model.durable_end = self.model.durable_end.min(end);
        if is_cut {
            self.model.records.split_off(&end);
        }
    }

    fn trim(&mut self, amount: u8) {
        let committed = Offset::new(self.model.committed_end);
        let start = self.log().log_start().plus(u64::from(amount % 6)).min(committed);
        // The next opening may find the new start even if this call fails.
        drop(self.log().trim(start, committed));
        self.model.trimmed_end = self.model.trimmed_end.max(start.get());
    }

    fn allow_removing_tombstones(&mut self, amount: u8) {
        let end = self.model.committed_end.saturating_sub(u64::from(amount % 6));
        self.log().allow_removing_tombstones(Offset::new(end));
        self.model.tombstones_end = self.model.tombstones_end.max(end);
    }

    fn crash(&mut self) {
        self.log = None;
        self.volume.crash();
        if self.epoch.is_multiple_of(2) {
            self.compaction = None;
        }
        self.open();
        self.check();
    }

    /// Checks that offsets ascend and that all records were appended. A record may be missing only if a newer one of
    /// its key is committed, or if it is a tombstone that may go and no older record of its key is left.
    fn check(&mut self) {
        let Self { log: Some(log), model, .. } = self else { return };
        let end = log.log_end().get();
        assert!(end >= model.durable_end, "log ends at {end}, {} was durable", model.durable_end);
        let start = log.log_start().get();
        assert!(start <= model.trimmed_end, "log starts at {start}");
        let mut seen = BTreeMap::new();
        let mut reader = log.view().reader(Offset::ZERO);
        while reader.next_offset() < log.log_end() {
            let batches = match reader.read(Offset::MAX, 500) {
                // A planned fault affected this read. The reader continues at the same place when it is called again.
                Err(ReadError::Storage(_)) => continue,
                other => other.unwrap(),
            };
            for record in batches.iter().flat_map(Batch::records).map(Result::unwrap) {
                let (offset, kept) =
                    (record.offset.get(), Kept { key: record.key.map(Into::into), value: record.value.into() });
                assert!(seen.last_key_value().is_none_or(|(last, _)| *last < offset), "offsets ascend");
                let is_left_over = offset >= model.durable_end && model.maybe.contains(&(offset, kept.clone()));
                assert!(is_left_over || model.records.get(&offset) == Some(&kept), "offset {offset} holds {kept:?}");
                seen.insert(offset, kept);
            }
        }
        for (offset, kept) in model.records.range(start..end).filter(|(offset, _)| !seen.contains_key(offset)) {
            let mut newer = model.records.range(offset + 1..model.committed_end.max(offset + 1));
            let is_replaced = kept.key.is_some() && newer.any(|(_, newer)| newer.key == kept.key);
            let has_older = seen.range(start..*offset).any(|(_, older)| older.key == kept.key);
            let is_spent = kept.value.is_empty() && *offset < model.tombstones_end && !has_older;
            assert!(is_replaced || is_spent, "offset {offset} is missing, and nothing has replaced {kept:?}");
        }
        for (offset, kept) in seen.range(start..).filter(|(_, kept)| kept.key.is_some()) {
            let newest = model.records.range(..end).rfind(|(_, newer)| newer.key == kept.key);
            let returns = newest.is_some_and(|(newest, _)| !seen.contains_key(newest));
            assert!(!returns, "offset {offset} has outlived the tombstone of {kept:?}");
        }
        model.records.split_off(&end);
        model.records.extend(seen.split_off(&model.durable_end));
        model.maybe.clear();
        model.durable_end = end;
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 500, ..ProptestConfig::default() })]

    #[test]
    fn the_newest_committed_record_of_every_key_outlives_everything(
        seed in any::<u64>(),
        shape in any::<u8>(),
        steps in prop::collection::vec(any::<(u8, u8)>(), 1..200),
    ) {
        let mut world = World::new(seed, shape);
        for (serial, (action, amount)) in steps.into_iter().enumerate() {
            world.step(serial, action, amount);
        }
        world.crash();
    }
}

/// Cuts the power at every operation of a pass.
#[test]
fn a_power_cut_at_any_operation_leaves_a_log_that_is_compacted_or_not_or_in_part() {
    for merges in [false, true] {
        for after in 0.. {
            let volume = FaultyVolume::new(after);
            let mut log = filled(&volume, one_by_one(), "a b a c - a b a c - d");
            let options = LogOptions { segment_bytes_max: if merges { 10_000 } else { 1 }, ..one_by_one() };
            log.set_options(options);
            log.park(Offset::new(11)).unwrap();
            let mut compaction = log.begin_compaction(Timestamp::MAX, Offset::new(11)).unwrap();
            volume.cut_power(Some(after));
            while compaction.run(|_| ControlFlow::Continue(())).is_ok()
                && log.take_compacted(&mut compaction).unwrap_or(false)
            {}
            let removed = compaction.totals().records;
            let is_done = volume.directory("log").list().is_ok();
            drop((log, compaction));
            volume.crash();
            let (mut log, report) = open(&volume, options);
            assert_eq!((report.damaged, report.bytes_cut), (vec![], 0), "after {after}");
            let found = left(&log);
            let newest = [4, 6, 7, 8, 9, 10];
            assert!(newest.iter().all(|offset| found.contains(offset)), "after {after}: {found:?}");
            assert!(found.len() as u64 <= 11 - removed, "after {after}: what was removed durably comes back");
            compact(&mut log, 11);
            assert_eq!(left(&log), newest, "after {after}");
            if is_done {
                assert!(after > 10, "the power was cut before");
                break;
            }
        }
    }
}

/// File descriptors run out at every operation that puts a merged segment in place.
#[test]
fn old_files_that_could_not_be_removed_are_before_anything_else_is_merged() {
    let options = LogOptions { segment_bytes_max: 10_000, ..one_by_one() };
    for after in 0.. {
        let volume = FaultyVolume::new(after);
        let mut log = filled(&volume, one_by_one(), "a b a c - a b a c - d");
        log.set_options(options);
        let mut compaction = log.begin_compaction(Timestamp::MAX, Offset::new(11)).unwrap();
        compaction.run(|_| ControlFlow::Continue(())).unwrap();
        volume.exhaust_files(Some(after));
        let is_done = log.take_compacted(&mut compaction).is_ok();
        volume.exhaust_files(None);
        drop(compaction);
        log.set_options(one_by_one());
        for key in ["a", "b", "e", "a"] {
            append(&mut log, Some(key), 1);
        }
        log.sync().unwrap();
        log.set_options(options);
        compact(&mut log, 15);
        drop(log);
        volume.crash();
        let (log, report) = open(&volume, options);
        assert_eq!((report.damaged, report.bytes_cut), (vec![], 0), "after {after}");
        let found = left(&log);
        assert!([4, 8, 9, 10, 12, 13, 14].iter().all(|offset| found.contains(offset)), "after {after}: {found:?}");
        if is_done {
            return assert!(after > 5, "it was out of descriptors before");
        }
    }
}
