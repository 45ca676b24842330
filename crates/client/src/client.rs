//! The handle through which programs use the cluster, and the state that its clones share. Each kind of operation has
//! its own module.

use std::path::Path;
use std::sync::Arc;

use crate::builder::ClientBuilder;
use crate::cluster::{Address, ClusterMetadata, Connections, MetadataCache, Reach, Router};
use crate::error::{CallError, ConnectError};
use crate::limits::Limits;
use crate::publish::Publisher;

/// A connection to a cluster. Cheap to clone; clones share connections, metadata and publish streams.
#[derive(Clone, Debug)]
pub struct Client {
    router: Arc<Router>,
    publisher: Arc<Publisher>,
}

impl Client {
    /// Starts to set up a client. It finds its cluster through these addresses (`host:port`; the port defaults to
    /// 9292).
    pub fn builder<A: Into<String>>(addresses: impl IntoIterator<Item = A>) -> ClientBuilder {
        ClientBuilder::new(addresses)
    }

    /// Starts to set up a client of the server with this data directory, through the socket `admin.sock` in it. The
    /// client is a superuser there, and uses neither TLS nor credentials.
    ///
    /// It connects to no other server. A call that only another server can answer, such as a subscription to a
    /// partition that it leads, fails with [`Code::PermissionDenied`](crate::Code::PermissionDenied).
    pub fn local(data_directory: impl AsRef<Path>) -> ClientBuilder {
        ClientBuilder::local(data_directory.as_ref())
    }

    /// With `is_for_login`, a broker that refuses the client counts as one that answers.
    pub(crate) async fn connect(
        seeds: Vec<Address>,
        connections: Connections,
        limits: Limits,
        is_for_login: bool,
    ) -> Result<Self, ConnectError> {
        let reach = connections.reach(is_for_login);
        let router = Arc::new(Router::new(MetadataCache::new(seeds.clone(), reach), connections, limits));
        let client = Self { publisher: Arc::new(Publisher::new(Arc::clone(&router))), router };
        let mut failure = ConnectError::NoAddresses;
        for (tried, seed) in (1..).zip(&seeds) {
            let Err(last) = client.probe(seed, reach).await else { return Ok(client) };
            // All brokers have the same users and rules, and each further try would count as a failed login.
            match last.is_denied() && !last.never_sent {
                true if is_for_login => return Ok(client),
                true => return Err(ConnectError::Unreachable { tried: 1, last }),
                false => failure = ConnectError::Unreachable { tried, last },
            }
        }
        Err(failure)
    }

    async fn probe(&self, seed: &Address, reach: Reach) -> Result<(), CallError> {
        reach.check(seed)?;
        if reach == Reach::Socket {
            self.router.cache().note_local(self.id_of_server(seed).await?, seed.clone());
        }
        self.router.probe(seed).await
    }

    /// How many connections this client has made so far. After a failover, the same address can lead to another
    /// cluster. So check again what you remember of the cluster, such as its schemas, when this number has changed.
    pub fn connection_count(&self) -> u64 {
        self.router.connection_count()
    }

    pub(crate) fn router(&self) -> &Arc<Router> {
        &self.router
    }

    pub(crate) fn publisher(&self) -> &Arc<Publisher> {
        &self.publisher
    }

    /// Describes the brokers of the cluster and the given `streams`. Without stream names, it describes all streams.
    /// Streams that do not exist are missing from the answer.
    ///
    /// # Errors
    /// When no broker answers, or the broker that answers refuses.
    pub async fn fetch_metadata(&self, streams: &[&str]) -> Result<ClusterMetadata, CallError> {
        self.router.fetch_metadata(streams.iter().map(|&name| name.to_owned()).collect()).await
    }

    /// Waits until every published message is acknowledged or given up, and ends the publish streams. Only after this
    /// it is certain that messages published with [`crate::AckPolicy::None`] have left this process.
    pub async fn close(self) {
        self.publisher.close().await;
    }
}
