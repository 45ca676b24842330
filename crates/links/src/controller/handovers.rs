//! What switches and takeovers share: changes that hold only in the same handover, and the requests that tell the other
//! cluster its role.

use liftbridge_broker::LinkError;
use liftbridge_proto::v1::stored_stream::Handover;
use liftbridge_proto::v1::{StoredSource, StoredStream};

use super::{LinkController, StatusEntries};
use crate::Links;
use crate::concurrently::concurrently;
use crate::rules::roles;
use crate::state::{CopyStatus, State};
use crate::stored::Stream;

impl Links {
    /// Whether each partition has done its part of the present handover. That of an earlier generation does not count.
    pub(super) fn is_ready(&self, stream: &Stream) -> bool {
        let mut partitions = stream.agreed.numbered_partitions();
        partitions.all(|(id, _)| self.partition_state(stream, id).stored.ready_in == stream.stored.generation)
    }

    /// Changes a stream unless it has had another handover since it was `seen`. Without this check, a switch that was
    /// given up meanwhile could be promoted beside its reopened source. New partitions also prevent the change, because
    /// they may not be ready. In both cases the metadata has changed, so the caller runs again.
    pub(super) async fn change_if_same_handover(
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
        && stream.agreed.partitions.len() == seen.agreed.partitions.len()
        && stream.stored.generation == seen.stored.generation
        && stream.stored.handover == seen.stored.handover
        && stream.stored.switch == seen.stored.switch
}

/// What the other cluster says to a request to change its role.
pub(super) enum Answer {
    Agreed,
    Refused(CopyStatus),
}

impl LinkController {
    /// Does what is left between the two clusters after a handover has been decided.
    pub(super) async fn settle_roles(&self, streams: &[Stream], entries: &mut StatusEntries) {
        let is_unsettled = |it: &StoredStream| it.handover.is_some() || it.rival.is_some() || it.awaits_new_source;
        let unsettled = Vec::from_iter(streams.iter().filter(|it| is_unsettled(&it.stored)));
        let outcomes = concurrently(unsettled.iter().map(|stream| self.settle_role(stream))).await;
        for (stream, outcome) in unsettled.iter().zip(outcomes) {
            if let Err(status) = outcome {
                entries.add(stream.name(), status);
            }
        }
    }

    async fn settle_role(&self, stream: &Stream) -> Result<(), CopyStatus> {
        let own = &stream.stored;
        if own.awaits_new_source && self.source_of(stream).is_some_and(|it| !self.is_mirror_of_this_cluster(&it.name)) {
            self.links.change_if_same_handover(stream, |stored| stored.awaits_new_source = false).await?;
        }
        let other = if own.handover.is_some() { &own.mirrored } else { &own.rival };
        let Some(other) = other.as_ref().filter(|it| it.cluster_id == self.link.stored.cluster_id) else {
            return Ok(());
        };
        match &own.handover {
            Some(Handover::GivesUp(_)) => self.reopen_source(stream, other).await,
            // The source hears of a takeover only after this cluster is promoted.
            Some(Handover::SwitchesUntil(_) | Handover::TakesOver(_)) => Ok(()),
            None => self.demote_competing_source(stream, other).await,
        }
    }

    async fn reopen_source(&self, stream: &Stream, source: &StoredSource) -> Result<(), CopyStatus> {
        // While the source is still demoted, ending the handover would leave the stream without a writer.
        if let Answer::Refused(status) = self.send_request(stream, source).await?
            && self.is_mirror_of_this_cluster(&source.stream)
        {
            return Err(status);
        }
        Ok(self.links.change_if_same_handover(stream, roles::end_given_up).await?)
    }

    async fn demote_competing_source(&self, stream: &Stream, competing: &StoredSource) -> Result<(), CopyStatus> {
        if let Answer::Refused(status) = self.send_request(stream, competing).await? {
            // A mirror only passes a takeover on, and stops when the other cluster has reached that generation. A
            // writer keeps the warning until the other cluster follows it.
            let is_outdated = stream.stored.mirrored.is_some()
                && self.described(&competing.stream).is_some_and(|theirs| theirs.generation >= stream.stored.rival_in);
            if !self.is_mirror_of_this_cluster(&competing.stream) && !is_outdated {
                return Err(State::TwoWriters.because(status.detail));
            }
        }
        Ok(self.links.change_if_same_handover(stream, |stored| stored.rival = None).await?)
    }

    /// Fails if there is no answer. The request may have taken effect or not, so the next round sends it again.
    pub(super) async fn send_request(&self, stream: &Stream, other: &StoredSource) -> Result<Answer, CopyStatus> {
        let request = roles::request(&stream.stored, stream.name(), other, self.links.broker.cluster_id());
        match self.remote.ask(|server| server.demote(request)).await {
            Ok(_) => Ok(Answer::Agreed),
            // Silence is no refusal. Ending a handover on it could leave a demoted source without a writer.
            Err(status) if status.state == State::Waiting => Err(status),
            Err(status) => Ok(Answer::Refused(status)),
        }
    }

    /// `name` is that of a stream in the other cluster.
    pub(super) fn is_mirror_of_this_cluster(&self, name: &str) -> bool {
        self.described(name).is_some_and(|theirs| theirs.source_cluster == self.links.broker.cluster_id())
    }

    /// Whether a stream here mirrors `name` of the other cluster by now, or may be about to. A takeover demotes each
    /// stream by itself, so a round can begin when it has reached only some of them.
    pub(super) fn may_soon_mirror(&self, name: &str) -> bool {
        let was_asked_for = self.last_describe.as_ref().is_some_and(|last| last.patterns.iter().any(|it| it == name));
        let Some(theirs) = self.described(name) else { return !was_asked_for };
        theirs.rival_cluster == self.links.broker.cluster_id()
            || self.watched_streams().iter().filter_map(|own| self.source_of(own)).any(|it| it.name == name)
    }
}
