//! Each count equals a scan of the visible messages, and a rebuilt index equals the running one.

use std::collections::BTreeMap;

use super::{Content, Delivery, Description, History, StreamState};
use crate::cluster::checkers::Verdict;

/// A description has all that was acknowledged before it, and nothing that a limit or a purge has taken.
pub(super) fn check_ends(history: &History) -> Verdict {
    for Description { state, acked_sequence, removed_sequence, removable_sequence } in &history.descriptions {
        if state.last_sequence < *acked_sequence || state.first_sequence > removable_sequence + 1 {
            return Err(format!(
                "{state:?} lacks some of the sequences after {removable_sequence} to {acked_sequence}"
            ));
        }
        if state.first_sequence <= *removed_sequence || state.last_sequence > history.removals.committed_sequence {
            return Err(format!("{state:?} has sequences that are not committed, or removed up to {removed_sequence}"));
        }
    }
    Ok(())
}

/// A description counts exactly the messages between its sequences.
pub(super) fn check_states(history: &History) -> Verdict {
    let states = history.descriptions.iter().map(|description| &description.state);
    for state in states.filter(|state| history.unseen_count(state.first_sequence..=state.last_sequence) == 0) {
        let mut scanned = StreamState { count: 0, bytes: 0, subjects: BTreeMap::new(), ..*state };
        for content in (state.first_sequence..=state.last_sequence).filter_map(|it| history.content_at(it)) {
            scanned.count += 1;
            scanned.bytes += bytes_in_nats_server(content);
            *scanned.subjects.entry(content.subject.clone()).or_default() += 1;
        }
        if scanned != *state {
            return Err(format!("a server counts {state:?}, and a scan finds {scanned:?}"));
        }
    }
    Ok(())
}

pub(in crate::cluster) fn bytes_in_nats_server(Content { subject, headers, payload }: &Content) -> u64 {
    let header_bytes = if headers.is_empty() { 0 } else { 4 + headers.len() };
    (30 + subject.len() + header_bytes + payload.len()) as u64
}

/// A delivery of an ordered consumer counts no more messages than are committed behind it. Unless they may be removed,
/// it counts those that were acknowledged before its consumer was created, and those that the delivery before it has.
pub(super) fn check_pending(history: &History) -> Verdict {
    for reading in &history.readings {
        let mut previous: Option<&Delivery> = None;
        for delivery in &reading.deliveries {
            let Delivery { sequence, pending, committed_sequence, removable_sequence, .. } = *delivery;
            let count_to =
                |last| history.matching(reading.filter, sequence).take_while(|it| *it <= last).count() as u64;
            let most = count_to(committed_sequence) + history.unseen_count(sequence + 1..=committed_sequence);
            let comparable = previous.replace(delivery).filter(|previous| previous.sequence >= removable_sequence);
            let counted_before = comparable.map_or(0, |previous| previous.pending.saturating_sub(1));
            let acked = if sequence >= removable_sequence { count_to(reading.acked_sequence) } else { 0 };
            let least = counted_before.max(acked);
            if !(least..=most).contains(&pending) {
                return Err(format!("{pending} messages are said to follow {sequence}, and not {least} to {most}"));
            }
        }
    }
    Ok(())
}

/// The states are from before and after a restart of all servers, without a publish in between.
pub(in crate::cluster) fn check_rebuilt(running: &StreamState, rebuilt: &StreamState) -> Verdict {
    if running == rebuilt { Ok(()) } else { Err(format!("the rebuilt index has {rebuilt:?}, and had {running:?}")) }
}
