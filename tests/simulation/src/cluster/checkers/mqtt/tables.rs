//! Rules about the records of `__mqtt` and `__mqtt_retained`.

use std::collections::{BTreeMap, BTreeSet};

use liftbridge_mqtt_state::SessionState;
use liftbridge_mqtt_state::stored::{Part, PartRecord, SessionRecord};

use super::{History, Verdict};

/// The world marks a late save with this text and the id of its connection, in the field that only operators read.
pub(in crate::cluster) const LATE_SAVE_MARK: &str = "saved late by ";

/// Only the connection that holds a session changes it.
pub(super) fn check_fenced(history: &History) -> Verdict {
    for log in history.tables.values() {
        let mut holders = BTreeMap::new();
        for record in log.values() {
            let (holder, trouble) = match &record.session {
                Some(SessionRecord::Head(head)) => {
                    holders.insert(record.key.to_vec(), &head.connection);
                    continue;
                }
                Some(SessionRecord::Part(PartRecord { head, part: Part::Trouble(text), .. })) => {
                    (holders.get(&head.to_be_bytes()[..]).copied(), Some(text.clone()))
                }
                Some(SessionRecord::Whole(whole)) => {
                    (Some(&whole.opened.connection), SessionState::from(whole.state.clone()).trouble)
                }
                _ => continue,
            };
            if let Some(writer) = trouble.as_ref().and_then(|text| text.strip_prefix(LATE_SAVE_MARK))
                && let Some(holder) = holder.filter(|holder| writer != holder.to_string())
            {
                return Err(format!("connection {writer} changes a session that {holder} has taken over"));
            }
        }
    }
    Ok(())
}

/// Compaction keeps each key for ever. So a partition has no more keys than it ever had entries at one time.
pub(super) fn check_keys(history: &History) -> Verdict {
    for (partition, log) in &history.tables {
        let mut names = BTreeMap::new();
        for (offset, record) in log {
            let is_new_key = names.insert(&record.key, record.name.as_ref()).is_none();
            if is_new_key && BTreeSet::from_iter(names.values().flatten()).len() < names.len() {
                return Err(format!("offset {offset} of {partition} has a needless new key: {names:?}"));
            }
        }
    }
    Ok(())
}

/// A session that is not persistent is deleted when its client has gone.
pub(super) fn check_sessions_ended(history: &History) -> Verdict {
    let mut clients = history.sessions().map(|session| session.opened().key.client_id.clone());
    let leaked = clients.find(|client| history.visitors.contains(client));
    leaked.map_or(Ok(()), |client| Err(format!("the session of {client} outlives its connection")))
}
