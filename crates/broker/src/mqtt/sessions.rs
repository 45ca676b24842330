//! Opens, saves and closes the session of a connection.

use std::time::Duration;

use liftbridge_auth::Authorized;
use liftbridge_boxed::boxed;
use liftbridge_mqtt_state::{
    CloseSession, ConnectionId, Eviction, MqttAnswer, MqttCall, MqttError, OpenSession, SessionChanges, SessionKey,
    SessionRequest, SessionState, TopicStreams, WillChoice,
};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use super::tables::{with_retries, wrong_answer};
use crate::broker::{Broker, MqttCalls};
use crate::mqtt_connections::EVICTION_TIMEOUT;

/// How many other connections with the same client id one CONNECT evicts before it gives up.
const EVICTIONS_MAX: usize = 8;
/// How long a CONNECT waits for an earlier connection that still works on its client's last packets.
const LAST_PACKETS_TIME_MAX: Duration = Duration::from_secs(8);

/// The content of a save.
#[derive(Clone, Debug)]
pub enum SessionSave {
    /// What has changed. This needs [`MqttCalls::has_parts_level`].
    Changes(SessionChanges),
    /// All of the session.
    Whole(Box<SessionState>),
}

/// A session that a connection has got.
#[derive(Debug)]
pub struct OpenedSession {
    /// The right to change it.
    pub held: HeldSession,
    /// Its state, unless it is new.
    pub resumed: Option<Box<SessionState>>,
}

/// The right to change a session. If it is dropped without [`Self::close`], the connection soon counts as broken.
#[derive(Debug)]
pub struct HeldSession {
    broker: Broker,
    connection: ConnectionId,
    partition: u32,
    save_count: u64,
    /// When it last asked the cluster, and had the session.
    confirmed_at: Instant,
    eviction: watch::Receiver<Option<Eviction>>,
}

impl MqttCalls<'_> {
    /// Gives a session to a new connection, and ends an earlier one. It fills in the owner and the connection.
    ///
    /// # Errors
    /// See [`MqttError`].
    #[boxed]
    pub async fn open_session(
        self,
        client: &Authorized<()>,
        streams: &TopicStreams,
        mut open: OpenSession,
    ) -> Result<OpenedSession, MqttError> {
        if self.lacks_contact() {
            return Err(MqttError::unavailable("this server has no contact with its cluster"));
        }
        with_retries(|| self.make_tables()).await?;
        with_retries(|| self.make_default_stream(streams)).await?;
        let (sender, eviction) = watch::channel(None);
        let number = self.node.mqtt_connections.add(sender, self.now());
        let partition = open.key.partition();
        open.owner = client.owner().cloned();
        open.connection = ConnectionId { server: self.this_server(), number };
        let connection = open.connection.clone();
        let held = HeldSession {
            broker: self.broker.clone(),
            connection,
            partition,
            save_count: 0,
            confirmed_at: Instant::now(),
            eviction,
        };
        for _ in 0..EVICTIONS_MAX {
            match self.ask_sessions(partition, SessionRequest::Open(open.clone())).await? {
                MqttAnswer::Opened(resumed) => {
                    self.node.mqtt_connections.on_opened(number, partition);
                    return Ok(OpenedSession { held, resumed });
                }
                MqttAnswer::Held(earlier) => {
                    self.evict(earlier.clone(), Eviction::TakenOver).await;
                    open.replaces = Some(earlier);
                }
                _ => return Err(wrong_answer()),
            }
        }
        Err(MqttError::unavailable("other clients keep connecting with this client id"))
    }

    /// Whether this server may be unable to reach the servers that keep the sessions.
    pub(super) fn lacks_contact(self) -> bool {
        self.node.member.is_cut_off() || self.broker.has_lost_cluster()
    }

    /// If the server of the connection does not hear this, it finds out with its next save or round of upkeep.
    pub(super) async fn evict(self, connection: ConnectionId, reason: Eviction) {
        let began = Instant::now();
        let ask = || timeout(EVICTION_TIMEOUT, self.ask_once(MqttCall::Evict(connection.clone(), reason)));
        while matches!(ask().await, Ok(Ok(MqttAnswer::Held(_)))) && began.elapsed() < LAST_PACKETS_TIME_MAX {}
    }
}

impl HeldSession {
    /// The name of the connection. No other has the same one.
    pub fn connection(&self) -> &ConnectionId {
        &self.connection
    }

    /// Resolves when the connection has to end. The next connection waits until this future is dropped, too.
    pub fn evicted(&self) -> impl Future<Output = Eviction> + Send + use<> {
        let mut eviction = self.eviction.clone();
        async move { eviction.wait_for(Option::is_some).await.ok().and_then(|it| *it).unwrap_or(Eviction::CutOff) }
    }

    /// Call it before each publish. While the server was frozen, the client may have gone on at another one. The
    /// messages that it has left in this socket must not follow its newer ones.
    ///
    /// # Errors
    /// When the connection has lost its session, or may have.
    pub async fn check_may_publish(&mut self, key: &SessionKey) -> Result<(), MqttError> {
        let now = Instant::now();
        let is_cut_off = *self.eviction.borrow() == Some(Eviction::CutOff);
        if is_cut_off || self.broker.node.mqtt_connections.pauses.read().has_any_since(self.confirmed_at, now) {
            self.confirm_session(key).await?;
            self.confirmed_at = now;
        }
        Ok(())
    }

    #[boxed]
    async fn confirm_session(&self, key: &SessionKey) -> Result<(), MqttError> {
        with_retries(|| self.broker.mqtt().check_may_publish(key.clone(), self.connection.clone())).await.map(drop)
    }

    /// Stores the state. Of several saves, the one that was made last counts, in whichever order they run.
    pub fn save(&mut self, save: SessionSave) -> impl Future<Output = Result<(), MqttError>> + Send + use<> {
        self.save_count += 1;
        let connection = self.connection.clone();
        let sequence = self.save_count;
        let request = match save {
            SessionSave::Changes(changes) => SessionRequest::SaveChanges { connection, sequence, changes },
            SessionSave::Whole(state) => SessionRequest::Save { connection, sequence, state: *state },
        };
        let broker = self.broker.clone();
        let partition = self.partition;
        async move { broker.mqtt().ask_sessions(partition, request).await.map(drop) }
    }

    /// Stores the last state. It tries for as long as the server runs, because a lost DISCONNECT would cause a will.
    #[boxed]
    pub async fn close(self, save: SessionSave, expiry_seconds: u32, will: WillChoice) {
        let connection = self.connection.clone();
        let request = match save {
            SessionSave::Changes(save) => {
                SessionRequest::CloseWithChanges(CloseSession { connection, save, expiry_seconds, will })
            }
            SessionSave::Whole(state) => {
                SessionRequest::Close(CloseSession { connection, save: *state, expiry_seconds, will })
            }
        };
        let close = || self.broker.mqtt().ask_sessions(self.partition, request.clone());
        while matches!(close().await, Err(MqttError::Unavailable(_))) && self.broker.node.member.lifecycle.is_running()
        {
        }
    }
}

impl Drop for HeldSession {
    fn drop(&mut self) {
        self.broker.node.mqtt_connections.remove(self.connection.number);
    }
}
