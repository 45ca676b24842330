//! Makes messages from batches, with the fields that a server gives them in a `Subscribe` call.

use std::collections::HashMap;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use liftbridge_commitlog::{Record, Records};
use liftbridge_types::{Header, PartitionId, REPLY_HEADER, SUBJECT_HEADER};

use crate::error::SubscribeError;
use crate::subscribe::batch_call::{BatchCall, malformed};
use crate::subscribe::reading::Interruption;
use crate::subscribe::{ReceivedMessage, Subscribe};

/// The messages of a `Read` call.
#[derive(Debug)]
pub(crate) struct Unpacking {
    call: BatchCall,
    /// The rest of the present batch.
    records: Option<Records>,
    envelope: Envelope,
}

/// What the messages of one partition have in common.
#[derive(Debug)]
pub(crate) struct Envelope {
    stream: String,
    partition: PartitionId,
    partition_subject: Bytes,
}

impl Unpacking {
    /// The messages of a call that was made for `subscribe`.
    pub(crate) fn new(call: BatchCall, subscribe: &Subscribe) -> Result<Self, SubscribeError> {
        let subject = call.subject().cloned();
        let partition_subject = subject.ok_or(SubscribeError::Malformed { what: "batches without a subject" })?;
        let envelope = Envelope::new(subscribe.stream.clone(), subscribe.partition, partition_subject);
        Ok(Self { call, records: None, envelope })
    }

    /// The next message. `None` at the end.
    pub(crate) fn poll_message(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Result<Option<ReceivedMessage>, Interruption>> {
        loop {
            if let Some(record) = self.records.as_mut().and_then(Iterator::next) {
                return Poll::Ready(Ok(Some(self.envelope.message(record.map_err(malformed)?))));
            }
            let Some(batch) = ready!(self.call.poll_batch(context))? else { return Poll::Ready(Ok(None)) };
            self.records = Some(batch.records());
        }
    }
}

impl Envelope {
    pub(crate) fn new(stream: String, partition: PartitionId, partition_subject: Bytes) -> Self {
        Self { stream, partition, partition_subject }
    }

    pub(crate) fn message(&self, record: Record) -> ReceivedMessage {
        let Record { offset, time, key, value, headers: stored } = record;
        let mut headers = HashMap::with_capacity(stored.len() + 2);
        let (mut subject, mut reply) = (self.partition_subject.clone(), Bytes::new());
        // Of several headers with one name, the last one counts.
        for Header { name, value } in stored {
            match &name[..] {
                SUBJECT_HEADER => subject = value,
                REPLY_HEADER => reply = value,
                _ => drop(headers.insert(text(&name), value)),
            }
        }
        let (subject_text, reply_subject) = (text(&subject), text(&reply));
        headers.insert(text(SUBJECT_HEADER), subject);
        headers.insert(text(REPLY_HEADER), reply);
        ReceivedMessage {
            stream: self.stream.clone(),
            partition: self.partition,
            offset,
            time,
            // `Subscribe` cannot tell an empty key from none.
            key: key.filter(|key| !key.is_empty()),
            value,
            headers,
            subject: subject_text,
            reply_subject,
        }
    }
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
