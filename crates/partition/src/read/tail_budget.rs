//! Limits the memory that the in-memory tails of all partitions take together. A partition drops its own tail when
//! it learns that the limit is exceeded.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// The limit, and how much of it is used.
#[derive(Debug)]
pub(crate) struct TailBudget {
    held_bytes: AtomicUsize,
    bytes_max: usize,
}

impl TailBudget {
    /// A budget of `bytes_max`, all of it free.
    pub(crate) fn new(bytes_max: usize) -> Arc<Self> {
        Arc::new(Self { held_bytes: AtomicUsize::new(0), bytes_max })
    }

    /// An empty share of the budget.
    pub(crate) fn share(self: &Arc<Self>) -> TailShare {
        TailShare { budget: Arc::clone(self), held_bytes: 0 }
    }
}

/// One partition's share of the budget. Dropping it gives it back.
#[derive(Debug)]
pub(crate) struct TailShare {
    budget: Arc<TailBudget>,
    held_bytes: usize,
}

impl TailShare {
    /// Notes that the partition's tail has `bytes` now. Returns whether all tails together stay within the limit.
    pub(crate) fn resize(&mut self, bytes: usize) -> bool {
        let budget = &self.budget;
        if bytes >= self.held_bytes {
            budget.held_bytes.fetch_add(bytes - self.held_bytes, Ordering::Relaxed);
        } else {
            budget.held_bytes.fetch_sub(self.held_bytes - bytes, Ordering::Relaxed);
        }
        self.held_bytes = bytes;
        budget.held_bytes.load(Ordering::Relaxed) <= budget.bytes_max
    }
}

impl Drop for TailShare {
    fn drop(&mut self) {
        self.resize(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shares_add_up_and_are_given_back() {
        let budget = TailBudget::new(100);
        let (mut one, mut two) = (budget.share(), budget.share());
        assert!(one.resize(60));
        assert!(!two.resize(60));
        assert!(two.resize(0));
        assert!(two.resize(40));
        drop(one);
        assert!(two.resize(100));
        assert!(!two.resize(101));
    }
}
