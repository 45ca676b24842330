//! The share sessions on this server. Each is a worker of its group's queue, and ends with the connection that has
//! opened it. Its requests may come by other connections of the same client.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use liftbridge_broker::QueueWorker;
use liftbridge_gate::Slot;
use liftbridge_pool::Claim;
use liftbridge_queues::StreamPartition;

/// Another user's session of the same name is another one.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SessionKey {
    pub(crate) group: String,
    pub(crate) member: String,
    pub(crate) user: Option<String>,
}

#[derive(Debug)]
pub(crate) struct ShareSession {
    pub(crate) worker: Arc<QueueWorker>,
    pub(crate) connection: u64,
    /// The epoch of the next request.
    pub(crate) epoch: i32,
    pub(crate) stream_partitions: BTreeSet<StreamPartition>,
    pub(crate) memory: Claim,
    pub(crate) _slot: Option<Slot>,
}

#[derive(Debug, Default)]
pub(crate) struct Sessions {
    by_key: BTreeMap<SessionKey, ShareSession>,
    by_connection: BTreeMap<u64, BTreeSet<SessionKey>>,
}

impl Sessions {
    pub(crate) fn get_mut(&mut self, key: &SessionKey) -> Option<&mut ShareSession> {
        self.by_key.get_mut(key)
    }

    pub(crate) fn insert(&mut self, key: SessionKey, session: ShareSession) {
        self.remove(&key);
        self.by_connection.entry(session.connection).or_default().insert(key.clone());
        self.by_key.insert(key, session);
    }

    pub(crate) fn remove(&mut self, key: &SessionKey) -> Option<ShareSession> {
        let session = self.by_key.remove(key)?;
        if let Some(keys) = self.by_connection.get_mut(&session.connection) {
            keys.remove(key);
        }
        Some(session)
    }

    pub(super) fn remove_by_connection(&mut self, connection: u64) -> Vec<ShareSession> {
        self.by_connection
            .remove(&connection)
            .into_iter()
            .flatten()
            .filter_map(|key| self.by_key.remove(&key))
            .collect()
    }
}
