//! The groups of Kafka's clients, as an administrator sees them. They share nothing with the other consumer groups, not
//! even their names.

use liftbridge_proto::v1 as wire;
use liftbridge_types::{KAFKA_GROUPS, Offset, PartitionId};

use crate::client::Client;
use crate::cluster::AdminClient;
use crate::error::{CallError, CursorError, PartitionName};
use crate::groups::{GroupMemberInfo, member_info};

/// A group of Kafka's clients.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct KafkaGroupInfo {
    /// Its id.
    pub id: String,
    /// Its state, as Kafka names it.
    pub state: String,
    /// The number of its completed rebalances.
    pub generation: u64,
    /// The broker that coordinates it.
    pub coordinator: String,
    /// How many members it has.
    pub member_count: u32,
    /// Its members. Empty in a list of groups.
    pub members: Vec<GroupMemberInfo>,
    /// The offset of the next message that it reads, for each partition with a commit. Empty in a list of groups.
    pub offsets: Vec<(PartitionName, Offset)>,
}

impl Client {
    /// All groups of Kafka's clients, ordered by id.
    ///
    /// # Errors
    /// When a coordinator does not answer, or refuses.
    pub async fn list_kafka_groups(&self) -> Result<Vec<KafkaGroupInfo>, CursorError> {
        let mut groups: Vec<KafkaGroupInfo> = Vec::new();
        for partition in 0..self.kafka_groups_partitions().await? {
            let mut after = String::new();
            while let page = self.list_at_coordinator(partition, after, None).await?
                && let Some(last) = page.last()
            {
                after = last.id.clone();
                groups.extend(page);
            }
        }
        groups.sort_by(|one, other| one.id.cmp(&other.id));
        Ok(groups)
    }

    /// A group of Kafka's clients with its members and offsets; `None` if there is none with this id.
    ///
    /// # Errors
    /// When its coordinator does not answer, or refuses.
    pub async fn describe_kafka_group(&self, id: &str) -> Result<Option<KafkaGroupInfo>, CursorError> {
        let Some(partition) = crc32fast::hash(id.as_bytes()).checked_rem(self.kafka_groups_partitions().await?) else {
            return Ok(None);
        };
        Ok(self.list_at_coordinator(partition, String::new(), Some(id.to_owned())).await?.pop())
    }

    /// Moves a group of Kafka's clients that has no members. In each partition it goes on at the offset, and `None`
    /// deletes its offset there. A new id makes a group, and a group that is left without offsets is deleted.
    ///
    /// # Errors
    /// When the group has members, a partition does not exist, or the coordinator does not answer.
    pub async fn move_kafka_group(
        &self,
        id: &str,
        offsets: &[(PartitionName, Option<Offset>)],
    ) -> Result<(), CallError> {
        let moves = offsets.iter().map(|(name, offset)| wire::KafkaMove {
            stream: name.stream.clone(),
            partition: name.partition.to_wire(),
            offset: offset.map(Offset::get),
        });
        let request = wire::MoveKafkaGroupRequest { group: id.to_owned(), moves: moves.collect() };
        let call = |mut admin: AdminClient, request| async move { admin.move_kafka_group(request).await };
        self.router().call_any(request, call).await.map(drop)
    }

    async fn kafka_groups_partitions(&self) -> Result<u32, CursorError> {
        let stream = self.router().stream(KAFKA_GROUPS).await?;
        let count = stream.map_or(0, |stream| u32::try_from(stream.partitions.len()).unwrap_or(u32::MAX));
        // An earlier release may have let a user add partitions. They have no groups.
        Ok(count.min(liftbridge_types::internal_streams::GROUPS_OF_KAFKA.partitions))
    }

    async fn list_at_coordinator(
        &self,
        groups_partition: u32,
        after: String,
        group: Option<String>,
    ) -> Result<Vec<KafkaGroupInfo>, CursorError> {
        let request = wire::ListKafkaGroupsRequest { groups_partition, after, group };
        let call = |mut admin: AdminClient, request| async move { admin.list_kafka_groups(request).await };
        let listed = self.ask_coordinator((KAFKA_GROUPS, groups_partition), request, call).await?;
        Ok(listed.groups.into_iter().map(group_info).collect())
    }
}

fn group_info(group: wire::KafkaGroup) -> KafkaGroupInfo {
    let offset = |wire::KafkaOffset { stream, partition, offset }| {
        Some((
            PartitionName { stream, partition: PartitionId::from_wire(partition)? },
            Offset::new(offset.try_into().ok()?),
        ))
    };
    KafkaGroupInfo {
        id: group.id,
        state: group.state,
        generation: group.generation.try_into().unwrap_or_default(),
        coordinator: group.coordinator,
        member_count: group.member_count,
        members: group.members.into_iter().map(member_info).collect(),
        offsets: group.offsets.into_iter().filter_map(offset).collect(),
    }
}
