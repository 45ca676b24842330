//! A mirror's fetcher. It appends the source's batches at their own offsets.

use std::convert::Infallible;
use std::ops::Range;

use liftbridge_broker::{CheckedBatch, LedPartition};
use liftbridge_commitlog::{Batch, EncodedBatch};
use liftbridge_proto::v1::{CopyMark, CopyPiece, CopyStop, CopyWant, Gap, Gaps};
use liftbridge_types::{Offset, Timestamp};

use super::resent::LastStrays;
use super::{Fetcher, FetcherMode, invalid_batch, not_stored, stable_end, verified_batches};
use crate::copy_call::{ReceivedPiece, Slot};
use crate::deletes::Deletion;
use crate::local_log::mark_before;
use crate::rules::gaps::{self, Divergence};
use crate::state::{CopyStatus, State, waiting};
use crate::stored::{PartitionState, span};

/// The most offsets of one empty batch.
const GAP_OFFSETS_MAX: u32 = 1 << 30;

impl Fetcher {
    /// Copies from the end of this log on, until something fails.
    pub(super) async fn mirror(&self, led: &LedPartition) -> Result<Infallible, CopyStatus> {
        let mut end = stable_end(led).await?;
        let (mut slot, mut first) = self.open_at(led, end).await?;
        if end == Offset::ZERO {
            end = Offset::new(first.piece.start);
        }
        let mut strays = self.last_strays(led, end).await?;
        loop {
            let round = self.round(first, &mut slot).await?;
            slot = self.wait_until_stored(slot, self.mirror_round(led, &round.pieces, &mut end, &mut strays)).await?;
            if let (FetcherMode::Switch { generation }, Some(last)) = (self.assignment.mode, round.pieces.last()) {
                // The round is committed by now. A partition that was ready sooner could be promoted without it.
                self.check_switch(&last.piece, generation).await?;
            }
            let deleted = round.pieces.last().map_or(Offset::ZERO, |last| self.deleted_before(&last.piece));
            drop(round);
            first = self.next_piece(&mut slot, deleted, end).await?;
        }
    }

    /// Follows a deletion in the source, and waits for the next piece.
    async fn next_piece(&self, slot: &mut Slot, deleted: Offset, end: Offset) -> Result<ReceivedPiece, CopyStatus> {
        loop {
            let version = self.links.local().version();
            if self.follow_deletion(deleted, end).await? == Deletion::Followed {
                return slot.next().await;
            }
            tokio::select! {
                biased;
                received = slot.next() => return received,
                Some(_) = self.links.local().version_after(version) => {}
            }
        }
    }

    /// A source cannot delete anything here unless the operator has allowed that.
    fn deleted_before(&self, piece: &CopyPiece) -> Offset {
        let follows_deletes = self.assignment.source.options.as_ref().is_some_and(|it| it.follows_deletes);
        if follows_deletes { Offset::new(piece.deleted_before) } else { Offset::ZERO }
    }

    async fn mirror_round(
        &self,
        led: &LedPartition,
        pieces: &[ReceivedPiece],
        end: &mut Offset,
        strays: &mut LastStrays,
    ) -> Result<(), CopyStatus> {
        let mut resent = Vec::new();
        let mut pending = Vec::new();
        let bytes_max = self.message_bytes_max();
        for received in pieces {
            let batches = verified_batches(received, *end, bytes_max)?;
            let next = Offset::new(received.piece.next);
            self.save_gaps(&received.piece).await?;
            self.save_tombstones_end(&received.piece).await?;

            // A piece with offsets and no batches says that the source has lost them.
            if batches.is_empty() && next > *end {
                // The batches before the loss go first, because the log must end where the filling begins.
                self.store(&mut pending).await?;
                self.skip_lost(led, *end..next, self.deleted_before(&received.piece)).await?;
            }
            resent.extend(batches.iter().filter_map(|batch| strays.take_same_as(batch)));
            pending.push((received, batches));
            *end = next;
        }
        self.store(&mut pending).await?;
        // A stray is hidden only after its copy is committed. Otherwise readers here could get neither.
        self.hide_resent(&resent).await
    }

    /// Has the source compare its log with this one, and opens the copy at `end`.
    async fn open_at(&self, led: &LedPartition, end: Offset) -> Result<(Slot, ReceivedPiece), CopyStatus> {
        let partition = self.assignment.partition;
        let want = self.want(end);
        let state = self.links.partition_state(&self.stream, partition);
        let is_first_contact = want.from_start;
        let own = gaps::before(&state.gaps, end);
        let is_adopted = self.stream.stored.is_adopted;

        // A restored log has the source's gaps without knowing them. An empty list would look like a fork.
        let gaps = (!is_adopted || state.stored.knows_gaps).then(|| Gaps { gaps: own.clone() });
        let mark = self.mark_for_source(led, end).await?;
        let (slot, first) = match self.open(CopyWant { mark, gaps, ..want }).await {
            Err(stop) if State::from_name(&stop.state) == State::Parted => self.rejoin(led, end, &own, stop).await?,
            opened => opened?,
        };

        let agree = |state: &mut PartitionState| {
            state.gaps = first.piece.gaps.clone();
            state.keep_hidden_in_gaps();
            state.stored.knows_gaps = is_adopted;
            if is_first_contact {
                state.stored.first_copied = first.piece.start;
            }
            state.stored.compared_after = self.stream.stored.source_changes;
        };
        self.links.update_partition_state(&self.stream, partition, agree).await?;
        if is_first_contact {
            self.begin_at(Offset::new(first.piece.start)).await?;
        }
        Ok((slot, first))
    }

    /// The mark of the offset before `end`. There is none in a gap, where this log may have strays, or in a missed
    /// range, whose time is not the source's. The source would take either for a log that has parted.
    async fn mark_for_source(&self, led: &LedPartition, end: Offset) -> Result<Option<CopyMark>, CopyStatus> {
        let gaps = self.links.partition_state(&self.stream, self.assignment.partition).gaps;
        let is_in_gap = end.previous().is_some_and(|last| gaps::covers(&gaps, &(last..end)));
        if is_in_gap || self.progress().missed.iter().any(|missed| missed.end == end.get()) {
            return Ok(None);
        }
        mark_before(led, end).await
    }

    /// Saves the gaps that a piece reaches before it is stored. After a crash, a gap that was copied and not saved
    /// would look like a fork.
    async fn save_gaps(&self, piece: &CopyPiece) -> Result<(), CopyStatus> {
        if piece.gaps.is_empty() {
            return Ok(());
        }
        let known = self.links.partition_state(&self.stream, self.assignment.partition).gaps;
        if gaps::fork(&known, &piece.gaps, Offset::new(piece.start)).is_some() {
            return Err(waiting("the source has rejoined another cluster"));
        }
        Ok(self
            .links
            .update_partition_state(&self.stream, self.assignment.partition, |it| it.gaps.clone_from(&piece.gaps))
            .await?)
    }

    /// Saves which tombstones this log will lack, before it has their offsets. A mirror of this mirror may still have
    /// the values that they have deleted.
    async fn save_tombstones_end(&self, piece: &CopyPiece) -> Result<(), CopyStatus> {
        if piece.tombstones_end <= piece.start {
            return Ok(());
        }
        let raise = |state: &mut PartitionState| {
            state.stored.inherited_tombstones_end = state.stored.inherited_tombstones_end.max(piece.tombstones_end);
        };
        Ok(self.links.update_partition_state(&self.stream, self.assignment.partition, raise).await?)
    }

    async fn store(&self, pending: &mut Vec<(&ReceivedPiece, Vec<Batch>)>) -> Result<(), CopyStatus> {
        let copy = |batch: &Batch| {
            Ok(CheckedBatch::mirrored(
                EncodedBatch::mirror_of(batch).map_err(invalid_batch)?,
                batch.header().base_offset,
            ))
        };
        let copies = pending.iter().flat_map(|(_, batches)| batches).map(copy).collect::<Result<_, CopyStatus>>()?;
        self.append(copies).await?.map_err(not_stored)?;
        pending.drain(..).for_each(|(received, batches)| self.on_stored(received, &batches));
        Ok(())
    }

    /// A new mirror begins at the source's start, or where `--start` says.
    async fn begin_at(&self, start: Offset) -> Result<(), CopyStatus> {
        if start == Offset::ZERO {
            return self.update_progress(|progress| progress.has_begun = true).await;
        }
        self.trim(start).await
    }

    /// Fills the offsets that the source has lost, so that later messages keep their offsets.
    async fn skip_lost(&self, led: &LedPartition, lost: Range<Offset>, deleted: Offset) -> Result<(), CopyStatus> {
        // What this mirror would delete anyway is no loss.
        let missed = lost.start.max(deleted)..lost.end;
        if !missed.is_empty() {
            // This comes first. Once the offsets are filled, no later attempt would notice the loss.
            self.record_missed(&missed).await?;
        }
        let time = mark_before(led, lost.start).await?.map_or(0, |mark| mark.time.saturating_add(1));
        self.append_gap(lost, Some(Timestamp::from_nanos(time))).await
    }

    /// Records that the partition is ready for the switch once it has the source's last message.
    async fn check_switch(&self, last: &CopyPiece, generation: u64) -> Result<(), CopyStatus> {
        if last.next < last.end {
            return Ok(());
        }

        // Only a source that was demoted in this generation can promise that no message follows. It sends a piece then.
        // The controller checks that it was demoted for this cluster.
        if last.final_in != Some(generation) {
            if last.ends.is_some() {
                return Ok(());
            }
            // An older source reads its role only when a slot opens, so this attempt ends and the next one asks again.
            return Err(State::Switching.because("the source still takes publishers, or has an open transaction"));
        }
        Ok(self
            .links
            .update_partition_state(&self.stream, self.assignment.partition, |it| it.stored.ready_in = generation)
            .await?)
    }

    /// Lists the strays of a log that has parted by a takeover. It goes on if they all lie in one gap of the source.
    async fn rejoin(
        &self,
        led: &LedPartition,
        end: Offset,
        own: &[Gap],
        stop: CopyStop,
    ) -> Result<(Slot, ReceivedPiece), CopyStatus> {
        let partition = self.assignment.partition;
        let theirs = gaps::before(&stop.gaps, end);
        // If this source has had the partition before, the answer is from a server that lags. Believing it would turn
        // all messages here into strays.
        if stop.lacks_partition && self.links.partition_state(&self.stream, partition).has_compared(&self.stream) {
            return Err(stop.into());
        }

        let source_gaps = if stop.lacks_partition { None } else { Some(&theirs[..]) };
        let Divergence { parted, strays, is_within_gap } = Divergence::of(own, source_gaps, end);
        // The strays are saved even if the copy cannot go on, because `links reset` keeps only listed ones.
        let saving = self.links.update_partition_state(&self.stream, partition, |state| {
            state.stored.compared_after = self.stream.stored.source_changes;
            let parted = Some(span(partition, &parted));
            // Each attempt finds the same range. Listing it again would bring back strays that were published.
            if !strays.is_empty() && state.stored.parted != parted {
                state.stored.parted = parted;
                state.keep_strays_in_gaps();
                state.stored.strays.extend(strays.iter().map(|it| span(partition, it)));
            }
        });
        saving.await?;

        // The gaps agree, so no takeover explains why the logs differ.
        if parted.is_empty() {
            return Err(stop.into());
        }
        // The source may have other messages at these offsets, and this mirror would never get them.
        if !is_within_gap {
            return Err(State::Parted.because(format_args!(
                "partition {partition} has strays outside of the offsets that the takeover has skipped"
            )));
        }
        if !strays.is_empty() && self.settings().removes_single_messages() {
            return Err(State::Parted
                .because(format_args!("the strays of partition {partition} would stay as values of their keys")));
        }

        // The logs must still agree just before the fork.
        let mark = self.mark_for_source(led, parted.start).await?;
        let gaps = Some(Gaps { gaps: theirs });
        Ok(self.open(CopyWant { mark, gaps, from_start: false, ..self.want(end) }).await?)
    }

    /// Fills offsets with empty batches. Without a time they get the present one.
    pub(super) async fn append_gap(&self, offsets: Range<Offset>, time: Option<Timestamp>) -> Result<(), CopyStatus> {
        let mut start = offsets.start;
        while start < offsets.end {
            let count = u32::try_from(offsets.end.since(start)).unwrap_or(u32::MAX).min(GAP_OFFSETS_MAX);
            self.append(vec![CheckedBatch::mirrored(EncodedBatch::gap(count, time), start)])
                .await?
                .map_err(not_stored)?;
            start = start.plus(count.into());
        }
        Ok(())
    }
}
