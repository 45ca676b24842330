//! What readiness checks are told while a node starts, and when its clients should use other servers.

use std::time::Duration;

use liftbridge_metadata_raft::{DiskSpeed, Partition as AgreedPartition, RaftStatus};

use crate::broker::Broker;
use crate::cluster::Readiness;

/// How long the other servers may take to register this one. After that, it can be asked what it knows. They need
/// less time to elect a controller when all servers start together.
const REGISTRATION_TIMEOUT: Duration = Duration::from_secs(2);

impl Broker {
    /// Whether the broker takes requests. For that, it must be registered, have its partitions open, and not be
    /// stopping.
    ///
    /// # Errors
    /// Returns the reason why it does not take requests.
    pub fn ready(&self) -> Result<(), String> {
        let node = &self.node;
        if !node.member.lifecycle.is_running() {
            return Err("server is shutting down".to_owned());
        }
        if let Some(failure) = node.member.metadata.failure() {
            return Err(format!("metadata log failed: {failure}"));
        }
        match *node.member.readiness.borrow() {
            Readiness::Unregistered => Err(match node.member.no_majority() {
                Some(why) => format!("not registered with the cluster yet: {why}"),
                None => "not registered with the cluster yet".to_owned(),
            }),
            Readiness::Opening => Err("partitions are being opened".to_owned()),
            Readiness::Opened => Err("the cluster has not heard of this server yet".to_owned()),
            Readiness::Started => Ok(()),
        }
    }

    /// Whether this server is fit for new clients. A slow disk is fit if most others are slow too, or a load balancer
    /// would have no server left.
    ///
    /// # Errors
    /// Returns what is wrong with the disk, or that this server has lost its cluster.
    pub fn check_fitness(&self) -> Result<(), String> {
        let member = &self.node.member;
        match member.disk.speed() {
            DiskSpeed::Hung => Err("the disk of the data directory hangs".to_owned()),
            DiskSpeed::Slow if member.is_disk_marked() => Err("the disk of the data directory is slow".to_owned()),
            DiskSpeed::Slow | DiskSpeed::Normal => member.check_contact(),
        }
    }

    /// Whether clients should use other servers, because no controller answers this one, or because its links to
    /// several servers are broken. The others may be down, so a client that insists is still served.
    pub fn has_lost_cluster(&self) -> bool {
        self.node.member.contact.is_lost()
    }

    /// Returns as soon as [`Self::has_lost_cluster`] is true.
    pub async fn until_cluster_is_lost(&self) {
        self.node.member.contact.until_lost().await;
    }

    /// Returns as soon as [`Self::has_lost_cluster`] is false.
    pub async fn until_cluster_is_found(&self) {
        self.node.member.contact.until_found().await;
    }

    /// Whether clients are told of the partition's leader. They are not if that is this server, and another replica may
    /// lead by now without its knowledge.
    pub fn names_as_leader(&self, partition: &AgreedPartition) -> bool {
        let may_be_replaced = partition.leader.as_ref() == Some(self.id()) && partition.replicas.len() > 1;
        !(may_be_replaced && self.is_out_of_touch())
    }

    /// Whether this server has lost its cluster, and its metadata may be out of date. It is not if only links to other
    /// servers than the controller are broken.
    pub fn is_out_of_touch(&self) -> bool {
        self.has_lost_cluster() && self.node.member.is_cut_off()
    }

    /// Whether clients have to use other servers, because the disk hangs and the lease is over.
    pub fn is_out_of_service(&self) -> bool {
        self.node.member.disk.is_out_of_service()
    }

    /// Returns as soon as [`Self::is_out_of_service`] is true.
    pub async fn until_out_of_service(&self) {
        self.node.member.disk.until_out_of_service().await;
    }

    /// Returns when this server loses its cluster or goes out of service. An outage that has begun already does not
    /// count, so a client that comes back all the same can stay. It has to leave again when another server takes
    /// over a partition, because the others may have sent it back here for that one.
    pub async fn until_clients_must_leave(&self) {
        let member = &self.node.member;
        let disk_hangs = async {
            member.disk.until_in_service().await;
            member.disk.until_out_of_service().await;
        };
        let cluster_is_lost = async {
            member.contact.until_found().await;
            member.contact.until_lost().await;
        };
        tokio::select! {
            biased;
            () = disk_hangs => {}
            () = cluster_is_lost => {}
            () = member.contact.deposed_while_lost.notified() => {}
        }
    }

    /// The number of this server's replicas that have a leader to catch up with, and are not in sync yet.
    pub fn replicas_catching_up(&self) -> usize {
        let (id, (_, streams)) = (&self.node.member.id, self.node.member.metadata.streams());
        let led = streams.iter().flat_map(|stream| &stream.partitions).filter(|it| it.leader.is_some() && !it.paused);
        led.filter(|partition| partition.replicas.contains(id) && !partition.isr.contains(id)).count()
    }

    /// Returns when the other servers have had enough time to register this one and have not. Never returns for a
    /// server that knows of no cluster yet, because it has nothing to answer.
    pub async fn kept_waiting(&self) {
        tokio::time::sleep(REGISTRATION_TIMEOUT).await;
        let was_member = self.node.member.metadata.state().brokers().get(&self.node.member.id).is_some();
        let RaftStatus { alone, .. } = *self.node.member.raft_status.borrow();
        if !was_member || alone || self.node.member.is_registered() {
            std::future::pending::<()>().await;
        }
        self.node.member.contact.set_lost(true);
    }
}
