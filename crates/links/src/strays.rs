//! Strays are the messages of a former source that were never copied before a takeover.

use bytes::Bytes;
use liftbridge_auth::Limit;
use liftbridge_broker::{
    Fetch, FetchGoal, Isolation, LinkError, LinkRefusal, StartPosition, record_bytes, record_memory_bytes,
};
use liftbridge_commitlog::{Batch, Record};
use liftbridge_gate::Caller;
use liftbridge_pool::Claim;
use liftbridge_proto::v1::{PartitionSpan, ReturnStraysRequest};
use liftbridge_types::{Header, MESSAGE_ID_HEADER, Message, PartitionId};

use crate::Links;
use crate::commands::CommandResult;
use crate::facts::{Outcome, StrayFate};
use crate::stored::Stream;

/// Returned strays are unpacked and published in parts of about this much memory.
const PART_BYTES_TARGET: usize = 256 * 1024;

/// About the memory of a message that waits for its commit, besides its record.
const PUBLISH_BYTES: usize = 256;

/// What `links strays` does.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum StrayAction {
    List,
    Publish,
}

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

/// Some strays of one partition, and the offset after them.
struct Strays {
    partition: PartitionId,
    records: Vec<Record>,
    next: u64,
}

impl Links {
    /// The strays that the metadata lists for all partitions. Retention may have removed some of them since.
    pub(crate) fn stray_ranges(&self, stream: &Stream) -> Vec<PartitionSpan> {
        stream.agreed.numbered_partitions().flat_map(|(id, _)| self.partition_state(stream, id).stored.strays).collect()
    }

    /// A stream that has a new source knows its strays only after it has reached that.
    pub(crate) fn check_strays_known(&self, stream: &Stream) -> Result<(), LinkError> {
        let knows = |(id, _)| self.partition_state(stream, id).has_compared(stream);
        if stream.stored.mirrored.is_none() || stream.agreed.numbered_partitions().all(knows) {
            return Ok(());
        }
        Err(LinkRefusal::StraysUnknown
            .because("its strays are not known yet, because it has not reached its new source: see `links status`"))
    }

    /// Lists the strays, or sends them to the present source.
    pub(crate) async fn strays(&self, stream: &Stream, action: StrayAction) -> CommandResult {
        let ranges = self.stray_ranges(stream);
        // An operator who hears that there are none, or that all are published, may delete the stream.
        if action == StrayAction::Publish || ranges.is_empty() {
            self.check_strays_known(stream)?;
        }

        let key_of = |partition| Some((stream.agreed.id, PartitionId::new(partition)?));
        let partitions = ranges.iter().filter_map(|range| key_of(range.partition)).collect();
        let logs = self.local().committed(partitions).await;
        let fate_of_kept = match action {
            StrayAction::List => StrayFate::Kept,
            StrayAction::Publish => StrayFate::Published,
        };
        let mut facts = Vec::new();
        for PartitionSpan { partition, start, end } in ranges {
            let log = key_of(partition).and_then(|key| logs.get(&key));
            let log = log.ok_or_else(|| LinkError::unavailable("the strays cannot be read now"))?;
            let first_kept = log.start.get().clamp(start, end);
            for (offsets, fate) in [(start..first_kept, StrayFate::RemovedByRetention), (first_kept..end, fate_of_kept)]
            {
                if !offsets.is_empty() {
                    facts.push(Outcome::Strays { stream: stream.name(), partition, offsets, fate }.to_fact());
                }
            }
        }

        if action == StrayAction::Publish {
            self.move_strays(stream, |strays| self.send_strays(stream, strays)).await?;
        }
        Ok(facts)
    }

    /// Copies the strays to `NAME.strays`.
    pub(crate) async fn save_strays(&self, stream: &Stream) -> Result<(), LinkError> {
        let save = |Strays { partition, records, .. }| async move {
            let name = self.ensure_side_stream(stream, "strays").await?;
            let messages = self.as_messages(&id_prefix(stream, partition), records);
            self.local().publish(&name, PartitionId::default(), messages).await
        };
        self.move_strays(stream, save).await
    }

    /// Hands the strays to `keep`, and forgets each one that is kept. So a second run goes on where one has stopped.
    async fn move_strays<F: Future<Output = Result<(), LinkError>>>(
        &self,
        stream: &Stream,
        keep: impl Fn(Strays) -> F,
    ) -> Result<(), LinkError> {
        while let Some(range) = self.stray_ranges(stream).first() {
            let strays = self.read_strays(stream, range).await?;
            let partition = strays.partition;
            let next = strays.next;
            keep(strays).await?;
            let saving = self.update_partition_state(stream, partition, |state| {
                for listed in state.stored.strays.iter_mut().filter(|it| it.end == range.end) {
                    listed.start = listed.start.max(next);
                }
                state.stored.strays.retain(|it| it.start < it.end);
            });
            saving.await?;
        }
        Ok(())
    }

    /// Reads the first strays of `range`. A read that gets no further fails, or `move_strays` would repeat it forever.
    async fn read_strays(&self, stream: &Stream, range: &PartitionSpan) -> Result<Strays, LinkError> {
        let partition = PartitionId::new(range.partition).ok_or(LinkError::Stale)?;
        let fetch = Fetch {
            stream: stream.agreed.name.clone(),
            stream_id: stream.agreed.id,
            partition,
            start: StartPosition::Offset(range.start.cast_signed()),
            isolation: Isolation::ReadCommitted,
            goal: FetchGoal::Records,
        };
        let mut found = self.local().fetch(fetch).await.map_err(LinkError::unavailable)?;
        if found.next.get() <= range.start {
            return Err(LinkError::unavailable("the strays cannot be read now"));
        }
        found.records.retain(|record| record.offset.get() < range.end);
        Ok(Strays { partition, records: found.records, next: found.next.get() })
    }

    /// Has the present source publish the strays, and returns when they are committed there.
    async fn send_strays(&self, stream: &Stream, Strays { partition, records, .. }: Strays) -> Result<(), LinkError> {
        let id_prefix = id_prefix(stream, partition);
        let Some(source) = &stream.stored.mirrored else {
            return Err(LinkRefusal::NotAMirror
                .because("this cluster is its source again, so its readers get the strays as they are"));
        };
        let link = self.link_to_source(source)?;
        let batches = records.iter().map(|it| Ok(Batch::of_record(it, 0).map_err(invalid)?.bytes().clone()));
        let batches = batches.collect::<Result<Vec<_>, LinkError>>()?.concat().into();
        let request =
            ReturnStraysRequest { stream: source.stream.clone(), partition: partition.get(), id_prefix, batches };
        self.remote(&link).ask(|it| it.return_strays(request)).await?;
        Ok(())
    }

    /// Publishes the strays of a former source, with the rights and the quotas of its login.
    ///
    /// # Errors
    /// When they are malformed, or one is not committed.
    pub async fn return_strays(&self, caller: &Caller, request: ReturnStraysRequest) -> Result<(), LinkError> {
        let ReturnStraysRequest { stream, partition, id_prefix, batches: mut rest } = request;
        // The former source may have got more partitions during the cut.
        let count = self.stream(&stream).and_then(|it| u32::try_from(it.agreed.partitions.len()).ok());
        let partition = match count.and_then(|count| PartitionId::new(partition.checked_rem(count)?)) {
            // Strays are stored as the server's own messages, so a caller could otherwise write to internal streams.
            Some(partition) if !self.broker.is_servers_stream(&stream) => partition,
            _ => return Err(LinkRefusal::NotWritable.because("the stream takes no strays")),
        };

        while !rest.is_empty() {
            let memory = caller.claim();
            let part =
                self.broker.compute().run(Some(caller.owner()), || UnpackedStrays::first_of(rest, memory)).await?;
            let bytes: usize = part.records.iter().map(record_bytes).sum();
            caller.wait_for_turn(Limit::Produce, bytes as u64, None).await.map_err(LinkError::unavailable)?;
            let messages = self.as_messages(&id_prefix, part.records);
            self.local()
                .publish_for(&stream, partition, messages, |request| {
                    caller.admit(request).map_err(|error| LinkRefusal::SourceRefused.because(error))
                })
                .await?;
            rest = part.rest;
        }
        Ok(())
    }

    /// A stray without a message id gets its old offset and time as one. So a repeated run does not store it twice.
    fn as_messages(&self, id_prefix: &str, records: Vec<Record>) -> Vec<Message> {
        let now = self.local().now();
        let message = |record: Record| {
            let time = record.time.as_nanos();
            let Record { offset, key, value, mut headers, .. } = record.to_store_anew(now)?;
            if !headers.iter().any(|header| header.name == MESSAGE_ID_HEADER) {
                headers.push(Header {
                    name: MESSAGE_ID_HEADER.into(),
                    value: Bytes::from(format!("{id_prefix:.128}{offset}/{time}")),
                });
            }
            Some(Message { key, value, headers })
        };
        records.into_iter().filter_map(message).collect()
    }
}

/// It is the same in all clusters, because several may have the same strays.
fn id_prefix(stream: &Stream, partition: PartitionId) -> String {
    format!("{}/{partition}/", stream.stored.identity)
}

fn invalid(error: impl std::fmt::Display) -> LinkError {
    LinkRefusal::Invalid.because(error)
}
