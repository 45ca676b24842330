//! The network between this server and the others of its cluster: bind, serve, stop.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_boxed::boxed;
use liftbridge_broker::{PeerFrames, Peers};
use liftbridge_listener::{BindError, HttpFlavor, Lifetime, Listener, ListenerConfig};
use liftbridge_pool::{ConnectionLimiter, Purpose};

use crate::dial::Dialer;
use crate::greeting::GreetingService;
use crate::inbox::Inbox;
use crate::links::Links;
use crate::local::LocalPeer;
use crate::pairs::Pairs;
use crate::peers::LinkedPeers;
use crate::secret::ClusterSecret;
use crate::serve::PeerListenerServer;
use crate::service::PeerService;
use crate::session::Trust;
use crate::strangers::Strangers;
use crate::tls::PeerTls;

const CONNECTIONS: Purpose = Purpose {
    label: "peer_connections",
    refusal: "too many connections to the port for other servers: only the cluster's servers should reach it",
};

/// The listener for other servers, and how they authenticate.
#[derive(Clone, Debug)]
pub struct PeerConfig {
    /// The address to listen on, `host:port`. With port 0 the system chooses one.
    pub address: String,
    /// How many connections there may be at the same time. Clients that only claim to be a server count, too.
    pub connections_max: usize,
    /// The name that the administrators gave the cluster.
    pub namespace: String,
    /// The secret that all servers of the cluster share.
    pub secret: Option<ClusterSecret>,
    /// The certificates that servers show each other.
    pub tls: Option<Arc<PeerTls>>,
}

/// The listener for other servers and the links to them.
#[derive(Debug)]
pub struct PeerNetwork {
    address: SocketAddr,
    pub(crate) peers: LinkedPeers,
    lifetime: Lifetime,
}

impl PeerNetwork {
    /// Binds the listener and accepts other servers. Until the broker has set its id and opened its inbox, they are
    /// told to ask again.
    ///
    /// # Errors
    /// When the server cannot listen on the address.
    #[boxed]
    pub async fn bind(config: PeerConfig) -> Result<Self, BindError> {
        let listener_config = ListenerConfig {
            name: "peer",
            flavor: HttpFlavor::Http2,
            limiter: ConnectionLimiter::by_address(CONNECTIONS, config.connections_max),
            takes_turns: false,
            refusal: b"",
            tls: config.tls.as_ref().map(|tls| tls.listening()),
        };
        let listener = Listener::bind(&config.address, listener_config).await?;
        let address = listener.address();
        let lifetime = Lifetime::default();
        let trust = Arc::new(Trust { secret: config.secret.clone(), certificates: config.tls.is_some() });
        let local = Arc::new(LocalPeer::new(config.namespace));
        let strangers = Arc::new(Strangers::default());
        let dialer = Dialer {
            local: Arc::clone(&local),
            secret: config.secret,
            tls: config.tls,
            lifetime: lifetime.clone(),
            strangers: Arc::clone(&strangers),
        };
        let inbox = Inbox::default();
        let telling = inbox.clone();
        let pairs = Arc::new(Pairs::new(move |peer, event| telling.on_link(peer, event)));
        let links = Arc::new(Links::new(dialer, Arc::clone(&pairs)));
        let peers = LinkedPeers { local: Arc::clone(&local), inbox: inbox.clone(), links: Arc::clone(&links) };
        let service = PeerService { inbox, pairs, links, stopping: lifetime.stopping.clone() };
        let greeting = GreetingService { local, trust, misled: Arc::default(), strangers };
        let server = PeerListenerServer::new(greeting, service);
        lifetime.tasks.spawn(listener.run(lifetime.clone(), server));
        Ok(Self { address, peers, lifetime })
    }

    /// The address of the listener.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The broker's interface to the other servers.
    pub fn peers(&self) -> Arc<dyn Peers> {
        Arc::new(self.peers.clone())
    }

    /// The interface to the other servers for the NATS endpoint beside the broker.
    pub fn frames(&self) -> Arc<dyn PeerFrames> {
        Arc::new(self.peers.clone())
    }

    /// Accepts no more connections and ends the open ones. Cuts what has not ended after `grace`.
    pub async fn stop(&self, grace: Duration) {
        self.lifetime.end(grace).await;
    }
}
