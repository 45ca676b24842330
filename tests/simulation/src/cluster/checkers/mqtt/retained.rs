//! Rules about retained topics. Each has one publisher.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::{Delivery, History, Verdict};

/// A retained message is at least as new as the last one that was acknowledged before the SUBSCRIBE. Otherwise the
/// subscriber would keep an old value if the publisher stopped there. A late duplicate is the last message in the log.
pub(super) fn check_first_values(history: &History) -> Verdict {
    for (client, subscription) in &history.subscriptions {
        let newest = acked_before(history, subscription.requested_at);
        for &Delivery { number, at, .. } in subscription.deliveries.iter().filter(|delivery| delivery.is_retained) {
            if let Some(&acked) = newest.get(history.topic(number))
                && is_older(history, number, acked)
                && !history.has_late_duplicate(number, acked)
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
            let is_late_duplicate = |it: &Delivery| history.has_late_duplicate(it.number, acked);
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

/// No subscriber sees a value go back: after a retained message, it gets no earlier one of that topic from the stream.
/// Only visitors count, because a session that returns after a crash gets some messages again.
pub(super) fn check_no_way_back(history: &History) -> Verdict {
    let is_stored_before = |one: u64, other: u64| match (history.copies_of(one), history.copies_of(other)) {
        ([one], [other]) => one.partition == other.partition && one.offset < other.offset,
        _ => false,
    };
    for (client, subscription) in history.subscriptions.iter().filter(|(client, _)| history.visitors.contains(*client))
    {
        let mut retained = BTreeMap::new();
        for &Delivery { number, is_retained, at } in &subscription.deliveries {
            if is_retained {
                retained.insert(history.topic(number), number);
            } else if let Some(&newer) = retained.get(history.topic(number)).filter(|it| is_stored_before(number, **it))
            {
                let old = history.describe(number);
                return Err(format!("at {at:?}, {client} gets {old} after the retained {}", history.describe(newer)));
            }
        }
    }
    Ok(())
}

/// The table ends with the last retained message that the log has of each topic, also after crashes.
pub(super) fn check_table_follows_log(history: &History) -> Verdict {
    let mut last_in_log: BTreeMap<&str, BTreeMap<_, _>> = BTreeMap::new();
    for (&number, copies) in history.copies.iter().filter(|(number, _)| history.sent[number].message.retain) {
        let places = copies.iter().map(|copy| ((copy.partition, copy.offset), number));
        last_in_log.entry(history.topic(number)).or_default().extend(places);
    }
    let newest_names = history.tables.values().flat_map(|log| {
        BTreeMap::from_iter(log.values().map(|record| (&record.key, record.name.as_deref()))).into_values().flatten()
    });
    let names = BTreeSet::from_iter(newest_names);
    if let Some(topic) = last_in_log.keys().find(|topic| !names.contains(*topic)) {
        return Err(format!("the log has a retained message for {topic}, and the table has none"));
    }
    let newest_records = history.tables.values().flat_map(|log| {
        BTreeMap::from_iter(log.values().map(|record| (&record.key, record.placed_value))).into_values().flatten()
    });
    for value in newest_records {
        let copies = last_in_log.get(history.topic(value)).cloned().unwrap_or_default();
        // A topic that has had several partitions has no last message.
        let has_one_log = copies.keys().next().map(|it| it.0) == copies.keys().next_back().map(|it| it.0);
        if has_one_log && copies.values().next_back() != Some(&value) {
            let last = copies.values().next_back().map_or("nothing".to_owned(), |last| history.describe(*last));
            return Err(format!("the retained value is {}, and the log ends with {last}", history.describe(value)));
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
