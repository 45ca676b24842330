use bytes::Bytes;
use liftbridge_types::{Compression, Header};
use proptest::prelude::*;

use super::*;
use crate::batch::{Batch, OpenBatch};
use crate::checksum::crc32c;

const RULES: EncodedBatchRules<'_> =
    EncodedBatchRules { message_bytes_max: 1000, headers_max: 2, reserved_headers: &[b"subject", b"reply"] };

fn header(name: &str, value: &str) -> Header {
    Header { name: name.to_owned().into(), value: value.to_owned().into() }
}

/// A batch of messages with these values and headers, as a client sends it.
fn encoded(messages: &[(&str, &[Header])], compression: &str) -> Vec<u8> {
    let mut builder = BatchBuilder::new();
    builder.compress_with(compression.parse::<Compression>().unwrap());
    messages.iter().for_each(|(value, headers)| builder.push(None, value.as_bytes(), headers).unwrap());
    builder.encode().unwrap().to_vec()
}

/// Changes bytes of a batch, and corrects its checksum.
fn changed(mut batch: Vec<u8>, change: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    change(&mut batch);
    let length = u32::try_from(batch.len()).unwrap();
    batch[32..36].copy_from_slice(&length.to_le_bytes());
    let crc = crc32c(&batch[48..]);
    batch[44..48].copy_from_slice(&crc.to_le_bytes());
    batch
}

#[track_caller]
fn check_refused(batch: Vec<u8>, expected: EncodedBatchError) {
    assert_eq!(EncodedBatch::check(batch, &RULES).unwrap_err(), expected);
}

#[test]
fn a_batch_gets_its_place_from_the_leader_and_keeps_the_clients_checksum() {
    for compression in ["none", "lz4", "zstd"] {
        let value = "some text ".repeat(40);
        let sent = encoded(&[(&value, &[]), (&value, &[header("a", "1")])], compression);
        let checked = EncodedBatch::check(sent.clone(), &RULES).unwrap();
        assert_eq!((checked.record_count(), checked.payload_bytes(), checked.bytes()), (2, 802, sent.len()));
        let (offset, epoch, time) = (Offset::new(7), LeaderEpoch::new(3), Timestamp::from_nanos(100));
        let (_, stored) = checked.seal(offset, epoch, time, Watermarks::default());
        assert_eq!(stored[44..], sent[44..], "{compression}");
        let batch = OpenBatch::parse(&Bytes::from(stored)).unwrap();
        let places: Vec<_> = batch.records().map(|record| (record.offset.get(), record.time.as_nanos())).collect();
        assert_eq!(places, [(7, 100), (8, 101)]);
    }
}

#[test]
fn the_leaders_part_may_be_empty_but_for_magic_and_length() {
    let mut sent = encoded(&[("a", &[])], "none");
    sent[4..32].fill(0);
    sent[36..44].fill(0);
    assert_eq!(EncodedBatch::check(sent, &RULES).unwrap().record_count(), 1);
}

#[test]
fn a_log_that_compresses_by_itself_gets_the_same_records() {
    let value = "some text ".repeat(40);
    for compression in ["none", "snappy"] {
        let checked = EncodedBatch::check(encoded(&[(&value, &[]), ("b", &[])], compression), &RULES).unwrap();
        let again = checked.into_builder().encode().unwrap();
        assert_eq!(again.to_vec(), encoded(&[(&value, &[]), ("b", &[])], "none"));
    }
}

#[test]
fn what_a_log_does_not_accept_is_named() {
    use EncodedBatchError as E;
    let fine = || encoded(&[("a", &[]), ("b", &[])], "none");
    check_refused(Vec::new(), BatchError::Truncated { needed: HEADER_BYTES, available: 0 }.into());
    check_refused(vec![0; 100], BatchError::Magic.into());
    check_refused(changed(fine(), |batch| batch[3] = 9), BatchError::Version { version: 9 }.into());
    let mut longer = fine();
    longer.push(0);
    let length = fine().len() as u64;
    check_refused(longer, BatchError::Field { field: "length", value: length }.into());
    check_refused(changed(fine(), |batch| batch.push(0)), BatchError::LeftOver { bytes: 1 }.into());
    check_refused(changed(fine(), |batch| batch[64] = 1), BatchError::Field { field: "record count", value: 1 }.into());
    check_refused(
        changed(fine(), |batch| batch[48] |= 1 << 3),
        BatchError::Unsupported { feature: "encryption by clients" }.into(),
    );
    let large = "x".repeat(1001);
    check_refused(
        encoded(&[("a", &[]), (&large, &[])], "none"),
        E::MessageTooLarge { index: 1, bytes: 1001, limit: 1000 },
    );
    let many = [header("a", ""), header("b", ""), header("c", "")];
    check_refused(encoded(&[("a", &many)], "none"), E::TooManyHeaders { index: 0, limit: 2 });
    check_refused(encoded(&[("a", &[header("reply", "x")])], "none"), E::ReservedHeader { index: 0 });
    let expiring = encoded(&[("a", &[header(TIME_TO_LIVE_HEADER, "5s")])], "none");
    assert!(EncodedBatch::check(expiring.clone(), &RULES).is_ok());
    check_refused(changed(expiring, |batch| batch[48] &= !(1 << 6)), E::ExpiryNotAnnounced { index: 0 });
    let unreadable = encoded(&[("a", &[header(TIME_TO_LIVE_HEADER, "soon")])], "none");
    check_refused(unreadable, E::TimeToLive { index: 0, reason: InvalidTimeToLive });
}

#[test]
fn a_small_batch_that_unpacks_to_gigabytes_is_refused_by_its_claim() {
    let small = encoded(&[(&"a".repeat(900), &[])], "lz4");
    let bomb = changed(small, |batch| batch[72..76].copy_from_slice(&100_000_000_u32.to_le_bytes()));
    check_refused(bomb, EncodedBatchError::BatchTooLarge { bytes: 100_000_000, limit: PLAIN_BYTES_MAX });
}

proptest! {
    #[test]
    fn a_checked_batch_is_one_that_every_reader_accepts(
        position: prop::sample::Index, value: u8, packed: bool, cut in 0..3_usize,
    ) {
        let text = "some text ".repeat(30);
        let compression = if packed { "lz4" } else { "none" };
        let sent = encoded(&[(&text, &[]), ("b", &[header("a", "1")]), ("", &[])], compression);
        let bad = changed(sent, |batch| {
            let at = 48 + position.index(batch.len() - 48);
            batch[at] = value;
            batch.truncate(batch.len() - cut);
        });
        if let Ok(checked) = EncodedBatch::check(bad, &RULES) {
            let count = checked.record_count() as usize;
            let (_, stored) = checked.seal(Offset::ZERO, LeaderEpoch::new(1), Timestamp::default(), Watermarks::default());
            let batch = Batch::parse(&Bytes::from(stored)).unwrap();
            prop_assert_eq!(batch.records().filter(Result::is_ok).count(), count);
        }
    }
}
