//! The call `Read`: whole batches, as the server has stored them.

use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures_util::StreamExt;
use liftbridge_commitlog::{Batch, BatchError, OpenBatch};
use liftbridge_proto::{PARTITION_SUBJECT, v1};
use tonic::Streaming;

use crate::cluster::{Address, BatchesClient, Router};
use crate::convert;
use crate::error::SubscribeError;
use crate::subscribe::reading::{Interruption, Polled, ReadCall};
use crate::subscribe::{Subscribe, handshake};

/// A running call.
#[derive(Debug)]
pub(crate) struct BatchCall {
    answers: Streaming<v1::ReadResponse>,
    /// The rest of the last answer. A batch is decompressed only when it is its turn, so one at a time takes memory.
    /// It is verified then, too: the reader finds it in the processor's cache.
    batches: std::vec::IntoIter<Bytes>,
    subject: Option<Bytes>,
}

impl BatchCall {
    /// The partition's subject, if the server has named it.
    pub(crate) fn subject(&self) -> Option<&Bytes> {
        self.subject.as_ref()
    }

    /// The next batch, with verified checksums. `None` at the end.
    pub(crate) fn poll_batch(&mut self, context: &mut Context<'_>) -> Poll<Result<Option<Batch>, Interruption>> {
        loop {
            if let Some(bytes) = self.batches.next() {
                return Poll::Ready(Batch::verify(&bytes).map(Some).map_err(malformed));
            }
            let Some(answer) = ready!(self.answers.poll_next_unpin(context)) else { return Poll::Ready(Ok(None)) };
            self.batches = answer?.batches.into_iter();
        }
    }
}

impl ReadCall for BatchCall {
    type Item = OpenBatch;

    async fn begin(router: &Router, address: &Address, subscribe: &Subscribe) -> Result<Self, Interruption> {
        let mut service: BatchesClient = router.service(address).map_err(SubscribeError::Call)?;
        let request = router.read_request(convert::subscribe_request(subscribe));
        let (headers, mut answers, _) = service.read(request).await?.into_parts();
        handshake::confirmed(&mut answers).await?;
        let subject = headers.get_bin(PARTITION_SUBJECT).and_then(|subject| subject.to_bytes().ok());
        Ok(Self { answers, batches: Vec::new().into_iter(), subject })
    }

    fn poll_item(&mut self, context: &mut Context<'_>) -> Poll<Polled<OpenBatch>> {
        let Some(batch) = ready!(self.poll_batch(context))? else { return Poll::Ready(Ok(None)) };
        let last = batch.header().base_offset.plus(batch.header().last_offset_delta.into());
        Poll::Ready(Ok(Some((batch.open().map_err(malformed)?, last))))
    }
}

/// The error for a batch that cannot be read.
pub(crate) fn malformed(_: BatchError) -> Interruption {
    SubscribeError::Malformed { what: "a batch that does not verify" }.into()
}
