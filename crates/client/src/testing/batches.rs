//! The part of the scripted broker that takes whole batches.

use std::collections::VecDeque;

use futures_util::StreamExt;
use futures_util::stream::unfold;
use liftbridge_commitlog::OpenBatch;
use liftbridge_proto::v1::batches_server::Batches;
use liftbridge_proto::{api, v1};
use tonic::{Request, Response, Status, Streaming};

use super::{Answers, MockBroker};
use crate::Client;

/// The batches that it received, and its answers.
#[derive(Default)]
pub(crate) struct BatchesScript {
    /// The values of each stored batch, with the number of its partition.
    pub(crate) stored: Vec<(i32, Vec<String>)>,
    /// What happens to the next batches. `Some` ends the call with this status, and the batch is not stored.
    pub(crate) ends: VecDeque<Option<Status>>,
    /// Whether the next call never begins.
    pub(crate) ignores_next_call: bool,
    /// Whether it is a server without the service.
    pub(crate) is_unknown: bool,
    /// Whether it stores batches and never answers them.
    pub(crate) is_silent: bool,
    /// How many calls have begun, and how many of them the client has ended.
    pub(crate) calls_begun: usize,
    pub(crate) calls_ended: usize,
    next_offset: u64,
}

impl MockBroker {
    /// A client whose producers send single messages.
    pub(crate) async fn client_without_batches(&self) -> Client {
        self.builder().without_batches().connect().await.unwrap()
    }

    fn append_one(&self, partition: i32, request: &v1::AppendRequest) -> Result<v1::AppendResponse, Status> {
        let batch = OpenBatch::parse(&request.batch).map_err(|error| Status::invalid_argument(error.to_string()))?;
        if batch.records().flat_map(|record| record.headers()).any(|(name, _)| name == b"subject") {
            return Err(Status::invalid_argument("the header `subject` is reserved"));
        }
        let script = &mut self.script().batches;
        if let Some(Some(end)) = script.ends.pop_front() {
            return Err(end);
        }
        let values = batch.records().map(|record| String::from_utf8_lossy(record.value()).into_owned());
        script.stored.push((partition, values.collect()));
        let base_offset = script.next_offset;
        script.next_offset += u64::from(batch.header().record_count);
        Ok(v1::AppendResponse { base_offset, append_time: 1, copies: 1, synced: 1, ..Default::default() })
    }
}

#[tonic::async_trait]
impl Batches for MockBroker {
    type AppendStream = Answers<v1::AppendResponse>;
    type ReadStream = Answers<v1::ReadResponse>;

    async fn append(
        &self,
        request: Request<Streaming<v1::AppendRequest>>,
    ) -> Result<Response<Self::AppendStream>, Status> {
        if std::mem::take(&mut self.script().batches.ignores_next_call) {
            std::future::pending::<()>().await;
        }
        self.script().batches.calls_begun += 1;
        if self.script().batches.is_unknown {
            return Err(Status::unimplemented("unknown service"));
        }
        let call = (self.clone(), request.into_inner(), None);
        let answers = unfold(Some(call), |call| async {
            let (broker, mut requests, mut partition) = call?;
            while let Some(Ok(request)) = requests.next().await {
                let has_log = broker.cluster().log.is_some();
                let answer = match has_log {
                    true => broker.append_to_log(&request),
                    false => Some(broker.append_one(*partition.get_or_insert(request.partition), &request)),
                };
                let Some(answer) = answer else { continue };
                if !broker.script().batches.is_silent {
                    let goes_on = answer.is_ok().then_some((broker, requests, partition));
                    return Some((answer, goes_on));
                }
            }
            broker.script().batches.calls_ended += 1;
            None
        });
        Ok(Response::new(Box::pin(answers)))
    }

    async fn read(&self, request: Request<api::SubscribeRequest>) -> Result<Response<Self::ReadStream>, Status> {
        self.read_batches(request.into_inner())
    }
}
