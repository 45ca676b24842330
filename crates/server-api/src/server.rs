//! The gRPC server as the main program uses it: bind, serve, stop.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_boxed::boxed;
use liftbridge_broker::Broker;
use liftbridge_diagnostics::Inspector;
use liftbridge_gate::{Gate, Protocol};
use liftbridge_links::{Links, LinksConfig};
use liftbridge_listener::{BindError, HttpFlavor, Lifetime, Listener, ListenerConfig, LocalSocket, Tls};

use crate::AlternateAddresses;
use crate::grpc::{ApiService, GrpcServer};

/// The address at which clients are served, and the limits.
#[derive(Clone, Debug)]
pub struct ServerConfig {
    /// The address of the API, `host:port`. With port 0 the system chooses one.
    pub grpc_address: String,
    /// What clients are told if they connect to one of these addresses.
    pub alternate_addresses: AlternateAddresses,
    /// The certificates; `None` = no encryption.
    pub tls: Option<Arc<Tls>>,
    /// How many API connections there may be at the same time.
    pub connections_max: usize,
    /// How many bytes the key, value and headers of one message may have together.
    pub message_bytes_max: usize,
    /// The links to other clusters. They run for as long as the API is served.
    pub links: LinksConfig,
    /// What operators can learn about the process.
    pub inspector: Arc<Inspector>,
    /// What every request passes. It must be attached to the broker before [`Server::serve`].
    pub gate: Gate,
    /// The socket that serves the API to a superuser; `None` = there is none.
    pub local_socket: Option<PathBuf>,
}

/// The gRPC listener and its services.
#[derive(Debug)]
pub struct Server {
    config: ServerConfig,
    /// `None` after serving has started.
    grpc_listener: Option<Listener>,
    grpc_address: SocketAddr,
    grpc: Option<GrpcServer>,
    lifetime: Lifetime,
}

impl Server {
    /// Binds the listener. Clients wait until [`Server::serve`].
    ///
    /// # Errors
    /// When the server cannot listen on an address.
    #[boxed]
    pub async fn bind(config: ServerConfig) -> Result<Self, BindError> {
        let grpc_config = ListenerConfig {
            name: "grpc",
            flavor: HttpFlavor::Http2,
            limiter: config.gate.connection_limiter(Protocol::Grpc, config.connections_max),
            takes_turns: true,
            refusal: b"",
            tls: config.tls.clone(),
        };
        let grpc_listener = Listener::bind(&config.grpc_address, grpc_config).await?;
        let grpc_address = grpc_listener.address();
        Ok(Self { config, grpc_listener: Some(grpc_listener), grpc_address, grpc: None, lifetime: Lifetime::default() })
    }

    /// The address of the API.
    pub fn grpc_address(&self) -> SocketAddr {
        self.grpc_address
    }

    /// The steps of its stop. A listener that shares them stops with this one.
    pub fn lifetime(&self) -> &Lifetime {
        &self.lifetime
    }

    /// Starts to answer the API's calls for this broker. If the broker is not ready yet, the health service says so.
    /// Call this again when the broker is ready.
    #[boxed]
    pub async fn serve(&mut self, broker: &Broker) {
        let grpc = match self.grpc.take() {
            Some(grpc) => grpc,
            None => {
                let (gate, inspector) = (self.config.gate.clone(), Arc::clone(&self.config.inspector));
                let links = Links::new(broker.clone(), self.config.links.clone(), None);
                self.lifetime
                    .tasks
                    .spawn(self.lifetime.stopping.clone().run_until_cancelled_owned(Arc::clone(&links).run()));
                let service = ApiService::new(broker.clone(), links, gate, inspector, self.lifetime.clone());
                GrpcServer::new(service, self.config.message_bytes_max, self.config.alternate_addresses.clone()).await
            }
        };
        grpc.set_serving(broker.ready().is_ok()).await;
        if let Some(listener) = self.grpc_listener.take() {
            self.lifetime.tasks.spawn(listener.run(self.lifetime.clone(), grpc.clone()));
            let following = grpc.clone().follow_cluster();
            self.lifetime.tasks.spawn(self.lifetime.stopping.clone().run_until_cancelled_owned(following));
            self.serve_local_socket(&grpc);
        }
        self.grpc = Some(grpc);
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
