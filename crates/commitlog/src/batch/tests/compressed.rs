//! Tests that batches with compressed records can be read, split and condensed like others.

use liftbridge_types::{Codec, Compression};

use super::*;
use crate::batch::condenser::{Condenser, Fate};
use crate::batch::remains::offset_count;
use crate::record::RecordParts;

/// The records of [`GOLDEN`], compressed by other programs than the libraries of this crate. The Snappy version was
/// made by hand.
const GOLDEN_COMPRESSED: [(Codec, &[u8]); 4] = [
    (Codec::Gzip, include_bytes!("../../../tests/fixtures/batch-v1-gzip.bin")),
    (Codec::Snappy, include_bytes!("../../../tests/fixtures/batch-v1-snappy.bin")),
    (Codec::Lz4, include_bytes!("../../../tests/fixtures/batch-v1-lz4.bin")),
    (Codec::Zstd, include_bytes!("../../../tests/fixtures/batch-v1-zstd.bin")),
];

fn all(batch: &Batch) -> Vec<Record> {
    batch.records().map(Result::unwrap).collect()
}

/// A compressed and an uncompressed batch with the same `count` records, at the offsets from 100 on.
fn batches(codec: Codec, count: usize) -> (Batch, Batch) {
    let mut builder = BatchBuilder::new();
    for number in 0..count {
        builder.push(Some(&[b"abcdefg"[number % 7]]), format!("value {number}").as_bytes(), &[]).unwrap();
    }
    let mut seal = |compression| {
        builder.compress_with(compression);
        let (_, bytes) = builder.seal(Offset::new(100), LeaderEpoch::new(3), Timestamp::EPOCH, Watermarks::default());
        Batch::parse(&Bytes::copy_from_slice(bytes)).unwrap()
    };
    (seal(Compression::of(codec)), seal(Compression::NONE))
}

#[test]
fn golden_bytes_of_every_codec_are_read() {
    let plain = Batch::parse(&Bytes::from_static(GOLDEN)).unwrap();
    for (codec, bytes) in GOLDEN_COMPRESSED {
        let batch = Batch::parse(&Bytes::from_static(bytes)).unwrap();
        assert_eq!(batch.header(), &BatchHeader { codec, bytes: batch.header().bytes, ..*plain.header() });
        assert_eq!(all(&batch), all(&plain), "{codec}");
        assert_eq!(batch.unpacked_bytes(), GOLDEN.len() - HEADER_BYTES);
    }
    assert_eq!(plain.unpacked_bytes(), 0);
}

#[test]
fn a_compressed_batch_is_smaller_and_has_the_same_records() {
    for (codec, _) in GOLDEN_COMPRESSED {
        let (packed, plain) = batches(codec, 100);
        assert_eq!((packed.header().codec, plain.header().codec), (codec, Codec::None));
        assert!(packed.bytes().len() < plain.bytes().len() * 3 / 4, "{codec}: {}", packed.bytes().len());
        assert_eq!(all(&packed), all(&plain));
        let (lone, _) = batches(codec, 1);
        assert_eq!(lone.header().codec, Codec::None, "a small message gains nothing");
    }
}

#[test]
fn a_part_of_a_compressed_batch_holds_the_same_records() {
    let (packed, plain) = batches(Codec::Zstd, 50);
    for (start, end) in [(100, 150), (100, 101), (120, 150), (149, 150), (110, 140)] {
        let offsets = Offset::new(start)..Offset::new(end);
        let (part, expected) = (packed.part(&offsets).unwrap().unwrap(), plain.part(&offsets).unwrap().unwrap());
        assert_eq!(all(&Batch::parse(part.bytes()).unwrap()), all(&expected), "{start}..{end}");
    }
}

#[test]
fn a_condensed_batch_stays_compressed_and_an_untouched_one_stays_byte_for_byte() {
    for (codec, _) in GOLDEN_COMPRESSED {
        let (packed, _) = batches(codec, 100);
        let condense = |gone: &[u8]| {
            let mut condenser = Condenser::default();
            let is_gone = |record: &RecordParts<'_>| gone.contains(&record.key.unwrap()[0]);
            condenser.push(&packed, true, |_, record| if is_gone(record) { Fate::Goes } else { Fate::Stays }).unwrap();
            Batch::parse(&condenser.take_all().into()).unwrap()
        };
        assert_eq!(condense(b"").bytes(), packed.bytes());
        let some = condense(b"abc");
        let kept: Vec<Record> =
            all(&packed).into_iter().filter(|record| record.key.as_deref().unwrap()[0] > b'c').collect();
        assert_eq!((some.header().codec, all(&some)), (codec, kept));
        assert_eq!(some.header().end_offset(), packed.header().end_offset());
        let none = condense(b"abcdefg");
        assert_eq!((none.header().codec, none.header().record_count), (Codec::None, 0));
    }
}

#[test]
fn offsets_are_counted_whatever_bit_of_a_compressed_batch_is_wrong() {
    let (packed, _) = batches(Codec::Lz4, 300);
    for bit in LEADER_PART_BYTES * 8..packed.bytes().len() * 8 {
        let mut bytes = packed.bytes().to_vec();
        bytes[bit / 8] ^= 1 << (bit % 8);
        assert_eq!(offset_count(&bytes), 300, "bit {bit}");
    }
}

#[test]
fn records_that_were_never_compressed_like_that_are_refused() {
    for (codec, golden) in GOLDEN_COMPRESSED {
        let error = Err(BatchError::Compressed { codec });
        for claimed in [0, 1, u32::MAX] {
            let claims_else = with_field(golden, HEADER_BYTES, &claimed.to_le_bytes());
            assert_eq!(Batch::parse(&claims_else), error);
            let verified = Batch::verify(&claims_else).unwrap();
            assert_eq!(verified.records().collect::<Vec<_>>(), [Err(BatchError::Compressed { codec })]);
        }
        let mut cut = golden[..HEADER_BYTES + 3].to_vec();
        cut[32..36].copy_from_slice(&75_u32.to_le_bytes());
        assert_eq!(Batch::parse(&reseal(cut)), error);
    }
}

proptest! {
    /// If the checksums match, only the codec and the check of the structure protect readers from hostile bytes.
    #[test]
    fn hostile_compressed_records_yield_no_error_once_they_were_checked(
        which in 0..GOLDEN_COMPRESSED.len(),
        changes in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..4),
    ) {
        let mut bytes = GOLDEN_COMPRESSED[which].1.to_vec();
        for (index, value) in changes {
            let packed = &mut bytes[HEADER_BYTES..];
            let at = index.index(packed.len());
            packed[at] = value;
        }
        if let Ok(batch) = Batch::parse(&reseal(bytes)) {
            prop_assert_eq!(batch.records().filter(Result::is_ok).count(), 3);
        }
    }
}
