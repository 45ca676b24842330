//! What readiness checks are told while a node starts.

use std::time::Duration;

use liftbridge_metadata_raft::RaftStatus;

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
    }
}
