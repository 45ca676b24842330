//! The requests that this server has denied, so that an operator finds missing rules before `enforce`.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use liftbridge_auth::{Action, Identity, Resource};
use liftbridge_types::Timestamp;
use parking_lot::Mutex;

use crate::clock::now;
use crate::needs::{Need, shortened};

/// Beyond this many kinds of denied requests, the older half is forgotten. The audit log has all.
const DENIALS_MAX: usize = 4096;

/// Equal requests of one client that were denied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Denial {
    /// The client.
    pub identity: Identity,
    /// The right that it lacks.
    pub action: Action,
    /// The resource, such as `stream:orders`.
    pub resource: String,
    /// The rule that denies them. `None` = no rule allows them.
    pub rule: Option<String>,
    /// How many there were.
    pub count: u64,
    /// When the last one came, or up to a minute later.
    pub last_at: Timestamp,
}

#[derive(Debug)]
struct Entry {
    denial: Denial,
    /// Running calls count here, without a lock and without the clock.
    counter: Arc<AtomicU64>,
}

#[derive(Debug, Default)]
pub(crate) struct Denials(Mutex<HashMap<(Identity, Action, String), Entry>>);

impl Denials {
    /// Notes a denial. The caller counts it, and further equal ones, with the result.
    pub(crate) fn counter(&self, identity: &Identity, need: Need<'_>, rule: Option<String>) -> Arc<AtomicU64> {
        let (identity, action) = (Identity::new(identity.source, &identity.name), need.action);
        let resource = Resource { name: shortened(need.resource.name), ..need.resource }.to_string();
        let mut entries = self.0.lock();
        if entries.len() >= DENIALS_MAX {
            let mut times: Vec<Timestamp> = entries.values().map(|entry| entry.denial.last_at).collect();
            let middle = *times.select_nth_unstable(DENIALS_MAX / 2).1;
            entries.retain(|_, entry| entry.denial.last_at > middle);
        }
        let entry = entries.entry((identity, action, resource)).or_insert_with_key(|(identity, _, resource)| {
            let (identity, resource) = (identity.clone(), resource.clone());
            let denial = Denial { identity, action, resource, rule: None, count: 0, last_at: Timestamp::EPOCH };
            Entry { denial, counter: Arc::default() }
        });
        let count = entry.counter.load(Ordering::Relaxed) + 1;
        (entry.denial.rule, entry.denial.count, entry.denial.last_at) = (rule, count, now());
        Arc::clone(&entry.counter)
    }

    /// Gives the present time to the denials that running calls have counted.
    pub(crate) fn catch_up(&self) {
        let now = now();
        for Entry { denial, counter } in self.0.lock().values_mut() {
            let count = counter.load(Ordering::Relaxed);
            if count > denial.count {
                (denial.count, denial.last_at) = (count, now);
            }
        }
    }

    /// The denials since a time, the latest first.
    pub(crate) fn since(&self, since: Timestamp) -> Vec<Denial> {
        self.catch_up();
        let entries = self.0.lock();
        let mut denials =
            Vec::from_iter(entries.values().map(|it| &it.denial).filter(|it| it.last_at >= since).cloned());
        denials.sort_by_key(|denial| std::cmp::Reverse(denial.last_at));
        denials
    }
}
