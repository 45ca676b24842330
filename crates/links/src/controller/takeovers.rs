//! The controller's steps of a takeover. Each stream opens as soon as it can: the source is gone, so a partition
//! without a leader must not keep the other streams closed.

use std::collections::{BTreeMap, BTreeSet};

use liftbridge_broker::{LinkError, PositionCopy, PositionKind};
use liftbridge_commitlog::kafka_offset;
use liftbridge_proto::v1::stored_stream::Handover;
use liftbridge_types::PartitionId;
use liftbridge_types::internal_streams::SCHEMAS;

use crate::Links;
use crate::concurrently::concurrently;
use crate::rules::roles;
use crate::stored::Stream;

/// Whether [`Links::finish_takeovers`] has to run again although the metadata has not changed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum TakeoverWork {
    Done,
    /// A takeover may have a step left, for example because one has failed.
    Pending,
}

impl Links {
    /// Promotes the streams whose partitions have all committed their gaps. That needs neither a link nor a source.
    pub(crate) async fn finish_takeovers(&self) -> TakeoverWork {
        let mut ready = self.linked_streams();
        // A partition without its gap would give new messages the offsets that the former source has used.
        ready.retain(|it| matches!(it.stored.handover, Some(Handover::TakesOver(_))) && self.is_ready(it));
        self.move_groups_to_gaps(&ready).await;
        let mut outcomes = concurrently(ready.iter().map(|stream| self.finish_takeover(stream))).await;
        outcomes.push(self.skip_schema_ids().await);
        if outcomes.iter().all(Result::is_ok) { TakeoverWork::Done } else { TakeoverWork::Pending }
    }

    async fn finish_takeover(&self, stream: &Stream) -> Result<(), LinkError> {
        self.change_if_same_handover(stream, |stored| {
            roles::promote(stored);
            self.begin_origin_at_gaps(stream, stored);
            // The promotion notes this in the same change, so a controller that crashes cannot forget to skip the ids.
            stored.skips_ids = stream.name() == SCHEMAS.name;
        })
        .await
    }

    /// The former source of the registry may have given the next ids to schemas that were never copied.
    async fn skip_schema_ids(&self) -> Result<(), LinkError> {
        if self.stream(SCHEMAS.name).is_some_and(|registry| registry.stored.skips_ids) {
            self.local().skip_schema_ids().await?;
            self.update_stream(SCHEMAS.name, |stored| stored.skips_ids = false).await?;
        }
        Ok(())
    }

    /// Moves idle groups that have read everything over the markers of transactions to the gap's start. If that fails,
    /// a group only shows the gap as lag until its next commit.
    async fn move_groups_to_gaps(&self, streams: &[Stream]) {
        let by_name = BTreeMap::from_iter(streams.iter().map(|stream| (stream.name(), stream)));
        let names = BTreeSet::from_iter(streams.iter().map(|stream| stream.name().to_owned()));
        let mut groups = self.all_positions(&names).await.groups;
        groups.retain(|group| group.kind == PositionKind::Kafka && !group.has_members);
        let partitions = streams.iter().flat_map(Stream::partition_keys).collect();
        let logs = self.local().committed(partitions).await;

        let mut moves = Vec::new();
        for mut group in groups {
            let Some(&stream) = by_name.get(group.stream.as_str()) else { continue };
            let moved = |(partition, offset)| {
                let id = PartitionId::new(partition)?;
                let visible_end = kafka_offset(logs.get(&(stream.agreed.id, id))?.visible_end);
                let gap_start = self.partition_state(stream, id).gaps.last()?.start.cast_signed();
                // A group before the visible end has messages left to read, and would skip them.
                (visible_end..gap_start).contains(&offset).then_some((partition, gap_start))
            };
            group.offsets = group.offsets.into_iter().filter_map(moved).collect();
            moves.push(async move {
                self.local().store_kafka_positions(&stream.agreed, &group, PositionCopy { replaces_own: false }).await
            });
        }
        concurrently(moves).await;
    }
}
