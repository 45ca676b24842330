//! Finds the groups and queues that have worked in a mirror, and would repeat or skip work after a failover.
//!
//! A link leaves their positions alone, because the source's could make them skip messages. So they fall further behind
//! for as long as the source goes on.

use std::collections::BTreeMap;

use liftbridge_broker::{PositionKind, Positions};
use liftbridge_proto::v1::LinkFact;

use super::checks::{Effect, Problem};
use crate::facts::{FactKind, fact};
use crate::group_names::{group_name, label};
use crate::rules::positions::OwnPositions;
use crate::stored::Stream;

/// How a position here differs from the source's, in messages. One partition makes up for no other.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Distance {
    pub(super) behind: u64,
    ahead: u64,
}

impl Distance {
    pub(super) fn between(own: &Positions, theirs: &Positions) -> Self {
        // A cursor names the last message that was processed.
        let start = if theirs.kind == PositionKind::Cursor { -1 } else { 0 };
        let mut distance = Self::default();
        for (partition, offset) in &theirs.offsets {
            let own_offset = own.offsets.get(partition).copied().unwrap_or(start);
            let sum = if own_offset < *offset { &mut distance.behind } else { &mut distance.ahead };
            *sum = sum.saturating_add(offset.abs_diff(own_offset));
        }
        distance
    }
}

/// What a failover would mean for a group that is no longer copied.
#[derive(Debug)]
struct Consequence {
    kind: FactKind,
    /// `None` if it is unknown.
    count: Option<u64>,
    text: String,
    effect: Effect,
}

fn consequences(own: &Positions, theirs: &Positions) -> Vec<Consequence> {
    let Distance { behind, ahead } = Distance::between(own, theirs);
    let mut all = Vec::new();
    // The position of a queue is its oldest unfinished job. Behind a delayed one, any number may be done.
    let may_repeat_more = theirs.kind == PositionKind::Queue && theirs.is_own;
    if behind > 0 || may_repeat_more {
        let text = match behind {
            0 => "would repeat an unknown number of messages".to_owned(),
            _ if may_repeat_more => {
                format!("would repeat {behind} messages, and any later jobs that the source has done")
            }
            _ => format!("would repeat {behind} messages"),
        };
        let count = if behind > 0 { Some(behind) } else { None };
        all.push(Consequence { kind: FactKind::PositionBehind, count, text, effect: Effect::NeedsForce });
    }
    if ahead > 0 {
        // Without members in the source, the group may simply have moved here before its stream.
        let effect = if theirs.has_members { Effect::NeedsForce } else { Effect::Warns };
        let text = format!("would skip {ahead} messages that it has not read in the source");
        all.push(Consequence { kind: FactKind::PositionAhead, count: Some(ahead), text, effect });
    }
    all
}

/// `own` has the positions here, and `theirs` those in the source.
pub(super) fn problems(mirrors: &[&Stream], own: &[Positions], theirs: &[Positions]) -> Vec<Problem> {
    let by_source = BTreeMap::from_iter(mirrors.iter().filter_map(|it| Some((&it.counterpart()?.stream, *it))));
    let mut by_stream = BTreeMap::<_, BTreeMap<_, _>>::new();
    for group in own {
        by_stream.entry(group.stream.as_str()).or_default().insert(label(group), group);
    }
    let mut problems = Vec::new();
    for theirs in theirs {
        let Some(mirror) = by_source.get(&theirs.stream) else { continue };
        let Some(own) = by_stream.get(mirror.name()).and_then(|groups| groups.get(&label(theirs))) else { continue };
        if mirror.copies_group(group_name(theirs)) && is_left_alone(mirror, own) {
            problems.extend(consequences(own, theirs).into_iter().map(|it| problem_of(mirror, own, it)));
        }
    }
    problems
}

fn is_left_alone(mirror: &Stream, own: &Positions) -> bool {
    own.is_own && mirror.own_positions_of(own) == OwnPositions::Keep
}

fn problem_of(mirror: &Stream, own: &Positions, Consequence { kind, count, text, effect }: Consequence) -> Problem {
    let stream = mirror.name().to_owned();
    let group = label(own);
    let copy = if own.kind == PositionKind::Queue { "the queue" } else { "its positions" };
    let text = format!(
        "`{stream}`: `{group}` has worked here, so it is no longer copied. It {text}. Delete {copy} here to get a new \
         copy, or leave it out with `--groups`"
    );
    Problem { fact: LinkFact { stream, group, count, ..fact(kind, text) }, effect }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(kind: PositionKind, offsets: &[(u32, i64)]) -> Positions {
        let offsets = offsets.iter().copied().collect();
        Positions { offsets, is_own: true, ..Positions::new(kind, "a".to_owned(), "orders".to_owned()) }
    }

    #[test]
    fn a_partition_that_is_ahead_makes_up_for_no_other() {
        let distance = |kind| Distance::between(&at(kind, &[(0, 9), (1, 2)]), &at(kind, &[(0, 5), (1, 6), (2, 3)]));
        assert_eq!(distance(PositionKind::Kafka), Distance { behind: 7, ahead: 4 });
        assert_eq!(distance(PositionKind::Cursor), Distance { behind: 8, ahead: 4 });
    }

    #[test]
    fn equal_positions_prove_nothing_for_a_queue() {
        let of_equal = |kind| consequences(&at(kind, &[(0, 5)]), &at(kind, &[(0, 5)]));
        assert!(of_equal(PositionKind::Kafka).is_empty());
        assert!(matches!(
            of_equal(PositionKind::Queue)[..],
            [Consequence { count: None, effect: Effect::NeedsForce, .. }]
        ));
    }

    #[test]
    fn a_group_may_be_ahead_only_if_it_has_left_the_source() {
        let own = at(PositionKind::Kafka, &[(0, 1000)]);
        for (has_members, effect) in [(false, Effect::Warns), (true, Effect::NeedsForce)] {
            let [found] = &consequences(&own, &Positions { has_members, ..at(PositionKind::Kafka, &[(0, 10)]) })[..]
            else {
                panic!("one consequence is expected");
            };
            assert_eq!((found.kind, found.count, found.effect), (FactKind::PositionAhead, Some(990), effect));
        }
    }
}
