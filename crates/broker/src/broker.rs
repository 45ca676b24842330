//! The handle through which gRPC, HTTP and NATS call the broker. Each operation has a file of its own.

use std::sync::Arc;

use liftbridge_types::BrokerId;

use crate::cluster::Patience;
use crate::node::Node;
use crate::shared_tables::SharedTables;

/// A running broker. Cheap to clone; every clone is the same broker.
#[derive(Clone, Debug)]
pub struct Broker {
    pub(crate) node: Arc<Node>,
    /// How long a caller of this handle waits for an answer.
    pub(crate) patience: Patience,
}

/// What operators ask of a broker: about members, leaders, replicas and keys. See [`Broker::admin`].
#[derive(Clone, Copy, Debug)]
pub struct AdminCalls<'a> {
    pub(crate) broker: &'a Broker,
    pub(crate) node: &'a Arc<Node>,
}

/// Stores and fetches cursors, and the positions of consumer groups. See [`Broker::cursors`].
#[derive(Clone, Copy, Debug)]
pub struct CursorCalls<'a> {
    pub(crate) broker: &'a Broker,
    pub(crate) node: &'a Arc<Node>,
}

/// What members of consumer groups ask of a broker. See [`Broker::groups`].
#[derive(Clone, Copy, Debug)]
pub struct GroupCalls<'a> {
    pub(crate) broker: &'a Broker,
    pub(crate) node: &'a Arc<Node>,
}

/// What only the Kafka listener asks of a broker. See [`Broker::kafka`].
#[derive(Clone, Copy, Debug)]
pub struct KafkaCalls<'a> {
    pub(crate) broker: &'a Broker,
    pub(crate) node: &'a Arc<Node>,
}

impl Broker {
    /// The handle on a node.
    pub(crate) fn of(node: Arc<Node>) -> Self {
        Self { node, patience: Patience::Unsaid }
    }

    /// The calls of the room `admin`.
    pub fn admin(&self) -> AdminCalls<'_> {
        AdminCalls { broker: self, node: &self.node }
    }

    /// The calls of the room `read/cursors`.
    pub fn cursors(&self) -> CursorCalls<'_> {
        CursorCalls { broker: self, node: &self.node }
    }

    /// The calls of the room `read/groups`.
    pub fn groups(&self) -> GroupCalls<'_> {
        GroupCalls { broker: self, node: &self.node }
    }

    /// The calls of the room `kafka`.
    pub fn kafka(&self) -> KafkaCalls<'_> {
        KafkaCalls { broker: self, node: &self.node }
    }

    /// The tables and pools that all users share, for health, the metrics and the log.
    pub fn shared_tables(&self) -> &SharedTables {
        &self.node.shared_tables
    }

    /// This broker's id. The id stored on the volume wins over an id that was configured later.
    pub fn id(&self) -> &BrokerId {
        &self.node.member.id
    }

    /// The id of its cluster. No other cluster has the same one.
    pub fn cluster_id(&self) -> String {
        self.node.member.metadata.state().cluster_id().to_owned()
    }

    /// Waits until this server must stop, for example because it was removed from the cluster. Returns the reason in
    /// one line. The caller should then stop the server.
    pub async fn expelled(&self) -> String {
        self.node.member.expelled().await
    }
}

#[cfg(test)]
mod tests;
