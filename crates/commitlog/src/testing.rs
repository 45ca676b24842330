//! Helpers for tests of a log on a damaged or failing volume: small segments, records that contain their offset, and
//! a check that both readers find the same.

use std::ops::ControlFlow;

use liftbridge_types::{LeaderEpoch, Offset, Timestamp};

use crate::batch::{Batch, BatchBuilder};
use crate::commit_log::CommitLog;
use crate::compaction::CompactionTotals;
use crate::error::ReadError;
use crate::options::LogOptions;

pub(crate) fn options() -> LogOptions {
    LogOptions { segment_bytes_max: 1000, index_interval_bytes: 200, tail_bytes_max: 0, ..LogOptions::default() }
}

pub(crate) fn append_synced(log: &mut CommitLog, count: u64) {
    for _ in 0..count {
        append(log, 1);
        log.sync().unwrap();
    }
}

pub(crate) fn append(log: &mut CommitLog, epoch: u64) {
    let value = format!("value {:020}", log.log_end());
    let mut builder = BatchBuilder::new();
    builder.push(None, value.as_bytes(), &[]).unwrap();
    let _ = log.append(&mut builder, LeaderEpoch::new(epoch), Timestamp::EPOCH);
}

/// Runs a complete compaction. `None` if there is nothing to do.
pub(crate) fn compact(log: &mut CommitLog, high_watermark: u64) -> Option<CompactionTotals> {
    compact_at(log, Timestamp::MAX, high_watermark)
}

/// Runs a complete compaction at the time `now`.
pub(crate) fn compact_at(log: &mut CommitLog, now: Timestamp, high_watermark: u64) -> Option<CompactionTotals> {
    let mut compaction = log.begin_compaction(now, Offset::new(high_watermark))?;
    loop {
        compaction.run(|_| ControlFlow::Continue(())).unwrap();
        if !log.take_compacted(&mut compaction).unwrap() {
            return Some(compaction.totals());
        }
    }
}

/// The readable offsets and the damaged ones, as both readers report them.
pub(crate) fn survey(log: &CommitLog) -> (Vec<u64>, Vec<u64>) {
    let (mut good, mut bad) = (Vec::new(), Vec::new());
    let mut reader = log.view().reader(Offset::ZERO);
    loop {
        match reader.read(Offset::MAX, 300) {
            Ok(batches) if batches.is_empty() => break,
            Ok(batches) => good.extend(batches.iter().flat_map(values)),
            Err(ReadError::Damaged { offsets, .. }) => bad.extend(offsets.start.get()..offsets.end.get()),
            Err(other) => panic!("{other}"),
        }
    }
    assert_eq!(survey_reverse(log), (good.clone(), bad.clone()), "both readers agree");
    (good, bad)
}

fn survey_reverse(log: &CommitLog) -> (Vec<u64>, Vec<u64>) {
    let (mut good, mut bad) = (Vec::new(), Vec::new());
    let mut reader = log.view().reverse_reader(Offset::MAX);
    loop {
        match reader.read(300) {
            Ok(batches) if batches.is_empty() => break,
            Ok(batches) => good.extend(batches.iter().flat_map(values)),
            Err(ReadError::Damaged { offsets, .. }) => bad.extend(offsets.start.get()..offsets.end.get()),
            Err(other) => panic!("{other}"),
        }
    }
    good.sort_unstable();
    bad.sort_unstable();
    (good, bad)
}

fn values(batch: &Batch) -> Vec<u64> {
    let offsets = batch.records().map(|record| {
        let record = record.unwrap();
        assert_eq!(record.value, format!("value {:020}", record.offset));
        record.offset.get()
    });
    offsets.collect()
}
