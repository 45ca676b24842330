//! The identity that this server presents to its peers, as far as it is known yet.

use std::sync::OnceLock;

use liftbridge_types::BrokerId;

/// This server as its peers see it. The listener starts before the server has read its id from the data directory.
#[derive(Debug)]
pub(crate) struct LocalPeer {
    namespace: String,
    id: OnceLock<BrokerId>,
    cluster_id: OnceLock<String>,
}

impl LocalPeer {
    /// A server of this namespace whose id is not known yet.
    pub(crate) fn new(namespace: String) -> Self {
        Self { namespace, id: OnceLock::new(), cluster_id: OnceLock::new() }
    }

    /// Sets the server's id. Has no effect if the id is set already.
    pub(crate) fn introduce(&self, id: BrokerId) {
        self.id.get_or_init(|| id);
    }

    /// Sets the server's cluster. Has no effect if it is set already, because a server never changes its cluster
    /// while it runs.
    pub(crate) fn belongs_to(&self, cluster_id: String) {
        self.cluster_id.get_or_init(|| cluster_id);
    }

    /// The name that the administrators gave the cluster.
    pub(crate) fn namespace(&self) -> &str {
        &self.namespace
    }

    /// The server's id; `None` while it is not known.
    pub(crate) fn id(&self) -> Option<&BrokerId> {
        self.id.get()
    }

    /// The id of the server's cluster; empty while it belongs to none.
    pub(crate) fn cluster_id(&self) -> &str {
        self.cluster_id.get().map_or("", String::as_str)
    }

    /// Whether this server may talk to a server of that cluster. It may also do so while one of the two does not know
    /// its cluster yet.
    pub(crate) fn may_know(&self, other_cluster_id: &str) -> bool {
        let own = self.cluster_id();
        own.is_empty() || other_cluster_id.is_empty() || own == other_cluster_id
    }
}
