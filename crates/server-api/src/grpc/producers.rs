//! Service `liftbridge.v1.Producers`: the ids of idempotent producers, and atomic batches.

use std::time::Duration;

use liftbridge_auth::Action;
use liftbridge_broker::ProducersQuery;
use liftbridge_gate::Need;
use liftbridge_proto::v1;
use liftbridge_proto::v1::producers_server::Producers;
use liftbridge_types::{ATOMIC_BYTES_MAX, ProducerId, ProducerName};
use tonic::{Request, Response, Status};

use super::admission::{Call, ask};
use super::convert::{InvalidRequest, ReplyTo};
use super::service::{unary, with_delay};
use super::{ApiService, convert, status};

/// The most bytes of a request. Each message of a batch has some bytes besides its content.
pub(super) const PRODUCERS_REQUEST_BYTES_MAX: usize = ATOMIC_BYTES_MAX + 512 * 1024;
/// How many producers one answer lists.
const LISTED_MAX: usize = 1000;

#[tonic::async_trait]
impl Producers for ApiService {
    async fn open_producer(
        &self,
        request: Request<v1::OpenProducerRequest>,
    ) -> Result<Response<v1::OpenProducerResponse>, Status> {
        unary!(self.on_open_producer(request) as "OpenProducer")
    }

    async fn publish_batch(
        &self,
        request: Request<v1::PublishBatchRequest>,
    ) -> Result<Response<v1::PublishBatchResponse>, Status> {
        unary!(self.on_publish_batch(request) as "PublishBatch").map(with_delay)
    }

    async fn describe_producers(
        &self,
        request: Request<v1::DescribeProducersRequest>,
    ) -> Result<Response<v1::DescribeProducersResponse>, Status> {
        unary!(self.on_describe_producers(request) as "DescribeProducers")
    }
}

impl ApiService {
    async fn on_open_producer(&self, call: Call<v1::OpenProducerRequest>) -> Result<v1::OpenProducerResponse, Status> {
        let (caller, v1::OpenProducerRequest { name }) = call.into_parts();
        if name.is_empty() {
            // An id alone takes no memory and allows nothing, so every client that has logged in gets one.
            let admitted = ask(&caller, Need::on_cluster(Action::FetchMetadata))?;
            let id = self.broker.publishing().new_producer(&admitted).map_err(|error| status::open_producer(&error))?;
            return Ok(v1::OpenProducerResponse { id: id.get(), epoch: 0 });
        }
        let name = ProducerName::new(&name).map_err(|error| status::invalid(&format!("producer: {error}")))?;
        let admitted = caller.admit_publisher(Action::Publish.name(), ()).map_err(status::refused)?;
        let opened = self.broker.publishing().open_producer(&admitted, name).await;
        let (id, epoch) = opened.map_err(|error| status::open_producer(&error))?;
        Ok(v1::OpenProducerResponse { id: id.get(), epoch: epoch.get().into() })
    }

    async fn on_publish_batch(
        &self,
        call: Call<v1::PublishBatchRequest>,
    ) -> Result<(v1::PublishBatchResponse, Duration), Status> {
        self.broker
            .check_producers_level()
            .map_err(|error| status::because("feature-level", Status::unimplemented(error.to_string())))?;
        let read = |wire| Ok((convert::atomic_batch(wire)?, ReplyTo::default()));
        let (answer, delay) = self.publish_and_answer(call, read).await?;
        Ok((v1::PublishBatchResponse { ack: answer.ack, error: answer.async_error }, delay))
    }

    async fn on_describe_producers(
        &self,
        call: Call<v1::DescribeProducersRequest>,
    ) -> Result<v1::DescribeProducersResponse, Status> {
        let (caller, v1::DescribeProducersRequest { stream, partition, producer_id }) = call.into_parts();
        let id = producer_id.map(ProducerId::new).transpose();
        let id = id.map_err(|error| status::invalid(&InvalidRequest::from(error)))?;
        // A publisher asks for its own last sequence. It must not learn the ids of other producers.
        let action = if id.is_some() { Action::FetchPartitionMetadata } else { Action::ExplainPartition };
        let admitted = ask(&caller, Need::on(action, &stream))?;
        let query = id.map_or(ProducersQuery::Latest(LISTED_MAX), ProducersQuery::One);
        let described = self.broker.publishing().describe_producers(&admitted, (&stream, partition), query).await;
        described.map(convert::described_producers).map_err(|error| status::of(&error))
    }
}
