//! Any stamps in any order, with cuts of the log between them. A duplicate must name the offset of its own stamp.

#![no_main]

use std::time::Duration;

use libfuzzer_sys::fuzz_target;
use liftbridge_replication::{Claim, Lifetimes, Producers, StoredBatch, Verdict};
use liftbridge_types::{Offset, Stamp, Timestamp};

const LIFETIMES: Lifetimes = Lifetimes { producers: Duration::MAX, ids: Duration::ZERO };

fuzz_target!(|data: &[u8]| {
    let (mut state, mut log) = (Producers::new(0), Vec::<Stamp>::new());
    for &[flags, count, sequence, after] in data.as_chunks().0 {
        if flags == u8::MAX {
            log.truncate(count.into());
            state.truncate(Offset::new(log.len() as u64));
            continue;
        }
        let numbers = ((flags & 1).into(), (flags >> 1 & 3).into(), near_an_edge(sequence));
        let after = (flags & 8 != 0).then(|| near_an_edge(after));
        let Ok(stamp) = Stamp::from_wire(numbers, after, flags & 16 != 0) else { continue };
        let count = u32::from(count % 4) + 1;
        let stamps = (0..count).map(|index| stamp.plus(index));
        match state.judge(
            &Claim { count, stamp: Some(stamp), is_kafka: false, ids: &[] },
            Timestamp::EPOCH,
            Duration::ZERO,
        ) {
            Verdict::Store => {
                let start = Offset::new(log.len() as u64);
                let batch = StoredBatch {
                    offsets: start..start.plus(count.into()),
                    time: Timestamp::EPOCH,
                    committed: Offset::ZERO,
                    stamp: Some((stamp.producer, stamp.epoch, stamp.sequence)),
                    is_kafka: false,
                    ids: &[],
                };
                state.apply(&batch, LIFETIMES);
                log.extend(stamps);
            }
            Verdict::RepeatsStamp(offset) => {
                let name = |stamp: Stamp| (stamp.producer, stamp.epoch, stamp.sequence);
                let stored = log.iter().skip(offset.get() as usize).take(count as usize);
                assert!(stored.copied().map(name).eq(stamps.map(name)));
            }
            _ => {}
        }
    }
});

/// A sequence near 0, near the middle of the circle, or near the limit.
fn near_an_edge(byte: u8) -> u32 {
    [0, 0, (1 << 30) - 32, (1 << 31) - 60][usize::from(byte >> 6)] + u32::from(byte & 63)
}
