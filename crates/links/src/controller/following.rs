//! Keeps linked streams in line with their sources: new streams, partitions, settings, and the gaps of takeovers.

use liftbridge_broker::LinkError;
use liftbridge_metadata_raft::{AddPartitions, Command};
use liftbridge_proto::v1::{LinkPattern, SourceStream, StoredSource};
use liftbridge_types::internal_streams::SCHEMAS;
use liftbridge_types::{SettingOverrides, matches_name};

use super::LinkController;
use super::adopting::MatchedStream;
use crate::rules::conflicts::ConflictPolicy;
use crate::rules::settings;
use crate::state::{CopyStatus, State};
use crate::stored::Stream;

/// The most partitions of one source that a merge takes.
const SOURCE_PARTITIONS_MAX: u32 = 100_000;

impl LinkController {
    /// Returns what has failed, by the names of the streams here.
    pub(super) async fn follow(&self, streams: &[Stream]) -> Vec<(String, CopyStatus)> {
        let mut outcomes = self.adopt().await;
        for stream in streams {
            let outcome = match self.source_of(stream) {
                Some(source) => self.follow_mirror(stream, source).await,
                None => self.follow_merges(stream).await,
            };
            outcomes.push((stream.name().to_owned(), outcome));
        }
        // These refusals are about the name or the settings of one stream, which its users choose.
        let with_severity =
            |status: CopyStatus| if status.state == State::Refused { status.caused_by_user() } else { status };
        outcomes.into_iter().filter_map(|(name, outcome)| Some((name, with_severity(outcome.err()?)))).collect()
    }

    /// Takes the new streams of the source.
    async fn adopt(&self) -> Vec<(String, Result<(), CopyStatus>)> {
        let links = &self.links;
        let stored = &self.link.stored;
        let mut outcomes = Vec::new();
        let mut identities = links.identities();
        for stream in self.source.streams.iter().filter(|it| it.name != SCHEMAS.name) {
            let choose = |patterns| {
                matching_pattern(patterns, stream).map(|options| MatchedStream {
                    cluster: &self.source,
                    stream,
                    options,
                })
            };
            if let Some(matched) = choose(&stored.merges) {
                let name = matched.local_name();
                let is_merged = |own: Stream| own.sources_in(&stored.cluster_id).any(|it| it.stream == stream.name);
                if !links.stream(&name).is_some_and(is_merged) {
                    outcomes.push((name.clone(), links.add_merge(&name, matched).await.map_err(CopyStatus::from)));
                }
            } else if let Some(matched) = choose(&stored.mirrors)
                && stream.source_cluster != links.broker.cluster_id()
                && identities.insert(stream.identity)
            {
                let name = matched.local_name();
                let outcome = match links.stream(&name) {
                    None => links.create_mirror(&name, matched).await.map_err(CopyStatus::from),
                    // A mirror whose source was created again says so by itself.
                    Some(own) if own.sources_in(&stored.cluster_id).next().is_some() => Ok(()),
                    Some(_) => {
                        Err(State::Refused.because("it is not mirrored, because another stream has its name here"))
                    }
                };
                outcomes.push((name, outcome));
            }
        }
        outcomes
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
            let command = AddPartitions { name: agreed.name.clone(), partitions: source.partitions };
            links.local().commit(Command::AddPartitions(command)).await?;
        }

        let mut options = own.stored.mirrored.as_ref().and_then(|it| it.options.clone()).unwrap_or_default();
        // Otherwise the short retention of a mirror would empty its former source after a switch.
        if own.stored.was_source {
            options.own_settings.extend(own.stored.own_settings.iter().chain(&source.own_settings).cloned());
        }
        let matched = MatchedStream { cluster: &self.source, stream: source, options: &options };
        let theirs = matched.settings()?;
        let old_name = (own.name() != source.name).then_some(source.name.as_str());
        let mut changes = settings::changes_to_follow(&theirs, &agreed.overrides, &options, old_name);
        let before = links.local().effective_settings(&agreed.overrides);
        let after = links.local().effective_settings(&agreed.overrides.changed_by(&changes));
        if own.name() == SCHEMAS.name || before == after {
            changes = SettingOverrides::default();
        }

        // A later takeover needs a generation above the source's. During a handover the generation stays, because the
        // partitions report their readiness under it.
        let mut changed = own.clone();
        if own.stored.handover.is_none() {
            changed.stored.generation = own.stored.generation.max(source.generation);
        }
        if changes != SettingOverrides::default() || changed.stored != own.stored {
            links.put_stream(&changed, changes).await?;
        }

        // A former source has had these messages all along, so its registry fits them.
        if !own.stored.was_source {
            links.check_schemas(&theirs, matched)?;
        }
        Ok(())
    }

    /// Assigns each new partition of a source to a partition here. That never changes: the merge's position is in that
    /// partition's log, and in another one it would copy everything again.
    async fn follow_merges(&self, own: &Stream) -> Result<(), CopyStatus> {
        let changed = self.links.change_stream(own.name(), |own| {
            let count = u32::try_from(own.agreed.partitions.len()).unwrap_or(u32::MAX).max(1);
            let rule = &own.stored.conflicts;
            let is_compacted = self.links.local().effective_settings(&own.agreed.overrides).compact_enabled;
            for merged in own.stored.merged.iter_mut().filter(|it| it.cluster_id == self.link.stored.cluster_id) {
                let Some(source) = self.described(&merged.stream).filter(|it| it.identity == merged.identity) else {
                    continue;
                };
                merged.obstacle = obstacle(source, rule, count, is_compacted).unwrap_or_default();
                assign_partitions(merged, source, count);
            }
            Ok::<_, LinkError>(())
        });
        Ok(changed.await.map(drop)?)
    }
}

/// A name goes before a pattern. No pattern takes the conflicts of a merge: each cluster has its own.
pub(crate) fn matching_pattern<'a>(patterns: &'a [LinkPattern], stream: &SourceStream) -> Option<&'a LinkPattern> {
    let fits = |it: &&LinkPattern| matches_name(&it.pattern, &stream.name) && !stream.name.ends_with(".conflicts");
    patterns.iter().find(|it| it.pattern == stream.name).or_else(|| patterns.iter().find(fits))
}

/// Why a merge must wait. In each of these cases, the clusters could end up with different values for one key.
fn obstacle(source: &SourceStream, rule: &str, partitions: u32, is_compacted: bool) -> Option<String> {
    let keeps_all = rule == ConflictPolicy::All.name();
    if !source.conflicts.is_empty() && source.conflicts != rule {
        return Some(format!(
            "`--conflicts` is `{:.16}` there and `{rule}` here: give both the same rule",
            source.conflicts
        ));
    }
    if keeps_all && is_compacted {
        return Some("the stream is compacted now: run `links merge` with `--conflicts latest`".to_owned());
    }
    if !keeps_all && source.partitions != partitions {
        return Some(format!(
            "the stream has {} partitions there and {partitions} here: add the missing ones",
            source.partitions
        ));
    }
    None
}

fn assign_partitions(merged: &mut StoredSource, source: &SourceStream, count: u32) {
    if merged.obstacle.is_empty() {
        let new = (0..source.partitions.min(SOURCE_PARTITIONS_MAX)).skip(merged.targets.len());
        merged.targets.extend(new.map(|partition| partition % count));
    }
}
