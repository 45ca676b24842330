//! An embedded NATS server, for installations without one. It speaks the core protocol, so every NATS client can
//! use it.
//!
//! It has the listener and the clients, and delivers messages between clients here and at the cluster's other
//! servers. A [`MessageSink`](crate::MessageSink) hands the messages to streams.
//!
//! This is our own implementation because no library was found to build on. The one maintained crate for the
//! protocol, `watermelon-proto`, is the client's half: it parses what servers send and writes what clients send.

mod authorization;
mod client_options;
mod config;
mod connect_urls;
mod connection;
mod dismissals;
mod dispatcher;
mod info;
mod listener;
mod login_requirements;
mod message;
mod metrics;
mod neighbours;
mod operation;
mod outbox;
mod outlet;
mod permissions;
mod refusal;
mod router;
mod session;
mod shared_budget;
mod subscribers;
mod subscription;
mod terms;
#[cfg(test)]
mod testing;
mod unfinished;
mod violation;

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use liftbridge_boxed::boxed;
use liftbridge_broker::Broker;
use liftbridge_gate::{Gate, Protocol};
use thiserror::Error;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

pub use authorization::{Authorization, EndpointSecret, EndpointUser};
pub use config::{EndpointConfig, EndpointLimits, EndpointTls, HandshakeFirst};
pub use connect_urls::AdvertisedAddress;
pub use info::NATS_SERVER;
pub use listener::SinkFactory;
pub use message::Message as NatsMessage;
pub use outlet::{Outlet, Receivers};
pub use permissions::{Permissions, SubjectRules};
pub use subscribers::Subscribers;

use crate::LogThrottle;
use crate::Network;
use connect_urls::ConnectUrls;
use connection::ConnectionRules;
use dismissals::Dismissals;
use dispatcher::Dispatch;
use info::Info;
use listener::Acceptor;
use login_requirements::LoginRequirements;
use metrics::Traffic;
use neighbours::Neighbours;
use neighbours::inbox::NeighbourInbox;
use router::Router;
use session::SessionConfig;
use terms::CurrentTerms;

/// The endpoint cannot listen on the configured address.
#[derive(Debug, Error)]
#[error("cannot listen on `{address}` for NATS clients: {error}")]
pub struct EndpointError {
    /// The address.
    pub address: String,
    /// The reason.
    #[source]
    pub error: io::Error,
}

/// A NATS server inside this process.
#[derive(Debug)]
pub struct Endpoint {
    config: EndpointConfig,
    gate: Gate,
    address: SocketAddr,
    /// `None` = clients are being served already, or it has no socket.
    listener: Option<TcpListener>,
    /// Set once it serves clients.
    acceptor: Option<Arc<Acceptor>>,
    dispatch: Dispatch,
    terms: Arc<CurrentTerms>,
    rules: Arc<ConnectionRules>,
    tasks: TaskTracker,
}

impl Endpoint {
    /// Begins to listen on the address. Clients wait in the system's queue until [`Endpoint::serve`]. Call this before
    /// the broker starts, because links to other servers come up from then on. All clients pass `gate`.
    ///
    /// # Errors
    /// When the endpoint cannot listen on the address.
    #[boxed]
    pub async fn bind(config: EndpointConfig, gate: Gate) -> Result<Self, EndpointError> {
        let failed = |error| EndpointError { address: config.address.clone(), error };
        let listener = TcpListener::bind(&config.address).await.map_err(failed)?;
        let address = listener.local_addr().map_err(failed)?;
        Ok(Self { listener: Some(listener), ..Self::at(address, config, gate) })
    }

    /// An endpoint whose clients all come through [`Self::serve_local`].
    pub fn without_socket(config: EndpointConfig, gate: Gate) -> Self {
        Self::at(SocketAddr::from((Ipv4Addr::LOCALHOST, 0)), config, gate)
    }

    fn at(address: SocketAddr, config: EndpointConfig, gate: Gate) -> Self {
        let own_url = config.advertised.as_ref().map(|advertised| Arc::from(advertised.text(address)));
        let terms = Info::new(&config, address, ConnectUrls::new(own_url.clone()));
        let terms = Arc::new(CurrentTerms::new(&config, terms));
        let dispatch = Dispatch {
            router: Arc::new(Router::new(gate.clone())),
            neighbours: Arc::new(Neighbours::new(config.frames.clone(), own_url)),
            traffic: Arc::new(Traffic::new()),
        };
        let tasks = TaskTracker::new();
        let ending = CancellationToken::new();
        if let Some(frames) = &config.frames {
            frames.open(Arc::new(NeighbourInbox::new(dispatch.clone(), Arc::clone(&terms))));
            let (neighbours, ending) = (Arc::clone(&dispatch.neighbours), ending.clone());
            tasks.spawn(async move { ending.run_until_cancelled(neighbours.tell_what_is_missing()).await });
        }
        let rules = Arc::new(ConnectionRules {
            admission_time_max: config.authorization_time_max,
            ping_interval: config.ping_interval,
            write_time_max: config.write_time_max,
            dismissals: Dismissals::default(),
            ending,
            cut: CancellationToken::new(),
            readers: TaskTracker::new(),
        });
        Self { config, gate, address, listener: None, acceptor: None, dispatch, terms, rules, tasks }
    }

    /// The address that the endpoint listens on.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The endpoint's subscribers, as a network that streams publish to.
    pub fn network(&self) -> Arc<dyn Network> {
        Arc::new(Subscribers::new(self.dispatch.clone()))
    }

    /// The same, for JetStream's API.
    pub fn subscribers(&self) -> Subscribers {
        Subscribers::new(self.dispatch.clone())
    }

    /// Begins to accept clients. They are told the server's id and the cluster's id. Each client's messages go to
    /// its own sink. Does nothing when called a second time.
    pub fn serve(&mut self, server_id: &str, cluster_id: &str, sink: SinkFactory) {
        if self.acceptor.is_some() {
            return;
        }
        let limits = self.config.limits;
        self.terms.change(|terms| {
            terms.info.call(server_id, cluster_id);
            true
        });
        let acceptor = Acceptor {
            terms: Arc::clone(&self.terms),
            limits,
            session: Arc::new(SessionConfig {
                gate: self.gate.clone(),
                limits,
                unanswered_pings_max: self.config.unanswered_pings_max,
                subscription_budget: shared_budget::for_subscriptions(limits.subscription_bytes_of_all_max),
            }),
            rules: Arc::clone(&self.rules),
            dispatch: self.dispatch.clone(),
            budget: shared_budget::for_deliveries(limits.delivery_bytes_max),
            sink,
            limiter: self.gate.connection_limiter(Protocol::Nats, limits.connections_max),
            client_count: AtomicU64::new(0),
            slow_told: LogThrottle::default(),
        };
        let acceptor = self.acceptor.insert(Arc::new(acceptor));
        if let Some(listener) = self.listener.take() {
            self.tasks.spawn(Arc::clone(acceptor).run(listener, self.tasks.clone()));
        }
    }

    /// Serves a client in this process, with all rights. Before [`Self::serve`], it closes the connection.
    pub async fn serve_local(&self, stream: impl AsyncRead + AsyncWrite + Unpin) {
        if let Some(acceptor) = &self.acceptor {
            acceptor.serve_local(stream, self.address).await;
        }
    }

    /// Sends clients to other servers whenever this broker has lost its cluster, until the endpoint stops.
    pub fn follow_cluster(&self, broker: Broker) {
        let terms = Arc::clone(&self.terms);
        let rules = Arc::clone(&self.rules);
        let following = async move {
            loop {
                broker.until_cluster_is_lost().await;
                set_cluster_lost(&terms, &rules, true);
                broker.until_cluster_is_found().await;
                set_cluster_lost(&terms, &rules, false);
            }
        };
        self.tasks.spawn(self.rules.ending.clone().run_until_cancelled_owned(following));
    }

    /// Changes the users and the TLS settings. Clients that the new settings do not admit are disconnected. Clients
    /// whose permissions change are disconnected as well and have to connect again. A warning names each requirement
    /// that is dropped: a password or token, TLS, or a client certificate.
    pub fn readmit(&self, authorization: Authorization, tls: Option<EndpointTls>) {
        let now = LoginRequirements::of(&authorization, tls.as_ref());
        let mut dropped = Vec::new();
        self.terms.change(|terms| {
            dropped = LoginRequirements::of(&terms.authorization, terms.tls.as_ref()).dropped(now);
            terms.info.ask_for(&authorization, tls.as_ref());
            (terms.authorization, terms.tls) = (authorization, tls);
            true
        });
        for demand in dropped {
            tracing::warn!("NATS clients are let in without {demand} from now on, as the configuration has it");
        }
    }

    /// Begins to stop. Clients are told that the server stops, new clients are refused, and nothing more is read.
    /// Returns when all messages that were read are on their way. Answers and messages still reach the clients.
    pub async fn begin_stop(&self) {
        self.tell_of_stop();
        self.rules.readers.close();
        self.rules.readers.wait().await;
    }

    /// Closes the connections once everything that waits for their clients is written. Clients that take longer
    /// than `grace` to read it are cut off.
    pub async fn stop(&self, grace: Duration) {
        self.tell_of_stop();
        self.rules.ending.cancel();
        self.tasks.close();
        if tokio::time::timeout(grace, self.tasks.wait()).await.is_err() {
            self.rules.cut.cancel();
            self.tasks.wait().await;
        }
    }
    fn tell_of_stop(&self) {
        self.terms.change(|terms| !std::mem::replace(&mut terms.info.is_stopping, true));
    }
}

fn set_cluster_lost(terms: &CurrentTerms, rules: &ConnectionRules, is_lost: bool) {
    // The addresses come first, because a client needs them when it leaves.
    terms.change(|terms| std::mem::replace(&mut terms.info.connect_urls.is_cluster_lost, is_lost) != is_lost);
    rules.dismissals.set_cluster_lost(is_lost);
}

#[cfg(test)]
mod tests;
