//! Finds the offset of the source at which a merge goes on.

use std::convert::Infallible;

use liftbridge_broker::LedPartition;
use liftbridge_proto::v1::{CopyMark, StoredFeed};
use liftbridge_types::{Offset, ProducerId};

use crate::fetcher::Fetcher;
use crate::fetcher::last_merged::LastMerged;
use crate::local_log::mark_before;
use crate::rules::conflicts::incarnation_of;
use crate::rules::origins;
use crate::state::{CopyStatus, waiting};

/// How far a merge has come. `Merge` explains the fields.
pub(super) struct Start {
    pub(super) after: Option<Offset>,
    pub(super) next: Offset,
    pub(super) mark: Option<CopyMark>,
}

impl Fetcher {
    /// The position is in the stamp of the last merged batch. It is committed with the messages, so a crash repeats
    /// none.
    pub(super) async fn find_start(
        &self,
        led: &LedPartition,
        producer: ProducerId,
        saved: &StoredFeed,
    ) -> Result<Start, CopyStatus> {
        let last = LastMerged::of(led, producer).await?;
        if !saved.has_begun && saved.passed_to == 0 && saved.incarnation == 0 {
            self.find_restored(led, producer).await?;
        }
        let after = last.map(|it| it.source_offset);
        let mut next = after.map_or(Offset::ZERO, Offset::next);
        let mut mark = None;
        // A saved range with nothing to store counts only if the log reaches its start. Otherwise the messages before
        // it would be skipped.
        if (saved.passed_from..saved.passed_to).contains(&next.get()) {
            next = Offset::new(saved.passed_to);
            mark = saved.mark;
        } else if let Some(last) = last {
            mark = last.mark(led).await?;
        }

        // A log that began as a copy of the source has its first messages at their own offsets.
        let assignment = &self.assignment;
        let copied_end =
            origins::inherited_end(&self.stream.stored, assignment.source.identity, assignment.source_partition);
        if saved.incarnation == 0 && next < copied_end {
            next = copied_end;
            mark = mark_before(led, copied_end).await?;
        }
        Ok(Start { after, next, mark })
    }

    /// Where the messages of the source's own origin begin. Those before belong to its ancestors.
    pub(super) fn origin_start(&self) -> Offset {
        let ancestor = self.assignment.source.recovery.as_ref().and_then(|it| it.ancestors.last());
        ancestor.map_or(Offset::ZERO, |it| origins::end_of(it, self.assignment.source_partition))
    }

    /// Looks for messages of this merge in a restored log, which would otherwise be copied again. If there are some
    /// that the stamp of the `first` incarnation does not tell, it saves their position and ends the attempt.
    async fn find_restored(&self, led: &LedPartition, first: ProducerId) -> Result<(), CopyStatus> {
        let last = match LastMerged::of_incarnations(led, first).await?.pop() {
            Some(last) if last.producer == first => None,
            Some(last) => Some(last),
            None => self.last_archived(led, first).await?,
        };
        let Some(last) = last else { return Ok(()) };
        let mark = last.mark(led).await?;
        let incarnation = incarnation_of(last.producer);
        let passed = |progress: &mut StoredFeed| {
            progress.has_begun = true;
            progress.incarnation = incarnation;
            progress.passed_to = last.source_offset.next().get();
            progress.mark = mark;
        };
        self.update_progress(passed).await?;
        Err(waiting("the merge goes on behind the restored messages"))
    }

    /// The last message of `producer` among those that only the archive has.
    pub(super) async fn last_archived(
        &self,
        led: &LedPartition,
        producer: ProducerId,
    ) -> Result<Option<LastMerged>, CopyStatus> {
        let end = self.stream.agreed.partition(self.assignment.partition).map(|it| it.archive.local_start);
        LastMerged::before(led, producer, end.unwrap_or_default()).await
    }

    /// After a parting, the offsets of the source mean other messages. So the merge goes on by time, under a new id.
    pub(super) async fn start_new_incarnation(&self, mark: Option<CopyMark>) -> Result<Infallible, CopyStatus> {
        let incarnation = self.progress().incarnation + 1;
        self.update_progress(|progress| {
            progress.incarnation = incarnation;
            progress.after_time = mark.map(|it| it.time).or(progress.after_time);
            progress.passed_from = 0;
            progress.passed_to = 0;
            progress.mark = None;
            progress.source_end = 0;
            progress.recovered_to = None;
            progress.objection.clear();
            progress.accepted.clear();
        })
        .await?;
        Err(waiting("the merge begins anew"))
    }
}
