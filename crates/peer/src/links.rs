//! The links to all peers, one for each.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use liftbridge_proto::v1;
use liftbridge_types::BrokerId;
use metrics::counter;
use parking_lot::RwLock;

use crate::dial::{Dialer, PeerConnection};
use crate::link::Link;
use crate::metrics::PEER_MESSAGES_DROPPED;
use crate::outbox::{NotTaken, Priority};
use crate::pairs::Pairs;

/// The approximate size of a message without its payload.
const MESSAGE_OVERHEAD_BYTES: usize = 128;

/// The links to every peer.
#[derive(Debug)]
pub(crate) struct Links {
    pub(crate) dialer: Dialer,
    pairs: Arc<Pairs>,
    links: RwLock<BTreeMap<BrokerId, Arc<Link>>>,
}

impl Links {
    /// Starts without links. `pairs` is told about the connections of later links.
    pub(crate) fn new(dialer: Dialer, pairs: Arc<Pairs>) -> Self {
        Self { dialer, pairs, links: RwLock::default() }
    }

    /// Sets the peers and their addresses. Starts, moves and ends links as needed.
    pub(crate) fn set_peers(&self, peers: &BTreeMap<BrokerId, String>) {
        let stopping = &self.dialer.lifetime.stopping;
        let mut links = self.links.write();
        links.retain(|peer, link| {
            let stays = peers.contains_key(peer);
            if !stays {
                link.end();
            }
            stays
        });
        for (peer, address) in peers {
            match links.get(peer) {
                Some(link) => link.move_to(address),
                None => {
                    let link = Arc::new(Link::new(peer.clone(), address.clone(), stopping.child_token()));
                    let running = Arc::clone(&link).run(self.dialer.clone(), Arc::clone(&self.pairs));
                    self.dialer.lifetime.tasks.spawn(running);
                    links.insert(peer.clone(), link);
                }
            }
        }
    }

    /// Sends a message, or drops it if it cannot be sent now. Returns whether it was accepted. Never waits.
    pub(crate) fn send(&self, to: &BrokerId, priority: Priority, message: v1::LinkMessage) -> bool {
        let bytes = payload_bytes(&message) + MESSAGE_OVERHEAD_BYTES;
        let taken = match self.links.read().get(to) {
            Some(link) => link.outbox.push(priority, message, bytes),
            None => Err(NotTaken::Down),
        };
        if let Err(reason) = taken {
            let reason = match reason {
                NotTaken::Down => "down",
                NotTaken::Full => "full",
            };
            counter!(PEER_MESSAGES_DROPPED, "reason" => reason).increment(1);
        }
        taken.is_ok()
    }

    /// The link to this peer.
    pub(crate) fn get(&self, to: &BrokerId) -> Option<Arc<Link>> {
        self.links.read().get(to).cloned()
    }

    /// The connection for calls to this peer; `None` while there is none.
    pub(crate) fn connection(&self, to: &BrokerId) -> Option<Arc<PeerConnection>> {
        self.links.read().get(to)?.connection()
    }

    /// Called when something was heard from this peer.
    pub(crate) fn heard(&self, peer: &BrokerId) {
        if let Some(link) = self.links.read().get(peer) {
            link.heard();
        }
    }
}

fn payload_bytes(message: &v1::LinkMessage) -> usize {
    use v1::link_message::Message;
    use v1::replication_message::Body;
    let total = |batches: &[Bytes]| batches.iter().map(Bytes::len).sum();
    match &message.message {
        Some(Message::Raft(bytes) | Message::Endpoint(bytes)) => bytes.len(),
        Some(Message::Replication(message)) => match &message.body {
            Some(Body::Append(append)) => total(&append.batches) + append.producers.len(),
            Some(Body::Repair(repair)) => total(&repair.batches),
            _ => 0,
        },
        None => 0,
    }
}
