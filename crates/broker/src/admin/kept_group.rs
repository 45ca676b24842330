//! What this server keeps of one group. Unlike a lag, it does not depend on the leaders of the group's streams.

use liftbridge_auth::Authorized;
use liftbridge_groups::cursors::GroupPartition;
use liftbridge_groups::kafka::partition_of_kafka_group;
use liftbridge_types::{KAFKA_GROUPS, PartitionId};

use crate::broker::AdminCalls;
use crate::reports::{GroupName, KeptGroup};
use crate::streams::CURSORS;

/// The most positions of one group in one report.
const PLACES_MAX: usize = 20_000;

impl AdminCalls<'_> {
    /// `None` if a partition that may have positions of the group cannot be read.
    pub(super) async fn kept_group(self, name: &GroupName) -> Option<KeptGroup> {
        let internal_stream = if name.is_kafka { KAFKA_GROUPS } else { CURSORS.name };
        let mut kept = KeptGroup::default();
        let Some(stream) =
            self.broker.agreed(internal_stream).filter(|_| self.broker.is_servers_stream(internal_stream))
        else {
            return Some(kept);
        };
        let may_have = |id: PartitionId| !name.is_kafka || id.to_wire() == partition_of_kafka_group(&name.id, &stream);
        for (id, partition) in Vec::from_iter(stream.numbered_partitions().filter(|(id, _)| may_have(*id))) {
            if partition.leader.as_ref()? == self.broker.id() {
                self.add_kept(name, id, &mut kept).await?;
            }
        }
        (kept.places.len() <= PLACES_MAX).then_some(kept)
    }

    async fn add_kept(self, name: &GroupName, partition: PartitionId, kept: &mut KeptGroup) -> Option<()> {
        let request = Authorized::internal(());
        if !name.is_kafka {
            let places = self.broker.cursors().partitions_of_group(&request, partition, &name.id, PLACES_MAX + 1).await;
            kept.places.extend(places.ok()?);
            return Some(());
        }
        for group in self.broker.kafka().describe_groups(&request, partition.to_wire(), Some(&name.id)).await.ok()? {
            (kept.state, kept.members) = (Some(group.state.to_owned()), group.view.members);
            for (stream, offsets) in group.view.positions {
                kept.places
                    .extend(offsets.into_keys().map(|partition| GroupPartition { stream: stream.clone(), partition }));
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
