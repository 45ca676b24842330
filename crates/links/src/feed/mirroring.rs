//! A mirror's feed. It appends the source's batches at their own offsets.

use std::convert::Infallible;
use std::ops::Range;

use liftbridge_broker::{CheckedBatch, Copier, LedPartition};
use liftbridge_commitlog::{Batch, EncodedBatch};
use liftbridge_metadata_raft::{Command, PartitionName, TrimPartition};
use liftbridge_proto::v1::{CopyMark, CopyPiece, CopyStop, CopyWant};
use liftbridge_types::{Offset, Timestamp};

use super::{Feed, Job, not_stored, settled_end, unusable};
use crate::call::{Delivery, Slot};
use crate::own_log::mark_before;
use crate::stored::span;
use crate::trouble::{State, Trouble};

/// The most offsets of one empty batch.
const GAP_OFFSETS_MAX: u32 = 1 << 30;

impl Feed {
    pub(super) async fn mirror(&self, led: &LedPartition) -> Result<Infallible, Trouble> {
        let mut end = settled_end(led).await?;
        let (mut slot, mut first) = self.open_at(led, end).await?;
        if end == Offset::ZERO {
            end = Offset::new(first.piece.start);
        }
        loop {
            let round = self.round(first, &mut slot).await;
            let (copier, mut pending) = (self.copier().await?, Vec::new());
            for delivery in &round.deliveries {
                let (batches, next) = (self.batches_of(delivery, end)?, Offset::new(delivery.piece.next));
                if batches.is_empty() && next > end {
                    self.store(&copier, &mut pending).await?;
                    self.pass_lost(led, &copier, end..next).await?;
                }
                pending.push((delivery, batches));
                end = next;
            }
            self.store(&copier, &mut pending).await?;
            if let (Job::Switch { generation }, Some(last)) = (self.assigned.job, round.deliveries.last()) {
                self.check_switch(&last.piece, generation).await?;
            }
            drop(round);
            first = slot.next().await?;
        }
    }

    /// Finds the place in the source at which this log goes on.
    async fn open_at(&self, led: &LedPartition, end: Offset) -> Result<(Slot, Delivery), Trouble> {
        let (partition, own) = (self.assigned.partition, &self.stream.stored);
        let notes = self.links.notes(&self.stream, partition);
        let source_in = Some(own.source_in).filter(|it| own.was_source && notes.stored.rejoined_after != Some(*it));
        let want = CopyWant { mark: self.mark_for_source(led, end).await?, source_in, ..self.want(end) };
        let is_first_contact = want.from_start;
        let opened = match self.open(want).await {
            Ok(opened) => Ok(opened),
            Err(stop) => self.rejoin(led, end, stop).await,
        };
        match (&opened, source_in, notes.gaps.last()) {
            (Ok((_, first)), ..) if is_first_contact => self.begin_at(Offset::new(first.piece.start)).await?,
            (Ok(_), Some(_), _) => {
                self.links.note(&self.stream, partition, |it| it.stored.rejoined_after = source_in).await?
            }
            // Two clusters have taken over, and this one has given way.
            (Err(trouble), Some(_), Some(gap)) if trouble.state == State::Parted => {
                self.note_strays(gap.end..end).await?
            }
            _ => {}
        }
        opened
    }

    /// The time of a missed range is not the source's, so it proves nothing.
    async fn mark_for_source(&self, led: &LedPartition, end: Offset) -> Result<Option<CopyMark>, Trouble> {
        if self.notes().missed.iter().any(|missed| missed.end == end.get()) {
            Ok(None)
        } else {
            mark_before(led, end).await
        }
    }

    async fn store(&self, copier: &Copier, pending: &mut Vec<(&Delivery, Vec<Batch>)>) -> Result<(), Trouble> {
        let copy = |batch: &Batch| {
            Ok(CheckedBatch::mirrored(EncodedBatch::mirror_of(batch).map_err(unusable)?, batch.header().base_offset))
        };
        let copies = pending.iter().flat_map(|(_, batches)| batches).map(copy).collect::<Result<_, Trouble>>()?;
        copier.append(copies).await.map_err(not_stored)?;
        pending.drain(..).for_each(|(delivery, batches)| self.on_stored(delivery, &batches));
        Ok(())
    }

    /// A new mirror begins at the source's start.
    async fn begin_at(&self, start: Offset) -> Result<(), Trouble> {
        let (stream, stream_id) = (self.stream.agreed.name.clone(), self.stream.agreed.id);
        if start == Offset::ZERO {
            return self.note(|feed| feed.has_begun = true).await;
        }
        let partition = PartitionName { stream, stream_id, partition: self.assigned.partition };
        Ok(self.links.here().commit(Command::TrimPartition(TrimPartition { partition, start })).await?)
    }

    async fn pass_lost(&self, led: &LedPartition, copier: &Copier, lost: Range<Offset>) -> Result<(), Trouble> {
        self.miss(&lost).await?;
        let time = mark_before(led, lost.start).await?.map_or(0, |mark| mark.time.saturating_add(1));
        append_gap(copier, lost, Some(Timestamp::from_nanos(time))).await
    }

    /// The source of a switch says that its end is final only in a new slot.
    async fn check_switch(&self, last: &CopyPiece, generation: u64) -> Result<(), Trouble> {
        if last.next < last.end {
            return Ok(());
        }
        if last.final_in != Some(generation) {
            return Err(State::Switching.because("the source still takes publishers, or has an open transaction"));
        }
        Ok(self.links.note(&self.stream, self.assigned.partition, |it| it.stored.ready_in = generation).await?)
    }

    /// This log may end among the offsets that a takeover has skipped. Then it has strays, and can go on behind them.
    async fn rejoin(&self, led: &LedPartition, end: Offset, stop: CopyStop) -> Result<(Slot, Delivery), Trouble> {
        let partition = self.assigned.partition;
        let Some(gap) = stop.gap.map(|gap| Offset::new(gap.start)..Offset::new(gap.end)).filter(|gap| gap.start < end)
        else {
            return Err(stop.into());
        };
        if self.links.notes(&self.stream, partition).gaps.contains(&gap) {
            return Err(stop.into());
        }
        let want = CopyWant { mark: self.mark_for_source(led, gap.start).await?, ..self.want(end.min(gap.end)) };
        let opened = self.open(CopyWant { from_start: false, ..want }).await?;
        self.note_strays(gap.start..end).await?;
        if end > gap.end {
            return Err(State::Parted
                .because(format_args!("partition {partition} has more strays than the takeover has skipped")));
        }
        if self.links.here().applied(&self.stream.agreed.overrides).compact_enabled {
            return Err(State::Parted
                .because(format_args!("the strays of partition {partition} would stay as values of their keys")));
        }
        Ok(opened)
    }

    async fn note_strays(&self, offsets: Range<Offset>) -> Result<(), Trouble> {
        let strays = span(self.assigned.partition, &offsets);
        let noted = self.links.note(&self.stream, self.assigned.partition, |notes| {
            if notes.stored.strays_end.max(strays.start) < strays.end {
                notes.stored.strays.push(strays);
                notes.stored.strays_end = strays.end;
            }
        });
        Ok(noted.await?)
    }
}

/// Fills offsets with empty batches. Without a time they get the present one.
pub(super) async fn append_gap(
    copier: &Copier,
    offsets: Range<Offset>,
    time: Option<Timestamp>,
) -> Result<(), Trouble> {
    let mut start = offsets.start;
    while start < offsets.end {
        let count = u32::try_from(offsets.end.since(start)).unwrap_or(u32::MAX).min(GAP_OFFSETS_MAX);
        copier.append(vec![CheckedBatch::mirrored(EncodedBatch::gap(count, time), start)]).await.map_err(not_stored)?;
        start = start.plus(count.into());
    }
    Ok(())
}
