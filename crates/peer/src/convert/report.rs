//! Converts the report of a server, and the question for committed messages.

use std::time::Duration;

use liftbridge_broker::calls::{
    AskCommitted, AskReport, Committed, MessageTimes, OldestMessage, OldestTimes, ReadPosition,
};
use liftbridge_broker::{
    ClientQuery, CommittedOffsets, CopyRates, GroupLag, GroupName, GroupPartition, KafkaGroupSize, KeptGroup, LogIndex,
    MemberView, MoveTraffic, NewReplica, PartitionUse, RaftProgress, ReportTopic, ServerReport, ShownSetting,
    StreamDetails, StreamUse, TrafficRates,
};
use liftbridge_proto::v1;
use liftbridge_proto::v1::report_request::Topic;
use liftbridge_types::{BrokerId, BrokerIncarnation, Offset, PartitionId, StreamId, StreamName, Timestamp};

use super::operator_views::{attention, clients, sample, wire_attention, wire_clients, wire_sample};

fn wire_asked((stream, partition): (StreamId, PartitionId)) -> v1::AskedPartition {
    v1::AskedPartition { stream_id: stream.get(), partition: partition.get() }
}

fn asked(wire: v1::AskedPartition) -> Option<(StreamId, PartitionId)> {
    Some((StreamId::new(wire.stream_id), PartitionId::new(wire.partition)?))
}

fn wire_position(position: ReadPosition) -> v1::AskedPosition {
    v1::AskedPosition { partition: Some(wire_asked(position.key())), offset: position.offset.get() }
}

fn position(wire: v1::AskedPosition) -> Option<ReadPosition> {
    let (stream, partition) = asked(wire.partition?)?;
    Some(ReadPosition { stream, partition, offset: Offset::new(wire.offset) })
}

pub(crate) fn wire_committed_request(call: AskCommitted) -> v1::CommittedRequest {
    v1::CommittedRequest {
        partitions: call.partitions.into_iter().map(wire_asked).collect(),
        positions: call.positions.into_iter().map(wire_position).collect(),
    }
}

pub(crate) fn committed_request(wire: v1::CommittedRequest) -> AskCommitted {
    AskCommitted {
        partitions: wire.partitions.into_iter().filter_map(asked).collect(),
        positions: wire.positions.into_iter().filter_map(position).collect(),
    }
}

fn wire_oldest(OldestMessage { position, times, trouble }: OldestMessage) -> v1::OldestMessage {
    let is_absent = times == OldestTimes::NoMessage;
    let times = match times {
        OldestTimes::Known(times) => Some(v1::OldestMessageTimes {
            stored_at: times.stored_at.as_nanos(),
            due_at: times.due_at.as_nanos(),
            earliest_due_at: times.earliest_due_at.map(Timestamp::as_nanos),
        }),
        OldestTimes::NoMessage | OldestTimes::Unknown => None,
    };
    v1::OldestMessage { position: Some(wire_position(position)), times, is_absent, trouble }
}

fn oldest(wire: v1::OldestMessage) -> Option<OldestMessage> {
    let times = match wire.times {
        Some(times) => OldestTimes::Known(MessageTimes {
            stored_at: Timestamp::from_nanos(times.stored_at),
            due_at: Timestamp::from_nanos(times.due_at),
            earliest_due_at: times.earliest_due_at.map(Timestamp::from_nanos),
        }),
        None if wire.is_absent => OldestTimes::NoMessage,
        None => OldestTimes::Unknown,
    };
    Some(OldestMessage { position: position(wire.position?)?, times, trouble: wire.trouble })
}

pub(crate) fn wire_committed(Committed { ranges, oldest }: Committed) -> v1::CommittedAnswer {
    let ranges = ranges.into_iter().map(|(partition, offsets)| v1::CommittedRange {
        partition: Some(wire_asked(partition)),
        start: offsets.start.get(),
        high_watermark: offsets.visible_end.get(),
        decided_end: offsets.decided_end.get(),
        message_end: offsets.message_end.get(),
        record_end: offsets.high_watermark.get(),
    });
    v1::CommittedAnswer { ranges: ranges.collect(), oldest: oldest.into_iter().map(wire_oldest).collect() }
}

pub(crate) fn committed(wire: v1::CommittedAnswer) -> Committed {
    let range = |range: v1::CommittedRange| {
        let offsets = CommittedOffsets {
            start: Offset::new(range.start),
            visible_end: Offset::new(range.high_watermark),
            decided_end: Offset::new(range.decided_end.max(range.high_watermark)),
            message_end: Offset::new(range.message_end.max(range.high_watermark)),
            high_watermark: Offset::new(range.record_end.max(range.high_watermark)),
        };
        Some((asked(range.partition?)?, offsets))
    };
    Committed {
        ranges: wire.ranges.into_iter().filter_map(range).collect(),
        oldest: wire.oldest.into_iter().filter_map(oldest).collect(),
    }
}

pub(crate) fn wire_report_request(AskReport { topic, index }: AskReport) -> v1::ReportRequest {
    let with_use = matches!(
        topic,
        ReportTopic::Streams
            | ReportTopic::Stream(_)
            | ReportTopic::Groups
            | ReportTopic::Group(_)
            | ReportTopic::Attention
    );
    let topic = match topic {
        ReportTopic::Server | ReportTopic::Streams => None,
        ReportTopic::Stream(id) => Some(Topic::StreamId(id.get())),
        ReportTopic::Groups => Some(Topic::Groups(true)),
        ReportTopic::Group(GroupName { id, is_kafka: false }) => Some(Topic::OwnGroup(id)),
        ReportTopic::Group(GroupName { id, is_kafka: true }) => Some(Topic::KafkaGroup(id)),
        ReportTopic::Settings => Some(Topic::Settings(true)),
        ReportTopic::Sizes => Some(Topic::Sizes(true)),
        ReportTopic::Moves => Some(Topic::Moves(true)),
        ReportTopic::Sample => Some(Topic::Sample(true)),
        ReportTopic::Attention => Some(Topic::Attention(true)),
        ReportTopic::Clients(ClientQuery { find, owner }) => Some(Topic::Clients(v1::ClientQuery { find, owner })),
    };
    v1::ReportRequest { with_use, topic, index: index.get() }
}

pub(crate) fn report_request(v1::ReportRequest { with_use, topic, index }: v1::ReportRequest) -> AskReport {
    let topic = match topic {
        None if with_use => ReportTopic::Streams,
        None => ReportTopic::Server,
        Some(Topic::StreamId(id)) => ReportTopic::Stream(StreamId::new(id)),
        Some(Topic::Groups(_)) => ReportTopic::Groups,
        Some(Topic::OwnGroup(id)) => ReportTopic::Group(GroupName { id, is_kafka: false }),
        Some(Topic::KafkaGroup(id)) => ReportTopic::Group(GroupName { id, is_kafka: true }),
        Some(Topic::Settings(_)) => ReportTopic::Settings,
        Some(Topic::Sizes(_)) => ReportTopic::Sizes,
        Some(Topic::Moves(_)) => ReportTopic::Moves,
        Some(Topic::Sample(_)) => ReportTopic::Sample,
        Some(Topic::Attention(_)) => ReportTopic::Attention,
        Some(Topic::Clients(v1::ClientQuery { find, owner })) => ReportTopic::Clients(ClientQuery { find, owner }),
    };
    AskReport { topic, index: LogIndex::new(index) }
}

pub(crate) fn wire_report(report: ServerReport) -> v1::ServerReport {
    let rates = |TrafficRates { messages_in, bytes_in, messages_out, bytes_out }| v1::TrafficRates {
        messages_in,
        bytes_in,
        messages_out,
        bytes_out,
    };
    let stream = |StreamUse { stream, stored_bytes, messages_per_second, messages }| v1::StreamUse {
        stream: stream.to_string(),
        stored_bytes,
        messages_per_second,
        messages,
    };
    let size = |KafkaGroupSize { id, member_count }| v1::KafkaGroupSize {
        id,
        member_count: u32::try_from(member_count).unwrap_or(u32::MAX),
    };
    let setting = |ShownSetting { name, value, source }| v1::ShownSetting { name, value, source };
    let replica_size = |(partition, bytes)| v1::ReportedSize { partition: Some(wire_asked(partition)), bytes };
    let offline = |(partition, reason)| v1::ReportedOffline { partition: Some(wire_asked(partition)), reason };
    v1::ServerReport {
        release: report.release,
        revision: report.revision,
        feature_level_max: report.feature_level_max,
        schema_registry: report.schema_registry,
        incarnation: report.incarnation.get(),
        disk_free_bytes: report.disk_free_bytes,
        disk_size_bytes: report.disk_size_bytes,
        troubles: report.troubles,
        outages: report.outages,
        offline: report.offline.into_iter().map(offline).collect(),
        rates: report.rates.into_iter().map(rates).collect(),
        raft: report.raft.map(|RaftProgress { term, last_index, committed }| v1::RaftProgress {
            term,
            last_index,
            committed,
        }),
        streams: report.streams.into_iter().map(stream).collect(),
        lags: report.lags.into_iter().map(wire_lag).collect(),
        kafka_groups: report.kafka_groups.into_iter().map(size).collect(),
        lacks_lags: report.lacks_lags,
        stream: report.stream.map(wire_details),
        group: report.group.map(wire_group),
        settings: report.settings.into_iter().map(setting).collect(),
        sizes: report.sizes.into_iter().map(replica_size).collect(),
        move_traffic: Some(wire_move_traffic(report.move_traffic)),
        sample: report.sample.map(wire_sample),
        attention: report.attention.map(wire_attention),
        clients: report.clients.map(wire_clients),
    }
}

/// Entries with an impossible name are left out.
pub(crate) fn report(wire: v1::ServerReport) -> ServerReport {
    let rates = |v1::TrafficRates { messages_in, bytes_in, messages_out, bytes_out }| TrafficRates {
        messages_in,
        bytes_in,
        messages_out,
        bytes_out,
    };
    let stream = |v1::StreamUse { stream, stored_bytes, messages_per_second, messages }| {
        Some(StreamUse { stream: StreamName::new(&stream).ok()?, stored_bytes, messages_per_second, messages })
    };
    let size = |v1::KafkaGroupSize { id, member_count }| KafkaGroupSize { id, member_count: member_count as usize };
    let setting = |v1::ShownSetting { name, value, source }| ShownSetting { name, value, source };
    ServerReport {
        release: wire.release,
        revision: wire.revision,
        feature_level_max: wire.feature_level_max,
        schema_registry: wire.schema_registry,
        incarnation: BrokerIncarnation::new(wire.incarnation),
        disk_free_bytes: wire.disk_free_bytes,
        disk_size_bytes: wire.disk_size_bytes,
        troubles: wire.troubles,
        outages: wire.outages,
        offline: wire.offline.into_iter().filter_map(|it| Some((asked(it.partition?)?, it.reason))).collect(),
        rates: wire.rates.into_iter().map(rates).collect(),
        raft: wire.raft.map(|v1::RaftProgress { term, last_index, committed }| RaftProgress {
            term,
            last_index,
            committed,
        }),
        streams: wire.streams.into_iter().filter_map(stream).collect(),
        lags: wire.lags.into_iter().filter_map(lag).collect(),
        kafka_groups: wire.kafka_groups.into_iter().map(size).collect(),
        lacks_lags: wire.lacks_lags,
        stream: wire.stream.map(details),
        group: wire.group.map(group),
        settings: wire.settings.into_iter().map(setting).collect(),
        sizes: wire.sizes.into_iter().filter_map(|size| Some((asked(size.partition?)?, size.bytes))).collect(),
        move_traffic: wire.move_traffic.map(move_traffic).unwrap_or_default(),
        sample: wire.sample.map(sample),
        attention: wire.attention.map(attention),
        clients: wire.clients.map(clients),
    }
}

fn wire_move_traffic(MoveTraffic { bytes_per_second, is_throttled, copies }: MoveTraffic) -> v1::ReportedMoveTraffic {
    let copies = copies.into_iter().map(|(replica, rates)| v1::ReportedCopy {
        partition: Some(wire_asked((replica.stream, replica.partition))),
        server: replica.server.to_string(),
        sent_bytes_per_second: rates.sent,
        written_bytes_per_second: rates.written,
    });
    v1::ReportedMoveTraffic { bytes_per_second, is_throttled, copies: copies.collect() }
}

fn move_traffic(wire: v1::ReportedMoveTraffic) -> MoveTraffic {
    let copies = wire.copies.into_iter().filter_map(|copy| {
        let (stream, partition) = asked(copy.partition?)?;
        let replica = NewReplica { stream, partition, server: BrokerId::new(&copy.server).ok()? };
        Some((replica, CopyRates { sent: copy.sent_bytes_per_second, written: copy.written_bytes_per_second }))
    });
    MoveTraffic { bytes_per_second: wire.bytes_per_second, is_throttled: wire.is_throttled, copies: copies.collect() }
}

fn wire_lag(lag: GroupLag) -> v1::ReportedLag {
    v1::ReportedLag {
        group: lag.group,
        kafka: lag.is_kafka,
        stream: lag.stream.to_string(),
        partition: lag.partition.get(),
        position: lag.position.unwrap_or_default().get(),
        uncommitted: lag.position.is_none(),
        start: lag.start.get(),
        end: lag.end.get(),
        behind_seconds: lag.behind_for.as_secs(),
        skipped: lag.skipped,
        is_age_unknown: lag.is_age_unknown,
        is_beyond_end: lag.is_beyond_end,
    }
}

fn lag(wire: v1::ReportedLag) -> Option<GroupLag> {
    Some(GroupLag {
        group: wire.group,
        is_kafka: wire.kafka,
        stream: StreamName::new(&wire.stream).ok()?,
        partition: PartitionId::new(wire.partition)?,
        position: (!wire.uncommitted).then(|| Offset::new(wire.position)),
        start: Offset::new(wire.start),
        end: Offset::new(wire.end),
        behind_for: Duration::from_secs(wire.behind_seconds),
        skipped: wire.skipped,
        is_age_unknown: wire.is_age_unknown,
        is_beyond_end: wire.is_beyond_end,
    })
}

fn wire_details(StreamDetails { partitions, rates }: StreamDetails) -> v1::StreamDetails {
    let partition = |PartitionUse { partition, offsets, messages, held_back, stored_bytes }| v1::PartitionUse {
        partition: partition.get(),
        start: offsets.start.get(),
        end: offsets.end.get(),
        messages,
        held_back,
        stored_bytes,
    };
    v1::StreamDetails { partitions: partitions.into_iter().map(partition).collect(), rates }
}

fn details(v1::StreamDetails { partitions, rates }: v1::StreamDetails) -> StreamDetails {
    let partition = |v1::PartitionUse { partition, start, end, messages, held_back, stored_bytes }| {
        let (partition, offsets) = (PartitionId::new(partition)?, Offset::new(start)..Offset::new(end));
        Some(PartitionUse { partition, offsets, messages, held_back, stored_bytes })
    };
    StreamDetails { partitions: partitions.into_iter().filter_map(partition).collect(), rates }
}

fn wire_group(KeptGroup { state, members, places, offsets }: KeptGroup) -> v1::KeptGroup {
    let member = |MemberView { id, streams, partitions }| {
        let partitions = partitions.into_iter().map(|(stream, partitions)| v1::ReadPartitions { stream, partitions });
        v1::GroupMember { id, streams, partitions: partitions.collect() }
    };
    let offset = |(GroupPartition { stream, partition }, offset): (_, Offset)| v1::KafkaMove {
        stream,
        partition,
        offset: Some(offset.get()),
    };
    v1::KeptGroup {
        state: state.unwrap_or_default(),
        offsets: offsets.into_iter().map(offset).collect(),
        members: members.into_iter().map(member).collect(),
        places: places
            .into_iter()
            .map(|GroupPartition { stream, partition }| v1::GroupPlace { stream, partition })
            .collect(),
    }
}

fn group(v1::KeptGroup { state, members, places, offsets }: v1::KeptGroup) -> KeptGroup {
    let member = |v1::GroupMember { id, streams, partitions }| MemberView {
        id,
        streams,
        partitions: partitions.into_iter().map(|it| (it.stream, it.partitions)).collect(),
    };
    let offset = |v1::KafkaMove { stream, partition, offset }| {
        Some((GroupPartition { stream, partition }, Offset::new(offset?)))
    };
    KeptGroup {
        state: Some(state).filter(|state| !state.is_empty()),
        offsets: offsets.into_iter().filter_map(offset).collect(),
        members: members.into_iter().map(member).collect(),
        places: places
            .into_iter()
            .map(|v1::GroupPlace { stream, partition }| GroupPartition { stream, partition })
            .collect(),
    }
}
