//! The names of the files of a log.

use liftbridge_types::Offset;

use crate::small_file::TEMPORARY_SUFFIX;

/// The newest checkpoint.
pub(crate) const CHECKPOINT: &str = "checkpoint";
/// The table of leader epochs.
pub(crate) const LEADER_EPOCHS: &str = "leader-epochs";
/// Marks that batches may claim a durable end that this log did not have.
pub(crate) const VOID_CLAIMS: &str = "void-claims";
/// The offset up to which the log was compacted.
pub(crate) const COMPACTED_END: &str = "compacted-end";
/// The offset before which compaction has removed the tombstones.
pub(crate) const TOMBSTONES_END: &str = "tombstones-end";
/// Notes of the high watermark.
pub(crate) const COMMITTED_END: &str = "committed-end";
/// Offsets that were found unreadable.
pub(crate) const KNOWN_DAMAGE: &str = "known-damage";
/// Damaged offsets that this log gave up, although another log may still have the records.
pub(crate) const SET_ASIDE: &str = "set-aside";
/// What the log's user knows of the producers before some offset.
pub(crate) const PRODUCERS: &str = "producers";
/// The open and the aborted transactions before some offset.
pub(crate) const TRANSACTIONS: &str = "transactions";

/// Suffix of a file that is marked for removal. It is unlinked later, at the latest by the next opening.
pub(crate) const RELEASED_SUFFIX: &str = ".deleted";

const LOG_SUFFIX: &str = ".log";
const KEY_SUFFIX: &str = ".key";
const BASE_DIGITS: usize = 20;

/// The file with the batches of a segment.
pub(crate) fn log(base: Offset) -> String {
    format!("{:0BASE_DIGITS$}{LOG_SUFFIX}", base.get())
}

/// The file with the index of a segment.
pub(crate) fn index(base: Offset) -> String {
    format!("{:0BASE_DIGITS$}.index", base.get())
}

/// The file with the data key of a segment, if it is encrypted.
pub(crate) fn key(base: Offset) -> String {
    format!("{:0BASE_DIGITS$}{KEY_SUFFIX}", base.get())
}

/// The files that belong to the log file of a segment. They are removed after it.
pub(crate) fn beside_log(base: Offset) -> [String; 2] {
    [index(base), key(base)]
}

/// The file that a compaction writes. It later replaces the log file of the segment at `base`.
pub(crate) fn compacted(base: Offset) -> String {
    format!("{:0BASE_DIGITS$}.compacted{TEMPORARY_SUFFIX}", base.get())
}

/// The base offset in the name of a log file. `None` for any other file.
pub(crate) fn parse_log(name: &str) -> Option<Offset> {
    let digits = name.strip_suffix(LOG_SUFFIX)?;
    let canonical = digits.len() == BASE_DIGITS && digits.bytes().all(|b| b.is_ascii_digit());
    if canonical { digits.parse().ok().map(Offset::new) } else { None }
}

/// The base offset in the name of an index file. `None` for any other file.
pub(crate) fn parse_index(name: &str) -> Option<Offset> {
    parse_log(&format!("{}{LOG_SUFFIX}", name.strip_suffix(".index")?))
}

/// The base offset in the name of a key file. `None` for any other file.
pub(crate) fn parse_key(name: &str) -> Option<Offset> {
    parse_log(&format!("{}{LOG_SUFFIX}", name.strip_suffix(KEY_SUFFIX)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_canonical_names_are_segments() {
        let base = Offset::new(1234);
        assert_eq!(parse_log(&log(base)), Some(base));
        assert_eq!([parse_index(&index(base)), parse_key(&index(base))], [Some(base), None]);
        assert_eq!([parse_index(&key(base)), parse_key(&key(base))], [None, Some(base)]);
        for name in
            ["12.log", "0000000000000000001x.log", "+0000000000000000012.log", "00000000000000000012.log.deleted"]
        {
            assert_eq!(parse_log(name), None, "{name}");
        }
        assert_eq!(parse_log("99999999999999999999.log"), None, "beyond u64");
    }
}
