//! What speaks against a failover. A switch is refused for it. A takeover only tells, because there may be no choice.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

use liftbridge_broker::{LinkError, LinkRefusal, Positions};
use liftbridge_proto::v1::failover_terms::Kind;
use liftbridge_proto::v1::{
    DescribeSourceRequest, FailoverTerms, LinkFact, LinkedStreamStatus, SourceDescription, SourceStream,
};
use liftbridge_types::internal_streams::SCHEMAS;
use liftbridge_types::matches_name;

use super::plan::{LinkedStreams, Plan, SourceAnswers};
use crate::Links;
use crate::controller::choosing::{Chooser, Verdict};
use crate::controller::{MatchedStream, QueueComparison, matching_pattern};
use crate::facts::{FactKind, fact};
use crate::group_names::queue_label;
use crate::rules::switches::is_switching;
use crate::state::State;
use crate::stored::{CopyKind, Link, Stream, needs_source_registry};

/// The text of a refusal travels in a header.
const LISTED_PROBLEMS_MAX: usize = 8;
/// A smaller lag never refuses a switch, however short its time limit is.
const REFUSED_LAG_MS_MIN: u64 = 60_000;

pub(crate) struct Problem {
    pub(crate) fact: LinkFact,
    pub(crate) effect: Effect,
}

/// What a problem does to a switch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    Warns,
    NeedsForce,
    Refuses(LinkRefusal),
}

impl Problem {
    fn of_stream(stream: &str, kind: FactKind, effect: Effect, text: impl Display) -> Self {
        let fact = LinkFact { stream: stream.to_owned(), ..fact(kind, format_args!("`{stream}`: {text}")) };
        Self { fact, effect }
    }

    pub(super) fn outputs_unknown(group: String) -> Self {
        let text = format!("`{group}` writes to too many streams for a plan to know them: name them yourself");
        Self { fact: LinkFact { group, ..fact(FactKind::OutputsUnknown, text) }, effect: Effect::Warns }
    }

    pub(super) fn positions_unknown() -> Self {
        let text =
            "Some positions cannot be read here now, so the plan may lack groups and the streams of their results";
        Self { fact: fact(FactKind::PositionsUnknown, text), effect: Effect::Warns }
    }
}

impl Plan {
    /// Fails with the problems that refuse a switch.
    pub(super) fn check(&self, terms: &FailoverTerms) -> Result<(), LinkError> {
        let mut refusal = None;
        let mut texts = Vec::new();
        for Problem { fact, effect } in &self.problems {
            match effect {
                Effect::Refuses(reason) => refusal = refusal.or(Some(*reason)),
                Effect::NeedsForce if !terms.is_forced => {}
                Effect::NeedsForce | Effect::Warns => continue,
            }
            texts.push(format!("{:.400}", fact.text));
        }
        if texts.is_empty() {
            return Ok(());
        }
        if texts.len() > LISTED_PROBLEMS_MAX {
            let more = texts.drain(LISTED_PROBLEMS_MAX..).count();
            texts.push(format!("`links check` lists {more} more"));
        }
        if refusal.is_none() {
            texts.push("`--force` tries the switch all the same".to_owned());
        }
        Err(refusal
            .unwrap_or(LinkRefusal::NotReady)
            .because(format_args!("nothing was switched. {}", texts.join(". "))))
    }

    pub(super) fn lacks_mirrors(&self) -> bool {
        let kinds = [FactKind::NotMirrored, FactKind::DeadLettersNotMirrored, FactKind::QueueSplit];
        let refusing = self.problems.iter().filter(|it| it.effect == Effect::NeedsForce);
        refusing.filter_map(|it| FactKind::of(&it.fact)).any(|kind| kinds.contains(&kind))
    }

    /// The labels of the source's queues that have no copy here.
    pub(super) fn uncopied_queues(&self) -> BTreeSet<&String> {
        let facts = self.rows.iter().flat_map(|row| &row.facts);
        let uncopied =
            facts.filter(|it| matches!(FactKind::of(it), Some(FactKind::QueueNameTaken | FactKind::QueueNeedsUpgrade)));
        uncopied.map(|it| &it.group).collect()
    }

    pub(super) fn check_deleted_queues(
        &mut self,
        links: &Links,
        mirrors: &[&Stream],
        own: &[Positions],
        source: &SourceAnswers,
    ) {
        if source.has_hidden_groups || !source.positions_failure.is_empty() {
            return;
        }
        let comparison = QueueComparison { link: &source.link.name, mirrors, own, theirs: &source.groups };
        for queue in comparison.deleted_queues(links) {
            let group = queue_label(queue.name.as_str());
            self.facts.retain(|told| FactKind::of(told) != Some(FactKind::GroupMoves) || told.group != group);
            let text =
                format!("`{group}` is deleted in the source. A switch deletes its copy here, and a takeover keeps it");
            let fact = LinkFact { group, ..fact(FactKind::QueueDeleted, text) };
            self.problems.push(Problem { fact, effect: Effect::Warns });
        }
    }

    /// Checks what holds for all streams of a link.
    pub(super) fn check_link(&mut self, links: &Links, mirrors: &[&Stream], source: &SourceAnswers) {
        let link = &source.link.name;
        let mut add = |kind, effect, text: String| {
            self.problems.push(Problem { fact: LinkFact { link: link.clone(), ..fact(kind, text) }, effect });
        };
        if source.description.lacks_link_to_caller {
            let text = format!(
                "A switch needs a link in each direction: see `links status` in `{link}`, or run `links add` there"
            );
            add(FactKind::NoLink, Effect::Refuses(LinkRefusal::NoLink), text);
        }
        // With `--groups`, the operator wants only some of them.
        let mut options = mirrors.iter().map(|mirror| mirror.counterpart().and_then(|it| it.options.as_ref()));
        if source.has_hidden_groups && options.any(|it| it.is_none_or(|options| options.groups.is_empty())) {
            let text = format!(
                "Some positions are not copied: the link's login needs `DescribeConsumerGroups` and `FetchCursor` in `{link}`"
            );
            add(FactKind::GroupsHidden, Effect::NeedsForce, text);
        }
        if source.description.time.is_none() || links.local().check_failover_level().is_err() {
            let text = format!(
                "This cluster or `{link}` has not finalized its upgrade, so streams may switch one by one: stop \
                 transactional jobs and the workers of queues first. Queues may go on in the former source, and its \
                 producers may get an error that they do not retry"
            );
            add(FactKind::OlderRelease, Effect::Warns, text);
        }
    }

    /// Checks that the source would hand each stream over.
    pub(super) fn check_sources(
        &mut self,
        links: &Links,
        mirrors: &[&Stream],
        linked: &LinkedStreams,
        source: &SourceAnswers,
        terms: &FailoverTerms,
    ) {
        let described = BTreeMap::from_iter(source.description.streams.iter().map(|it| (&it.name, it)));
        let mut queue_targets = BTreeSet::new();
        for mirror in mirrors {
            let theirs = mirror.counterpart().and_then(|other| described.get(&other.stream)).copied();
            let theirs = theirs.filter(|it| it.identity == mirror.stored.identity);
            self.problems.extend(refusal_of(mirror, theirs));
            if theirs.is_some_and(|it| has_other_topic_id(links, mirror, it)) {
                let text =
                    "it has another topic id than its source, so clients with franz-go must restart when they move";
                self.problems.push(Problem::of_stream(mirror.name(), FactKind::OtherTopicId, Effect::Warns, text));
            }
            if theirs.is_some_and(|it| it.is_readonly) {
                let text = "it is read-only in the source, and will be writable here. The source copies nothing back \
                            until `streams set-readonly` has opened it there";
                self.problems.push(Problem::of_stream(mirror.name(), FactKind::ReadOnlySource, Effect::Warns, text));
            }
            if let Some(theirs) = theirs {
                self.source_generations.insert(mirror.name().to_owned(), theirs.generation);
                queue_targets.extend(&theirs.queue_targets);
            }
        }
        // A target that is a mirror there may have this cluster as its source.
        queue_targets.retain(|name| described.get(name).is_none_or(|theirs| theirs.source_cluster.is_empty()));
        for name in queue_targets.into_iter().filter(|name| !linked.local_names.contains_key(*name)) {
            // A deployment may have created the queue in both clusters. It then works with the stream here.
            let has_namesake = links.stream(name).is_some_and(|own| own.counterpart().is_none());
            let effect = if terms.only_named || has_namesake { Effect::Warns } else { Effect::NeedsForce };
            let remedy = if has_namesake {
                "deal with the letters in the stream of that name here, and delete it to get them"
            } else {
                "the link needs `Subscribe` on it, and must not exclude it"
            };
            let text = format!("the dead letters or retries in it have no mirror here: {remedy}");
            self.problems.push(Problem::of_stream(name, FactKind::DeadLettersNotMirrored, effect, text));
        }
    }

    /// Checks for streams of the source that the operator means, and that would stay there for lack of a mirror.
    pub(super) fn check_unmirrored(
        &mut self,
        linked: &LinkedStreams,
        source: &SourceAnswers,
        pattern: &str,
        chooser: &Chooser<'_>,
    ) {
        let link = &source.link.stored;
        for stream in &source.description.streams {
            let Some(options) = matching_pattern(&link.mirrors, stream) else { continue };
            let matched = MatchedStream { cluster: &source.description, stream, options };
            let name = matched.local_name();
            let is_here = linked.local_names.contains_key(&stream.name)
                || matches!(chooser.verdict(matched, CopyKind::Mirror), Verdict::Skipped(_))
                || matching_pattern(&link.merges, stream).is_some();
            if !is_here && matches_name(pattern, &name) {
                let text = "the source has this stream, but it has no mirror here yet: see `links status`";
                self.problems.push(Problem::of_stream(&name, FactKind::NotMirrored, Effect::NeedsForce, text));
            }
        }
    }

    /// Takes from the status what is not copied.
    pub(super) fn check_status(&mut self, mirrors: &[&Stream], terms: &FailoverTerms) {
        let mirrors = BTreeMap::from_iter(mirrors.iter().map(|mirror| (mirror.name(), mirror)));
        for row in &self.rows {
            let Some(mirror) = mirrors.get(row.stream.as_str()) else { continue };
            if mirror.counterpart().is_some_and(|source| source.start_time.is_some()) {
                let text =
                    "its mirror began with `--start`, so it lacks the source's older messages. No count includes those";
                self.problems.push(Problem::of_stream(&row.stream, FactKind::BeganLate, Effect::Warns, text));
            }
            // A takeover tells the state together with its losses.
            if let Some(Kind::SwitchWithinMs(within_ms)) = terms.kind {
                self.problems.extend(problem_of_state(mirror, row, within_ms));
            }
            for note in &row.facts {
                let Some(effect) = FactKind::of(note).and_then(effect_of_note) else { continue };
                let fact = LinkFact { text: format!("`{}`: {}", row.stream, note.text), ..note.clone() };
                self.problems.push(Problem { fact, effect });
            }
        }
    }
}

impl Links {
    /// Checks that the ids in the messages of these mirrors mean the same schemas here.
    pub(super) async fn registry_problem(
        &self,
        mirrors: &[&Stream],
        link: &Link,
        terms: &FailoverTerms,
    ) -> Result<Option<Problem>, LinkError> {
        if self.has_registry_linked_to(&link.stored.cluster_id) {
            return Ok(None);
        }
        let sources = mirrors.iter().filter_map(|mirror| mirror.counterpart());
        let checked = sources.filter(|source| needs_source_registry(source));
        let mut patterns = Vec::from_iter(checked.map(|source| source.stream.clone()));
        if patterns.is_empty() {
            return Ok(None);
        }
        patterns.push(SCHEMAS.name.to_owned());
        let request = DescribeSourceRequest { patterns, asks_about_schemas: true, ..Default::default() };
        let source = self.remote(link).describe(request).await?;
        if source.uses_schemas != Some(true) || self.shares_registry_with(&source) {
            return Ok(None);
        }
        // Streams that have left without their registry can come back without one.
        let goes_back = mirrors.iter().any(|mirror| mirror.stored.was_source);
        let is_separate = source.streams.iter().all(|it| it.name != SCHEMAS.name || it.generation == 0);
        let effect = if terms.only_named || goes_back && is_separate { Effect::Warns } else { Effect::NeedsForce };
        Ok(Some(Problem { fact: registry_not_mirrored(&link.name), effect }))
    }

    /// Whether the registry here mirrors that of this cluster, or has taken its place in a failover.
    fn has_registry_linked_to(&self, cluster_id: &str) -> bool {
        self.stream(SCHEMAS.name).is_some_and(|registry| registry.watched_in(cluster_id).next().is_some())
    }

    /// Whether an id means the same schema here as in the source, now and later. A link to the registry of a third
    /// cluster proves nothing, unless the source has that registry too.
    pub(crate) fn shares_registry_with(&self, source: &SourceDescription) -> bool {
        let Some(own) = self.stream(SCHEMAS.name) else { return false };
        // An older source tells of its registry only if the request has named `__schemas`.
        let described = source.streams.iter().find(|it| it.name == SCHEMAS.name);
        let identity = source.registry_identity.or(described.map(|theirs| theirs.identity));
        let theirs = described.map(|it| &it.source_cluster).filter(|it| !it.is_empty());
        let counterpart = theirs.unwrap_or(&source.registry_counterpart);
        // A restored registry has the identity of its original, but both go on to give out ids of their own.
        let is_kept_equal = *counterpart == self.broker.cluster_id() || own.watched_in(counterpart).next().is_some();
        identity == Some(own.stored.identity) && is_kept_equal || self.has_registry_linked_to(&source.cluster_id)
    }
}

pub(crate) fn registry_not_mirrored(link: &str) -> LinkFact {
    let text = format!(
        "the streams may use the source's registry, which has no mirror here: mirror them with `--ignore-schemas`, \
         or run `links mirror {link} __schemas`"
    );
    fact(FactKind::RegistryNotMirrored, text)
}

fn refusal_of(mirror: &Stream, theirs: Option<&SourceStream>) -> Option<Problem> {
    let refuse = |kind, refusal, text| Some(Problem::of_stream(mirror.name(), kind, Effect::Refuses(refusal), text));
    let Some(theirs) = theirs else {
        return refuse(
            FactKind::SourceGone,
            LinkRefusal::SourceGone,
            "its source is gone, was created again, or does not let the link read it: see `links status`",
        );
    };
    if mirror.stored.handover.is_some() && !is_switching(&mirror.stored) {
        return refuse(FactKind::ChangingWriter, LinkRefusal::ChangingWriter, "it is changing its writer already");
    }
    // In a chain of mirrors, the first cluster would stay writable beside this one.
    if !theirs.source_cluster.is_empty() && !is_switching(&mirror.stored) {
        let text = "its source is a mirror, too: a switch takes the place of the cluster that is writable";
        return refuse(FactKind::SourceIsMirror, LinkRefusal::SourceIsMirror, text);
    }
    if !theirs.conflicts.is_empty() {
        return refuse(
            FactKind::HasMerge,
            LinkRefusal::HasMerge,
            "the stream has a merge there, so it cannot become a mirror",
        );
    }
    // The switch would wait for its last messages, while all its streams refuse their publishers.
    if theirs.is_paused {
        return refuse(
            FactKind::SourceRefused,
            LinkRefusal::SourceRefused,
            "it is paused in the source: resume it there",
        );
    }
    if theirs.refuses_demotion {
        return refuse(
            FactKind::SourceRefused,
            LinkRefusal::SourceRefused,
            "the link's login needs `AlterStream` on it in the source",
        );
    }
    None
}

/// A switch that cannot finish keeps all publishers out until it is given up.
fn problem_of_state(mirror: &Stream, row: &LinkedStreamStatus, within_ms: u64) -> Option<Problem> {
    let stops_at_loss = mirror.counterpart().and_then(|it| it.options.as_ref()).is_some_and(|it| it.stops_at_gap);
    let effect = match State::from_name(&row.state) {
        State::Copying if row.lag_messages > 0 && row.lag_ms > within_ms.max(REFUSED_LAG_MS_MIN) => {
            let text = format!("it is {} s behind: let it catch up, or raise `--within`", row.lag_ms / 1000);
            return Some(Problem::of_stream(&row.stream, FactKind::FarBehind, Effect::NeedsForce, text));
        }
        // The source has just said itself whether it is a mirror.
        State::NoWriter => return None,
        State::Waiting | State::TwoWriters => Effect::Warns,
        State::Missed if !stops_at_loss => Effect::Warns,
        // The cause may be a position, or may have been mended a moment ago.
        State::Refused => Effect::NeedsForce,
        state if state.needs_operator() => Effect::Refuses(LinkRefusal::NotReady),
        _ => return None,
    };
    let text = format!("it is `{}`: {}", row.state, row.detail);
    let mut problem = Problem::of_stream(&row.stream, FactKind::NotCopying, effect, text);
    problem.fact.state.clone_from(&row.state);
    Some(problem)
}

fn effect_of_note(kind: FactKind) -> Option<Effect> {
    match kind {
        FactKind::PositionNotStored
        | FactKind::OutputNotMirrored
        | FactKind::QueueNeedsUpgrade
        | FactKind::QueueMemoryFull
        | FactKind::QueueNameTaken
        | FactKind::QueueLacksJobs
        | FactKind::GroupLacksMessages => Some(Effect::NeedsForce),
        // A switch waits for these.
        FactKind::GroupHasMembers | FactKind::PositionAwaitsOutput | FactKind::QueueReplaysBehind => {
            Some(Effect::Warns)
        }
        // These may be what the operator wants. A position that has fallen behind is a problem of its own.
        FactKind::GroupHasCommitted | FactKind::HasStrays => Some(Effect::Warns),
        _ => None,
    }
}

fn has_other_topic_id(links: &Links, mirror: &Stream, theirs: &SourceStream) -> bool {
    mirror.name() == theirs.name
        && mirror.name() != SCHEMAS.name
        && theirs.first_stream != Some(links.first_stream_of(mirror))
}
