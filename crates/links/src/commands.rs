//! What operators ask of links.

use std::time::Duration;

use liftbridge_broker::{LinkError, LinkRefusal};
use liftbridge_proto::v1::change_link_request::Change;
use liftbridge_proto::v1::{
    ChangeLinkRequest, ChangeLinkResponse, DescribeSourceRequest, LinkAddress, LinkFact, LinkPattern,
    SourceDescription, StoredLink, StoredSource, StoredStream,
};
use liftbridge_types::internal_streams::SCHEMAS;
use liftbridge_types::{SettingDefinition, SettingSection, WrittenAddress, matches_name};

use crate::Links;
use crate::controller::{MatchedStream, matching_pattern};
use crate::facts::{LinkedNames, Outcome};
use crate::rules::conflicts::ConflictPolicy;
use crate::source::PATTERNS_MAX;
use crate::state::State;
use crate::stored::{Link, Stream};
use crate::strays::StrayAction;

const LINKS_MAX: usize = 1000;
const NAME_BYTES_MAX: usize = 64;
/// The most bytes of a link with its patterns.
const LINK_BYTES_MAX: usize = 64 * 1024;

/// What a command tells the operator. There is no fact for a stream to which the command does not apply.
pub(crate) type CommandResult = Result<Vec<LinkFact>, LinkError>;

/// Whether a command changes anything. Only a takeover and a reset have a dry run.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum RunMode {
    Apply,
    DryRun,
}

/// How the operator has chosen a stream.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Selection {
    ExactName,
    Pattern,
}

/// The two ways in which a link copies a stream.
#[derive(Clone, Copy, PartialEq, Eq)]
enum CopyKind {
    Mirror,
    Merge,
}

impl Links {
    /// Carries out an operator's command. A switch and a takeover have only begun when it returns.
    ///
    /// # Errors
    /// When nothing was changed, or only the streams before the one that the error names.
    pub async fn change(&self, request: ChangeLinkRequest) -> Result<ChangeLinkResponse, LinkError> {
        self.check_ready()?;
        let ChangeLinkRequest { name, is_trial, change } = request;
        let mode = if is_trial { RunMode::DryRun } else { RunMode::Apply };
        // Any other change would be carried out, although the client only asks what it would do.
        if mode == RunMode::DryRun && !matches!(change, Some(Change::Takeover(_) | Change::Reset(_))) {
            return Err(LinkRefusal::Unsupported.because("only a takeover and a reset have a dry run"));
        }
        let facts =
            match change.ok_or_else(|| LinkRefusal::Unsupported.because("this server does not know the change"))? {
                Change::Add(address) => self.add(name, address).await?,
                Change::Remove(pattern) => self.remove(self.link(&name)?, &pattern).await?,
                Change::Mirror(options) => self.add_pattern(self.link(&name)?, options, CopyKind::Mirror).await?,
                Change::Merge(options) => self.add_pattern(self.link(&name)?, options, CopyKind::Merge).await?,
                change => return self.change_streams(&name, &change, mode).await,
            };
        Ok(response(facts, Vec::new()))
    }

    /// Carries out a command for each stream that fits `pattern`.
    async fn change_streams(
        &self,
        pattern: &str,
        change: &Change,
        mode: RunMode,
    ) -> Result<ChangeLinkResponse, LinkError> {
        let selection = if pattern.contains('*') { Selection::Pattern } else { Selection::ExactName };
        let streams = self.local().state(|state| {
            let matching = state.streams().iter().filter(|stream| matches_name(pattern, stream.name.as_str()));
            Vec::from_iter(matching.map(|stream| Stream::of(state, stream)))
        });
        // After a failover, a mistyped name must not look like a stream without strays. A pattern may fit none.
        if streams.is_empty() && matches!((change, selection), (Change::Strays(_), Selection::ExactName)) {
            return Err(LinkRefusal::NoStream.because(format_args!("there is no stream `{pattern:.255}`")));
        }
        // The status takes a question to each server, so it is fetched once for all streams.
        let needs_status = matches!(change, Change::Takeover(_)) && mode == RunMode::DryRun;
        let status = if needs_status { self.status().await } else { Vec::new() };

        let mut facts = Vec::new();
        let mut affected = Vec::new();
        for stream in streams {
            let result = match change {
                Change::Takeover(terms) => match mode {
                    RunMode::Apply => self.take_over(&stream, terms).await,
                    RunMode::DryRun => self.plan_takeover(&stream, terms, &status),
                },
                Change::SwitchWithinMs(within) => self.switch(&stream, Duration::from_millis(*within)).await,
                Change::Rejoin(_) => self.rejoin(&stream).await,
                Change::Accept(_) => self.accept(&stream, selection).await,
                Change::Reset(_) => self.reset(&stream, mode).await,
                Change::Strays(false) => self.strays(&stream, StrayAction::List).await,
                Change::Strays(true) => self.strays(&stream, StrayAction::Publish).await,
                Change::Add(_) | Change::Remove(_) | Change::Mirror(_) | Change::Merge(_) => Ok(Vec::new()),
            };
            let of_stream = result.map_err(|error| error.about_stream(stream.name()))?;
            if !of_stream.is_empty() {
                affected.push(stream.name().to_owned());
                facts.extend(of_stream);
            }
        }
        if !affected.is_empty() {
            return Ok(response(facts, affected));
        }

        let subject = match selection {
            Selection::Pattern => format!("no stream that fits `{pattern:.255}`"),
            Selection::ExactName => format!("no stream `{pattern:.255}`"),
        };
        match change {
            Change::Strays(_) => Ok(response(vec![Outcome::NoStrays.to_fact()], Vec::new())),
            Change::Accept(_) => {
                Err(LinkRefusal::NothingToAccept.because(format_args!("{subject} waits for `links accept`")))
            }
            Change::Rejoin(_) => Err(LinkRefusal::NotTakenOver.because(format_args!(
                "{subject} was taken over later by a linked cluster. `links mirror` moves a mirror to any copy"
            ))),
            _ => Err(LinkRefusal::NotAMirror.because(format_args!("{subject} is a mirror"))),
        }
    }

    /// Adds a link, or gives it a new address.
    async fn add(&self, name: String, address: LinkAddress) -> CommandResult {
        // The name is that of a folder, and a part of each origin.
        let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
        if !is_plain || !(1..=NAME_BYTES_MAX).contains(&name.len()) {
            return Err(LinkRefusal::BadName
                .because(format_args!("the name of a link has 1 to {NAME_BYTES_MAX} letters, digits, `-` and `_`")));
        }
        if let Some(wrong) =
            address.servers.iter().chain(address.routes.values()).find(|it| WrittenAddress::parse(it).is_err())
        {
            return Err(LinkRefusal::Invalid.because(format_args!("`{wrong:.255}` is not HOST:PORT")));
        }

        let mut link = self.link(&name).unwrap_or_else(|_| Link { name, ..Link::default() });
        if link.version == 0 && self.links().len() >= LINKS_MAX {
            return Err(LinkRefusal::TooMany.because(format_args!("a cluster has at most {LINKS_MAX} links")));
        }
        link.stored.address = Some(address);

        // The address may be mistyped, so an unreachable source is a refusal, which the client does not retry.
        let cluster_id = match self.new_remote(&link).describe(DescribeSourceRequest::default()).await {
            Ok(described) => described.cluster_id,
            Err(status) if status.state == State::Waiting => {
                return Err(LinkRefusal::SourceUnreachable.because(status.detail));
            }
            Err(status) => return Err(status.into()),
        };
        if cluster_id == self.broker.cluster_id() {
            return Err(LinkRefusal::WrongCluster.because("that is this cluster"));
        }

        // A stream names its source by the id of the cluster, so that id must lead to one link.
        if let Some(other) = self.link_to(&cluster_id).filter(|other| other.name != link.name) {
            return Err(
                LinkRefusal::Exists.because(format_args!("the link `{}` leads to that cluster already", other.name))
            );
        }

        let fact = Outcome::LinkAdded { link: &link.name, cluster_id: &cluster_id }.to_fact();
        link.stored.cluster_id = cluster_id;
        self.put_bounded(link).await?;
        Ok(vec![fact])
    }

    async fn put_bounded(&self, link: Link) -> Result<(), LinkError> {
        let patterns = link.stored.mirrors.iter().chain(&link.stored.merges).filter(|it| it.pattern.contains('*'));
        if patterns.count() > PATTERNS_MAX || prost::Message::encoded_len(&link.stored) > LINK_BYTES_MAX {
            return Err(LinkRefusal::TooMany.because(format_args!(
                "a link has at most {PATTERNS_MAX} patterns with a `*`, and {LINK_BYTES_MAX} bytes"
            )));
        }
        self.put_link(link).await
    }

    /// Removes a pattern, or the whole link if `pattern` is empty. Merges end. Mirrors stay read-only until a takeover.
    async fn remove(&self, mut link: Link, pattern: &str) -> CommandResult {
        let before = link.clone();
        let cluster_id = &before.stored.cluster_id;
        let is_whole_link = pattern.is_empty();
        let mut streams = self.linked_streams();
        streams.retain(|stream| stream.sources_in(cluster_id).next().is_some());
        // Without its link, a switch could neither finish nor open its source again.
        if let Some(stream) = streams.iter().find(|it| it.stored.handover.is_some()) {
            return Err(LinkRefusal::ChangingWriter
                .because(format_args!("`{}` is changing its writer: wait for that", stream.name())));
        }

        link.stored.mirrors.retain(|it| it.pattern != pattern);
        link.stored.merges.retain(|it| it.pattern != pattern);
        if is_whole_link {
            link.stored = StoredLink::default();
        } else if link == before {
            return Err(LinkRefusal::NoPattern.because(format_args!("the link has no pattern `{pattern:.255}`")));
        }
        self.put_link(link).await?;
        if is_whole_link {
            for stream in self.linked_streams().iter().filter(|it| it.stored.rival.is_some()) {
                self.update_stream(stream.name(), |stored| self.forget_unlinked_competing_source(stored)).await?;
            }
        }

        let is_removed = |source: &StoredSource| {
            source.cluster_id == *cluster_id
                && (is_whole_link || source.options.as_ref().is_some_and(|it| it.pattern == pattern))
        };
        let end_merges = |stored: &mut StoredStream| {
            stored.merged.retain(|source| !is_removed(source));
            if stored.merged.is_empty() {
                stored.conflicts.clear();
            }
        };
        let mut facts = Vec::new();
        for linked in &streams {
            let stream = linked.name();
            if linked.stored.merged.iter().any(is_removed) {
                self.update_stream(stream, end_merges).await?;
                facts.push(Outcome::MergeEnded { stream }.to_fact());
            } else if linked.stored.mirrored.as_ref().is_some_and(is_removed) {
                let outcome = if is_whole_link {
                    Outcome::MirrorWithoutLink { stream }
                } else {
                    Outcome::MirrorWithoutPattern { stream }
                };
                facts.push(outcome.to_fact());
            }
        }
        facts.push(Outcome::Removed { link: &before.name }.to_fact());
        Ok(facts)
    }

    pub(crate) async fn describe_source(&self, link: &Link, pattern: &str) -> Result<SourceDescription, LinkError> {
        let request = DescribeSourceRequest { patterns: vec![pattern.to_owned()], known_version: 0 };
        Ok(self.remote(link).describe(request).await?)
    }

    /// Adds a pattern. A stream that it names exactly is linked at once, so the operator sees a refusal.
    async fn add_pattern(&self, mut link: Link, options: LinkPattern, kind: CopyKind) -> CommandResult {
        check_options(&options, kind)?;
        let others = if kind == CopyKind::Merge { &link.stored.mirrors } else { &link.stored.merges };
        if others.iter().any(|it| it.pattern == options.pattern) {
            return Err(
                LinkRefusal::Exists.because("the link has that pattern for the other kind of copy: remove it first")
            );
        }

        let cluster = self.describe_source(&link, &options.pattern).await?;
        let mut facts = Vec::new();
        // The streams that exist now are older than the pattern, whatever the two clocks say.
        let newest = cluster.streams.iter().map(|it| it.identity.saturating_add(1)).max();
        let options = LinkPattern { since: self.local().now().as_nanos().max(newest.unwrap_or_default()), ..options };
        for stream in cluster.streams.iter().filter(|it| matching_pattern(std::slice::from_ref(&options), it).is_some())
        {
            let matched = MatchedStream { cluster: &cluster, stream, options: &options };
            let name = matched.local_name();
            let is_linked = self
                .stream(&name)
                .is_some_and(|own| own.sources_in(&cluster.cluster_id).any(|it| it.identity == stream.identity));
            if is_linked || stream.name == options.pattern {
                self.link_stream(&name, matched, kind).await.map_err(|error| error.about_stream(&name))?;
            }
            let names = LinkedNames { stream: &name, link: &link.name, source_stream: &stream.name };
            facts.push(Outcome::Linked(names).to_fact());
        }
        if facts.is_empty() {
            facts.push(Outcome::NothingMatched { link: &link.name }.to_fact());
        }

        let patterns = if kind == CopyKind::Merge { &mut link.stored.merges } else { &mut link.stored.mirrors };
        patterns.retain(|it| it.pattern != options.pattern);
        patterns.push(options);
        self.put_bounded(link).await?;
        Ok(facts)
    }

    async fn link_stream(&self, name: &str, matched: MatchedStream<'_>, kind: CopyKind) -> Result<(), LinkError> {
        if kind == CopyKind::Merge {
            return self.add_merge(name, matched).await;
        }
        if matched.stream.name == SCHEMAS.name {
            self.local().schemas_stream().await?;
        }
        match self.stream(name) {
            Some(own) => self.adopt_mirror(own, matched).await,
            None if self.identities().contains(&matched.stream.identity) => {
                Err(LinkRefusal::Exists.because("the stream is here under another name"))
            }
            None => self.create_mirror(name, matched).await,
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

fn response(facts: Vec<LinkFact>, streams: Vec<String>) -> ChangeLinkResponse {
    ChangeLinkResponse { lines: facts.iter().map(|fact| fact.text.clone()).collect(), streams, facts }
}
