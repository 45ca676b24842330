//! The part of the scripted broker that gives whole batches.

use std::collections::VecDeque;

use bytes::Bytes;
use liftbridge_proto::{PARTITION_SUBJECT, api, v1};
use tonic::metadata::MetadataValue;
use tonic::{Response, Status};

use super::{Answers, MockBroker};

/// The batches of one answer, or the status that ends the call.
type Answer = Result<Vec<Bytes>, Status>;

/// The `Read` calls that it received, and its answers.
#[derive(Default)]
pub(crate) struct ReadScript {
    pub(crate) asked: Vec<api::SubscribeRequest>,
    /// The results of the next calls: a refusal, or these answers. Without an entry it acts like a server that does
    /// not have the call.
    pub(crate) calls: VecDeque<Result<Vec<Answer>, Status>>,
}

impl MockBroker {
    pub(super) fn read_batches(
        &self,
        request: api::SubscribeRequest,
    ) -> Result<Response<Answers<v1::ReadResponse>>, Status> {
        let script = &mut self.script().batch_reads;
        script.asked.push(request);
        let answers = script.calls.pop_front().unwrap_or_else(|| Err(Status::unimplemented("unknown service")))?;
        let answers = [Ok(Vec::new())].into_iter().chain(answers);
        let answers = answers.map(|answer| answer.map(|batches| v1::ReadResponse { batches, high_watermark: 0 }));
        let mut response: Response<Answers<_>> = Response::new(Box::pin(futures_util::stream::iter(answers)));
        response.metadata_mut().insert_bin(PARTITION_SUBJECT, MetadataValue::from_bytes(b"foo.subject"));
        Ok(response)
    }
}
