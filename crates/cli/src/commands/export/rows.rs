//! Reads the messages of a partition as the rows of a table.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::ops::{ControlFlow, Range};

use liftbridge_client::{Client, Offset, PartitionId, Start, Stop, Subscribe, SubscribeError};
use liftbridge_commitlog::{RecordView, kafka_producer_time};
use liftbridge_schemas::{DataType, Decoded, DecodedMessage, NamedTypes, RecordType};
use liftbridge_tables::{Content, Row};

use crate::decoding::{Decoding, Encoded, MessagePart};
use crate::failure::Failure;

/// At this number, the types of all schemas are forgotten.
const TYPES_MAX: usize = 1024;

pub(super) struct Rows<'a> {
    client: &'a Client,
    stream: &'a str,
    decoding: Decoding,
    types: BTreeMap<TypeName, DataType>,
    /// Whether a value with an id of another registry becomes an error row.
    pub(super) allows_other_registry: bool,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct TypeName {
    part: MessagePart,
    schema_id: i32,
    record: RecordType,
}

impl TypeName {
    fn of(part: MessagePart, decoded: &Decoded) -> Self {
        Self { part, schema_id: decoded.schema_id, record: decoded.record }
    }
}

impl<'a> Rows<'a> {
    pub(super) async fn new(client: &'a Client, stream: &'a str, named_types: NamedTypes) -> Result<Self, Failure> {
        let mut decoding = Decoding::begin(client, stream).await?;
        decoding.schemas.named_types = named_types;
        Ok(Self { client, stream, decoding, types: BTreeMap::new(), allows_other_registry: false })
    }

    /// Gives `take` the committed messages with these offsets. It resumes a paused partition.
    pub(super) async fn read(
        &mut self,
        partition: PartitionId,
        offsets: Range<Offset>,
        mut take: impl FnMut(&Row<'_>) -> Result<ControlFlow<()>, Failure>,
    ) -> Result<(), Failure> {
        let Some(last) = offsets.end.previous().filter(|_| !offsets.is_empty()) else { return Ok(()) };
        let subscribe = Subscribe::new(self.stream).partition(partition).resume();
        let mut reader =
            match self.client.read(subscribe.start(Start::Offset(offsets.start)).stop(Stop::Offset(last))).await {
                Err(SubscribeError::NothingToRead { .. }) => return Ok(()),
                reader => reader?,
            };
        while let Some(batch) = reader.next().await {
            for record in batch?.records().filter(|record| offsets.contains(&record.offset)) {
                if self.give(partition, record, &mut take).await?.is_break() {
                    return Ok(());
                }
            }
            // Batches that have arrived are ready at once, and a signal would wait for all of them.
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    async fn give<T>(
        &mut self,
        partition: PartitionId,
        record: RecordView<'_>,
        take: impl FnOnce(&Row<'_>) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let value = record.value();
        let encoded = Encoded { time: record.time, key: record.key(), value, headers: record.headers().collect() };
        let decoded = self.decode(&encoded).await?;
        let type_of = |part, decoded| self.types.get(&TypeName::of(part, decoded)).unwrap_or(&DataType::Json);
        let decoded_key = decoded.key.as_ref().map(|key| (key, type_of(MessagePart::Key, key)));
        let content = match &decoded.value {
            Some(Ok(it)) => Content::Decoded(it, type_of(MessagePart::Value, it)),
            Some(Err(reason)) => Content::Undecoded(value, reason),
            None if encoded.is_null() => Content::Tombstone,
            None => Content::Plain(value),
        };
        let (RecordView { offset, time, .. }, producer_time) = (record, kafka_producer_time(record.headers()));
        take(&Row {
            partition: partition.get(),
            offset,
            time,
            producer_time,
            key: record.key(),
            decoded_key,
            headers: encoded.headers,
            content,
        })
    }

    /// Fails if the schema is out of reach. The message would stay undecoded in its file for good.
    async fn decode(&mut self, message: &Encoded<'_>) -> Result<DecodedMessage, Failure> {
        if self.types.len() >= TYPES_MAX || self.decoding.has_new_connection() {
            self.types.clear();
        }
        let mut decoded = self.decoding.decode_if_encoded(message).await;
        if !self.allows_other_registry {
            for part in [MessagePart::Value, MessagePart::Key] {
                self.decoding.check_registry(message, part).map_err(Failure::IdOfOtherRegistry)?;
            }
        }
        if let Some(key) = &decoded.key
            && self.learn_type(MessagePart::Key, key).await.is_err()
        {
            decoded.key = None;
        }
        if let Some(Ok(value)) = &decoded.value
            && let Err(reason) = self.learn_type(MessagePart::Value, value).await
        {
            decoded.value = Some(Err(reason));
        }
        self.decoding.schemas.obstacle().map_or(Ok(decoded), |error| Err(error.clone().into()))
    }

    async fn learn_type(&mut self, part: MessagePart, decoded: &Decoded) -> Result<(), String> {
        if let Entry::Vacant(unknown) = self.types.entry(TypeName::of(part, decoded)) {
            unknown.insert(self.decoding.data_type(part, decoded).await?);
        }
        Ok(())
    }
}
