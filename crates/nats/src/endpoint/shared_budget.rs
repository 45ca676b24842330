//! Memory that all clients share for one purpose.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Each client may use this much without taking anything from the budget.
const FREE_BYTES: usize = 16 * 1024;
/// Memory is taken and returned in steps of this size, so that the shared counter does not change with every
/// message.
const STEP_BYTES: usize = 64 * 1024;

/// The memory for all clients together.
#[derive(Debug)]
pub(crate) struct SharedBudget {
    free: AtomicUsize,
}

impl SharedBudget {
    /// A budget of `bytes` bytes.
    pub(crate) fn new(bytes: usize) -> Self {
        Self { free: AtomicUsize::new(bytes) }
    }
}

/// One client's part of the budget. Dropping it returns the memory.
#[derive(Debug)]
pub(crate) struct Share {
    budget: Arc<SharedBudget>,
    taken: usize,
}

impl Share {
    /// A part without any memory yet.
    pub(crate) fn of(budget: Arc<SharedBudget>) -> Self {
        Self { budget, taken: 0 }
    }

    /// Takes memory until this part is enough for `bytes` bytes. Returns `false` if the budget does not have that
    /// much left.
    pub(crate) fn cover(&mut self, bytes: usize) -> bool {
        let missing = bytes.saturating_sub(self.taken.saturating_add(FREE_BYTES));
        if missing == 0 {
            return true;
        }
        let step = missing.next_multiple_of(STEP_BYTES);
        let take = |free: usize| free.checked_sub(step);
        let taken = self.budget.free.fetch_update(Ordering::Relaxed, Ordering::Relaxed, take).is_ok();
        self.taken += if taken { step } else { 0 };
        taken
    }

    /// Returns the memory that `bytes` bytes do not need.
    pub(crate) fn shrink_to(&mut self, bytes: usize) {
        let needed = bytes.saturating_sub(FREE_BYTES).next_multiple_of(STEP_BYTES);
        if needed < self.taken {
            self.budget.free.fetch_add(self.taken - needed, Ordering::Relaxed);
            self.taken = needed;
        }
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.shrink_to(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_little_is_free_for_each_share_and_the_rest_comes_from_the_common_budget() {
        let budget = Arc::new(SharedBudget::new(2 * STEP_BYTES));
        let [mut first, mut second] = [(); 2].map(|()| Share::of(Arc::clone(&budget)));
        assert!(first.cover(FREE_BYTES + STEP_BYTES + 1));
        assert!(second.cover(FREE_BYTES));
        assert!(!second.cover(FREE_BYTES + 1), "the first has all of it");
        first.shrink_to(FREE_BYTES + STEP_BYTES);
        assert!(second.cover(FREE_BYTES + 1));
        drop((first, second));
        assert_eq!(budget.free.load(Ordering::Relaxed), 2 * STEP_BYTES);
    }
}
