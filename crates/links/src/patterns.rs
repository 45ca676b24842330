//! `links mirror` and `links merge`: adds a pattern to a link.

use std::collections::BTreeSet;
use std::time::Duration;

use liftbridge_broker::{LinkError, LinkRefusal};
use liftbridge_proto::v1::{LinkFact, LinkPattern, SourceDescription, SourceStream};
use liftbridge_types::internal_streams::SCHEMAS;
use liftbridge_types::{SettingDefinition, SettingSection, Timestamp, matches_name};

use crate::Links;
use crate::commands::CommandResult;
use crate::concurrently::concurrently;
use crate::controller::choosing::{Chooser, Verdict};
use crate::controller::{MatchedStream, matching_pattern};
use crate::facts::{FactKind, LinkedNames, Outcome, fact};
use crate::rules::conflicts::ConflictPolicy;
use crate::rules::names;
use crate::stored::{CopyKind, Link};

/// The most patterns of one `--exclude`. Each is held against each stream.
const EXCLUDED_MAX: usize = 64;
/// How far the time of `--start` may be ahead of the clocks of both clusters.
const START_LEAD_MAX: Duration = Duration::from_mins(1);

/// A pattern that is being added, and what it does to the streams that exist now.
struct NewPattern<'a> {
    links: &'a Links,
    /// It has the pattern already.
    link: &'a Link,
    cluster: &'a SourceDescription,
    chooser: Chooser<'a>,
    options: &'a LinkPattern,
    kind: CopyKind,
}

impl NewPattern<'_> {
    /// Returns a fact for each stream that the pattern fits, and for each that comes along.
    async fn apply(&self) -> CommandResult {
        let all = &self.cluster.streams;
        let fits = |stream: &SourceStream| matches_name(&self.options.pattern, &stream.name);
        let fitting = Vec::from_iter(all.iter().filter(|it| fits(it)));
        let mut facts = self.apply_to_all(&fitting).await?;
        if self.kind == CopyKind::Mirror {
            let linked = fitting.iter().zip(&facts).filter(|(_, fact)| FactKind::of(fact) == Some(FactKind::Linked));
            let names = BTreeSet::from_iter(linked.flat_map(|(stream, _)| &stream.queue_targets));
            let comes_along = |it: &&SourceStream| names.contains(&it.name) && !fits(it) && self.taker(it).is_none();
            let targets = Vec::from_iter(all.iter().filter(comes_along));
            facts.extend(self.apply_to_all(&targets).await?);
        }
        Ok(facts)
    }

    async fn apply_to_all(&self, streams: &[&SourceStream]) -> CommandResult {
        if self.options.rename.is_empty() || self.options.rename.contains('%') {
            let applying = concurrently(streams.iter().map(|stream| self.apply_to(stream)));
            return applying.await.into_iter().collect();
        }
        // Merges into one stream take turns, because each changes the same entry.
        let mut facts = Vec::new();
        for stream in streams {
            facts.push(self.apply_to(stream).await?);
        }
        Ok(facts)
    }

    /// Links a stream that is named exactly, and gives the options to a linked one. The controller links the others.
    async fn apply_to(&self, stream: &SourceStream) -> Result<LinkFact, LinkError> {
        let options = self.chooser.options_for(self.options, stream, self.kind);
        let matched = MatchedStream { cluster: self.cluster, stream, options: &options };
        let name = matched.local_name();
        let names = LinkedNames { stream: &name, link: &self.link.name, source_stream: &stream.name };
        let verdict = self.chooser.verdict(matched, self.kind);
        if names::is_excluded(&options, &stream.name) {
            return Ok(excluded(names, &verdict, self.kind));
        }

        let taker = self.taker(stream);
        if taker.is_none() && matches_name(&options.pattern, &stream.name) {
            return Ok(not_linked(
                FactKind::Skipped,
                names,
                "each cluster has its own, so only its exact name takes it",
            ));
        }
        if verdict == Verdict::Linked || stream.name == options.pattern {
            self.links
                .link_stream(self.link, &name, matched, self.kind)
                .await
                .map_err(|error| error.about_stream(&name))?;
            return Ok(Outcome::Linked(names).to_fact());
        }
        if let Some(other) = taker.filter(|it| it.pattern != options.pattern) {
            return Ok(not_linked(FactKind::Skipped, names, &format!("the pattern `{}` goes first", other.pattern)));
        }
        Ok(match verdict {
            Verdict::Skipped(reason) => not_linked(FactKind::Skipped, names, &reason),
            Verdict::Blocked(reason) => not_linked(FactKind::NotLinked, names, &reason),
            Verdict::New | Verdict::Linked => match self.links.check_copy(&name, matched, self.kind) {
                Ok(()) => Outcome::Linked(names).to_fact(),
                Err(error) => not_linked(FactKind::NotLinked, names, &error.to_string()),
            },
        })
    }

    /// The pattern of the link by which the controller takes a stream.
    fn taker(&self, stream: &SourceStream) -> Option<&LinkPattern> {
        let stored = &self.link.stored;
        matching_pattern(&stored.merges, stream).or_else(|| matching_pattern(&stored.mirrors, stream))
    }
}

fn not_linked(kind: FactKind, names: LinkedNames<'_>, reason: &str) -> LinkFact {
    about_source(kind, names, &format!("is left out: {reason}"))
}

fn excluded(names: LinkedNames<'_>, verdict: &Verdict, kind: CopyKind) -> LinkFact {
    let text = match kind {
        _ if *verdict != Verdict::Linked => "is excluded",
        CopyKind::Mirror => "is excluded, but its mirror goes on until it is deleted here",
        CopyKind::Merge => "is excluded, but its merge goes on: `links remove` the pattern, and add it again",
    };
    about_source(FactKind::Excluded, names, text)
}

fn about_source(kind: FactKind, LinkedNames { stream, link, source_stream }: LinkedNames<'_>, text: &str) -> LinkFact {
    LinkFact {
        link: link.to_owned(),
        stream: stream.to_owned(),
        source_stream: source_stream.to_owned(),
        ..fact(kind, format_args!("{link}/{source_stream} {text}"))
    }
}

impl Links {
    /// Adds a pattern. A stream that it names exactly is linked at once, so the operator sees a refusal.
    pub(crate) async fn add_pattern(&self, mut link: Link, options: LinkPattern, kind: CopyKind) -> CommandResult {
        check_options(&options, kind)?;
        check_selection(&options, kind)?;
        if has_start(&options) || options.follows_deletes || !options.excluded.is_empty() {
            self.local().check_failover_level()?;
        }
        let others = if kind == CopyKind::Merge { &link.stored.mirrors } else { &link.stored.merges };
        if others.iter().any(|it| it.pattern == options.pattern) {
            return Err(
                LinkRefusal::Exists.because("the link has that pattern for the other kind of copy: remove it first")
            );
        }

        let cluster = self.describe_source(&link, &options.pattern).await?;
        let options = options_to_store(options, &cluster, self.local().now())?;
        let patterns = if kind == CopyKind::Merge { &mut link.stored.merges } else { &mut link.stored.mirrors };
        patterns.retain(|it| it.pattern != options.pattern);
        patterns.push(options.clone());

        let chooser = Chooser::new(self, &cluster);
        let pattern = NewPattern { links: self, link: &link, cluster: &cluster, chooser, options: &options, kind };
        let mut facts = pattern.apply().await?;
        if facts.is_empty() {
            facts.push(Outcome::NothingMatched { link: &link.name }.to_fact());
        }
        self.put_bounded(link.clone()).await?;
        Ok(facts)
    }

    pub(crate) async fn link_stream(
        &self,
        link: &Link,
        name: &str,
        matched: MatchedStream<'_>,
        kind: CopyKind,
    ) -> Result<(), LinkError> {
        if kind == CopyKind::Merge {
            return self.add_merge(link, name, matched).await;
        }
        if matched.stream.name == SCHEMAS.name {
            self.local().schemas_stream().await?;
        }
        match self.stream(name) {
            Some(own) => self.adopt_mirror(own, matched).await,
            None if self.identities().contains(&matched.stream.identity) => {
                Err(LinkRefusal::Exists.because("the stream is here under another name"))
            }
            None => {
                let Err(error) = self.create_mirror(link, name, matched).await else { return Ok(()) };
                // The controller may have created it first, for a queue or for another pattern.
                let own = self.stream(name).ok_or(error)?;
                self.adopt_mirror(own, matched).await
            }
        }
    }
}

fn check_options(options: &LinkPattern, kind: CopyKind) -> Result<(), LinkError> {
    let is_one = !options.pattern.contains('*');
    if options.pattern.is_empty() || options.pattern == SCHEMAS.name && !options.rename.is_empty() {
        return Err(LinkRefusal::Invalid.because("name the streams of the source; `__schemas` keeps its name"));
    }
    if !options.rename.is_empty() && !options.rename.contains('%') && !is_one && kind == CopyKind::Mirror {
        return Err(LinkRefusal::Invalid.because("`--as` needs a `%` for the name in the source"));
    }
    if !options.conflicts.is_empty()
        && (kind == CopyKind::Mirror || ConflictPolicy::from_name(&options.conflicts).is_none())
    {
        return Err(LinkRefusal::Invalid.because("`--conflicts` is for merges, and is `all`, `latest` or `report`"));
    }
    for name in &options.own_settings {
        // A check also has the names of other products, and those would still follow.
        if SettingDefinition::named(name).map_err(|error| LinkRefusal::Invalid.because(error))?.section
            == SettingSection::SchemaChecks
        {
            return Err(LinkRefusal::Invalid.because(format!("`{name}` always follows the source")));
        }
    }
    Ok(())
}

fn has_start(options: &LinkPattern) -> bool {
    options.starts_at_end || options.start_time.is_some()
}

/// Checks the options that leave streams or messages out.
fn check_selection(options: &LinkPattern, kind: CopyKind) -> Result<(), LinkError> {
    if options.excluded.len() > EXCLUDED_MAX {
        return Err(LinkRefusal::TooMany.because(format_args!("`--exclude` has at most {EXCLUDED_MAX} patterns")));
    }
    if names::is_excluded(options, &options.pattern) {
        return Err(LinkRefusal::Invalid.because("`--exclude` leaves out all that the pattern fits"));
    }
    if options.follows_deletes && kind == CopyKind::Merge {
        return Err(LinkRefusal::Invalid.because("`--follow-deletes` is for mirrors: a merge has other offsets"));
    }
    if has_start(options) && options.pattern == SCHEMAS.name {
        return Err(LinkRefusal::Invalid.because("the registry needs all of `__schemas`: leave out `--start`"));
    }
    Ok(())
}

/// Fixes the times of a pattern, so that it means the same messages after each restart.
fn options_to_store(
    mut options: LinkPattern,
    source: &SourceDescription,
    now: Timestamp,
) -> Result<LinkPattern, LinkError> {
    if source.time.is_none() && (options.starts_at_end || options.follows_deletes) {
        return Err(LinkRefusal::FeatureLevel.because(
            "the source is too old for `--follow-deletes` and for a start at its end: upgrade it. A start at a time \
             works",
        ));
    }
    let source_time = source.time.unwrap_or(now.as_nanos());
    if std::mem::take(&mut options.starts_at_end) {
        options.start_time = Some(source_time);
    }
    if let Some(start) = options.start_time {
        if Timestamp::from_nanos(start).since(now.max(Timestamp::from_nanos(source_time))) > START_LEAD_MAX {
            return Err(LinkRefusal::Invalid.because("the time of `--start` is in the future"));
        }
        options.start_time = Some(start.min(source_time));
    }

    // The streams that exist now are older than the pattern, whatever the two clocks say.
    let newest = source.streams.iter().map(|it| it.identity.saturating_add(1)).max();
    options.since = source_time.max(newest.unwrap_or_default());
    Ok(options)
}
