//! Lists and ends sessions for an operator.

use std::collections::BTreeMap;

use liftbridge_auth::Authorized;
use liftbridge_boxed::boxed;
use liftbridge_mqtt_state::{Eviction, MqttAnswer, MqttError, PartitionKey, SessionKey, SessionList, SessionRequest};
use liftbridge_types::Offset;

use super::tables::wrong_answer;
use crate::broker::MqttCalls;

/// No user and no client id is longer. Each partition would get a copy of a longer text.
const NAME_BYTES_MAX: usize = 1024;

/// End an MQTT session.
#[derive(Clone, Debug)]
pub struct KickMqttSession {
    /// `None` for a client without a login.
    pub user: Option<String>,
    /// Its client id.
    pub client_id: String,
}

impl MqttCalls<'_> {
    /// The sessions whose user or client id contains this text.
    ///
    /// # Errors
    /// When a partition of `__mqtt` has no leader.
    #[boxed]
    pub async fn list_sessions(self, _request: &Authorized<()>, find: &str) -> Result<SessionList, MqttError> {
        let mut list = SessionList::default();
        if !self.has_tables() || find.len() > NAME_BYTES_MAX {
            return Ok(list);
        }
        for answer in self.ask_all_sessions(SessionRequest::List(find.to_owned())).await? {
            let MqttAnswer::Sessions(part) = answer else { return Err(wrong_answer()) };
            list.merge(part);
        }
        let keys = list.sessions.iter().flat_map(|session| session.positions.keys());
        let partitions = keys.map(|key| (key.stream, key.partition)).collect();
        let logs = BTreeMap::from_iter(self.node.ask_committed(partitions).await);
        let lag_at = |(key, position): (&PartitionKey, &Offset)| {
            let Some(stream) = self.node.replicas.streams.get_by_id(key.stream) else { return Some(0) };
            self.node.lag(stream.name.as_str(), key.partition, logs.get(&(key.stream, key.partition))?, Some(*position))
        };
        for session in list.sessions.iter_mut().filter(|session| !session.positions.is_empty()) {
            session.lag = session.positions.iter().map(lag_at).sum();
        }
        Ok(list)
    }

    /// Closes the connection of a session, publishes its will, and deletes it.
    ///
    /// # Errors
    /// When there is no such session, or its partition of `__mqtt` has no leader.
    #[boxed]
    pub async fn kick(self, request: Authorized<KickMqttSession>) -> Result<(), MqttError> {
        if !self.has_tables() {
            return Err(MqttError::NotFound);
        }
        let KickMqttSession { user, client_id } = request.into_request();
        let key = SessionKey { user, client_id };
        if let MqttAnswer::Held(connection) = self.ask_sessions(key.partition(), SessionRequest::Kick(key)).await? {
            self.evict(connection, Eviction::Kicked).await;
        }
        Ok(())
    }
}
