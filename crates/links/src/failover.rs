//! The operator's commands for one linked stream. A switch and a takeover only begin here: the metadata records them,
//! and the controller and the fetchers carry them out. [`roles`] has all the steps.

use std::time::Duration;

use liftbridge_broker::{LinkError, LinkRefusal};
use liftbridge_metadata_raft::{Command, DeleteStream};
use liftbridge_proto::v1::stored_stream::Handover;
use liftbridge_proto::v1::{LinkPattern, LinkedStreamStatus, SourceStream, TakeoverTerms};
use liftbridge_types::internal_streams::SCHEMAS;

use crate::Links;
use crate::commands::{CommandResult, RunMode, Selection};
use crate::controller::{MatchedStream, matching_pattern};
use crate::facts::{LinkedNames, Outcome};
use crate::rules::roles;
use crate::stored::{Link, Stream};

/// The usual size of a takeover's gap. It should exceed what the source stores after its last contact with this
/// cluster, so that no offset means two messages.
const SKIPPED_OFFSETS: u64 = 1 << 24;
const SKIPPED_OFFSETS_MAX: u64 = 1 << 36;
const SWITCH_TIME_MAX: Duration = Duration::from_hours(24);

/// A writable copy of a stream in a linked cluster.
struct Writer {
    link: Link,
    stream: SourceStream,
}

impl Links {
    /// Begins to make a mirror writable. It does not ask the source, because that may be gone.
    pub(crate) async fn take_over(&self, stream: &Stream, terms: &TakeoverTerms) -> CommandResult {
        if stream.stored.mirrored.is_none() {
            return Ok(Vec::new());
        }

        let skipped = self.offsets_to_skip(stream, terms)?;
        self.update_stream(stream.name(), |stored| {
            // A repeated command must not skip a second gap. A switch is replaced, because it cannot end without its
            // source.
            if stored.mirrored.is_some() && !matches!(stored.handover, Some(Handover::TakesOver(_))) {
                roles::begin(stored, Handover::TakesOver(skipped));
            }
        })
        .await?;
        Ok(vec![Outcome::TakeoverBegun { stream: stream.name() }.to_fact()])
    }

    /// The dry run of a takeover: it checks the terms, and says what is known to be missing.
    pub(crate) fn plan_takeover(
        &self,
        stream: &Stream,
        terms: &TakeoverTerms,
        rows: &[LinkedStreamStatus],
    ) -> CommandResult {
        if stream.stored.mirrored.is_none() {
            return Ok(Vec::new());
        }

        self.offsets_to_skip(stream, terms)?;
        let status = rows.iter().find(|row| row.stream == stream.name()).cloned().unwrap_or_default();
        Ok(vec![Outcome::WouldTakeOver { stream: stream.name(), status: &status }.to_fact()])
    }

    fn offsets_to_skip(&self, stream: &Stream, terms: &TakeoverTerms) -> Result<u64, LinkError> {
        // With concurrency control, a publisher names the offset that it expects. After a gap, that would be wrong.
        let settings = self.local().effective_settings(&stream.agreed.overrides);
        let usual = if settings.optimistic_concurrency_control { 0 } else { SKIPPED_OFFSETS };
        let skipped = terms.skip_offsets.unwrap_or(usual);
        if skipped > SKIPPED_OFFSETS_MAX {
            return Err(
                LinkRefusal::Invalid.because(format_args!("a takeover skips at most {SKIPPED_OFFSETS_MAX} offsets"))
            );
        }
        Ok(skipped)
    }

    /// Begins to exchange the roles of a mirror and its source.
    pub(crate) async fn switch(&self, stream: &Stream, timeout: Duration) -> CommandResult {
        let Some(source) = &stream.stored.mirrored else { return Ok(Vec::new()) };
        let link = self.link_to_source(source)?;

        // The source is asked first. Even giving a switch up needs its answer, so the stream would be stuck without
        // one.
        let described = self.describe_source(&link, &source.stream).await?;
        let theirs = described.streams.iter().find(|it| it.identity == source.identity);
        let theirs =
            theirs.ok_or_else(|| LinkRefusal::SourceGone.because("its source is gone: see `links takeover`"))?;
        // In a chain of mirrors, the first cluster would stay writable beside this one.
        if !theirs.source_cluster.is_empty() {
            return Err(LinkRefusal::SourceIsMirror
                .because("its source is a mirror, too: a switch takes the place of the cluster that is writable"));
        }

        let deadline = self.local().now().plus(timeout.min(SWITCH_TIME_MAX)).as_nanos();
        self.change_stream(stream.name(), |Stream { stored, .. }| {
            if stored.handover.is_some() || stored.mirrored.is_none() {
                return Err(LinkRefusal::ChangingWriter.because("it is changing its writer already"));
            }
            // The source obeys only a generation above its own, and this mirror may not have followed that yet.
            stored.generation = stored.generation.max(theirs.generation);
            roles::begin(stored, Handover::SwitchesUntil(deadline));
            Ok(())
        })
        .await?;
        Ok(vec![Outcome::SwitchBegun { stream: stream.name() }.to_fact()])
    }

    /// Makes a stream the mirror of the linked cluster that has taken it over last. It deletes nothing: the fetchers
    /// then list as strays what only this log has.
    pub(crate) async fn rejoin(&self, stream: &Stream) -> CommandResult {
        // A merge appends at offsets of its own, so its stream cannot be a mirror too.
        if !self.is_linkable(stream.name()) || !stream.stored.merged.is_empty() {
            return Ok(Vec::new());
        }
        let Some(Writer { link, stream: theirs }) = self.latest_writer(stream).await? else { return Ok(Vec::new()) };

        self.update_stream(stream.name(), |stored| {
            // The generation never falls, or a late request of an earlier handover would count as new.
            let generation = theirs.generation.max(stored.generation);
            roles::become_mirror(stored, &link.stored.cluster_id, &theirs.name, generation);
            stored.own_groups.clone_from(&theirs.own_groups);
        })
        .await?;
        let names = LinkedNames { stream: stream.name(), link: &link.name, source_stream: &theirs.name };
        Ok(vec![Outcome::Rejoined(names).to_fact()])
    }

    /// The copy with the highest generation among those that the stream may follow. In a tie, its present source wins.
    async fn latest_writer(&self, stream: &Stream) -> Result<Option<Writer>, LinkError> {
        // The other cluster may have another name for the stream, so all its streams are listed and compared by
        // identity. The pattern `*` leaves out the schema registry, which is asked for by name.
        let pattern = if stream.name() == SCHEMAS.name { SCHEMAS.name } else { "*" };
        let may_follow = |theirs: &SourceStream| {
            theirs.identity == stream.stored.identity
                && roles::may_follow(&stream.stored, theirs, &self.broker.cluster_id())
        };
        let mut writers = Vec::new();
        let mut failure = None;
        for link in self.links() {
            match self.describe_source(&link, pattern).await {
                Ok(described) => {
                    if let Some(theirs) = described.streams.into_iter().find(may_follow) {
                        writers.push(Writer { link, stream: theirs });
                    }
                }
                Err(error) => failure = Some(error),
            }
        }

        // After a takeover, some cluster is often gone. That is an error only if no other one is the writer.
        if writers.is_empty()
            && let Some(error) = failure
        {
            return Err(error);
        }
        let is_source = |link: &Link| stream.sources_in(&link.stored.cluster_id).next().is_some();
        Ok(writers.into_iter().max_by_key(|writer| (writer.stream.generation, is_source(&writer.link))))
    }

    /// Lets a copy go on after it has missed messages, or after the source of a merge has changed.
    pub(crate) async fn accept(&self, stream: &Stream, selection: Selection) -> CommandResult {
        let mut facts = self.accept_objections(stream).await?;
        facts.extend(self.accept_recreated_sources(stream).await?);
        // The warning about two writers ends only if the operator cannot have meant anything else.
        if facts.is_empty() && selection == Selection::ExactName {
            return self.accept_demoted_competing_source(stream).await;
        }
        Ok(facts)
    }

    /// An objection is a state, such as `missed`, that a fetcher has stored for the operator to accept.
    async fn accept_objections(&self, stream: &Stream) -> CommandResult {
        let mut facts = Vec::new();
        for (partition, _) in stream.agreed.numbered_partitions() {
            let stored = self.partition_state(stream, partition).stored;
            for progress in stored.feeds.iter().filter(|it| !it.objection.is_empty()) {
                let state = &progress.objection;
                facts.push(Outcome::Accepted { stream: stream.name(), partition: partition.get(), state }.to_fact());
            }
            self.update_partition_state(stream, partition, |state| {
                for progress in state.stored.feeds.iter_mut().filter(|it| !it.objection.is_empty()) {
                    progress.accepted = std::mem::take(&mut progress.objection);
                }
            })
            .await?;
        }
        Ok(facts)
    }

    /// Ends each merge whose source was created again. The link's pattern then takes the new stream.
    async fn accept_recreated_sources(&self, stream: &Stream) -> CommandResult {
        let mut facts = Vec::new();
        for merged in &stream.stored.merged {
            let Some(link) = self.link_to(&merged.cluster_id) else { continue };
            let Ok(described) = self.describe_source(&link, &merged.stream).await else { continue };
            if described.streams.iter().any(|theirs| theirs.name == merged.stream && theirs.identity != merged.identity)
            {
                self.update_stream(stream.name(), |stored| stored.merged.retain(|it| it.identity != merged.identity))
                    .await?;
                let names = LinkedNames { stream: stream.name(), link: &link.name, source_stream: &merged.stream };
                facts.push(Outcome::NewSourceAccepted(names).to_fact());
            }
        }
        Ok(facts)
    }

    /// Forgets a competing source that now mirrors a third cluster. Only the operator can tell whether that third
    /// cluster follows this one.
    async fn accept_demoted_competing_source(&self, stream: &Stream) -> CommandResult {
        let Some(competing) = &stream.stored.rival else { return Ok(Vec::new()) };
        let Some(link) = self.link_to(&competing.cluster_id) else { return Ok(Vec::new()) };
        // The warning stays unless that cluster says itself that it takes no writes.
        let Ok(described) = self.describe_source(&link, &competing.stream).await else { return Ok(Vec::new()) };
        if described.streams.iter().all(|theirs| theirs.source_cluster.is_empty()) {
            return Ok(Vec::new());
        }

        self.update_stream(stream.name(), |stored| {
            stored.rival.take_if(|present| present == competing);
        })
        .await?;
        Ok(vec![Outcome::CompetingSourceDismissed { stream: stream.name(), link: &link.name }.to_fact()])
    }

    /// Deletes a mirror and copies it anew. Its strays are kept in another stream.
    pub(crate) async fn reset(&self, stream: &Stream, mode: RunMode) -> CommandResult {
        let name = stream.name();
        let Some(source) = &stream.stored.mirrored else { return Ok(Vec::new()) };
        if name == SCHEMAS.name || stream.stored.handover.is_some() {
            let refusal = if name == SCHEMAS.name { LinkRefusal::Reserved } else { LinkRefusal::ChangingWriter };
            return Err(refusal.because("the registry, or a stream that is changing its writer, cannot be deleted"));
        }

        let mut link = self.link_to_source(source)?;
        let cluster = self.describe_source(&link, &source.stream).await?;
        let theirs = cluster
            .streams
            .first()
            .ok_or_else(|| LinkRefusal::SourceGone.because("its source is gone, and this may be the last copy"))?;
        // Strays that are not listed yet would be deleted unsaved. With a source that was created again, the logs are
        // never compared.
        if theirs.identity == stream.stored.identity {
            self.check_strays_known(stream)?;
        }
        if mode == RunMode::DryRun {
            let strays = self.stray_ranges(stream).iter().map(|it| it.end - it.start).sum();
            return Ok(vec![Outcome::WouldReset { stream: name, link: &link.name, strays }.to_fact()]);
        }

        self.save_strays(stream).await?;
        // Saving takes time. A stream that was promoted meanwhile may have messages that no other cluster has.
        if self.stream(name).is_none_or(|now| now.stored.mirrored.is_none() || now.stored.handover.is_some()) {
            return Err(LinkRefusal::ChangingWriter.because("it has begun to change its writer"));
        }

        // With this `since`, what the source has removed before now does not count as missed.
        let mut options = LinkPattern { since: i64::MAX, ..source.options.clone().unwrap_or_default() };
        // A former source has no pattern. With one, the controller creates the mirror if this server fails in between.
        if matching_pattern(&link.stored.mirrors, theirs).is_none() {
            options.pattern.clone_from(&theirs.name);
            options.rename = if name == theirs.name { String::new() } else { name.to_owned() };
            link.stored.mirrors.push(options.clone());
            self.put_link(link).await?;
        }

        self.local().commit(Command::DeleteStream(DeleteStream { name: stream.agreed.name.clone() })).await?;
        let matched = MatchedStream { cluster: &cluster, stream: theirs, options: &options };
        // It is no failure if the controller has created the mirror first.
        if let Err(error) = self.create_mirror(name, matched).await
            && self.stream(name).is_none()
        {
            return Err(error);
        }
        Ok(vec![Outcome::Reset { stream: name }.to_fact()])
    }
}
