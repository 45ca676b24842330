//! Lets alternatives share their loops: `a.*|b.*|c` becomes `(a|b).*|c`, and `.*a|.*b` becomes `.*(a|b)`.
//!
//! A loop can be active at each position of a name. Without sharing, a long list of prefixes would exceed the steps
//! that `cost` allows.

use crate::name_pattern::error::InvalidPattern;
use crate::name_pattern::tree::{Count, Node, Shape};

/// Each alternative is compared with this many families at most, which keeps the time linear.
const FAMILIES_MAX: usize = 32;

/// One node that matches any of these sequences.
pub(super) fn join(sequences: Vec<Node>) -> Result<Node, InvalidPattern> {
    if sequences.len() == 1 {
        return Node::new(Shape::Alternatives(sequences.into()));
    }
    let mut families: Vec<Family> = Vec::new();
    for sequence in sequences {
        let mut sequence = sequence.into_parts();
        let ends = Ends::cut_from(&mut sequence);
        let middle = Node::new(Shape::Sequence(sequence.into()))?;
        match families.iter_mut().take(FAMILIES_MAX).find(|family| family.ends == ends) {
            Some(family) => family.middles.push(middle),
            None => families.push(Family { ends, middles: vec![middle] }),
        }
    }
    Node::new(Shape::Alternatives(families.into_iter().map(Family::finish).collect::<Result<_, _>>()?))
}

/// Alternatives with the same ends.
struct Family {
    ends: Ends,
    middles: Vec<Node>,
}

impl Family {
    fn finish(self) -> Result<Node, InvalidPattern> {
        let middle = Node::new(Shape::Alternatives(self.middles.into()))?;
        Node::new(Shape::Sequence(self.ends.head.into_iter().chain([middle]).chain(self.ends.tail).collect()))
    }
}

#[derive(PartialEq)]
struct Ends {
    /// A loop at the start, with the assertions before it.
    head: Vec<Node>,
    /// The last of the other loops, with all that follows it.
    tail: Vec<Node>,
}

impl Ends {
    fn cut_from(sequence: &mut Vec<Node>) -> Self {
        let is_loop = |node: &Node| matches!(node.shape, Shape::Repetition { count: Count { max: None, .. }, .. });
        let assertion_count = sequence.iter().take_while(|node| matches!(node.shape, Shape::Assertion(_))).count();
        let head_end = if sequence.get(assertion_count).is_some_and(is_loop) { assertion_count + 1 } else { 0 };
        let head = sequence.drain(..head_end).collect();
        let tail = sequence.split_off(sequence.iter().rposition(is_loop).unwrap_or(sequence.len()));
        Self { head, tail }
    }
}
