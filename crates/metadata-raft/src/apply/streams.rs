//! Creates, changes, deletes, pauses and resumes streams, and makes them read-only.

use std::sync::Arc;

use liftbridge_types::{
    LeaderEpoch, Offset, PartitionEpoch, PartitionId, SettingOverrides, StreamId, StreamName, Timestamp,
};

use crate::cluster_event::{AlteredStream, ChangedPartitions, ClusterEvent, DeletedStream};
use crate::cluster_state::ClusterState;
use crate::command::{
    AddPartitions, AlterStream, CreateStream, DeleteStream, PARTITIONS_PER_STREAM_MAX, PauseStream, ReplicaCount,
    ResumeStream, SetReadonly,
};
use crate::failover::ReplicaRoles;
use crate::log_index::LogIndex;
use crate::planner::{Placement, place};
use crate::rejection::Rejection;
use crate::state::{Brokers, ChangeTimes, Partition, PartitionArchive, Stream, is_created_by_servers};

impl ClusterState {
    pub(crate) fn create_stream(
        &mut self,
        index: LogIndex,
        command: CreateStream,
    ) -> Result<Vec<ClusterEvent>, Rejection> {
        let placed_count = self.check_create(&command)?;
        let replica_count = match command.replicas {
            ReplicaCount::EveryBroker | ReplicaCount::Exactly(_) => placed_count,
            ReplicaCount::UpTo(count) => count,
        };
        let placements = place(&self.brokers, usize::try_from(placed_count).unwrap_or(usize::MAX), command.partitions);
        let begin = |place| new_partition(index, place, &command.overrides, &self.brokers);
        let partitions: Vec<Partition> = placements.into_iter().map(begin).collect();
        for partition in &partitions {
            self.brokers.count_open(partition);
        }
        let stream = Arc::new(Stream {
            id: StreamId::new(index.get()),
            is_internal: is_created_by_servers(command.name.as_str(), command.replicas),
            name: command.name,
            subject: command.subject,
            group: command.group,
            replicas: command.replicas,
            replica_count,
            overrides: command.overrides,
            created_at: command.at,
            resume_all: false,
            partitions,
        });
        self.brokers.replicas.add_stream(&stream);
        self.streams.insert(stream.clone());
        let rebalanced = self.rebalance_readers(index, &stream.name);
        Ok([ClusterEvent::StreamCreated(stream)].into_iter().chain(rebalanced).collect())
    }

    /// The number of replicas each partition starts with. The order of the checks is part of the API: a client learns
    /// that the name is taken only if everything else is valid.
    fn check_create(&self, command: &CreateStream) -> Result<u32, Rejection> {
        let brokers = self.brokers.count();
        let factor = match command.replicas {
            ReplicaCount::EveryBroker => brokers,
            ReplicaCount::Exactly(count) => count,
            ReplicaCount::UpTo(count) => count.min(brokers),
        };
        if command.partitions == 0 {
            return Err(Rejection::NoPartitions);
        }
        if command.partitions > PARTITIONS_PER_STREAM_MAX {
            let (partitions, limit) = (command.partitions, PARTITIONS_PER_STREAM_MAX);
            return Err(Rejection::TooManyPartitions { partitions, limit });
        }
        if factor == 0 {
            return Err(Rejection::NoReplicas { factor });
        }
        if factor > brokers {
            return Err(Rejection::TooManyReplicas { factor, brokers });
        }
        if self.streams.get(command.name.as_str()).is_some() {
            return Err(Rejection::StreamExists);
        }
        self.check_jetstream_subjects(&command.name, &command.overrides.topic_configs)?;
        Ok(factor)
    }

    /// The new partitions get as many replicas as the stream should have, as far as there are brokers. They are
    /// read-only if all others are.
    pub(crate) fn add_partitions(
        &mut self,
        index: LogIndex,
        command: &AddPartitions,
    ) -> Result<Vec<ClusterEvent>, Rejection> {
        let AddPartitions { name, partitions } = command;
        let stream = self.streams.get_shared_mut(name).ok_or(Rejection::StreamNotFound)?;
        let present = u32::try_from(stream.partitions.len()).unwrap_or(u32::MAX);
        if *partitions <= present {
            return Err(Rejection::NotMorePartitions { present });
        }
        if *partitions > PARTITIONS_PER_STREAM_MAX {
            return Err(Rejection::TooManyPartitions { partitions: *partitions, limit: PARTITIONS_PER_STREAM_MAX });
        }
        let factor = stream.replica_count.min(self.brokers.count());
        if factor == 0 {
            return Err(Rejection::NoReplicas { factor });
        }
        let readonly = stream.partitions.iter().all(|partition| partition.readonly);
        let grown = Arc::make_mut(stream);
        for place in place(&self.brokers, usize::try_from(factor).unwrap_or(usize::MAX), partitions - present) {
            let partition = Partition { readonly, ..new_partition(index, place, &grown.overrides, &self.brokers) };
            self.brokers.count_open(&partition);
            grown.partitions.push(partition);
        }
        self.brokers.replicas.add_stream(stream);
        let added = ClusterEvent::PartitionsAdded(Arc::clone(stream));
        Ok([added].into_iter().chain(self.rebalance_readers(index, name)).collect())
    }

    pub(crate) fn delete_stream(
        &mut self,
        index: LogIndex,
        command: &DeleteStream,
    ) -> Result<Vec<ClusterEvent>, Rejection> {
        let present = self.streams.get(command.name.as_str()).map(|stream| stream.id);
        if command.id.is_some() && command.id != present {
            return Err(Rejection::StreamNotFound);
        }
        let stream = self.streams.remove(&command.name).ok_or(Rejection::StreamNotFound)?;
        for partition in stream.partitions.iter().filter(|partition| !partition.paused) {
            self.brokers.count_closed(partition);
        }
        self.brokers.replicas.remove_stream(&command.name);
        self.placement.moves.take(|one| one.partition.stream_id == stream.id);
        self.placement.pinned.retain(|key| key.stream != stream.id);
        self.links.streams.remove(&command.name);
        self.remove_jetstream_consumers(&command.name);
        let deleted = ClusterEvent::StreamDeleted(DeletedStream { id: stream.id, name: stream.name.clone() });
        Ok([deleted].into_iter().chain(self.rebalance_readers(index, &stream.name)).collect())
    }

    pub(crate) fn pause_stream(&mut self, command: PauseStream) -> Result<Vec<ClusterEvent>, Rejection> {
        let PauseStream { name, partitions, resume_all, at } = command;
        let meant = self.named_or_all(&name, partitions)?;
        let stream = self.streams.get_mut(&name).ok_or(Rejection::StreamNotFound)?;
        stream.resume_all = resume_all.unwrap_or(stream.resume_all);
        let brokers = &mut self.brokers;
        let by_itself = resume_all.is_none();
        let changed = change_partitions(stream, &meant, |partition| {
            partition.pause_changes = ChangeTimes::noting(partition.pause_changes, at);
            partition.paused_itself = by_itself && (partition.paused_itself || !partition.paused);
            if partition.paused {
                return false;
            }
            brokers.count_closed(partition);
            partition.paused = true;
            true
        });
        Ok(changed.map(ClusterEvent::PartitionsPaused).into_iter().collect())
    }

    pub(crate) fn resume_stream(&mut self, command: ResumeStream) -> Result<Vec<ClusterEvent>, Rejection> {
        let ResumeStream { name, partitions, at } = command;
        let meant = self.existing(&name, partitions)?;
        let stream = self.streams.get_mut(&name).ok_or(Rejection::StreamNotFound)?;
        let any_paused = meant.iter().any(|id| stream.partition(*id).is_some_and(|partition| partition.paused));
        let meant = if any_paused && std::mem::take(&mut stream.resume_all) { every_partition(stream) } else { meant };
        let brokers = &mut self.brokers;
        let changed = change_partitions(stream, &meant, |partition| open_again(partition, brokers, at));
        Ok(changed.map(ClusterEvent::PartitionsResumed).into_iter().collect())
    }

    pub(crate) fn set_readonly(&mut self, command: SetReadonly) -> Result<Vec<ClusterEvent>, Rejection> {
        let SetReadonly { name, partitions, readonly, at } = command;
        let meant = self.named_or_all(&name, partitions)?;
        let stream = self.streams.get_mut(&name).ok_or(Rejection::StreamNotFound)?;
        let changed = change_partitions(stream, &meant, |partition| {
            partition.readonly_changes = ChangeTimes::noting(partition.readonly_changes, at);
            let changes = partition.readonly != readonly;
            partition.readonly = readonly;
            changes
        });
        Ok(changed.map(|partitions| ClusterEvent::ReadonlyChanged { partitions, readonly }).into_iter().collect())
    }

    /// Changes settings. The leader and the in-sync replicas stay the same, but the number of in-sync replicas that a
    /// commit needs may change.
    pub(crate) fn alter_stream(
        &mut self,
        index: LogIndex,
        command: &AlterStream,
    ) -> Result<Vec<ClusterEvent>, Rejection> {
        self.check_jetstream_subjects(&command.name, &command.changes.topic_configs)?;
        let stream = self.streams.get_mut(&command.name).ok_or(Rejection::StreamNotFound)?;
        let overrides = stream.overrides.changed_by(&command.changes).without(&command.unset);
        if overrides == stream.overrides {
            return Ok(Vec::new());
        }
        stream.overrides = overrides.clone();
        let altered =
            ClusterEvent::StreamAltered(AlteredStream { id: stream.id, name: stream.name.clone(), overrides });
        Ok([altered]
            .into_iter()
            .chain(self.seat_named(index, &command.name, |_, partition, _| ReplicaRoles::of(partition)))
            .collect())
    }

    /// The partitions that a command means. An empty list means all.
    fn named_or_all(&self, name: &StreamName, partitions: Vec<PartitionId>) -> Result<Vec<PartitionId>, Rejection> {
        if !partitions.is_empty() {
            return self.existing(name, partitions);
        }
        self.streams.get(name.as_str()).map(|stream| every_partition(stream)).ok_or(Rejection::NotFoundForAll)
    }

    /// These partitions, ascending and without duplicates, if all of them exist.
    fn existing(&self, name: &StreamName, mut partitions: Vec<PartitionId>) -> Result<Vec<PartitionId>, Rejection> {
        let stream = self.streams.get(name.as_str()).ok_or(Rejection::StreamNotFound)?;
        partitions.sort_unstable();
        partitions.dedup();
        match partitions.iter().all(|id| stream.partition(*id).is_some()) {
            true => Ok(partitions),
            false => Err(Rejection::PartitionNotFound),
        }
    }
}

/// Creates a partition. It is empty, so every replica has every record. Replicas whose brokers send heartbeats are in
/// sync. The others are eligible as long as too few are in sync. If no broker sends heartbeats, the first one to come
/// back leads.
fn new_partition(index: LogIndex, place: Placement, overrides: &SettingOverrides, brokers: &Brokers) -> Partition {
    let Placement { replicas } = place;
    let first = replicas.first().filter(|_| !replicas.iter().any(|id| brokers.is_serving(id)));
    let (isr, eligible): (Vec<_>, Vec<_>) =
        replicas.iter().cloned().partition(|id| brokers.is_serving(id) || Some(id) == first);
    let leader = isr.iter().min_by_key(|id| brokers.is_spared(id)).filter(|id| brokers.is_serving(id)).cloned();
    let isr = if isr.len() == replicas.len() { replicas.clone() } else { isr.into() };
    let (eligible, majority_of) = (eligible.into(), replicas.len());
    let roles = ReplicaRoles { leader, isr, eligible, replicas, majority_of, ..ReplicaRoles::default() };
    let roles = roles.settled(overrides, brokers);
    Partition {
        leader: roles.leader,
        replicas: roles.replicas,
        isr: roles.isr,
        eligible: roles.eligible,
        leaving: roles.leaving,
        joined: Arc::default(),
        majority_of: roles.majority_of,
        leader_epoch: LeaderEpoch::new(index.get()),
        epoch: PartitionEpoch::new(index.get()),
        paused: false,
        paused_itself: false,
        readonly: false,
        pause_changes: None,
        readonly_changes: None,
        trimmed_to: Offset::ZERO,
        archive: PartitionArchive::default(),
        loss: None,
        unclean_epoch: None,
        given_up_end: Offset::ZERO,
        tombstones: None,
    }
}

fn open_again(partition: &mut Partition, brokers: &mut Brokers, at: Timestamp) -> bool {
    if !partition.paused {
        return false;
    }
    (partition.paused, partition.paused_itself) = (false, false);
    partition.pause_changes = ChangeTimes::noting(partition.pause_changes, at);
    brokers.count_open(partition);
    true
}

fn every_partition(stream: &Stream) -> Vec<PartitionId> {
    stream.numbered_partitions().map(|(id, _)| id).collect()
}

/// Changes partitions. Returns those for which `change` returns true, because brokers must act on them.
fn change_partitions(
    stream: &mut Stream,
    meant: &[PartitionId],
    mut change: impl FnMut(&mut Partition) -> bool,
) -> Option<ChangedPartitions> {
    let mut changed = Vec::new();
    for id in meant {
        if stream.partition_mut(*id).is_some_and(&mut change) {
            changed.push(*id);
        }
    }
    (!changed.is_empty()).then(|| ChangedPartitions {
        stream: stream.id,
        name: stream.name.clone(),
        partitions: changed,
    })
}
