//! The requests that this server has denied, so that an operator finds missing rules before `enforce`.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use liftbridge_auth::{Action, Identity, Resource};
use liftbridge_types::Timestamp;
use parking_lot::Mutex;

use crate::clock::now;
use crate::needs::{Need, shortened};

/// Beyond this many kinds of denied requests, half of them are forgotten.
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
pub(crate) struct Denials(Mutex<Entries>);

type Entries = HashMap<(Identity, Action, String), Entry>;

impl Denials {
    /// Notes a denial. The caller counts it, and further equal ones, with the result.
    pub(crate) fn counter(&self, identity: &Identity, need: Need<'_>, rule: Option<String>) -> Arc<AtomicU64> {
        let (identity, action) = (Identity::new(identity.source, &identity.name), need.action);
        let resource = Resource { name: shortened(need.resource.name), ..need.resource }.to_string();
        let mut entries = self.0.lock();
        if entries.len() >= DENIALS_MAX {
            forget_half(&mut entries);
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

/// Keeps the latest denial of each client first, then the one before it, and so on. So a client with many denials
/// loses its own, and not those of the others.
fn forget_half(entries: &mut Entries) {
    let mut latest_first = Vec::from_iter(entries.drain());
    latest_first.sort_by_key(|(_, entry)| std::cmp::Reverse(entry.denial.last_at));
    let mut counts = HashMap::<Identity, usize>::new();
    let ranked = latest_first.into_iter().map(|(key, entry)| {
        let rank = counts.entry(key.0.clone()).and_modify(|count| *count += 1).or_default();
        (*rank, key, entry)
    });
    let mut ranked = Vec::from_iter(ranked);
    ranked.sort_by_key(|(rank, ..)| *rank);
    entries.extend(ranked.into_iter().take(DENIALS_MAX / 2).map(|(_, key, entry)| (key, entry)));
}

#[cfg(test)]
mod tests {
    use liftbridge_auth::Source;

    use super::*;

    #[test]
    fn a_client_with_many_denials_does_not_push_out_those_of_another() {
        let denials = Denials::default();
        let deny = |user, stream: &str| {
            denials.counter(&Identity::new(Source::Certificate, user), Need::on(Action::Publish, stream), None);
        };
        deny("bob", "orders");
        (0..2 * DENIALS_MAX).for_each(|number| deny("ada", &number.to_string()));
        let kept = denials.since(Timestamp::EPOCH);
        assert!(kept.len() <= DENIALS_MAX && kept.iter().any(|denial| denial.resource == "stream:orders"));
    }
}
