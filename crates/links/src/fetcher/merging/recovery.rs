//! Stores the source's messages of other origins than its own, as `rules::origins` has chosen them. They keep the stamp
//! and the time of their origin, as if they had come from there. So each is stored once, and conflicts end alike.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use liftbridge_broker::{LedPartition, PublishError};
use liftbridge_commitlog::{Batch, MergeWriter, Record};
use liftbridge_proto::v1::{CopyWant, MergeRecovery, RecoveredProducer};
use liftbridge_types::{ORIGIN_HEADER, Offset, Origin, ProducerId, Timestamp};

use super::{Appended, with_terms};
use crate::fetcher::last_merged::LastMerged;
use crate::fetcher::local_writes::LocalWrites;
use crate::fetcher::{Fetcher, invalid_batch, not_stored};
use crate::rules::conflicts::{ConflictPolicy, Version, producer_of, with_incarnation};
use crate::rules::origins;
use crate::state::CopyStatus;
use crate::stored::span;

/// The other origins that one attempt of a merge takes. Most merges have none.
pub(super) struct Recovery<'a> {
    fetcher: &'a Fetcher,
    led: &'a LedPartition,
    conflicts: ConflictPolicy,
    /// The source's offsets that belong to its ancestors, as far as they are wanted and missing here. Ascending.
    inherited: Vec<Inherited>,
    /// For each partition of an ended origin, the offset before which its messages were here at the start.
    ended: BTreeMap<ProducerId, Offset>,
    /// An index relies on ascending times, so each origin has its own.
    local_writes: BTreeMap<ProducerId, LocalWrites<'a>>,
}

struct Inherited {
    producer: ProducerId,
    offsets: Range<Offset>,
}

/// Which messages of one producer this log has.
struct Held {
    /// The offset in the producer's last stamp.
    after: Option<Offset>,
    /// Each cluster counts partings by itself. So what is here under another incarnation is known only by its time.
    until: Option<Timestamp>,
}

impl Held {
    async fn of(led: &LedPartition, producer: ProducerId) -> Result<Self, CopyStatus> {
        let after = LastMerged::of(led, producer).await?.map(|last| last.source_offset);
        let mut until = None;
        for last in LastMerged::of_incarnations(led, producer).await? {
            if last.producer != producer {
                until = until.max(last.mark(led).await?.map(|mark| Timestamp::from_nanos(mark.time)));
            }
        }
        Ok(Self { after, until })
    }
}

impl<'a> Recovery<'a> {
    pub(super) async fn new(
        fetcher: &'a Fetcher,
        led: &'a LedPartition,
        conflicts: ConflictPolicy,
    ) -> Result<Self, CopyStatus> {
        let local_writes = BTreeMap::new();
        let mut recovery =
            Self { fetcher, led, conflicts, inherited: Vec::new(), ended: BTreeMap::new(), local_writes };
        if let Some(plan) = &fetcher.assignment.source.recovery {
            Box::pin(recovery.find_missing(plan)).await?;
        }
        Ok(recovery)
    }

    async fn find_missing(&mut self, plan: &MergeRecovery) -> Result<(), CopyStatus> {
        let source_partition = self.fetcher.assignment.source_partition;
        let mut start = Offset::ZERO;
        for ancestor in &plan.ancestors {
            let end = origins::end_of(ancestor, source_partition);
            if plan.inherited.contains(&ancestor.origin) {
                let offsets = start.max(self.first_missing(ancestor.origin, source_partition).await?)..end;
                let producer = producer_of(ancestor.origin, source_partition, 0);
                if !offsets.is_empty() {
                    self.inherited.push(Inherited { producer, offsets });
                }
            }
            start = start.max(end);
        }
        for ended in &plan.ended {
            for (target, partition) in ended.targets.iter().zip(0..) {
                if *target == source_partition {
                    let next = self.first_missing(ended.origin, partition).await?;
                    self.ended.insert(producer_of(ended.origin, partition, 0), next);
                }
            }
        }
        Ok(())
    }

    /// The offset in a partition of `origin` up to which this log has merged or inherited its messages.
    async fn first_missing(&self, origin: i64, partition: u32) -> Result<Offset, CopyStatus> {
        let producer = producer_of(origin, partition, 0);
        let mut last = LastMerged::of(self.led, producer).await?;
        let own = &self.fetcher.stream.stored;
        if last.is_none() && !origins::ancestors(own.history.as_ref()).is_empty() {
            last = self.fetcher.last_archived(self.led, producer).await?;
        }
        let merged_end = last.map_or(Offset::ZERO, |it| it.source_offset.next());
        Ok(merged_end.max(origins::inherited_end(own, origin, partition)))
    }

    /// The merged batches that the source has to send.
    pub(super) fn wanted(&self) -> Vec<RecoveredProducer> {
        self.ended.iter().map(|(id, next)| RecoveredProducer { id: id.get(), next: next.get() }).collect()
    }

    /// The request for what the merge has passed before the present plan was made. `None` if all of that is here.
    pub(super) fn backlog(&self) -> Option<CopyWant> {
        let saved = self.fetcher.progress();
        // Progress under an earlier plan does not count, because that has passed over the origins that are new.
        let is_begun = saved.recovery_of == self.planned_at();
        if is_begun && saved.is_recovered || self.inherited.is_empty() && self.ended.is_empty() {
            return None;
        }
        let next = saved.recovered_to.filter(|_| is_begun);
        let start = self.inherited.first().map_or(Offset::ZERO, |it| it.offsets.start);
        let end = self.inherited.last().map_or(Offset::ZERO, |it| it.offsets.end);
        Some(CopyWant {
            from_start: next.is_none(),
            recovered: self.wanted(),
            published: Some(span(self.fetcher.assignment.partition, &(start..end))),
            ..self.fetcher.want(Offset::new(next.unwrap_or_default()))
        })
    }

    /// Saves which part of the backlog is left.
    pub(super) async fn save_backlog(&self, rest: Range<Offset>) -> Result<(), CopyStatus> {
        let saving = self.fetcher.update_progress(|progress| {
            progress.recovery_of = self.planned_at();
            progress.recovered_to = Some(rest.start.get());
            progress.is_recovered = rest.is_empty();
        });
        saving.await
    }

    fn planned_at(&self) -> i64 {
        self.fetcher.assignment.source.recovery.as_ref().map_or(0, |it| it.planned_at)
    }

    /// Appends what `batches` have of the other origins. Later times than `latest` are lowered to it.
    pub(super) async fn try_to_store(&mut self, batches: &[Batch], latest: Timestamp) -> Result<Appended, CopyStatus> {
        // Each origin is appended at once, however its batches alternate with others in the source.
        let mut by_producer = BTreeMap::<ProducerId, Vec<Batch>>::new();
        for batch in batches.iter().filter(|batch| batch.header().record_count > 0) {
            if let Some(stamp) = batch.header().producer.filter(|_| batch.is_merged()) {
                let producer = ProducerId::stored(stamp.id);
                if self.ended.contains_key(&with_incarnation(producer, 0)) {
                    by_producer.entry(producer).or_default().push(batch.clone());
                }
                continue;
            }
            for Inherited { producer, offsets } in &self.inherited {
                if let Some(part) = batch.part(offsets).map_err(invalid_batch)? {
                    by_producer.entry(*producer).or_default().push(part);
                }
            }
        }
        for (producer, batches) in by_producer {
            if Box::pin(self.store_origin(producer, &batches, latest)).await? == Appended::Overtaken {
                return Ok(Appended::Overtaken);
            }
        }
        Ok(Appended::All)
    }

    /// A loser is not reported: that was done when the source merged it.
    async fn store_origin(
        &mut self,
        producer: ProducerId,
        batches: &[Batch],
        latest: Timestamp,
    ) -> Result<Appended, CopyStatus> {
        let fetcher = self.fetcher;
        let link = &fetcher.link()?.name;
        let partition = fetcher.assignment.source_partition;
        let held = Held::of(self.led, producer).await?;
        if self.conflicts != ConflictPolicy::All {
            let first_time =
                |batch: &Batch| Some(origin_in(batch, &batch.records().next()?.ok()?, link, partition)?.time);
            let since = batches.iter().find_map(first_time).unwrap_or(Timestamp::EPOCH).min(latest);
            let local_writes = self.local_writes.entry(producer).or_insert_with(|| fetcher.local_writes(producer));
            local_writes.catch_up(self.led, batches, since).await?;
        }
        let local_writes = self.local_writes.get(&producer);

        let at_start = self.ended.get(&producer).copied().unwrap_or_default();
        let mut next = held.after.map_or(Offset::ZERO, Offset::next).max(at_start);
        let mut writer = MergeWriter::new(producer, fetcher.links.local().now(), fetcher.settings().compact_enabled);
        for batch in batches {
            let origin_of = |record: &Record| {
                let mut origin = origin_in(batch, record, link, partition)?;
                if origin.offset < next || held.until.is_some_and(|until| origin.time <= until) {
                    return None;
                }
                next = Offset::new(origin.offset.get().saturating_add(1));
                origin.time = origin.time.min(latest);
                let version = Version::new(origin.time, producer);
                let keyed = local_writes.zip(record.key.as_ref());
                let loses =
                    keyed.is_some_and(|(local_writes, key)| local_writes.index.winner_over(key, version).is_some());
                (!loses).then(|| Bytes::from(origin.to_string()))
            };
            let added = if batch.is_merged() {
                writer.add_merged(batch, origin_of)
            } else {
                writer.add(batch, Offset::ZERO, origin_of)
            };
            added.map_err(invalid_batch)?;
        }

        let mut after = held.after;
        let merged = with_terms(writer, &mut after, local_writes)?;
        match fetcher.append(merged).await? {
            Err(PublishError::IncorrectOffset { .. }) => Ok(Appended::Overtaken),
            stored => stored.map(|()| Appended::All).map_err(not_stored),
        }
    }

    pub(super) fn end_round(&mut self) {
        self.local_writes.values_mut().for_each(LocalWrites::end_round);
    }

    /// An origin that is gone rarely brings more, so its index would only take memory from the others.
    pub(super) fn on_caught_up(&mut self) {
        self.local_writes.clear();
    }
}

/// Where a record of `batch` was published. Only a merged one has a real header: a publisher can make one up.
fn origin_in<'a>(batch: &Batch, record: &'a Record, link: &'a str, partition: u32) -> Option<Origin<'a>> {
    if !batch.is_merged() {
        return Some(Origin::new(link, partition, record.offset, record.time));
    }
    Origin::parse(&record.headers.iter().rfind(|header| header.name == ORIGIN_HEADER)?.value)
}
