//! Moves leaderships to other brokers while clients publish, so that no publish fails. First, new messages wait in a
//! queue. Then all accepted messages are committed. Only then another broker becomes the leader, and the queue is
//! forwarded to it.

use std::sync::{Arc, Weak};
use std::time::Duration;

use liftbridge_metadata_raft::{Command, LogIndex, MoveLeader, Part};
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::broker::{Broker, LeadershipCalls};
use crate::node::Node;
use crate::streams::{LocalPartition, QUEUES};

/// How long the other brokers may take to become leaders.
pub(super) const TIMEOUT: Duration = Duration::from_secs(2);
/// How long it may take to commit the accepted messages before that.
const SETTLING_TIMEOUT: Duration = Duration::from_secs(2);
/// How often to check whether they are committed, and how many checks in a row must succeed. The message that was
/// accepted last may not have reached the log at the first check.
const SETTLING_LOOK: Duration = Duration::from_millis(4);
const SETTLED_LOOKS: usize = 3;
/// How often leaderships are given back.
const GIVING_BACK_INTERVAL: Duration = Duration::from_secs(1);

/// Partitions whose new messages wait in a queue. When this is dropped, the queue goes to the leader of that moment.
pub(super) struct QueuedPartitions {
    broker: Broker,
    partitions: Vec<Arc<LocalPartition>>,
}

impl QueuedPartitions {
    /// Holds the partitions, and saves the locks of the jobs that run on their messages.
    pub(super) async fn new(broker: &Broker, partitions: Vec<Arc<LocalPartition>>) -> Self {
        // Those locks are written to `__queues`, so its partitions are held last.
        let is_store = |partition: &Arc<LocalPartition>| partition.route().stream.as_str() == QUEUES.name;
        let (stores, others): (Vec<_>, Vec<_>) = partitions.into_iter().partition(is_store);
        let mut held = Self { broker: broker.clone(), partitions: Vec::new() };
        held.add(others);
        broker.queues().hand_over(&held.partitions).await;
        held.add(stores);
        held
    }

    fn add(&mut self, partitions: Vec<Arc<LocalPartition>>) {
        partitions.iter().for_each(|partition| partition.forwarding().hold());
        self.partitions.extend(partitions);
    }

    /// Waits until all accepted messages are committed. Returns whether they are.
    pub(super) async fn settle(&self) -> bool {
        let settled = async {
            let mut looks = tokio::time::interval(SETTLING_LOOK);
            let mut waiting: Vec<_> = self.partitions.iter().map(|partition| (partition, 0)).collect();
            while !waiting.is_empty() {
                looks.tick().await;
                waiting.retain_mut(|(partition, settled_looks)| {
                    *settled_looks = if partition.is_settled() { *settled_looks + 1 } else { 0 };
                    *settled_looks < SETTLED_LOOKS
                });
            }
        };
        timeout(SETTLING_TIMEOUT, settled).await.is_ok()
    }

    /// Call this before asking the cluster for another leader.
    pub(super) fn give_away(&self) {
        self.partitions.iter().for_each(|partition| partition.forwarding().give_away());
    }
}

impl Drop for QueuedPartitions {
    fn drop(&mut self) {
        for partition in &self.partitions {
            partition.forwarding().release();
            self.broker.publishing().move_line(partition);
        }
        self.broker.node.replicas.opened.notify_waiters();
    }
}

impl LeadershipCalls<'_> {
    /// Makes other brokers the leaders of the partitions led here, and another server the controller. This takes a
    /// few seconds at most. Messages that are published through this broker then go to the new leaders, so call this
    /// before the clients are disconnected. A second call does nothing.
    ///
    /// A server that is alone has no other server to hand over to. If the cluster does not answer, it fences this
    /// broker later, when it no longer hears from it.
    pub async fn transfer_leaderships(self) {
        let node = &self.node;
        if node.member.raft_status.borrow().alone || !node.member.begin_leaving() {
            return;
        }
        let streams = node.replicas.streams.all();
        let all = streams.iter().flat_map(|stream| &stream.partitions);
        let led = all.filter(|partition| partition.leading_replica().is_some_and(|replica| replica.is_replicated()));
        let led = Vec::from_iter(led.cloned());
        // Partitions without other replicas lose their leader too.
        self.broker.queues().hand_over_all().await;
        let held = QueuedPartitions::new(self.broker, led).await;
        // Publishes that are not committed by then end with an error that says so.
        held.settle().await;
        held.give_away();
        let handed_over = timeout(TIMEOUT, async {
            let life = node.member.broker_life();
            if let Err(error) = node.member.agreement.reach(Command::FenceBroker(life)).await {
                tracing::warn!(%error, "could not tell the other servers that this server is stopping");
            }
            drop(held);
            node.member.metadata.resign();
            // An error means that the metadata is closed. Then this server is not the controller any more.
            let _ = node.member.raft_status.clone().wait_for(|raft_status| raft_status.part != Part::Controller).await;
        });
        if handed_over.await.is_err() {
            tracing::warn!("no other server took over in time: they will notice that this one is gone");
        }
    }

    /// Makes another broker the leader of a partition. This does not retry: callers look regularly for leaderships to
    /// move.
    pub(crate) async fn give_back(self, command: MoveLeader) {
        let MoveLeader { partition: name, to, .. } = &command;
        let Some(partition) = self.partition_of(&command) else { return };
        let held = QueuedPartitions::new(self.broker, vec![partition]).await;
        if !held.settle().await {
            tracing::debug!(stream = %name.stream, partition = %name.partition, %to,
                "a leadership is given back later: not everything is committed");
            return;
        }
        held.give_away();
        let moved = timeout(TIMEOUT, self.node.member.agreement.reach(Command::MoveLeader(command.clone()))).await;
        if !matches!(moved, Ok(Ok(()))) {
            tracing::debug!(stream = %name.stream, partition = %name.partition, %to, ?moved,
                "a leadership was not given back");
        }
    }

    pub(super) fn partition_of(self, MoveLeader { partition: name, .. }: &MoveLeader) -> Option<Arc<LocalPartition>> {
        self.node.replicas.streams.get_with_id(&name.stream, name.stream_id)?.partition(name.partition).cloned()
    }
}

/// Gives leaderships back to the preferred replicas, a few at a time, until the node is gone.
pub(crate) async fn give_back_leaderships(node: Weak<Node>) {
    let Some(progress) = node.upgrade().map(|node| node.member.agreement.progress().clone()) else { return };
    let mut seen = LogIndex::default();
    while let Some(carried_out) = progress.beyond(seen).await {
        tokio::time::sleep(GIVING_BACK_INTERVAL).await;
        let Some(node) = node.upgrade().filter(|node| node.member.sends_heartbeats()) else { return };
        let moves = node.member.metadata.state().strayed_leaderships(&node.member.id);
        if moves.is_empty() {
            // Nothing is left to do until another change is committed.
            seen = carried_out;
            continue;
        }
        let broker = Broker::of(node);
        let give_back = |broker: Broker, command| async move { broker.leaderships().give_back(command).await };
        let giving_back: JoinSet<()> = moves.into_iter().map(|command| give_back(broker.clone(), command)).collect();
        giving_back.join_all().await;
    }
}
