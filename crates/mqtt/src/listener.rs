//! The socket for MQTT's clients, and the way in for those on a WebSocket.

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::future::BoxFuture;
use liftbridge_boxed::boxed;
use liftbridge_broker::Broker;
use liftbridge_gate::{Gate, GateSession, Protocol};
use liftbridge_listener_core::{Acceptor, ClientSocket, CurrentTls, NotAccepted, Service, WatchedSocket};
use liftbridge_mqtt_state::TopicStreams;
use liftbridge_pool::{Pool, Purpose};
use liftbridge_types::HostPort;
use thiserror::Error;
use tokio::io::DuplexStream;
use tokio::net::TcpListener;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::config::MqttConfig;
use crate::connection::serve;
use crate::context::Context;
use crate::delivery::Router;
use crate::metrics::Metrics;
use crate::refusal::Reason;

const FILTERS: Purpose = Purpose {
    label: "mqtt_filters",
    refusal: "too many topic filters: unsubscribe, or raise `limits.subscriptions` of the server",
};

/// An address cannot be listened on.
#[derive(Debug, Error)]
#[error("cannot listen on {address} for MQTT's clients: {error}")]
pub struct BindError {
    address: HostPort,
    error: io::Error,
}

/// The listener for MQTT's clients.
pub struct MqttListener {
    config: MqttConfig,
    tls: Option<CurrentTls>,
    socket: Option<TcpListener>,
    address: Option<SocketAddr>,
    service: MqttService,
    stopping: CancellationToken,
}

/// Serves connections that another listener has accepted. Cheap to clone.
#[derive(Clone, Default)]
pub struct MqttService {
    context: Arc<OnceLock<Arc<Context>>>,
    tasks: TaskTracker,
    /// Cancelled when connections are closed without saving their sessions.
    cut: CancellationToken,
}

impl MqttService {
    /// Speaks MQTT on the bytes of a WebSocket. While the server starts, it ends at once.
    pub fn serve(&self, pipe: DuplexStream, gate_session: GateSession) -> BoxFuture<'static, ()> {
        let service = self.clone();
        Box::pin(self.tasks.track_future(async move {
            let Some(context) = service.context.get() else { return };
            let turns = gate_session.turns();
            let serving = Box::pin(service.cut.run_until_cancelled(serve(Arc::clone(context), pipe, gate_session)));
            match turns {
                Some(turns) => turns.take(serving).await,
                None => serving.await,
            };
        }))
    }
}

impl MqttListener {
    /// Takes the address. Clients wait until [`Self::serve`].
    ///
    /// # Errors
    /// When the address is in use, or not one of this machine.
    #[boxed]
    pub async fn bind(config: MqttConfig, tls: Option<CurrentTls>) -> Result<Self, BindError> {
        let failed = |error| BindError { address: config.address.clone(), error };
        let socket = TcpListener::bind((config.address.host.as_str(), config.address.port)).await.map_err(failed)?;
        let address = socket.local_addr().map_err(failed)?;
        Ok(Self { tls, socket: Some(socket), address: Some(address), ..Self::without_socket(config) })
    }

    /// A listener whose clients all come through [`Self::service`].
    pub fn without_socket(config: MqttConfig) -> Self {
        let service = MqttService::default();
        Self { config, tls: None, socket: None, address: None, service, stopping: CancellationToken::new() }
    }

    /// The address on which it listens.
    pub fn address(&self) -> Option<SocketAddr> {
        self.address
    }

    /// For the HTTP listener.
    pub fn service(&self) -> MqttService {
        self.service.clone()
    }

    /// Serves clients from now on.
    pub fn serve(&mut self, broker: &Broker, gate: Gate, connections_max: usize) {
        let streams = TopicStreams { default: self.config.default_stream.to_string() };
        let context = Arc::new(Context {
            config: self.config.clone(),
            broker: broker.clone(),
            router: Router::start(broker.clone(), streams.clone(), self.stopping.clone()),
            streams,
            filters: Pool::of_places(FILTERS, self.config.filters_max),
            metrics: Metrics::new(),
            stopping: self.stopping.clone(),
        });
        self.service.context.get_or_init(|| Arc::clone(&context));
        let Some(socket) = self.socket.take() else { return };
        let limiter = gate.connection_limiter(Protocol::Mqtt, connections_max);
        let MqttService { tasks, cut, .. } = self.service();
        let acceptor = Arc::new(Acceptor { gate, limiter, tls: self.tls.clone(), tasks, cut });
        let accepting = acceptor.accept_each(socket, TcpService(context));
        self.service.tasks.spawn(self.stopping.clone().run_until_cancelled_owned(accepting));
    }

    /// Disconnects all clients, and saves their sessions for at most `grace`. The broker must still run.
    pub async fn stop(&self, grace: Duration) {
        self.stopping.cancel();
        self.service.tasks.close();
        let _ = timeout(grace, self.service.tasks.wait()).await;
        self.service.cut.cancel();
    }
}

struct TcpService(Arc<Context>);

impl Service for TcpService {
    const NAME: &str = "mqtt";
    const PROTOCOL: Protocol = Protocol::Mqtt;

    /// Its CONNACK tells it of the limit.
    fn keeps_surplus_client(&self) -> bool {
        true
    }

    fn on_not_accepted(&self, peer: SocketAddr, reason: NotAccepted) {
        let refusal = match reason {
            NotAccepted::TooMany => Reason::Quota.because("`limits.connections` is reached"),
            NotAccepted::Handshake(error) => {
                Reason::ProtocolError.because(format_args!("the TLS handshake failed: {error}"))
            }
        };
        self.0.metrics.on_closed(&peer.to_string(), &refusal);
    }

    async fn serve(&self, socket: ClientSocket, _: SocketAddr, session: GateSession) {
        match socket {
            ClientSocket::Plain(stream) => {
                serve(Arc::clone(&self.0), WatchedSocket::new(stream, &session), session).await
            }
            ClientSocket::Tls(stream) => {
                serve(Arc::clone(&self.0), WatchedSocket::new(stream, &session), session).await
            }
        }
    }
}
