//! The controller's steps of a switch and of a takeover. At most one cluster is writable during a switch: the source is
//! demoted before this cluster opens, and this cluster has given up for good before the source opens again.

use std::collections::BTreeMap;
use std::ops::Range;

use liftbridge_broker::{LinkError, PositionCopy, PositionKind};
use liftbridge_commitlog::kafka_offset;
use liftbridge_proto::v1::stored_stream::Handover;
use liftbridge_proto::v1::{StoredSource, StoredStream};
use liftbridge_types::internal_streams::SCHEMAS;

use super::{LinkController, StatusEntries};
use crate::Links;
use crate::rules::roles;
use crate::state::{CopyStatus, State};
use crate::stored::Stream;

/// Whether [`Links::finish_takeovers`] has to run again although the metadata has not changed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum TakeoverWork {
    Done,
    /// A takeover may have a step left, for example because one has failed.
    Pending,
}

impl Links {
    /// Whether each partition has done its part of the present handover. That of an earlier generation does not count.
    fn is_ready(&self, stream: &Stream) -> bool {
        let mut partitions = stream.agreed.numbered_partitions();
        partitions.all(|(id, _)| self.partition_state(stream, id).stored.ready_in == stream.stored.generation)
    }

    pub(super) fn is_ready_to_switch(&self, stream: &Stream) -> bool {
        matches!(stream.stored.handover, Some(Handover::SwitchesUntil(_))) && self.is_ready(stream)
    }

    /// Promotes the streams whose partitions have all committed their gaps. That needs neither a link nor a source.
    pub(crate) async fn finish_takeovers(&self) -> TakeoverWork {
        let mut work = TakeoverWork::Done;
        for stream in self.linked_streams() {
            if self.finish_takeover(&stream).await.is_err() {
                work = TakeoverWork::Pending;
            }
        }
        work
    }

    /// Does one step in each call: first the promotion, and then, for the schema registry, the skipping of ids.
    async fn finish_takeover(&self, stream: &Stream) -> Result<(), LinkError> {
        // A partition without its gap would give new messages the offsets that the former source has used.
        if matches!(stream.stored.handover, Some(Handover::TakesOver(_))) && self.is_ready(stream) {
            // If this fails, a group only shows the gap as lag until its next commit.
            let _ = self.move_groups_to_gaps(stream).await;
            self.promote_if_unchanged(stream, |stored| {
                roles::promote(stored);
                // The former source may have given the next ids to schemas that were never copied.
                stored.skips_ids = stream.name() == SCHEMAS.name;
            })
            .await?;
        } else if stream.stored.skips_ids {
            // An earlier call has promoted the registry. That change of the metadata has caused this call.
            self.local().skip_schema_ids().await?;
            self.update_stream(stream.name(), |stored| stored.skips_ids = false).await?;
        }
        Ok(())
    }

    /// Moves idle groups that have read everything to the gap's start, so the gap does not show as lag.
    async fn move_groups_to_gaps(&self, stream: &Stream) -> Result<(), LinkError> {
        let all = self.all_positions(&[stream.name().to_owned()].into()).await?;
        let tails = self.empty_tails(stream).await;
        for mut group in all.into_iter().filter(|it| it.kind == PositionKind::Kafka && !it.has_members) {
            let moved = |(partition, offset)| {
                let tail = tails.get(&partition)?;
                tail.contains(&offset).then_some((partition, tail.end))
            };
            group.offsets = group.offsets.into_iter().filter_map(moved).collect();
            let stored =
                self.local().store_kafka_positions(&stream.agreed, &group, PositionCopy { replaces_own: false }).await;
            stored.map_err(LinkError::unavailable)?;
        }
        Ok(())
    }

    /// For each partition, the Kafka offsets between its last visible message and its newest gap. They hold nothing to
    /// read, but may hold the markers of transactions.
    async fn empty_tails(&self, stream: &Stream) -> BTreeMap<u32, Range<i64>> {
        let partitions = stream.agreed.numbered_partitions().map(|(id, _)| (stream.agreed.id, id));
        let logs = self.local().committed(partitions.collect()).await;
        let mut tails = BTreeMap::new();
        for ((_, id), log) in logs {
            if let Some(gap) = self.partition_state(stream, id).gaps.last() {
                tails.insert(id.get(), kafka_offset(log.visible_end)..gap.start.cast_signed());
            }
        }
        tails
    }

    /// Like [`Self::change_if_same_handover`], but does nothing if the stream has new partitions, which may not be
    /// ready. Adding them has changed the metadata, so the caller runs again.
    async fn promote_if_unchanged(&self, seen: &Stream, promote: impl Fn(&mut StoredStream)) -> Result<(), LinkError> {
        self.change_stream(seen.name(), |stream| {
            if is_same_handover(stream, seen) && stream.agreed.partitions.len() == seen.agreed.partitions.len() {
                promote(&mut stream.stored);
            }
            Ok(())
        })
        .await?;
        Ok(())
    }

    /// Changes a stream unless it has had another handover since it was `seen`. Without this check, a switch that was
    /// given up meanwhile could be promoted beside its reopened source.
    async fn change_if_same_handover(
        &self,
        seen: &Stream,
        change: impl Fn(&mut StoredStream),
    ) -> Result<(), LinkError> {
        self.change_stream(seen.name(), |stream| {
            if is_same_handover(stream, seen) {
                change(&mut stream.stored);
            }
            Ok(())
        })
        .await?;
        Ok(())
    }
}

fn is_same_handover(stream: &Stream, seen: &Stream) -> bool {
    stream.agreed.id == seen.agreed.id
        && stream.stored.generation == seen.stored.generation
        && stream.stored.handover == seen.stored.handover
}

/// What the other cluster says to a request to change its role.
enum Answer {
    Agreed,
    Refused(CopyStatus),
}

impl LinkController {
    /// Once the source is demoted, no cluster takes publishers. So a switch must not last beyond its deadline.
    pub(super) async fn give_up_late_switches(&self, streams: &[Stream]) -> Result<(), CopyStatus> {
        let now = self.links.local().now().as_nanos();
        for stream in streams {
            if matches!(stream.stored.handover, Some(Handover::SwitchesUntil(deadline)) if deadline < now) {
                self.give_up(stream, "it did not finish in time").await?;
            }
        }
        Ok(())
    }

    /// Only records the decision. A later round reopens the source, when this cluster can no longer be promoted.
    async fn give_up(&self, stream: &Stream, reason: &str) -> Result<(), LinkError> {
        self.links
            .change_if_same_handover(stream, |stored| roles::begin(stored, Handover::GivesUp(reason.to_owned())))
            .await
    }

    /// Tells the other cluster what its streams have become.
    pub(super) async fn demote(&mut self, streams: &[Stream], entries: &mut StatusEntries) {
        self.demoted.retain(|id, _| streams.iter().any(|it| it.agreed.id == *id && it.stored.handover.is_some()));
        for stream in streams {
            if let Err(status) = self.demote_one(stream).await {
                entries.add(stream.name(), status);
            }
        }
    }

    async fn demote_one(&mut self, stream: &Stream) -> Result<(), CopyStatus> {
        let own = &stream.stored;
        let other = if own.handover.is_some() { &own.mirrored } else { &own.rival };
        let Some(other) = other.as_ref().filter(|it| it.cluster_id == self.link.stored.cluster_id) else {
            return Ok(());
        };
        match &own.handover {
            Some(Handover::SwitchesUntil(_)) => self.demote_for_switch(stream, other).await,
            Some(Handover::GivesUp(reason)) => self.reopen_source(stream, other, reason).await,
            // The source hears of a takeover only after this cluster is promoted.
            Some(Handover::TakesOver(_)) => Ok(()),
            None => self.demote_competing_source(stream, other).await,
        }
    }

    async fn demote_for_switch(&mut self, stream: &Stream, source: &StoredSource) -> Result<(), CopyStatus> {
        if self.demoted.get(&stream.agreed.id) == Some(&stream.stored.generation) {
            return Ok(());
        }
        match self.send_request(stream, source).await? {
            Answer::Agreed => {
                self.demoted.insert(stream.agreed.id, stream.stored.generation);
            }
            Answer::Refused(status) => self.give_up(stream, &status.detail).await?,
        }
        Ok(())
    }

    async fn reopen_source(&self, stream: &Stream, source: &StoredSource, reason: &str) -> Result<(), CopyStatus> {
        // While the source is still demoted, ending the handover would leave the stream without a writer.
        if let Answer::Refused(status) = self.send_request(stream, source).await?
            && self.mirrors_this_cluster(source)
        {
            return Err(status);
        }

        let end_switch = |stored: &mut StoredStream| {
            stored.handover = None;
            reason.clone_into(&mut stored.failed_switch);
        };
        Ok(self.links.change_if_same_handover(stream, end_switch).await?)
    }

    async fn demote_competing_source(&self, stream: &Stream, competing: &StoredSource) -> Result<(), CopyStatus> {
        if let Answer::Refused(status) = self.send_request(stream, competing).await? {
            // A mirror only passes a takeover on, and stops when the other cluster has reached that generation. A
            // writer keeps the warning until the other cluster follows it.
            let is_outdated = stream.stored.mirrored.is_some()
                && self.described(&competing.stream).is_some_and(|theirs| theirs.generation >= stream.stored.rival_in);
            if !self.mirrors_this_cluster(competing) && !is_outdated {
                return Err(State::TwoWriters.because(status.detail));
            }
        }
        Ok(self.links.change_if_same_handover(stream, |stored| stored.rival = None).await?)
    }

    /// Fails if there is no answer. The request may have taken effect or not, so the next round sends it again.
    async fn send_request(&self, stream: &Stream, other: &StoredSource) -> Result<Answer, CopyStatus> {
        let request = roles::request(&stream.stored, stream.name(), other, self.links.broker.cluster_id());
        match self.remote.ask(|server| server.demote(request)).await {
            Ok(_) => Ok(Answer::Agreed),
            Err(status) if status.state == State::Waiting => Err(status),
            Err(status) => Ok(Answer::Refused(status)),
        }
    }

    fn mirrors_this_cluster(&self, other: &StoredSource) -> bool {
        self.described(&other.stream).is_some_and(|theirs| theirs.source_cluster == self.links.broker.cluster_id())
    }

    /// Promotes the mirrors whose partitions have all reached the final end of their demoted source.
    pub(super) async fn finish_switches(&self, ready: &[&Stream]) -> Result<(), CopyStatus> {
        for stream in ready {
            match self.source_of(stream).map(|source| source.partitions) {
                // The messages of those partitions are not copied yet, and a switch must lose nothing.
                Some(partitions) if partitions as usize > stream.agreed.partitions.len() => {
                    self.give_up(stream, "the source has new partitions").await?
                }
                _ => self.links.promote_if_unchanged(stream, roles::promote).await?,
            }
        }
        Ok(())
    }
}
