//! Rules about the records of `__mqtt` and `__mqtt_retained`.

use std::collections::{BTreeMap, BTreeSet};

use super::{History, Verdict};

/// The world marks a late save with this text and the id of its connection, in the field that only operators read.
pub(in crate::cluster) const LATE_SAVE_MARK: &str = "saved late by ";

/// Only the connection that holds a session changes it.
pub(super) fn check_fenced(history: &History) -> Verdict {
    for session in history.tables.values().flat_map(BTreeMap::values).filter_map(|record| record.session.as_ref()) {
        let holder = &session.opened.connection;
        if let Some(writer) = session.state.trouble.as_ref().and_then(|text| text.strip_prefix(LATE_SAVE_MARK))
            && writer != holder.to_string()
        {
            return Err(format!("connection {writer} changes a session that {holder} has taken over"));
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
    let mut clients = history.sessions().map(|session| &session.opened.key.client_id);
    let leaked = clients.find(|client| history.visitors.contains(*client));
    leaked.map_or(Ok(()), |client| Err(format!("the session of {client} outlives its connection")))
}
