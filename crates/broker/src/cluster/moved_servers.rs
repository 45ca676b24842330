//! Servers whose address differs from the committed one. They report their new address themselves. To commit an
//! address takes a majority of servers that reach each other, and if most servers moved at once, they would never
//! form one.
//!
//! Also servers that have joined while this one was away. If one of them is the controller, this server has to answer
//! it before it can learn of it from the metadata.

use std::collections::BTreeMap;

use liftbridge_metadata_raft::{ClusterState, DirectoryId, Node};
use liftbridge_types::BrokerId;
use parking_lot::Mutex;

/// The addresses that servers reported themselves.
#[derive(Debug, Default)]
pub(crate) struct MovedServers {
    moves: Mutex<BTreeMap<BrokerId, Move>>,
    /// The members that the controller has named, until the metadata here has them.
    named: Mutex<BTreeMap<BrokerId, String>>,
}

#[derive(Debug)]
struct Move {
    /// The committed address at the time of the report. Once another address is committed, that one applies.
    from: Option<String>,
    to: String,
}

impl MovedServers {
    /// A server reports its address. Returns whether the address is news. Only a member is believed; it is recognised
    /// by the data directory that it had when it was let in.
    pub(crate) fn note(&self, state: &ClusterState, id: &BrokerId, directory: &DirectoryId, address: &str) -> bool {
        let is_meant = |node: &&Node| node.broker == *id && node.directory == *directory;
        let member = state.nodes().iter().map(|(_, node)| node).find(is_meant);
        member.is_some_and(|node| self.note_member(node, address))
    }

    fn note_member(&self, node: &Node, address: &str) -> bool {
        let mut moves = self.moves.lock();
        if node.peer_address.as_deref() == Some(address) {
            // The server is back at its committed address. What it, or a copy of it, reported in between no longer
            // applies.
            return moves.remove(&node.broker).is_some();
        }
        let moved = Move { from: node.peer_address.clone(), to: address.to_owned() };
        let before = moves.insert(node.broker.clone(), moved);
        before.is_none_or(|before| before.to != address)
    }

    /// The controller has named the members of the cluster.
    pub(crate) fn note_named(&self, members: BTreeMap<BrokerId, String>) {
        *self.named.lock() = members;
    }

    /// The addresses of all members of the cluster except `me`.
    pub(crate) fn addresses(&self, state: &ClusterState, me: &BrokerId) -> BTreeMap<BrokerId, String> {
        let others = state.nodes().iter().map(|(_, node)| node).filter(|node| node.broker != *me);
        let mut named = self.named.lock();
        named.retain(|id, _| id != me && state.nodes().of_broker(id).is_none());
        others.filter_map(|node| Some((node.broker.clone(), self.address(node)?))).chain(named.clone()).collect()
    }

    fn address(&self, node: &Node) -> Option<String> {
        let mut moves = self.moves.lock();
        match moves.get(&node.broker) {
            Some(moved) if moved.from == node.peer_address => return Some(moved.to.clone()),
            // If this entry stayed, it would apply again once the server's earlier address is committed again.
            Some(_outdated) => drop(moves.remove(&node.broker)),
            None => {}
        }
        node.peer_address.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_that_only_the_controller_knows_gets_a_link() {
        let (servers, state) = (MovedServers::default(), ClusterState::founded("c".to_owned()));
        let [me, new] = ["a", "d"].map(|id| (BrokerId::new(id).unwrap(), format!("{id}:1")));
        servers.note_named(BTreeMap::from([me.clone(), new.clone()]));
        assert_eq!(servers.addresses(&state, &me.0), BTreeMap::from([new]));
    }

    fn member(address: &str) -> Node {
        Node {
            broker: BrokerId::new("b").unwrap(),
            directory: DirectoryId::new(&"b".repeat(22)).unwrap(),
            peer_address: Some(address.to_owned()),
            voter: true,
            leaving: false,
        }
    }

    #[test]
    fn a_server_that_is_back_where_it_was_is_looked_for_there() {
        let moved = MovedServers::default();
        assert!(!moved.note_member(&member("old"), "old"));
        assert!(moved.note_member(&member("old"), "new"));
        assert!(!moved.note_member(&member("old"), "new"), "that is known");
        assert_eq!(moved.address(&member("old")).as_deref(), Some("new"));
        assert!(moved.note_member(&member("old"), "old"));
        assert_eq!(moved.address(&member("old")).as_deref(), Some("old"));
    }

    #[test]
    fn a_reported_address_no_longer_applies_once_another_address_was_committed() {
        let moved = MovedServers::default();
        assert!(moved.note_member(&member("old"), "new"));
        for agreed in ["new", "old"] {
            assert_eq!(moved.address(&member(agreed)).as_deref(), Some(agreed));
        }
    }
}
