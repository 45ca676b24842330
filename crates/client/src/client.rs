//! The handle through which programs use the cluster, and the state that its clones share. Each kind of operation has
//! its own module.

use std::sync::Arc;

use crate::builder::ClientBuilder;
use crate::cluster::{Address, ClusterMetadata, Connections, Router};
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

    pub(crate) async fn connect(
        seeds: Vec<Address>,
        connections: Connections,
        limits: Limits,
    ) -> Result<Self, ConnectError> {
        let tried = seeds.len();
        let router = Arc::new(Router::new(seeds.clone(), connections, limits));
        let mut last = None;
        for seed in &seeds {
            match router.probe(seed).await {
                Ok(()) => {
                    let publisher = Arc::new(Publisher::new(Arc::clone(&router)));
                    return Ok(Self { router, publisher });
                }
                Err(error) => last = Some(error),
            }
        }
        Err(last.map_or(ConnectError::NoAddresses, |last| ConnectError::Unreachable { tried, last }))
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
