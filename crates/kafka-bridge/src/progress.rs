//! How far one partition is copied, and which offset of the target stands for an offset of the source.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Instant;

/// How many runs a partition remembers.
const RUNS_MAX: usize = 10_000;

/// The records at these offsets of the source are at these offsets of the target.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Run {
    pub(crate) source: Range<i64>,
    pub(crate) target: Range<i64>,
}

impl Run {
    /// Whether the source has a record at each offset.
    fn is_dense(&self) -> bool {
        self.source.end - self.source.start == self.target.end - self.target.start
    }
}

#[derive(Debug, Default)]
pub(crate) struct Progress {
    /// The next offset of the source. `None` until the position is read.
    pub(crate) next: Option<i64>,
    /// The number of records that this process has copied.
    pub(crate) copied_count: u64,
    /// Where the partition in the target began when the position was read.
    pub(crate) target_start: Option<i64>,
    /// Since when an open transaction in the source holds the partition up.
    pub(crate) held_up_since: Option<Instant>,
    /// Ascending. A mirror has none.
    runs: VecDeque<Run>,
}

impl Progress {
    pub(crate) fn newest_run(&self) -> Option<Run> {
        self.runs.back().cloned()
    }

    pub(crate) fn note_run(&mut self, run: Run) {
        match self.runs.back_mut() {
            Some(last) if run.source.end <= last.source.end => {}
            Some(last)
                if last.is_dense()
                    && run.is_dense()
                    && (last.source.end, last.target.end) == (run.source.start, run.target.start) =>
            {
                (last.source.end, last.target.end) = (run.source.end, run.target.end);
            }
            _ => self.runs.push_back(run),
        }
        self.runs.drain(..self.runs.len().saturating_sub(RUNS_MAX));
    }

    /// Where a group goes on in the target if it would go on at `offset` in the source. If that is not known exactly,
    /// the group reads some records again. It never skips one.
    pub(crate) fn translate(&self, offset: i64, is_mirror: bool) -> Option<i64> {
        if is_mirror {
            return self.next.map(|next| offset.min(next));
        }
        let Some(run) = self.runs.iter().rfind(|run| run.source.start <= offset) else { return self.target_start };
        Some(match offset - run.source.start {
            _ if offset >= run.source.end => run.target.end,
            distance if run.is_dense() => run.target.start + distance,
            _ => run.target.start,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_offset_is_translated_exactly_or_to_an_earlier_record() {
        let mut progress = Progress { target_start: Some(0), ..Progress::default() };
        for (source, target) in [(100..110, 0..10), (110..120, 10..20), (120..150, 20..25), (150..160, 40..50)] {
            progress.note_run(Run { source, target });
        }
        let translated = [99, 100, 117, 120, 149, 150, 155, 900].map(|offset| progress.translate(offset, false));
        assert_eq!(translated, [Some(0), Some(0), Some(17), Some(20), Some(20), Some(40), Some(45), Some(50)]);
        assert_eq!(progress.runs.len(), 3, "dense runs in a row are one");
        progress.next = Some(160);
        assert_eq!([155, 900].map(|offset| progress.translate(offset, true)), [Some(155), Some(160)]);
    }
}
