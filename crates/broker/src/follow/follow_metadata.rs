//! Carries out the committed changes of the metadata on this server, in the order of the log, and reports how far it
//! has come. [`CommittedChanges`] decides which work a change means.
//!
//! Files of deleted streams that cannot be removed now are removed later: with the next events, once a minute, or at
//! the next start.

mod alter;
mod leader_changes;
mod orphans;
mod reassign;

use std::pin::pin;
use std::sync::{Arc, Weak};
use std::time::Duration;

use liftbridge_metadata_raft::{
    AgreedStreams, Applied, ChangedPartitions, ClusterEvent, DeletedStream, LogIndex, Stream,
};
use liftbridge_partition::{Completion, Partition, spawn_blocking};
use tokio::sync::mpsc;

use self::leader_changes::LeaderChanges;
use crate::cluster::ProgressReporter;
use crate::directories;
use crate::node::Node;
use crate::rules::{AllStreams, CommittedChanges, Work};
use crate::streams::LocalPartition;

/// How often the removal of leftover files is tried again.
const REMOVAL_RETRY: Duration = Duration::from_secs(60);

/// Carries out the committed changes of the metadata.
#[derive(Debug)]
pub(crate) struct MetadataFollower {
    /// A weak reference: the follower ends when the broker is gone.
    node: Weak<Node>,
    applied: mpsc::Receiver<Applied>,
    carried_out: ProgressReporter,
    changes: CommittedChanges,
    /// Those of the entry that is being carried out.
    leader_changes: LeaderChanges,
}

/// What the follower has to do next.
enum Next {
    Applied(Applied),
    RemoveAgain,
    Closed,
}

impl MetadataFollower {
    /// A follower of the events from `applied`. All earlier events are carried out, except for the removal of
    /// `unremoved`. The partitions are not open yet.
    pub(crate) fn new(
        node: &Arc<Node>,
        applied: mpsc::Receiver<Applied>,
        carried_out: ProgressReporter,
        unremoved: Vec<DeletedStream>,
    ) -> Self {
        let changes = CommittedChanges::new(node.member.id.clone(), unremoved);
        Self { node: Arc::downgrade(node), applied, carried_out, changes, leader_changes: LeaderChanges::default() }
    }

    /// Carries out events until `what` is done.
    pub(crate) async fn catch_up_during<T>(&mut self, node: &Arc<Node>, what: impl Future<Output = T>) -> T {
        let mut what = pin!(what);
        loop {
            tokio::select! {
                done = &mut what => return done,
                // Cancel safe: a dropped `recv` loses no event.
                Some(applied) = self.applied.recv() => self.carry_out_all(node, applied).await,
                else => return what.await,
            }
        }
    }

    /// Carries out events up to `index`.
    pub(crate) async fn catch_up_to(&mut self, node: &Arc<Node>, index: LogIndex) {
        while node.member.agreement.carried_out() < index {
            let Some(applied) = self.applied.recv().await else { return };
            self.carry_out_all(node, applied).await;
        }
    }

    /// Notes that the partitions are open in the state that was committed at `index`. If this server has peers, it
    /// may not have learned of every deletion. Then this removes the files of all streams that no longer exist.
    pub(crate) async fn begin_after(&mut self, node: &Arc<Node>, index: LogIndex) {
        self.changes.on_opened(index);
        let has_peers = node.member.metadata.state().nodes().last_id() != liftbridge_metadata_raft::RaftId::FOUNDER;
        if has_peers {
            self.changes.keep_unremoved(orphans::remove_orphans(&node.replicas, index).await);
        }
    }

    /// Carries out events until the metadata is closed or the broker is gone.
    pub(crate) async fn run(mut self) {
        loop {
            let next = self.next().await;
            let Some(node) = self.node.upgrade() else { return };
            match next {
                Next::Applied(applied) => self.carry_out_all(&node, applied).await,
                Next::RemoveAgain => {
                    self.remove_again(&node).await;
                    self.report(&node);
                }
                Next::Closed => return,
            }
        }
    }

    async fn next(&mut self) -> Next {
        let received = if self.changes.has_unremoved() {
            // The timeout loses no event: it drops `recv` only while no event is received.
            tokio::time::timeout(REMOVAL_RETRY, self.applied.recv()).await
        } else {
            Ok(self.applied.recv().await)
        };
        match received {
            Ok(Some(applied)) => Next::Applied(applied),
            Ok(None) => Next::Closed,
            Err(_elapsed) => Next::RemoveAgain,
        }
    }

    async fn carry_out_all(&mut self, node: &Arc<Node>, Applied { index, events }: Applied) {
        node.tell_of_access();
        node.tell_of_producers();
        node.tell_of_moves();
        self.remove_again(node).await;
        // New leaders begin with these. The others hear of them afterwards, so that a failover does not wait.
        let has_other_impairments = node.replicas.note_impairments();
        for event in events {
            log_event(&event);
            for work in self.changes.work_for(index, event, || all_streams(node)) {
                self.carry_out(node, work).await;
            }
        }
        std::mem::take(&mut self.leader_changes).log(index);
        if has_other_impairments {
            node.replicas.tell_leaders_of_impairments().await;
        }
        self.carried_out.report(index);
        self.changes.on_carried_out(index);
        self.report(node);
    }

    fn report(&mut self, node: &Node) {
        if let Some(index) = self.changes.take_report() {
            node.member.metadata.carried_out(index);
        }
    }

    async fn remove_again(&mut self, node: &Arc<Node>) {
        if !self.changes.has_unremoved() {
            return;
        }
        let (volume, unremoved) = (Arc::clone(&node.replicas.volume), self.changes.take_unremoved());
        let all = unremoved.clone();
        let left = spawn_blocking(move || directories::remove_streams(&*volume, unremoved)).await;
        self.changes.keep_unremoved(left.unwrap_or_else(|error| {
            tracing::error!(%error, "removing deleted streams' files did not finish");
            all
        }));
        if !self.changes.has_unremoved() {
            tracing::info!("the files of all deleted streams are removed now");
        }
    }

    async fn carry_out(&mut self, node: &Arc<Node>, work: Work) {
        match work {
            Work::Delete(stream) => {
                if !delete(node, &stream).await {
                    self.changes.keep_unremoved([stream]);
                }
            }
            Work::Create(stream) => open(node, stream).await,
            Work::Renew(stream) => {
                reassign::renew(node, &stream).await;
                open(node, stream).await;
            }
            Work::Alter(stream) => alter::alter(&node.replicas, &stream.name, stream.id, &stream.overrides).await,
            Work::SetDefaults(agreed) => node.follow_defaults(agreed),
            Work::AlterAll => alter::alter_all(&node.replicas).await,
            Work::Reassign(reassigned) => reassign::reassign(node, reassigned, &mut self.leader_changes).await,
            Work::Trim(trimmed) => reassign::trim(node, trimmed).await,
            Work::ShowArchived(archived) => reassign::show_archived(node, &archived),
            Work::HideOffsets(partitions) => reassign::hide_offsets(node, &partitions),
            Work::SetPaused(partitions, paused) => {
                let begin = |replica: &Arc<Partition>| if paused { replica.pause() } else { replica.resume() };
                change(node, &partitions, |partition| partition.note_paused(paused), begin).await;
            }
            Work::SetReadonly(partitions, readonly) => {
                let note = |partition: &LocalPartition| partition.note_readonly(readonly);
                change(node, &partitions, note, |replica| replica.set_readonly(readonly)).await;
            }
            Work::RenewLife(id) => reassign::renew_life(node, &id).await,
            Work::FollowGroups(changed) => node.follow_groups(changed.as_ref()),
            Work::FollowMembers => node.member.tell_peers(),
            Work::RemoveOrphans(index) => {
                self.changes.keep_unremoved(orphans::remove_orphans(&node.replicas, index).await)
            }
        }
    }
}

/// The streams of the metadata and those that are known here.
fn all_streams(node: &Node) -> AllStreams {
    let AgreedStreams { index, streams: agreed, settings } = node.member.metadata.streams_and_settings();
    tracing::info!(%index, streams = agreed.len(), "catching up from a full copy of the metadata");
    let here = node.replicas.streams.all().into_iter();
    let here = here.map(|stream| DeletedStream { id: stream.id, name: stream.name.clone() }).collect();
    AllStreams { index, agreed, settings, here }
}

/// Logs changes of the cluster's members.
fn log_event(event: &ClusterEvent) {
    match event {
        ClusterEvent::NodeChanged { id, node } => {
            tracing::info!(node = %id, broker = %node.broker, voter = node.voter, "server takes part");
        }
        ClusterEvent::NodeRemoved { id, broker } => {
            tracing::info!(node = %id, %broker, "server takes no part any more");
        }
        ClusterEvent::BrokerRegistered { id, incarnation } => {
            tracing::info!(broker = %id, %incarnation, "broker registered");
        }
        ClusterEvent::BrokerFenced(id) => tracing::warn!(broker = %id, "broker is fenced"),
        ClusterEvent::BrokerUnfenced(id) => tracing::info!(broker = %id, "broker is live"),
        ClusterEvent::BrokerRemoved(id) => tracing::info!(broker = %id, "broker removed"),
        ClusterEvent::FeatureLevelRaised(level) => tracing::info!(level, "feature level raised"),
        _ => {}
    }
}

/// Opens the partitions of a stream that are not known here yet.
async fn open(node: &Arc<Node>, stream: Arc<Stream>) {
    let (opener, before) = (Arc::clone(node), node.replicas.streams.get_by_id(stream.id));
    if before.as_ref().is_some_and(|before| before.partitions.len() >= stream.partitions.len()) {
        return;
    }
    let opened = spawn_blocking(move || opener.replicas.open_stream(&stream, before.as_deref())).await;
    match opened {
        Ok(stream) => node.replicas.adopt(stream),
        Err(error) => tracing::error!(%error, "a stream was not opened"),
    }
}

/// Closes a stream and has its files removed. Returns `false` if that has to be tried again.
async fn delete(node: &Arc<Node>, deleted: &DeletedStream) -> bool {
    let mut closed = Vec::new();
    if let Some(stream) = node.replicas.streams.get_with_id(&deleted.name, deleted.id) {
        node.replicas.forget(&stream);
        closed.extend(stream.present_and_former_replicas().cloned());
    }
    for end in Vec::from_iter(closed.iter().map(Partition::delete)) {
        end.await;
    }
    let replicas = Arc::clone(&node.replicas);
    let DeletedStream { id, name } = deleted.clone();
    let removed = spawn_blocking(move || {
        let garbage = directories::mark_deleted(&*replicas.volume, id, &name);
        // Also after a failure, because the next try does not know these replicas any more.
        closed.iter().for_each(|replica| replica.on_directory_gone());
        replicas.host.remove_garbage(garbage?)
    });
    let removed = removed.await;
    match removed {
        Ok(Ok(())) => return true,
        Ok(Err(error)) => tracing::error!(stream = %deleted.name, %error, "a deleted stream's files were not removed"),
        Err(error) => {
            tracing::error!(stream = %deleted.name, %error, "removing a deleted stream's files did not finish")
        }
    }
    false
}

/// Records a change of partitions with `note`, and starts `begin` on each of their replicas here. Then waits until
/// all replicas have finished.
async fn change(
    node: &Node,
    changed: &ChangedPartitions,
    note: impl Fn(&LocalPartition),
    begin: impl Fn(&Arc<Partition>) -> Completion,
) {
    let Some(stream) = node.replicas.streams.get_with_id(&changed.name, changed.stream) else { return };
    if let Some(agreed) = node.member.metadata.state().streams().get(changed.name.as_str()) {
        stream.resume_all.note(agreed);
    }
    let partitions = changed.partitions.iter().filter_map(|id| stream.partition(*id));
    let begun: Vec<Completion> = partitions
        .filter_map(|partition| {
            note(partition);
            partition.former_replica().map(&begin)
        })
        .collect();
    for completion in begun {
        completion.await;
    }
    node.replicas.subscriber_changes.tell(changed.stream);
}

#[cfg(test)]
mod tests;
