//! Bounds the work of one call without a clock, so that each server comes to the same verdict.
//!
//! A step stands for at most about 20 ns of an optimised build, or for one byte of memory.

#[cfg(test)]
mod tests;

use std::sync::atomic::{AtomicUsize, Ordering};

use thiserror::Error;

use crate::mismatch::{InvalidSchema, Mismatch};

/// The steps of one call. Only one thread spends them at a time, but the callbacks of libraries must be `Sync`.
#[derive(Debug)]
pub(crate) struct Budget {
    spent: AtomicUsize,
    pub(crate) steps_max: usize,
}

/// A call needs more than this number of steps.
#[derive(Clone, Copy, Debug, Error)]
#[error("it is too complex: it takes more than {0} steps")]
pub(crate) struct Exhausted(pub(crate) usize);

impl Budget {
    pub(crate) const fn new(steps_max: usize) -> Self {
        Self { spent: AtomicUsize::new(0), steps_max }
    }

    /// Counts work before it is done. Once this fails, every later call fails too.
    #[inline]
    pub(crate) fn spend(&self, steps: usize) -> Result<(), Exhausted> {
        self.count(steps);
        self.check()
    }

    /// Counts work that is done already. The next check finds an excess.
    #[inline]
    pub(crate) fn count(&self, steps: usize) {
        self.spent.store(self.spent().saturating_add(steps), Ordering::Relaxed);
    }

    #[inline]
    pub(crate) fn check(&self) -> Result<(), Exhausted> {
        if self.spent() > self.steps_max { Err(Exhausted(self.steps_max)) } else { Ok(()) }
    }

    #[inline]
    pub(crate) fn spent(&self) -> usize {
        self.spent.load(Ordering::Relaxed)
    }
}

impl From<Exhausted> for Mismatch {
    fn from(exhausted: Exhausted) -> Self {
        Self::new(exhausted)
    }
}

impl From<Exhausted> for InvalidSchema {
    fn from(exhausted: Exhausted) -> Self {
        Self::new(format_args!("{exhausted} to compile"))
    }
}
