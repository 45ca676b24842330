//! The simulated network between the brokers of one process, and the faults that tests can give it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use liftbridge_partition::{PartitionLinks, PartitionMessage};
use liftbridge_types::BrokerId;
use parking_lot::{Condvar, Mutex};
use tokio::sync::{Notify, mpsc};
use tokio::time::Instant;

use crate::peers::calls::{Answer, Call};
use crate::peers::{Join, JoinAnswer, PeerError, PeerFuture, PeerInbox, Peers};
use crate::{Publish, PublishError, PublishReply};

/// The network that connects all servers. The address of a server is its id.
#[derive(Default)]
pub(super) struct Network {
    pub(super) inboxes: Mutex<BTreeMap<BrokerId, Arc<dyn PeerInbox>>>,
    /// Notified when a server asks to join through a server that cannot be reached.
    pub(super) asked_in_vain: Notify,
    /// The servers that are cut off from all others.
    pub(super) gone: Mutex<BTreeSet<BrokerId>>,
    /// The server that stops applying the metadata as soon as it learns of a new server.
    pub(super) stuck: Mutex<Option<BrokerId>>,
    pub(super) unstuck: Condvar,
    /// Whether messages between partitions are lost.
    pub(super) loses_partitions: AtomicBool,
    /// The server that gets no messages of raft, so that its metadata stays behind.
    pub(super) behind: Mutex<Option<BrokerId>>,
}

impl Network {
    pub(super) fn inbox(&self, from: &BrokerId, to: &BrokerId) -> Option<Arc<dyn PeerInbox>> {
        let gone = self.gone.lock();
        if gone.contains(from) || gone.contains(to) {
            return None;
        }
        self.inboxes.lock().get(to).cloned()
    }

    pub(super) fn cut_off(&self, id: &BrokerId) {
        self.gone.lock().insert(id.clone());
        let inboxes = self.inboxes.lock().clone();
        for (other, inbox) in inboxes.iter().filter(|(other, _)| *other != id) {
            inbox.on_link(id, false);
            inboxes[id].on_link(other, false);
        }
    }

    pub(super) fn let_back(&self, id: &BrokerId) {
        self.gone.lock().remove(id);
        let inboxes = self.inboxes.lock().clone();
        for (other, inbox) in inboxes.iter().filter(|(other, _)| *other != id) {
            inbox.on_link(id, true);
            inboxes[id].on_link(other, true);
        }
    }
}

/// The connection of one server to the others.
pub(super) struct Wire {
    network: Arc<Network>,
    me: OnceLock<BrokerId>,
    /// Forwarded publishes for each broker, in their order.
    forwarded: Mutex<BTreeMap<BrokerId, mpsc::UnboundedSender<Forwarded>>>,
}

type Forwarded = (Arc<dyn PeerInbox>, Publish, PublishReply);

impl fmt::Debug for Wire {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Wire").field("me", &self.me).finish_non_exhaustive()
    }
}

impl Wire {
    pub(super) fn new(network: Arc<Network>) -> Self {
        Self { network, me: OnceLock::new(), forwarded: Mutex::default() }
    }

    fn to(&self, to: &BrokerId) -> Result<Arc<dyn PeerInbox>, PeerError> {
        let inbox = self.me.get().and_then(|me| self.network.inbox(me, to));
        inbox.ok_or_else(|| PeerError::NotSent { peer: to.as_str().to_owned(), reason: "cut off".to_owned() })
    }
}

impl PartitionLinks for Wire {
    fn send(&self, to: &BrokerId, message: PartitionMessage) {
        if let Ok(inbox) = self.to(to)
            && !self.network.loses_partitions.load(Ordering::SeqCst)
        {
            inbox.on_partition_message(self.me.get().unwrap(), message);
        }
    }

    fn is_linked(&self, to: &BrokerId) -> bool {
        self.to(to).is_ok()
    }
}

impl Peers for Wire {
    fn introduce(&self, id: &BrokerId, _cluster_id: Option<&str>) {
        self.me.get_or_init(|| id.clone());
    }

    fn open(&self, inbox: Arc<dyn PeerInbox>) {
        let me = self.me.get().expect("it was introduced").clone();
        let others = self.network.inboxes.lock().clone();
        self.network.inboxes.lock().insert(me.clone(), Arc::clone(&inbox));
        for (other, others_inbox) in others.iter().filter(|(other, _)| **other != me) {
            inbox.on_link(other, true);
            others_inbox.on_link(&me, true);
        }
    }

    fn set_peers(&self, _peers: &BTreeMap<BrokerId, String>) {
        let mut stuck = self.network.stuck.lock();
        while stuck.is_some() && stuck.as_ref() == self.me.get() {
            self.network.unstuck.wait(&mut stuck);
        }
    }

    fn send_metadata(&self, to: &BrokerId, message: Bytes) {
        if let Some(inbox) = self.to(to).ok().filter(|_| self.network.behind.lock().as_ref() != Some(to)) {
            inbox.on_metadata_message(self.me.get().unwrap(), message);
        }
    }

    fn join(&self, address: &str, request: Join) -> PeerFuture<'_, JoinAnswer> {
        let inbox = self.to(&BrokerId::new(address).unwrap());
        if inbox.is_err() {
            self.network.asked_in_vain.notify_one();
        }
        Box::pin(async move { Ok(inbox?.join(request).await) })
    }

    fn call(&self, to: &BrokerId, call: Call) -> PeerFuture<'_, Answer> {
        let inbox = self.to(to);
        let peer = to.to_string();
        Box::pin(async move {
            let answer = tokio::time::timeout(call.timeout(), inbox?.answer(call)).await;
            let answer = answer.map_err(|_| PeerError::Unknown { peer: peer.clone(), reason: "late".to_owned() })?;
            answer.ok_or(PeerError::NotSent { peer, reason: "gone".to_owned() })
        })
    }

    fn publish(&self, to: &BrokerId, request: Publish, reply: PublishReply) {
        match self.to(to) {
            Ok(inbox) => {
                let mut forwarded = self.forwarded.lock();
                let queue = forwarded.entry(to.clone()).or_insert_with(|| {
                    let (sender, mut queued) = mpsc::unbounded_channel::<Forwarded>();
                    tokio::spawn(async move {
                        while let Some((inbox, request, reply)) = queued.recv().await {
                            inbox.publish(request, reply, Instant::now()).await;
                        }
                    });
                    sender
                });
                let _ = queue.send((inbox, request, reply));
            }
            Err(_) => reply.answer(Err(PublishError::NotLeader)),
        }
    }
}
