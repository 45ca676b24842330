//! Encodes the commands and the state of the archive, and catalogues.

use std::sync::Arc;

use liftbridge_access_wire::Wire as _;
use liftbridge_auth::AccessState;
use liftbridge_proto::v1::{self, metadata_command::Command as Wire};
use liftbridge_types::{
    ArchiveId, ArchivePointer, ArchiveWriter, BrokerIncarnation, LeaderEpoch, ObjectId, Offset, Place, StreamId,
    Timestamp,
};
use prost::Message;

use super::command::{
    decode_create, decode_life, decode_partition, encode_create, encode_life, encode_partition, stream_name,
};
use super::{DecodeError, check_version, partition_id};
use crate::catalogue::{Catalogue, CataloguedCursor, CataloguedStream, CataloguedWriter};
use crate::command::{AnnounceUploader, ArchiveCommand, ArchivedPartition, AttachArchive, BrokerLife, CommitArchive};
use crate::log_index::LogIndex;
use crate::state::{ArchiveLocation, ArchiveState, PartitionArchive, RoundAnswer, Uploader};

/// The version of catalogues written here, and the newest one that can be read.
const CATALOGUE_VERSION: u32 = 1;

pub(super) fn encode_command(command: ArchiveCommand) -> Wire {
    match command {
        ArchiveCommand::Announce(AnnounceUploader { broker, salt, url, keys }) => {
            let (broker, keys) = (Some(encode_life(&broker)), encode_keys(&keys));
            Wire::AnnounceUploader(v1::AnnounceUploaderCommand { broker, salt, url, keys })
        }
        ArchiveCommand::RequestRound { is_backup, damaged } => {
            let damaged = damaged.into_iter().map(encode_object).collect();
            Wire::RequestRound(v1::RequestRoundCommand { backup: is_backup, damaged })
        }
        ArchiveCommand::Commit(CommitArchive { broker, first_object, settled, partitions, answer }) => {
            let partitions = partitions.iter().map(|archived| v1::ArchivedPartition {
                partition: Some(encode_partition(&archived.partition)),
                leader_epoch: archived.leader_epoch.get(),
                version: archived.version,
                pointer: Some(encode_pointer(&archived.pointer)),
            });
            let (broker, partitions, answer) =
                (Some(encode_life(&broker)), partitions.collect(), answer.map(encode_answer));
            Wire::CommitArchive(v1::CommitArchiveCommand { broker, first_object, settled, partitions, answer })
        }
        ArchiveCommand::Attach(command) => Wire::AttachArchive(v1::AttachArchiveCommand {
            locations: command.locations.iter().map(encode_location).collect(),
            stream: command.stream.as_str().to_owned(),
            stream_id: command.stream_id.get(),
            first_partition: command.first_partition.get(),
            pointers: command.pointers.iter().map(encode_pointer).collect(),
            copied: command.is_copied,
        }),
        ArchiveCommand::FinishCopy(partition) => Wire::FinishCopy(encode_partition(&partition)),
    }
}

pub(super) fn decode_command(wire: Wire) -> Result<ArchiveCommand, DecodeError> {
    Ok(match wire {
        Wire::AnnounceUploader(v1::AnnounceUploaderCommand { broker, salt, url, keys }) => {
            ArchiveCommand::Announce(AnnounceUploader { broker: life(broker)?, salt, url, keys: decode_keys(keys) })
        }
        Wire::RequestRound(v1::RequestRoundCommand { backup, damaged }) => ArchiveCommand::RequestRound {
            is_backup: backup,
            damaged: damaged.into_iter().map(decode_object).collect(),
        },
        Wire::CommitArchive(wire) => ArchiveCommand::Commit(CommitArchive {
            broker: life(wire.broker)?,
            first_object: wire.first_object,
            settled: wire.settled,
            partitions: wire.partitions.into_iter().map(decode_archived).collect::<Result<_, _>>()?,
            answer: wire.answer.map(decode_answer),
        }),
        Wire::AttachArchive(wire) => ArchiveCommand::Attach(AttachArchive {
            locations: wire.locations.into_iter().map(decode_location).collect(),
            stream: stream_name(&wire.stream)?,
            stream_id: StreamId::new(wire.stream_id),
            first_partition: partition_id(wire.first_partition)?,
            pointers: wire.pointers.into_iter().map(decode_pointer).collect(),
            is_copied: wire.copied,
        }),
        Wire::FinishCopy(partition) => ArchiveCommand::FinishCopy(decode_partition(Some(partition))?),
        _ => return Err(DecodeError::UnknownKind { message: "command" }),
    })
}

fn decode_archived(wire: v1::ArchivedPartition) -> Result<ArchivedPartition, DecodeError> {
    Ok(ArchivedPartition {
        partition: decode_partition(wire.partition)?,
        leader_epoch: LeaderEpoch::new(wire.leader_epoch),
        version: wire.version,
        pointer: decode_pointer(wire.pointer.ok_or(DecodeError::Missing { field: "pointer" })?),
    })
}

/// `None` for a cluster without an archive, so that its snapshots stay as older releases wrote them.
pub(super) fn encode_state(state: &ArchiveState) -> Option<v1::ArchiveState> {
    let uploaders = state.uploaders.iter().map(|(id, uploader)| v1::UploaderState {
        broker: Some(encode_life(&BrokerLife { id: id.clone(), incarnation: uploader.writer.incarnation })),
        salt: uploader.writer.salt,
        settled: uploader.settled,
        keys: encode_keys(&uploader.keys),
        answer: Some(encode_answer(uploader.answer.clone())),
    });
    (*state != ArchiveState::default()).then(|| v1::ArchiveState {
        locations: state.locations.values().map(encode_location).collect(),
        uploaders: uploaders.collect(),
        requested: state.requested.get(),
        backup_requested: state.backup_requested.get(),
        mending_requested: state.mending_requested.get(),
        damaged: state.damaged.iter().copied().map(encode_object).collect(),
    })
}

pub(super) fn decode_state(wire: v1::ArchiveState) -> Result<ArchiveState, DecodeError> {
    let uploader = |v1::UploaderState { broker, salt, settled, keys, answer }| {
        let BrokerLife { id, incarnation } = life(broker)?;
        let (writer, answer) = (ArchiveWriter { incarnation, salt }, answer.map(decode_answer).unwrap_or_default());
        Ok((id, Uploader { writer, settled, keys: decode_keys(keys), answer }))
    };
    Ok(ArchiveState {
        locations: wire.locations.into_iter().map(decode_location).map(|it| (it.id(), it)).collect(),
        uploaders: wire.uploaders.into_iter().map(uploader).collect::<Result<_, DecodeError>>()?,
        requested: LogIndex::new(wire.requested),
        backup_requested: LogIndex::new(wire.backup_requested),
        mending_requested: LogIndex::new(wire.mending_requested),
        damaged: wire.damaged.into_iter().map(decode_object).collect(),
    })
}

pub(super) fn encode_of_partition(archive: &PartitionArchive) -> Option<v1::PartitionArchiveState> {
    (*archive != PartitionArchive::default()).then(|| v1::PartitionArchiveState {
        version: archive.version,
        pointer: archive.pointer.as_deref().map(encode_pointer),
        source: archive.source.as_deref().map(encode_pointer),
        local_start: archive.local_start.get(),
    })
}

pub(super) fn decode_of_partition(wire: v1::PartitionArchiveState) -> PartitionArchive {
    let [pointer, source] = [wire.pointer, wire.source].map(|wire| wire.map(decode_pointer).map(Arc::new));
    PartitionArchive { version: wire.version, pointer, source, local_start: Offset::new(wire.local_start) }
}

impl Catalogue {
    /// Encodes the catalogue, without a checksum.
    pub fn encode(&self) -> Vec<u8> {
        let streams = self.streams.iter().map(|stream| v1::CataloguedStream {
            id: stream.id.get(),
            definition: Some(encode_create(stream.definition.clone())),
            pointers: stream.pointers.iter().map(encode_pointer).collect(),
            readonly: stream.readonly.iter().map(|id| id.get()).collect(),
            linked: stream.linked.as_ref().map(|linked| super::links::encode_linked("", linked)),
        });
        let writer = |&CataloguedWriter { incarnation, salt, settled }| v1::CataloguedWriter {
            incarnation: incarnation.get(),
            salt,
            settled,
        };
        let cursor = |CataloguedCursor { cursor, stream, partition, position }| v1::CataloguedCursor {
            cursor,
            stream,
            partition,
            position,
        };
        let message = v1::Catalogue {
            version: CATALOGUE_VERSION,
            cluster_id: self.cluster_id.clone(),
            index: self.index.get(),
            time: self.time.as_nanos(),
            streams: streams.collect(),
            locations: self.locations.iter().map(encode_location).collect(),
            writers: self.writers.iter().map(writer).collect(),
            access: (self.access.revision > 0).then(|| self.access.to_wire()),
            cursors: self.cursors.iter().cloned().map(cursor).collect(),
            queues: self.queues.iter().map(|queue| super::queues::encode(queue)).collect(),
            tables: self.tables.iter().map(|table| super::tables::encode(table)).collect(),
        };
        message.encode_to_vec()
    }

    /// Decodes a catalogue.
    ///
    /// # Errors
    /// When the bytes are not a catalogue that this version can read.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let wire = v1::Catalogue::decode(bytes)?;
        check_version("Catalogue", wire.version, CATALOGUE_VERSION)?;
        let stream = |wire: v1::CataloguedStream| {
            Ok(CataloguedStream {
                id: StreamId::new(wire.id),
                definition: decode_create(wire.definition.ok_or(DecodeError::Missing { field: "definition" })?)?,
                pointers: wire.pointers.into_iter().map(decode_pointer).collect(),
                readonly: wire.readonly.into_iter().map(partition_id).collect::<Result<_, _>>()?,
                linked: wire.linked.as_ref().map(super::links::decode_linked).transpose()?,
            })
        };
        let writer = |v1::CataloguedWriter { incarnation, salt, settled }| CataloguedWriter {
            incarnation: BrokerIncarnation::new(incarnation),
            salt,
            settled,
        };
        let cursor = |v1::CataloguedCursor { cursor, stream, partition, position }| CataloguedCursor {
            cursor,
            stream,
            partition,
            position,
        };
        Ok(Self {
            cluster_id: wire.cluster_id,
            index: LogIndex::new(wire.index),
            time: Timestamp::from_nanos(wire.time),
            streams: wire.streams.into_iter().map(stream).collect::<Result<_, DecodeError>>()?,
            locations: wire.locations.into_iter().map(decode_location).collect(),
            writers: wire.writers.into_iter().map(writer).collect(),
            access: wire.access.map(AccessState::from_wire).transpose()?.unwrap_or_default(),
            queues: wire
                .queues
                .into_iter()
                .map(|wire| super::queues::decode(wire).map(Into::into))
                .collect::<Result<_, _>>()?,
            tables: super::tables::decode_all(wire.tables)?.iter().cloned().collect(),
            cursors: wire.cursors.into_iter().map(cursor).collect(),
        })
    }
}

fn life(wire: Option<v1::BrokerLife>) -> Result<BrokerLife, DecodeError> {
    decode_life(&wire.ok_or(DecodeError::Missing { field: "broker" })?)
}

fn encode_object(ObjectId { archive, writer, number }: ObjectId) -> v1::ArchiveObject {
    v1::ArchiveObject { archive: archive.0, incarnation: writer.incarnation.get(), salt: writer.salt, number }
}

fn decode_object(v1::ArchiveObject { archive, incarnation, salt, number }: v1::ArchiveObject) -> ObjectId {
    let writer = ArchiveWriter { incarnation: BrokerIncarnation::new(incarnation), salt };
    ObjectId { archive: ArchiveId(archive), writer, number }
}

fn encode_pointer(pointer: &ArchivePointer) -> v1::ArchivePointer {
    let Place { position, length, .. } = pointer.manifest.unwrap_or_default();
    v1::ArchivePointer {
        object: pointer.manifest.map(|place| encode_object(place.object)),
        position,
        length,
        start: pointer.start.get(),
        end: pointer.end.get(),
        bytes: pointer.bytes,
        messages: pointer.messages,
        oldest_time: pointer.oldest_time.as_nanos(),
        newest_time: pointer.newest_time.as_nanos(),
        compacted: pointer.is_compacted,
        master_keys: pointer.master_keys.clone(),
    }
}

fn decode_pointer(wire: v1::ArchivePointer) -> ArchivePointer {
    let (position, length) = (wire.position, wire.length);
    ArchivePointer {
        manifest: wire.object.map(|object| Place { object: decode_object(object), position, length }),
        start: Offset::new(wire.start),
        end: Offset::new(wire.end),
        bytes: wire.bytes,
        messages: wire.messages,
        oldest_time: Timestamp::from_nanos(wire.oldest_time),
        newest_time: Timestamp::from_nanos(wire.newest_time),
        is_compacted: wire.compacted,
        master_keys: wire.master_keys,
    }
}

pub(super) fn encode_location(location: &ArchiveLocation) -> v1::ArchiveLocation {
    v1::ArchiveLocation { cluster_id: location.cluster_id.clone(), url: location.url.clone() }
}

pub(super) fn decode_location(v1::ArchiveLocation { cluster_id, url }: v1::ArchiveLocation) -> ArchiveLocation {
    ArchiveLocation { cluster_id, url }
}

fn encode_keys(keys: &[(String, u32)]) -> Vec<v1::MasterKeyCheck> {
    keys.iter().cloned().map(|(name, value)| v1::MasterKeyCheck { name, value }).collect()
}

fn decode_keys(wire: Vec<v1::MasterKeyCheck>) -> Vec<(String, u32)> {
    wire.into_iter().map(|key| (key.name, key.value)).collect()
}

fn encode_answer(RoundAnswer { request, trouble }: RoundAnswer) -> v1::RoundAnswer {
    v1::RoundAnswer { request: request.get(), trouble }
}

fn decode_answer(v1::RoundAnswer { request, trouble }: v1::RoundAnswer) -> RoundAnswer {
    RoundAnswer { request: LogIndex::new(request), trouble }
}
