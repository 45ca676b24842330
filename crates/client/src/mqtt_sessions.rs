//! Listing and ending the sessions of MQTT's clients.

use std::time::Duration;

use liftbridge_proto::v1 as wire;

use crate::Client;
use crate::cluster::OperationsClient;
use crate::error::CallError;

/// The answer of [`Client::list_mqtt_sessions`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MqttSessions {
    /// The first 1,000. Sessions that wait or have missed messages come first.
    pub sessions: Vec<MqttSession>,
    /// The number of all sessions that were found.
    pub count: u64,
}

/// The session of an MQTT client, as it was last stored.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MqttSession {
    /// `None` for a client without a login.
    pub user: Option<String>,
    /// The client id. Each user has its own.
    pub client_id: String,
    /// The server that has its connection. `None` while the client is away.
    pub server: Option<String>,
    /// Its first topic filters, up to about 1 KiB.
    pub filters: Vec<String>,
    /// The number of all its topic filters.
    pub filter_count: u64,
    /// The offsets that it has not passed, including those of other topics. `None` if that is not known.
    pub lag: Option<u64>,
    /// The offsets that were removed before it passed them, and the messages that the rules have withheld.
    pub missed: u64,
    /// `None` while the client is connected.
    pub expires_in: Option<Duration>,
    /// Why its next messages cannot be read.
    pub trouble: Option<String>,
}

impl Client {
    /// The MQTT sessions whose user or client id contains `find`.
    ///
    /// # Errors
    /// When no broker answers, or the broker that answers refuses.
    pub async fn list_mqtt_sessions(&self, find: &str) -> Result<MqttSessions, CallError> {
        let call = |mut it: OperationsClient, request| async move { it.list_mqtt_sessions(request).await };
        let listed = self.call_upgraded(wire::ListMqttSessionsRequest { find: find.to_owned() }, call).await?;
        Ok(MqttSessions { sessions: listed.sessions.into_iter().map(session).collect(), count: listed.count })
    }

    /// Closes the connection of an MQTT session, publishes its will, and deletes it. The client may connect again.
    ///
    /// # Errors
    /// When there is no such session, or no broker answers.
    pub async fn kick_mqtt_session(&self, user: Option<&str>, client_id: &str) -> Result<(), CallError> {
        let request = wire::KickMqttSessionRequest { user: user.map(str::to_owned), client_id: client_id.to_owned() };
        let call = |mut it: OperationsClient, request| async move { it.kick_mqtt_session(request).await };
        self.call_upgraded(request, call).await.map(drop)
    }
}

fn session(wire: wire::MqttSession) -> MqttSession {
    MqttSession {
        user: wire.user,
        client_id: wire.client_id,
        server: wire.server,
        filters: wire.filters,
        filter_count: wire.filter_count,
        lag: wire.lag,
        missed: wire.missed,
        expires_in: wire.expires_in_seconds.map(Duration::from_secs),
        trouble: wire.trouble,
    }
}
