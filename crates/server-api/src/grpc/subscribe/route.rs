//! Routes `Subscribe` requests past the generated service, which would write each message with the generated code.

use std::convert::Infallible;
use std::task::{Context, Poll};

use http::{Request, Response};
use liftbridge_proto::api::SubscribeRequest;
use liftbridge_proto::api::api_server::ApiServer;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::{BoxFuture, StdError};
use tonic::server::{Grpc, NamedService, ServerStreamingService};
use tower::Service;

use super::Messages;
use super::codec::SubscribeCodec;
use super::message::Delivered;
use crate::grpc::ApiService;

/// Serves `Subscribe`.
#[derive(Clone, Debug)]
pub(crate) struct SubscribeRoute(ApiService);

impl SubscribeRoute {
    pub(crate) fn new(service: ApiService) -> Self {
        Self(service)
    }

    /// The path of `Subscribe` requests.
    pub(crate) fn path() -> String {
        format!("/{}/Subscribe", ApiServer::<ApiService>::NAME)
    }
}

impl<B> Service<Request<B>> for SubscribeRoute
where
    B: hyper::body::Body + Send + 'static,
    B::Error: Into<StdError> + Send,
{
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<Response<Body>, Infallible>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<B>) -> Self::Future {
        let call = Call(self.0.clone());
        Box::pin(async move { Ok(Grpc::new(SubscribeCodec).server_streaming(call, request).await) })
    }
}

struct Call(ApiService);

impl ServerStreamingService<SubscribeRequest> for Call {
    type Response = Delivered;
    type ResponseStream = Messages;
    type Future = BoxFuture<tonic::Response<Messages>, Status>;

    fn call(&mut self, request: tonic::Request<SubscribeRequest>) -> Self::Future {
        let service = self.0.clone();
        Box::pin(async move { service.begin_subscription(request).await })
    }
}
