//! Converts messages between the leader and the followers of a partition.

use std::ops::Range;

use liftbridge_broker::{LogTail, PartitionMessage, ReplicaMessage, ReplicaMessageBody as Body};
use liftbridge_proto::v1;
use liftbridge_proto::v1::replication_message::Body as Wire;
use liftbridge_types::{BrokerIncarnation, Damage, LeaderEpoch, Offset, PartitionId, StreamId, TraceContext};

use super::Malformed;

/// The wire form of a message. It shares the batches and does not copy them.
pub(crate) fn wire_partition_message(sent: PartitionMessage) -> v1::ReplicationMessage {
    let PartitionMessage { stream, partition, message: ReplicaMessage { leader_epoch, body } } = sent;
    let body = match body {
        Body::Begin => Wire::Begin(v1::Empty {}),
        Body::Position { incarnation, tail, durable_end, high_watermark, damaged, full } => {
            Wire::Position(v1::ReplicationPosition {
                high_watermark: high_watermark.get(),
                incarnation: incarnation.get(),
                tail: Some(wire_tail(tail)),
                durable_end: durable_end.get(),
                intact: damaged.is_empty(),
                full,
                damaged: wire_ranges(damaged.ranges()),
            })
        }
        Body::EpochEnd { asked, answer } => {
            Wire::EpochEnd(v1::ReplicationEpochEnd { asked: Some(wire_tail(asked)), answer: Some(wire_tail(answer)) })
        }
        Body::Reset { asked, start, archived_end } => Wire::Reset(v1::ReplicationReset {
            asked: Some(wire_tail(asked)),
            start: start.get(),
            archived_end: archived_end.get(),
        }),
        Body::Append { previous, high_watermark, batches, producers, traces } => Wire::Append(v1::ReplicationAppend {
            traces: traces.into_iter().map(wire_trace).collect(),
            producers: producers.unwrap_or_default(),
            previous: Some(wire_tail(previous)),
            high_watermark: high_watermark.get(),
            batches,
        }),
        Body::Progress { incarnation, durable_end, known_high_watermark } => Wire::Progress(v1::ReplicationProgress {
            incarnation: incarnation.get(),
            durable_end: durable_end.get(),
            known_high_watermark: known_high_watermark.map(Offset::get),
        }),
        Body::Fenced => Wire::Fenced(v1::Empty {}),
        Body::Damaged { incarnation, damaged } => {
            let (start, end) = damaged.first().map_or((0, 0), |first| (first.start.get(), first.end.get()));
            let others = wire_ranges(damaged.ranges().get(1..).unwrap_or_default());
            Wire::Damaged(v1::ReplicationDamaged { incarnation: incarnation.get(), start, end, others })
        }
        Body::Trimmed { start, archived_end } => {
            Wire::Trimmed(v1::ReplicationTrimmed { start: start.get(), archived_end: archived_end.get() })
        }
        Body::Repair { start, batches } => Wire::Repair(v1::ReplicationRepair { start: start.get(), batches }),
    };
    v1::ReplicationMessage {
        stream_id: stream.get(),
        partition: partition.get(),
        leader_epoch: leader_epoch.get(),
        body: Some(body),
    }
}

/// Reads a message.
pub(crate) fn partition_message(wire: v1::ReplicationMessage) -> Result<PartitionMessage, Malformed> {
    let partition = PartitionId::new(wire.partition).ok_or(Malformed { field: "partition" })?;
    let body = match wire.body.ok_or(Malformed { field: "body" })? {
        Wire::Begin(_) => Body::Begin,
        Wire::Position(position) => Body::Position {
            incarnation: BrokerIncarnation::new(position.incarnation),
            tail: tail(position.tail)?,
            durable_end: Offset::new(position.durable_end),
            high_watermark: Offset::new(position.high_watermark),
            damaged: match position.damaged.is_empty() && !position.intact {
                true => [Offset::ZERO..Offset::MAX].into_iter().collect(),
                false => damage(&position.damaged),
            },
            full: position.full,
        },
        Wire::EpochEnd(end) => Body::EpochEnd { asked: tail(end.asked)?, answer: tail(end.answer)? },
        Wire::Reset(reset) => Body::Reset {
            asked: tail(reset.asked)?,
            start: Offset::new(reset.start),
            archived_end: Offset::new(reset.archived_end),
        },
        Wire::Append(append) => Body::Append {
            previous: tail(append.previous)?,
            high_watermark: Offset::new(append.high_watermark),
            batches: append.batches,
            producers: Some(append.producers).filter(|producers| !producers.is_empty()),
            traces: append.traces.iter().filter_map(trace).collect(),
        },
        Wire::Progress(progress) => Body::Progress {
            incarnation: BrokerIncarnation::new(progress.incarnation),
            durable_end: Offset::new(progress.durable_end),
            known_high_watermark: progress.known_high_watermark.map(Offset::new),
        },
        Wire::Fenced(_) => Body::Fenced,
        Wire::Damaged(damaged) => Body::Damaged {
            incarnation: BrokerIncarnation::new(damaged.incarnation),
            damaged: {
                let first = v1::ReplicationRange { start: damaged.start, end: damaged.end };
                damage(&[&[first], &damaged.others[..]].concat())
            },
        },
        Wire::Trimmed(trimmed) => {
            Body::Trimmed { start: Offset::new(trimmed.start), archived_end: Offset::new(trimmed.archived_end) }
        }
        Wire::Repair(repair) => Body::Repair { start: Offset::new(repair.start), batches: repair.batches },
    };
    let message = ReplicaMessage::new(LeaderEpoch::new(wire.leader_epoch), body);
    Ok(PartitionMessage { stream: StreamId::new(wire.stream_id), partition, message })
}

fn wire_trace((end, context): (Offset, TraceContext)) -> v1::TracedBatch {
    v1::TracedBatch { end: end.get(), traceparent: context.to_string() }
}

fn trace(wire: &v1::TracedBatch) -> Option<(Offset, TraceContext)> {
    Some((Offset::new(wire.end), TraceContext::parse(wire.traceparent.as_bytes())?))
}

fn wire_ranges(ranges: &[Range<Offset>]) -> Vec<v1::ReplicationRange> {
    ranges.iter().map(|range| v1::ReplicationRange { start: range.start.get(), end: range.end.get() }).collect()
}

fn damage(ranges: &[v1::ReplicationRange]) -> Damage {
    ranges.iter().map(|range| Offset::new(range.start)..Offset::new(range.end)).collect()
}

fn wire_tail(tail: LogTail) -> v1::LogTail {
    v1::LogTail { epoch: tail.epoch.map(LeaderEpoch::get), end: tail.end.get() }
}

fn tail(wire: Option<v1::LogTail>) -> Result<LogTail, Malformed> {
    let wire = wire.ok_or(Malformed { field: "tail" })?;
    Ok(LogTail { epoch: wire.epoch.map(LeaderEpoch::new), end: Offset::new(wire.end) })
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    fn message(body: Body) -> PartitionMessage {
        PartitionMessage {
            stream: StreamId::new(u64::MAX),
            partition: PartitionId::new(7).unwrap(),
            message: ReplicaMessage::new(LeaderEpoch::new(9), body),
        }
    }

    #[test]
    fn every_message_comes_out_as_it_went_in() {
        let offset = Offset::new;
        let incarnation = BrokerIncarnation::new(3);
        let empty = LogTail { epoch: None, end: offset(0) };
        let tail = LogTail { epoch: Some(LeaderEpoch::new(0)), end: offset(u64::MAX) };
        let batches = vec![Bytes::from_static(b"one"), Bytes::new(), Bytes::from_static(b"three")];
        let damaged: Damage = [offset(1)..offset(2), offset(7)..offset(9)].into_iter().collect();
        let trace = TraceContext::parse(b"00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01").unwrap();
        let bodies = [
            Body::Begin,
            Body::Position {
                incarnation,
                tail,
                durable_end: offset(4),
                high_watermark: offset(3),
                damaged: Damage::default(),
                full: false,
            },
            Body::Position {
                incarnation,
                tail: empty,
                durable_end: offset(0),
                high_watermark: offset(0),
                damaged: damaged.clone(),
                full: true,
            },
            Body::EpochEnd { asked: tail, answer: empty },
            Body::Reset { asked: empty, start: offset(5), archived_end: offset(7) },
            Body::Append {
                previous: tail,
                high_watermark: offset(6),
                batches: batches.clone(),
                producers: None,
                traces: Vec::new(),
            },
            Body::Append {
                previous: empty,
                high_watermark: offset(0),
                batches: Vec::new(),
                producers: Some("state".into()),
                traces: vec![(offset(7), trace)],
            },
            Body::Progress { incarnation, durable_end: offset(8), known_high_watermark: None },
            Body::Progress { incarnation, durable_end: offset(8), known_high_watermark: Some(offset(7)) },
            Body::Fenced,
            Body::Damaged { incarnation, damaged },
            Body::Damaged { incarnation, damaged: Damage::default() },
            Body::Trimmed { start: offset(2), archived_end: offset(3) },
            Body::Repair { start: offset(1), batches },
        ];
        for body in bodies {
            let sent = message(body);
            assert_eq!(partition_message(wire_partition_message(sent.clone())), Ok(sent));
        }
    }

    #[test]
    fn a_follower_that_does_not_say_what_is_damaged_may_lack_everything() {
        let position = v1::ReplicationPosition { tail: Some(v1::LogTail::default()), ..Default::default() };
        let wire = v1::ReplicationMessage { body: Some(Wire::Position(position)), ..Default::default() };
        let Body::Position { damaged, .. } = partition_message(wire).unwrap().message.body else { panic!() };
        assert_eq!(damaged.ranges(), [Offset::ZERO..Offset::MAX]);
    }

    #[test]
    fn malformed_replication_messages_are_refused() {
        let sound = wire_partition_message(message(Body::Begin));
        let refused = |wire, field| assert_eq!(partition_message(wire), Err(Malformed { field }));
        refused(v1::ReplicationMessage { partition: u32::MAX, ..sound.clone() }, "partition");
        refused(v1::ReplicationMessage { body: None, ..sound.clone() }, "body");
        let tailless = Wire::Append(v1::ReplicationAppend::default());
        refused(v1::ReplicationMessage { body: Some(tailless), ..sound }, "tail");
    }
}
