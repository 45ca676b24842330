//! The endpoint's own pools of memory, and one client's part of such a pool.

use liftbridge_auth::Owner;
use liftbridge_pool::{Claim, Pool, Purpose};

/// Each client may use this much without taking anything from the pool.
const FREE_BYTES: usize = 16 * 1024;
/// Memory is taken and returned in steps of this size, so that the pool does not change with every message.
const STEP_BYTES: usize = 64 * 1024;

/// The memory for messages that wait for clients.
pub(crate) fn for_deliveries(bytes: usize) -> Pool {
    let refusal = "the NATS clients of this user have too many unread messages";
    Pool::of_bytes(Purpose { label: "nats_deliveries", refusal }, bytes)
}

/// The memory for subscriptions.
pub(crate) fn for_subscriptions(bytes: usize) -> Pool {
    let refusal = "the NATS clients of this user have too many subscriptions";
    Pool::of_bytes(Purpose { label: "nats_subscriptions", refusal }, bytes)
}

/// One client's part of a pool. Dropping it returns the memory.
#[derive(Debug)]
pub(crate) struct Share(Claim);

impl Share {
    /// A part without any memory yet, of a client that has not logged in.
    pub(crate) fn of(pool: &Pool) -> Self {
        Self(pool.claim(None))
    }

    /// Counts it for this owner from now on.
    pub(crate) fn belongs_to(&mut self, owner: &Owner) {
        let (claim, size) = (self.0.pool().claim(Some(owner)), self.0.size());
        self.0 = claim;
        self.0.force(size);
    }

    /// Takes memory until this part is enough for `bytes` bytes. Returns `false` if its owner has no room for that.
    #[inline]
    pub(crate) fn cover(&mut self, bytes: usize) -> bool {
        let has_room = needed_for(bytes) <= self.0.size() || self.0.try_resize(needed_for(bytes));
        if !has_room {
            self.0.refuse();
        }
        has_room
    }

    /// Returns the memory that `bytes` bytes do not need.
    pub(crate) fn shrink_to(&mut self, bytes: usize) {
        self.0.force(needed_for(bytes).min(self.0.size()));
    }
}

fn needed_for(bytes: usize) -> usize {
    bytes.saturating_sub(FREE_BYTES).next_multiple_of(STEP_BYTES)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_little_is_free_for_each_client_and_the_rest_comes_from_its_users_part() {
        let pool = for_deliveries(4 * STEP_BYTES);
        let [mut first, mut second, mut other] = [(); 3].map(|()| Share::of(&pool));
        other.belongs_to(&Owner::user("bob"));
        assert!(first.cover(FREE_BYTES + 2 * STEP_BYTES + 1));
        assert!(second.cover(FREE_BYTES));
        assert!(!second.cover(FREE_BYTES + 1), "the first has all that one user gets");
        assert!(other.cover(FREE_BYTES + 1));
        drop(other);
        first.shrink_to(FREE_BYTES + STEP_BYTES);
        assert!(second.cover(FREE_BYTES + 1));
        drop((first, second));
        assert_eq!(pool.used(), 0);
    }
}
