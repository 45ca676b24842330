//! Reads the messages of a partition as the rows of a table.

use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};

use liftbridge_client::{Client, Offset, PartitionId, Start, Stop, Subscribe, SubscribeError};
use liftbridge_commitlog::{RecordView, kafka_producer_time};
use liftbridge_schemas::{DataType, Decoded, Decoder, RecordType};
use liftbridge_tables::{Content, Row};

use crate::decoding::{Decoding, Encoded};
use crate::failure::Failure;

/// At this number, the types of all schemas are forgotten.
const TYPES_MAX: usize = 1024;

pub(super) struct Rows<'a> {
    client: &'a Client,
    stream: &'a str,
    decoding: Decoding,
    types: BTreeMap<(i32, RecordType), DataType>,
}

impl<'a> Rows<'a> {
    pub(super) async fn new(client: &'a Client, stream: &'a str) -> Result<Self, Failure> {
        Ok(Self { client, stream, decoding: Decoding::begin(client, stream).await?, types: BTreeMap::new() })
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
        let (value, headers) = (record.value(), Vec::from_iter(record.headers()));
        let encoded = Encoded { value, has_key: record.key().is_some(), headers: &headers };
        let decoded = if self.decoding.expects_schema(&encoded) { self.decode(&encoded).await? } else { None };
        let content = match &decoded {
            Some(Ok(it)) => Content::Decoded(it, self.types.get(&(it.schema_id, it.record)).unwrap_or(&DataType::Json)),
            Some(Err(reason)) => Content::Undecoded(value, reason),
            None if encoded.is_null() => Content::Tombstone,
            None => Content::Plain(value),
        };
        let (RecordView { offset, time, .. }, producer_time) = (record, kafka_producer_time(record.headers()));
        take(&Row { partition: partition.get(), offset, time, producer_time, key: record.key(), headers, content })
    }

    /// Fails while the registry does not answer. Otherwise the message would stay undecoded in its file for good.
    async fn decode(&mut self, message: &Encoded<'_>) -> Result<Option<Result<Decoded, String>>, Failure> {
        let mut decoded = self.decoding.decode(message).await;
        if let Some(Ok(Decoded { schema_id, record, .. })) = decoded
            && !self.types.contains_key(&(schema_id, record))
        {
            if self.types.len() == TYPES_MAX {
                self.types.clear();
            }
            match self.decoding.schemas.give_to(|answers| Decoder::data_type(schema_id, record, answers)).await {
                Ok(data_type) => _ = self.types.insert((schema_id, record), data_type),
                Err(reason) => decoded = Some(Err(reason)),
            }
        }
        match self.decoding.schemas.outage() {
            Some(error) if matches!(decoded, Some(Err(_))) => Err(error.clone().into()),
            _ => Ok(decoded),
        }
    }
}
