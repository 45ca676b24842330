//! The calls to one server of another cluster. Servers make them by gRPC, and the simulator in memory.

use std::fmt::Debug;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use futures_util::{FutureExt, StreamExt};
use liftbridge_client::LinksClient;
use liftbridge_proto::v1::{
    ChangeLinkResponse, CopyPiece, CopyRequest, DemoteRequest, DemoteResponse, DescribeSourceRequest, PositionsRequest,
    PositionsResponse, ReturnStraysRequest, SourceDescription,
};
use tonic::{Response, Status};

/// The outcome of a call.
pub type ResponseFuture<T> = BoxFuture<'static, Result<T, Status>>;
/// What a source sends in a `Copy` call.
pub type PieceStream = BoxStream<'static, Result<CopyPiece, Status>>;

/// Takes the place of gRPC, with its certificates and logins.
pub trait Dialer: Debug + Send + Sync {
    /// The server at this address. Nothing is sent before the first call.
    fn dial(&self, address: &str) -> Arc<dyn SourceServer>;
}

/// The calls of `liftbridge.v1.Links` that links make.
pub trait SourceServer: Debug + Send + Sync {
    /// `Describe`.
    fn describe(&self, request: DescribeSourceRequest) -> ResponseFuture<SourceDescription>;
    /// `Positions`.
    fn positions(&self, request: PositionsRequest) -> ResponseFuture<PositionsResponse>;
    /// `Demote`.
    fn demote(&self, request: DemoteRequest) -> ResponseFuture<DemoteResponse>;
    /// `ReturnStrays`.
    fn return_strays(&self, request: ReturnStraysRequest) -> ResponseFuture<ChangeLinkResponse>;
    /// `Copy`.
    fn copy(&self, requests: BoxStream<'static, CopyRequest>) -> ResponseFuture<PieceStream>;
}

#[derive(Debug)]
pub(crate) struct GrpcSourceServer(pub(crate) LinksClient);

impl GrpcSourceServer {
    fn call<T, F>(&self, call: impl FnOnce(LinksClient) -> F) -> ResponseFuture<T>
    where
        F: Future<Output = Result<Response<T>, Status>> + Send + 'static,
    {
        call(self.0.clone()).map(|answer| Ok(answer?.into_inner())).boxed()
    }
}

impl SourceServer for GrpcSourceServer {
    fn describe(&self, request: DescribeSourceRequest) -> ResponseFuture<SourceDescription> {
        self.call(|mut it| async move { it.describe(request).await })
    }

    fn positions(&self, request: PositionsRequest) -> ResponseFuture<PositionsResponse> {
        self.call(|mut it| async move { it.positions(request).await })
    }

    fn demote(&self, request: DemoteRequest) -> ResponseFuture<DemoteResponse> {
        self.call(|mut it| async move { it.demote(request).await })
    }

    fn return_strays(&self, request: ReturnStraysRequest) -> ResponseFuture<ChangeLinkResponse> {
        self.call(|mut it| async move { it.return_strays(request).await })
    }

    fn copy(&self, requests: BoxStream<'static, CopyRequest>) -> ResponseFuture<PieceStream> {
        self.call(|mut it| async move { Ok(it.copy(requests).boxed().await?.map(StreamExt::boxed)) })
    }
}
