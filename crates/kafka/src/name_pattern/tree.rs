//! A parsed pattern. It has no captures and no greediness, because neither changes whether a whole name matches.

use regex_automata::util::look::Look;

use crate::name_pattern::alphabet::{Alphabet, SetId};
use crate::name_pattern::error::InvalidPattern;
use crate::name_pattern::limits::NESTING_MAX;

pub(super) struct Tree {
    pub(super) root: Node,
    pub(super) alphabet: Alphabet,
}

#[derive(PartialEq)]
pub(super) struct Node {
    pub(super) shape: Shape,
    height: usize,
}

#[derive(PartialEq)]
pub(super) enum Shape {
    /// One character of a set. A literal is a set of one.
    Character(SetId),
    Assertion(Look),
    Sequence(Box<[Node]>),
    Alternatives(Box<[Node]>),
    Repetition {
        body: Box<Node>,
        count: Count,
    },
}

#[derive(Clone, Copy, PartialEq)]
pub(super) struct Count {
    pub(super) min: u16,
    pub(super) max: Option<u16>,
}

impl Node {
    pub(super) fn new(shape: Shape) -> Result<Self, InvalidPattern> {
        let height = match shape {
            Shape::Character(_) | Shape::Assertion(_) => 0,
            Shape::Sequence(parts) | Shape::Alternatives(parts) if parts.len() == 1 => {
                return Ok(parts.into_vec().remove(0));
            }
            Shape::Sequence(ref parts) | Shape::Alternatives(ref parts) => {
                parts.iter().map(|part| part.height + 1).max().unwrap_or(0)
            }
            Shape::Repetition { ref body, .. } => body.height + 1,
        };
        if height > NESTING_MAX { Err(InvalidPattern::TooDeep) } else { Ok(Self { shape, height }) }
    }

    /// The parts of a sequence. Any other node is its own only part.
    pub(super) fn into_parts(self) -> Vec<Self> {
        if let Shape::Sequence(parts) = self.shape { parts.into_vec() } else { vec![self] }
    }

    pub(super) fn as_character(&self) -> Option<SetId> {
        if let Shape::Character(set) = self.shape { Some(set) } else { None }
    }
}

impl Count {
    /// How many copies of the body come before the optional copies or the loop. A loop stands for one copy itself.
    pub(super) fn plain_copies(self) -> u16 {
        if self.max.is_some() { self.min } else { self.min.saturating_sub(1) }
    }
}
