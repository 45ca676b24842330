//! A consumer gets each matching message at least once, and first deliveries are in order. No message returns after a
//! confirmed ack.

use std::collections::BTreeSet;

use super::{Delivery, History};
use crate::cluster::checkers::Verdict;
use crate::cluster::jetstream::{Durable, matches};

pub(super) fn check_complete(history: &History) -> Verdict {
    for consumer in Durable::ALL {
        let name = consumer.name();
        let deliveries = history.deliveries.get(&consumer).map_or(&[][..], Vec::as_slice);
        if let Some(other) = deliveries.iter().find(|it| !matches(consumer.filter(), &it.content.subject)) {
            return Err(format!("`{name}` gets sequence {}, which its filter leaves out", other.sequence));
        }
        let delivered = BTreeSet::from_iter(deliveries.iter().map(|delivery| delivery.sequence));
        let mut wanted = history.matching(consumer.filter(), history.removals.removable_sequence);
        if let Some(sequence) = wanted.find(|sequence| !delivered.contains(sequence)) {
            return Err(format!("`{name}` never gets sequence {sequence}"));
        }
    }
    Ok(())
}

/// Only in a calm cluster. A new leader counts attempts anew, and a broken connection gives its messages back.
pub(super) fn check_order(history: &History) -> Verdict {
    for (consumer, deliveries) in &history.deliveries {
        let first = deliveries.iter().filter(|it| it.attempt == 1 && history.calm.contains(&it.arrived_at));
        let sequences = Vec::from_iter(first.map(|delivery| delivery.sequence));
        if !sequences.is_sorted_by(|earlier, later| earlier < later) {
            return Err(format!("`{}` gets its first deliveries out of order: {sequences:?}", consumer.name()));
        }
    }
    Ok(())
}

/// Only for a pull on a later connection, and for any delivery after a restart of all servers. Any other one may have
/// been on its way during the ack.
pub(super) fn check_none_returns(history: &History) -> Verdict {
    for (consumer, deliveries) in &history.deliveries {
        for &Delivery { sequence, connected_at, arrived_at, .. } in deliveries {
            let restarted_at = history.restarted_at.filter(|at| *at <= connected_at);
            let taken_after = if *consumer == Durable::Pull { Some(connected_at) } else { restarted_at };
            if let Some(at) = history.confirmed_at.get(&(*consumer, sequence)).filter(|at| Some(**at) < taken_after) {
                return Err(format!("sequence {sequence} returns at {arrived_at:?}, after its ack at {at:?}"));
            }
        }
    }
    Ok(())
}
