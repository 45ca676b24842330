//! Rules about retained topics. Each has one publisher.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{Delivery, History, Verdict};

/// A retained message is at least as new as the last one that was acknowledged before the SUBSCRIBE. Otherwise the
/// subscriber would keep an old value if the publisher stopped there.
pub(super) fn check_first_values(history: &History) -> Verdict {
    for (client, subscription) in &history.subscriptions {
        let newest = acked_before(history, subscription.requested_at);
        for &Delivery { number, at, .. } in subscription.deliveries.iter().filter(|delivery| delivery.is_retained) {
            if let Some(&acked) = newest.get(history.topic(number))
                && is_older(history, number, acked)
            {
                let old = history.describe(number);
                return Err(format!("at {at:?}, {client} gets the retained {old}, not {}", history.describe(acked)));
            }
        }
    }
    Ok(())
}

/// Each subscriber ends with the last value. All publishers are connected by then, and have all their acks.
pub(super) fn check_last_values(history: &History) -> Verdict {
    for (topic, acked) in acked_before(history, Duration::MAX) {
        for (client, subscription) in history.persistent_subscriptions() {
            let last = subscription.deliveries.iter().rfind(|it| history.topic(it.number) == topic);
            let is_late_duplicate = |it: &Delivery| !it.is_retained && history.has_late_duplicate(it.number, acked);
            if topic.starts_with(subscription.prefix)
                && last.is_none_or(|last| last.number < acked && !is_late_duplicate(last))
            {
                let last = last.map_or("nothing".to_owned(), |last| history.describe(last.number));
                return Err(format!("{client} ends with {last}, not with {}", history.describe(acked)));
            }
        }
    }
    Ok(())
}

/// The last acknowledged value of each retained topic.
fn acked_before(history: &History, time: Duration) -> BTreeMap<&str, u64> {
    let values = history.acked_at.iter().filter(|(number, at)| **at < time && history.sent[number].message.retain);
    values.map(|(&number, _)| (history.topic(number), number)).collect()
}

/// A will is made before the messages of its connection, but takes effect after them. A CONNECT that its client has
/// given up can take effect at any later time.
fn is_older(history: &History, value: u64, acked: u64) -> bool {
    let has_reconnected =
        || history.wills.range(value + 1..acked).any(|(&it, _)| history.topic(it) == history.topic(value));
    value < acked && history.wills.get(&value).is_none_or(|will| will.accepted_at.is_some() && has_reconnected())
}
