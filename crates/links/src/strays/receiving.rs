//! The source's side of `links strays --publish`.

use bytes::Bytes;
use liftbridge_auth::{Authorized, Limit};
use liftbridge_boxed::boxed;
use liftbridge_broker::{LinkError, LinkRefusal, Publish, record_bytes, record_memory_bytes};
use liftbridge_commitlog::{Batch, Record};
use liftbridge_gate::Caller;
use liftbridge_pool::Claim;
use liftbridge_proto::v1::ReturnStraysRequest;
use liftbridge_types::internal_streams::SCHEMAS;
use liftbridge_types::{Header, MESSAGE_ID_HEADER, Message, PartitionId};

use super::invalid;
use crate::Links;

/// Returned strays are unpacked and published in parts of about this much memory.
const PART_BYTES_TARGET: usize = 256 * 1024;

/// About the memory of a message that waits for its commit, besides its record.
const PUBLISH_BYTES: usize = 256;

/// The next part of the strays that a caller has sent.
struct UnpackedStrays {
    records: Vec<Record>,
    /// The batches after them.
    rest: Bytes,
    _memory: Claim,
}

impl UnpackedStrays {
    /// Unpacks whole batches until the part is large enough. Fails if the caller has no memory for them.
    fn first_of(mut rest: Bytes, mut memory: Claim) -> Result<Self, LinkError> {
        let mut records = Vec::new();
        let mut unpacked_bytes = 0;
        while !rest.is_empty() && memory.size().max(unpacked_bytes) < PART_BYTES_TARGET {
            let batch = Batch::parse(&rest).map_err(invalid)?;
            rest = rest.slice(batch.bytes().len()..);
            unpacked_bytes += batch.unpacked_bytes();
            for record in batch.records() {
                let record = record.map_err(invalid)?;
                if !memory.try_resize(memory.size() + record_memory_bytes(&record) + PUBLISH_BYTES) {
                    return Err(LinkError::unavailable(memory.refuse()));
                }
                records.push(record);
            }
        }
        Ok(Self { records, rest, _memory: memory })
    }
}

impl Links {
    /// Publishes the strays of a former source, with the rights and the quotas of its login.
    ///
    /// # Errors
    /// When they are malformed, or one is not committed.
    #[boxed]
    pub async fn return_strays(&self, caller: &Caller, request: ReturnStraysRequest) -> Result<(), LinkError> {
        let ReturnStraysRequest { stream, partition, id_prefix, batches: mut rest, schemas } = request;
        if !schemas.is_empty() {
            if stream != SCHEMAS.name || !rest.is_empty() {
                return Err(invalid("schemas come without batches, and only for `__schemas`"));
            }
            return self.add_stray_schemas(caller, schemas).await;
        }

        let partition = self.partition_for_strays(&stream, partition)?;
        while !rest.is_empty() {
            let memory = caller.claim();
            let part =
                self.broker.compute().run(Some(caller.owner()), || UnpackedStrays::first_of(rest, memory)).await?;
            let bytes: usize = part.records.iter().map(record_bytes).sum();
            caller.wait_for_turn(Limit::Produce, bytes as u64, None).await.map_err(LinkError::unavailable)?;
            let authorize = |request| caller.admit(request).map_err(|error| LinkRefusal::SourceRefused.because(error));
            self.check_delays(&stream, &part.records)?;
            self.store_strays(&stream, partition, &id_prefix, part.records, authorize).await?;
            rest = part.rest;
        }
        Ok(())
    }

    /// The former source may have got more partitions during the cut.
    pub(super) fn partition_for_strays(&self, stream: &str, partition: u32) -> Result<PartitionId, LinkError> {
        let count = self.stream(stream).and_then(|it| u32::try_from(it.agreed.partitions.len()).ok());
        match count.and_then(|count| PartitionId::new(partition.checked_rem(count)?)) {
            // Strays are stored as the server's own messages, so a caller could otherwise write to internal streams.
            Some(partition) if !self.broker.is_servers_stream(stream) => Ok(partition),
            _ => Err(LinkRefusal::NotWritable.because("the stream takes no strays")),
        }
    }

    /// Fails if retention would remove one of these jobs before it is due. They then stay strays, so the operator can
    /// keep messages longer and try again.
    pub(super) fn check_delays(&self, stream: &str, strays: &[Record]) -> Result<(), LinkError> {
        let now = self.local().now();
        for Record { key, value, headers, .. } in strays.iter().filter_map(|stray| stray.clone().to_store_anew(now)) {
            let checked = self.local().check_delay_of_copy(stream, &Message { key, value, headers });
            checked.map_err(|error| invalid(format_args!("`{stream}` refuses a stray: {error}")))?;
        }
        Ok(())
    }

    /// Publishes strays in this cluster, without those that have expired, and returns when they are committed.
    pub(super) async fn store_strays(
        &self,
        stream: &str,
        partition: PartitionId,
        id_prefix: &str,
        records: Vec<Record>,
        authorize: impl Fn(Publish) -> Result<Authorized<Publish>, LinkError>,
    ) -> Result<(), LinkError> {
        let now = self.local().now();
        // A new log counts delays and times to live anew, so each stray keeps only what is left of them.
        let records = Vec::from_iter(records.into_iter().filter_map(|record| record.to_store_anew(now)));
        let messages = records.iter().map(|record| message_of(id_prefix, record.clone())).collect();
        let offsets = self.local().publish_for(stream, partition, messages, &authorize).await?;

        // A cluster that is the source again may remember the ids of its own strays. It has then taken a copy for a
        // duplicate of the very message that is about to be hidden. Such a copy needs another id.
        let mut unstored = Vec::new();
        for (mut record, offset) in records.into_iter().zip(offsets) {
            if self.local().state(|state| state.links().gaps(stream, partition).iter().any(|gap| gap.contains(&offset)))
            {
                record.headers.retain(|header| header.name != MESSAGE_ID_HEADER);
                unstored.push(message_of(id_prefix, record));
            }
        }
        self.local().publish_for(stream, partition, unstored, &authorize).await?;
        Ok(())
    }
}

/// A stray without a message id gets its old offset and time as one. So a repeated run does not store it twice.
fn message_of(id_prefix: &str, Record { offset, time, key, value, mut headers }: Record) -> Message {
    if !headers.iter().any(|header| header.name == MESSAGE_ID_HEADER) {
        let id = format!("{id_prefix:.128}{offset}/{}", time.as_nanos());
        headers.push(Header { name: MESSAGE_ID_HEADER.into(), value: id.into() });
    }
    Message { key, value, headers }
}
