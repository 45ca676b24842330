//! Rules about the messages that subscribers get from the streams.

use std::collections::{BTreeMap, BTreeSet};

use liftbridge_test_mqtt_client::Qos;

use super::{Delivery, History, StoredCopy, Verdict};

/// A persistent session gets each matching message that is published after its SUBACK. Otherwise retention has removed
/// the message, and the session counts it as missed.
///
/// A later commit is not enough: under a new leader, a subscription begins after all records of the earlier leaders.
pub(super) fn check_complete(history: &History) -> Verdict {
    let is_removed = |copy: &StoredCopy| history.removed_to.get(&copy.partition).is_some_and(|end| copy.offset < *end);
    for (client, subscription) in history.persistent_subscriptions() {
        let Some(granted_at) = subscription.granted_at else { continue };
        let received: BTreeSet<u64> = subscription.streamed().map(|delivery| delivery.number).collect();
        let session = history.sessions().find(|session| session.opened().key.client_id == *client);
        let mut missed = session.map_or(0, |session| session.state().missed);
        for (&number, copies) in &history.copies {
            let Some(copy) = copies.last().filter(|_| history.sent[&number].at >= granted_at) else { continue };
            if received.contains(&number) || !history.topic(number).starts_with(subscription.prefix) {
                continue;
            }
            if missed == 0 || !is_removed(copy) {
                return Err(format!(
                    "{client}, subscribed since {granted_at:?}, never gets {}",
                    history.describe(number)
                ));
            }
            missed -= 1;
        }
    }
    Ok(())
}

/// A subscriber gets only matching messages that were committed after its SUBSCRIBE, apart from retained ones.
pub(super) fn check_none_older(history: &History) -> Verdict {
    for (client, subscription) in &history.subscriptions {
        let since = subscription.requested_at;
        for &Delivery { number, at, .. } in subscription.streamed() {
            let is_new = history.copies_of(number).iter().any(|copy| (since..=at).contains(&copy.committed_at));
            if !is_new || !history.topic(number).starts_with(subscription.prefix) {
                let message = history.describe(number);
                return Err(format!("{client} gets {message} at {at:?}, outside its subscription of {since:?}"));
            }
        }
    }
    Ok(())
}

/// With QoS 2 on both sides, a stored message is delivered at most once.
pub(super) fn check_delivered_once(history: &History) -> Verdict {
    for (client, subscription) in &history.subscriptions {
        let mut counts = BTreeMap::<u64, usize>::new();
        for &Delivery { number, at, .. } in subscription.streamed() {
            let count = counts.entry(number).or_default();
            *count += 1;
            let qos = subscription.qos.min(history.sent[&number].message.qos);
            if qos == Qos::ExactlyOnce && *count > history.copies_of(number).len() {
                return Err(format!("{client} gets a duplicate of {} at {at:?}", history.describe(number)));
            }
        }
    }
    Ok(())
}

/// The last copies of a topic's messages arrive in the order of publishing. Each topic has one publisher and one QoS.
pub(super) fn check_order(history: &History) -> Verdict {
    for (client, subscription) in history.persistent_subscriptions() {
        let mut seen = BTreeSet::new();
        let mut following = BTreeMap::new();
        for &Delivery { number, .. } in subscription.streamed().rev() {
            if !history.wills.contains_key(&number)
                && seen.insert(number)
                && let Some(next) = following.insert(history.topic(number), number)
                && next < number
                && !history.has_late_duplicate(next, number)
            {
                let late = history.describe(next);
                return Err(format!("{client} gets {late} out of order, after {}", history.describe(number)));
            }
        }
    }
    Ok(())
}
