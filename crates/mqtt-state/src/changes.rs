//! Finds what a connection has changed in its session since the last save.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::session::SessionState;
use crate::stored::{Part, PartKey, parts_besides_subscriptions, subscription_part};

/// The content of one save.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionChanges {
    /// The parts that are new or have changed.
    pub written: Vec<Part>,
    /// The parts that are gone.
    pub removed: Vec<PartKey>,
}

impl SessionChanges {
    /// Whether there is nothing to save.
    pub fn is_empty(&self) -> bool {
        self.written.is_empty() && self.removed.is_empty()
    }
}

/// Knows what the cluster has of one session.
#[derive(Debug, Default)]
pub struct ChangeTracker {
    /// The parts as of the last save. Subscriptions keep track of their own changes.
    saved: BTreeMap<PartKey, Part>,
    /// The parts of saves that may have failed. Each later save has them again.
    unconfirmed: BTreeSet<PartKey>,
}

impl ChangeTracker {
    /// Begins with a state that the cluster has just given to a connection.
    pub fn new(stored: &SessionState) -> Self {
        Self { saved: by_key(parts_besides_subscriptions(stored)), unconfirmed: BTreeSet::new() }
    }

    /// The next save. It leaves out the parts for which `is_wanted` says no, as if the state did not have them.
    pub fn changes(&mut self, state: &mut SessionState, is_wanted: impl Fn(&Part) -> bool) -> SessionChanges {
        let mut parts = parts_besides_subscriptions(state);
        parts.retain(is_wanted);
        let before = std::mem::replace(&mut self.saved, by_key(parts));
        for key in before.keys().chain(self.saved.keys()) {
            if before.get(key) != self.saved.get(key) {
                self.unconfirmed.insert(key.clone());
            }
        }
        self.unconfirmed.extend(state.subscriptions.take_changed().into_iter().map(PartKey::Subscription));

        let mut changes = SessionChanges::default();
        for key in &self.unconfirmed {
            let part = match key {
                PartKey::Subscription(filter) => {
                    state.subscriptions.get(filter).map(|it| subscription_part(filter, it))
                }
                _ => self.saved.get(key).cloned(),
            };
            match part {
                Some(part) => changes.written.push(part),
                None => changes.removed.push(key.clone()),
            }
        }
        changes
    }

    /// Notes that the last save is committed.
    pub fn on_saved(&mut self) {
        self.unconfirmed.clear();
    }
}

fn by_key(parts: Vec<Part>) -> BTreeMap<PartKey, Part> {
    parts.into_iter().map(|part| (part.key(), part)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Filter, Positions, Subscription, SubscriptionOptions};

    fn subscribe(state: &mut SessionState, text: &str) -> Filter {
        let filter = Filter::try_from(text.to_owned()).unwrap();
        let options = SubscriptionOptions::default();
        state.subscriptions.insert(&filter, Subscription { options, starts: Positions::new(), retained_after: None });
        filter
    }

    #[test]
    fn a_save_has_only_what_has_changed_since_the_last_one_that_succeeded() {
        let mut state = SessionState::default();
        let mut tracker = ChangeTracker::new(&state);
        let kept = subscribe(&mut state, "kept");
        let brief = subscribe(&mut state, "brief");
        state.subscriptions.remove(&brief);
        let first = tracker.changes(&mut state, |_| true);
        assert_eq!(Vec::from_iter(first.written.iter().map(Part::key)), [PartKey::Subscription(kept.clone())]);
        assert_eq!(first.removed, []);
        assert_eq!(tracker.changes(&mut state, |_| true), first, "the first save may have failed");

        tracker.on_saved();
        assert!(tracker.changes(&mut state, |_| true).is_empty());
        state.subscriptions.remove(&kept);
        assert_eq!(tracker.changes(&mut state, |_| true).removed, [PartKey::Subscription(kept)]);
    }
}
