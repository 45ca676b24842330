//! The server's limit on the bytes of messages that wait to be stored.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// What a waiting publish costs besides its payload: its place in a queue, and the answer it is owed. Without this,
/// empty messages would cost nothing, and the queues would be unbounded.
const PROPOSAL_OVERHEAD_BYTES: usize = 512;

/// The limit on waiting bytes. Publishers beyond it wait, in the order in which they came.
#[derive(Clone, Debug)]
pub struct Admission {
    free: Arc<Semaphore>,
    limit: u32,
}

/// The permit for some waiting bytes. Its clones share one permit, which is given back with the last of them.
#[must_use = "dropping it gives the bytes back"]
#[derive(Clone, Debug)]
pub struct AdmissionPermit {
    _held: Arc<OwnedSemaphorePermit>,
}

impl AdmissionPermit {
    /// A permit for no bytes.
    pub fn none() -> Self {
        let none = Arc::new(Semaphore::new(0)).try_acquire_many_owned(0);
        Self::of(none.expect("nothing is always free"))
    }

    fn of(held: OwnedSemaphorePermit) -> Self {
        Self { _held: Arc::new(held) }
    }
}

/// The bytes that a waiting message with this much payload counts for.
pub fn cost_bytes(payload_bytes: usize) -> usize {
    payload_bytes.saturating_add(PROPOSAL_OVERHEAD_BYTES)
}

impl Admission {
    /// Creates a limit of `bytes`.
    pub fn new(bytes: usize) -> Self {
        let most = Semaphore::MAX_PERMITS.min(u32::MAX as usize);
        let limit = u32::try_from(bytes.clamp(1, most)).unwrap_or(u32::MAX);
        Self { free: Arc::new(Semaphore::new(limit as usize)), limit }
    }

    /// Waits until there is room for a message with this much payload. A message larger than the whole limit gets
    /// through alone. Cancel safe: a publisher that stops waiting has taken nothing.
    pub async fn acquire(&self, payload_bytes: usize) -> AdmissionPermit {
        self.acquire_cost(cost_bytes(payload_bytes)).await
    }

    /// Waits until there is room for several messages, whose [`cost_bytes`] add up to `cost`. Cancel safe.
    pub async fn acquire_cost(&self, cost: usize) -> AdmissionPermit {
        if let Some(permit) = self.try_acquire_cost(cost) {
            return permit;
        }
        let began = tokio::time::Instant::now();
        let held = Arc::clone(&self.free).acquire_many_owned(self.permits(cost)).await;
        crate::metrics::stage("admission").record(began.elapsed());
        AdmissionPermit::of(held.expect("the semaphore is never closed"))
    }

    /// The same without waiting; `None` if there is no room now, or other publishers wait for it.
    pub fn try_acquire_cost(&self, cost: usize) -> Option<AdmissionPermit> {
        Arc::clone(&self.free).try_acquire_many_owned(self.permits(cost)).ok().map(AdmissionPermit::of)
    }

    /// The part of the limit that this cost takes. A cost above the limit takes all of it.
    fn permits(&self, cost: usize) -> u32 {
        u32::try_from(cost).unwrap_or(u32::MAX).min(self.limit)
    }

    /// The bytes that wait now.
    pub(crate) fn waiting_bytes(&self) -> usize {
        (self.limit as usize).saturating_sub(self.free.available_permits())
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
