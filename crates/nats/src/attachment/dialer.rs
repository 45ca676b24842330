//! Makes the next connection for messages, either directly or through another server that is attached.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use liftbridge_types::BrokerId;
use tokio::io::duplex;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::AttachError;
use super::command_buffer::Lost;
use super::config::AttachmentConfig;
use super::connect::{addresses, credentials, delay};
use super::dial::{Connection, DialError, dial};
use super::login::Login;
use super::servers::NatsServers;
use super::tls::NatsTls;
use crate::input::Input;
use crate::tunnels::Tunnels;

/// The timeout for connecting and logging in.
const DIAL_TIME_MAX: Duration = Duration::from_secs(5);
/// The most bytes that wait on their way into or out of a tunnel.
const WAITING_BYTES_MAX: usize = 64 * 1024;

/// The source of connections for messages.
pub(super) enum Dialer {
    /// This server is attached to the NATS servers.
    Direct(DirectDialer),
    /// Another server is attached and makes the connections.
    Through(TunnelDialer),
}

impl Dialer {
    /// Makes the next connection, after a wait that grows with each attempt. Returns `None` if there is no server
    /// to connect to.
    pub(super) async fn connect(&mut self) -> Option<Result<Connection, String>> {
        match self {
            Self::Direct(dialer) => dialer.connect().await,
            Self::Through(dialer) => Some(Ok(dialer.connect().await)),
        }
    }

    /// Notes the addresses of other servers in the NATS cluster.
    pub(super) fn advertise(&mut self, addresses: &[String]) {
        if let Self::Direct(dialer) = self {
            dialer.servers.advertise(addresses);
        }
    }

    /// Notes that the connection works. So the next attempt is made at once when it breaks.
    pub(super) fn hold(&mut self) {
        match self {
            Self::Direct(dialer) => dialer.servers.hold(),
            Self::Through(dialer) => dialer.attempts = 0,
        }
    }
}

/// Connects to the configured NATS servers and to the other servers of their cluster.
pub(super) struct DirectDialer {
    login: Login,
    tls: NatsTls,
    servers: NatsServers,
}

impl DirectDialer {
    /// A dialer that logs in with the client name `name`.
    pub(super) fn new(config: &AttachmentConfig, name: String) -> Result<Self, AttachError> {
        let addresses = addresses(config)?;
        let tls = NatsTls::new(config.tls.as_ref(), &addresses);
        let unusable = |reason| AttachError::Client { reason: DialError::TlsFiles { reason }.to_string() };
        tls.check().map_err(unusable)?;
        Ok(Self { login: Login::new(name, credentials(config)?)?, tls, servers: NatsServers::new(addresses) })
    }

    /// See [`Dialer::connect`].
    pub(super) async fn connect(&mut self) -> Option<Result<Connection, String>> {
        let (server, wait) = self.servers.next()?;
        sleep(wait).await;
        let dialed = timeout(DIAL_TIME_MAX, dial(&server, &self.login, &self.tls)).await;
        Some(match dialed {
            Ok(dialed) => dialed.map_err(|error| error.to_string()),
            Err(_) => Err(Lost::Silent.to_string()),
        })
    }
}

/// Connects through servers of the cluster that are attached.
pub(super) struct TunnelDialer {
    tunnels: Arc<Tunnels>,
    /// The server that made the latest connection.
    latest: Option<BrokerId>,
    /// Attempts since a connection last worked.
    attempts: usize,
    /// The task that carries the bytes of the latest connection.
    carrying: JoinSet<()>,
}

impl TunnelDialer {
    pub(super) fn new(tunnels: Arc<Tunnels>) -> Self {
        Self { tunnels, latest: None, attempts: 0, carrying: JoinSet::new() }
    }

    async fn connect(&mut self) -> Connection {
        self.attempts = self.attempts.saturating_add(1);
        sleep(delay(self.attempts)).await;
        self.carrying.shutdown().await;
        let through = self.tunnels.offered(self.latest.as_ref()).await;
        let end = self.tunnels.connect(&through);
        self.latest = Some(through);
        let (stream, other_side) = duplex(WAITING_BYTES_MAX);
        self.carrying.spawn(async move {
            if let Err(error) = end.carry(other_side, Bytes::new()).await {
                tracing::debug!(%error, "a connection through another server broke");
            }
        });
        Connection { stream: Box::new(stream), input: Input::new(), others: Vec::new(), cluster_id: None }
    }
}
