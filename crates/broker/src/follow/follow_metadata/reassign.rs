//! What new leaders, new replicas and new incarnations of brokers mean for the replicas on this server.
//!
//! One entry can change every partition. So the loops give the thread away in between: heartbeats need it too.

use std::sync::Arc;

use liftbridge_metadata_raft::{ChangedPartitions, Partition as AgreedPartition, ReassignedPartitions, Stream};
use liftbridge_partition::{Completion, spawn_blocking};
use liftbridge_types::BrokerId;
use tokio::task::consume_budget;

use super::alter::alter;
use super::leader_changes::LeaderChanges;
use crate::broker::Broker;
use crate::node::Node;
use crate::own_streams::read_ahead;
use crate::streams::{LocalPartition, LocalStream, replica_assignment};

/// Carries out that partitions of one stream have other leaders, replicas or in-sync replicas. Each replica takes its
/// new role in its next turn. The follower does not wait for that, so a replica that is busy storing does not keep a
/// thousand others from leading.
pub(super) async fn reassign(node: &Arc<Node>, reassigned: ReassignedPartitions, leader_changes: &mut LeaderChanges) {
    let Some(stream) = node.replicas.streams.get_with_id(&reassigned.name, reassigned.stream) else { return };
    for (id, agreed) in &reassigned.partitions {
        if let Some(partition) = stream.partition(*id) {
            leader_changes.note(&node.member.id, partition, agreed);
            count_changes(node, partition, agreed);
            drop(place(node, &stream, partition, agreed).await);
        }
    }
    node.replicas.subscriber_changes.tell(stream.id);
}

/// Only the leader counts, so that the sum over all servers is right.
fn count_changes(node: &Node, before: &LocalPartition, agreed: &AgreedPartition) {
    if agreed.leader.as_ref() != Some(&node.member.id) {
        return;
    }
    let (metrics, in_sync) = (node.replicas.host.metrics(), before.in_sync());
    let only_in = |one: &[BrokerId], other: &[BrokerId]| one.iter().filter(|id| !other.contains(id)).count() as u64;
    metrics.leader_changes.increment(u64::from(before.leader() != agreed.leader));
    metrics.isr_left.increment(only_in(&in_sync, &agreed.isr));
    metrics.isr_joined.increment(only_in(&agreed.isr, &in_sync));
}

/// Carries out that partitions begin at a later offset. Returns when no subscriber here sees the removed records.
pub(super) async fn trim(node: &Arc<Node>, trimmed: ReassignedPartitions) {
    let Some(stream) = node.replicas.streams.get_with_id(&trimmed.name, trimmed.stream) else { return };
    for (id, agreed) in &trimmed.partitions {
        if let Some(partition) = stream.partition(*id)
            && let Some(taken) = place(node, &stream, partition, agreed).await
        {
            taken.await;
        }
    }
}

/// Carries out that partitions have other messages in the archive.
pub(super) fn show_archived(node: &Node, archived: &ReassignedPartitions) {
    let Some(stream) = node.replicas.streams.get_with_id(&archived.name, archived.stream) else { return };
    for (id, agreed) in &archived.partitions {
        if let Some(replica) = stream.partition(*id).and_then(|partition| partition.former_replica()) {
            replica.published_state().show_archived(agreed.archived());
        }
    }
}

/// Carries out that partitions hide other offsets.
pub(super) fn hide_offsets(node: &Node, changed: &ChangedPartitions) {
    let Some(stream) = node.replicas.streams.get_with_id(&changed.name, changed.stream) else { return };
    for replica in changed.partitions.iter().filter_map(|id| stream.partition(*id)?.former_replica()) {
        node.replicas.hide_offsets(replica);
    }
}

/// Records the leader and the in-sync replicas of a partition, and gives the replica here its role. Opens a replica
/// if this broker is to keep one and has none.
async fn place(
    node: &Arc<Node>,
    stream: &Arc<LocalStream>,
    partition: &Arc<LocalPartition>,
    agreed: &AgreedPartition,
) -> Option<Completion> {
    consume_budget().await;
    if let Some(replica) = partition.former_replica() {
        replica.published_state().show_archived(agreed.archived());
        let taken = replica.set_assignment(node.replicas.assignment(&stream.name, agreed), node.member.incarnation());
        set_assignment(node, partition, agreed);
        if partition.leading_replica().is_none() {
            node.group_readers.send_away((stream.id, partition.route().partition));
        } else {
            read_ahead(node, stream, partition);
        }
        return Some(taken);
    }
    if agreed.replicas.contains(&node.member.id) {
        let (opener, of, route, as_agreed) =
            (Arc::clone(node), Arc::clone(stream), Arc::clone(partition.route()), agreed.clone());
        let opened = spawn_blocking(move || opener.replicas.open_replica(&of, &route, &as_agreed)).await;
        match opened {
            Ok(replica) => {
                partition.keep(Arc::clone(&replica));
                node.replicas.on_reachable(&replica);
            }
            Err(error) => tracing::error!(%error, "a replica was not opened"),
        }
    }
    set_assignment(node, partition, agreed);
    None
}

fn set_assignment(node: &Arc<Node>, partition: &Arc<LocalPartition>, agreed: &AgreedPartition) {
    let has_new_leader = partition.leader_epoch() != agreed.leader_epoch;
    let has_led = partition.leadership_here().is_some();
    partition.set_replica_assignment(replica_assignment(agreed));
    if has_led && partition.leadership_here().is_none() && node.member.contact.is_lost() {
        node.member.contact.deposed_while_lost.notify_waiters();
    }
    if has_new_leader {
        Broker::of(Arc::clone(node)).publishing().on_leader_changed(partition);
    }
}

/// Brings a stream that is already here to its committed state, whatever has changed.
pub(super) async fn renew(node: &Arc<Node>, agreed: &Stream) {
    let Some(here) = node.replicas.streams.get_with_id(&agreed.name, agreed.id) else { return };
    let mut begun: Vec<Completion> = Vec::new();
    here.resume_all.note(agreed);
    for (partition, agreed) in here.partitions.iter().zip(&agreed.partitions) {
        partition.note_readonly(agreed.readonly);
        partition.note_paused(agreed.paused);
        begun.extend(place(node, &here, partition, agreed).await);
        if let Some(replica) = partition.former_replica() {
            node.replicas.hide_offsets(replica);
            begun.push(replica.set_readonly(agreed.readonly));
            begun.push(if agreed.paused { replica.pause() } else { replica.resume() });
        }
    }
    for completion in begun {
        completion.await;
    }
    alter(&node.replicas, &agreed.name, agreed.id, &agreed.overrides).await;
    node.replicas.subscriber_changes.tell(here.id);
}

/// A broker has a new incarnation. Replicas that share partitions with it must know which incarnation sends a
/// message.
pub(super) async fn renew_life(node: &Arc<Node>, id: &BrokerId) {
    let (_, agreed) = node.member.metadata.streams();
    for stream in agreed {
        let Some(here) = node.replicas.streams.get_with_id(&stream.name, stream.id) else { continue };
        for (partition, agreed) in here.partitions.iter().zip(&stream.partitions) {
            consume_budget().await;
            if let Some(replica) = partition.former_replica().filter(|_| agreed.replicas.contains(id)) {
                // In the background: no task waits for this, and the assignment itself stays the same.
                drop(replica.set_assignment(node.replicas.assignment(&stream.name, agreed), node.member.incarnation()));
            }
        }
    }
}
