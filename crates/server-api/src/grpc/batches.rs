//! Service `liftbridge.v1.Batches`. Each call is implemented in its own module.

use liftbridge_proto::v1::batches_server::Batches;
use liftbridge_proto::{api, v1};
use tonic::{Request, Response, Status, Streaming};

use super::{ApiService, append, read};

#[tonic::async_trait]
impl Batches for ApiService {
    type AppendStream = append::Appended;
    type ReadStream = read::Batches;

    /// Never called: [`serve_publishing`](super::publishing_route::serve_publishing) handles these requests.
    async fn append(&self, _: Request<Streaming<v1::AppendRequest>>) -> Result<Response<append::Appended>, Status> {
        Err(Status::internal("Append was not routed to where it is served"))
    }

    async fn read(&self, request: Request<api::SubscribeRequest>) -> Result<Response<read::Batches>, Status> {
        self.begin_read(request).await
    }
}
