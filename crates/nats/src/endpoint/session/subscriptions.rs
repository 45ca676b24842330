//! The subscriptions of one client, by the names that the client gave them.

use std::collections::HashMap;
use std::sync::Arc;

use liftbridge_gate::Slot;

use crate::endpoint::config::EndpointLimits;
use crate::endpoint::shared_budget::Share;
use crate::endpoint::subscription::Subscription;

/// The subscriptions of one client. A subscription with a limit of deliveries ends without an operation of the
/// client. [`forget`](Self::forget) removes it afterwards.
#[derive(Debug)]
pub(super) struct Subscriptions {
    /// Each with its place in a quota. That is kept here, because remembered routes keep a subscription after its end.
    by_sid: HashMap<Box<str>, (Arc<Subscription>, Option<Slot>)>,
    /// The memory of the subscriptions.
    bytes: usize,
    /// The client's share of the memory for all clients' subscriptions.
    pub(super) share: Share,
}

impl Subscriptions {
    /// No subscriptions.
    pub(super) fn new(share: Share) -> Self {
        Self { by_sid: HashMap::new(), bytes: 0, share }
    }

    /// Reserves memory for one more subscription. Returns `false` if a limit does not allow it.
    pub(super) fn make_room(&mut self, bytes: usize, limits: &EndpointLimits) -> bool {
        let bytes = self.bytes.saturating_add(bytes);
        self.by_sid.len() < limits.subscriptions_max
            && bytes <= limits.subscription_bytes_max
            && self.share.cover(bytes)
    }

    /// Adds a subscription. Returns `false` if its name is in use.
    pub(super) fn begin(&mut self, sid: &str, subscription: &Arc<Subscription>, slot: Option<Slot>) -> bool {
        if self.by_sid.get(sid).is_some_and(|(known, _)| !known.is_over()) {
            return false;
        }
        self.bytes += subscription.cost_bytes();
        if let Some((over, _)) = self.by_sid.insert(sid.into(), (Arc::clone(subscription), slot)) {
            self.give_back(&over);
        }
        true
    }

    /// Ends a subscription, at once or after `after` deliveries in all. Returns it if it is over now.
    pub(super) fn end(&mut self, sid: &str, after: Option<u64>) -> Option<Arc<Subscription>> {
        let (subscription, _) = self.by_sid.get(sid)?;
        subscription.end_after(after.unwrap_or(0));
        let over = if subscription.is_over() { self.by_sid.remove(sid) } else { None };
        over.map(|(over, _)| over).inspect(|over| self.give_back(over))
    }

    /// Removes a subscription that has ended, unless a newer one has the same name.
    pub(super) fn forget(&mut self, sid: &str) {
        if self.by_sid.get(sid).is_some_and(|(subscription, _)| subscription.is_over())
            && let Some((over, _)) = self.by_sid.remove(sid)
        {
            self.give_back(&over);
        }
    }

    /// The names of the running subscriptions whose subject `is_chosen`.
    pub(super) fn sids_on(&self, is_chosen: impl Fn(&str) -> bool) -> Vec<Box<str>> {
        let chosen = self.by_sid.iter().filter(|(_, (it, _))| !it.is_over() && is_chosen(&it.subject));
        chosen.map(|(sid, _)| sid.clone()).collect()
    }

    /// Ends and returns all subscriptions. Those that the caller does not take stay for its next call.
    pub(super) fn end_all(&mut self) -> impl Iterator<Item = Arc<Subscription>> {
        self.bytes = 0;
        self.by_sid.extract_if(|_, _| true).map(|(_, (subscription, _))| subscription)
    }

    fn give_back(&mut self, over: &Subscription) {
        self.bytes -= over.cost_bytes();
        self.share.shrink_to(self.bytes);
    }
}
