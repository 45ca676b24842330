//! This server as a member of its cluster: its id, its copy of the metadata, its links, and how far its start or stop
//! has come. A member knows no partition.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use liftbridge_metadata_raft::{BrokerLife, DiskSpeed, Metadata, Part, RaftStatus};
use liftbridge_types::{BrokerId, BrokerIncarnation};
use tokio::sync::watch;

use crate::cluster::agreement::Agreement;
use crate::cluster::contact::Contact;
use crate::cluster::moved_servers::MovedServers;
use crate::cluster::progress::Progress;
use crate::cluster::{Lifecycle, Readiness};
use crate::disk_watch::DiskWatch;
use crate::peers::calls::PeerCall;
use crate::peers::{PeerError, PeerInbox, Peers};

/// This server as a member of its cluster.
#[derive(Debug)]
pub(crate) struct ClusterMember {
    pub(crate) id: BrokerId,
    pub(crate) metadata: Metadata,
    pub(crate) agreement: Agreement,
    pub(crate) peers: Arc<dyn Peers>,
    pub(crate) contact: Contact,
    pub(crate) disk: Arc<DiskWatch>,
    /// Answers the calls that this server makes to itself. Unset until it answers other servers.
    inbox: OnceLock<Arc<dyn PeerInbox>>,
    pub(crate) moved_servers: MovedServers,
    /// This server's role in the metadata's raft group, and the controller it knows.
    pub(crate) raft_status: watch::Receiver<RaftStatus>,
    pub(crate) lifecycle: Lifecycle,
    /// How far the start has come.
    pub(crate) readiness: watch::Sender<Readiness>,
    /// This broker's incarnation. Unset until the cluster has registered the broker.
    incarnation: OnceLock<BrokerIncarnation>,
    /// Whether the controller has not answered for a whole session timeout.
    cut_off: AtomicBool,
    /// Whether this broker is leaving. Then it sends no more heartbeats.
    leaving: AtomicBool,
    /// Why this server must stop; `None` while it may run.
    expulsion: watch::Sender<Option<String>>,
}

impl ClusterMember {
    /// From now on `inbox` answers the calls to this server.
    pub(crate) fn open(&self, inbox: Arc<dyn PeerInbox>) {
        self.peers.open(Arc::clone(self.inbox.get_or_init(|| inbox)));
    }

    /// Makes a call to a server, such as the leader of a partition. It may be this one.
    pub(crate) async fn ask<C: PeerCall>(&self, to: &BrokerId, call: C) -> Result<C::Answer, PeerError> {
        let Some(inbox) = self.inbox.get().filter(|_| *to == self.id) else { return self.peers.ask(to, call).await };
        let gone = || PeerError::NotSent { peer: to.to_string(), reason: "it has stopped".to_owned() };
        inbox.answer(call.into()).await.and_then(C::answer_in).ok_or_else(gone)
    }

    /// A member that has not registered yet. `carried_out` reports how far this server has followed the metadata log.
    pub(crate) fn new(
        id: BrokerId,
        metadata: Metadata,
        peers: Arc<dyn Peers>,
        raft_status: watch::Receiver<RaftStatus>,
        carried_out: Progress,
        disk: Arc<DiskWatch>,
    ) -> Self {
        Self {
            id,
            agreement: Agreement::new(metadata.clone(), Arc::clone(&peers), raft_status.clone(), carried_out),
            metadata,
            peers,
            contact: Contact::default(),
            disk,
            inbox: OnceLock::new(),
            moved_servers: MovedServers::default(),
            raft_status,
            lifecycle: Lifecycle::default(),
            readiness: watch::Sender::new(Readiness::Unregistered),
            incarnation: OnceLock::new(),
            cut_off: AtomicBool::new(false),
            leaving: AtomicBool::new(false),
            expulsion: watch::Sender::new(None),
        }
    }

    /// Notes that the cluster has registered this broker. Its partitions are opened next.
    pub(crate) fn on_registered(&self, incarnation: BrokerIncarnation) {
        self.incarnation.get_or_init(|| incarnation);
        self.readiness.send_replace(Readiness::Opening);
        self.contact.set_lost(false);
    }

    /// This broker's incarnation; `None` until the cluster has registered it.
    pub(crate) fn incarnation(&self) -> Option<BrokerIncarnation> {
        self.incarnation.get().copied()
    }

    /// This broker's id and incarnation. Before the registration, the incarnation is a number that no broker has.
    pub(crate) fn broker_life(&self) -> BrokerLife {
        BrokerLife { id: self.id.clone(), incarnation: self.incarnation().unwrap_or_default() }
    }

    /// Whether the partitions on this server are open. Until then, a stream that is not found may still exist.
    pub(crate) fn has_opened(&self) -> bool {
        *self.readiness.borrow() >= Readiness::Opened
    }

    /// Whether the cluster knows this incarnation of the broker.
    pub(crate) fn is_registered(&self) -> bool {
        *self.readiness.borrow() > Readiness::Unregistered
    }

    /// The controller, as far as this server knows.
    pub(crate) fn controller(&self) -> Option<BrokerId> {
        let raft_status = self.raft_status.borrow();
        match raft_status.part {
            Part::Controller => Some(self.id.clone()),
            Part::Member | Part::Removed => raft_status.controller.as_ref().map(|controller| controller.broker.clone()),
        }
    }

    /// Whether this server has peers but no contact to the controller, or the cluster does not know this incarnation
    /// of the broker yet. A server that is out of service for its disk learns nothing from the controller either.
    pub(crate) fn is_cut_off(&self) -> bool {
        let has_no_news = self.cut_off.load(Ordering::Relaxed) || self.disk.is_out_of_service();
        (has_no_news || !self.is_registered()) && !self.raft_status.borrow().alone
    }

    /// Whether the metadata says that this server's disk is slow or hung.
    pub(crate) fn is_disk_marked(&self) -> bool {
        self.metadata.state().brokers().get(&self.id).is_some_and(|broker| broker.disk.speed != DiskSpeed::Normal)
    }

    /// Whether a handover must not wait for commits, because they wait for this server's disk. When most disks are
    /// slow, none is marked, and only maintenance is reason enough.
    pub(crate) fn must_hand_over_unsettled(&self) -> bool {
        let is_in_maintenance = self.metadata.state().brokers().get(&self.id).is_some_and(|it| it.is_in_maintenance);
        self.is_disk_marked() || is_in_maintenance && self.disk.speed() != DiskSpeed::Normal
    }

    /// Notes whether the controller has not answered for a whole session timeout.
    pub(crate) fn note_cut_off(&self, is_cut_off: bool) {
        self.cut_off.store(is_cut_off, Ordering::Relaxed);
    }

    /// Notes that this broker gives its leaderships away and stops. Returns `false` if it was leaving already.
    pub(crate) fn begin_leaving(&self) -> bool {
        !self.leaving.swap(true, Ordering::SeqCst)
    }

    /// Whether this broker gives its leaderships away and stops.
    pub(crate) fn is_leaving(&self) -> bool {
        self.leaving.load(Ordering::SeqCst)
    }

    /// Whether this broker sends heartbeats to the controller.
    pub(crate) fn sends_heartbeats(&self) -> bool {
        !self.is_leaving() && self.expulsion.borrow().is_none()
    }

    /// Records that this server must stop, and why.
    pub(crate) fn expel(&self, reason: String) {
        self.expulsion.send_if_modified(|known| {
            let is_news = known.is_none();
            if is_news {
                tracing::error!(reason, "this server must stop");
                *known = Some(reason);
            }
            is_news
        });
    }

    /// Why this server must stop; `None` while it may run.
    pub(crate) fn expulsion(&self) -> Option<String> {
        self.expulsion.borrow().clone()
    }

    /// Waits until this server must stop. Returns the reason.
    pub(crate) async fn expelled(&self) -> String {
        let mut expulsion = self.expulsion.subscribe();
        let known = expulsion.wait_for(Option::is_some).await.map(|reason| reason.clone());
        known.ok().flatten().unwrap_or_default()
    }

    /// Tells the links the ids and addresses of the other servers, as far as this one knows them.
    pub(crate) fn tell_peers(&self) {
        let peers = self.moved_servers.addresses(&self.metadata.state(), &self.id);
        self.peers.set_peers(&peers);
    }
}
