//! Counts the acknowledged messages that a copy lacks. The count goes by offsets, without the gaps of takeovers.

use std::ops::Range;

use liftbridge_proto::v1::{Backlog, CopyPiece, Gap, SourceEnds, SourceStream, StoredFeed, StoredSource};
use liftbridge_types::{Offset, Timestamp};

use super::{gaps, origins};

/// What this cluster has of one partition of a source.
#[derive(Clone, Debug, Default)]
pub(crate) struct LocalCopy {
    pub(crate) source: StoredSource,
    pub(crate) source_partition: u32,
    /// How many partitions of the source have a copy here.
    pub(crate) partition_count: usize,
    /// The source's offset at which the copy goes on.
    pub(crate) next: Offset,
    /// Whether it will begin wherever the source's log does.
    pub(crate) is_new: bool,
    /// `None` in a merge, and in a restored log that does not know its gaps.
    pub(crate) gaps: Option<Vec<Gap>>,
    pub(crate) has_parted: bool,
}

pub(crate) fn messages_in(offsets: Range<u64>, gaps: &[Gap]) -> u64 {
    let mut count = offsets.end.saturating_sub(offsets.start);
    for gap in gaps {
        let skipped = gap.end.min(offsets.end).saturating_sub(gap.start.max(offsets.start));
        count = count.saturating_sub(skipped);
    }
    count
}

fn messages_from(start: u64, ends: &SourceEnds) -> u64 {
    messages_in(start..ends.message_end, &ends.gaps)
}

pub(crate) fn count(backlog: &Backlog) -> u64 {
    let Some(ends) = &backlog.ends else { return 0 };
    messages_from(backlog.fork.unwrap_or(backlog.next), ends).saturating_add(backlog.in_other_partitions)
}

/// The part of [`count`] that is in or behind an open transaction.
pub(crate) fn held_back(backlog: &Backlog) -> u64 {
    backlog.ends.as_ref().map_or(0, |ends| messages_from(ends.decided_end, ends)).min(count(backlog))
}

/// The messages that the source had lost before they were copied.
pub(crate) fn missed(progress: &StoredFeed, gaps: &[Gap]) -> u64 {
    let counts = progress.missed.iter().map(|span| messages_in(span.start..span.end, gaps));
    counts.fold(progress.earlier_missed, u64::saturating_add)
}

pub(crate) fn advance(backlog: &mut Backlog, next: Offset) {
    // A copy that moves has not parted.
    if backlog.next != next.get() {
        backlog.next = next.get();
        backlog.fork = None;
    }
}

/// The ends of a source of which only one offset is known.
pub(crate) fn ends_at(end: u64) -> SourceEnds {
    SourceEnds { decided_end: end, message_end: end, high_watermark: end, ..SourceEnds::default() }
}

/// An older source does not tell what lies behind an open transaction.
pub(crate) fn of_piece(piece: &CopyPiece, next: u64, now: Timestamp) -> Backlog {
    let ends = piece.ends.clone().unwrap_or_else(|| SourceEnds { gaps: piece.gaps.clone(), ..ends_at(piece.end) });
    let is_partial = piece.ends.is_none();
    Backlog { ends: Some(ends), next, is_partial, as_of: Some(now.as_nanos()), ..Backlog::default() }
}

/// `None` if the source has not told the ends of the partition.
pub(crate) fn of_description(theirs: &SourceStream, copy: &LocalCopy, now: Timestamp) -> Option<Backlog> {
    let mut backlog = Backlog { next: copy.next.get(), as_of: Some(now.as_nanos()), ..Backlog::default() };
    if copy.source_partition >= theirs.partitions {
        return Some(Backlog { ends: Some(SourceEnds::default()), ..backlog });
    }

    let ends = theirs.ends.get(&copy.source_partition)?;
    backlog.ends = Some(ends.clone());
    if !origins::is_source_of(&copy.source, theirs) || copy.is_new {
        backlog.fork = Some(ends.start);
    } else if let Some(own) = &copy.gaps {
        backlog.fork = gaps::fork(own, &ends.gaps, copy.next).map(Offset::get);
    }
    // If no takeover explains the parting, the logs may differ from any earlier offset on.
    backlog.is_partial = copy.has_parted && backlog.fork.is_none();

    if copy.source_partition == 0 {
        let mut covered = copy.partition_count;
        for (_, ends) in theirs.ends.iter().filter(|(partition, _)| **partition as usize >= copy.partition_count) {
            backlog.in_other_partitions = backlog.in_other_partitions.saturating_add(messages_from(ends.start, ends));
            covered += 1;
        }
        backlog.is_partial |= covered < theirs.partitions as usize;
    }
    Some(backlog)
}

#[cfg(test)]
mod tests {
    use super::*;

    const GAP: Gap = Gap { start: 10, end: 1000, time: 1 };

    fn source(ends: &[SourceEnds]) -> SourceStream {
        let partitions = u32::try_from(ends.len()).unwrap();
        SourceStream { partitions, ends: (0..).zip(ends.iter().cloned()).collect(), ..SourceStream::default() }
    }

    fn mirror_at(next: u64) -> LocalCopy {
        LocalCopy { partition_count: 1, next: Offset::new(next), gaps: Some(Vec::new()), ..LocalCopy::default() }
    }

    fn backlog(theirs: &SourceStream, copy: &LocalCopy) -> Backlog {
        of_description(theirs, copy, Timestamp::EPOCH).unwrap()
    }

    #[test]
    fn messages_behind_a_transaction_count_and_gaps_do_not() {
        let theirs = source(&[SourceEnds { decided_end: 1002, gaps: vec![GAP], ..ends_at(1007) }]);
        let found = backlog(&theirs, &mirror_at(6));
        assert_eq!(count(&found), 4 + 7);
        assert_eq!(held_back(&found), 5);
    }

    #[test]
    fn a_longer_log_that_has_parted_lacks_all_from_the_fork_on() {
        let copy = LocalCopy { has_parted: true, ..mirror_at(5000) };
        let taken_over = backlog(&source(&[SourceEnds { gaps: vec![GAP], ..ends_at(1200) }]), &copy);
        assert_eq!(count(&taken_over), 200);
        assert!(!taken_over.is_partial);
        assert!(backlog(&source(&[ends_at(1200)]), &copy).is_partial, "no gap tells where they part");
    }

    #[test]
    fn partitions_that_only_the_source_has_count_unless_their_leader_is_silent() {
        let mut theirs = source(&[ends_at(3), SourceEnds { start: 2, ..ends_at(6) }]);
        assert_eq!(count(&backlog(&theirs, &mirror_at(3))), 4);
        assert!(!backlog(&theirs, &mirror_at(3)).is_partial);
        theirs.ends.remove(&1);
        assert!(backlog(&theirs, &mirror_at(3)).is_partial);
        theirs.ends.clear();
        assert_eq!(of_description(&theirs, &mirror_at(3), Timestamp::EPOCH), None);
    }
}
