//! Measures the size of an automaton and its slowest match, before the automaton is built.
//!
//! A match takes one step for each state at each position of the name where the state is active. The size alone says
//! little about that. In a list of names, each state can be active at one position only. After `.*`, a state can be
//! active at all of them. So the walk carries a *spread*: the number of positions at which a node can begin.

use crate::name_pattern::alphabet::{Alphabet, SetId};
use crate::name_pattern::error::InvalidPattern;
use crate::name_pattern::limits::{SIZE_MAX, STEPS_MAX};
use crate::name_pattern::tree::{Count, Node, Shape, Tree};

/// The positions in the longest transactional id, its end included.
const SPREAD_MAX: usize = 1025;

/// A state stores and searches its ranges one by one, so a set with many ranges counts as several elements.
const RANGES_PER_ELEMENT: usize = 6;

pub(super) fn check(tree: &Tree) -> Result<(), InvalidPattern> {
    Cost { alphabet: &tree.alphabet, size: 0, steps: 0 }.node(&tree.root, 1).map(drop)
}

/// Each visit of a node adds to the size, so the limit of the size also ends the walk.
struct Cost<'a> {
    alphabet: &'a Alphabet,
    size: usize,
    steps: usize,
}

impl Cost<'_> {
    fn node(&mut self, node: &Node, spread: usize) -> Result<Length, InvalidPattern> {
        match &node.shape {
            Shape::Character(set) => self.characters(*set, &[], spread),
            Shape::Assertion(_) => self.add(1, spread).map(|()| Length::default()),
            Shape::Sequence(parts) => self.sequence(parts, spread),
            Shape::Alternatives(parts) => self.alternatives(parts, spread),
            Shape::Repetition { body, count } => self.repetition(body, *count, spread),
        }
    }

    fn sequence(&mut self, parts: &[Node], spread: usize) -> Result<Length, InvalidPattern> {
        // A sequence has no state, but an empty alternative is still an edge to follow.
        self.add(1, if parts.is_empty() { spread } else { 0 })?;
        let mut length = Length::default();
        let runs = parts.chunk_by(|left, right| left.as_character().is_some() && right.as_character().is_some());
        for (first, others) in runs.filter_map(<[Node]>::split_first) {
            length.append(match first.as_character() {
                Some(set) => self.characters(set, others, length.widen(spread))?,
                None => self.node(first, length.widen(spread))?,
            });
        }
        Ok(length)
    }

    /// Few states of a run of characters are active together. While one attempt is under way, another attempt survives
    /// only if it begins at a character that also fits the first set. In `.*orders`, that never happens.
    fn characters(&mut self, first: SetId, others: &[Node], spread: usize) -> Result<Length, InvalidPattern> {
        let weight = |set| 1 + self.alphabet.symbols(set).ranges().len() / RANGES_PER_ELEMENT;
        let sets = others.iter().filter_map(Node::as_character);
        let size = weight(first) + sets.clone().map(weight).sum::<usize>();
        let attempts = 1 + sets.clone().filter(|set| spread > 1 && self.overlap(first, *set)).count();
        let active = weight(first) + attempts * sets.map(weight).max().unwrap_or(0);
        self.add(size, (size * spread).min(active * SPREAD_MAX))?;
        Ok(Length { min: 1 + others.len(), max: 1 + others.len() })
    }

    fn overlap(&self, left: SetId, right: SetId) -> bool {
        let left = self.alphabet.symbols(left).ranges();
        self.alphabet.symbols(right).iter().any(|range| {
            let nearest = left.get(left.partition_point(|other| other.end() < range.start()));
            nearest.is_some_and(|other| other.start() <= range.end())
        })
    }

    fn alternatives(&mut self, parts: &[Node], spread: usize) -> Result<Length, InvalidPattern> {
        self.add(1, spread)?;
        let mut length = Length { min: usize::MAX, max: 0 };
        for part in parts {
            let Length { min, max } = self.node(part, spread)?;
            length = Length { min: length.min.min(min), max: length.max.max(max) };
        }
        Ok(length)
    }

    fn repetition(&mut self, body: &Node, count: Count, spread: usize) -> Result<Length, InvalidPattern> {
        self.add(1, if count.max == Some(0) { spread } else { 0 })?;
        let mut length = Length::default();
        for _ in 0..count.plain_copies() {
            length.append(self.node(body, length.widen(spread))?);
        }
        let min = length.min;
        let Some(count_max) = count.max else {
            self.add(1, SPREAD_MAX)?;
            self.node(body, SPREAD_MAX)?;
            return Ok(Length { min, max: min + SPREAD_MAX });
        };
        for _ in count.min..count_max {
            self.add(1, length.widen(spread))?;
            length.append(self.node(body, length.widen(spread))?);
        }
        Ok(Length { min, max: length.max })
    }

    fn add(&mut self, size: usize, steps: usize) -> Result<(), InvalidPattern> {
        self.size += size;
        self.steps += steps;
        if self.size > SIZE_MAX {
            return Err(InvalidPattern::TooLarge);
        }
        if self.steps > STEPS_MAX { Err(InvalidPattern::TooSlow) } else { Ok(()) }
    }
}

/// Bounds for the number of characters that a node matches.
#[derive(Clone, Copy, Default)]
struct Length {
    min: usize,
    max: usize,
}

impl Length {
    fn append(&mut self, next: Self) {
        self.min += next.min;
        self.max += next.max;
    }

    /// The spread after a node of this length.
    fn widen(self, spread: usize) -> usize {
        (spread + self.max - self.min).min(SPREAD_MAX)
    }
}
