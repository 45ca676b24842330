//! Tells whether two logs are still the same, by one offset.

use crc_fast::{CrcAlgorithm, Digest};
use liftbridge_commitlog::{Batch, Record};
use liftbridge_proto::v1::CopyMark;
use liftbridge_types::Offset;

/// The mark of an offset that `batch` covers. Each offset has a time, also without a record.
pub(crate) fn mark_in(batch: &Batch, offset: Offset) -> CopyMark {
    let header = batch.header();
    let time = header.append_time.as_nanos().saturating_add_unsigned(offset.since(header.base_offset));
    let record = batch.records().map_while(Result::ok).find(|record| record.offset == offset);
    CopyMark { offset: offset.get(), time, checksum: record.filter(|it| !it.is_remains()).map(|it| checksum(&it)) }
}

/// An unset clock repeats times, so the time alone is not enough.
pub(crate) fn checksum(record: &Record) -> u32 {
    let mut digest = Digest::new(CrcAlgorithm::Crc32Iscsi);
    digest.update(record.key.as_deref().unwrap_or_default());
    digest.update(&record.value);
    u32::try_from(digest.finalize()).unwrap_or_default()
}

/// Whether two marks of one offset are from the same log. Each cluster compacts by itself, which removes records and
/// changes the times of their offsets. So in a compacted stream, a missing record proves nothing.
pub(crate) fn agree(one: &CopyMark, other: &CopyMark, is_compacted: bool) -> bool {
    match one.checksum.zip(other.checksum) {
        Some((own, theirs)) => own == theirs && one.time == other.time,
        None => is_compacted || one.time == other.time,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_compaction_excuses_a_missing_record_and_nothing_excuses_another_one() {
        let mark = |time, checksum| CopyMark { offset: 7, time, checksum };
        for (other, plain, compacted) in [
            (mark(1, Some(5)), true, true),
            (mark(1, Some(6)), false, false),
            (mark(2, Some(5)), false, false),
            (mark(1, None), true, true),
            (mark(2, None), false, true),
        ] {
            assert_eq!([false, true].map(|it| agree(&mark(1, Some(5)), &other, it)), [plain, compacted], "{other:?}");
        }
    }
}
