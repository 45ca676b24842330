//! An acknowledged message keeps its sequence, subject, headers and payload until a limit or a purge takes it. A
//! refused message is not stored.

use std::collections::BTreeSet;

use super::History;
use crate::cluster::checkers::Verdict;

/// The sequence in an ack is that of its message, and follows the one that the message has expected.
pub(super) fn check_acked(history: &History) -> Verdict {
    for (number, message) in &history.messages {
        for sequence in &message.acked_sequences {
            let stored = history.log.get(sequence);
            if stored != Some(number) && history.unseen_count(*sequence..=*sequence) == 0 {
                return Err(format!("message {number} is acknowledged as sequence {sequence}, which has {stored:?}"));
            }
            if let Some(expected) = message.expected_sequence.filter(|expected| expected + 1 != *sequence) {
                return Err(format!("message {number} expects sequence {expected}, and is stored as {sequence}"));
            }
        }
    }
    Ok(())
}

pub(super) fn check_refused(history: &History) -> Verdict {
    let is_refused = |number| history.messages.get(number).is_none_or(|it| it.refusal_count == it.attempt_count);
    match history.log.iter().find(|(_, number)| is_refused(number)) {
        Some((sequence, number)) => Err(format!("message {number} is refused, but stored as sequence {sequence}")),
        None => Ok(()),
    }
}

/// Only messages with an id are sent again.
pub(super) fn check_stored_once(history: &History) -> Verdict {
    let mut stored = BTreeSet::new();
    match history.log.values().find(|number| !stored.insert(**number)) {
        Some(number) => Err(format!("message {number} is stored twice")),
        None => Ok(()),
    }
}

/// Clients get each message as it was published.
pub(super) fn check_unchanged(history: &History) -> Verdict {
    let deliveries = history.deliveries.values().chain(history.readings.iter().map(|reading| &reading.deliveries));
    let delivered = deliveries.flatten().map(|delivery| (delivery.sequence, &delivery.content));
    let found = history.gets.iter().filter_map(|get| Some((get.sequence, get.found.as_ref()?)));
    for (sequence, content) in delivered.chain(found) {
        if let Some(published) = history.content_at(sequence).filter(|published| *published != content) {
            return Err(format!("sequence {sequence} comes back as {content:?}, and was {published:?}"));
        }
    }
    Ok(())
}

pub(super) fn check_kept(history: &History) -> Verdict {
    match history.gets.iter().find(|get| get.found.is_none() && get.sequence > get.removable_sequence) {
        Some(get) => Err(format!("the acknowledged sequence {} is gone without a limit or a purge", get.sequence)),
        None => Ok(()),
    }
}
