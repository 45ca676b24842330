//! What this server keeps of one group. Unlike a lag, it does not depend on the leaders of the group's streams.

use std::collections::BTreeMap;

use liftbridge_auth::Authorized;
use liftbridge_groups::cursors::{Cursors, GroupPartition};
use liftbridge_groups::kafka::partition_of_kafka_group;
use liftbridge_types::{BrokerId, KAFKA_GROUPS, Offset, PartitionId};

use crate::broker::AdminCalls;
use crate::reports::{GroupName, KeptGroup};
use crate::streams::CURSORS;

/// The most positions of one group in one report.
const PLACES_MAX: usize = 20_000;

impl AdminCalls<'_> {
    /// `None` if a partition that may have positions of the group cannot be read.
    pub(super) async fn kept_group(self, name: &GroupName) -> Option<KeptGroup> {
        let mut kept = KeptGroup::default();
        for (partition, coordinator) in self.coordinators_of(name)? {
            if coordinator == *self.broker.id() {
                self.add_kept(name, partition, &mut kept).await?;
            }
        }
        (kept.places.len() <= PLACES_MAX).then_some(kept)
    }

    /// The leader of each partition of an internal stream that may have positions of the group. `None` if one has no
    /// leader.
    pub(super) fn coordinators_of(self, name: &GroupName) -> Option<BTreeMap<PartitionId, BrokerId>> {
        let internal_stream = if name.is_kafka { KAFKA_GROUPS } else { CURSORS.name };
        let Some(stream) = self.broker.agreed(internal_stream).filter(|stream| stream.is_internal) else {
            return Some(BTreeMap::new());
        };
        let may_have = |id: PartitionId| !name.is_kafka || id.to_wire() == partition_of_kafka_group(&name.id, &stream);
        let partitions = stream.numbered_partitions().filter(|(id, _)| may_have(*id));
        partitions.map(|(id, partition)| Some((id, partition.leader.clone()?))).collect()
    }

    async fn add_kept(self, name: &GroupName, partition: PartitionId, kept: &mut KeptGroup) -> Option<()> {
        let request = Authorized::internal(());
        if !name.is_kafka {
            let places = self.broker.cursors().partitions_of_group(&request, partition, &name.id, PLACES_MAX + 1).await;
            kept.places.extend(places.ok()?);
            let offsets_of_group = |cursors: &Cursors| {
                let all = cursors.positions(|stream| self.node.replicas.streams.get(stream).map(|stream| stream.id));
                Vec::from_iter(
                    all.filter(|(group, ..)| *group == name.id).map(|(_, partition, next)| (partition, next)),
                )
            };
            kept.offsets.extend(self.broker.cursors().look(partition, offsets_of_group).await.ok()?);
            return Some(());
        }
        for group in self.broker.kafka().describe_groups(&request, partition.to_wire(), Some(&name.id)).await.ok()? {
            kept.state = Some(group.state.to_owned());
            kept.members = group.view.members;
            for (stream, offsets) in group.view.positions {
                for (partition, offset) in offsets {
                    let partition = GroupPartition { stream: stream.clone(), partition };
                    // Kafka's clients can commit a negative offset, which names no message.
                    if let Ok(offset) = u64::try_from(offset) {
                        kept.offsets.insert(partition.clone(), Offset::new(offset));
                    }
                    kept.places.push(partition);
                }
            }
        }
        Some(())
    }

    /// Whether each partition with positions of groups has a leader.
    pub(super) fn has_coordinators_of_positions(self) -> bool {
        let mut streams = [CURSORS.name, KAFKA_GROUPS].into_iter().filter_map(|name| self.broker.agreed(name));
        streams.all(|stream| stream.partitions.iter().all(|partition| partition.leader.is_some()))
    }
}
