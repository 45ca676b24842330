//! Finds sessions by their connection or their next deadline. All of it follows from the records.

use std::collections::{BTreeMap, BTreeSet};

use liftbridge_coordinator::Millis;

use super::entry::SessionEntry;
use crate::filter::Filter;
use crate::message::SessionKey;
use crate::session::{ConnectionId, ServerRun};

/// Each session is in one of the first three fields.
#[derive(Debug, Default)]
pub(super) struct Indexes {
    pub(super) connected: BTreeMap<ServerRun, BTreeMap<u64, SessionKey>>,
    pub(super) wills: BTreeSet<(Millis, SessionKey)>,
    pub(super) expiries: BTreeSet<(Millis, SessionKey)>,
    /// For each shared subscription.
    pub(super) member_counts: BTreeMap<Filter, usize>,
}

impl Indexes {
    pub(super) fn add(&mut self, session: &SessionEntry) {
        let key = session.opened.key.clone();
        if let Some(ConnectionId { server, number }) = session.connection() {
            self.connected.entry(server.clone()).or_default().insert(*number, key);
        } else if let Some(time) = session.will_due_at() {
            self.wills.insert((time, key));
        } else if let Some(time) = session.expires_at() {
            self.expiries.insert((time, key));
        }
        for filter in session.shared_filters() {
            *self.member_counts.entry(filter.clone()).or_default() += 1;
        }
    }

    pub(super) fn remove(&mut self, session: &SessionEntry) {
        if let Some(ConnectionId { server, number }) = session.connection() {
            self.connected.get_mut(server).and_then(|connections| connections.remove(number));
            self.connected.retain(|_, connections| !connections.is_empty());
        } else if let Some(time) = session.will_due_at() {
            self.wills.remove(&(time, session.opened.key.clone()));
        } else if let Some(time) = session.expires_at() {
            self.expiries.remove(&(time, session.opened.key.clone()));
        }
        for filter in session.shared_filters() {
            match self.member_counts.get_mut(filter) {
                Some(count) if *count > 1 => *count -= 1,
                _ => _ = self.member_counts.remove(filter),
            }
        }
    }

    pub(super) fn session_of(&self, connection: &ConnectionId) -> Option<&SessionKey> {
        self.connected.get(&connection.server)?.get(&connection.number)
    }

    pub(super) fn connections_of(&self, server: &ServerRun) -> impl Iterator<Item = u64> {
        self.connected.get(server).into_iter().flat_map(BTreeMap::keys).copied()
    }
}
