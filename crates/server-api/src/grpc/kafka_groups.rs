//! Shows the groups of Kafka's clients to administrators, and moves them.

use std::collections::BTreeMap;

use liftbridge_auth::{Action, Resource};
use liftbridge_broker::{KafkaGroup, KafkaMove, MoveKafkaGroup};
use liftbridge_gate::Need;
use liftbridge_proto::v1;
use liftbridge_types::Offset;
use tonic::Status;

use super::admin::{GROUPS_MAX, may_describe};
use super::admission::{Call, ask};
use super::{ApiService, convert, status};

impl ApiService {
    pub(super) async fn on_list_kafka_groups(
        &self,
        Call { caller, request }: Call<v1::ListKafkaGroupsRequest>,
    ) -> Result<v1::ListKafkaGroupsResponse, Status> {
        let v1::ListKafkaGroupsRequest { groups_partition, after, group } = request.into_inner();
        let all = Need::on_cluster(Action::DescribeConsumerGroups);
        let admitted = ask(&caller, group.as_ref().map_or(all, |id| Need::on(Action::DescribeConsumerGroups, id)))?;
        let described =
            self.broker.kafka().describe_groups(&admitted, groups_partition.cast_signed(), group.as_deref()).await;
        let groups = described.map_err(|error| status::of(&error))?.into_iter();
        let listed = groups.filter(|group| group.id > after && may_describe(&caller, &group.id)).take(GROUPS_MAX);
        let written = |mut group: KafkaGroup| {
            group.view.positions.retain(|stream, _| caller.sees(Resource::stream(stream)));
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
        let request = MoveKafkaGroup { group, moves: moves.into_iter().map(moved).collect() };
        let outcome = caller.change(request, |request| self.broker.kafka().move_group(request)).await;
        outcome.map_err(status::refused)?.map_err(|error| status::of(&error))?;
        Ok(v1::MoveKafkaGroupResponse {})
    }
}

fn kafka_group(group: KafkaGroup, coordinator: &str) -> v1::KafkaGroup {
    let offsets = |(stream, offsets): (String, BTreeMap<i32, i64>)| {
        offsets.into_iter().map(move |(partition, offset)| v1::KafkaOffset {
            stream: stream.clone(),
            partition,
            offset,
        })
    };
    v1::KafkaGroup {
        id: group.id,
        state: group.state.to_owned(),
        generation: group.generation,
        coordinator: coordinator.to_owned(),
        member_count: u32::try_from(group.member_count).unwrap_or(u32::MAX),
        members: group.view.members.into_iter().map(convert::group_member).collect(),
        offsets: group.view.positions.into_iter().flat_map(offsets).collect(),
    }
}
