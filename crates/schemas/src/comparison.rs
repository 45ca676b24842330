//! The memory and the bounds of a comparison of two schemas whose types can refer to themselves.
//!
//! A pair of types counts as compatible while it is being compared. A failure is final, but a success may rest on a
//! pair that fails later. So the comparison is repeated until it finds no new failure.

use std::collections::{BTreeMap, BTreeSet};

use crate::budget::Budget;
use crate::limits::{COMPARISON_DEPTH_MAX, COMPARISON_STEPS_MAX};
use crate::mismatch::{InvalidSchema, Mismatch};

/// A step of a comparison is worth so many steps of a [`Budget`].
const BUDGET_STEPS: usize = 32;

/// Whether one schema reads another. The outer error means that the comparison has no result.
pub(crate) type Verdict = Result<Result<(), Mismatch>, InvalidSchema>;

/// Whether a JSON Schema may add a property to an open object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Policy {
    /// It may not, because older values may have that property with another type.
    Strict,
    Lenient,
}

/// Numbers that stand for a reader's type and a writer's type.
pub(crate) type Pair = [usize; 2];

#[derive(Debug, Default)]
pub(crate) struct Comparison {
    failed: BTreeMap<Pair, Mismatch>,
    assumed: BTreeSet<Pair>,
    step_count: usize,
    depth: usize,
}

impl Comparison {
    /// Counts its work in `total`.
    pub(crate) fn run(total: &Budget, compare: impl Fn(&mut Self) -> Result<(), Mismatch>) -> Verdict {
        let mut comparison = Self::default();
        loop {
            let failed_before = comparison.failed.len();
            let verdict = compare(&mut comparison);
            if comparison.step_count > COMPARISON_STEPS_MAX {
                return Err(InvalidSchema::new(format_args!(
                    "it is too complex to compare in {COMPARISON_STEPS_MAX} steps and {COMPARISON_DEPTH_MAX} levels: \
                     split it, or set the level `NONE`"
                )));
            }
            if verdict.is_err() || comparison.failed.len() == failed_before {
                total.count(comparison.step_count * BUDGET_STEPS);
                return Ok(verdict);
            }
            comparison.assumed.clear();
        }
    }

    /// Compares a pair, unless its verdict is known.
    pub(crate) fn once(
        &mut self,
        pair: Pair,
        compare: impl FnOnce(&mut Self) -> Result<(), Mismatch>,
    ) -> Result<(), Mismatch> {
        self.step()?;
        if let Some(mismatch) = self.failed.get(&pair) {
            return Err(mismatch.clone());
        }
        if !self.assumed.insert(pair) {
            return Ok(());
        }

        let Err(mismatch) = self.deeper(compare) else { return Ok(()) };
        self.steps(mismatch.memory_bytes() / 160)?;
        self.failed.insert(pair, mismatch.clone());
        Err(mismatch)
    }

    pub(crate) fn deeper(&mut self, compare: impl FnOnce(&mut Self) -> Result<(), Mismatch>) -> Result<(), Mismatch> {
        if self.depth == COMPARISON_DEPTH_MAX {
            self.step_count = COMPARISON_STEPS_MAX;
        }
        self.step()?;
        self.depth += 1;
        let verdict = compare(self);
        self.depth -= 1;
        verdict
    }

    /// Counts some work. Once this fails, every later step fails too.
    pub(crate) fn step(&mut self) -> Result<(), Mismatch> {
        self.steps(1)
    }

    /// The same for work that grows with a name or a list.
    pub(crate) fn steps(&mut self, count: usize) -> Result<(), Mismatch> {
        self.step_count = self.step_count.saturating_add(count);
        if self.step_count > COMPARISON_STEPS_MAX { Err(Mismatch::new("too complex")) } else { Ok(()) }
    }
}
