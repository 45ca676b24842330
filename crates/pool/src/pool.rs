//! One pool, and what clients and operators are told when it has no room.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::Waker;
use std::time::Duration;

use liftbridge_auth::Owner;
use metrics::{counter, describe_counter};
use parking_lot::Mutex;
use thiserror::Error;
use tokio::time::Instant;

use crate::claim::Claim;
use crate::ledger::{Holder, Ledger};

/// Label: `limit`.
const REFUSED: &str = "liftbridge_limit_refused_total";
/// The log has at most one line about each limit in this time.
const LOG_PAUSE: Duration = Duration::from_secs(60);
/// A small limit of permits gets a reserve of this many. One client needs several permits to do anything.
const RESERVED_PLACES_MIN: usize = 32;

/// Registers a description of each metric.
pub fn describe_metrics() {
    describe_counter!(REFUSED, "Requests and connections that a limit of the server has refused or ended, by limit.");
}

/// What a limit is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Purpose {
    /// Its value of the label `limit`.
    pub label: &'static str,
    /// What a client is told. It names the setting.
    pub refusal: &'static str,
}

/// A pool has no room for a user.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("{}", .0.refusal)]
pub struct Full(Purpose);

/// Counts the refusals of one limit, and logs a few of them.
#[derive(Debug)]
pub(crate) struct Refusals {
    purpose: Purpose,
    suppressed: Mutex<Suppressed>,
}

#[derive(Debug, Default)]
struct Suppressed {
    count: u64,
    told_at: Option<Instant>,
}

impl Refusals {
    pub(crate) const fn new(purpose: Purpose) -> Self {
        Self { purpose, suppressed: Mutex::new(Suppressed { count: 0, told_at: None }) }
    }

    pub(crate) fn add(&self, owner: Option<&Owner>) {
        let Purpose { label, refusal } = self.purpose;
        counter!(REFUSED, "limit" => label).increment(1);
        let mut suppressed = self.suppressed.lock();
        suppressed.count += 1;
        if suppressed.told_at.is_none_or(|told_at| told_at.elapsed() >= LOG_PAUSE) {
            let count =
                std::mem::replace(&mut *suppressed, Suppressed { count: 0, told_at: Some(Instant::now()) }).count;
            drop(suppressed);
            tracing::warn!(limit = label, client = owner.map(Owner::as_str), count, "a client is refused: {refusal}");
        }
    }
}

/// Memory or permits that all clients share. Cheap to clone; all clones are the same pool.
#[derive(Clone, Debug)]
pub struct Pool(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    common: usize,
    ledger: Mutex<Ledger>,
    /// A copy from the ledger, which is read without its lock.
    used: AtomicUsize,
    refusals: Refusals,
}

impl Pool {
    /// A pool of memory. A quarter of it is the reserve.
    pub fn of_bytes(purpose: Purpose, bytes: usize) -> Self {
        Self::new(purpose, bytes - bytes / 4, bytes / 4)
    }

    /// A pool of permits. The reserve comes on top, because one application may need as many as its operator has set.
    pub fn of_places(purpose: Purpose, count: usize) -> Self {
        Self::new(purpose, count, (count / 8).max(count.min(RESERVED_PLACES_MIN)))
    }

    /// A pool with these two parts.
    pub fn new(purpose: Purpose, common: usize, reserve: usize) -> Self {
        let ledger = Mutex::new(Ledger::new(common, reserve));
        Self(Arc::new(Shared { common, ledger, used: AtomicUsize::new(0), refusals: Refusals::new(purpose) }))
    }

    /// A claim that holds nothing yet. `None` = it is the server's own.
    pub fn claim(&self, owner: Option<&Owner>) -> Claim {
        Claim::new(self.clone(), owner.cloned())
    }

    /// A claim of this size, if there is room for it now.
    pub fn try_take(&self, owner: Option<&Owner>, size: usize) -> Option<Claim> {
        let mut claim = self.claim(owner);
        claim.try_resize(size).then_some(claim)
    }

    /// What all claims hold.
    pub fn used(&self) -> usize {
        self.0.used.load(Ordering::Relaxed)
    }

    /// Whether the common part has room. It takes no lock.
    pub fn is_roomy(&self) -> bool {
        self.used() < self.0.common
    }

    /// Counts and logs that a client is refused for lack of room.
    pub fn refuse(&self, owner: Option<&Owner>) -> Full {
        self.0.refusals.add(owner);
        Full(self.0.refusals.purpose)
    }

    pub(crate) fn is(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    pub(crate) fn change<T>(&self, holder: &Holder, change: impl FnOnce(&mut Ledger, &Holder) -> T) -> T {
        let mut ledger = self.0.ledger.lock();
        let outcome = change(&mut ledger, holder);
        self.0.used.store(ledger.used(), Ordering::Relaxed);
        let served = std::mem::take(&mut ledger.served);
        drop(ledger);
        served.into_iter().for_each(Waker::wake);
        outcome
    }
}
