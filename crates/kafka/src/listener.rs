//! The sockets for Kafka's clients, and their addresses in the metadata.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use liftbridge_boxed::boxed;
use liftbridge_broker::{AdvertiseError, Broker};
use liftbridge_gate::{ConnectionInfo, Gate, GateSession, Protocol, Transport};
use liftbridge_listener_core::{Acceptor, ClientSocket, CurrentTls, NotAccepted, Service};
use liftbridge_types::HostPort;
use thiserror::Error;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpListener;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::warn;

use crate::config::KafkaConfig;
use crate::connection::serve;
use crate::context::Context;
use crate::metrics::Metrics;
use crate::session::{Closing, Session};
use crate::topic_ids::TopicIds;

/// The pause before the cluster is told of the listeners again.
const ADVERTISE_RETRY: Duration = Duration::from_millis(200);
/// How long the start of the server waits until the cluster knows the listeners.
const START_TIMEOUT: Duration = Duration::from_secs(3);

/// An address cannot be listened on.
#[derive(Debug, Error)]
#[error("cannot listen on {address} for Kafka's clients: {error}")]
pub struct BindError {
    address: HostPort,
    error: io::Error,
}

/// The listeners for Kafka's clients.
pub struct KafkaListener {
    config: KafkaConfig,
    tls: Option<CurrentTls>,
    sockets: Vec<TcpListener>,
    addresses: Vec<SocketAddr>,
    /// Set when the cluster knows the listeners.
    serving: Arc<OnceLock<Arc<Context>>>,
    tasks: TaskTracker,
    stopping: CancellationToken,
    /// Cancelled when connections are closed without waiting for their responses.
    cut: CancellationToken,
}

impl KafkaListener {
    /// Takes the addresses. Clients wait until [`Self::serve`].
    ///
    /// # Errors
    /// When an address is in use, or not one of this machine.
    #[boxed]
    pub async fn bind(mut config: KafkaConfig, tls: Option<CurrentTls>) -> Result<Self, BindError> {
        let (mut sockets, mut addresses) = (Vec::new(), Vec::new());
        for listener in &mut config.listeners {
            let failed = |error| BindError { address: listener.bind.clone(), error };
            let socket = TcpListener::bind((listener.bind.host.as_str(), listener.bind.port)).await.map_err(failed)?;
            let address = socket.local_addr().map_err(failed)?;
            if listener.advertised.port == 0 {
                listener.advertised.port = address.port();
            }
            sockets.push(socket);
            addresses.push(address);
        }
        Ok(Self { tls, sockets, addresses, ..Self::without_sockets(config) })
    }

    /// A listener that only advertises its addresses. Its clients come through [`Self::serve_local`].
    pub fn without_sockets(config: KafkaConfig) -> Self {
        let (tls, sockets, addresses, serving, tasks, stopping, cut) = Default::default();
        Self { config, tls, sockets, addresses, serving, tasks, stopping, cut }
    }

    /// Serves a client in this process, which passes every rule. `None` while no client is served yet.
    pub fn serve_local<S: AsyncRead + AsyncWrite>(&self, stream: S) -> Option<impl Future<Output = ()> + use<S>> {
        let context = Arc::clone(self.serving.get()?);
        let gate_session =
            context.gate.visit(ConnectionInfo { protocol: Protocol::Kafka, transport: Transport::Local });
        Some(serve(tokio::io::split(stream), Session::new(context, gate_session, 0, (Ipv4Addr::LOCALHOST, 0).into())))
    }

    /// The addresses on which it listens.
    pub fn addresses(&self) -> &[SocketAddr] {
        &self.addresses
    }

    /// Tells the cluster of the listeners, and then serves clients. Returns when it serves, or when the cluster takes
    /// too long. In the second case it goes on trying.
    #[boxed]
    pub async fn serve(&mut self, broker: &Broker, gate: Gate) {
        let context = Arc::new(Context {
            topic_ids: TopicIds::new(broker),
            fetch_sessions: crate::calls::SessionBytes::default(),
            metrics: Metrics::new(),
            share_groups: crate::share_groups::ShareGroups::new(),
            config: self.config.clone(),
            broker: broker.clone(),
            gate,
            stopping: self.stopping.clone(),
        });
        let limiter = context.gate.connection_limiter(Protocol::Kafka, self.config.connections_max);
        let acceptor = Arc::new(Acceptor {
            gate: context.gate.clone(),
            tls: self.tls.clone(),
            limiter,
            tasks: self.tasks.clone(),
            cut: self.cut.clone(),
        });
        let (sockets, stopping) = (std::mem::take(&mut self.sockets), self.stopping.clone());
        let serving = Arc::clone(&self.serving);
        let started = self.tasks.spawn(stopping.run_until_cancelled_owned(async move {
            advertise(&context).await;
            serving.get_or_init(|| Arc::clone(&context));
            for (listener, socket) in sockets.into_iter().enumerate() {
                let service = TcpService { context: Arc::clone(&context), listener };
                let accepting = Arc::clone(&acceptor).accept_each(socket, service);
                acceptor.tasks.spawn(context.stopping.clone().run_until_cancelled_owned(accepting));
            }
        }));
        let _ = timeout(START_TIMEOUT, started).await;
    }

    /// Takes no more requests, and answers those that it has. After `grace`, the remaining connections are closed.
    pub async fn stop(&self, grace: Duration) {
        self.stopping.cancel();
        self.tasks.close();
        let _ = timeout(grace, self.tasks.wait()).await;
        self.cut.cancel();
    }
}

async fn advertise(context: &Context) {
    let addresses = Vec::from_iter(context.config.listeners.iter().map(|listener| listener.advertised.clone()));
    let mut told = None;
    while let Err(error) = context.broker.kafka().advertise(addresses.clone()).await {
        // A new cluster raises its feature level by itself, a moment after its start.
        let passes = matches!(&error, AdvertiseError::Level(level) if level.old_servers.is_empty());
        if !passes && told.as_ref() != Some(&error) {
            warn!(%error, "Kafka's clients are not served yet");
            told = Some(error);
        }
        sleep(ADVERTISE_RETRY).await;
    }
}

/// Serves the socket of the listener with this index.
struct TcpService {
    context: Arc<Context>,
    listener: usize,
}

impl Service for TcpService {
    const NAME: &str = "kafka";
    const PROTOCOL: Protocol = Protocol::Kafka;

    /// Its login can show that it is another user.
    fn keeps_surplus_client(&self) -> bool {
        self.context.gate.heeds_credentials()
    }

    fn on_not_accepted(&self, peer: SocketAddr, reason: NotAccepted) {
        let closing = match reason {
            NotAccepted::TooMany => Closing::new("limit", "`limits.connections` is reached"),
            NotAccepted::Handshake(error) => Closing::new(
                "tls",
                format!("the TLS handshake failed: {error}; the client needs `security.protocol` SSL or SASL_SSL"),
            ),
        };
        closing.report(&self.context, peer, "");
    }

    async fn serve(&self, socket: ClientSocket, peer: SocketAddr, gate_session: GateSession) {
        let _counted = CountedConnection::new(&self.context.metrics);
        let session = Session::new(Arc::clone(&self.context), gate_session, self.listener, peer);
        match socket {
            ClientSocket::Plain(mut stream) => serve(stream.split(), session).await,
            // Boxed, so that connections without TLS do not pay for its state.
            ClientSocket::Tls(stream) => Box::pin(serve(tokio::io::split(stream), session)).await,
        }
    }
}

struct CountedConnection<'a>(&'a Metrics);

impl<'a> CountedConnection<'a> {
    fn new(metrics: &'a Metrics) -> Self {
        metrics.connections.increment(1.0);
        Self(metrics)
    }
}

impl Drop for CountedConnection<'_> {
    fn drop(&mut self) {
        self.0.connections.decrement(1.0);
    }
}
