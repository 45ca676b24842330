//! Converts the streams of groups, and changes of the offsets of Kafka's groups.

use liftbridge_auth::Owner;
use liftbridge_broker::{
    CopiedPosition, GroupStream, KafkaGroupsError, KafkaOffsetChange, KafkaOffsetChanges, OutputIds,
};
use liftbridge_broker::{OffsetSource, PositionCopy};
use liftbridge_proto::v1;
use liftbridge_proto::v1::kafka_offset_changes_answer::Outcome;
use liftbridge_types::StreamId;

pub(crate) fn wire_group_streams(streams: Vec<GroupStream>) -> v1::GroupStreamsAnswer {
    let stream = |GroupStream { group, stream }| v1::GroupStream { group, stream_id: stream.get() };
    v1::GroupStreamsAnswer { streams: streams.into_iter().map(stream).collect() }
}

pub(crate) fn group_streams(wire: v1::GroupStreamsAnswer) -> Vec<GroupStream> {
    let stream = |v1::GroupStream { group, stream_id }| GroupStream { group, stream: StreamId::new(stream_id) };
    wire.streams.into_iter().map(stream).collect()
}

pub(crate) fn wire_offset_changes(changes: KafkaOffsetChanges) -> v1::KafkaOffsetChanges {
    let KafkaOffsetChanges { groups_partition, source, changes, owner } = changes;
    let change = |KafkaOffsetChange { group, stream, stream_id, partition, offset, metadata }| v1::KafkaOffsetChange {
        group,
        stream,
        stream_id: stream_id.get(),
        partition,
        offset,
        metadata,
    };
    let copy = match &source {
        OffsetSource::Link(copy) => Some(copy),
        OffsetSource::Operator | OffsetSource::Backup => None,
    };
    v1::KafkaOffsetChanges {
        groups_partition,
        restored: source == OffsetSource::Backup,
        copy_replaces_own: copy.map(|copy| copy.terms.replaces_own),
        copy_outputs: copy.and_then(|copy| copy.outputs.encode()),
        changes: changes.into_iter().map(change).collect(),
        owner: owner.as_ref().map_or("", Owner::as_str).to_owned(),
    }
}

pub(crate) fn offset_changes(wire: v1::KafkaOffsetChanges) -> KafkaOffsetChanges {
    let v1::KafkaOffsetChanges { groups_partition, restored, copy_replaces_own, copy_outputs, changes, owner } = wire;
    let change = |v1::KafkaOffsetChange { group, stream, stream_id, partition, offset, metadata }| KafkaOffsetChange {
        group,
        stream,
        stream_id: StreamId::new(stream_id),
        partition,
        offset,
        metadata,
    };
    let (changes, owner) = (changes.into_iter().map(change).collect(), Owner::parse(&owner));
    let source = match copy_replaces_own {
        _ if restored => OffsetSource::Backup,
        Some(replaces_own) => OffsetSource::Link(CopiedPosition {
            terms: PositionCopy { replaces_own },
            outputs: OutputIds::decode(copy_outputs.as_deref()),
        }),
        None => OffsetSource::Operator,
    };
    KafkaOffsetChanges { groups_partition, source, changes, owner }
}

pub(crate) fn wire_offsets_changed(changed: Result<(), KafkaGroupsError>) -> v1::KafkaOffsetChangesAnswer {
    let outcome = match changed {
        Ok(()) => Outcome::Committed,
        Err(KafkaGroupsError::HasMembers) => Outcome::HasMembers,
        Err(KafkaGroupsError::Full) => Outcome::Full,
        Err(_) => Outcome::NoCoordinator,
    };
    v1::KafkaOffsetChangesAnswer { outcome: outcome.into() }
}

pub(crate) fn offsets_changed(wire: v1::KafkaOffsetChangesAnswer) -> Result<(), KafkaGroupsError> {
    match wire.outcome() {
        Outcome::Committed => Ok(()),
        Outcome::HasMembers => Err(KafkaGroupsError::HasMembers),
        Outcome::Full => Err(KafkaGroupsError::Full),
        Outcome::NoCoordinator => Err(KafkaGroupsError::NotLeader),
    }
}
