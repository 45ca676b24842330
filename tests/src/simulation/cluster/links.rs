//! A server's connections to the others, for its partitions. Their messages go to the outbox.

use std::collections::BTreeSet;
use std::sync::Arc;

use liftbridge_broker::{PartitionLinks, PartitionMessage};
use liftbridge_replication::Body;
use liftbridge_types::BrokerId;
use parking_lot::Mutex;

use super::medium::Witness;
use super::outbox::Outbox;
use super::words::{Packet, PartitionKey, Said, Vouching, server};

/// A server's connections.
#[derive(Debug)]
pub(super) struct Links {
    outbox: Outbox,
    witness: Arc<Witness>,
    up: Mutex<BTreeSet<BrokerId>>,
}

impl Links {
    /// All connections are closed at first.
    pub(super) fn new(outbox: Outbox, witness: Arc<Witness>) -> Arc<Self> {
        Arc::new(Self { outbox, witness, up: Mutex::default() })
    }

    /// Opens or closes a connection. Returns whether that is a change.
    pub(super) fn set(&self, to: &BrokerId, is_up: bool) -> bool {
        let mut up = self.up.lock();
        if is_up { up.insert(to.clone()) } else { up.remove(to) }
    }
}

impl PartitionLinks for Links {
    fn send(&self, to: &BrokerId, PartitionMessage { stream, partition, message }: PartitionMessage) {
        let key = PartitionKey { stream, partition };
        if let Body::Position { durable_end, .. } | Body::Progress { durable_end, .. } = message.body {
            self.witness.on_vouched(key, Vouching::Confirming, durable_end);
        }
        let packet = Packet::Partition(key, message);
        self.outbox.say(Said::Packet { to: server(to), packet });
    }

    fn is_linked(&self, to: &BrokerId) -> bool {
        self.up.lock().contains(to)
    }
}
