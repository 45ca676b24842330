//! Carries out committed changes in their order. The broker's rules decide which work a change means.

use liftbridge_broker::{AllStreams, Work};
use liftbridge_metadata_raft::{Applied, ChangedPartitions, ClusterState, LogIndex, MetadataNode, Partition, Stream};
use liftbridge_types::{BrokerId, PartitionId, StreamId};

use super::Process;
use crate::simulation::cluster::words::PartitionKey;

impl Process {
    pub(super) fn carry_out_all(&mut self, Applied { index, events }: Applied) {
        self.follow_producers();
        let left = self.partitions.remove(self.changes.take_unremoved());
        self.changes.keep_unremoved(left);
        for event in events {
            let (metadata, partitions) = (&self.metadata, &self.partitions);
            let all = || {
                let all = |metadata: &MetadataNode| {
                    (metadata.applied(), metadata.state().streams().iter().cloned().collect())
                };
                let (index, agreed) = metadata.as_ref().map_or((index, Vec::new()), all);
                AllStreams { index, agreed, here: partitions.streams() }
            };
            for work in self.changes.work_for(index, event, all) {
                self.carry_out(work);
            }
        }
        self.on_carried_out(index);
    }

    /// The changes up to `index` are carried out, except for files of deleted streams that are left.
    pub(super) fn on_carried_out(&mut self, index: LogIndex) {
        self.carried_out = index;
        self.changes.on_carried_out(index);
        self.reported = self.changes.take_report().unwrap_or(self.reported);
    }

    fn carry_out(&mut self, work: Work) {
        match work {
            Work::Delete(deleted) => {
                self.forget(deleted.id);
                self.changes.keep_unremoved(self.partitions.remove(vec![deleted]));
            }
            Work::Create(stream) => self.open_stream(&stream),
            Work::Renew(stream) => self.renew(&stream),
            Work::Alter(stream) => self.partitions.alter(stream.id, &stream.overrides),
            Work::Reassign(reassigned) | Work::Trim(reassigned) => {
                for (id, agreed) in &reassigned.partitions {
                    self.place(PartitionKey { stream: reassigned.stream, partition: *id }, agreed);
                }
            }
            Work::ShowArchived(_) => unreachable!("these clusters have no archive"),
            Work::SetPaused(changed, paused) => {
                keys(&changed).for_each(|key| self.partitions.set_paused(key, paused));
            }
            Work::SetReadonly(changed, readonly) => {
                keys(&changed).for_each(|key| self.partitions.set_readonly(key, readonly));
            }
            Work::RenewLife(id) => self.renew_life(&id),
            Work::FollowGroups(changed) => self.follow_groups(changed.as_ref()),
            // The simulated network knows the addresses of all servers.
            Work::FollowMembers => {}
            Work::RemoveOrphans(index) => self.remove_orphans(index),
        }
    }

    /// Removes the files of streams and partitions that do not belong on this server any more.
    pub(super) fn remove_orphans(&mut self, index: LogIndex) {
        let Some(state) = self.state() else { return };
        let agreed: Vec<_> = state.streams().iter().cloned().collect();
        self.changes.keep_unremoved(self.partitions.remove_orphans(index, &agreed));
    }

    fn renew(&mut self, stream: &Stream) {
        for (id, agreed) in stream.numbered_partitions() {
            self.place(PartitionKey { stream: stream.id, partition: id }, agreed);
            self.partitions.set_readonly((stream.id, id), agreed.readonly);
            self.partitions.set_paused((stream.id, id), agreed.paused);
        }
        self.partitions.alter(stream.id, &stream.overrides);
    }

    /// Opens the partitions of a stream that this server has to keep, unless they are open.
    pub(super) fn open_stream(&mut self, stream: &Stream) {
        for (id, agreed) in stream.numbered_partitions() {
            if agreed.replicas.contains(&self.id) {
                self.open(stream, id, agreed);
            }
        }
    }

    fn place(&mut self, key: PartitionKey, agreed: &Partition) {
        if self.assign(key, agreed) || !agreed.replicas.contains(&self.id) {
            return;
        }
        let find = |state: &ClusterState| state.streams().iter().find(|stream| stream.id == key.stream).cloned();
        // If the stream is already deleted again, leave it out. Carrying out its deletion removes the rest.
        if let Some(stream) = self.metadata.as_ref().and_then(|metadata| find(&metadata.state())) {
            self.open(&stream, key.partition, agreed);
        }
    }

    fn forget(&mut self, stream: StreamId) {
        self.partitions.delete(stream);
        self.replicas.retain(|key, _| key.stream != stream);
    }

    /// A broker has a new incarnation. Its partitions on this server have to know which of its messages are from
    /// the present one.
    fn renew_life(&mut self, id: &BrokerId) {
        let Some(state) = self.state() else { return };
        for stream in state.streams().iter() {
            for (partition, agreed) in stream.numbered_partitions().filter(|(_, agreed)| agreed.replicas.contains(id)) {
                self.assign(PartitionKey { stream: stream.id, partition }, agreed);
            }
        }
    }
}

fn keys(changed: &ChangedPartitions) -> impl Iterator<Item = (StreamId, PartitionId)> {
    changed.partitions.iter().map(|id| (changed.stream, *id))
}
