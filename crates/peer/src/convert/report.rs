//! Converts the report of a server, and the question for committed messages.

use std::time::Duration;

use liftbridge_broker::{CommittedRanges, GroupLag, KafkaGroupSize, ServerReport, StreamUse, TrafficRates};
use liftbridge_proto::v1;
use liftbridge_types::{BrokerIncarnation, Offset, PartitionId, StreamId, StreamName};

pub(crate) fn wire_asked((stream, partition): (StreamId, PartitionId)) -> v1::AskedPartition {
    v1::AskedPartition { stream_id: stream.get(), partition: partition.get() }
}

pub(crate) fn asked(wire: v1::AskedPartition) -> Option<(StreamId, PartitionId)> {
    Some((StreamId::new(wire.stream_id), PartitionId::new(wire.partition)?))
}

pub(crate) fn wire_committed(ranges: CommittedRanges) -> v1::CommittedAnswer {
    let ranges = ranges.into_iter().map(|(partition, range)| v1::CommittedRange {
        partition: Some(wire_asked(partition)),
        start: range.start.get(),
        high_watermark: range.end.get(),
    });
    v1::CommittedAnswer { ranges: ranges.collect() }
}

pub(crate) fn committed(wire: v1::CommittedAnswer) -> CommittedRanges {
    let range =
        |it: v1::CommittedRange| Some((asked(it.partition?)?, Offset::new(it.start)..Offset::new(it.high_watermark)));
    wire.ranges.into_iter().filter_map(range).collect()
}

pub(crate) fn wire_report(report: ServerReport) -> v1::ServerReport {
    let ServerReport {
        release,
        feature_level_max,
        incarnation,
        disk_free_bytes,
        disk_size_bytes,
        troubles,
        schema_registry,
        ..
    } = report;
    let rates = |TrafficRates { messages_in, bytes_in, messages_out, bytes_out }| v1::TrafficRates {
        messages_in,
        bytes_in,
        messages_out,
        bytes_out,
    };
    let stream = |StreamUse { stream, stored_bytes, messages_per_second }| v1::StreamUse {
        stream: stream.to_string(),
        stored_bytes,
        messages_per_second,
    };
    let lag = |lag: GroupLag| v1::ReportedLag {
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
    };
    let size = |KafkaGroupSize { id, member_count }| v1::KafkaGroupSize {
        id,
        member_count: u32::try_from(member_count).unwrap_or(u32::MAX),
    };
    v1::ServerReport {
        release,
        feature_level_max,
        schema_registry,
        incarnation: incarnation.get(),
        disk_free_bytes,
        disk_size_bytes,
        troubles,
        rates: report.rates.into_iter().map(rates).collect(),
        streams: report.streams.into_iter().map(stream).collect(),
        lags: report.lags.into_iter().map(lag).collect(),
        kafka_groups: report.kafka_groups.into_iter().map(size).collect(),
    }
}

/// Entries with an impossible name are left out.
pub(crate) fn report(wire: v1::ServerReport) -> ServerReport {
    let v1::ServerReport {
        release,
        feature_level_max,
        incarnation,
        disk_free_bytes,
        disk_size_bytes,
        troubles,
        schema_registry,
        ..
    } = wire;
    let rates = |v1::TrafficRates { messages_in, bytes_in, messages_out, bytes_out }| TrafficRates {
        messages_in,
        bytes_in,
        messages_out,
        bytes_out,
    };
    let stream = |v1::StreamUse { stream, stored_bytes, messages_per_second }| {
        Some(StreamUse { stream: StreamName::new(&stream).ok()?, stored_bytes, messages_per_second })
    };
    let lag = |lag: v1::ReportedLag| {
        Some(GroupLag {
            group: lag.group,
            is_kafka: lag.kafka,
            stream: StreamName::new(&lag.stream).ok()?,
            partition: PartitionId::new(lag.partition)?,
            position: (!lag.uncommitted).then(|| Offset::new(lag.position)),
            start: Offset::new(lag.start),
            end: Offset::new(lag.end),
            behind_for: Duration::from_secs(lag.behind_seconds),
            skipped: lag.skipped,
        })
    };
    let size = |v1::KafkaGroupSize { id, member_count }| KafkaGroupSize { id, member_count: member_count as usize };
    ServerReport {
        release,
        feature_level_max,
        schema_registry,
        incarnation: BrokerIncarnation::new(incarnation),
        disk_free_bytes,
        disk_size_bytes,
        troubles,
        rates: wire.rates.into_iter().map(rates).collect(),
        streams: wire.streams.into_iter().filter_map(stream).collect(),
        lags: wire.lags.into_iter().filter_map(lag).collect(),
        kafka_groups: wire.kafka_groups.into_iter().map(size).collect(),
    }
}
