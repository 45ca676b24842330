//! Service `liftbridge.v1.Admin`, the calls for administrators. Each call is checked and then passed to the broker.

use liftbridge_auth::{Action, Resource};
use liftbridge_broker::{DiscardCopies, ElectLeader, GroupPartition, PreferLeader, RemoveMember};
use liftbridge_gate::{Caller, Need};
use liftbridge_proto::v1;
use liftbridge_proto::v1::admin_server::Admin;
use liftbridge_types::{DescribedSetting, PartitionId, SettingSection};
use tonic::{Request, Response, Status};

use super::admission::{Call, ask};
use super::service::unary;
use super::{ApiService, convert, status};
use crate::AlternateAddresses;

/// How many consumer groups one answer lists at most.
pub(super) const GROUPS_MAX: usize = 1000;
/// How many positions of one group an answer lists at most.
const PLACES_MAX: usize = 10_000;

#[tonic::async_trait]
impl Admin for ApiService {
    async fn cluster_status(
        &self,
        request: Request<v1::ClusterStatusRequest>,
    ) -> Result<Response<v1::ClusterStatusResponse>, Status> {
        unary!(self.on_cluster_status(request) as "ClusterStatus")
    }

    async fn remove_member(
        &self,
        request: Request<v1::RemoveMemberRequest>,
    ) -> Result<Response<v1::RemoveMemberResponse>, Status> {
        unary!(self.on_remove_member(request) as "RemoveMember")
    }

    async fn explain_partition(
        &self,
        request: Request<v1::ExplainPartitionRequest>,
    ) -> Result<Response<v1::ExplainPartitionResponse>, Status> {
        unary!(self.on_explain_partition(request) as "ExplainPartition")
    }

    async fn list_groups(
        &self,
        request: Request<v1::ListGroupsRequest>,
    ) -> Result<Response<v1::ListGroupsResponse>, Status> {
        unary!(self.on_list_groups(request) as "ListGroups")
    }

    async fn list_group_positions(
        &self,
        request: Request<v1::ListGroupPositionsRequest>,
    ) -> Result<Response<v1::ListGroupPositionsResponse>, Status> {
        unary!(self.on_list_group_positions(request) as "ListGroupPositions")
    }

    async fn describe_group(
        &self,
        request: Request<v1::DescribeGroupRequest>,
    ) -> Result<Response<v1::DescribeGroupResponse>, Status> {
        unary!(self.on_describe_group(request) as "DescribeGroup")
    }

    async fn list_kafka_groups(
        &self,
        request: Request<v1::ListKafkaGroupsRequest>,
    ) -> Result<Response<v1::ListKafkaGroupsResponse>, Status> {
        unary!(self.on_list_kafka_groups(request) as "ListKafkaGroups")
    }

    async fn move_kafka_group(
        &self,
        request: Request<v1::MoveKafkaGroupRequest>,
    ) -> Result<Response<v1::MoveKafkaGroupResponse>, Status> {
        unary!(self.on_move_kafka_group(request) as "MoveKafkaGroup")
    }

    async fn add_partitions(
        &self,
        request: Request<v1::AddPartitionsRequest>,
    ) -> Result<Response<v1::AddPartitionsResponse>, Status> {
        unary!(self.on_add_partitions(request) as "AddPartitions")
    }

    async fn alter_stream(
        &self,
        request: Request<v1::AlterStreamRequest>,
    ) -> Result<Response<v1::AlterStreamResponse>, Status> {
        unary!(self.on_alter_stream(request) as "AlterStream")
    }

    async fn stream_settings(
        &self,
        request: Request<v1::StreamSettingsRequest>,
    ) -> Result<Response<v1::StreamSettingsResponse>, Status> {
        unary!(self.on_stream_settings(request) as "StreamSettings")
    }

    async fn trim_partition(
        &self,
        request: Request<v1::TrimPartitionRequest>,
    ) -> Result<Response<v1::TrimPartitionResponse>, Status> {
        unary!(self.on_trim_partition(request) as "TrimPartition")
    }

    async fn discard_copies(
        &self,
        request: Request<v1::DiscardCopiesRequest>,
    ) -> Result<Response<v1::DiscardCopiesResponse>, Status> {
        unary!(self.on_discard_copies(request) as "DiscardCopies")
    }

    async fn prefer_leader(
        &self,
        request: Request<v1::PreferLeaderRequest>,
    ) -> Result<Response<v1::PreferLeaderResponse>, Status> {
        unary!(self.on_prefer_leader(request) as "PreferLeader")
    }

    async fn move_replicas(
        &self,
        request: Request<v1::MoveReplicasRequest>,
    ) -> Result<Response<v1::MoveReplicasResponse>, Status> {
        unary!(self.on_move_replicas(request) as "MoveReplicas")
    }

    async fn elect_leader(
        &self,
        request: Request<v1::ElectLeaderRequest>,
    ) -> Result<Response<v1::ElectLeaderResponse>, Status> {
        unary!(self.on_elect_leader(request) as "ElectLeader")
    }

    async fn master_keys(
        &self,
        request: Request<v1::MasterKeysRequest>,
    ) -> Result<Response<v1::MasterKeysResponse>, Status> {
        unary!(self.on_master_keys(request) as "MasterKeys")
    }
}

impl ApiService {
    async fn on_list_groups(
        &self,
        Call { caller, request }: Call<v1::ListGroupsRequest>,
    ) -> Result<v1::ListGroupsResponse, Status> {
        let admitted = ask(&caller, Need::on_cluster(Action::DescribeConsumerGroups))?;
        let after = request.into_inner().after;
        let wanted = |id: &str| id > after.as_str() && may_describe(&caller, id);
        let groups = self.broker.groups().describe_groups(&admitted, wanted, GROUPS_MAX);
        Ok(v1::ListGroupsResponse { groups: groups.into_iter().map(convert::group_summary).collect() })
    }

    async fn on_list_group_positions(
        &self,
        Call { caller, request }: Call<v1::ListGroupPositionsRequest>,
    ) -> Result<v1::ListGroupPositionsResponse, Status> {
        let admitted = ask(&caller, Need::on_cluster(Action::DescribeConsumerGroups))?;
        let v1::ListGroupPositionsRequest { cursors_partition, after, group } = request.into_inner();
        let partition = PartitionId::new(cursors_partition)
            .ok_or_else(|| status::not_found("No such partition", "no-partition"))?;
        let mut listed = v1::ListGroupPositionsResponse::default();
        if let Some(group) = group {
            let admitted = ask(&caller, Need::on(Action::DescribeConsumerGroups, &group))?;
            let places = self.broker.cursors().partitions_of_group(&admitted, partition, &group, PLACES_MAX).await;
            let places = places.map_err(|error| status::cursor(&error))?.into_iter();
            let place = |GroupPartition { stream, partition }| v1::GroupPlace { stream, partition };
            listed.places = places.map(place).collect();
        } else {
            let sees = |id: &str| may_describe(&caller, id);
            let groups =
                self.broker.cursors().groups_with_positions(&admitted, partition, &after, &sees, GROUPS_MAX).await;
            listed.groups = groups.map_err(|error| status::cursor(&error))?;
        }
        Ok(listed)
    }

    async fn on_describe_group(
        &self,
        Call { caller, request }: Call<v1::DescribeGroupRequest>,
    ) -> Result<v1::DescribeGroupResponse, Status> {
        let id = request.into_inner().id;
        let admitted = ask(&caller, Need::on(Action::DescribeConsumerGroups, &id))?;
        let described = self.broker.groups().describe_members(&admitted, &id);
        let (group, members) =
            described.ok_or_else(|| status::not_found("consumer group does not exist", "no-group"))?;
        let members = members.into_iter().map(convert::group_member).collect();
        Ok(v1::DescribeGroupResponse { group: Some(convert::group_summary(group)), members })
    }

    async fn on_cluster_status(
        &self,
        Call { caller, request }: Call<v1::ClusterStatusRequest>,
    ) -> Result<v1::ClusterStatusResponse, Status> {
        let admitted = ask(&caller, Need::on_cluster(Action::ClusterStatus))?;
        let alternates = AlternateAddresses::of(&request);
        let page = convert::troubled_page(&request.into_inner());
        let described =
            self.broker.admin().describe_cluster(&admitted, page, |name| caller.sees(Resource::stream(name)));
        let maintained =
            described.members.iter().filter(|it| it.registration.as_ref().is_some_and(|it| it.is_in_maintenance));
        let maintained = maintained
            .map(|it| format!("`{0}` is in maintenance until `liftbridge-admin cluster maintenance off {0}`", it.id));
        let warnings = self.size_warning(&admitted).into_iter().chain(maintained).collect();
        let mut answer = convert::cluster_status(described, warnings);
        for member in &mut answer.members {
            alternates.replace(&member.id, &mut member.host, &mut member.port);
        }
        Ok(answer)
    }

    async fn on_remove_member(
        &self,
        Call { caller, request }: Call<v1::RemoveMemberRequest>,
    ) -> Result<v1::RemoveMemberResponse, Status> {
        let wire = request.into_inner();
        let remove = RemoveMember { id: wire.id, forced: wire.force };
        let changed =
            caller.change(remove, |it| self.broker.admin().remove_member(it)).await.map_err(status::refused)?;
        changed.map_err(|error| status::remove_member(&error))?;
        Ok(v1::RemoveMemberResponse {})
    }

    async fn on_alter_stream(
        &self,
        Call { caller, request }: Call<v1::AlterStreamRequest>,
    ) -> Result<v1::AlterStreamResponse, Status> {
        let alter = convert::alter_stream(request.into_inner()).map_err(|error| status::invalid(&error))?;
        let changed =
            caller.change(alter, |it| self.broker.streams().alter_stream(it)).await.map_err(status::refused)?;
        changed.map_err(|error| status::alter_stream(&error))?;
        Ok(v1::AlterStreamResponse {})
    }

    async fn on_add_partitions(
        &self,
        Call { caller, request }: Call<v1::AddPartitionsRequest>,
    ) -> Result<v1::AddPartitionsResponse, Status> {
        let v1::AddPartitionsRequest { name, partitions } = request.into_inner();
        if caller.may(Need::on(Action::AlterStream, &name)) {
            self.broker.streams().hear_of_stream(&name).await;
        }
        let add = self.broker.streams().request_partitions(name, partitions);
        let changed =
            caller.change(add, |it| self.broker.streams().add_partitions(it)).await.map_err(status::refused)?;
        changed.map_err(|error| status::add_partitions(&error))?;
        Ok(v1::AddPartitionsResponse {})
    }

    async fn on_stream_settings(
        &self,
        Call { caller, request }: Call<v1::StreamSettingsRequest>,
    ) -> Result<v1::StreamSettingsResponse, Status> {
        let name = request.into_inner().stream;
        let admitted = ask(&caller, Need::on(Action::FetchMetadata, &name))?;
        let settings = self.broker.admin().stream_settings(&admitted, &name);
        let settings = settings.ok_or_else(|| status::not_found("stream not found", "no-stream"))?;
        // `SetCheck` describes the checks.
        let settings = settings.into_iter().filter(|it| it.definition.section != SettingSection::SchemaChecks);
        let written = |DescribedSetting { definition, value, is_own, .. }| v1::AppliedSetting {
            name: definition.name.to_owned(),
            value,
            own: is_own,
        };
        Ok(v1::StreamSettingsResponse { settings: settings.map(written).collect() })
    }

    async fn on_trim_partition(
        &self,
        Call { caller, request }: Call<v1::TrimPartitionRequest>,
    ) -> Result<v1::TrimPartitionResponse, Status> {
        let trim = convert::trim_partition(request.into_inner()).map_err(|error| status::invalid(&error))?;
        let changed =
            caller.change(trim, |it| self.broker.admin().trim_partition(it)).await.map_err(status::refused)?;
        let log_start = changed.map_err(|error| status::trim_partition(&error))?;
        Ok(v1::TrimPartitionResponse { log_start: log_start.get() })
    }

    async fn on_discard_copies(
        &self,
        Call { caller, request }: Call<v1::DiscardCopiesRequest>,
    ) -> Result<v1::DiscardCopiesResponse, Status> {
        let v1::DiscardCopiesRequest { stream, partition, server } = request.into_inner();
        let discard = DiscardCopies { stream, partition, server };
        let changed =
            caller.change(discard, |it| self.broker.admin().discard_copies(it)).await.map_err(status::refused)?;
        Ok(v1::DiscardCopiesResponse { count: changed.map_err(|error| status::of(&error))? })
    }

    async fn on_prefer_leader(
        &self,
        Call { caller, request }: Call<v1::PreferLeaderRequest>,
    ) -> Result<v1::PreferLeaderResponse, Status> {
        let v1::PreferLeaderRequest { stream, partition, leader } = request.into_inner();
        let prefer = PreferLeader { stream, partition, leader };
        let changed =
            caller.change(prefer, |it| self.broker.admin().prefer_leader(it)).await.map_err(status::refused)?;
        changed.map_err(|error| status::prefer_leader(&error))?;
        Ok(v1::PreferLeaderResponse {})
    }

    async fn on_elect_leader(
        &self,
        Call { caller, request }: Call<v1::ElectLeaderRequest>,
    ) -> Result<v1::ElectLeaderResponse, Status> {
        let v1::ElectLeaderRequest { stream, partition, leader } = request.into_inner();
        let elect = ElectLeader { stream, partition, leader };
        let changed = caller.change(elect, |it| self.broker.admin().elect_leader(it)).await.map_err(status::refused)?;
        let leader = changed.map_err(|error| status::elect_leader(&error))?;
        Ok(v1::ElectLeaderResponse { leader: leader.map(|leader| leader.as_str().to_owned()).unwrap_or_default() })
    }

    async fn on_master_keys(
        &self,
        Call { caller, request }: Call<v1::MasterKeysRequest>,
    ) -> Result<v1::MasterKeysResponse, Status> {
        let change = convert::keys_change(&request.into_inner()).map_err(|error| status::invalid(&error))?;
        let changed = caller.change(change, |it| self.broker.admin().master_keys(it)).await.map_err(status::refused)?;
        changed.map(convert::keys_report).map_err(|error| status::of(&error))
    }

    async fn on_explain_partition(
        &self,
        Call { caller, request }: Call<v1::ExplainPartitionRequest>,
    ) -> Result<v1::ExplainPartitionResponse, Status> {
        let wire = request.into_inner();
        let admitted = ask(&caller, Need::on(Action::ExplainPartition, &wire.stream))?;
        let explained =
            self.broker.admin().explain_partition(&admitted, &wire.stream, wire.partition, wire.agreed_only).await;
        explained.map(convert::explained_partition).map_err(|error| status::of(&error))
    }
}

/// Lists of groups leave out the others.
pub(super) fn may_describe(caller: &Caller, group: &str) -> bool {
    caller.may(Need::on(Action::DescribeConsumerGroups, group))
}
