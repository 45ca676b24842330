//! Any bytes as the file `producers`, and as the state in it. A state that is accepted must work, and be written back
//! without a change.

#![no_main]

use std::io::IoSlice;
use std::time::Duration;

use libfuzzer_sys::fuzz_target;
use liftbridge_commitlog::{CommitLog, LogOptions, MemoryVolume, Volume};
use liftbridge_replication::{Claim, Lifetimes, Producers};
use liftbridge_types::{Offset, Stamp, Timestamp};

const END: Offset = Offset::new(1 << 40);
const HOUR: Duration = Duration::from_secs(3600);

fuzz_target!(|data: &[u8]| {
    read_as_file(data);
    let Some(mut state) = Producers::decode(data, END, 0) else { return };
    let written = state.encode_before(END, usize::MAX);
    let again = Producers::decode(&written, END, 1).expect("what is written can be read");
    assert_eq!(again.encode_before(END, usize::MAX), written);
    for producer in state.table.summaries().collect::<Vec<_>>() {
        for run in &producer.runs {
            let claim = Claim {
                count: 2,
                stamp: Some(Stamp::new(producer.id, run.epoch, run.last())),
                is_kafka: false,
                ids: &[],
            };
            state.judge(&claim, producer.last_time, HOUR);
        }
        state.expire(producer.last_time, Lifetimes { producers: HOUR, ids: HOUR });
    }
    state.ids.kept_window(Timestamp::EPOCH, HOUR);
    state.truncate(Offset::ZERO);
    assert!(state.is_empty());
});

fn read_as_file(data: &[u8]) {
    let directory = MemoryVolume::new().directory("log");
    let (log, _) = CommitLog::open(directory.clone(), LogOptions::default()).unwrap();
    directory.create("producers").unwrap().append(0, &mut [IoSlice::new(data)]).unwrap();
    let end = log.producers_end().unwrap();
    assert!(log.read_producers().unwrap().is_none_or(|(whole_end, _)| end == Some(whole_end)));
}
