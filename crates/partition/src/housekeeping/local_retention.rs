//! Decides which files may leave the disk because the archive has their messages.

use liftbridge_commitlog::SegmentSummary;
use liftbridge_types::{Offset, StreamSettings, Timestamp};

/// The offset before which the files are archived and past local retention. `archived_end` must be agreed on, and
/// committed here. The newest file always stays.
pub(super) fn removable_end(
    segments: &[SegmentSummary],
    archived_end: Offset,
    settings: &StreamSettings,
    now: Timestamp,
) -> Offset {
    let sealed = segments.iter().zip(segments.iter().skip(1).map(|next| next.offsets.start));
    let archived = sealed.take_while(|(_, end)| *end <= archived_end);
    let mut bytes: u64 = archived.clone().map(|(segment, _)| segment.bytes).sum();
    let due = archived.take_while(|(segment, _)| {
        let is_old = |age| segment.times.is_none_or(|(_, newest)| now.since(newest) > age);
        let is_too_much = settings.local_retention_bytes.is_some_and(|limit| bytes > limit);
        bytes -= segment.bytes;
        is_too_much || settings.local_retention.is_some_and(is_old)
    });
    due.last().map_or(Offset::ZERO, |(_, end)| end)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// Five segments of 10 offsets and 100 bytes. The newest record of segment `n` has the time `n` seconds.
    fn end(archived_end: u64, age: Option<u64>, local_retention_bytes: Option<u64>) -> u64 {
        let at = |seconds| Timestamp::EPOCH.plus(Duration::from_secs(seconds));
        let segment = |n: u64| SegmentSummary {
            offsets: Offset::new(n * 10)..Offset::new(n * 10 + 10),
            bytes: 100,
            record_count: 10,
            times: Some((at(n), at(n))),
        };
        let local_retention = age.map(Duration::from_secs);
        let settings = StreamSettings { local_retention, local_retention_bytes, ..StreamSettings::default() };
        removable_end(&[0, 1, 2, 3, 4].map(segment), Offset::new(archived_end), &settings, at(10)).get()
    }

    #[test]
    fn only_whole_archived_files_go_and_never_the_newest() {
        assert_eq!([0, 9, 25, 50].map(|archived| end(archived, Some(1), None)), [0, 0, 20, 40]);
    }

    #[test]
    fn a_file_goes_when_it_is_past_either_limit() {
        assert_eq!([end(50, None, None), end(50, Some(8), None), end(50, Some(99), Some(100))], [0, 20, 30]);
    }
}
