//! A merge's fetcher. It appends the messages that were published in the source, beside those of this cluster's
//! clients.

mod recovery;
mod start;

use std::convert::Infallible;
use std::time::Duration;

use bytes::Bytes;
use liftbridge_broker::{CheckedBatch, LedPartition, MergeTerms, PublishError};
use liftbridge_commitlog::{Batch, EncodedBatch, MergeWriter, Record, merged_offset};
use liftbridge_proto::v1::{CopyMark, CopyWant, StoredFeed};
use liftbridge_schemas::OTHER_REGISTRY_HEADER;
use liftbridge_types::{
    Header, MESSAGE_ID_HEADER, Message, ORIGIN_HEADER, Offset, Origin, PartitionId, ProducerId, Timestamp,
};
use tokio::time::{Instant, sleep, timeout};

use self::recovery::Recovery;
use self::start::Start;
use super::last_merged::LastMerged;
use super::local_writes::LocalWrites;
use super::merge_check::IncompleteCheck;
use super::{Fetcher, invalid_batch, not_stored, verified_batches};
use crate::controller::SideStream;
use crate::copy_call::{ReceivedPiece, Slot};
use crate::facts::Cause;
use crate::rules::conflicts::{ConflictPolicy, LocalWrite, Version, producer_of};
use crate::rules::marks::mark_in;
use crate::rules::{objections, origins};
use crate::state::{CopyStatus, State, waiting};
use crate::stored::span;

/// How far the source's clock may be ahead.
const CLOCK_LEAD_MAX: Duration = Duration::from_secs(30);
/// How often a range with nothing to store is noted. One that is not noted is only read again.
const PROGRESS_SAVE_INTERVAL: Duration = Duration::from_mins(1);
/// How long a round that a publisher has overtaken waits for that commit.
const COMMIT_TIMEOUT: Duration = Duration::from_millis(20);
/// How long an open transaction here may hold up a round before the attempt ends as `waiting`.
const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(1);
/// A source that has parted keeps its origin, so no merge returns the messages that it has lost.
const REFILL_ADVICE: &str = "If it merges this stream too, it gets its lost messages back when you delete the stream \
                             there, after this merge has caught up again";
/// The header of a reported loser that says where the winner comes from.
const WINNER_HEADER: &str = "Liftbridge-Winner";

/// One attempt.
struct Merge<'a> {
    fetcher: &'a Fetcher,
    led: &'a LedPartition,
    link: &'a str,
    /// The id in the stamps of the merged batches.
    producer: ProducerId,
    conflicts: ConflictPolicy,
    /// `None` with `--conflicts all`, which compares no keys.
    local_writes: Option<LocalWrites<'a>>,
    recovery: Recovery<'a>,
    /// The messages of the source's own origin are taken from this offset on.
    own_start: Offset,
    /// The offset in the source of the last message that is stored.
    after: Option<Offset>,
    /// All before this offset of the source is stored, or has nothing to store.
    next: Offset,
    /// The mark of the source's offset before `next`, if it is known.
    mark: Option<CopyMark>,
}

impl Fetcher {
    /// Finds where the merge has stopped, and copies from there until something fails.
    pub(super) async fn merge(&self, led: &LedPartition, conflicts: ConflictPolicy) -> Result<Infallible, CopyStatus> {
        let source = &self.assignment.source;
        let saved = self.progress();
        // While there is an obstacle, merging could leave the clusters with different values for one key.
        if !source.obstacle.is_empty() {
            return Err(State::Refused.because(&source.obstacle).caused_by_user());
        }

        let producer = producer_of(source.identity, self.assignment.source_partition, saved.incarnation);
        let Start { after, mut next, mark } = self.find_start(led, producer, &saved).await?;
        let recovery = Recovery::new(self, led, conflicts).await?;
        let own_start = self.origin_start();

        let after_time = if next == Offset::ZERO { saved.after_time } else { None };
        let published = (next < own_start).then(|| span(self.assignment.partition, &(own_start..Offset::MAX)));
        let mut want = CopyWant { mark, after_time, published, recovered: recovery.wanted(), ..self.want(next) };
        let is_first_contact = want.from_start || want.after_time.is_some();
        // The offsets of the ancestors are in the backlog.
        if !is_first_contact {
            next = next.max(own_start);
            want.next = next.get();
        }
        let (slot, first) = self.open_unless_parted(want, &saved, mark).await?;
        // The source has chosen the start. What it loses from there on counts as missed.
        if is_first_contact {
            next = Offset::new(first.piece.start);
            self.update_progress(|progress| {
                progress.has_begun = true;
                progress.passed_from = 0;
                progress.passed_to = next.get();
            })
            .await?;
        }

        let local_writes = (conflicts != ConflictPolicy::All).then(|| self.local_writes(producer));
        let link = &self.link()?.name;
        let mut merge = Merge {
            fetcher: self,
            led,
            link,
            producer,
            conflicts,
            local_writes,
            recovery,
            own_start,
            after,
            next,
            mark,
        };
        // The source has agreed to the position, so its log reaches the end of the backlog.
        if let Some(backlog) = merge.recovery.backlog() {
            drop(first);
            drop(slot);
            // The source may have removed tombstones while the backlog was interrupted.
            let (slot, first) = Box::pin(self.open_unless_parted(backlog, &saved, mark)).await?;
            self.forget_parting(&saved).await?;
            return Box::pin(merge.copy_backlog(slot, first)).await;
        }
        self.forget_parting(&saved).await?;
        let Err(status) = merge.copy(slot, first).await;
        let _ = merge.save_passed_range().await;
        Err(status)
    }

    /// If the source says that the logs have parted, this objects, or begins anew once an operator has accepted that.
    async fn open_unless_parted(
        &self,
        want: CopyWant,
        saved: &StoredFeed,
        mark: Option<CopyMark>,
    ) -> Result<(Slot, ReceivedPiece), CopyStatus> {
        match self.open(want).await.map_err(CopyStatus::from) {
            Err(status) if status.state == State::Parted => {
                if saved.accepted == State::Parted.name() {
                    let Err(status) = self.start_new_incarnation(mark).await;
                    return Err(status);
                }
                self.update_progress(|progress| objections::raise(progress, State::Parted)).await?;
                Err(CopyStatus { detail: format!("{}. {REFILL_ADVICE}", status.detail), ..status })
            }
            opened => opened,
        }
    }

    async fn forget_parting(&self, saved: &StoredFeed) -> Result<(), CopyStatus> {
        if objections::has_parted(saved) {
            self.update_progress(objections::clear_parted).await?;
        }
        Ok(())
    }

    /// An index of the records here that can beat those of `producer`.
    fn local_writes(&self, producer: ProducerId) -> LocalWrites<'_> {
        let own = producer_of(origins::own_origin(&self.stream.stored), self.assignment.partition.get(), 0);
        LocalWrites::new(own, producer, &self.links)
    }
}

/// The writer's batches, with the terms that the partition checks as it appends. `after` keeps a batch from being
/// stored twice, and moves on to the last one. The end of the index keeps it from replacing a write that was not
/// compared.
fn with_terms(
    writer: MergeWriter,
    after: &mut Option<Offset>,
    local_writes: Option<&LocalWrites<'_>>,
) -> Result<Vec<CheckedBatch>, CopyStatus> {
    let compared_end = local_writes.and_then(|local_writes| local_writes.end);
    let checked = |batch: EncodedBatch| {
        let last = batch.producer().map(|it| merged_offset(it.epoch, it.base_sequence + batch.offset_count() - 1));
        CheckedBatch::merged(batch, MergeTerms { after: std::mem::replace(after, last), compared_end })
    };
    Ok(writer.finish().map_err(invalid_batch)?.into_iter().map(checked).collect())
}

/// How an attempt to append merged batches has ended.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Appended {
    All,
    /// The log has changed since the keys were compared, so the partition has refused a batch.
    Overtaken,
}

impl Merge<'_> {
    /// Stores one round after the other, until something fails.
    async fn copy(&mut self, mut slot: Slot, mut first: ReceivedPiece) -> Result<Infallible, CopyStatus> {
        let fetcher = self.fetcher;
        let mut saved_at = Instant::now();
        loop {
            let round = fetcher.round(first, &mut slot).await?;
            slot = fetcher.wait_until_stored(slot, self.store_round(&round.pieces)).await?;
            drop(round);
            if saved_at.elapsed() > PROGRESS_SAVE_INTERVAL {
                self.save_passed_range().await?;
                saved_at = Instant::now();
            }
            first = slot.next().await?;
        }
    }

    /// Reads the source's log before the position again, for the other origins only. Then the attempt ends.
    async fn copy_backlog(mut self, slot: Slot, first: ReceivedPiece) -> Result<Infallible, CopyStatus> {
        let end = self.next.max(self.own_start);
        self.next = Offset::new(first.piece.start);
        self.own_start = Offset::MAX;
        let copied = self.copy_up_to(end, slot, first).await;
        self.recovery.save_backlog(self.next..end).await?;
        copied?;
        Err(waiting("the merge goes on behind the messages of lost streams"))
    }

    async fn copy_up_to(&mut self, end: Offset, mut slot: Slot, mut first: ReceivedPiece) -> Result<(), CopyStatus> {
        let fetcher = self.fetcher;
        while self.next < end {
            let round = fetcher.round(first, &mut slot).await?;
            slot = fetcher.wait_until_stored(slot, self.store_round(&round.pieces)).await?;
            drop(round);
            if self.next >= end {
                break;
            }
            first = slot.next().await?;
        }
        Ok(())
    }

    /// Verifies and stores the pieces in their order, and records the offsets that the source has lost.
    async fn store_round(&mut self, pieces: &[ReceivedPiece]) -> Result<(), CopyStatus> {
        let mut batches = Vec::new();
        let mut end = self.next;
        let bytes_max = self.fetcher.message_bytes_max();
        for received in pieces {
            let more = verified_batches(received, end, bytes_max)?;
            let next = Offset::new(received.piece.next);

            // A piece with offsets and no batches says that the source has lost them.
            if more.is_empty() && next > end {
                self.check_and_store(&std::mem::take(&mut batches), end).await?;
                self.fetcher.record_missed(&(end..next)).await?;
                self.mark = None;
            }
            batches.extend(more);
            end = next;
        }
        self.check_and_store(&batches, end).await?;
        if pieces.last().is_some_and(|last| last.piece.next >= last.piece.end) {
            self.recovery.on_caught_up();
        }
        pieces.iter().for_each(|received| self.fetcher.on_stored(received, &batches));
        Ok(())
    }

    /// Stores the batches up to `end`. If a publisher writes one of their keys meanwhile, they are compared again.
    async fn store(&mut self, batches: &[Batch], end: Offset) -> Result<(), CopyStatus> {
        let mut filled = batches.iter().filter(|batch| batch.header().record_count > 0).map(Batch::header);
        if let Some(first) = filled.next() {
            let latest = self.wait_for_clock(filled.next_back().unwrap_or(first).latest_time()).await?;

            let mut held_since = None;
            while self.try_to_store(batches, first.append_time.min(latest), latest).await? == Appended::Overtaken {
                if !self.led.status().is_held_back() {
                    held_since = None;
                } else if held_since.get_or_insert_with(Instant::now).elapsed() > TRANSACTION_TIMEOUT {
                    return Err(waiting("an open transaction here has one of the keys"));
                }
                let _ = timeout(COMMIT_TIMEOUT, self.led.changed()).await;
                // The batches before the refused one may be stored, so the next try takes its position from the log.
                self.after = LastMerged::of(self.led, self.producer).await?.map(|last| last.source_offset);
            }
            self.local_writes.iter_mut().for_each(LocalWrites::end_round);
            self.recovery.end_round();
        }
        self.mark = batches.last().zip(end.previous()).map(|(batch, last)| mark_in(batch, last)).or(self.mark);
        self.next = end;
        Ok(())
    }

    /// Stores the batches as far as they pass the stream's schema check.
    async fn check_and_store(&mut self, batches: &[Batch], end: Offset) -> Result<(), CopyStatus> {
        let fetcher = self.fetcher;
        if let Some(checker) = fetcher.schema_check()
            && let Err(IncompleteCheck { passed_to, status }) = Box::pin(fetcher.check_merged(checker, batches)).await
        {
            // The position stops at `passed_to`, so the messages that have not passed come again and none is skipped.
            let offsets = self.next..passed_to;
            let passed: Result<Vec<Batch>, _> = batches.iter().filter_map(|it| it.part(&offsets).transpose()).collect();
            let passed = passed.map_err(invalid_batch)?;
            self.store(&passed, passed_to).await?;
            if let Some(last) = passed.last() {
                let bytes = passed.iter().map(|batch| batch.bytes().len() as u64).sum();
                fetcher.stats.lock().on_progress(
                    passed_to,
                    bytes,
                    Some(last.header().latest_time()),
                    fetcher.links.local().now(),
                );
            }
            return Err(status);
        }
        self.store(batches, end).await
    }

    /// A write that follows a read must win, so no message is stored before its origin time. Returns the latest origin
    /// time that the messages get.
    async fn wait_for_clock(&self, theirs: Timestamp) -> Result<Timestamp, CopyStatus> {
        let clock = State::Clock.name();
        let here = self.fetcher.links.local();
        if self.conflicts == ConflictPolicy::All {
            return Ok(Timestamp::MAX);
        }
        let saved = self.fetcher.progress();
        if theirs.since(here.now()) > CLOCK_LEAD_MAX {
            if saved.accepted == clock {
                return Ok(here.now());
            }
            self.fetcher.update_progress(|progress| objections::raise(progress, State::Clock)).await?;
            return Err(State::Clock.because_of(Cause::ClockAhead { theirs, own: here.now() }));
        }
        if saved.objection == clock || saved.accepted == clock {
            self.fetcher.update_progress(objections::clear_clock).await?;
        }
        while theirs >= here.now() {
            sleep(theirs.since(here.now()).clamp(Duration::from_millis(1), CLOCK_LEAD_MAX)).await;
        }
        Ok(Timestamp::MAX)
    }

    /// Appends the records that are not stored yet and lose no conflict. `since` is the first origin time, and later
    /// times than `latest` are lowered to it.
    async fn try_to_store(
        &mut self,
        batches: &[Batch],
        since: Timestamp,
        latest: Timestamp,
    ) -> Result<Appended, CopyStatus> {
        // The other origins come first, because the stamps of the source's own messages move the position past them.
        if self.recovery.try_to_store(batches, latest).await? == Appended::Overtaken {
            return Ok(Appended::Overtaken);
        }
        if batches.last().is_none_or(|last| last.header().end_offset() <= self.own_start) {
            return Ok(Appended::All);
        }
        if let Some(local_writes) = &mut self.local_writes {
            local_writes.catch_up(self.led, batches, since).await?;
        }

        let fetcher = self.fetcher;
        let start = self.after.map_or(self.next, |after| after.next().max(self.next)).max(self.own_start);
        let is_compacted = fetcher.settings().compact_enabled;
        let mut writer = MergeWriter::new(self.producer, fetcher.links.local().now(), is_compacted);
        let mut lost_count = 0;
        let mut reports = Vec::new();
        let mut origin_of = |record: &Record| {
            let origin =
                Origin::new(self.link, fetcher.assignment.source_partition, record.offset, record.time.min(latest));
            let keyed = self.local_writes.as_ref().zip(record.key.as_ref());
            let winner = keyed.and_then(|(local_writes, key)| {
                local_writes.index.winner_over(key, Version::new(origin.time, self.producer))
            });
            let Some(winner) = winner else { return Some(Bytes::from(origin.to_string())) };
            lost_count += 1;
            if self.conflicts == ConflictPolicy::Report {
                reports.push(self.report(record, origin, winner));
            }
            None
        };
        // What the source has merged comes from another cluster. Taking it here would repeat it, or make a loop.
        for batch in batches.iter().filter(|batch| !batch.is_merged()) {
            writer.add(batch, start, &mut origin_of).map_err(invalid_batch)?;
        }
        let mut after = self.after;
        let merged = with_terms(writer, &mut after, self.local_writes.as_ref())?;

        // The losers are reported first. The append moves the position past them, so a crash would lose the reports.
        if !reports.is_empty() {
            let name = fetcher.links.ensure_side_stream(&fetcher.stream, SideStream::Conflicts).await?;
            fetcher.links.local().publish(&name, PartitionId::default(), reports).await?;
        }
        match fetcher.append(merged).await? {
            Err(PublishError::IncorrectOffset { .. }) => return Ok(Appended::Overtaken),
            stored => stored.map_err(not_stored)?,
        }
        self.after = after;
        fetcher.stats.lock().conflicts += lost_count;
        Ok(Appended::All)
    }

    /// A loser as the conflicts stream gets it. Its id keeps a second attempt from storing it again.
    fn report(&self, loser: &Record, origin: Origin<'_>, winner: &LocalWrite) -> Message {
        let own = || {
            Origin::new("", self.fetcher.assignment.partition.get(), winner.offset, winner.version.time())
                .to_string()
                .into()
        };
        let added = [
            (ORIGIN_HEADER, Bytes::from(origin.to_string())),
            (MESSAGE_ID_HEADER, origin.to_string().into()),
            (WINNER_HEADER, if winner.origin.is_empty() { own() } else { winner.origin.clone() }),
        ];
        let mut copy = loser.clone();
        copy.headers.retain(|header| header.name == OTHER_REGISTRY_HEADER || !header.name.starts_with(b"Liftbridge-"));
        copy.headers.extend(added.map(|(name, value)| Header { name: name.into(), value }));
        let Record { key, value, headers, .. } =
            self.fetcher.links.local().marked_for_copy(self.fetcher.stream.name(), &copy);
        Message { key, value, headers }
    }

    /// Saves how far the source had nothing to store. The log cannot tell that, because no batch was appended.
    async fn save_passed_range(&self) -> Result<(), CopyStatus> {
        let stored_to = self.after.map_or(Offset::ZERO, Offset::next);
        if self.next <= stored_to {
            return Ok(());
        }
        self.fetcher
            .update_progress(|progress| {
                progress.passed_from = stored_to.get();
                progress.passed_to = self.next.get();
                progress.mark = self.mark;
            })
            .await
    }
}
