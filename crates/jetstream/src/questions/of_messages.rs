//! Gets one message from the leader of a stream. That finds and reads it in one step, so the answer is a state that the
//! stream had during the call.

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use liftbridge_auth::Owner;
use liftbridge_broker::{JetStreamUnavailable, Record, StoredMessage};
use liftbridge_nats::write_header_block;
use liftbridge_types::{Offset, StreamId, Subject};
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::of_index::search;
use super::{Answered, Find, Question};
use crate::service::Service;

/// Asks for the message that a search finds.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct GetMessage {
    pub(crate) find: Find,
    /// If set, a message at another offset is not wanted.
    pub(crate) only_at: Option<u64>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Got {
    Message(Message),
    Nothing,
    Damage,
}

/// A stored message.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Message {
    pub(crate) sequence: u64,
    pub(crate) time_nanos: i64,
    /// `None` if its key is no subject, which an import may have brought.
    pub(crate) subject: Option<String>,
    /// As a block. Empty if it has none.
    pub(crate) headers: Base64,
    pub(crate) payload: Base64,
}

impl Message {
    fn of(record: Record) -> Self {
        let key = record.key.as_deref().and_then(|key| str::from_utf8(key).ok());
        let mut headers = Vec::new();
        write_header_block(&record.headers, &[], &mut headers);
        Self {
            sequence: record.offset.next().get(),
            time_nanos: record.time.as_nanos(),
            subject: key.filter(|key| Subject::is_literal(key)).map(str::to_owned),
            headers: Base64(headers.into()),
            payload: Base64(record.value),
        }
    }
}

/// Bytes as JSON has them.
#[derive(Debug)]
pub(crate) struct Base64(pub(crate) Bytes);

impl Serialize for Base64 {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&BASE64.encode(&self.0))
    }
}

impl<'de> Deserialize<'de> for Base64 {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        BASE64.decode(String::deserialize(deserializer)?).map(|bytes| Self(bytes.into())).map_err(D::Error::custom)
    }
}

impl Question for GetMessage {
    const NAME: &str = "get";
    type Answer = Got;

    fn answer<'a>(&'a self, service: &'a Service, owner: Option<&'a Owner>) -> BoxFuture<'a, Answered<Got>> {
        Box::pin(async move {
            let found = search(service, self.find.stream, owner, self.find.clone()).await?.offset;
            let Some(offset) = found.filter(|offset| self.only_at.is_none_or(|wanted| wanted == *offset)) else {
                return Ok(Got::Nothing);
            };
            let stream = StreamId::new(self.find.stream);
            match service.broker.jetstream().read_message(stream, Offset::new(offset), owner).await? {
                StoredMessage::Found(record) => Ok(Got::Message(Message::of(record))),
                StoredMessage::Damaged => Ok(Got::Damage),
                // The caller asks again, and another message may be the wanted one then.
                StoredMessage::Gone => Err(JetStreamUnavailable("the message has just been removed".to_owned())),
            }
        })
    }
}
