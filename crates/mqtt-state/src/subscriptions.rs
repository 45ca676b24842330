//! The topic filters of one session, and which copies of a message they give.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use crate::filter::{Filter, SHARE_PREFIX, for_each_match};
use crate::message::{Qos, TopicMessage};
use crate::position::{PartitionOffset, Positions};
use crate::window::DeliveryTerms;

/// How a subscriber wants its messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SubscriptionOptions {
    /// The highest quality of service.
    pub qos: Qos,
    /// Whether it leaves out the session's own messages.
    pub no_local: bool,
    /// Whether messages keep their retain flag.
    pub retain_as_published: bool,
    /// The number that its messages carry.
    pub id: Option<u32>,
}

impl SubscriptionOptions {
    /// Whether No Local leaves out a message. `is_own` says whether the subscriber's session has published it.
    pub fn leaves_out(self, is_own: bool) -> bool {
        self.no_local && is_own
    }

    /// How this subscription alone gets a message.
    pub fn terms_for(self, message: &TopicMessage) -> DeliveryTerms {
        DeliveryTerms {
            qos: self.qos.min(message.qos),
            retain: message.retain && self.retain_as_published,
            subscription_ids: Vec::from_iter(self.id),
        }
    }
}

/// What a session gets if several of its filters match a message. Section 3.3.4 of MQTT 5 allows both.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Overlaps {
    /// One copy for each subscription id. Node-RED drops a message that has two ids.
    CopyForEachId,
    /// One copy with all ids.
    OneCopy,
}

/// What a session has for one filter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subscription {
    /// Its options.
    pub options: SubscriptionOptions,
    /// The ends of the partitions at its SUBSCRIBE, where the session has not reached them yet.
    pub starts: Positions,
    /// It is still owed the retained messages of the topics after this one.
    pub retained_after: Option<String>,
}

/// A session can have thousands of filters, so no message and no save looks at all of them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Subscriptions {
    by_filter: BTreeMap<Filter, Subscription>,
    with_starts: BTreeSet<Filter>,
    /// The filters that a save has had, and those that have changed since the last one.
    saved: BTreeSet<Filter>,
    changed: BTreeSet<Filter>,
}

impl Subscriptions {
    pub(crate) fn stored(by_filter: BTreeMap<Filter, Subscription>) -> Self {
        let with_starts = by_filter.iter().filter(|(_, it)| !it.starts.is_empty()).map(|(filter, _)| filter.clone());
        Self {
            with_starts: with_starts.collect(),
            saved: by_filter.keys().cloned().collect(),
            changed: BTreeSet::new(),
            by_filter,
        }
    }

    /// All of them, sorted by their filters.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&Filter, &Subscription)> {
        self.by_filter.iter()
    }

    /// The number of shared subscriptions.
    pub fn shared_count(&self) -> usize {
        let from_first = self.by_filter.range::<str, _>((Bound::Included(SHARE_PREFIX), Bound::Unbounded));
        from_first.take_while(|(filter, _)| filter.is_shared()).count()
    }

    /// The subscription with this filter.
    pub fn get(&self, filter: &Filter) -> Option<&Subscription> {
        self.by_filter.get(filter)
    }

    /// Adds or replaces a subscription.
    pub fn insert(&mut self, filter: &Filter, subscription: Subscription) {
        if !subscription.starts.is_empty() {
            self.with_starts.insert(filter.clone());
        }
        self.changed.insert(filter.clone());
        self.by_filter.insert(filter.clone(), subscription);
    }

    /// Sets [`Subscription::retained_after`].
    pub fn set_retained_after(&mut self, filter: &Filter, topic: Option<String>) {
        if let Some(subscription) = self.by_filter.get_mut(filter) {
            subscription.retained_after = topic;
            self.changed.insert(filter.clone());
        }
    }

    /// Removes a subscription, if it exists.
    pub fn remove(&mut self, filter: &Filter) {
        self.by_filter.remove(filter);
        self.with_starts.remove(filter);
        if self.saved.contains(filter) {
            self.changed.insert(filter.clone());
        } else {
            self.changed.remove(filter);
        }
    }

    /// The copies in which a stored message is delivered. `is_own` says whether this session has published it.
    pub fn copies_of(
        &self,
        message: &TopicMessage,
        place: PartitionOffset,
        is_own: bool,
        overlaps: Overlaps,
    ) -> Vec<DeliveryTerms> {
        let mut copies = Vec::new();
        for_each_match(&self.by_filter, &message.topic, &mut |Subscription { options, starts, .. }| {
            let has_begun = starts.get(&place.partition).is_none_or(|start| *start <= place.offset);
            if has_begun && !options.leaves_out(is_own) {
                copies.push(options.terms_for(message));
            }
        });
        // Filters without an id come first, and share the copy of the lowest id.
        copies.sort_by_key(|terms| terms.subscription_ids.first().copied());
        copies.dedup_by(|later, kept| {
            let has_other_id = !kept.subscription_ids.is_empty() && kept.subscription_ids != later.subscription_ids;
            if has_other_id && overlaps == Overlaps::CopyForEachId {
                return false;
            }
            kept.qos = kept.qos.max(later.qos);
            kept.retain |= later.retain;
            if overlaps == Overlaps::OneCopy || kept.subscription_ids.is_empty() {
                kept.subscription_ids.append(&mut later.subscription_ids);
            }
            true
        });
        copies
    }

    /// The starts of all subscriptions.
    pub(crate) fn starts(&self) -> impl Iterator<Item = &Positions> {
        self.with_starts.iter().filter_map(|filter| self.get(filter)).map(|subscription| &subscription.starts)
    }

    /// Replaces the starts of each subscription that has some.
    pub(crate) fn change_starts(&mut self, change: impl Fn(&Positions) -> Positions) {
        self.with_starts.retain(|filter| {
            let Some(subscription) = self.by_filter.get_mut(filter) else { return false };
            let starts = change(&subscription.starts);
            if starts != subscription.starts {
                subscription.starts = starts;
                self.changed.insert(filter.clone());
            }
            !subscription.starts.is_empty()
        });
    }

    /// The filters that were added, changed or removed since the last call.
    pub(crate) fn take_changed(&mut self) -> BTreeSet<Filter> {
        for filter in &self.changed {
            if self.by_filter.contains_key(filter) {
                self.saved.insert(filter.clone());
            } else {
                self.saved.remove(filter);
            }
        }
        std::mem::take(&mut self.changed)
    }
}

#[cfg(test)]
mod tests {
    use liftbridge_types::Offset;

    use super::*;
    use crate::position::partition;

    /// The QoS and the ids of each copy of a message to `a/b` with QoS 2.
    fn copies(filters: &[(&str, u8, Option<u32>)], overlaps: Overlaps) -> Vec<(u8, Vec<u32>)> {
        let mut subscriptions = Subscriptions::default();
        for &(filter, qos, id) in filters {
            let options = SubscriptionOptions { qos: Qos::new(qos).unwrap(), id, ..SubscriptionOptions::default() };
            let subscription = Subscription { options, starts: Positions::new(), retained_after: None };
            subscriptions.insert(&filter.to_owned().try_into().unwrap(), subscription);
        }
        let message = TopicMessage { topic: "a/b".to_owned(), qos: Qos::ExactlyOnce, ..TopicMessage::default() };
        let place = PartitionOffset { partition: partition(1, 0), offset: Offset::ZERO };
        let copies = subscriptions.copies_of(&message, place, false, overlaps);
        copies.into_iter().map(|terms| (terms.qos as u8, terms.subscription_ids)).collect()
    }

    #[test]
    fn only_filters_with_different_ids_get_a_copy_each() {
        let filters =
            [("#", 0, Some(7)), ("a/#", 1, Some(7)), ("a/b", 0, Some(3)), ("+/b", 2, None), ("c", 2, Some(1))];
        assert_eq!(copies(&filters, Overlaps::CopyForEachId), [(2, vec![3]), (1, vec![7])]);
        assert_eq!(copies(&filters, Overlaps::OneCopy), [(2, vec![3, 7, 7])]);
        assert_eq!(copies(&[("#", 0, None), ("a/b", 1, None)], Overlaps::CopyForEachId), [(1, vec![])]);
    }
}
