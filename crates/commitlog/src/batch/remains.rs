//! Estimates facts about a batch that does not verify: where its bytes and offsets end, and whether it was written
//! completely. The estimates show which offsets are damaged. They never make a record readable.

use std::ops::Range;

use crate::batch::header::{
    BATCH_BYTES_MAX, FLAGS_AT, FLAGS_OF_PACKING, HEADER_BYTES, LAST_OFFSET_DELTA_AT, LEADER_PART_BYTES, LeaderPart,
    RECORD_COUNT_AT,
};
use crate::checksum::{crc32c, crc32c_append};
use crate::codec::Cursor;
use crate::record::{RECORD_BYTES_MIN, RecordParts};

/// A medium writes each unit of this size completely or not at all, even if the power fails. Media and file systems
/// have larger units, all of them multiples of this one.
const SECTOR_BYTES: usize = 512;
/// The number of flag bits, from the lowest, that describe compression and encryption.
const FLAGS_IN_USE: u8 = 4;
/// If the last part of a batch has at most this many bytes, all possible values are tried for it.
const ENDING_BYTES_MAX: usize = 2;

/// Decodes the leader's part at the start of `bytes` and corrects one wrong bit if necessary. The correction is
/// unambiguous, because the checksum detects all errors of a few bits.
pub(crate) fn mended_leader_part(bytes: &[u8]) -> Option<LeaderPart> {
    let found: &[u8; LEADER_PART_BYTES] = bytes.first_chunk()?;
    let mended = |bit: usize| {
        let mut part = *found;
        *part.get_mut(bit / 8)? ^= 1 << (bit % 8);
        LeaderPart::decode(&part).ok()
    };
    LeaderPart::decode(found).ok().or_else(|| (0..LEADER_PART_BYTES * 8).find_map(mended))
}

/// How many offsets a batch that does not verify covers. At least one.
///
/// If a single bit in the flags, the span or the record count is wrong, the checksum shows which one, and it is
/// corrected. Otherwise the span is used if it fits the record count. If it does not fit, the records are counted. If
/// they cannot all be decoded, the result is the largest plausible value among the span, the record count and the
/// records found.
pub(crate) fn offset_count(batch: &[u8]) -> u64 {
    let span = field(batch, LAST_OFFSET_DELTA_AT).map_or(1, |delta| delta + 1);
    let count = field(batch, RECORD_COUNT_AT).unwrap_or(1);
    let is_packed = batch
        .get(FLAGS_AT)
        .and_then(|flags| flags.first_chunk())
        .is_some_and(|flags| u16::from_le_bytes(*flags) & FLAGS_OF_PACKING != 0);
    let plain_bytes = if is_packed { BATCH_BYTES_MAX as usize } else { batch.len() };
    let room = plain_bytes.saturating_sub(HEADER_BYTES) / RECORD_BYTES_MIN;
    let is_possible = |offsets: &u64| *offsets > 0 && *offsets <= room as u64;
    if body_verifies(batch) {
        return span;
    }
    if let Some(span) = mended_span(batch) {
        return span;
    }
    if count <= span && count <= room as u64 {
        return span;
    }
    let records = batch.get(HEADER_BYTES..).filter(|_| !is_packed).unwrap_or_default();
    let (decoded, is_all) = decoded_offsets(records);
    let claims = [span, count].into_iter().filter(is_possible);
    if is_all && !is_packed { decoded.max(1) } else { claims.fold(decoded.max(1), u64::max) }
}

/// The number of offsets covered, if the batch verifies after one bit of its flags, its span or its record count is
/// flipped.
fn mended_span(batch: &[u8]) -> Option<u64> {
    let mut mended = batch.get(..HEADER_BYTES).map(|_| batch.to_vec())?;
    // A missing flag makes compressed records look malformed. A wrongly set flag does no harm.
    let flags = (0..FLAGS_IN_USE).map(|bit| (FLAGS_AT.start, 1 << bit));
    let bytes = LAST_OFFSET_DELTA_AT.chain(RECORD_COUNT_AT);
    let bits = flags.chain(bytes.flat_map(|byte| (0..8).map(move |bit| (byte, 1 << bit))));
    for (byte, mask) in bits {
        *mended.get_mut(byte)? ^= mask;
        if body_verifies(&mended) {
            return field(&mended, LAST_OFFSET_DELTA_AT).map(|delta| delta + 1);
        }
        *mended.get_mut(byte)? ^= mask;
    }
    None
}

fn field(batch: &[u8], at: Range<usize>) -> Option<u64> {
    batch.get(at)?.first_chunk().copied().map(u32::from_le_bytes).map(u64::from)
}

/// The number of offsets up to the last record that can be decoded, and whether the records end at the last byte.
fn decoded_offsets(records: &[u8]) -> (u64, bool) {
    let mut cursor = Cursor::new(records);
    let mut end = 0;
    while cursor.remaining() > 0 {
        match RecordParts::decode(&mut cursor) {
            Ok(parts) if u64::from(parts.offset_delta) >= end => end = u64::from(parts.offset_delta) + 1,
            _ => return (end, false),
        }
    }
    (end, true)
}

/// Whether `batch`, which starts at `file_position`, shows no sign of a torn write. A sector that was never written
/// reads as zeros. So if no sector's part of the batch is all zeros, every sector was written, and the batch does not
/// verify because of rot.
///
/// Zeros that belong to the data can only mislead if they fill a whole part. The first part starts with the magic,
/// and the parts in the middle are whole sectors of a message. Only the last part can be so short that zeros in it
/// are common: a record without headers ends with a zero. If the last part is the only one of zeros, and no other
/// value of it makes the batch verify, then the last part was not lost.
pub(crate) fn was_written_whole(batch: &[u8], file_position: u64) -> bool {
    let ends: Vec<usize> = shares(batch, file_position)
        .scan(0, |end, share| {
            *end += share.len();
            Some((*end, share))
        })
        .filter(|(_, share)| is_zeroed(share))
        .map(|(end, _)| end)
        .collect();
    let last_bytes = shares(batch, file_position).last().map_or(0, <[u8]>::len);
    match ends.as_slice() {
        [] => true,
        [first, ..] if *first <= LEADER_PART_BYTES => false,
        _ if body_verifies(batch) => true,
        [only] => *only == batch.len() && last_bytes <= ENDING_BYTES_MAX && !lacks_only_ending(batch, last_bytes),
        _ => false,
    }
}

/// Whether the part of any sector in `bytes` is all zeros. `bytes` start at `file_position`.
pub(crate) fn has_lost_sector(bytes: &[u8], file_position: u64) -> bool {
    shares(bytes, file_position).any(is_zeroed)
}

/// Splits `bytes`, which start at `file_position`, at the borders of sectors.
fn shares(bytes: &[u8], file_position: u64) -> impl Iterator<Item = &[u8]> {
    let into_sector = usize::try_from(file_position % SECTOR_BYTES as u64).unwrap_or_default();
    let (first, rest) = bytes.split_at(bytes.len().min(SECTOR_BYTES - into_sector));
    std::iter::once(first).chain(rest.chunks(SECTOR_BYTES)).filter(|share| !share.is_empty())
}

/// Whether the bytes look like a place on the medium where nothing was written.
pub(crate) fn is_zeroed(bytes: &[u8]) -> bool {
    bytes.iter().all(|byte| *byte == 0)
}

/// Whether everything after the leader's part matches its checksum.
fn body_verifies(batch: &[u8]) -> bool {
    stored_and_covered(batch).is_some_and(|(stored, covered)| crc32c(covered) == stored)
}

/// Whether the batch would verify if its last `bytes` bytes had other values.
fn lacks_only_ending(batch: &[u8], bytes: usize) -> bool {
    let Some((stored, covered)) = stored_and_covered(batch) else { return true };
    let Some(front) = covered.len().checked_sub(bytes).and_then(|end| covered.get(..end)) else { return true };
    let front = crc32c(front);
    (0..1_u32 << (8 * bytes)).any(|ending| {
        let ending = ending.to_le_bytes();
        ending.get(..bytes).is_some_and(|ending| crc32c_append(front, ending) == stored)
    })
}

/// The checksum after the leader's part, and the bytes that it covers.
fn stored_and_covered(batch: &[u8]) -> Option<(u32, &[u8])> {
    let (stored, covered) = batch.get(LEADER_PART_BYTES..)?.split_first_chunk()?;
    Some((u32::from_le_bytes(*stored), covered))
}

#[cfg(test)]
mod tests {
    use liftbridge_types::{LeaderEpoch, Offset, Timestamp};

    use super::*;
    use crate::batch::condenser::{Condenser, Fate};
    use crate::batch::{Batch, BatchBuilder, Watermarks};

    fn batch(records: u32, value: &[u8]) -> Vec<u8> {
        let mut builder = BatchBuilder::new();
        (0..records).for_each(|_| builder.push(None, value, &[]).unwrap());
        builder.seal(Offset::new(7), LeaderEpoch::new(3), Timestamp::from_nanos(5), Watermarks::default()).1.to_vec()
    }

    #[test]
    fn one_wrong_bit_of_a_leader_part_is_put_right_and_two_are_not() {
        let whole = batch(2, b"value");
        let part = mended_leader_part(&whole).unwrap();
        assert_eq!((part.base_offset, part.bytes as usize), (Offset::new(7), whole.len()));
        for first in 0..LEADER_PART_BYTES * 8 {
            let mut bytes = whole.clone();
            bytes[first / 8] ^= 1 << (first % 8);
            assert_eq!(mended_leader_part(&bytes), Some(part), "bit {first}");
            for second in (first + 1..LEADER_PART_BYTES * 8).step_by(7) {
                let mut bytes = bytes.clone();
                bytes[second / 8] ^= 1 << (second % 8);
                assert_eq!(mended_leader_part(&bytes), None, "bits {first} and {second}");
            }
        }
        assert_eq!(mended_leader_part(&whole[..LEADER_PART_BYTES - 1]), None);
        assert_eq!(mended_leader_part(&[0; HEADER_BYTES]), None);
    }

    #[test]
    fn offsets_are_counted_whatever_bit_is_wrong() {
        for records in [1, 2, 3, 200] {
            let whole = batch(records, b"value");
            for bit in LEADER_PART_BYTES * 8..whole.len() * 8 {
                let mut bytes = whole.clone();
                bytes[bit / 8] ^= 1 << (bit % 8);
                assert_eq!(offset_count(&bytes), u64::from(records), "bit {bit} of {records} records");
            }
        }
        assert_eq!(offset_count(&[]), 1);
        assert_eq!(offset_count(&[0xff; 500]), 1, "no batch of 500 bytes holds that many");
    }

    #[test]
    fn offsets_of_a_compacted_batch_are_counted_whatever_bit_is_wrong() {
        for kept in [&[][..], &[0], &[3, 7], &[9]] {
            let whole = Batch::parse(&batch(10, b"value").into()).unwrap();
            let mut condenser = Condenser::default();
            let is_kept = |offset: Offset| kept.contains(&(offset.get() - 7));
            condenser.push(&whole, true, |offset, _| if is_kept(offset) { Fate::Stays } else { Fate::Goes }).unwrap();
            let compacted = condenser.take_all();
            for bit in LEADER_PART_BYTES * 8..compacted.len() * 8 {
                let mut bytes = compacted.clone();
                bytes[bit / 8] ^= 1 << (bit % 8);
                assert_eq!(offset_count(&bytes), 10, "bit {bit} with {kept:?}");
            }
        }
    }

    /// Every torn write that loses a part of a batch is detected, wherever the batch starts.
    #[test]
    fn every_lost_sector_of_a_batch_shows() {
        for (value_bytes, position) in (400..600).flat_map(|bytes| [0, 1, 200, 511, 1300].map(|at| (bytes, at))) {
            let mut whole = batch(1, &vec![b'x'; value_bytes]);
            // An ending that is not zero. Only a record with headers has one.
            if value_bytes % 2 == 0 {
                let last = whole.len() - 1;
                whole[last] = 1;
                let crc = crc32c(&whole[LEADER_PART_BYTES + 4..]);
                whole[LEADER_PART_BYTES..][..4].copy_from_slice(&crc.to_le_bytes());
            }
            let lengths: Vec<usize> = shares(&whole, position).map(<[u8]>::len).collect();
            for lost in 1..1 << lengths.len() {
                let mut torn = whole.clone();
                let mut begin = 0;
                for (number, length) in lengths.iter().enumerate() {
                    if lost >> number & 1 == 1 {
                        torn[begin..begin + length].fill(0);
                    }
                    begin += length;
                }
                let shows = !was_written_whole(&torn, position);
                assert_eq!(shows, torn != whole, "{value_bytes} bytes at {position}, lost {lost:b}");
            }
        }
    }
}
