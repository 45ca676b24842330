//! The server of clients as the main program uses it: bind, serve, stop.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_broker::Broker;
use liftbridge_gate::{Door, Gate};
use tokio::sync::SetOnce;

use crate::diagnostics::{Diagnostics, Inspector};
use crate::grpc::{ApiService, GrpcServer};
use crate::http::{self, Api, Console, ConsoleConfig, HttpApiConfig, HttpServer, HttpState, HttpTls};
use crate::lifetime::Lifetime;
use crate::listener::{BindError, Listener, ListenerConfig};
use crate::local_socket::LocalSocket;
use crate::metrics_page::MetricsPage;
use crate::tls::{Protocol, Tls};

/// The addresses at which clients are served, and the limits.
#[derive(Clone, Debug)]
pub struct ServerConfig {
    /// The address of the API, `host:port`. With port 0 the system chooses one.
    pub grpc_address: String,
    /// The address of the HTTP listener; `None` = there is none.
    pub http_address: Option<String>,
    /// How many connections to it there may be at the same time.
    pub http_connections_max: usize,
    /// Its routes for publishing and reading; `None` = it serves only health and metrics.
    pub http_api: Option<HttpApiConfig>,
    /// Its web console; `None` = there is none.
    pub console: Option<ConsoleConfig>,
    /// The certificates of both listeners; `None` = no encryption.
    pub tls: Option<Arc<Tls>>,
    /// How the HTTP listener uses them.
    pub http_tls: HttpTls,
    /// How many API connections there may be at the same time.
    pub connections_max: usize,
    /// How many bytes the key, value and headers of one message may have together.
    pub message_bytes_max: usize,
    /// The metrics of the process.
    pub metrics: MetricsPage,
    /// What else operators can learn about the process.
    pub diagnostics: Arc<dyn Diagnostics>,
    /// Whether `/metrics` needs no right.
    pub are_metrics_open: bool,
    /// What every request passes. It must be attached to the broker before [`Server::serve`].
    pub gate: Gate,
    /// The socket that serves the API to a superuser; `None` = there is none.
    pub local_socket: Option<PathBuf>,
}

/// The listeners and their services.
#[derive(Debug)]
pub struct Server {
    config: ServerConfig,
    /// `None` after serving has started.
    grpc_listener: Option<Listener>,
    grpc_address: SocketAddr,
    grpc: Option<GrpcServer>,
    http_address: Option<SocketAddr>,
    backend: Arc<SetOnce<Broker>>,
    inspector: Arc<Inspector>,
    lifetime: Lifetime,
}

impl Server {
    /// Binds the listeners. From now on health and metrics are answered. API clients wait until [`Server::serve`].
    ///
    /// # Errors
    /// When the server cannot listen on an address.
    pub async fn bind(config: ServerConfig) -> Result<Self, BindError> {
        let grpc_config = ListenerConfig {
            name: "grpc",
            protocol: Protocol::Http2,
            entrance: config.gate.entrance(Door::Grpc, config.connections_max),
            takes_turns: true,
            refusal: b"",
            tls: config.tls.clone(),
        };
        let grpc_listener = Listener::bind(&config.grpc_address, grpc_config).await?;
        let mut server = Self {
            grpc_address: grpc_listener.address(),
            grpc_listener: Some(grpc_listener),
            grpc: None,
            http_address: None,
            backend: Arc::default(),
            inspector: Inspector::new(config.metrics.clone(), Arc::clone(&config.diagnostics)),
            lifetime: Lifetime::default(),
            config,
        };
        server.serve_http().await?;
        Ok(server)
    }

    async fn serve_http(&mut self) -> Result<(), BindError> {
        let Some(address) = &self.config.http_address else { return Ok(()) };
        let config = ListenerConfig {
            name: "http",
            protocol: Protocol::Http { takes_certificates: self.config.http_tls == HttpTls::Mutual },
            entrance: self.config.gate.entrance(Door::Http, self.config.http_connections_max),
            takes_turns: true,
            refusal: http::REFUSAL,
            tls: self.config.tls.clone().filter(|_| self.config.http_tls != HttpTls::None),
        };
        let listener = Listener::bind(address, config).await?;
        self.http_address = Some(listener.address());
        let is_on_loopback = listener.address().ip().is_loopback();
        let (backend, lifetime) = (&self.backend, &self.lifetime);
        let new_api = |config| {
            Api::new(config, self.config.message_bytes_max, is_on_loopback, Arc::clone(backend), lifetime.clone())
        };
        let api = self.config.http_api.clone().map(new_api);
        let console = self.config.console.clone().map(|config| {
            let (api, is_encrypted) = (new_api(HttpApiConfig::default()), self.config.http_tls != HttpTls::None);
            Console::new(
                config,
                api,
                (is_on_loopback, is_encrypted),
                self.config.gate.clone(),
                Arc::clone(&self.inspector),
            )
        });
        let state = HttpState {
            backend: Arc::clone(&self.backend),
            lifetime: self.lifetime.clone(),
            inspector: Arc::clone(&self.inspector),
            gate: self.config.gate.clone(),
            are_metrics_open: self.config.are_metrics_open,
            catch_up: Arc::default(),
        };
        let server = HttpServer::new(state, api, console, self.config.http_tls);
        self.lifetime.tasks.spawn(listener.run(self.lifetime.clone(), server));
        Ok(())
    }

    /// The address of the API.
    pub fn grpc_address(&self) -> SocketAddr {
        self.grpc_address
    }

    /// The address of the HTTP listener.
    pub fn http_address(&self) -> Option<SocketAddr> {
        self.http_address
    }

    /// Starts to answer the API's calls for this broker. If the broker is not ready yet, the health service says so.
    /// Call this again when the broker is ready.
    pub async fn serve(&mut self, broker: Broker) {
        let grpc = match self.grpc.take() {
            Some(grpc) => grpc,
            None => {
                let (gate, inspector) = (self.config.gate.clone(), Arc::clone(&self.inspector));
                let service = ApiService::new(broker.clone(), gate, inspector, self.lifetime.clone());
                GrpcServer::new(service, self.config.message_bytes_max).await
            }
        };
        grpc.set_serving(broker.ready().is_ok()).await;
        if let Some(listener) = self.grpc_listener.take() {
            self.lifetime.tasks.spawn(listener.run(self.lifetime.clone(), grpc.clone()));
            self.serve_local_socket(&grpc);
        }
        self.grpc = Some(grpc);
        // A second call has the same broker, so ignore the error.
        let _ = self.backend.set(broker);
    }

    /// The server runs without the socket if it cannot make it, for example because the path is too long.
    fn serve_local_socket(&self, grpc: &GrpcServer) {
        let Some(path) = &self.config.local_socket else { return };
        match LocalSocket::bind(path) {
            Ok(socket) => drop(self.lifetime.tasks.spawn(socket.run(self.lifetime.clone(), grpc.clone()))),
            Err(error) => tracing::warn!(path = %path.display(), %error, "`liftbridge-admin --local` will not work"),
        }
    }

    /// Makes the health service report that clients should use other servers. Everything is still served.
    pub async fn begin_to_leave(&self) {
        if let Some(grpc) = &self.grpc {
            grpc.set_serving(false).await;
        }
        self.lifetime.leaving.cancel();
    }

    /// Starts to stop. The server accepts no more connections, requests or messages, and finishes what has started.
    /// Subscriptions go on until the broker ends them.
    pub async fn begin_stop(&self) {
        self.begin_to_leave().await;
        self.lifetime.stopping.cancel();
    }

    /// Waits until every accepted message is answered. Call this after [`Server::begin_stop`]. It takes as long as
    /// the messages need to be stored, and as the clients need to read the answers.
    pub async fn publishes_answered(&self) {
        self.lifetime.publishes.close();
        self.lifetime.publishes.wait().await;
    }

    /// Stops the server. Cuts clients that are still connected after `grace`.
    pub async fn stop(&self, grace: Duration) {
        self.begin_stop().await;
        self.lifetime.end(grace).await;
    }
}

#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
mod tests;
