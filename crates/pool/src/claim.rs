//! What one request, answer or connection holds of a pool.

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::Poll;

use liftbridge_auth::Owner;

use crate::ledger::{Grant, Holder, Ticket, Waiter};
use crate::pool::{Full, Pool};

/// What each connection may hold besides its user's part of a pool.
pub const ALLOWANCE_BYTES: usize = 96 * 1024;

/// The memory that one connection always has. So small requests pass however full a pool is, and take no lock that
/// connections share. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Allowance(Arc<AtomicUsize>);

impl Default for Allowance {
    fn default() -> Self {
        Self(Arc::new(AtomicUsize::new(ALLOWANCE_BYTES)))
    }
}

/// A part of a pool. Dropping it gives the part back.
#[derive(Debug)]
#[must_use = "dropping it gives the room back"]
pub struct Claim {
    pool: Pool,
    holder: Holder,
    allowance: Option<Allowance>,
    /// The sum of the two parts below, or more with an overdraft.
    size: usize,
    of_allowance: usize,
    of_pool: usize,
    has_overdraft: bool,
}

impl Claim {
    pub(crate) fn new(pool: Pool, holder: Holder) -> Self {
        Self { pool, holder, allowance: None, size: 0, of_allowance: 0, of_pool: 0, has_overdraft: false }
    }

    /// The same claim, which uses this allowance before it uses the pool. It must hold nothing yet.
    pub fn with(mut self, allowance: &Allowance) -> Self {
        self.allowance = Some(allowance.clone());
        self
    }

    /// A claim that holds nothing yet, of the same owner and with the same allowance.
    pub fn another(&self) -> Self {
        let mut claim = Self::new(self.pool.clone(), self.holder.clone());
        claim.allowance.clone_from(&self.allowance);
        claim
    }

    /// Its pool.
    pub fn pool(&self) -> &Pool {
        &self.pool
    }

    /// Its owner. `None` = the server.
    pub fn owner(&self) -> Option<&Owner> {
        self.holder.as_ref()
    }

    /// Whether it is a claim of this owner in this pool.
    pub fn is_of(&self, pool: &Pool, owner: &Owner) -> bool {
        self.pool.is(pool) && self.owner() == Some(owner)
    }

    /// How much it holds.
    pub fn size(&self) -> usize {
        self.size
    }

    /// Counts and logs that its client is refused for lack of room.
    pub fn refuse(&self) -> Full {
        self.pool.refuse(self.owner())
    }

    /// Changes the size. Returns `false`, and changes nothing, if there is no room now.
    #[must_use = "without room nothing was taken"]
    pub fn try_resize(&mut self, size: usize) -> bool {
        let before = self.size;
        if self.cover(size) || (self.has_overdraft && size > before) {
            self.size = size;
            return true;
        }
        self.size = size.min(before);
        self.give_back_beyond(before);
        size <= before
    }

    /// Changes the size whether there is room or not. For memory that is in use already. What does not fit holds back
    /// only its owner, so the caller must bound it.
    pub fn force(&mut self, size: usize) {
        if !self.try_resize(size) {
            let missing = size - self.of_allowance - self.of_pool;
            self.pool.change(&self.holder, |ledger, holder| ledger.force(holder, missing));
            (self.size, self.of_pool) = (size, self.of_pool + missing);
        }
    }

    /// Waits for room for this size, behind the earlier claims of its owner. Cancel safe.
    pub async fn resize(&mut self, size: usize) {
        self.wait_for(size, false).await;
    }

    /// Like [`Self::resize`], for a request that gives nothing back before all of it has arrived. Such requests would
    /// wait for each other for ever. So one request of each of a few users may grow beyond the pool. Cancel safe.
    pub async fn grow_until_complete(&mut self, size: usize) {
        self.wait_for(size, true).await;
    }

    async fn wait_for(&mut self, size: usize, may_overdraw: bool) {
        if self.try_resize(size) {
            return;
        }
        let amount = size - self.of_allowance - self.of_pool;
        let mut wait = Wait { pool: &self.pool, holder: &self.holder, ticket: None };
        let grant = poll_fn(|context| {
            let grant = wait.pool.change(wait.holder, |ledger, holder| {
                let join = || ledger.join(holder, Waiter { amount, may_overdraw, waker: context.waker().clone() });
                let ticket = *wait.ticket.get_or_insert_with(join);
                ledger.collect(holder, ticket, context.waker())
            });
            grant.map_or(Poll::Pending, Poll::Ready)
        })
        .await;
        wait.ticket = None;
        match grant {
            Grant::Amount(amount) => self.of_pool += amount,
            Grant::Overdraft => self.has_overdraft = true,
        }
        self.size = size;
    }

    /// Makes the two parts add up to `size`, and ends an overdraft. Returns `false` if the pool has no room for that.
    fn cover(&mut self, size: usize) -> bool {
        self.give_back_beyond(size);
        let mut missing = size - self.of_allowance - self.of_pool;
        if let Some(Allowance(free)) = self.allowance.as_ref().filter(|_| missing > 0) {
            let taken = free.update(Ordering::Relaxed, Ordering::Relaxed, |it| it.saturating_sub(missing)).min(missing);
            self.of_allowance += taken;
            missing -= taken;
        }
        if missing > 0 && !self.pool.change(&self.holder, |ledger, holder| ledger.try_take(holder, missing)) {
            return false;
        }
        self.of_pool += missing;
        if std::mem::take(&mut self.has_overdraft) {
            self.pool.change(&self.holder, |ledger, holder| ledger.give_back(holder, Grant::Overdraft));
        }
        true
    }

    /// The pool gets its part back first.
    fn give_back_beyond(&mut self, size: usize) {
        let to_pool = self.of_pool.saturating_sub(size.saturating_sub(self.of_allowance));
        if to_pool > 0 {
            self.pool.change(&self.holder, |ledger, holder| ledger.give_back(holder, Grant::Amount(to_pool)));
            self.of_pool -= to_pool;
        }
        if let Some(Allowance(free)) = self.allowance.as_ref().filter(|_| self.of_allowance > size) {
            free.fetch_add(self.of_allowance - size, Ordering::Relaxed);
            self.of_allowance = size;
        }
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        self.cover(0);
    }
}

/// A place in a line. Dropping it leaves the line.
struct Wait<'a> {
    pool: &'a Pool,
    holder: &'a Holder,
    ticket: Option<Ticket>,
}

impl Drop for Wait<'_> {
    fn drop(&mut self) {
        if let Some(ticket) = self.ticket {
            self.pool.change(self.holder, |ledger, holder| ledger.leave(holder, ticket));
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;
    use crate::pool::Purpose;

    const KIB: usize = 1024;

    fn pool(bytes: usize) -> Pool {
        Pool::of_bytes(Purpose { label: "test", refusal: "full" }, bytes)
    }

    fn claim(pool: &Pool, user: &str) -> Claim {
        pool.claim(Some(&Owner::user(user)))
    }

    #[test]
    fn each_connection_has_a_little_room_in_a_full_pool() {
        let (pool, allowance) = (pool(0), Allowance::default());
        let mut first = claim(&pool, "ada").with(&allowance);
        let mut second = first.another();
        assert!(first.try_resize(ALLOWANCE_BYTES - 1));
        assert!(!second.try_resize(2));
        assert!(first.try_resize(ALLOWANCE_BYTES), "a refused claim has taken nothing");
        assert!(claim(&pool, "ada").with(&Allowance::default()).try_resize(ALLOWANCE_BYTES));
        drop(first);
        assert!(second.try_resize(ALLOWANCE_BYTES));
    }

    #[test]
    fn a_claim_uses_the_pool_only_beyond_its_allowance() {
        let pool = pool(4000 * KIB);
        let mut claim = claim(&pool, "ada").with(&Allowance::default());
        for (size, used) in [(KIB, 0), (ALLOWANCE_BYTES + 7, 7), (ALLOWANCE_BYTES + 3, 3), (KIB, 0)] {
            assert!(claim.try_resize(size));
            assert_eq!(pool.used(), used);
        }
        claim.force(9000 * KIB);
        assert!(pool.used() >= 9000 * KIB - ALLOWANCE_BYTES && !pool.is_roomy());
        drop(claim);
        assert_eq!(pool.used(), 0);
    }

    #[test]
    fn of_the_requests_that_fill_a_pool_one_goes_on_and_other_users_pass() {
        let pool = pool(400);
        let grows = |claim: &mut Claim, size| claim.grow_until_complete(size).now_or_never().is_some();
        let [mut first, mut second] = [(); 2].map(|()| claim(&pool, "ada"));
        assert!(grows(&mut first, 150) && grows(&mut second, 150));
        assert!(grows(&mut first, 1000) && grows(&mut first, 2000), "it overdraws");
        assert!(!grows(&mut second, 151));
        assert!(claim(&pool, "bob").try_resize(100));
        assert!(first.try_resize(100));
        assert!(grows(&mut second, 5000), "the overdraft is free again");
        drop((first, second));
        assert_eq!(pool.used(), 0);
    }

    #[tokio::test]
    async fn a_waiter_is_woken_and_one_that_gives_up_has_taken_nothing() {
        let pool = pool(400);
        let held = pool.try_take(None, 300).unwrap();
        let (mut impatient, mut patient) = (pool.claim(None), pool.claim(None));
        let mut giving_up = Box::pin(impatient.resize(200));
        assert!(giving_up.as_mut().now_or_never().is_none());
        let waiting = tokio::spawn(async move {
            patient.resize(200).await;
            patient
        });
        tokio::task::yield_now().await;
        drop(held);
        drop(giving_up);
        let patient = waiting.await.unwrap();
        assert_eq!((patient.size(), impatient.size(), pool.used()), (200, 0, 200));
    }
}
