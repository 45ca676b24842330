//! Passes messages, and changes of links, impairments and the lease, on to the partitions that they concern.

use std::sync::Arc;
use std::time::Duration;

use liftbridge_metadata_raft::DiskSpeed;
use liftbridge_partition::{LeaseChange, Partition, PartitionMessage, PeerEvent};
use liftbridge_replication::Impairment;
use liftbridge_types::BrokerId;
use tokio::time::Instant;

use crate::streams::LocalReplicas;

const ANSWERED_TOO_LATE: &str = "the controller answered too late";

impl LocalReplicas {
    /// Passes a message of another server on to its partition. Never blocks. A message about a partition that is not
    /// here gets no answer: the metadata of one of the two servers is behind and will catch up.
    pub(crate) fn on_partition_message(&self, from: &BrokerId, message: PartitionMessage) {
        let PartitionMessage { stream, partition, message } = message;
        if let Some(replica) = self.streams.replica(stream, partition) {
            replica.hear(PeerEvent::Message { from: from.clone(), message });
        }
    }

    /// Has a follower report its position again, now that messages reach it. It has reported while it was being opened,
    /// and the leader's answer may have been dropped. The leader would notice that only after seconds.
    pub(crate) fn on_reachable(&self, replica: &Arc<Partition>) {
        let route = replica.route();
        let state = self.member.metadata.state();
        let agreed = state.streams().get(route.stream.as_str()).and_then(|stream| stream.partition(route.partition));
        if let Some(leader) = agreed.and_then(|partition| partition.leader.as_ref())
            && *leader != self.member.id
            && self.member.peers.is_linked(leader)
        {
            replica.hear(PeerEvent::Link { to: leader.clone(), is_up: true });
        }
    }

    /// The link to another server opened or closed. Never blocks.
    pub(crate) fn on_link(&self, peer: &BrokerId, is_up: bool) {
        for stream in self.streams.all() {
            for replica in stream.replicas().filter(|replica| replica.is_replicated()) {
                replica.hear(PeerEvent::Link { to: peer.clone(), is_up });
            }
        }
    }

    /// The session with the controller has lapsed. Other brokers may by now lead the partitions led here.
    pub(crate) fn lapse(&self, why: &str) {
        self.change_lease(LeaseChange::Lapsed, why);
    }

    /// The session with the controller lapses at `end` unless it is renewed before.
    pub(crate) fn set_lease_end(&self, end: Option<Instant>) {
        self.change_lease(LeaseChange::EndsAt(self.as_elapsed(end)), ANSWERED_TOO_LATE);
    }

    /// The session with the controller continues until `end`. `None` = it has no end, because there are no other
    /// servers.
    pub(crate) fn renew_lease(&self, end: Option<Instant>) {
        self.change_lease(LeaseChange::RenewedUntil(self.as_elapsed(end)), ANSWERED_TOO_LATE);
    }

    fn as_elapsed(&self, end: Option<Instant>) -> Option<Duration> {
        // Read the clock first: the time that passes between the two readings then shortens the lease.
        let elapsed = self.clock.elapsed();
        end.map(|end| elapsed.saturating_add(end.saturating_duration_since(Instant::now())))
    }

    /// `why` is logged if the lease lapses.
    fn change_lease(&self, change: LeaseChange, why: &str) {
        self.host.change_lease(change, |is_lapsed| {
            self.lease_changes.send_replace(());
            if is_lapsed {
                tracing::info!(why, "partitions with replicas elsewhere take no publishes here");
            } else {
                tracing::info!("the controller knows this broker: partitions led here take publishes");
                self.opened.notify_waiters();
            }
        });
    }

    /// Notes which brokers the metadata shows as impaired now. Returns whether that is news.
    pub(crate) fn note_impairments(&self) -> bool {
        let state = self.member.metadata.state();
        let impaired = state.brokers().iter().filter_map(|(id, broker)| {
            let impairment = match broker.disk.speed {
                _ if broker.fenced => Impairment::Fenced,
                DiskSpeed::Hung => Impairment::HungDisk,
                _ if !state.brokers().are_linked(&self.member.id, id) => Impairment::Unreachable,
                DiskSpeed::Slow => Impairment::SlowDisk,
                DiskSpeed::Normal => return None,
            };
            Some((id.clone(), impairment))
        });
        self.host.set_impairments(Arc::new(impaired.collect()))
    }

    /// Has the partitions led here look at the noted impairments.
    pub(crate) async fn tell_leaders_of_impairments(&self) {
        for stream in self.streams.all() {
            for partition in &stream.partitions {
                if let Some(replica) = partition.leading_replica().filter(|replica| replica.is_replicated()) {
                    replica.hear(PeerEvent::Session);
                }
                tokio::task::consume_budget().await;
            }
        }
    }

    /// The task that tells the partitions of changes of the lease, so that the next heartbeat does not wait for that.
    /// The news may come late: a leader looks at the lease itself before it stores or commits anything.
    pub(crate) fn announce_lease_changes(self: &Arc<Self>) -> impl Future<Output = ()> + use<> {
        let mut changes = self.lease_changes.subscribe();
        let replicas = Arc::downgrade(self);
        async move {
            while changes.changed().await.is_ok() {
                let Some(streams) = replicas.upgrade().map(|replicas| replicas.streams.all()) else { return };
                for stream in streams {
                    for partition in &stream.partitions {
                        if let Some(replica) = partition.replica().filter(|replica| replica.is_replicated()) {
                            replica.hear(PeerEvent::Session);
                        }
                        tokio::task::consume_budget().await;
                    }
                }
            }
        }
    }
}
