//! Service `liftbridge.v1.Batches`. Each call is implemented in its own module.

use liftbridge_proto::v1::batches_server::Batches;
use liftbridge_proto::{api, v1};
use tonic::{Request, Response, Status, Streaming};

use super::admission::Call;
use super::{ApiService, append, read};

#[tonic::async_trait]
impl Batches for ApiService {
    type AppendStream = append::Appended;
    type ReadStream = read::Batches;

    async fn append(
        &self,
        request: Request<Streaming<v1::AppendRequest>>,
    ) -> Result<Response<append::Appended>, Status> {
        Ok(Response::new(self.on_append(Call::of(request)?)))
    }

    async fn read(&self, request: Request<api::SubscribeRequest>) -> Result<Response<read::Batches>, Status> {
        self.begin_read(request).await
    }
}
