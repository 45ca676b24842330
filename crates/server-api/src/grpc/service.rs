//! Service `proto.API`. Each call is implemented in its own module.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use liftbridge_broker::Broker;
use liftbridge_diagnostics::Inspector;
use liftbridge_gate::Gate;
use liftbridge_links::Links;
use liftbridge_listener::Lifetime;
use liftbridge_proto::api::api_server::Api;
use liftbridge_proto::{THROTTLED_MS, api};
use tokio::time::Instant;
use tonic::{Request, Response, Status, Streaming};

/// The answer type of a call that another service handles.
type Never<T> = futures_util::stream::Pending<Result<T, Status>>;

/// The state that all calls use. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct ApiService {
    pub(super) broker: Broker,
    pub(super) links: Arc<Links>,
    pub(super) gate: Gate,
    pub(super) inspector: Arc<Inspector>,
    /// Ends calls that would otherwise never end, and counts the calls that the server's stop waits for.
    pub(super) lifetime: Lifetime,
    /// Whether the log already has the warning about too many streams for existing clients.
    pub(super) has_warned_of_size: Arc<AtomicBool>,
}

impl ApiService {
    /// The calls for this broker.
    pub(crate) fn new(
        broker: Broker,
        links: Arc<Links>,
        gate: Gate,
        inspector: Arc<Inspector>,
        lifetime: Lifetime,
    ) -> Self {
        Self { broker, links, gate, inspector, lifetime, has_warned_of_size: Arc::default() }
    }

    /// The same calls for a caller that waits until `deadline`.
    pub(super) fn answering_by(&self, deadline: Option<Instant>) -> Self {
        Self { broker: self.broker.answering_by(deadline), ..self.clone() }
    }
}

/// Runs `handler` on the request within the caller's deadline, and records its duration under the name of the call.
macro_rules! unary {
    ($self:ident.$handler:ident($request:ident) as $rpc:literal) => {{
        use $crate::grpc::admission::{Call, caller_in_turn, timed};

        let mut request = $request;
        let deadline = liftbridge_listener::deadline(request.metadata())?;
        let service = $self.answering_by(deadline);
        let observed = $crate::grpc::observed::Observed::begin($rpc, request.metadata(), request.extensions());
        let mut answer = None;
        let call = async {
            let caller = caller_in_turn($rpc, deadline, request.extensions_mut()).await?;
            answer = Some(service.$handler(Call { caller, request }).await?);
            Ok(())
        };
        let outcome = timed($rpc, deadline, std::pin::pin!(call)).await;
        observed.end(outcome).map(|()| Response::new(answer.expect("a call that succeeds has stored its answer")))
    }};
}

/// Implements a service. Each line is a call with one request and one answer. A call with two streams comes first.
macro_rules! calls {
    (
        impl $service:ident
        $(with $streaming_rpc:literal $streaming:ident $streamer:ident($item:ident) -> $stream:ident = $responses:ty)?;
        $($rpc:literal $name:ident $handler:ident($request:ident) -> $response:ident;)*
    ) => {
        #[tonic::async_trait]
        impl $service for ApiService {
            $(
                type $stream = $responses;

                async fn $streaming(&self, it: Request<Streaming<v1::$item>>) -> Result<Response<$responses>, Status> {
                    $crate::grpc::service::unary!(self.$streamer(it) as $streaming_rpc)
                }
            )?

            $(async fn $name(&self, request: Request<v1::$request>) -> Result<Response<v1::$response>, Status> {
                $crate::grpc::service::unary!(self.$handler(request) as $rpc)
            })*
        }
    };
}

pub(super) use {calls, unary};

/// An answer that tells the client how long its quota has delayed the message.
pub(super) fn with_delay<T>(response: Response<(T, Duration)>) -> Response<T> {
    let (message, delay) = response.into_inner();
    let mut response = Response::new(message);
    if !delay.is_zero() {
        response.metadata_mut().insert(THROTTLED_MS, u64::try_from(delay.as_millis()).unwrap_or(u64::MAX).into());
    }
    response
}

#[tonic::async_trait]
impl Api for ApiService {
    type SubscribeStream = Never<api::Message>;
    type PublishAsyncStream = Never<api::PublishResponse>;

    async fn create_stream(
        &self,
        request: Request<api::CreateStreamRequest>,
    ) -> Result<Response<api::CreateStreamResponse>, Status> {
        unary!(self.on_create_stream(request) as "CreateStream")
    }

    async fn delete_stream(
        &self,
        request: Request<api::DeleteStreamRequest>,
    ) -> Result<Response<api::DeleteStreamResponse>, Status> {
        unary!(self.on_delete_stream(request) as "DeleteStream")
    }

    async fn pause_stream(
        &self,
        request: Request<api::PauseStreamRequest>,
    ) -> Result<Response<api::PauseStreamResponse>, Status> {
        unary!(self.on_pause_stream(request) as "PauseStream")
    }

    async fn set_stream_readonly(
        &self,
        request: Request<api::SetStreamReadonlyRequest>,
    ) -> Result<Response<api::SetStreamReadonlyResponse>, Status> {
        unary!(self.on_set_stream_readonly(request) as "SetStreamReadonly")
    }

    /// Never called: [`SubscribeRoute`](super::subscribe::SubscribeRoute) handles these requests.
    async fn subscribe(&self, _: Request<api::SubscribeRequest>) -> Result<Response<Self::SubscribeStream>, Status> {
        Err(Status::internal("Subscribe was not routed to where it is served"))
    }

    async fn fetch_metadata(
        &self,
        request: Request<api::FetchMetadataRequest>,
    ) -> Result<Response<api::FetchMetadataResponse>, Status> {
        unary!(self.on_fetch_metadata(request) as "FetchMetadata")
    }

    async fn fetch_partition_metadata(
        &self,
        request: Request<api::FetchPartitionMetadataRequest>,
    ) -> Result<Response<api::FetchPartitionMetadataResponse>, Status> {
        unary!(self.on_fetch_partition_metadata(request) as "FetchPartitionMetadata")
    }

    async fn publish(&self, request: Request<api::PublishRequest>) -> Result<Response<api::PublishResponse>, Status> {
        unary!(self.on_publish(request) as "Publish").map(with_delay)
    }

    /// Never called: [`serve_publishing`](super::publishing_route::serve_publishing) handles these requests.
    async fn publish_async(
        &self,
        _: Request<Streaming<api::PublishRequest>>,
    ) -> Result<Response<Self::PublishAsyncStream>, Status> {
        Err(Status::internal("PublishAsync was not routed to where it is served"))
    }

    async fn publish_to_subject(
        &self,
        request: Request<api::PublishToSubjectRequest>,
    ) -> Result<Response<api::PublishToSubjectResponse>, Status> {
        unary!(self.on_publish_to_subject(request) as "PublishToSubject").map(with_delay)
    }

    async fn set_cursor(
        &self,
        request: Request<api::SetCursorRequest>,
    ) -> Result<Response<api::SetCursorResponse>, Status> {
        unary!(self.on_set_cursor(request) as "SetCursor")
    }

    async fn fetch_cursor(
        &self,
        request: Request<api::FetchCursorRequest>,
    ) -> Result<Response<api::FetchCursorResponse>, Status> {
        unary!(self.on_fetch_cursor(request) as "FetchCursor")
    }

    async fn join_consumer_group(
        &self,
        request: Request<api::JoinConsumerGroupRequest>,
    ) -> Result<Response<api::JoinConsumerGroupResponse>, Status> {
        unary!(self.on_join_consumer_group(request) as "JoinConsumerGroup")
    }

    async fn leave_consumer_group(
        &self,
        request: Request<api::LeaveConsumerGroupRequest>,
    ) -> Result<Response<api::LeaveConsumerGroupResponse>, Status> {
        unary!(self.on_leave_consumer_group(request) as "LeaveConsumerGroup")
    }

    async fn fetch_consumer_group_assignments(
        &self,
        request: Request<api::FetchConsumerGroupAssignmentsRequest>,
    ) -> Result<Response<api::FetchConsumerGroupAssignmentsResponse>, Status> {
        unary!(self.on_fetch_consumer_group_assignments(request) as "FetchConsumerGroupAssignments")
    }

    async fn report_consumer_group_coordinator(
        &self,
        request: Request<api::ReportConsumerGroupCoordinatorRequest>,
    ) -> Result<Response<api::ReportConsumerGroupCoordinatorResponse>, Status> {
        unary!(self.on_report_consumer_group_coordinator(request) as "ReportConsumerGroupCoordinator")
    }
}
