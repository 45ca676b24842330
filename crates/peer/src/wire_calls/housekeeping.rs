//! The wire form of the calls by which servers find out what they may delete.

use liftbridge_broker::calls::{AskCompacted, AskEpochEnd, AskTime, AskToDiscard, LeaderEpochEnd, ServerTime};
use liftbridge_proto::v1;
use liftbridge_types::{BrokerId, LeaderEpoch, Offset, PartitionId, StreamId, Timestamp};

use super::{WireCall, wire};
use crate::convert::Malformed;

fn wire_partition((stream, partition): (StreamId, PartitionId)) -> v1::NumberedPartition {
    v1::NumberedPartition { stream: stream.get(), partition: partition.get() }
}

fn partition(wire: Option<v1::NumberedPartition>) -> Result<(StreamId, PartitionId), Malformed> {
    let read = |wire: v1::NumberedPartition| Some((StreamId::new(wire.stream), PartitionId::new(wire.partition)?));
    wire.and_then(read).ok_or(Malformed { field: "partition" })
}

impl WireCall for AskTime {
    wire! { TimeRequest -> TimeAnswer;
        |_| v1::TimeRequest {};
        |time| v1::TimeAnswer { own: time.own.as_nanos(), agreed: time.agreed.map(Timestamp::as_nanos) };
        |_, _| Ok(Self);
        |wire| Ok(ServerTime { own: Timestamp::from_nanos(wire.own), agreed: wire.agreed.map(Timestamp::from_nanos) });
    }
}

impl WireCall for AskCompacted {
    wire! { CompactedRequest -> CompactedAnswer;
        |call| v1::CompactedRequest { partitions: call.partitions.into_iter().map(wire_partition).collect() };
        |ends| v1::CompactedAnswer { ends: ends.into_iter().map(Offset::get).collect() };
        |_, wire| Ok(Self { partitions: wire.partitions.into_iter().map(Some).map(partition).collect::<Result<_, _>>()? });
        |wire| Ok(wire.ends.into_iter().map(Offset::new).collect());
    }
}

impl WireCall for AskEpochEnd {
    wire! { LeaderEpochEndRequest -> LeaderEpochEndAnswer;
        |call| v1::LeaderEpochEndRequest { partition: Some(wire_partition(call.partition)), epoch: call.epoch.get() };
        |answer| answer.map_or_else(Default::default, |answer| v1::LeaderEpochEndAnswer {
            is_known: true,
            epoch: answer.epoch.map(LeaderEpoch::get),
            end: answer.end.get(),
            first_damaged: answer.first_damaged.map(Offset::get),
            first_gap: answer.first_gap.map(Offset::get),
        });
        |_, wire| Ok(Self { partition: partition(wire.partition)?, epoch: LeaderEpoch::new(wire.epoch) });
        |wire| Ok(wire.is_known.then(|| LeaderEpochEnd {
            epoch: wire.epoch.map(LeaderEpoch::new),
            end: Offset::new(wire.end),
            first_damaged: wire.first_damaged.map(Offset::new),
            first_gap: wire.first_gap.map(Offset::new),
        }));
    }

    fn of_older_server() -> Option<Self::Answer> {
        Some(None)
    }
}

impl WireCall for AskToDiscard {
    wire! { DiscardRequest -> DiscardAnswer;
        |call| v1::DiscardRequest { partition: Some(wire_partition(call.partition)) };
        |answer| v1::DiscardAnswer { count: *answer.as_ref().unwrap_or(&0), failure: answer.err() };
        |_, wire| Ok(Self { partition: partition(wire.partition)? });
        |wire| Ok(wire.failure.map_or(Ok(wire.count), Err));
    }

    fn of_older_server() -> Option<Self::Answer> {
        Some(Err("that server has an older release: stop it, and move the partition's directory away".to_owned()))
    }
}
