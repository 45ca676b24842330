//! Random histories of appends, failures and crashes, repeatable by seed. Each is checked against a model.

use std::collections::BTreeMap;

use liftbridge_types::{Codec, Compression};
use proptest::prelude::*;

use super::*;
use crate::error::ReadError;
use crate::options::{LimitRule, RemovalRules};

/// The records that a log must hold after a crash, by offset, and its durable end.
#[derive(Default)]
struct Model {
    records: BTreeMap<u64, Vec<u8>>,
    /// Records of failed appends, which may still be in the log. They were never acknowledged.
    maybe: Vec<(u64, Vec<u8>)>,
    durable_end: u64,
    log_start: u64,
}

/// Runs `steps` on a log whose volume fails and crashes, and checks the log against a model.
fn run(seed: u64, steps: &[(u8, u8)]) {
    let volume = FaultyVolume::new(seed);
    let mut model = Model::default();
    let mut log = reopen(&volume);
    for (serial, (action, amount)) in steps.iter().enumerate() {
        match action % 16 {
            0..=6 => append_modelled(&mut log, &mut model, serial, *amount),
            7..=9 if amount % 12 == 0 => {
                // Enough small syncs for zeros ahead of the appends.
                for _ in 0..10 {
                    append_modelled(&mut log, &mut model, serial, 0);
                    model.durable_end =
                        log.preallocate().and_then(|()| log.sync()).map_or(model.durable_end, Offset::get);
                }
            }
            7..=9 => {
                if let Ok(end) = log.preallocate().and_then(|()| log.sync()) {
                    model.durable_end = end.get();
                }
            }
            10 => {
                let _ = log.checkpoint(Offset::new(model.durable_end));
            }
            11 => {
                let _ = log.park(Offset::new(model.durable_end));
            }
            12 => truncate_modelled(&mut log, &mut model, *amount),
            13 if amount % 2 == 0 => trim_modelled(&mut log, &mut model, *amount),
            13 => clean_modelled(&mut log, &mut model),
            14 if amount % 3 == 0 => copy_modelled(&mut log, &mut model, *amount),
            14 => volume.fail_operation(u64::from(*amount % 12), std::io::ErrorKind::Other),
            _ => {
                drop(log);
                volume.crash();
                log = reopen(&volume);
                check_against(&log, &mut model);
            }
        }
    }
    drop(log);
    volume.crash();
    check_against(&reopen(&volume), &mut model);
}

fn reopen(volume: &FaultyVolume) -> CommitLog {
    let retention = crate::options::RetentionLimits { messages: Some(30), ..Default::default() };
    // Small batches are not compressed, so the log has batches of both kinds.
    let compression = Compression::of(Codec::Lz4);
    let segment_bytes_max = if volume.operation_count().is_multiple_of(2) { 700 } else { 3000 };
    let options = LogOptions { segment_bytes_max, retention, compression: compression.into(), ..options() };
    let rules = match volume.operation_count() % 3 {
        0 => RemovalRules::default(),
        1 => RemovalRules { messages: LimitRule::AtLeast, punches_holes: true, ..RemovalRules::default() },
        _ => RemovalRules { messages: LimitRule::AtMost, punches_holes: true, ..RemovalRules::default() },
    };
    loop {
        // A planned fault may affect the opening itself. The next attempt sees the medium in the resulting state.
        if let Ok((mut log, report)) = CommitLog::open(volume.directory("log"), options) {
            assert_eq!(report.damaged, [], "nothing durable is ever lost");
            log.set_removal_rules(rules);
            return log;
        }
    }
}

/// Appends batches from another log, which synced after each of them, without a sync in between.
fn copy_modelled(log: &mut CommitLog, model: &mut Model, amount: u8) {
    let base = log.log_end();
    let (mut source, _) = CommitLog::open(MemoryVolume::default().directory("source"), options()).unwrap();
    source.reset(base).unwrap();
    append_synced(&mut source, 2 + u64::from(amount) % 7);
    let batches = source.view().reader(base).read(Offset::MAX, 1 << 20).unwrap();
    if log.void_claims().is_err() {
        return;
    }
    for batch in batches {
        let offset = batch.header().base_offset.get();
        let value = batch.records().next().unwrap().unwrap().value.to_vec();
        if log.append_batches(batch.bytes()).is_err() {
            return model.maybe.push((offset, value));
        }
        model.records.retain(|known, _| *known < offset);
        model.records.insert(offset, value);
        model.durable_end = model.durable_end.max(log.durable_end().get());
    }
}

fn append_modelled(log: &mut CommitLog, model: &mut Model, serial: usize, amount: u8) {
    let mut builder = BatchBuilder::new();
    let values: Vec<Vec<u8>> =
        (0..=amount % 4).map(|n| format!("{serial}-{n}").repeat(1 + usize::from(amount) / 8).into()).collect();
    for value in &values {
        builder.push(None, value, &[]).unwrap();
    }
    let base = log.log_end().get();
    if log.append(&mut builder, LeaderEpoch::new(1), Timestamp::EPOCH).is_err() {
        model.maybe.extend((base..).zip(values));
    } else {
        model.records.retain(|offset, _| *offset < base);
        model.records.extend((base..).zip(values));
        // Beginning a new segment synced the one before.
        model.durable_end = model.durable_end.max(log.durable_end().get());
    }
}

fn truncate_modelled(log: &mut CommitLog, model: &mut Model, amount: u8) {
    let end = log.log_end().get().saturating_sub(u64::from(amount % 6)).max(log.log_start().get());
    let intact = log.truncate(Offset::new(end)).is_ok();
    model.durable_end = model.durable_end.min(end);
    if intact {
        model.records.retain(|offset, _| *offset < end);
        model.durable_end = model.durable_end.max(log.durable_end().get());
    }
}

fn trim_modelled(log: &mut CommitLog, model: &mut Model, amount: u8) {
    let start = log.log_start().plus(u64::from(amount / 16)).get().min(model.durable_end);
    // The next opening may find the new start even if this call fails.
    let _ = log.trim(Offset::new(start), Offset::new(model.durable_end));
    model.log_start = model.log_start.max(start);
    model.durable_end = model.durable_end.max(log.durable_end().get());
}

fn clean_modelled(log: &mut CommitLog, model: &mut Model) {
    if log.clean(Timestamp::EPOCH, Offset::new(model.durable_end)).is_err() {
        // The next opening may remove the segments that this call announced before it failed.
        model.log_start = model.log_start.max(model.durable_end);
    }
    model.log_start = model.log_start.max(log.log_start().get());
    let _ = log.remove_released();
    model.durable_end = model.durable_end.max(log.durable_end().get());
}

/// Checks that every durable record exists once, unchanged and in its place, and that all other records were
/// appended.
fn check_against(log: &CommitLog, model: &mut Model) {
    assert!(
        log.log_end().get() >= model.durable_end,
        "log ends at {}, {} was durable",
        log.log_end(),
        model.durable_end
    );
    assert!(log.log_start().get() <= model.log_start);
    let mut reader = log.view().reader(Offset::ZERO);
    let mut expected = log.log_start().get();
    loop {
        let batches = match reader.read(Offset::MAX, 500) {
            // A planned fault affected this read. The reader continues at the same place when it is called again.
            Err(ReadError::Storage(_)) => continue,
            other => other.unwrap(),
        };
        if batches.is_empty() {
            break;
        }
        for record in batches.iter().flat_map(|batch| batch.records()) {
            let record = record.unwrap();
            // The log may start inside a batch.
            if record.offset < log.log_start() {
                continue;
            }
            assert_eq!(record.offset.get(), expected, "offsets are dense");
            let value = record.value.to_vec();
            if model.maybe.contains(&(expected, value.clone())) && expected >= model.durable_end {
                model.records.insert(expected, value.clone());
            }
            assert_eq!(Some(&value), model.records.get(&expected), "offset {expected}");
            expected += 1;
        }
    }
    assert_eq!(expected, log.log_end().get());
    model.records.retain(|offset, _| *offset < expected);
    model.maybe.clear();
    model.durable_end = expected;
    model.log_start = log.log_start().get();
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 600, ..ProptestConfig::default() })]

    #[test]
    fn no_crash_loses_what_was_durable(seed in any::<u64>(), steps in prop::collection::vec(any::<(u8, u8)>(), 1..120)) {
        run(seed, &steps);
    }
}
