//! Accepts connections: limits their number and does the TLS handshake. The accept loop never waits for a client.

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::future::BoxFuture;
use liftbridge_boxed::boxed;
use liftbridge_broker::Broker;
use liftbridge_gate::{ConnectionInfo, Gate, GateSession, Protocol, Transport};
use liftbridge_listener_core::{CurrentTls, accept_tls, client_certificate};
use liftbridge_mqtt_state::TopicStreams;
use liftbridge_pool::{ConnectionLimiter, ConnectionPermit, Pool, Purpose};
use liftbridge_types::HostPort;
use thiserror::Error;
use tokio::io::DuplexStream;
use tokio::net::{TcpListener, TcpStream};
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
            let turns = gate_session.place().map(|place| place.turns().clone());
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
        let acceptor = Arc::new(Acceptor { context, gate, limiter, tls: self.tls.clone(), service: self.service() });
        self.service.tasks.spawn(self.stopping.clone().run_until_cancelled_owned(async move {
            acceptor.limiter.accept_each("mqtt", &socket, |stream, peer| acceptor.admit(stream, peer)).await;
        }));
    }

    /// Disconnects all clients, and saves their sessions for at most `grace`. The broker must still run.
    pub async fn stop(&self, grace: Duration) {
        self.stopping.cancel();
        self.service.tasks.close();
        let _ = timeout(grace, self.service.tasks.wait()).await;
        self.service.cut.cancel();
    }
}

struct Acceptor {
    context: Arc<Context>,
    gate: Gate,
    limiter: ConnectionLimiter,
    tls: Option<CurrentTls>,
    service: MqttService,
}

impl Acceptor {
    fn admit(self: &Arc<Self>, stream: TcpStream, peer: SocketAddr) {
        let Some(place) = self.limiter.arrive(peer.ip()) else {
            let refusal = Reason::Quota.because("`limits.connections` is reached");
            return self.context.metrics.on_closed(&peer.to_string(), &refusal);
        };
        let acceptor = Arc::clone(self);
        let cut = self.service.cut.child_token();
        self.service.tasks.spawn(place.turns().clone().take(async move {
            tokio::select! {
                biased;
                () = acceptor.receive(stream, place.clone(), peer) => {}
                () = place.until_over() => {}
                () = cut.cancelled() => {}
            }
        }));
    }

    async fn receive(&self, stream: TcpStream, place: ConnectionPermit, peer: SocketAddr) {
        let _ = stream.set_nodelay(true);
        let context = Arc::clone(&self.context);
        let visit = |transport: Transport<'_>| {
            self.gate.visit_at(Some(place), ConnectionInfo { protocol: Protocol::Mqtt, transport })
        };
        let Some(tls) = &self.tls else { return serve(context, stream, visit(Transport::Plain(peer))).await };
        match accept_tls(tls, stream).await {
            Ok(stream) => {
                let gate_session = visit(Transport::Tls(peer, client_certificate(&stream)));
                serve(context, stream, gate_session).await;
            }
            Err(error) => {
                let refusal = Reason::ProtocolError.because(format_args!("the TLS handshake failed: {error}"));
                context.metrics.on_closed(&peer.to_string(), &refusal);
            }
        }
    }
}
