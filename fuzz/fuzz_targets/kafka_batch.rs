//! Any bytes as the records of a Kafka batch, in each codec. A batch that the leader accepts must be readable by
//! Kafka's consumers and by all others.

#![no_main]

use crc_fast::crc32_iscsi;
use libfuzzer_sys::fuzz_target;
use liftbridge_commitlog::kafka::KafkaBatch;
use liftbridge_commitlog::{CommitLog, EncodedBatch, KafkaRules, LogOptions, MemoryVolume, Volume};
use liftbridge_types::{LeaderEpoch, Offset, Timestamp};

const RULES: KafkaRules = KafkaRules {
    message_bytes_max: 1024,
    needs_keys: false,
    times: i64::MIN..=i64::MAX,
    append_time: None,
    is_copy: false,
};

fuzz_target!(|data: &[u8]| {
    drop(KafkaBatch::take_from(&mut data.to_vec().into()));
    let [codec, count, records @ ..] = data else { return };
    let Ok(sent) = KafkaBatch::take_from(&mut on_the_wire(codec % 5, count % 4 + 1, records).into()) else { return };
    let Ok(batch) = EncodedBatch::of_kafka(&sent, &RULES) else { return };

    let (mut log, _) = CommitLog::open(MemoryVolume::new().directory("log"), LogOptions::default()).unwrap();
    let end = log.append_encoded(batch, LeaderEpoch::new(1), Timestamp::EPOCH).unwrap().offsets.end;
    log.clear_tail();
    let stored = log.view().reader(Offset::ZERO).read(end, 1024 * 1024).unwrap().remove(0);
    assert!(stored.to_kafka().unwrap()[0].section().ends_with(records));
    assert_eq!(stored.into_native().unwrap().records().map(Result::unwrap).count() as u64, end.get());
});

/// A batch without a producer and with a valid checksum.
fn on_the_wire(codec: u8, count: u8, records: &[u8]) -> Vec<u8> {
    let checked = [&[0, codec, 0, 0, 0, count - 1][..], &[0; 16], &[0xff; 14], &[0, 0, 0, count], records].concat();
    let length = u32::try_from(checked.len() + 9).unwrap().to_be_bytes();
    [&[0; 8][..], &length, &[0, 0, 0, 0, 2], &crc32_iscsi(&checked).to_be_bytes(), &checked].concat()
}
