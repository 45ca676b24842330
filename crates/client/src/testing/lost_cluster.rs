//! Lets a scripted broker behave like a server that has lost its cluster.

use std::task::{Context, Poll};

use futures_util::future::BoxFuture;
use liftbridge_proto::{CLUSTER, CLUSTER_LOST, CLUSTER_REQUIRED};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::{HeaderValue, Request, Response};
use tower::{Layer, Service};

use crate::testing::MockBroker;

#[derive(Clone)]
pub(crate) struct Marking<S> {
    broker: MockBroker,
    inner: S,
}

impl<S> Layer<S> for MockBroker {
    type Service = Marking<S>;

    fn layer(&self, inner: S) -> Marking<S> {
        Marking { broker: self.clone(), inner }
    }
}

impl<S: Service<Request<Body>, Response = Response<Body>, Future: Send + 'static>> Service<Request<Body>>
    for Marking<S>
{
    type Response = Response<Body>;
    type Error = S::Error;
    type Future = BoxFuture<'static, Result<Response<Body>, S::Error>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let is_lost = self.broker.script().has_lost_cluster;
        let is_refused = is_lost && request.headers().get(CLUSTER).is_some_and(|value| value == CLUSTER_REQUIRED);
        let answer = (!is_refused).then(|| self.inner.call(request));
        Box::pin(async move {
            let mut response = match answer {
                Some(answer) => answer.await?,
                None => Status::unavailable("this server has lost its cluster").into_http(),
            };
            if is_lost {
                response.headers_mut().insert(CLUSTER, HeaderValue::from_static(CLUSTER_LOST));
            }
            Ok(response)
        })
    }
}
