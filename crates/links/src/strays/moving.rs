//! Reads strays, sends them on, and hides those that have arrived.

use std::ops::Range;
use std::time::Duration;

use liftbridge_auth::Authorized;
use liftbridge_broker::{Fetch, FetchGoal, Isolation, LinkError, StartPosition};
use liftbridge_commitlog::{Batch, Record};
use liftbridge_proto::v1::{DescribeSourceRequest, LinkFact, PartitionSpan, ReturnStraysRequest};
use liftbridge_types::PartitionId;
use liftbridge_types::internal_streams::SCHEMAS;
use tokio::time::{Instant, sleep};

use super::{add_fate, invalid, unreadable};
use crate::Links;
use crate::commands::CommandResult;
use crate::facts::StrayFate;
use crate::stored::Stream;

/// How long a read waits for strays that are in the archive, and the pause between its tries.
const READ_TIMEOUT: Duration = Duration::from_secs(10);
const READ_PAUSE: Duration = Duration::from_millis(50);

/// Where strays go.
#[derive(Clone, Copy)]
pub(super) enum Destination {
    /// The stream's present source, which may be this cluster.
    Source,
    /// `NAME.strays`.
    SideStream,
}

/// One read of strays.
pub(super) struct Strays {
    pub(super) partition: PartitionId,
    pub(super) records: Vec<Record>,
    /// The offsets before them that retention has removed.
    removed: Range<u64>,
    is_damaged: bool,
    /// The offset after them.
    pub(super) next: u64,
}

impl Strays {
    /// Says that they were published, as far as they could be read.
    pub(super) fn add_fates(&self, facts: &mut Vec<LinkFact>, stream: &Stream) {
        let partition = self.partition.get();
        let fate = if self.is_damaged { StrayFate::Damaged } else { StrayFate::Published };
        add_fate(facts, stream, partition, self.removed.clone(), StrayFate::RemovedByRetention);
        add_fate(facts, stream, partition, self.removed.end..self.next, fate);
    }
}

impl Links {
    /// Hides each part as soon as it has arrived. So a second run goes on where one has stopped.
    pub(super) async fn move_strays(&self, stream: &Stream, destination: Destination) -> CommandResult {
        let mut facts = Vec::new();
        for (id, _) in stream.agreed.numbered_partitions() {
            while let Some(range) = self.partition_state(stream, id).stored.strays.first() {
                let strays = self.read_strays(stream, range).await?;
                strays.add_fates(&mut facts, stream);
                match destination {
                    Destination::Source => self.send_strays(stream, id, strays.records).await?,
                    Destination::SideStream => self.save_records(stream, id, strays.records).await?,
                }
                self.hide_strays(stream, range, strays.next).await?;
            }
        }
        Ok(facts)
    }

    /// Takes the strays of `range` before `next` off the list, and hides them from readers.
    pub(super) async fn hide_strays(&self, stream: &Stream, range: &PartitionSpan, next: u64) -> Result<(), LinkError> {
        let partition = PartitionId::new(range.partition).ok_or(LinkError::Stale)?;
        // Running servers have applied the registry's records. One that restarts must come to the same state.
        let hides = stream.name() != SCHEMAS.name && self.local().check_failover_level().is_ok();
        let saving = self.update_partition_state(stream, partition, |state| {
            let removed = state.remove_strays(range.start..next);
            if hides {
                state.hide(removed);
            }
        });
        saving.await
    }

    /// Reads the first strays of `range`. A read that gets no further fails, or its caller would repeat it forever.
    pub(super) async fn read_strays(&self, stream: &Stream, range: &PartitionSpan) -> Result<Strays, LinkError> {
        let partition = PartitionId::new(range.partition).ok_or(LinkError::Stale)?;
        let deadline = Instant::now() + READ_TIMEOUT;
        while Instant::now() < deadline {
            let fetch = Fetch {
                stream: stream.agreed.name.clone(),
                stream_id: stream.agreed.id,
                partition,
                start: StartPosition::Offset(range.start.cast_signed()),
                isolation: Isolation::ReadCommitted,
                goal: FetchGoal::Records,
            };
            let mut found = self.local().fetch(fetch).await.map_err(LinkError::unavailable)?;
            let next = found.next.get().min(range.end);
            if next > range.start {
                // A read can go past the range. What follows it is no stray, and would be published a second time.
                found.records.retain(|record| (range.start..next).contains(&record.offset.get()));
                let removed = range.start..found.start.get().clamp(range.start, next);
                return Ok(Strays { partition, records: found.records, removed, is_damaged: found.is_damaged, next });
            }
            sleep(READ_PAUSE).await;
        }
        Err(unreadable())
    }

    /// Has the present source publish strays, and returns when they are committed there.
    pub(super) async fn send_strays(
        &self,
        stream: &Stream,
        partition: PartitionId,
        records: Vec<Record>,
    ) -> Result<(), LinkError> {
        let id_prefix = id_prefix(stream, partition);
        let Some(source) = &stream.stored.mirrored else {
            let partition = self.partition_for_strays(stream.name(), partition.get())?;
            let authorize = |request| Ok(Authorized::internal(request));
            self.check_delays(stream.name(), &records)?;
            return self.store_strays(stream.name(), partition, &id_prefix, records, authorize).await;
        };
        let link = self.link_to_source(source)?;
        let patterns = vec![SCHEMAS.name.to_owned()];
        let described = self.remote(&link).describe(DescribeSourceRequest { patterns, ..Default::default() }).await?;
        let has_same_ids = source.options.as_ref().is_some_and(|options| options.has_same_schema_ids);
        let has_other_ids = !has_same_ids && self.has_ids_unknown_to(&described);
        let records = Vec::from_iter(records.iter().map(|stray| match has_other_ids {
            true => self.local().marked_for_other_registry(stray),
            false => self.local().marked_for_copy(stream.name(), stray),
        }));
        let batches = records.iter().map(|it| Ok(Batch::of_record(it, 0).map_err(invalid)?.bytes().clone()));
        let request = ReturnStraysRequest {
            stream: source.stream.clone(),
            partition: partition.get(),
            id_prefix,
            batches: batches.collect::<Result<Vec<_>, LinkError>>()?.concat().into(),
            schemas: Vec::new(),
        };
        self.remote(&link).ask(|it| it.return_strays(request)).await?;
        Ok(())
    }
}

/// It is the same in all clusters, because several may have the same strays.
pub(super) fn id_prefix(stream: &Stream, partition: PartitionId) -> String {
    format!("{}/{partition}/", stream.stored.identity)
}
