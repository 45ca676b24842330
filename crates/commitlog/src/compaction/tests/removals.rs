//! Passes whose caller names the records that go.

use std::ops::Range;

use super::*;

fn without_compaction() -> LogOptions {
    LogOptions { compaction: None, ..options() }
}

fn begin(log: &mut CommitLog, offsets: &[Range<u64>], high_watermark: u64) -> Option<Compaction> {
    let offsets = offsets.iter().map(|it| Offset::new(it.start)..Offset::new(it.end)).collect();
    log.begin_removal(offsets, Offset::new(high_watermark))
}

fn run(log: &mut CommitLog, mut pass: Compaction) -> Compaction {
    loop {
        pass.run(|_| ControlFlow::Continue(())).unwrap();
        if !log.take_compacted(&mut pass).unwrap() {
            return pass;
        }
    }
}

#[test]
fn exactly_the_named_records_go_whatever_their_keys_are() {
    let volume = FaultyVolume::new(1);
    let mut log = filled(&volume, without_compaction(), "a a a - a a a a a a b b");
    log.seal_segment().unwrap();
    let pass = begin(&mut log, &[9..12, 0..1, 3..5], 12).unwrap();
    assert!(run(&mut log, pass).has_left_nothing());
    drop(log);
    volume.crash();
    let (log, _) = open(&volume, without_compaction());
    assert_eq!((left(&log), log.log_end()), (vec![1, 2, 5, 6, 7, 8], Offset::new(12)));
}

#[test]
fn no_segment_is_rewritten_that_is_open_or_not_committed() {
    let volume = FaultyVolume::new(1);
    let mut log = filled(&volume, without_compaction(), "a b c");
    let offsets = [0..1, 2..3];
    assert!(begin(&mut log, &offsets, 3).is_none());
    log.seal_segment().unwrap();
    assert!(begin(&mut log, &offsets, 2).is_none());
    assert!(begin(&mut log, &offsets, 3).is_some());
}

#[test]
fn a_pass_whose_log_was_closed_has_left_its_records() {
    let volume = FaultyVolume::new(1);
    let mut log = filled(&volume, without_compaction(), "a b c d e f g h i j k l");
    let mut pass = begin(&mut log, &[0..1, 2..3], 6).unwrap();
    pass.run(|_| ControlFlow::Continue(())).unwrap();
    drop(log);
    let (mut log, _) = open(&volume, without_compaction());
    assert!(!log.take_compacted(&mut pass).unwrap());
    assert!(!pass.has_left_nothing());
}
