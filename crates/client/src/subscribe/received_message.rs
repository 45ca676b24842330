//! A message as a subscriber gets it.

use std::collections::HashMap;

use bytes::Bytes;
use liftbridge_types::{Offset, PartitionId, SchemaName, Timestamp};

/// The header in which Confluent's serializers can name the schema of the value.
const VALUE_SCHEMA_HEADER: &str = "__value_schema_id";

/// A stored message.
///
/// Its key, value and header values share their memory with the messages that arrived with it, about 1 MiB. To keep a
/// few of many messages for long, copy these bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReceivedMessage {
    /// The stream it is stored in.
    pub stream: String,
    /// The partition it is stored in.
    pub partition: PartitionId,
    /// Its offset.
    pub offset: Offset,
    /// When the partition's leader received it.
    pub time: Timestamp,
    /// Its key.
    pub key: Option<Bytes>,
    /// Its value.
    pub value: Bytes,
    /// Its headers. Servers add `subject` and `reply`.
    pub headers: HashMap<String, Bytes>,
    /// The subject it was published on.
    pub subject: String,
    /// The subject on which its publisher wants replies; empty if there is none.
    pub reply_subject: String,
}

impl ReceivedMessage {
    /// The id of the schema that its value names, for [`Client::schema`](crate::Client::schema). It stands in the
    /// header `__value_schema_id`, or else in the first five bytes. `None` also if that header has a guid.
    ///
    /// In a stream without a check, any value that begins with a zero byte seems to have an id.
    pub fn schema_id(&self) -> Option<i32> {
        SchemaName::id_in(self.headers.get(VALUE_SCHEMA_HEADER).unwrap_or(&self.value))
    }

    /// Where it was published, if a link has merged it from another cluster. A publisher can set the same header.
    pub fn origin(&self) -> Option<liftbridge_types::Origin<'_>> {
        liftbridge_types::Origin::parse(self.headers.get(liftbridge_types::ORIGIN_HEADER)?)
    }
}
