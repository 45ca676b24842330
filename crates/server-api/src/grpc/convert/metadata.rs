//! Converts descriptions of brokers, streams and partitions to the wire format.

use liftbridge_broker::{BrokerDescription, EventTimes, PartitionDescription, StreamDescription};
use liftbridge_proto::api;
use liftbridge_types::{BrokerId, KeyHash, Offset, Timestamp, bracketed};

/// The wire form of a broker.
pub(crate) fn broker(described: BrokerDescription) -> api::Broker {
    api::Broker {
        id: described.id.as_str().to_owned(),
        // Clients append a colon and the port.
        host: bracketed(&described.host),
        port: described.port.into(),
        partition_count: i32::try_from(described.partition_count).unwrap_or(i32::MAX),
        leader_count: i32::try_from(described.leader_count).unwrap_or(i32::MAX),
    }
}

/// The wire form of a stream.
pub(crate) fn stream(described: StreamDescription) -> api::StreamMetadata {
    api::StreamMetadata {
        name: described.name.as_str().to_owned(),
        subject: described.subject.as_str().to_owned(),
        error: api::stream_metadata::Error::Ok.into(),
        partitions: described.partitions.into_iter().map(|p| (p.id.to_wire(), partition(p))).collect(),
        creation_timestamp: described.created_at.as_nanos(),
        // Without the field, the answer is that of the Go server.
        key_hash: Some(described.key_hash)
            .filter(|it| *it != KeyHash::Crc32)
            .map(|it| it.to_string())
            .unwrap_or_default(),
    }
}

/// The answer about a stream that does not exist.
pub(crate) fn unknown_stream(name: String) -> api::StreamMetadata {
    let error = api::stream_metadata::Error::UnknownStream.into();
    api::StreamMetadata { name, error, ..api::StreamMetadata::default() }
}

/// The wire form of a partition.
pub(crate) fn partition(described: PartitionDescription) -> api::PartitionMetadata {
    let ids = |brokers: Vec<BrokerId>| brokers.iter().map(|id| id.as_str().to_owned()).collect();
    api::PartitionMetadata {
        id: described.id.to_wire(),
        leader: described.leader.map(|id| id.as_str().to_owned()).unwrap_or_default(),
        replicas: ids(described.replicas),
        isr: ids(described.isr),
        high_watermark: last_before(described.visible_end),
        newest_offset: last_before(described.newest_end),
        last_stable_offset: described.decided_end.map_or(0, inclusive),
        paused: described.paused,
        readonly: described.readonly,
        messages_received_timestamps: Some(times(described.messages_received)),
        pause_timestamps: Some(times(described.pause_changes)),
        readonly_timestamps: Some(times(described.readonly_changes)),
    }
}

fn times(times: EventTimes) -> api::PartitionEventTimestamps {
    let nanos = |time: Option<Timestamp>| time.map_or(0, Timestamp::as_nanos);
    api::PartitionEventTimestamps { first_timestamp: nanos(times.first), latest_timestamp: nanos(times.latest) }
}

/// The last offset before `end`, as the API writes it: -1 if there is none.
fn last_before(end: Option<Offset>) -> i64 {
    end.and_then(Offset::previous).map_or(-1, inclusive)
}

/// An offset in the API's format.
pub(crate) fn inclusive(offset: Offset) -> i64 {
    i64::try_from(offset.get()).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use liftbridge_types::PartitionId;

    use super::*;

    fn described(visible_end: Option<Offset>, newest_end: Option<Offset>) -> PartitionDescription {
        PartitionDescription {
            id: PartitionId::from_wire(1).unwrap(),
            leader: None,
            replicas: Vec::new(),
            isr: Vec::new(),
            visible_end,
            newest_end,
            decided_end: visible_end,
            paused: false,
            readonly: false,
            messages_received: EventTimes::default(),
            pause_changes: EventTimes::default(),
            readonly_changes: EventTimes::default(),
        }
    }

    #[track_caller]
    fn check(end: Option<u64>, expected: i64) {
        let wire = partition(described(end.map(Offset::new), end.map(Offset::new)));
        assert_eq!((wire.high_watermark, wire.newest_offset), (expected, expected));
    }

    #[test]
    fn ends_become_the_last_offset_before_them() {
        check(None, -1);
        check(Some(0), -1);
        check(Some(1), 0);
        check(Some(u64::MAX), i64::MAX);
    }

    #[test]
    fn events_that_never_happened_have_time_zero() {
        let wire = partition(described(None, None));
        assert_eq!(wire.pause_timestamps, Some(api::PartitionEventTimestamps::default()));
        assert_eq!(wire.leader, "");
    }
}
