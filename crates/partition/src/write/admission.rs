//! The server's limit on the bytes of messages that wait to be stored.

use std::sync::Arc;

use liftbridge_auth::Owner;
use liftbridge_pool::{Claim, Pool, Purpose};

/// What a waiting publish costs besides its payload: its place in a queue, and the answer it is owed. Without this,
/// empty messages would cost nothing, and the queues would be unbounded.
const PROPOSAL_OVERHEAD_BYTES: usize = 512;
const PURPOSE: Purpose = Purpose { label: "admission", refusal: "waiting messages fill `limits.admission.bytes`" };

/// The limit on waiting bytes. Publishers beyond it wait. Those of one user keep their order, and users take turns.
#[derive(Clone, Debug)]
pub struct Admission {
    pool: Pool,
    limit: usize,
}

/// The permit for some waiting bytes. Its clones share one permit, which is given back with the last of them.
#[must_use = "dropping it gives the bytes back"]
#[derive(Clone, Debug)]
pub struct AdmissionPermit {
    _held: Option<Arc<Claim>>,
}

impl AdmissionPermit {
    /// A permit for no bytes.
    pub fn none() -> Self {
        Self { _held: None }
    }

    fn of(held: Claim) -> Self {
        Self { _held: Some(Arc::new(held)) }
    }
}

/// The bytes that a waiting message with this much payload counts for.
pub fn cost_bytes(payload_bytes: usize) -> usize {
    payload_bytes.saturating_add(PROPOSAL_OVERHEAD_BYTES)
}

impl Admission {
    /// A limit of `bytes` for messages whose users are not known. It has no reserve.
    pub fn new(bytes: usize) -> Self {
        Self { pool: Pool::new(PURPOSE, bytes.max(1), 0), limit: bytes.max(1) }
    }

    /// A limit of `bytes` that one user cannot fill.
    pub fn of_users(bytes: usize) -> Self {
        Self { pool: Pool::of_bytes(PURPOSE, bytes.max(1)), limit: bytes.max(1) }
    }

    /// Waits until there is room for a message of the server itself with this much payload. Cancel safe.
    pub async fn acquire(&self, payload_bytes: usize) -> AdmissionPermit {
        self.acquire_cost(None, cost_bytes(payload_bytes)).await
    }

    /// Waits until there is room for messages whose [`cost_bytes`] add up to `cost`. A cost above the whole limit gets
    /// through alone. Cancel safe: a publisher that stops waiting has taken nothing.
    pub async fn acquire_cost(&self, owner: Option<&Owner>, cost: usize) -> AdmissionPermit {
        if let Some(permit) = self.try_acquire_cost(owner, cost) {
            return permit;
        }
        let (began, mut held) = (tokio::time::Instant::now(), self.pool.claim(owner));
        held.resize(cost.min(self.limit)).await;
        crate::metrics::stage("admission").record(began.elapsed());
        AdmissionPermit::of(held)
    }

    /// The same without waiting; `None` if there is no room now, or other publishers of the owner wait for it.
    pub fn try_acquire_cost(&self, owner: Option<&Owner>, cost: usize) -> Option<AdmissionPermit> {
        self.pool.try_take(owner, cost.min(self.limit)).map(AdmissionPermit::of)
    }

    /// The bytes that wait now.
    pub(crate) fn waiting_bytes(&self) -> usize {
        self.pool.used()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    async fn try_acquire(admission: &Admission, payload_bytes: usize) -> Option<AdmissionPermit> {
        tokio::time::timeout(Duration::ZERO, admission.acquire(payload_bytes)).await.ok()
    }

    #[tokio::test]
    async fn publishers_beyond_the_bound_wait_until_bytes_are_given_back() {
        let admission = Admission::new(10_000);
        let first = try_acquire(&admission, 6_000).await;
        assert!(first.is_some());
        assert!(try_acquire(&admission, 6_000).await.is_none());
        assert_eq!(admission.waiting_bytes(), 6_000 + PROPOSAL_OVERHEAD_BYTES, "a publisher that gave up took nothing");
        drop(first);
        assert_eq!(admission.waiting_bytes(), 0);
        assert!(try_acquire(&admission, 6_000).await.is_some());
    }

    #[tokio::test]
    async fn a_message_larger_than_the_bound_gets_through_alone() {
        let admission = Admission::new(10_000);
        let small = try_acquire(&admission, 1).await;
        assert!(try_acquire(&admission, 1_000_000).await.is_none());
        drop(small);
        let large = try_acquire(&admission, 1_000_000).await;
        assert!(large.is_some());
        assert!(try_acquire(&admission, 1).await.is_none());
    }

    #[test]
    fn a_user_whose_messages_are_stuck_holds_up_no_other_user() {
        let (admission, [ada, bob]) = (Admission::of_users(100_000), ["ada", "bob"].map(Owner::user));
        let stuck = Vec::from_iter(std::iter::from_fn(|| admission.try_acquire_cost(Some(&ada), 1000)));
        assert_eq!(stuck.len(), 75);
        assert!(admission.try_acquire_cost(Some(&bob), 10_000).is_some());
    }

    #[tokio::test]
    async fn empty_messages_are_not_free() {
        let admission = Admission::new(10 * PROPOSAL_OVERHEAD_BYTES);
        let mut held = Vec::new();
        while let Some(permit) = try_acquire(&admission, 0).await {
            held.push(permit);
        }
        assert_eq!(held.len(), 10);
    }
}
