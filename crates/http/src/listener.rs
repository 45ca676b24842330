//! The HTTP listener as the main program uses it.

use std::net::SocketAddr;
use std::sync::Arc;

use liftbridge_boxed::boxed;
use liftbridge_broker::Broker;
use liftbridge_diagnostics::Inspector;
use liftbridge_gate::{Gate, Protocol};
use liftbridge_listener::{BindError, HttpFlavor, Lifetime, Listener, ListenerConfig, Tls};
use tokio::sync::SetOnce;

use crate::console::{Console, ConsoleConfig};
use crate::context::{Api, HttpApiConfig};
use crate::mqtt_socket::ServeMqtt;
use crate::serve::{HttpServer, HttpState, HttpTls, REFUSAL};

/// The address of the HTTP listener, what it offers, and its limits.
#[derive(Clone, Debug)]
pub struct HttpConfig {
    /// `host:port`. With port 0 the system chooses one.
    pub address: String,
    /// How many connections there may be at the same time.
    pub connections_max: usize,
    /// Whether only local clients reach it although its address is not loopback, as behind a container's port.
    /// The listener of the schema registry ignores this.
    pub counts_as_loopback: bool,
    /// The routes for publishing and reading; `None` = it serves only health and metrics.
    pub api: Option<HttpApiConfig>,
    /// The web console; `None` = there is none.
    pub console: Option<ConsoleConfig>,
    /// MQTT over WebSocket; `None` = there is none.
    pub mqtt: Option<ServeMqtt>,
    /// The server's certificates, if it has any.
    pub certificates: Option<Arc<Tls>>,
    /// How the listener uses them.
    pub tls: HttpTls,
    /// How many bytes the key, value and headers of one message may have together.
    pub message_bytes_max: usize,
    /// What operators can learn about the process.
    pub inspector: Arc<Inspector>,
    /// Whether `/metrics` needs no right.
    pub are_metrics_open: bool,
    /// What every request passes. It must be attached to the broker before [`HttpListener::serve`].
    pub gate: Gate,
}

impl HttpConfig {
    async fn listen(&self, name: &'static str) -> Result<Listener, BindError> {
        let config = ListenerConfig {
            name,
            flavor: HttpFlavor::Http { takes_certificates: self.tls == HttpTls::Mutual },
            limiter: self.gate.connection_limiter(Protocol::Http, self.connections_max),
            takes_turns: true,
            refusal: REFUSAL,
            tls: self.certificates.clone().filter(|_| self.tls != HttpTls::None),
        };
        Listener::bind(&self.address, config).await
    }
}

/// Whether only local clients reach a listener on `host`. `is_declared_local` is the setting `http.loopback`.
pub fn counts_as_loopback(host: &str, is_declared_local: bool) -> bool {
    is_declared_local || liftbridge_types::is_loopback(host)
}

/// A running HTTP listener.
#[derive(Debug)]
pub struct HttpListener {
    address: SocketAddr,
    backend: Arc<SetOnce<Broker>>,
}

impl HttpListener {
    /// Binds the address, and answers health and metrics from now on. It stops with `lifetime`.
    ///
    /// # Errors
    /// When the server cannot listen on the address.
    #[boxed]
    pub async fn bind(config: HttpConfig, lifetime: &Lifetime) -> Result<Self, BindError> {
        let listener = config.listen("http").await?;
        let HttpConfig { tls, message_bytes_max, inspector, are_metrics_open, gate, .. } = config;
        let is_encrypted = tls != HttpTls::None;
        let bound = Self { address: listener.address(), backend: Arc::default() };
        let is_on_loopback = counts_as_loopback(&bound.address.ip().to_string(), config.counts_as_loopback);
        let new_api =
            |config| Api::new(config, message_bytes_max, is_on_loopback, Arc::clone(&bound.backend), lifetime.clone());
        let console = config.console.map(|config| {
            let api = new_api(HttpApiConfig::default());
            Console::new(config, api, is_encrypted, gate.clone(), Arc::clone(&inspector))
        });
        let state = HttpState {
            backend: Arc::clone(&bound.backend),
            lifetime: lifetime.clone(),
            inspector,
            gate,
            are_metrics_open,
            catch_up: Arc::default(),
        };
        let server = HttpServer::new(state, config.api.map(new_api), console, config.mqtt, tls);
        lifetime.tasks.spawn(listener.run(lifetime.clone(), server));
        Ok(bound)
    }

    /// Binds the address for the REST API of schemas alone.
    ///
    /// # Errors
    /// When the server cannot listen on the address.
    #[boxed]
    pub async fn bind_registry(config: HttpConfig, lifetime: &Lifetime) -> Result<Self, BindError> {
        let listener = config.listen("schemas").await?;
        let bound = Self { address: listener.address(), backend: Arc::default() };
        let is_on_loopback = liftbridge_types::is_loopback(&bound.address.ip().to_string());
        let backend = Arc::clone(&bound.backend);
        let api = config.api.unwrap_or_default();
        let api = Api::new(api, config.message_bytes_max, is_on_loopback, backend, lifetime.clone());
        lifetime.tasks.spawn(listener.run(lifetime.clone(), HttpServer::of_registry(config.gate, api, config.tls)));
        Ok(bound)
    }

    /// The address that was bound, with its real port.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Answers for this broker from now on.
    pub fn serve(&self, broker: &Broker) {
        // A second call has the same broker, so ignore the error.
        let _ = self.backend.set(broker.clone());
    }
}
