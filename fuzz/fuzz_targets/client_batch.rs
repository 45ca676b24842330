//! Any bytes as a batch that a client appends. A batch that the leader accepts must be readable from the log.

#![no_main]

use crc_fast::crc32_iscsi;
use libfuzzer_sys::fuzz_target;
use liftbridge_commitlog::{
    Batch, CommitLog, EncodedBatch, EncodedBatchRules, HEADER_BYTES, LogOptions, MemoryVolume, Volume,
};
use liftbridge_types::{LeaderEpoch, Offset, Timestamp};

const RULES: EncodedBatchRules<'_> =
    EncodedBatchRules { message_bytes_max: 1024, headers_max: 8, reserved_headers: &[b"subject", b"reply"] };

fuzz_target!(|data: &[u8]| {
    drop(EncodedBatch::check(data.to_vec(), &RULES));
    let Some(Ok(batch)) = with_checksum(data).map(|bytes| EncodedBatch::check(bytes, &RULES)) else { return };
    let sent: Vec<Vec<u8>> = batch.open().records().map(|record| record.value().to_vec()).collect();

    let (mut log, _) = CommitLog::open(MemoryVolume::new().directory("log"), LogOptions::default()).unwrap();
    let end = log.append_encoded(batch, LeaderEpoch::new(1), Timestamp::EPOCH).unwrap().offsets.end;
    assert_eq!(end.get(), sent.len() as u64);
    log.clear_tail();
    let stored = log.view().reader(Offset::ZERO).read(end, 1024 * 1024).unwrap();
    let parsed = Batch::parse(stored[0].bytes()).expect("followers accept what the leader accepts");
    assert!(parsed.records().map(|record| record.unwrap().value).eq(sent));
});

/// The bytes with magic, length and checksum as a client sets them; `None` when they are too few for a header.
fn with_checksum(data: &[u8]) -> Option<Vec<u8>> {
    data.get(..HEADER_BYTES)?;
    let mut bytes = data.to_vec();
    bytes[..4].copy_from_slice(b"LBB\x01");
    bytes[32..36].copy_from_slice(&u32::try_from(data.len()).ok()?.to_le_bytes());
    bytes[44..48].copy_from_slice(&crc32_iscsi(&data[48..]).to_le_bytes());
    Some(bytes)
}
