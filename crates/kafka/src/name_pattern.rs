//! A client's pattern for whole names of topics or transactions, in the dialect of RE2J, which Kafka uses.
//!
//! | step | job | limits |
//! |---|---|---|
//! | `parser`, `cursor`, `shared_loops` | read the text into a `tree` | length, nesting |
//! | `classes`, `named_classes` | find the characters of each class | Unicode tables, case folding |
//! | `alphabet` | gives each character a symbol of one byte | variety outside ASCII |
//! | `cost` | measures the automaton before it is built | size, steps of one match |
//! | `automaton` | builds and runs a lazy DFA | size of its cache |

#![expect(clippy::single_range_in_vec_init, reason = "a class is a list of ranges, and often has only one")]

mod alphabet;
mod automaton;
mod classes;
mod cost;
mod cursor;
mod error;
mod limits;
mod named_classes;
mod parser;
mod shared_loops;
#[cfg(test)]
mod tests;
mod tree;

use std::sync::Arc;

use self::automaton::Automaton;
pub(crate) use self::error::InvalidPattern;
use self::limits::PATTERN_BYTES_MAX;

/// A compiled pattern. Clones share one automaton, and take turns on it.
#[derive(Clone, Debug)]
pub(crate) struct NamePattern(Arc<Automaton>);

impl NamePattern {
    /// Takes microseconds for an ordinary pattern, and tens of milliseconds at the limits.
    pub(crate) fn compile(pattern: &str) -> Result<Self, InvalidPattern> {
        if pattern.len() > PATTERN_BYTES_MAX {
            return Err(InvalidPattern::TooLong);
        }
        let tree = parser::parse(pattern)?;
        cost::check(&tree)?;
        Ok(Self(Arc::new(Automaton::build(tree)?)))
    }

    /// Whether the whole name matches. At the limits, one name takes milliseconds.
    pub(crate) fn matches(&self, name: &str) -> bool {
        self.0.matches(name)
    }
}
