//! Changes the pointers to the archive. These checks are the only fence: a replaced leader can still upload, but no
//! pointer will refer to its objects.

use std::collections::BTreeMap;
use std::sync::Arc;

use liftbridge_types::{ArchiveId, ArchiveWriter, PartitionId, StreamName};

use crate::cluster_event::{ClusterEvent, ReassignedPartitions};
use crate::cluster_state::ClusterState;
use crate::command::{
    AnnounceUploader, ArchiveCommand, ArchivedPartition, AttachArchive, CommitArchive, PartitionName,
};
use crate::log_index::LogIndex;
use crate::rejection::Rejection;
use crate::state::{ArchiveLocation, Partition, RoundAnswer, Uploader};

impl ClusterState {
    /// Where the cluster's own archive is. `None` until a server has announced itself.
    pub fn archive_location(&self) -> Option<&ArchiveLocation> {
        self.archive.locations.get(&ArchiveId::of_cluster(&self.cluster_id))
    }

    pub(crate) fn change_archive(
        &mut self,
        index: LogIndex,
        command: ArchiveCommand,
    ) -> Result<Vec<ClusterEvent>, Rejection> {
        match command {
            ArchiveCommand::Announce(command) => self.announce_uploader(command).map(|()| Vec::new()),
            ArchiveCommand::RequestRound { is_backup, damaged } => {
                self.archive.requested = index;
                if is_backup {
                    self.archive.backup_requested = index;
                }
                if !damaged.is_empty() {
                    (self.archive.mending_requested, self.archive.damaged) = (index, damaged);
                }
                Ok(Vec::new())
            }
            ArchiveCommand::Commit(command) => self.commit_archive(command),
            ArchiveCommand::Attach(command) => self.attach_archive(command),
            ArchiveCommand::FinishCopy(name) => {
                self.partition_mut(&name)?.archive.source = None;
                Ok(Vec::new())
            }
        }
    }

    fn announce_uploader(&mut self, command: AnnounceUploader) -> Result<(), Rejection> {
        let AnnounceUploader { broker, salt, url, keys } = command;
        if self.brokers.in_life(&broker).is_none() || self.archive_location().is_some_and(|own| own.url != url) {
            return Err(Rejection::Stale);
        }
        let location = ArchiveLocation { cluster_id: self.cluster_id.clone(), url };
        self.archive.locations.insert(location.id(), location);
        self.archive.uploaders.retain(|id, _| self.brokers.get(id).is_some());
        let writer = ArchiveWriter { incarnation: broker.incarnation, salt };
        let before = self.archive.uploaders.remove(&broker.id);
        let settled = before.as_ref().filter(|before| before.writer == writer).map_or(0, |before| before.settled);
        let answer = before.map_or_else(RoundAnswer::default, |before| before.answer);
        self.archive.uploaders.insert(broker.id, Uploader { writer, settled, keys, answer });
        Ok(())
    }

    fn commit_archive(&mut self, command: CommitArchive) -> Result<Vec<ClusterEvent>, Rejection> {
        let CommitArchive { broker, first_object, settled, partitions, answer } = command;
        self.brokers.in_life(&broker).ok_or(Rejection::Stale)?;
        let uploader = self.archive.uploaders.get_mut(&broker.id).ok_or(Rejection::Stale)?;
        // A command with an unknown outcome can arrive after a later one, and its objects may be swept by then.
        if uploader.writer.incarnation != broker.incarnation || first_object <= uploader.settled {
            return Err(Rejection::Stale);
        }
        uploader.settled = settled.max(uploader.settled);
        if let Some(answer) = answer.filter(|answer| answer.request >= uploader.answer.request) {
            uploader.answer = answer;
        }
        let mut changed: BTreeMap<StreamName, Vec<PartitionId>> = BTreeMap::new();
        for ArchivedPartition { partition: name, leader_epoch, version, pointer } in partitions {
            let Ok(partition) = self.partition_mut(&name) else { continue };
            let leads = partition.leader.as_ref() == Some(&broker.id) && partition.leader_epoch == leader_epoch;
            let goes_back = partition.archive.pointer.as_ref().is_some_and(|before| pointer.end < before.end);
            if leads && partition.archive.version == version && !goes_back {
                (partition.archive.version, partition.archive.pointer) = (version + 1, Some(Arc::new(pointer)));
                changed.entry(name.stream).or_default().push(name.partition);
            }
        }
        let event =
            |(name, ids): (StreamName, Vec<_>)| self.as_they_are(&name, ids).map(ClusterEvent::PartitionsArchived);
        Ok(changed.into_iter().filter_map(event).collect())
    }

    fn attach_archive(&mut self, command: AttachArchive) -> Result<Vec<ClusterEvent>, Rejection> {
        let AttachArchive { locations, stream: name, stream_id, first_partition, pointers, is_copied } = command;
        let stream = self.streams.get_mut(&name).filter(|stream| stream.id == stream_id);
        let stream = stream.ok_or(Rejection::StreamNotFound)?;
        // Otherwise a publisher may have used these offsets.
        if !stream.overrides.topic_configs.is_mirror() {
            return Err(Rejection::Stale);
        }
        let mut changed = Vec::new();
        for (id, pointer) in (first_partition.get()..=u32::MAX).filter_map(PartitionId::new).zip(pointers) {
            let Some(Partition { archive, trimmed_to, .. }) = stream.partition_mut(id) else { break };
            if is_copied {
                *trimmed_to = pointer.start.max(*trimmed_to);
                archive.source = (pointer.start < pointer.end).then(|| Arc::new(pointer));
            } else if pointer.end >= archive.local_start {
                (archive.version, archive.local_start) = (archive.version + 1, pointer.end);
                archive.pointer = Some(Arc::new(pointer));
            }
            changed.push(id);
        }
        let foreign = locations.into_iter().filter(|location| location.cluster_id != self.cluster_id);
        self.archive.locations.extend(foreign.map(|location| (location.id(), location)));
        Ok(self.as_they_are(&name, changed).map(ClusterEvent::PartitionTrimmed).into_iter().collect())
    }

    /// Makes the replicas give up the offsets that the archive has. A leader that is elected by force may have other
    /// messages there, which were never committed.
    pub(super) fn prefer_archive(&mut self, name: &PartitionName) {
        if let Ok(Partition { archive, .. }) = self.partition_mut(name)
            && let Some(pointer) = archive.pointer.as_ref().filter(|pointer| !pointer.is_compacted)
        {
            archive.local_start = pointer.end.max(archive.local_start);
        }
    }

    fn partition_mut(&mut self, name: &PartitionName) -> Result<&mut Partition, Rejection> {
        let stream = self.streams.get_mut(&name.stream).filter(|stream| stream.id == name.stream_id);
        stream.ok_or(Rejection::StreamNotFound)?.partition_mut(name.partition).ok_or(Rejection::PartitionNotFound)
    }

    fn as_they_are(&self, name: &StreamName, mut ids: Vec<PartitionId>) -> Option<ReassignedPartitions> {
        let stream = self.streams.get(name.as_str())?;
        ids.sort_unstable();
        let partitions = ids.into_iter().filter_map(|id| Some((id, stream.partition(id)?.clone()))).collect();
        Some(ReassignedPartitions::new(stream, partitions))
    }
}
