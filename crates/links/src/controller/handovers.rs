//! The controller's steps of a switch and of a takeover. At most one cluster is writable during a switch: the source is
//! demoted before this cluster opens, and this cluster has given up for good before the source opens again.

use std::collections::BTreeMap;

use liftbridge_broker::{LinkError, PositionCopy, PositionKind};
use liftbridge_commitlog::kafka_offset;
use liftbridge_proto::v1::stored_stream::Handover;
use liftbridge_types::SettingOverrides;
use liftbridge_types::internal_streams::SCHEMAS;

use super::{LinkController, StatusEntries};
use crate::Links;
use crate::rules::roles;
use crate::state::{CopyStatus, State};
use crate::stored::Stream;

impl Links {
    fn is_ready(&self, stream: &Stream) -> bool {
        let mut partitions = stream.agreed.numbered_partitions();
        partitions.all(|(id, _)| self.partition_state(stream, id).stored.ready_in == stream.stored.generation)
    }

    pub(super) fn is_ready_to_switch(&self, stream: &Stream) -> bool {
        matches!(stream.stored.handover, Some(Handover::SwitchesUntil(_))) && self.is_ready(stream)
    }

    /// Opens the streams whose partitions have all committed their gaps. That needs neither a link nor a source. What
    /// fails is tried again at the next look.
    pub(crate) async fn finish_takeovers(&self) {
        for mut stream in self.linked_streams() {
            if matches!(stream.stored.handover, Some(Handover::TakesOver(_))) && self.is_ready(&stream) {
                // Without it, a group only shows the gap as lag until its next commit.
                let _ = self.move_groups_to_gaps(&stream).await;
                roles::open(&mut stream.stored);
                stream.stored.skips_ids = stream.name() == SCHEMAS.name;
                let _ = self.put_stream(&stream, SettingOverrides::default()).await;
            } else if stream.stored.skips_ids && self.local().skip_schema_ids().await.is_ok() {
                // The stream may have changed meanwhile. If that failed this change, the ids would be skipped again.
                let noted = self.change_stream(stream.name(), |it| {
                    it.stored.skips_ids = false;
                    Ok(())
                });
                let _ = noted.await;
            }
        }
    }

    /// A Kafka group that has read all messages may stand before the markers of transactions. Only from the gap itself
    /// is it told the offset behind it.
    async fn move_groups_to_gaps(&self, stream: &Stream) -> Result<(), LinkError> {
        let all = self.all_positions(&[stream.name().to_owned()].into()).await?;
        let partitions = stream.agreed.numbered_partitions().map(|(id, _)| (stream.agreed.id, id));
        let empty_ends = self.local().committed(partitions.collect()).await.into_iter().filter_map(|((_, id), log)| {
            Some((id.get(), kafka_offset(log.end)..self.partition_state(stream, id).gaps.last()?.start.cast_signed()))
        });
        let empty_ends = BTreeMap::from_iter(empty_ends);
        for mut group in all.into_iter().filter(|it| it.kind == PositionKind::Kafka && !it.has_members) {
            let moved = |(id, offset)| Some((id, empty_ends.get(&id).filter(|empty| empty.contains(&offset))?.end));
            group.offsets = group.offsets.into_iter().filter_map(moved).collect();
            let stored =
                self.local().store_kafka_positions(&stream.agreed, &group, PositionCopy { replaces_own: false }).await;
            stored.map_err(LinkError::unavailable)?;
        }
        Ok(())
    }

    /// Changes a stream unless it has had another handover meanwhile.
    async fn change_if_same_handover(&self, seen: &Stream, change: impl Fn(&mut Stream)) -> Result<(), LinkError> {
        let changed = self.change_stream(seen.name(), |stream| {
            if stream.agreed.id == seen.agreed.id
                && (stream.stored.generation, &stream.stored.handover)
                    == (seen.stored.generation, &seen.stored.handover)
            {
                change(stream);
            }
            Ok(())
        });
        changed.await.map(drop)
    }
}

impl LinkController {
    pub(super) async fn give_up_late_switches(&self, streams: &[Stream]) -> Result<(), CopyStatus> {
        let now = self.links.local().now().as_nanos();
        for stream in
            streams.iter().filter(|it| matches!(it.stored.handover, Some(Handover::SwitchesUntil(end)) if end < now))
        {
            self.give_up(stream, "it did not finish in time").await?;
        }
        Ok(())
    }

    async fn give_up(&self, stream: &Stream, reason: &str) -> Result<(), LinkError> {
        self.links
            .change_if_same_handover(stream, |it| roles::begin(&mut it.stored, Handover::GivesUp(reason.to_owned())))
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
        let (own, links) = (&stream.stored, &self.links);
        let other = match own.handover {
            Some(Handover::SwitchesUntil(_)) if self.demoted.get(&stream.agreed.id) == Some(&own.generation) => None,
            Some(Handover::SwitchesUntil(_) | Handover::GivesUp(_)) => own.mirrored.as_ref(),
            Some(Handover::TakesOver(_)) => None,
            None => own.rival.as_ref(),
        };
        let Some(other) = other.filter(|it| it.cluster_id == self.link.stored.cluster_id) else { return Ok(()) };
        let request = roles::request(own, stream.name(), other, links.broker.cluster_id());
        let answer = self.remote.ask(|it| it.demote(request)).await;
        let described = self.described(&other.stream);
        let mirrors_this = described.is_some_and(|it| it.source_cluster == links.broker.cluster_id());
        // A mirror only passes a takeover on. The writer is the one to show that it has a rival.
        let is_outdated = own.mirrored.is_some() && described.is_some_and(|it| it.generation >= own.rival_in);
        match (&own.handover, answer) {
            (_, Err(status)) if status.state == State::Waiting => return Err(status),
            (Some(Handover::SwitchesUntil(_)), Ok(_)) => drop(self.demoted.insert(stream.agreed.id, own.generation)),
            (Some(Handover::SwitchesUntil(_)), Err(status)) => self.give_up(stream, &status.detail).await?,
            (Some(Handover::GivesUp(_)), Err(status)) if mirrors_this => return Err(status),
            (Some(Handover::GivesUp(reason)), _) => {
                links
                    .change_if_same_handover(stream, |it| {
                        (it.stored.handover, it.stored.failed_switch) = (None, reason.clone())
                    })
                    .await?;
            }
            (_, Err(status)) if !mirrors_this && !is_outdated => return Err(State::TwoWriters.because(status.detail)),
            _ => links.change_if_same_handover(stream, |it| it.stored.rival = None).await?,
        }
        Ok(())
    }

    pub(super) async fn finish_switches(&self, ready: &[&Stream]) -> Result<(), CopyStatus> {
        for stream in ready {
            match self.source_of(stream).map(|source| source.partitions) {
                Some(partitions) if partitions as usize > stream.agreed.partitions.len() => {
                    self.give_up(stream, "the source has new partitions").await?
                }
                _ => self.links.change_if_same_handover(stream, |it| roles::open(&mut it.stored)).await?,
            }
        }
        Ok(())
    }
}
