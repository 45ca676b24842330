//! Moves leaderships to other brokers while clients publish, so that no publish fails. First, new messages wait in a
//! queue. Then all accepted messages are committed. Only then another broker becomes the leader, and the queue is
//! forwarded to it.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::join_all;
use liftbridge_boxed::boxed;
use liftbridge_metadata_raft::{
    ClusterState, Command, LogIndex, MoveLeader, Part, Partition, PartitionName, ProposeError,
};
use tokio::time::{Instant, timeout};

use super::entries;
use crate::broker::{Broker, LeadershipCalls};
use crate::node::Node;
use crate::rules::Handovers;
use crate::streams::{LocalPartition, QUEUES};

/// How long the other brokers may take to become leaders.
pub(super) const TIMEOUT: Duration = Duration::from_secs(2);
/// How long it may take to commit the accepted messages before that.
const SETTLING_TIMEOUT: Duration = Duration::from_secs(2);
/// The same time in waves, for a batch. After each wave the partitions move that are ready, so that their publishers
/// do not wait for one that is stuck.
const WAVES: [Duration; 3] = [Duration::from_millis(100), Duration::from_millis(400), Duration::from_millis(1500)];
/// How often to check whether they are committed, and how many checks in a row must succeed. The message that was
/// accepted last may not have reached the log at the first check.
const SETTLING_LOOK: Duration = Duration::from_millis(4);
const SETTLED_LOOKS: usize = 3;
/// How often leaderships are given back.
const GIVING_BACK_INTERVAL: Duration = Duration::from_secs(1);

/// Partitions whose new messages wait in a queue. When this is dropped, the queue goes to the leader of that moment.
struct QueuedPartitions {
    broker: Broker,
    partitions: Vec<Arc<LocalPartition>>,
}

impl QueuedPartitions {
    /// Holds the partitions, and saves the locks of the jobs that run on their messages.
    async fn new(broker: &Broker, partitions: Vec<Arc<LocalPartition>>) -> Self {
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

    /// Waits until all accepted messages are committed, for `time_max` at most. Returns for each partition whether
    /// they are.
    async fn settle(&self, time_max: Duration) -> Vec<bool> {
        let end = Instant::now() + time_max;
        let mut settled_looks = vec![0; self.partitions.len()];
        for look in 1.. {
            for (partition, count) in self.partitions.iter().zip(&mut settled_looks) {
                if *count < SETTLED_LOOKS {
                    *count = if partition.is_settled() { *count + 1 } else { 0 };
                }
            }
            let is_late = look >= SETTLED_LOOKS && Instant::now() >= end;
            if is_late || settled_looks.iter().all(|count| *count == SETTLED_LOOKS) {
                break;
            }
            tokio::time::sleep(SETTLING_LOOK).await;
        }
        settled_looks.into_iter().map(|count| count == SETTLED_LOOKS).collect()
    }

    /// Takes out the partitions for which `chosen` has `true`. They stay held.
    fn split_off(&mut self, mut chosen: impl Iterator<Item = bool>) -> Self {
        let partitions = self.partitions.extract_if(.., |_| chosen.next() == Some(true)).collect();
        Self { broker: self.broker.clone(), partitions }
    }

    /// Call this before asking the cluster for another leader.
    fn give_away(&self) {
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
    #[boxed]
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
        held.settle(SETTLING_TIMEOUT).await;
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

    /// Makes other brokers the leaders of partitions. This does not retry: callers look regularly for leaderships to
    /// move.
    pub(crate) async fn give_back(self, moves: Vec<MoveLeader>) {
        match self.move_leaders(moves).await {
            Ok(stuck) if stuck.is_empty() => {}
            Ok(stuck) => tracing::debug!(count = stuck.len(), "leaderships move later: not everything is committed"),
            Err(error) => tracing::debug!(%error, "leaderships were not given back"),
        }
    }

    /// Moves leaderships with few entries of the metadata log. Returns the moves that were not proposed, because their
    /// partitions did not commit in time. A late answer of the controller is no error.
    pub(super) async fn move_leaders(self, moves: Vec<MoveLeader>) -> Result<Vec<MoveLeader>, ProposeError> {
        let key = |partition: &Arc<LocalPartition>| Arc::as_ptr(partition).addr();
        let mut partitions = Vec::new();
        let mut waiting = HashMap::new();
        let mut stuck = Vec::new();
        for one in moves {
            if let Some(partition) = self.partition_of(&one) {
                waiting.insert(key(&partition), one);
                partitions.push(partition);
            } else {
                stuck.push(one);
            }
        }
        let mut moves_of = |held: &QueuedPartitions| {
            Vec::from_iter(held.partitions.iter().filter_map(|partition| waiting.remove(&key(partition))))
        };
        let member = &self.node.member;
        let level = member.metadata.state().feature_level();
        let mut held = QueuedPartitions::new(self.broker, partitions).await;
        for (number, wave) in (1..).zip(WAVES) {
            let settled = held.settle(wave).await;
            // With a slow disk, a later attempt would fare no better. Publishes that are not committed end
            // with an error that says so.
            let moves_anyway = number == WAVES.len() && member.must_hand_over_unsettled();
            // The same holds for a leader without its followers, so it does not even wait.
            let is_ready = |(partition, is_settled): (&Arc<LocalPartition>, bool)| {
                is_settled || moves_anyway || self.waits_for_broken_link(partition)
            };
            let chosen = Vec::from_iter(held.partitions.iter().zip(settled).map(is_ready));
            let ready = held.split_off(chosen.into_iter());
            ready.give_away();
            let commands = entries::of_moves(moves_of(&ready), level);
            let reached = join_all(commands.into_iter().map(|command| member.agreement.reach(command)));
            timeout(TIMEOUT, reached).await.unwrap_or_default().into_iter().collect::<Result<(), _>>()?;
        }
        stuck.extend(moves_of(&held));
        Ok(stuck)
    }

    fn waits_for_broken_link(self, partition: &LocalPartition) -> bool {
        let route = partition.route();
        let state = self.node.member.metadata.state();
        let Some(stream) = state.streams().get(route.stream.as_str()) else { return false };
        let Some(agreed) = stream.partition(route.partition) else { return false };
        let is_reached = |id| state.brokers().are_linked(&self.node.member.id, id);
        state.brokers().is_blocked_by_links(stream, agreed) || !agreed.isr.iter().all(is_reached)
    }

    fn partition_of(self, MoveLeader { partition: name, .. }: &MoveLeader) -> Option<Arc<LocalPartition>> {
        self.node.replicas.streams.get_with_id(&name.stream, name.stream_id)?.partition(name.partition).cloned()
    }
}

/// Gives leaderships back to the preferred replicas, one batch a second, until the node is gone.
pub(crate) async fn give_back_leaderships(node: Weak<Node>) {
    let Some(progress) = node.upgrade().map(|node| node.member.agreement.progress().clone()) else { return };
    let mut seen = LogIndex::default();
    let mut handovers = Handovers::default();
    let began = Instant::now();
    while let Some(carried_out) = progress.beyond(seen).await {
        tokio::time::sleep(GIVING_BACK_INTERVAL).await;
        let Some(node) = node.upgrade().filter(|node| node.member.sends_heartbeats()) else { return };
        let unsteady = node.member.contact.unsteady.lock().clone();
        let now = began.elapsed();
        handovers.forget_ended(now, |name| {
            agreed_partition(&node.member.metadata.state(), name).is_some_and(|partition| partition.isr.len() > 1)
        });
        let mut moves = node.member.metadata.state().strayed_leaderships(&node.member.id, &unsteady);
        if moves.is_empty() {
            // Nothing is left to do until another change is committed, unless a server is about to count as steady.
            if unsteady.iter().all(|id| !node.member.metadata.state().brokers().is_serving(id)) {
                seen = carried_out;
            }
            continue;
        }
        moves.retain(|one| !is_last_resort(&node.member.metadata.state(), one) || handovers.admit(now, one));
        if !moves.is_empty() {
            Broker::of(node).leaderships().give_back(moves).await;
        }
    }
}

/// Whether a leader hands over across a broken link, to the only other replica that has every committed record. A third
/// such replica could confirm the successor's log, so each further attempt might succeed.
fn is_last_resort(state: &ClusterState, handover: &MoveLeader) -> bool {
    let partition = agreed_partition(state, &handover.partition);
    handover.leaves && partition.is_some_and(|partition| partition.isr.len() + partition.eligible.len() == 2)
}

fn agreed_partition<'a>(state: &'a ClusterState, name: &PartitionName) -> Option<&'a Partition> {
    state.streams().get(name.stream.as_str())?.partition(name.partition)
}
