//! Encodes commands as the data of log entries.

mod groups;
mod network;
mod operations;
mod partition_changes;
mod repairs;
mod replicas;

use std::collections::BTreeSet;
use std::num::NonZero;
use std::time::Duration;

use liftbridge_access_wire::Wire as _;
use liftbridge_auth::AccessChange;
use liftbridge_proto::v1::{self, metadata_command::Command as Wire};
use liftbridge_types::{
    BrokerId, BrokerIncarnation, LeaderEpoch, Offset, PartitionEpoch, PartitionId, StreamId, StreamName, Subject,
    Timestamp,
};
use prost::Message;

use super::{
    DecodeError, archive, balancing, broker_id, check_version, directory_id, housekeeping, kafka, overrides,
    partition_id, port, producers, queues, raft_id,
};
use crate::command::{
    AddPartitions, AdvertiseKafka, AlterStream, BrokerLife, ChangeInSync, Command, CreateStream, DeleteStream,
    ElectUnclean, GiveWay, Member, PartitionName, PauseStream, PreferLeader, RegisterBroker, RemoveBroker,
    ReplicaCount, ResumeStream, SetReadonly, TrimPartition,
};
use crate::log_index::LogIndex;

pub(super) use groups::{decode_join, encode_join};

/// The version of commands written here, and the newest one that can be read.
const VERSION: u32 = 1;

/// Encodes the command as the data of an entry.
pub(crate) fn encode_command(command: Command) -> Vec<u8> {
    let command = match command {
        Command::RegisterBroker(command) => Wire::RegisterBroker(encode_registration(command)),
        Command::CreateStream(command) => Wire::CreateStream(encode_create(command)),
        Command::DeleteStream(DeleteStream { name, id }) => {
            Wire::DeleteStream(v1::DeleteStreamCommand { name: name.to_string(), stream_id: id.map(StreamId::get) })
        }
        Command::PauseStream(PauseStream { name, partitions, resume_all, at }) => {
            let (name, partitions, at) = (name.as_str().to_owned(), numbers(&partitions), at.as_nanos());
            Wire::PauseStream(v1::PauseStreamCommand { name, partitions, resume_all, at })
        }
        Command::ResumeStream(ResumeStream { name, partitions, at }) => {
            let (name, partitions, at) = (name.as_str().to_owned(), numbers(&partitions), at.as_nanos());
            Wire::ResumeStream(v1::ResumeStreamCommand { name, partitions, at })
        }
        Command::SetReadonly(SetReadonly { name, partitions, readonly, at }) => {
            let (name, partitions, at) = (name.as_str().to_owned(), numbers(&partitions), at.as_nanos());
            Wire::SetReadonly(v1::SetReadonlyCommand { name, partitions, readonly, at })
        }
        Command::AlterStream(command) => Wire::AlterStream(encode_alter(&command)),
        Command::FenceBroker(life) => Wire::FenceBroker(encode_life(&life)),
        Command::UnfenceBroker(life) => Wire::UnfenceBroker(encode_life(&life)),
        Command::ChangeInSync(command) => Wire::ChangeInSync(encode_in_sync(&command)),
        Command::MoveLeader(command) => Wire::MoveLeader(operations::encode_move(&command)),
        Command::GiveWay(command) => Wire::GiveWay(encode_give_way(&command)),
        Command::ElectUnclean(command) => Wire::ElectUnclean(encode_election(&command)),
        Command::RemoveBroker(RemoveBroker { id, forced }) => {
            Wire::RemoveBroker(v1::RemoveBrokerCommand { id: id.as_str().to_owned(), forced })
        }
        Command::SetFeatureLevel(level) => Wire::SetFeatureLevel(v1::SetFeatureLevelCommand { level }),
        Command::JoinGroup(command) => Wire::JoinGroup(encode_join(&command)),
        Command::LeaveGroup(command) => Wire::LeaveGroup(groups::encode_leave(&command)),
        Command::ReportCoordinator(command) => Wire::ReportCoordinator(groups::encode_report(&command)),
        Command::RecordActivity(is_recorded) => Wire::RecordActivity(is_recorded),
        Command::PassActivity(published) => Wire::PassActivity(published.get()),
        Command::TrimPartition(command) => Wire::TrimPartition(encode_trim(&command)),
        Command::PreferLeader(command) => Wire::PreferLeader(encode_preference(&command)),
        Command::AssignReplicas(command) => Wire::AssignReplicas(replicas::encode_assign(&command)),
        Command::SetReplicaCount(command) => Wire::SetReplicaCount(replicas::encode_count(&command)),
        Command::DrainBroker(command) => Wire::DrainBroker(replicas::encode_drain(&command)),
        Command::RebalanceReplicas => Wire::RebalanceReplicas(true),
        Command::ReleaseProducerNames(command) => Wire::ReleaseProducerNames(producers::encode_release(command)),
        Command::OpenProducer(command) => Wire::OpenProducer(producers::encode_open(&command)),
        Command::AddPartitions(command) => Wire::AddPartitions(encode_growth(&command)),
        Command::AdvertiseKafka(command) => Wire::AdvertiseKafka(encode_advertisement(&command)),
        Command::PutQueue(queue) => Wire::PutQueue(queues::encode(&queue)),
        Command::ReportLoss(command) => Wire::ReportLoss(repairs::encode_loss(&command)),
        Command::MarkInternal(command) => Wire::MarkInternal(repairs::encode_mark(&command)),
        Command::ReportUnreachable(command) => Wire::ReportUnreachable(network::encode_report(&command)),
        Command::DeclareSettings(command) => Wire::DeclareSettings(housekeeping::encode_declaration(&command)),
        Command::UpdateTombstones(updates) => Wire::UpdateTombstones(housekeeping::encode_updates(&updates)),
        Command::PutTable(table) => Wire::PutTable(super::tables::encode(&table)),
        Command::WriteTable(command) => Wire::TableWriter(super::tables::encode_write(*command)),
        Command::RemoveQueue(id) => Wire::RemoveQueue(id),
        Command::QueueMoves(moves) => Wire::QueueMoves(balancing::encode_moves(&moves)),
        Command::CancelMoves(selection) => Wire::CancelMoves(balancing::encode_selection(&selection)),
        Command::SetBalancing(command) => Wire::SetBalancing(balancing::encode_settings(command)),
        Command::SetDisk(command) => Wire::SetDisk(balancing::encode_set_disk(&command)),
        Command::ChangePartitions(changes) => Wire::ChangePartitions(partition_changes::encode(&changes)),
        Command::Link(command) => super::links::encode_command(*command),
        Command::FinalizeUpgrade(command) => Wire::FinalizeUpgrade(operations::encode_finalize(&command)),
        Command::SetMaintenance(command) => Wire::SetMaintenance(operations::encode_maintenance(&command)),
        Command::AnnounceStop(life) => Wire::AnnounceStop(encode_life(&life)),
        Command::MoveLeaders(moves) => Wire::MoveLeaders(operations::encode_moves(&moves)),
        Command::Archive(command) => archive::encode_command(command),
        Command::ChangeAccess(change) => Wire::ChangeAccess(v1::AccessCommand { change: Some(change.to_wire()) }),
    };
    v1::MetadataCommand { version: VERSION, command: Some(command) }.encode_to_vec()
}

fn encode_alter(AlterStream { name, changes, unset }: &AlterStream) -> v1::AlterStreamCommand {
    let unset = unset.iter().map(|setting| setting.name().to_owned()).collect();
    v1::AlterStreamCommand { name: name.as_str().to_owned(), changes: Some(overrides::encode(changes)), unset }
}

/// Decodes the data of an entry.
pub(crate) fn decode_command(data: &[u8]) -> Result<Command, DecodeError> {
    let message = v1::MetadataCommand::decode(data)?;
    check_version("MetadataCommand", message.version, VERSION)?;
    decode_kind(message.command.ok_or(DecodeError::UnknownKind { message: "command" })?)
}

fn decode_kind(command: Wire) -> Result<Command, DecodeError> {
    Ok(match command {
        Wire::RegisterBroker(wire) => Command::RegisterBroker(decode_registration(wire)?),
        Wire::CreateStream(wire) => Command::CreateStream(decode_create(wire)?),
        Wire::DeleteStream(wire) => Command::DeleteStream(decode_delete(&wire)?),
        Wire::PauseStream(wire) => Command::PauseStream(decode_pause(&wire)?),
        Wire::ResumeStream(wire) => Command::ResumeStream(ResumeStream {
            name: stream_name(&wire.name)?,
            partitions: partition_ids(&wire.partitions)?,
            at: Timestamp::from_nanos(wire.at),
        }),
        Wire::SetReadonly(wire) => Command::SetReadonly(decode_readonly(&wire)?),
        Wire::AlterStream(wire) => Command::AlterStream(decode_alter(wire)?),
        Wire::FenceBroker(wire) => Command::FenceBroker(decode_life(&wire)?),
        Wire::UnfenceBroker(wire) => Command::UnfenceBroker(decode_life(&wire)?),
        Wire::ChangeInSync(wire) => Command::ChangeInSync(decode_in_sync(wire)?),
        Wire::MoveLeader(wire) => Command::MoveLeader(operations::decode_move(wire)?),
        Wire::GiveWay(wire) => Command::GiveWay(decode_give_way(wire)?),
        Wire::ElectUnclean(wire) => Command::ElectUnclean(decode_election(wire)?),
        Wire::RemoveBroker(wire) => {
            Command::RemoveBroker(RemoveBroker { id: broker_id(&wire.id)?, forced: wire.forced })
        }
        Wire::SetFeatureLevel(wire) => Command::SetFeatureLevel(wire.level),
        Wire::JoinGroup(wire) => Command::JoinGroup(decode_join(&wire)?),
        Wire::LeaveGroup(wire) => Command::LeaveGroup(groups::decode_leave(&wire)?),
        Wire::ReportCoordinator(wire) => Command::ReportCoordinator(groups::decode_report(&wire)?),
        Wire::RecordActivity(is_recorded) => Command::RecordActivity(is_recorded),
        Wire::PassActivity(published) => Command::PassActivity(LogIndex::new(published)),
        Wire::TrimPartition(wire) => Command::TrimPartition(decode_trim(wire)?),
        Wire::PreferLeader(wire) => Command::PreferLeader(decode_preference(wire)?),
        Wire::AssignReplicas(wire) => Command::AssignReplicas(replicas::decode_assign(wire)?),
        Wire::SetReplicaCount(wire) => Command::SetReplicaCount(replicas::decode_count(&wire)?),
        Wire::DrainBroker(wire) => Command::DrainBroker(replicas::decode_drain(&wire)?),
        Wire::RebalanceReplicas(_) => Command::RebalanceReplicas,
        Wire::ReleaseProducerNames(wire) => Command::ReleaseProducerNames(producers::decode_release(wire)?),
        Wire::OpenProducer(wire) => Command::OpenProducer(producers::decode_open(wire)?),
        Wire::AddPartitions(wire) => Command::AddPartitions(decode_growth(&wire)?),
        Wire::AdvertiseKafka(wire) => Command::AdvertiseKafka(decode_advertisement(wire)?),
        Wire::PutQueue(wire) => Command::PutQueue(Box::new(queues::decode(wire)?)),
        Wire::ReportLoss(wire) => Command::ReportLoss(repairs::decode_loss(wire)?),
        Wire::MarkInternal(wire) => Command::MarkInternal(repairs::decode_mark(&wire)?),
        Wire::ReportUnreachable(wire) => Command::ReportUnreachable(network::decode_report(wire)?),
        Wire::DeclareSettings(wire) => Command::DeclareSettings(housekeeping::decode_declaration(wire)?),
        Wire::UpdateTombstones(wire) => Command::UpdateTombstones(housekeeping::decode_updates(wire)?),
        Wire::PutTable(wire) => Command::PutTable(Box::new(super::tables::decode(wire)?)),
        Wire::TableWriter(wire) => Command::WriteTable(Box::new(super::tables::decode_write(wire)?)),
        Wire::RemoveQueue(id) => Command::RemoveQueue(id),
        Wire::QueueMoves(wire) => Command::QueueMoves(balancing::decode_moves(wire)?),
        Wire::CancelMoves(wire) => Command::CancelMoves(balancing::decode_selection(wire)?),
        Wire::SetBalancing(wire) => Command::SetBalancing(balancing::decode_settings(wire)?),
        Wire::SetDisk(wire) => Command::SetDisk(balancing::decode_set_disk(wire)?),
        Wire::ChangePartitions(wire) => Command::ChangePartitions(partition_changes::decode(wire)?),
        Wire::PutLink(wire) => super::links::decode_put(wire),
        Wire::CreateLinked(wire) => super::links::decode_creation(wire)?,
        Wire::ChangeLinked(wire) => super::links::decode_change(wire)?,
        Wire::FinalizeUpgrade(wire) => Command::FinalizeUpgrade(operations::decode_finalize(&wire)?),
        Wire::SetMaintenance(wire) => Command::SetMaintenance(operations::decode_maintenance(&wire)?),
        Wire::AnnounceStop(wire) => Command::AnnounceStop(decode_life(&wire)?),
        Wire::MoveLeaders(wire) => Command::MoveLeaders(operations::decode_moves(wire)?),
        wire @ (Wire::AnnounceUploader(_)
        | Wire::RequestRound(_)
        | Wire::CommitArchive(_)
        | Wire::AttachArchive(_)
        | Wire::FinishCopy(_)) => Command::Archive(archive::decode_command(wire)?),
        Wire::ChangeAccess(wire) => Command::ChangeAccess(Box::new(decode_access(wire)?)),
    })
}

fn decode_readonly(wire: &v1::SetReadonlyCommand) -> Result<SetReadonly, DecodeError> {
    Ok(SetReadonly {
        name: stream_name(&wire.name)?,
        partitions: partition_ids(&wire.partitions)?,
        readonly: wire.readonly,
        at: Timestamp::from_nanos(wire.at),
    })
}

fn encode_in_sync(command: &ChangeInSync) -> v1::ChangeInSyncCommand {
    v1::ChangeInSyncCommand {
        partition: Some(encode_partition(&command.partition)),
        leader_epoch: command.leader_epoch.get(),
        epoch: command.epoch.get(),
        in_sync: command.in_sync.iter().map(encode_life).collect(),
        damaged: command.damaged.iter().map(|id| id.as_str().to_owned()).collect(),
    }
}

fn decode_alter(wire: v1::AlterStreamCommand) -> Result<AlterStream, DecodeError> {
    Ok(AlterStream {
        name: stream_name(&wire.name)?,
        changes: overrides::decode(wire.changes.unwrap_or_default())?,
        unset: wire.unset.iter().map(|name| name.parse()).collect::<Result<_, _>>()?,
    })
}

fn decode_in_sync(wire: v1::ChangeInSyncCommand) -> Result<ChangeInSync, DecodeError> {
    Ok(ChangeInSync {
        partition: decode_partition(wire.partition)?,
        leader_epoch: LeaderEpoch::new(wire.leader_epoch),
        epoch: PartitionEpoch::new(wire.epoch),
        in_sync: wire.in_sync.iter().map(decode_life).collect::<Result<_, _>>()?,
        damaged: wire.damaged.iter().map(|id| broker_id(id)).collect::<Result<_, _>>()?,
    })
}

fn encode_growth(AddPartitions { name, partitions }: &AddPartitions) -> v1::AddPartitionsCommand {
    v1::AddPartitionsCommand { name: name.as_str().to_owned(), partitions: *partitions }
}

fn decode_growth(wire: &v1::AddPartitionsCommand) -> Result<AddPartitions, DecodeError> {
    Ok(AddPartitions { name: stream_name(&wire.name)?, partitions: wire.partitions })
}

fn encode_advertisement(AdvertiseKafka { broker, addresses }: &AdvertiseKafka) -> v1::AdvertiseKafkaCommand {
    v1::AdvertiseKafkaCommand { broker: Some(encode_life(broker)), addresses: kafka::encode_addresses(addresses) }
}

fn decode_advertisement(wire: v1::AdvertiseKafkaCommand) -> Result<AdvertiseKafka, DecodeError> {
    let broker = decode_life(&wire.broker.ok_or(DecodeError::Missing { field: "broker" })?)?;
    Ok(AdvertiseKafka { broker, addresses: kafka::decode_addresses(wire.addresses)? })
}

fn decode_access(wire: v1::AccessCommand) -> Result<AccessChange, DecodeError> {
    Ok(AccessChange::from_wire(wire.change.ok_or(DecodeError::UnknownKind { message: "change of access" })?)?)
}

fn encode_trim(TrimPartition { partition, start, leader_epoch }: &TrimPartition) -> v1::TrimPartitionCommand {
    let leader_epoch = leader_epoch.map(LeaderEpoch::get);
    v1::TrimPartitionCommand { partition: Some(encode_partition(partition)), start: start.get(), leader_epoch }
}

fn decode_trim(wire: v1::TrimPartitionCommand) -> Result<TrimPartition, DecodeError> {
    let leader_epoch = wire.leader_epoch.map(LeaderEpoch::new);
    Ok(TrimPartition { partition: decode_partition(wire.partition)?, start: Offset::new(wire.start), leader_epoch })
}

fn encode_election(ElectUnclean { partition, to }: &ElectUnclean) -> v1::ElectUncleanCommand {
    let to = to.as_ref().map(|id| id.as_str().to_owned());
    v1::ElectUncleanCommand { partition: Some(encode_partition(partition)), to }
}

fn decode_election(wire: v1::ElectUncleanCommand) -> Result<ElectUnclean, DecodeError> {
    Ok(ElectUnclean {
        partition: decode_partition(wire.partition)?,
        to: wire.to.as_deref().map(broker_id).transpose()?,
    })
}

fn decode_delete(wire: &v1::DeleteStreamCommand) -> Result<DeleteStream, DecodeError> {
    Ok(DeleteStream { name: stream_name(&wire.name)?, id: wire.stream_id.map(StreamId::new) })
}

fn decode_pause(wire: &v1::PauseStreamCommand) -> Result<PauseStream, DecodeError> {
    Ok(PauseStream {
        name: stream_name(&wire.name)?,
        partitions: partition_ids(&wire.partitions)?,
        resume_all: wire.resume_all,
        at: Timestamp::from_nanos(wire.at),
    })
}

fn encode_preference(PreferLeader { partition, leader }: &PreferLeader) -> v1::PreferLeaderCommand {
    v1::PreferLeaderCommand { partition: Some(encode_partition(partition)), leader: leader.as_str().to_owned() }
}

fn decode_preference(wire: v1::PreferLeaderCommand) -> Result<PreferLeader, DecodeError> {
    Ok(PreferLeader { partition: decode_partition(wire.partition)?, leader: broker_id(&wire.leader)? })
}

fn encode_registration(RegisterBroker { id, host, port, member }: RegisterBroker) -> v1::RegisterBrokerCommand {
    v1::RegisterBrokerCommand { id: id.to_string(), host, port: port.into(), member: member.map(encode_member) }
}

fn decode_registration(wire: v1::RegisterBrokerCommand) -> Result<RegisterBroker, DecodeError> {
    Ok(RegisterBroker {
        id: BrokerId::new(&wire.id).map_err(|source| DecodeError::Name { field: "id", source })?,
        host: wire.host,
        port: port(wire.port)?,
        member: wire.member.map(decode_member).transpose()?,
    })
}

fn encode_member(member: Member) -> v1::BrokerMember {
    let Member { raft_id, directory, peer_address, rack, feature_level, .. } = member;
    let Member { kept_log, in_sync_min, session_timeout, lost, .. } = member;
    let (raft_id, directory) = (raft_id.get(), directory.as_str().to_owned());
    let in_sync_min = in_sync_min.map_or(0, NonZero::get);
    let session_timeout_ms = encode_timeout(session_timeout);
    let mut lost_of: Vec<v1::LostPartitions> = Vec::new();
    for (stream, partition) in lost {
        match lost_of.last_mut().filter(|last| last.stream_id == stream.get()) {
            Some(last) => last.partitions.push(partition.get()),
            None => lost_of.push(v1::LostPartitions { stream_id: stream.get(), partitions: vec![partition.get()] }),
        }
    }
    v1::BrokerMember {
        raft_id,
        directory,
        peer_address,
        rack,
        feature_level,
        kept_log,
        in_sync_min,
        lost: lost_of,
        session_timeout_ms,
    }
}

fn decode_member(wire: v1::BrokerMember) -> Result<Member, DecodeError> {
    let (raft_id, directory) = (raft_id(wire.raft_id)?, directory_id(&wire.directory)?);
    let v1::BrokerMember { peer_address, rack, feature_level, kept_log, in_sync_min, lost, .. } = wire;
    let (in_sync_min, session_timeout) = (NonZero::new(in_sync_min), decode_timeout(wire.session_timeout_ms));
    let mut lost_here = BTreeSet::new();
    for v1::LostPartitions { stream_id, partitions } in lost {
        for number in partitions {
            lost_here.insert((StreamId::new(stream_id), partition_id(number)?));
        }
    }
    Ok(Member {
        raft_id,
        directory,
        peer_address,
        rack,
        feature_level,
        kept_log,
        in_sync_min,
        session_timeout,
        lost: lost_here,
    })
}

/// The timeout in whole milliseconds, rounded up: a broker must not be fenced while it still relies on its session.
/// `None` becomes 0.
pub(super) fn encode_timeout(timeout: Option<Duration>) -> u32 {
    let Some(timeout) = timeout else { return 0 };
    u32::try_from(timeout.as_nanos().div_ceil(1_000_000)).unwrap_or(u32::MAX)
}

pub(super) fn decode_timeout(milliseconds: u32) -> Option<Duration> {
    (milliseconds > 0).then(|| Duration::from_millis(milliseconds.into()))
}

pub(super) fn encode_life(life: &BrokerLife) -> v1::BrokerLife {
    v1::BrokerLife { id: life.id.as_str().to_owned(), incarnation: life.incarnation.get() }
}

pub(super) fn decode_life(wire: &v1::BrokerLife) -> Result<BrokerLife, DecodeError> {
    Ok(BrokerLife { id: broker_id(&wire.id)?, incarnation: BrokerIncarnation::new(wire.incarnation) })
}

pub(super) fn encode_partition(name: &PartitionName) -> v1::PartitionName {
    let (stream, stream_id) = (name.stream.as_str().to_owned(), name.stream_id.get());
    v1::PartitionName { stream, stream_id, partition: name.partition.get() }
}

pub(super) fn decode_partition(wire: Option<v1::PartitionName>) -> Result<PartitionName, DecodeError> {
    let wire = wire.ok_or(DecodeError::Missing { field: "partition" })?;
    Ok(PartitionName {
        stream: stream_name(&wire.stream)?,
        stream_id: StreamId::new(wire.stream_id),
        partition: partition_id(wire.partition)?,
    })
}

pub(super) fn encode_create(command: CreateStream) -> v1::CreateStreamCommand {
    v1::CreateStreamCommand {
        name: command.name.as_str().to_owned(),
        subject: command.subject.as_str().to_owned(),
        group: command.group,
        partitions: command.partitions,
        replicas: encode_replicas(command.replicas),
        overrides: Some(overrides::encode(&command.overrides)),
        at: command.at.as_nanos(),
        replicas_or_fewer: matches!(command.replicas, ReplicaCount::UpTo(_)),
    }
}

fn encode_give_way(GiveWay { partition, epoch, to }: &GiveWay) -> v1::GiveWayCommand {
    v1::GiveWayCommand { partition: Some(encode_partition(partition)), epoch: epoch.get(), to: Some(encode_life(to)) }
}

fn decode_give_way(wire: v1::GiveWayCommand) -> Result<GiveWay, DecodeError> {
    let to = wire.to.ok_or(DecodeError::Missing { field: "to" })?;
    let (partition, to) = (decode_partition(wire.partition)?, decode_life(&to)?);
    Ok(GiveWay { partition, epoch: PartitionEpoch::new(wire.epoch), to })
}

pub(super) fn decode_create(wire: v1::CreateStreamCommand) -> Result<CreateStream, DecodeError> {
    Ok(CreateStream {
        name: stream_name(&wire.name)?,
        subject: Subject::new(&wire.subject)?,
        group: wire.group,
        partitions: wire.partitions,
        replicas: decode_replicas(wire.replicas, wire.replicas_or_fewer),
        overrides: overrides::decode(wire.overrides.unwrap_or_default())?,
        at: Timestamp::from_nanos(wire.at),
    })
}

pub(super) fn encode_replicas(replicas: ReplicaCount) -> Option<u32> {
    match replicas {
        ReplicaCount::EveryBroker => None,
        ReplicaCount::Exactly(count) | ReplicaCount::UpTo(count) => Some(count),
    }
}

pub(super) fn decode_replicas(count: Option<u32>, or_fewer: bool) -> ReplicaCount {
    match count {
        None => ReplicaCount::EveryBroker,
        Some(count) if or_fewer => ReplicaCount::UpTo(count),
        Some(count) => ReplicaCount::Exactly(count),
    }
}

pub(super) fn stream_name(text: &str) -> Result<StreamName, DecodeError> {
    StreamName::new(text).map_err(|source| DecodeError::Name { field: "name", source })
}

fn numbers(partitions: &[PartitionId]) -> Vec<u32> {
    partitions.iter().map(|id| id.get()).collect()
}

fn partition_ids(numbers: &[u32]) -> Result<Vec<PartitionId>, DecodeError> {
    numbers.iter().map(|number| partition_id(*number)).collect()
}

#[cfg(test)]
mod tests;
