//! Limits the memory for records that subscriptions have read and not yet delivered. A subscription that gets no
//! share of it holds only a few records.

use liftbridge_auth::Owner;
use liftbridge_pool::{Claim, Pool, Purpose};

const PURPOSE: Purpose = Purpose { label: "read", refusal: "undelivered messages fill `limits.read.bytes`" };

/// The limit, and what is left of it.
#[derive(Debug)]
pub(crate) struct ReadBudget {
    pool: Pool,
    bytes_max: usize,
}

impl ReadBudget {
    /// A budget of `bytes_max`, all of it free.
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self { pool: Pool::of_bytes(PURPOSE, bytes_max), bytes_max }
    }

    /// The right to hold `bytes`; `None` if there is not enough left for this owner.
    pub(crate) fn share(&self, owner: Option<&Owner>, bytes: usize) -> Option<ReadShare> {
        self.pool.try_take(owner, bytes).map(ReadShare)
    }

    /// The same for a read that no client waits for yet. It leaves half of the budget to the others.
    pub(crate) fn share_if_roomy(&self, owner: Option<&Owner>, bytes: usize) -> Option<ReadShare> {
        self.share(owner, bytes).filter(|_| self.pool.used() <= self.bytes_max / 2)
    }
}

/// One subscription's share of the budget. Dropping it gives it back.
#[derive(Debug)]
pub(crate) struct ReadShare(Claim);

impl ReadShare {
    /// Grows the share to `bytes`. A share that is larger already stays as it is. If there is not enough left,
    /// returns `None` and gives the whole share back.
    pub(crate) fn grow_to(mut self, bytes: usize) -> Option<Self> {
        self.0.try_resize(bytes.max(self.0.size())).then_some(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shares_add_up_and_are_given_back() {
        let budget = ReadBudget::new(400);
        let one = budget.share(None, 200).unwrap();
        assert!(budget.share(None, 101).is_none());
        let two = budget.share(None, 20).unwrap().grow_to(100).unwrap();
        assert!(budget.share(None, 1).is_none());
        assert!(budget.share(Some(&Owner::user("bob")), 50).is_some(), "the rest is for other users");
        drop(one);
        let two = two.grow_to(300).unwrap().grow_to(1).unwrap();
        assert!(budget.share(None, 1).is_none(), "a share never shrinks");
        assert!(two.grow_to(301).is_none());
        assert!(budget.share(None, 300).is_some(), "what was refused more holds nothing");
    }
}
