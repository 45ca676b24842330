//! The controller's steps of a switch. At most one cluster is writable: the source is demoted before this cluster
//! opens, and this cluster has given up for good before the source opens again.

use std::collections::{BTreeMap, BTreeSet};

use liftbridge_broker::LinkError;
use liftbridge_types::StreamId;

use super::handovers::Answer;
use super::positions::LastPositions;
use super::{LinkController, StatusEntries};
use crate::Links;
use crate::concurrently::concurrently;
use crate::facts::Note;
use crate::rules::switches::{Decision, Member, Step, is_switching, is_whole, next_step};
use crate::state::CopyStatus;
use crate::stored::Stream;

/// A switch that is under way, as the metadata has it.
pub(crate) struct Switch<'a> {
    /// The stream that decides.
    first: &'a Stream,
    pub(crate) streams: Vec<&'a Stream>,
    pub(crate) is_whole: bool,
    pub(crate) step: Step,
}

/// What a controller remembers of a switch. Another controller only repeats some work.
#[derive(Default)]
pub(super) struct Progress {
    /// The version of the first stream. If that changes, this may be about an earlier switch.
    version: u64,
    demoted: BTreeSet<StreamId>,
    last_positions: Option<LastPositions>,
    waits_for: Option<String>,
}

impl Switch<'_> {
    pub(crate) fn undecided_streams(&self) -> impl Iterator<Item = &Stream> {
        self.streams.iter().copied().filter(|it| is_switching(&it.stored))
    }

    pub(super) fn is_forced(&self) -> bool {
        self.streams.iter().flat_map(|it| it.stored.switch).any(|switch| switch.is_forced)
    }
}

impl Links {
    /// The switches that move streams of that cluster here. `streams` are sorted by name.
    pub(crate) fn switches_from<'a>(&self, cluster_id: &str, streams: &'a [Stream]) -> Vec<Switch<'a>> {
        let mut by_beginning = BTreeMap::<i64, Vec<&Stream>>::new();
        let mut alone = Vec::new();
        for stream in streams.iter().filter(|it| it.counterpart().is_some_and(|other| other.cluster_id == cluster_id)) {
            match &stream.stored.switch {
                Some(switch) => by_beginning.entry(switch.began_at).or_default().push(stream),
                // An older server has begun it.
                None if is_switching(&stream.stored) => alone.push(vec![stream]),
                None => {}
            }
        }
        by_beginning.into_values().chain(alone).filter_map(|streams| self.switch_of(streams)).collect()
    }

    fn switch_of<'a>(&self, streams: Vec<&'a Stream>) -> Option<Switch<'a>> {
        if !streams.iter().any(|it| is_switching(&it.stored)) {
            return None;
        }
        let members =
            Vec::from_iter(streams.iter().map(|it| Member { stored: &it.stored, is_ready: self.is_ready(it) }));
        let step = next_step(&members, self.local().now());
        Some(Switch { first: streams.first()?, is_whole: is_whole(&members), step, streams })
    }

    /// Gives the streams of a decided switch its outcome.
    async fn follow_decision(&self, switch: &Switch<'_>) -> Result<(), LinkError> {
        let Step::Follow(decision) = &switch.step else { return Ok(()) };
        let mut changes = Vec::new();
        for stream in switch.undecided_streams() {
            // A partition that was added at the last moment has yet to reach the end of its source.
            if *decision != Decision::Promote || self.is_ready(stream) {
                changes.push(self.change_if_same_handover(stream, |stored| decision.apply(stored)));
            }
        }
        concurrently(changes).await.into_iter().collect()
    }
}

impl LinkController {
    /// Does the steps that need no answer of the source.
    pub(super) async fn end_switches(&mut self, switches: &[Switch<'_>]) -> Result<(), LinkError> {
        self.switches.retain(|id, progress| {
            switches.iter().any(|it| it.first.agreed.id == *id && it.first.version == progress.version)
        });
        for switch in switches {
            if let Step::GiveUp(reason) = switch.step {
                let reason = match &self.progress_of(switch).waits_for {
                    Some(cause) => format!("{reason}, because {cause}"),
                    None => reason.to_owned(),
                };
                self.decide(switch, Decision::GiveUp(reason)).await?;
            }
            self.links.follow_decision(switch).await?;
        }
        Ok(())
    }

    fn progress_of(&mut self, switch: &Switch<'_>) -> &mut Progress {
        let new = || Progress { version: switch.first.version, ..Progress::default() };
        self.switches.entry(switch.first.agreed.id).or_insert_with(new)
    }

    async fn decide(&self, switch: &Switch<'_>, decision: Decision) -> Result<(), LinkError> {
        self.links.change_if_same_handover(switch.first, |stored| decision.apply(stored)).await?;
        // Another controller may have decided first, so the outcome is read from the metadata.
        let streams = self.watched_streams();
        for decided in self.links.switches_from(&self.link.stored.cluster_id, &streams) {
            self.links.follow_decision(&decided).await?;
        }
        Ok(())
    }

    /// Does the other steps. This round has described the source and copied its positions.
    pub(super) async fn advance_switch(
        &mut self,
        switch: &Switch<'_>,
        entries: &mut StatusEntries,
    ) -> Result<(), CopyStatus> {
        // A final end does not say for which cluster the source was demoted. Two mirrors can switch in one generation,
        // and the source agrees to only one of them.
        let demoted = &self.progress_of(switch).demoted;
        let has_agreed = switch.streams.iter().all(|stream| demoted.contains(&stream.agreed.id));
        let waits_for = match switch.step {
            Step::Finish if has_agreed => self.finish_switch(switch).await?,
            Step::Demote | Step::Finish => self.demote_sources(switch).await?,
            Step::Wait | Step::GiveUp(_) | Step::Follow(_) => None,
        };
        if let Some(cause) = &waits_for {
            Note::SwitchWaits { cause }.add_to(entries.of(switch.first.name()));
        }
        self.progress_of(switch).waits_for = waits_for;
        Ok(())
    }

    /// Returns why the switch waits.
    async fn demote_sources(&mut self, switch: &Switch<'_>) -> Result<Option<String>, CopyStatus> {
        // Waiting costs nothing while the source still takes publishers.
        if self.progress_of(switch).demoted.is_empty()
            && let Some(cause) = self.positions.obstacle_to_demotion(switch)
        {
            return Ok(Some(cause));
        }
        let demoted = self.progress_of(switch).demoted.clone();
        let mut asked = Vec::new();
        let mut requests = Vec::new();
        for stream in switch.streams.iter().filter(|it| !demoted.contains(&it.agreed.id)) {
            let Some(source) = &stream.stored.mirrored else { continue };
            asked.push(stream);
            requests.push(self.send_request(stream, source));
        }
        let answers = concurrently(requests).await;

        let mut unanswered = None;
        for (stream, answer) in asked.into_iter().zip(answers) {
            match answer {
                Ok(Answer::Agreed) => _ = self.progress_of(switch).demoted.insert(stream.agreed.id),
                Ok(Answer::Refused(status)) => {
                    self.decide(switch, Decision::GiveUp(format!("`{}`: {}", stream.name(), status.detail))).await?;
                    return Ok(None);
                }
                Err(status) => unanswered = Some(status.detail),
            }
        }
        let behind = switch.streams.iter().find(|it| !self.links.is_ready(it));
        let behind = behind.map(|it| format!("`{}` lacks its last messages, or has an open transaction", it.name()));
        Ok(unanswered.or(behind))
    }

    /// Returns why the switch waits.
    async fn finish_switch(&mut self, switch: &Switch<'_>) -> Result<Option<String>, CopyStatus> {
        for stream in &switch.streams {
            // The messages of those partitions are not copied, and a switch must lose nothing.
            if self.source_of(stream).is_some_and(|it| it.partitions as usize > stream.agreed.partitions.len()) {
                let reason = format!("the source has new partitions in `{}`", stream.name());
                self.decide(switch, Decision::GiveUp(reason)).await?;
                return Ok(None);
            }
        }
        let known = self.progress_of(switch).last_positions.take();
        let mut last = known.unwrap_or_else(LastPositions::new);
        let cause = self.positions.obstacle_to_promotion(switch, &mut last);
        self.progress_of(switch).last_positions = Some(last);
        if cause.is_none() {
            self.remove_deleted_queues(&switch.streams).await?;
            self.decide(switch, Decision::Promote).await?;
        }
        Ok(cause)
    }
}
