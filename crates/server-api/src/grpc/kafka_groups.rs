//! Shows the groups of Kafka's clients to administrators, and moves them.

use liftbridge_auth::{Action, Resource};
use liftbridge_broker::{KafkaGroup, KafkaGroupQuery, KafkaMember, KafkaMove, MoveKafkaGroup};
use liftbridge_gate::Need;
use liftbridge_proto::v1;
use liftbridge_types::Offset;
use tonic::Status;

use super::admin::{GROUPS_MAX, may_describe};
use super::admission::{Call, admit, ask};
use super::{ApiService, status};

impl ApiService {
    pub(super) async fn on_list_kafka_groups(
        &self,
        Call { caller, request }: Call<v1::ListKafkaGroupsRequest>,
    ) -> Result<v1::ListKafkaGroupsResponse, Status> {
        let v1::ListKafkaGroupsRequest { groups_partition, after, group } = request.into_inner();
        let all = Need::on_cluster(Action::DescribeConsumerGroups);
        let admitted = ask(&caller, group.as_ref().map_or(all, |id| Need::on(Action::DescribeConsumerGroups, id)))?;
        let (partition, query) =
            (groups_partition.cast_signed(), group.map_or(KafkaGroupQuery::All, KafkaGroupQuery::One));
        let described = self.broker.kafka().describe_groups(&admitted, partition, query).await;
        let groups = described.map_err(|error| status::of(&error))?.into_iter();
        let listed = groups.filter(|group| group.id > after && may_describe(&caller, &group.id)).take(GROUPS_MAX);
        let written = |mut group: KafkaGroup| {
            group.offsets.retain(|(stream, ..)| caller.sees(Resource::stream(stream)));
            kafka_group(group, self.broker.id().as_str())
        };
        Ok(v1::ListKafkaGroupsResponse { groups: listed.map(written).collect() })
    }

    pub(super) async fn on_move_kafka_group(
        &self,
        call: Call<v1::MoveKafkaGroupRequest>,
    ) -> Result<v1::MoveKafkaGroupResponse, Status> {
        let (caller, v1::MoveKafkaGroupRequest { group, moves }) = call.into_parts();
        let moved = |v1::KafkaMove { stream, partition, offset }| KafkaMove {
            stream,
            partition,
            offset: offset.map(Offset::new),
        };
        let request = admit(&caller, MoveKafkaGroup { group, moves: moves.into_iter().map(moved).collect() })?;
        self.broker.kafka().move_group(request).await.map_err(|error| status::of(&error))?;
        Ok(v1::MoveKafkaGroupResponse {})
    }
}

fn kafka_group(group: KafkaGroup, coordinator: &str) -> v1::KafkaGroup {
    let member = |KafkaMember { id, streams, partitions }| {
        let partitions = partitions.into_iter().map(|(stream, partitions)| v1::ReadPartitions { stream, partitions });
        v1::GroupMember { id, streams, partitions: partitions.collect() }
    };
    let offset = |(stream, partition, offset)| v1::KafkaOffset { stream, partition, offset };
    v1::KafkaGroup {
        id: group.id,
        state: group.state.to_owned(),
        generation: group.generation,
        coordinator: coordinator.to_owned(),
        member_count: u32::try_from(group.member_count).unwrap_or(u32::MAX),
        members: group.members.into_iter().map(member).collect(),
        offsets: group.offsets.into_iter().map(offset).collect(),
    }
}
