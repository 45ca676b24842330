//! When the tombstones of a partition may be removed. A deleted key returns if anyone has its value and never gets its
//! tombstone. So a tombstone stays until:
//!
//! 1. every replica has compacted past it, and so has no older value of its key,
//! 2. the stream's delete retention has passed since then, for consumers that have read such a value,
//! 3. every link of another cluster has copied it, and the archive has lost its value.

use std::collections::BTreeMap;
use std::time::Duration;

use liftbridge_metadata_raft::{TimedEnd, Tombstones};
use liftbridge_types::{Offset, Timestamp};

/// A source does not learn that a link was removed. So it waits this long for a link that it does not see. If the link
/// returns later, it is told what it has missed.
pub(crate) const LINK_ABSENCE_MAX: Duration = Duration::from_hours(7 * 24);
/// How often the metadata notes that a link is still there.
const LINK_REFRESH_INTERVAL: Duration = Duration::from_hours(24);
/// The most links for which a partition keeps its tombstones. Any reader can name one.
pub(crate) const TRACKED_LINKS_MAX: usize = 32;

/// What a leader knows about its partition.
#[derive(Clone, Debug)]
pub(crate) struct TombstoneFacts {
    pub(crate) now: Timestamp,
    /// `None` if tombstones stay.
    pub(crate) delete_retention: Option<Duration>,
    /// The end of the log. If an earlier leader has committed the state, the end at which this one began.
    pub(crate) log_end: Offset,
    /// How far all replicas are compacted. Zero if one has not answered.
    pub(crate) compacted_end: Offset,
    /// How far the archive's copy is compacted. The highest offset if there is no such copy.
    pub(crate) archived_end: Offset,
    /// The links that this leader has served, by name.
    pub(crate) copies: BTreeMap<String, TimedEnd>,
}

/// Whether it is worth asking the other replicas, if the leader's own log is compacted this far.
pub(crate) fn may_advance(before: &Tombstones, facts: &TombstoneFacts) -> bool {
    let Some(delete_retention) = facts.delete_retention else { return false };
    let is_due = |waiting: TimedEnd| facts.now.since(waiting.at) >= delete_retention;
    let holds_back = |(name, recorded): (&String, &TimedEnd)| {
        let link = facts.copies.get(name).unwrap_or(recorded);
        link.end <= before.removable_end && facts.now.since(link.at) < LINK_ABSENCE_MAX
    };
    let can_pass =
        |waiting| is_due(waiting) && facts.archived_end > before.removable_end && !before.copies.iter().any(holds_back);
    facts.compacted_end > before.removable_end && before.waiting.is_none_or(can_pass)
}

/// Whether no tombstone from `next` on was given up since this link has begun. That is not so for a link
/// that has gone back, for example to a backup.
pub(crate) fn waits_for(state: &Tombstones, name: &str, next: Offset) -> bool {
    state.copies.get(name).is_some_and(|recorded| recorded.end <= next)
}

/// Like [`waits_for`], but not if the link was away for so long that a command on its way may give it up.
pub(crate) fn still_waits_for(state: &Tombstones, name: &str, next: Offset, now: Timestamp) -> bool {
    waits_for(state, name, next) && state.copies.get(name).is_some_and(|it| now.since(it.at) < LINK_ABSENCE_MAX)
}

/// The end of the tombstones that the log may lack, if a link at `next` has not reached it. A mirror also lacks those
/// before `inherited_end`, which its source had given up before it copied their offsets.
pub(crate) fn missed_end(state: &Tombstones, inherited_end: Offset, next: Offset) -> Option<Offset> {
    let end = state.removable_end.max(inherited_end);
    (next < end).then_some(end)
}

/// The state to commit. `None` if nothing has changed that is worth a command.
pub(crate) fn next_state(before: &Tombstones, facts: TombstoneFacts) -> Option<Tombstones> {
    let mut after = before.clone();
    let may_advance = may_advance(before, &facts);
    let TombstoneFacts { now, log_end, compacted_end, archived_end, copies, .. } = facts;
    for (name, progress) in copies {
        if after.copies.len() < TRACKED_LINKS_MAX || after.copies.contains_key(&name) {
            after.copies.insert(name, progress);
        }
    }
    after.copies.retain(|_, progress| now.since(progress.at) < LINK_ABSENCE_MAX);

    if log_end < before.removable_end.max(before.waiting.map_or(Offset::ZERO, |waiting| waiting.end)) {
        // An unclean election has given up those offsets, and new messages get them.
        after.removable_end = before.removable_end.min(log_end);
        after.waiting = None;
    } else if may_advance {
        let due_end = before.waiting.map_or(Offset::ZERO, |waiting| waiting.end.min(compacted_end).min(archived_end));
        let copied_end = after.copies.values().map(|progress| progress.end).fold(due_end, Offset::min);
        after.removable_end = before.removable_end.max(copied_end);
        let next = (compacted_end > after.removable_end).then_some(TimedEnd { end: compacted_end, at: now });
        after.waiting = before.waiting.filter(|waiting| waiting.end > after.removable_end).or(next);
    }

    let is_recorded = |(name, progress): (&String, &TimedEnd)| {
        let recorded = before.copies.get(name);
        recorded.is_some_and(|it| it.end <= progress.end && progress.at.since(it.at) < LINK_REFRESH_INTERVAL)
    };
    let has_same_copies = after.copies.len() == before.copies.len() && after.copies.iter().all(is_recorded);
    (after.removable_end != before.removable_end || after.waiting != before.waiting || !has_same_copies)
        .then_some(after)
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_hours(1);

    fn at(hours: u32) -> Timestamp {
        Timestamp::EPOCH.plus(HOUR * hours)
    }

    /// Takes one step, with a link that was last seen at `copied`. Returns the removable end.
    fn step(state: &mut Tombstones, hours: u32, compacted_end: u64, copied: Option<(u64, u32)>) -> u64 {
        let copied = copied.map(|(end, hours)| ("east".to_owned(), TimedEnd { end: Offset::new(end), at: at(hours) }));
        let facts = TombstoneFacts {
            now: at(hours),
            delete_retention: Some(HOUR * 24),
            log_end: Offset::new(1000),
            compacted_end: Offset::new(compacted_end),
            archived_end: Offset::MAX,
            copies: copied.into_iter().collect(),
        };
        *state = next_state(state, facts).unwrap_or_else(|| state.clone());
        state.removable_end.get()
    }

    #[test]
    fn the_time_counts_from_when_no_replica_has_the_values() {
        let state = &mut Tombstones::default();
        assert_eq!(step(state, 100, 0, None), 0);
        assert_eq!(step(state, 200, 50, None), 0);
        assert_eq!(step(state, 223, 80, None), 0);
        assert_eq!(step(state, 224, 80, None), 50);
        assert_eq!(step(state, 247, 80, None), 50);
        assert_eq!(step(state, 248, 80, None), 80);
        assert_eq!(state.waiting, None);
    }

    #[test]
    fn a_replica_that_does_not_answer_holds_them_back() {
        let state = &mut Tombstones::default();
        step(state, 0, 50, None);
        assert_eq!(step(state, 1000, 0, None), 0);
        assert_eq!(step(state, 1001, 50, None), 50);
    }

    #[test]
    fn a_link_holds_them_back_for_a_week_also_under_the_next_leader() {
        let state = &mut Tombstones::default();
        step(state, 0, 50, Some((20, 0)));
        assert_eq!(step(state, 24, 50, None), 20);
        assert_eq!(step(state, 25, 50, Some((30, 25))), 30);
        assert_eq!(step(state, 25 + 167, 50, None), 30);
        assert_eq!(step(state, 25 + 168, 50, None), 50);
    }

    #[test]
    fn a_link_may_go_on_with_its_first_copy_but_may_not_go_back() {
        let state = &mut Tombstones { removable_end: Offset::new(50), ..Tombstones::default() };
        assert!(!waits_for(state, "east", Offset::new(20)));
        step(state, 0, 80, Some((0, 0)));
        assert!(waits_for(state, "east", Offset::new(20)));
        assert_eq!(step(state, 24, 80, Some((90, 24))), 80);
        assert!(!waits_for(state, "east", Offset::new(60)));
    }

    #[test]
    fn a_link_cannot_rely_on_a_record_that_has_expired() {
        let state = &mut Tombstones::default();
        step(state, 0, 0, Some((10, 0)));
        assert!(still_waits_for(state, "east", Offset::new(10), at(7 * 24 - 1)));
        assert!(!still_waits_for(state, "east", Offset::new(10), at(7 * 24)));
    }

    #[test]
    fn a_link_also_misses_the_tombstones_that_a_mirror_has_never_got() {
        let state = Tombstones { removable_end: Offset::new(50), ..Tombstones::default() };
        let missed = |inherited_end, next| missed_end(&state, Offset::new(inherited_end), Offset::new(next));
        assert_eq!(missed(0, 49), Some(Offset::new(50)));
        assert_eq!(missed(0, 50), None);
        assert_eq!(missed(80, 50), Some(Offset::new(80)));
        assert_eq!(missed(80, 80), None);
    }

    #[test]
    fn the_archive_holds_them_back_until_it_has_lost_their_values() {
        let state = &mut Tombstones::default();
        step(state, 0, 50, None);
        let facts = |archived_end| TombstoneFacts {
            now: at(24),
            delete_retention: Some(HOUR),
            log_end: Offset::new(1000),
            compacted_end: Offset::new(50),
            archived_end: Offset::new(archived_end),
            copies: BTreeMap::new(),
        };
        assert_eq!(next_state(state, facts(0)), None);
        assert_eq!(next_state(state, facts(30)).unwrap().removable_end, Offset::new(30));
    }

    #[test]
    fn offsets_that_are_given_out_again_keep_their_new_tombstones() {
        let state = &mut Tombstones { removable_end: Offset::new(2000), ..Tombstones::default() };
        assert_eq!(step(state, 0, 0, None), 1000);
    }
}
