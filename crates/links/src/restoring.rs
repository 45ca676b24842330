//! What a restored stream keeps of its links: that which describes its log. Its role and its sources stay behind.

use std::collections::BTreeMap;

use bytes::Bytes;
use liftbridge_metadata_raft::CataloguedStream;
use liftbridge_proto::v1::StoredPartition;
use liftbridge_types::PartitionId;
use prost::Message;

use crate::Links;
use crate::rules::origins;
use crate::stored::{stored_stream, value_of};

impl Links {
    /// The values of the partitions' entries. The stream gets no entry, so it can still become a mirror.
    pub(crate) fn restored_partitions(&self, stream: &CataloguedStream) -> BTreeMap<PartitionId, Bytes> {
        let Some(linked) = &stream.linked else { return BTreeMap::new() };
        let mut partitions = BTreeMap::new();
        for (id, partition) in &linked.partitions {
            // With other times, the mirrors of the original would take the gaps for those of another takeover.
            let StoredPartition { gap_times, mut strays, .. } = value_of(&partition.entry);
            // No mirror gets the strays, so they stay listed until an operator decides about them.
            let end = stream.pointers.get(id.get() as usize).map_or(0, |pointer| pointer.end.get());
            for range in &mut strays {
                range.end = range.end.min(end);
            }
            // Outside of a gap, they are ordinary messages of the restored log, and publishing would repeat them.
            strays.retain(|range| {
                partition.gaps.iter().any(|gap| gap.start.get() <= range.start && range.end <= gap.end.get())
            });
            strays.retain(|range| range.start < range.end);
            partitions.insert(*id, StoredPartition { gap_times, strays, ..StoredPartition::default() });
        }
        if self.knows_origins() {
            let mut stored = stored_stream(Some(linked), stream.definition.at);
            let ends = stream.pointers.iter().map(|pointer| pointer.end.get()).collect();
            // The original may have used the next offsets. Under its origin, merges would take new messages for those.
            origins::begin_origin(&mut stored, ends, self.local().now());
            partitions.entry(PartitionId::default()).or_default().restored_history = stored.history;
        }
        partitions.into_iter().map(|(id, stored)| (id, stored.encode_to_vec().into())).collect()
    }
}
