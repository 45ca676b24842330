//! The part of the scripted broker that answers administrators.

use std::collections::{HashMap, VecDeque};

use liftbridge_proto::v1 as wire;
use liftbridge_proto::v1::admin_server::Admin;
use tonic::{Request, Response, Status};

use super::MockBroker;

/// The requests that it received, and its answers.
#[derive(Default)]
pub(crate) struct AdminScript {
    pub(crate) pages_asked: Vec<wire::ClusterStatusRequest>,
    pub(crate) removed: Vec<wire::RemoveMemberRequest>,
    pub(crate) altered: Vec<wire::AlterStreamRequest>,
    pub(crate) preferred: Vec<wire::PreferLeaderRequest>,
    pub(crate) moved: Vec<wire::MoveReplicasRequest>,
    pub(crate) elected: Vec<wire::ElectLeaderRequest>,
    pub(crate) trimmed: Vec<wire::TrimPartitionRequest>,
    pub(crate) explain_asked: Vec<wire::ExplainPartitionRequest>,

    pub(crate) status: wire::ClusterStatusResponse,
    /// The settings of streams, by name.
    pub(crate) settings: HashMap<String, Vec<wire::AppliedSetting>>,
    /// The answers to requests to explain a partition, in order. Without an entry there is no such partition.
    pub(crate) explanations: VecDeque<Result<wire::ExplainPartitionResponse, Status>>,
    /// The answers to requests to trim a partition, in order.
    pub(crate) trims: VecDeque<Result<wire::TrimPartitionResponse, Status>>,
}

#[tonic::async_trait]
impl Admin for MockBroker {
    async fn cluster_status(
        &self,
        request: Request<wire::ClusterStatusRequest>,
    ) -> Result<Response<wire::ClusterStatusResponse>, Status> {
        self.script().admin.pages_asked.push(request.into_inner());
        self.refuse_or(|script| script.admin.status.clone())
    }

    async fn remove_member(
        &self,
        request: Request<wire::RemoveMemberRequest>,
    ) -> Result<Response<wire::RemoveMemberResponse>, Status> {
        self.script().admin.removed.push(request.into_inner());
        self.refuse_or(|_| wire::RemoveMemberResponse {})
    }

    async fn explain_partition(
        &self,
        request: Request<wire::ExplainPartitionRequest>,
    ) -> Result<Response<wire::ExplainPartitionResponse>, Status> {
        let admin = &mut self.script().admin;
        admin.explain_asked.push(request.into_inner());
        let answer = admin.explanations.pop_front();
        answer.unwrap_or_else(|| Err(Status::not_found("partition not found"))).map(Response::new)
    }

    async fn list_groups(
        &self,
        _: Request<wire::ListGroupsRequest>,
    ) -> Result<Response<wire::ListGroupsResponse>, Status> {
        Err(Status::unimplemented("no groups"))
    }

    async fn list_group_positions(
        &self,
        _: Request<wire::ListGroupPositionsRequest>,
    ) -> Result<Response<wire::ListGroupPositionsResponse>, Status> {
        Err(Status::unimplemented("no groups"))
    }

    async fn describe_group(
        &self,
        _: Request<wire::DescribeGroupRequest>,
    ) -> Result<Response<wire::DescribeGroupResponse>, Status> {
        Err(Status::unimplemented("no groups"))
    }

    async fn list_kafka_groups(
        &self,
        _: Request<wire::ListKafkaGroupsRequest>,
    ) -> Result<Response<wire::ListKafkaGroupsResponse>, Status> {
        Err(Status::unimplemented("no groups"))
    }

    async fn move_kafka_group(
        &self,
        _: Request<wire::MoveKafkaGroupRequest>,
    ) -> Result<Response<wire::MoveKafkaGroupResponse>, Status> {
        Err(Status::unimplemented("no groups"))
    }

    async fn add_partitions(
        &self,
        _: Request<wire::AddPartitionsRequest>,
    ) -> Result<Response<wire::AddPartitionsResponse>, Status> {
        Err(Status::unimplemented("no more partitions"))
    }

    async fn alter_stream(
        &self,
        request: Request<wire::AlterStreamRequest>,
    ) -> Result<Response<wire::AlterStreamResponse>, Status> {
        self.script().admin.altered.push(request.into_inner());
        self.refuse_or(|_| wire::AlterStreamResponse {})
    }

    async fn stream_settings(
        &self,
        request: Request<wire::StreamSettingsRequest>,
    ) -> Result<Response<wire::StreamSettingsResponse>, Status> {
        let settings = self.script().admin.settings.get(&request.into_inner().stream).cloned();
        let settings = settings.ok_or_else(|| Status::not_found("stream not found"))?;
        self.refuse_or(|_| wire::StreamSettingsResponse { settings })
    }

    async fn trim_partition(
        &self,
        request: Request<wire::TrimPartitionRequest>,
    ) -> Result<Response<wire::TrimPartitionResponse>, Status> {
        let admin = &mut self.script().admin;
        admin.trimmed.push(request.into_inner());
        admin.trims.pop_front().unwrap_or_else(|| Err(Status::not_found("partition not found"))).map(Response::new)
    }

    async fn discard_copies(
        &self,
        _: Request<wire::DiscardCopiesRequest>,
    ) -> Result<Response<wire::DiscardCopiesResponse>, Status> {
        self.refuse_or(|_| wire::DiscardCopiesResponse { count: 1 })
    }

    async fn prefer_leader(
        &self,
        request: Request<wire::PreferLeaderRequest>,
    ) -> Result<Response<wire::PreferLeaderResponse>, Status> {
        self.script().admin.preferred.push(request.into_inner());
        self.refuse_or(|_| wire::PreferLeaderResponse {})
    }

    async fn move_replicas(
        &self,
        request: Request<wire::MoveReplicasRequest>,
    ) -> Result<Response<wire::MoveReplicasResponse>, Status> {
        let asked = request.into_inner();
        self.script().admin.moved.push(asked);
        let moved = wire::ReplicaMove {
            reason: String::new(),
            bytes: None,
            stream: "foo".to_owned(),
            partition: 1,
            from: vec!["a".to_owned()],
            to: vec!["b".to_owned()],
        };
        self.refuse_or(|_| wire::MoveReplicasResponse { moves: vec![moved], unlisted: 0 })
    }

    async fn elect_leader(
        &self,
        request: Request<wire::ElectLeaderRequest>,
    ) -> Result<Response<wire::ElectLeaderResponse>, Status> {
        let request = request.into_inner();
        let leader = request.leader.clone().unwrap_or_default();
        self.script().admin.elected.push(request);
        self.refuse_or(|_| wire::ElectLeaderResponse { leader })
    }

    async fn master_keys(
        &self,
        _: Request<wire::MasterKeysRequest>,
    ) -> Result<Response<wire::MasterKeysResponse>, Status> {
        Err(Status::unimplemented("no keys"))
    }
}
