//! Whether the files of a former replica may be deleted: only if the leader has all their messages that may have been
//! committed. Two logs that have a record of the same epoch at the same offset are equal up to there.

use std::ops::Range;

use liftbridge_types::{LeaderEpoch, Offset};

/// What the files of a former replica have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CopyContent {
    pub(crate) offsets: Range<Offset>,
    pub(crate) high_watermark: Offset,
    /// Each epoch with the offset of its first record, ascending.
    pub(crate) epochs: Vec<(LeaderEpoch, Offset)>,
    /// Whether some of its offsets have no record.
    pub(crate) has_gaps: bool,
}

/// The messages of a copy that the leader has to have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Claim {
    pub(crate) offsets: Range<Offset>,
    /// The epoch of the last one.
    pub(crate) epoch: LeaderEpoch,
    /// Whether an unclean election came after them.
    pub(crate) is_in_doubt: bool,
    /// The epoch of the latest unclean election.
    unclean_epoch: Option<LeaderEpoch>,
}

/// Where an epoch ends in a leader's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaderEpochEnd {
    /// The newest epoch up to the one that was asked for. `None` if the log has only later ones.
    pub epoch: Option<LeaderEpoch>,
    /// Where the later epochs begin.
    pub end: Offset,
    /// The first offset that the leader cannot read.
    pub first_damaged: Option<Offset>,
    /// The start of its first segment that has offsets without a record.
    pub first_gap: Option<Offset>,
}

/// What becomes of a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Delete,
    /// The leader lacks the messages from this offset on.
    Keep(Offset),
    /// The leader may still be repaired.
    AskAgain,
}

impl CopyContent {
    /// `None` if no message of it can be missed. `trimmed_to` is where a user has truncated the partition.
    pub(crate) fn claim(&self, unclean_epoch: Option<LeaderEpoch>, trimmed_to: Offset) -> Option<Claim> {
        // The high watermark of a replica lags. Only clean elections keep whatever was committed above it.
        let is_in_doubt = |epoch| unclean_epoch > Some(epoch);
        let has_doubtful_end = is_in_doubt(self.epoch_before(self.offsets.end));
        let end = if has_doubtful_end { self.offsets.end } else { self.high_watermark };
        let offsets = self.offsets.start.max(trimmed_to)..end;
        let epoch = self.epoch_before(end);
        (!offsets.is_empty()).then_some(Claim { offsets, epoch, is_in_doubt: is_in_doubt(epoch), unclean_epoch })
    }

    /// Compares the copy with the leader's answer for the epoch of its claim.
    pub(crate) fn verdict(&self, claim: &Claim, leader: LeaderEpochEnd) -> Verdict {
        let Range { start, end } = claim.offsets;
        match leader.epoch {
            Some(epoch) if epoch == claim.epoch && leader.end >= end => {
                // An unclean election gives up the records that are damaged, and their offsets keep their epoch.
                // If both logs have gaps and this one went on afterwards, compaction is the likelier cause.
                let may_be_given_up = |gap: &Offset| {
                    let is_older = claim.unclean_epoch > Some(self.epoch_before(gap.next()));
                    *gap < end && (claim.is_in_doubt || is_older && !self.has_gaps)
                };
                match leader.first_gap.map(|gap| gap.max(start)).filter(may_be_given_up) {
                    Some(gap) => Verdict::Keep(gap),
                    None if leader.first_damaged.is_some_and(|offset| offset < end) => Verdict::AskAgain,
                    None => Verdict::Delete,
                }
            }
            Some(epoch) => {
                let own_end = self.epochs.iter().find(|(own, _)| *own > epoch).map_or(end, |(_, start)| *start);
                Verdict::Keep(leader.end.min(own_end).max(start))
            }
            // Retention has removed these offsets there. After an unclean election, they may have had other messages.
            None if leader.end >= end && !claim.is_in_doubt => Verdict::Delete,
            None => Verdict::Keep(start),
        }
    }

    fn epoch_before(&self, end: Offset) -> LeaderEpoch {
        self.epochs.iter().rfind(|(_, start)| *start < end).map(|(epoch, _)| *epoch).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The verdict on a copy with the epoch 3 at the offsets 10 to 19, and 5 at 20 to 29. Offset 25 is committed.
    fn verdict(unclean_epoch: Option<u64>, leader_epoch: Option<u64>, leader_end: u64) -> Verdict {
        let epoch = leader_epoch.map(LeaderEpoch::new);
        verdict_by(
            unclean_epoch,
            LeaderEpochEnd { epoch, end: Offset::new(leader_end), first_damaged: None, first_gap: None },
        )
    }

    fn content() -> CopyContent {
        let epochs = vec![(LeaderEpoch::new(3), Offset::new(10)), (LeaderEpoch::new(5), Offset::new(20))];
        let offsets = Offset::new(10)..Offset::new(30);
        CopyContent { offsets, high_watermark: Offset::new(26), epochs, has_gaps: false }
    }

    fn verdict_by(unclean_epoch: Option<u64>, leader: LeaderEpochEnd) -> Verdict {
        verdict_on(&content(), unclean_epoch, leader)
    }

    fn verdict_on(content: &CopyContent, unclean_epoch: Option<u64>, leader: LeaderEpochEnd) -> Verdict {
        let claim = content.claim(unclean_epoch.map(LeaderEpoch::new), Offset::ZERO).unwrap();
        content.verdict(&claim, leader)
    }

    #[test]
    fn a_copy_stays_if_an_unclean_election_may_have_given_up_offsets_inside_the_leaders_log() {
        let first_gap = Some(Offset::new(20));
        let leader =
            LeaderEpochEnd { epoch: Some(LeaderEpoch::new(5)), end: Offset::new(30), first_damaged: None, first_gap };
        assert_eq!(verdict_by(Some(7), leader), Verdict::Keep(Offset::new(20)));
        assert_eq!(verdict_by(None, leader), Verdict::Delete, "compaction has made the gap");
        assert_eq!(verdict_by(Some(4), leader), Verdict::Delete, "the gap is newer than the election");
        let earlier_gap = LeaderEpochEnd { first_gap: Some(Offset::ZERO), ..leader };
        assert_eq!(verdict_by(Some(4), earlier_gap), Verdict::Keep(Offset::new(10)));

        let compacted = CopyContent { has_gaps: true, ..content() };
        assert_eq!(verdict_on(&compacted, Some(7), earlier_gap), Verdict::Keep(Offset::new(10)));
        assert_eq!(verdict_on(&compacted, Some(4), earlier_gap), Verdict::Delete, "it has followed since the election");
    }

    #[test]
    fn a_copy_goes_if_the_leader_has_what_was_committed() {
        assert_eq!(verdict(None, Some(5), 26), Verdict::Delete);
        assert_eq!(verdict(Some(4), Some(5), 26), Verdict::Delete);
        assert_eq!(verdict(Some(7), Some(5), 30), Verdict::Delete);
    }

    #[test]
    fn a_copy_stays_if_the_leader_was_set_back() {
        assert_eq!(verdict(None, Some(5), 22), Verdict::Keep(Offset::new(22)));
        assert_eq!(verdict(None, Some(4), 40), Verdict::Keep(Offset::new(20)));
        assert_eq!(verdict(None, None, 0), Verdict::Keep(Offset::new(10)));
    }

    #[test]
    fn after_an_unclean_election_the_records_above_the_high_watermark_count_too() {
        assert_eq!(verdict(Some(7), Some(5), 26), Verdict::Keep(Offset::new(26)));
    }

    #[test]
    fn the_leaders_retention_proves_nothing_after_an_unclean_election() {
        assert_eq!(verdict(None, None, 50), Verdict::Delete);
        assert_eq!(verdict(Some(7), None, 50), Verdict::Keep(Offset::new(10)));
    }
}
