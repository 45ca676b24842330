//! The members of the raft group, and which raft id belongs to which broker and data directory. No raft id is given
//! out twice.

use std::collections::BTreeMap;

use liftbridge_types::BrokerId;

use crate::node_id::{DirectoryId, RaftId};

/// One member of the raft group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    /// The server's broker id.
    pub broker: BrokerId,
    /// Its data directory.
    pub directory: DirectoryId,
    /// The address where other servers reach it.
    pub peer_address: Option<String>,
    /// Whether it votes. A learner only receives the log.
    pub voter: bool,
    /// Whether its broker was removed, so that it must leave the raft group, too.
    pub leaving: bool,
}

/// Every member of the raft group, by raft id.
///
/// Invariant: no id above [`Nodes::last_id`] was ever given out, and none is given out twice.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Nodes {
    by_id: BTreeMap<RaftId, Node>,
    last_id: RaftId,
}

impl Default for Nodes {
    fn default() -> Self {
        Self { by_id: BTreeMap::new(), last_id: RaftId::FOUNDER }
    }
}

impl Nodes {
    /// The member with this raft id.
    pub fn get(&self, id: RaftId) -> Option<&Node> {
        self.by_id.get(&id)
    }

    /// The member that runs this broker.
    pub fn of_broker(&self, broker: &BrokerId) -> Option<(RaftId, &Node)> {
        self.iter().find(|(_, node)| node.broker == *broker)
    }

    /// Every member with its raft id, ascending.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (RaftId, &Node)> {
        self.by_id.iter().map(|(id, node)| (*id, node))
    }

    /// The last raft id that was given out.
    pub fn last_id(&self) -> RaftId {
        self.last_id
    }

    pub(crate) fn insert(&mut self, id: RaftId, node: Node) {
        self.last_id = self.last_id.max(id);
        self.by_id.insert(id, node);
    }

    pub(crate) fn get_mut(&mut self, id: RaftId) -> Option<&mut Node> {
        self.by_id.get_mut(&id)
    }

    pub(crate) fn remove(&mut self, id: RaftId) -> Option<Node> {
        self.by_id.remove(&id)
    }

    /// Notes that this raft id was given out, though no server has it any more.
    pub(crate) fn note_given_out(&mut self, id: RaftId) {
        self.last_id = self.last_id.max(id);
    }
}
