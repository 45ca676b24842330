//! Keeps linked streams in line with their sources: new streams, partitions, settings, and the gaps of takeovers.

use std::collections::{BTreeMap, BTreeSet};

use liftbridge_broker::LinkError;
use liftbridge_metadata_raft::decode_settings;
use liftbridge_proto::v1::{LinkPattern, SourceStream, StoredSource};
use liftbridge_types::internal_streams::SCHEMAS;
use liftbridge_types::{KeyHash, SettingDefinition, SettingOverrides, StreamSettings};

use super::LinkController;
use super::adopting::{MatchedStream, is_encrypted};
use super::choosing::{Chooser, Verdict};
use crate::concurrently::concurrently;
use crate::rules::conflicts::ConflictPolicy;
use crate::rules::{names, origins, settings};
use crate::state::{CopyStatus, State};
use crate::stored::{CopyKind, Stream};

/// The most partitions of one source that a merge takes.
const SOURCE_PARTITIONS_MAX: u32 = 100_000;

/// A stream of the source that is to be linked.
struct Candidate<'a> {
    stream: &'a SourceStream,
    options: LinkPattern,
    kind: CopyKind,
}

/// What has failed, by the names of the streams here.
type Failures = Vec<(String, CopyStatus)>;

impl LinkController {
    pub(super) async fn follow(&self, streams: &[Stream]) -> Failures {
        let mut failures = Failures::new();
        // It comes first, because a stream with a schema check is refused without it.
        if let Err(error) = self.adopt_registry().await {
            failures.push((SCHEMAS.name.to_owned(), error.into()));
        }
        failures.extend(self.adopt(streams).await);
        let outcomes = concurrently(streams.iter().map(|own| self.follow_stream(own))).await;
        for (own, outcome) in streams.iter().zip(outcomes) {
            if let Err(status) = outcome {
                failures.push((own.name().to_owned(), status));
            }
        }
        // These refusals are about the name or the settings of one stream, which its users choose.
        let with_severity =
            |status: CopyStatus| if status.state == State::Refused { status.caused_by_user() } else { status };
        failures.into_iter().map(|(name, status)| (name, with_severity(status))).collect()
    }

    /// Mirrors a registry that did not exist yet when the operator asked for it.
    async fn adopt_registry(&self) -> Result<(), LinkError> {
        let Some(options) = self.link.stored.mirrors.iter().find(|it| it.pattern == SCHEMAS.name) else {
            return Ok(());
        };
        let Some(theirs) = self.described(SCHEMAS.name) else { return Ok(()) };
        // If the registry here is linked or is the same one, only a failover or an operator may change its role.
        let own = self.links.stream(SCHEMAS.name);
        if own.is_some_and(|own| own.version > 0 || own.stored.identity == theirs.identity) {
            return Ok(());
        }
        let matched = MatchedStream { cluster: &self.source, stream: theirs, options };
        self.links.link_stream(&self.link, SCHEMAS.name, matched, CopyKind::Mirror).await
    }

    /// Takes the new streams of the source.
    async fn adopt(&self, streams: &[Stream]) -> Failures {
        let chooser = Chooser::new(&self.links, &self.source);
        let mut failures = Failures::new();
        let mut by_name = BTreeMap::<_, Vec<_>>::new();
        let mut new_mirrors = BTreeSet::new();
        for candidate in self.candidates(&chooser, streams) {
            let matched = self.matched(&candidate);
            let name = matched.local_name();
            match chooser.verdict(matched, candidate.kind) {
                // The source may have one stream under two names.
                Verdict::New if candidate.kind == CopyKind::Merge || new_mirrors.insert(candidate.stream.identity) => {
                    by_name.entry(name).or_default().push(candidate);
                }
                // No operator has asked for a stream that only comes along. The plan of a failover reports it.
                Verdict::Blocked(reason) if takes_name(&self.link.stored.mirrors, &candidate.stream.name) => {
                    let status = State::Refused.because(format_args!("it is not mirrored, because {reason}"));
                    failures.push((self.row_name(name, candidate.stream), status));
                }
                _ => {}
            }
        }

        let linking = concurrently(by_name.iter().map(|(name, candidates)| self.link_all(name, candidates)));
        failures.extend(linking.await.into_iter().flatten());
        failures
    }

    /// The streams that a pattern takes, and the dead letter and retry streams of the mirrors among `streams`.
    fn candidates(&self, chooser: &Chooser<'_>, streams: &[Stream]) -> Vec<Candidate<'_>> {
        let stored = &self.link.stored;
        let mut of_targets = BTreeMap::new();
        for own in streams.iter().filter(|it| it.stored.handover.is_none()) {
            let Some(source) = self.source_of(own) else { continue };
            for target in &source.queue_targets {
                let options = self.options_of(own, source).cloned().unwrap_or_default();
                if !names::is_excluded(&options, target) {
                    of_targets.entry(target).or_insert(options);
                }
            }
        }

        let mut candidates = Vec::new();
        for stream in self.source.streams.iter().filter(|it| it.name != SCHEMAS.name) {
            let merge = matching_pattern(&stored.merges, stream);
            let mirror = matching_pattern(&stored.mirrors, stream).or(of_targets.get(&stream.name));
            let kind = if merge.is_some() { CopyKind::Merge } else { CopyKind::Mirror };
            if let Some(pattern) = merge.or(mirror) {
                candidates.push(Candidate { stream, options: chooser.options_for(pattern, stream, kind), kind });
            }
        }
        candidates
    }

    /// The options of a mirror. A former source has none at first, and takes those of the pattern that fits it.
    fn options_of<'a>(&'a self, own: &'a Stream, source: &SourceStream) -> Option<&'a LinkPattern> {
        own.stored.mirrored.as_ref()?.options.as_ref().or_else(|| matching_pattern(&self.link.stored.mirrors, source))
    }

    fn matched<'a>(&'a self, candidate: &'a Candidate<'_>) -> MatchedStream<'a> {
        MatchedStream { cluster: &self.source, stream: candidate.stream, options: &candidate.options }
    }

    /// The row for a stream that is not copied. It must not be that of a sound copy which has taken its name.
    fn row_name(&self, local_name: String, source: &SourceStream) -> String {
        let has_row = |own: Stream| own.sources_in(&self.link.stored.cluster_id).next().is_some();
        if self.links.stream(&local_name).is_some_and(has_row) {
            return format!("{}/{}", self.link.name, source.name);
        }
        local_name
    }

    /// Links the streams that get one name here. They take turns, because each changes the same entry.
    async fn link_all(&self, name: &str, candidates: &[Candidate<'_>]) -> Failures {
        let mut failures = Failures::new();
        for candidate in candidates {
            // A changed link gets a new controller, but this one ends only a moment later. The metadata refuses its
            // commands, except during an upgrade.
            if !self.links.link(&self.link.name).is_ok_and(|link| link.version == self.link.version) {
                break;
            }
            let linked = match candidate.kind {
                CopyKind::Mirror => self.links.create_mirror(&self.link, name, self.matched(candidate)).await,
                CopyKind::Merge => self.links.add_merge(&self.link, name, self.matched(candidate)).await,
            };
            if let Err(error) = linked {
                failures.push((name.to_owned(), error.into()));
            }
        }
        failures
    }

    async fn follow_stream(&self, own: &Stream) -> Result<(), CopyStatus> {
        let followed = match self.source_of(own) {
            Some(source) => self.follow_mirror(own, source).await,
            None => self.follow_merges(own).await,
        };
        // The fetchers wait for this, so no other failure may hold it up.
        self.follow_encryption(own.name()).await?;
        followed
    }

    async fn follow_encryption(&self, name: &str) -> Result<(), LinkError> {
        let Some(own) = self.links.stream(name) else { return Ok(()) };
        let sources = Vec::from_iter(own.sources_in(&self.link.stored.cluster_id));
        for source in sources {
            let Some(theirs) = self.described(&source.stream) else { continue };
            if origins::is_source_of(source, theirs)
                && !settings::allows_plain_text(source)
                && (source.is_encrypted || is_encrypted(theirs))
            {
                self.links.follow_encryption(name, source.identity).await?;
            }
        }
        Ok(())
    }

    /// Gives a mirror the added partitions, the settings and the generation of its source.
    async fn follow_mirror(&self, own: &Stream, source: &SourceStream) -> Result<(), CopyStatus> {
        let links = &self.links;
        let agreed = &own.agreed;

        // During a switch, both clusters mirror each other. The demoted one has nothing that this one should follow.
        if source.source_cluster == links.broker.cluster_id() {
            return if own.stored.handover.is_some() {
                Ok(())
            } else {
                Err(State::NoWriter.because("both clusters mirror each other"))
            };
        }
        if source.partitions as usize > agreed.partitions.len() {
            // That changes the metadata, so the next round does the rest.
            return Ok(links.add_partitions(own, source.partitions).await?);
        }

        let mut changed = own.clone();
        if let Some(mirrored) = &mut changed.stored.mirrored {
            mirrored.options = self.options_of(own, source).cloned();
        }
        // They are stored, so that each server knows which settings a client may change.
        if own.stored.was_source {
            for name in &source.own_settings {
                if SettingDefinition::named(name).is_ok() && !changed.stored.own_settings.contains(name) {
                    changed.stored.own_settings.push(name.clone());
                }
            }
        }
        let options = settings::mirror_options(&changed.stored).unwrap_or_default();
        let matched = MatchedStream { cluster: &self.source, stream: source, options: &options };
        let theirs = matched.settings()?;
        let old_name = (own.name() != source.name).then_some(source.name.as_str());
        let mut changes = settings::changes_to_follow(&theirs, &agreed.overrides, &options, old_name);
        let before = links.local().effective_settings(&agreed.overrides);
        let after = links.local().effective_settings(&agreed.overrides.changed_by(&changes));
        if own.name() == SCHEMAS.name || before == after {
            changes = SettingOverrides::default();
        }
        links.mark_ids_of_mirror(matched, &agreed.overrides, &mut changes);

        // A later takeover needs a generation above the source's. During a handover the generation stays, because the
        // partitions report their readiness under it.
        if own.stored.handover.is_none() {
            changed.stored.generation = own.stored.generation.max(source.generation);
            changed.stored.history = links.known_history(source).cloned();
        }
        if changes != SettingOverrides::default() || changed.stored != own.stored {
            links.put_stream(&changed, changes).await?;
        }

        // A former source must follow in any case, or the messages of the new one would have no copy.
        if !own.stored.was_source {
            links.check_schemas(&theirs, matched)?;
        }
        // A fetcher would notice that only with the next message.
        if agreed.numbered_partitions().any(|(_, it)| it.readonly || it.paused && !it.paused_itself) {
            return Err(State::Refused.because("a partition is paused or read-only here: end that with `streams`"));
        }
        Ok(())
    }

    /// Assigns each new partition of a source to a partition here. That never changes: the merge's position is in that
    /// partition's log, and in another one it would copy everything again.
    async fn follow_merges(&self, own: &Stream) -> Result<(), CopyStatus> {
        let changed = self.links.change_stream(own.name(), |own| {
            let count = u32::try_from(own.agreed.partitions.len()).unwrap_or(u32::MAX).max(1);
            let rule = &own.stored.conflicts;
            let settings = self.links.local().effective_settings(&own.agreed.overrides);
            for merged in own.stored.merged.iter_mut().filter(|it| it.cluster_id == self.link.stored.cluster_id) {
                let Some(source) = self.described(&merged.stream).filter(|it| origins::is_source_of(merged, it)) else {
                    continue;
                };
                merged.obstacle = obstacle(source, rule, count, &settings).unwrap_or_default();
                assign_partitions(merged, source, count);
            }
            self.links.follow_origins(own, &self.link, |name| self.described(name));
            Ok::<_, LinkError>(())
        });
        changed.await?;
        if let Some(now) = self.links.stream(own.name()) {
            self.follow_registry_of_merge(&now).await?;
        }
        self.check_unassigned_merges(own)
    }

    /// A fetcher reports a source that is gone or was created again. But a merge has no fetcher until its partitions
    /// are assigned, and without its source they never are.
    fn check_unassigned_merges(&self, own: &Stream) -> Result<(), CopyStatus> {
        let merges = own.stored.merged.iter().filter(|it| it.cluster_id == self.link.stored.cluster_id);
        for merged in merges.filter(|it| it.targets.is_empty()) {
            let Some(source) = self.described(&merged.stream) else {
                return Err(
                    State::SourceGone.because("the source has no such stream, or does not let the link read it")
                );
            };
            if !origins::is_source_of(merged, source) {
                return Err(State::Recreated.because("the source has another stream of this name"));
            }
        }
        Ok(())
    }
}

/// The pattern that takes a stream. An exact name goes before the others.
pub(crate) fn matching_pattern<'a>(patterns: &'a [LinkPattern], stream: &SourceStream) -> Option<&'a LinkPattern> {
    let exact = patterns.iter().find(|it| it.pattern == stream.name);
    exact.into_iter().chain(patterns).find(|it| names::takes(it, &stream.name))
}

/// Whether one of the patterns takes a stream with this name in the source.
pub(crate) fn takes_name(patterns: &[LinkPattern], name: &str) -> bool {
    patterns.iter().any(|it| names::takes(it, name))
}

/// Why a merge must wait. In each of these cases, the clusters could end up with different values for one key.
fn obstacle(source: &SourceStream, rule: &str, partitions: u32, settings: &StreamSettings) -> Option<String> {
    let keeps_all = ConflictPolicy::from_name(rule) == Some(ConflictPolicy::All);
    if !source.conflicts.is_empty() && source.conflicts != rule {
        return Some(format!(
            "`--conflicts` is `{:.16}` there and `{rule}` here: give both the same rule",
            source.conflicts
        ));
    }
    if keeps_all && settings.compact_enabled {
        return Some("the stream is compacted now: run `links merge` with `--conflicts latest`".to_owned());
    }
    if !keeps_all && source.partitions != partitions {
        return Some(format!(
            "the stream has {} partitions there and {partitions} here: add the missing ones",
            source.partitions
        ));
    }
    let their_hash = KeyHash::of(&decode_settings(&source.settings).unwrap_or_default().topic_configs);
    let own_hash = KeyHash::of(&settings.topic_configs);
    (!keeps_all && partitions > 1 && their_hash != own_hash).then(|| {
        format!("`--key-hash` is `{their_hash}` there and `{own_hash}` here: give both the same with `streams alter`")
    })
}

fn assign_partitions(merged: &mut StoredSource, source: &SourceStream, count: u32) {
    if merged.obstacle.is_empty() {
        let new = (0..source.partitions.min(SOURCE_PARTITIONS_MAX)).skip(merged.targets.len());
        merged.targets.extend(new.map(|partition| partition % count));
    }
}
