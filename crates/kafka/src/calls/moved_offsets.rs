//! What `OffsetFetch` tells of offsets that may have been committed in another cluster.

use std::collections::BTreeSet;
use std::ops::Range;

use liftbridge_broker::CommittedOffsets;
use liftbridge_commitlog::kafka_offset;
use liftbridge_kafka_codec::messages::offset_fetch::{OffsetFetchResponsePartitions, OffsetFetchResponseTopics};
use liftbridge_types::{Offset, PartitionId, StreamId};

use crate::epochs::NO_EPOCH;
use crate::gaps::{end_before_gaps, past_gaps};
use crate::session::Client;

/// An answer whose offset lies in the gap of a takeover, or at its end.
struct AtGap<'a> {
    stream: StreamId,
    partition: PartitionId,
    offset: Offset,
    gaps: Vec<Range<Offset>>,
    answer: &'a mut OffsetFetchResponsePartitions,
}

/// Drops foreign leader epochs. Puts each offset at a gap on the side where the partition ends, so its lag is exact.
pub(super) async fn adapt(client: &Client, topics: &mut [OffsetFetchResponseTopics]) {
    let kafka = client.broker().kafka();
    let mut at_gaps = Vec::new();
    for topic in topics {
        let named = kafka.stream(&topic.name).map(|stream| stream.id);
        let Some(stream) = named.or_else(|| client.context.topic_ids.stream(topic.topic_id)) else { continue };
        for answer in &mut topic.partitions {
            let Ok(offset) = u64::try_from(answer.committed_offset).map(Offset::new) else { continue };
            let Some(partition) = PartitionId::from_wire(answer.partition_index) else { continue };
            if client.may_be_foreign_epoch(stream, answer.committed_leader_epoch) {
                answer.committed_leader_epoch = NO_EPOCH;
            }
            let gaps = kafka.gaps(stream, partition);
            if gaps.iter().any(|gap| (gap.start..=gap.end).contains(&offset)) {
                at_gaps.push(AtGap { stream, partition, offset, gaps, answer });
            }
        }
    }
    if at_gaps.is_empty() {
        return;
    }

    let partitions = BTreeSet::from_iter(at_gaps.iter().map(|it| (it.stream, it.partition)));
    let logs = client.broker().links().committed(partitions).await;
    for AtGap { stream, partition, offset, gaps, answer } in at_gaps {
        // Without an answer of the leader, the stored offset is as good for a consumer.
        if let Some(log) = logs.get(&(stream, partition)) {
            answer.committed_offset = kafka_offset(shown_offset(offset, &gaps, log));
            answer.committed_leader_epoch = NO_EPOCH;
        }
    }
}

fn shown_offset(offset: Offset, gaps: &[Range<Offset>], log: &CommittedOffsets) -> Offset {
    // A mirror knows a gap before it has the messages up to it.
    if offset > log.high_watermark {
        return offset;
    }
    let end = end_before_gaps(gaps, log.message_end, log.high_watermark).unwrap_or(log.high_watermark);
    past_gaps(gaps, offset).min(end)
}
