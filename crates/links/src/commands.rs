//! What operators ask of links.

use std::time::Duration;

use liftbridge_broker::LinkError;
use liftbridge_proto::v1::change_link_request::Change;
use liftbridge_proto::v1::{
    ChangeLinkRequest, ChangeLinkResponse, DescribeSourceRequest, LinkAddress, LinkPattern, SourceDescription,
    StoredLink, StoredSource,
};
use liftbridge_types::internal_streams::SCHEMAS;
use liftbridge_types::{SettingDefinition, SettingSection, WrittenAddress, matches_name};

use crate::Links;
use crate::controller::{MatchedStream, matching_pattern, refused};
use crate::rules::conflicts::ConflictPolicy;
use crate::source::PATTERNS_MAX;
use crate::stored::{Link, Stream};

const LINKS_MAX: usize = 1000;
const NAME_BYTES_MAX: usize = 64;
/// The most bytes of a link with its patterns.
const LINK_BYTES_MAX: usize = 64 * 1024;

impl Links {
    /// Carries out an operator's command. A switch and a takeover have only begun when it returns.
    ///
    /// # Errors
    /// When nothing was changed, or only the streams before the one that the error names.
    pub async fn change(&self, request: ChangeLinkRequest) -> Result<ChangeLinkResponse, LinkError> {
        self.check_ready()?;
        let ChangeLinkRequest { name, is_trial, change } = request;
        let said = |lines| ChangeLinkResponse { lines, streams: Vec::new() };
        let change = match change.ok_or_else(|| refused("this server does not know the change"))? {
            Change::Add(address) => return self.add(name, address).await.map(said),
            Change::Remove(pattern) => return self.remove(self.link(&name)?, &pattern).await.map(said),
            Change::Mirror(options) => return self.add_pattern(self.link(&name)?, options, false).await.map(said),
            Change::Merge(options) => return self.add_pattern(self.link(&name)?, options, true).await.map(said),
            change => change,
        };
        let (is_pattern, mut answer) = (name.contains('*'), ChangeLinkResponse::default());
        let streams = self.local().state(|state| {
            Vec::from_iter(
                state
                    .streams()
                    .iter()
                    .filter(|it| matches_name(&name, it.name.as_str()))
                    .map(|it| Stream::of(state, it)),
            )
        });
        let status = if matches!(change, Change::Takeover(_)) && is_trial { self.status().await } else { Vec::new() };
        for stream in streams {
            let lines = match &change {
                Change::Takeover(terms) => {
                    self.take_over(&stream, terms.skip_offsets, is_trial.then_some(&status)).await
                }
                Change::SwitchWithinMs(within) => self.switch(&stream, Duration::from_millis(*within)).await,
                Change::Rejoin(_) => self.rejoin(&stream).await,
                Change::Accept(_) => self.accept(&stream, is_pattern).await,
                Change::Reset(_) => self.reset(&stream, is_trial).await,
                Change::Strays(publishes) => self.strays(&stream, *publishes).await,
                Change::Add(_) | Change::Remove(_) | Change::Mirror(_) | Change::Merge(_) => Ok(Vec::new()),
            };
            let lines = lines.map_err(|error| match error {
                LinkError::Refused(reason) => refused(format_args!("`{}`: {reason}", stream.name())),
                error => error,
            })?;
            answer.streams.extend((!lines.is_empty()).then(|| stream.name().to_owned()));
            answer.lines.extend(lines);
        }
        if answer.streams.is_empty() {
            let subject = if is_pattern { "no stream that fits" } else { "no stream" };
            let missing = match change {
                Change::Strays(_) => return Ok(said(vec!["There are no strays.".to_owned()])),
                Change::Accept(_) => "waits for `links accept`",
                Change::Rejoin(_) => {
                    "was taken over later by a linked cluster. `links mirror` moves a mirror to any copy"
                }
                _ => "is a mirror",
            };
            return Err(refused(format_args!("{subject} `{name:.255}` {missing}")));
        }
        Ok(answer)
    }

    /// Adds a link, or gives it a new address.
    async fn add(&self, name: String, address: LinkAddress) -> Result<Vec<String>, LinkError> {
        // The name is that of a folder, and a part of each origin.
        let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
        if !is_plain || !(1..=NAME_BYTES_MAX).contains(&name.len()) {
            return Err(refused(format_args!(
                "the name of a link has 1 to {NAME_BYTES_MAX} letters, digits, `-` and `_`"
            )));
        }
        if let Some(wrong) =
            address.servers.iter().chain(address.routes.values()).find(|it| WrittenAddress::parse(it).is_err())
        {
            return Err(refused(format_args!("`{wrong:.255}` is not HOST:PORT")));
        }
        let mut link = self.link(&name).unwrap_or_else(|_| Link { name, ..Link::default() });
        if link.version == 0 && self.links().len() >= LINKS_MAX {
            return Err(refused(format_args!("a cluster has at most {LINKS_MAX} links")));
        }
        link.stored.address = Some(address);
        let cluster_id = self
            .new_remote(&link)
            .describe(DescribeSourceRequest::default())
            .await
            .map_err(|it| refused(it.detail))?
            .cluster_id;
        if cluster_id == self.broker.cluster_id() {
            return Err(refused("that is this cluster"));
        }
        if let Some(other) = self.link_to(&cluster_id).filter(|other| other.name != link.name) {
            return Err(refused(format_args!("the link `{}` leads to that cluster already", other.name)));
        }
        let line = format!("The link `{}` leads to the cluster {cluster_id}.", link.name);
        link.stored.cluster_id = cluster_id;
        self.put_bounded(link).await.map(|()| vec![line])
    }

    async fn put_bounded(&self, link: Link) -> Result<(), LinkError> {
        let patterns = link.stored.mirrors.iter().chain(&link.stored.merges).filter(|it| it.pattern.contains('*'));
        if patterns.count() > PATTERNS_MAX || prost::Message::encoded_len(&link.stored) > LINK_BYTES_MAX {
            return Err(refused(format_args!(
                "a link has at most {PATTERNS_MAX} patterns with a `*`, and {LINK_BYTES_MAX} bytes"
            )));
        }
        self.put_link(link).await
    }

    /// Removes a pattern or the whole link. Merges end. Mirrors stay read-only until a takeover.
    async fn remove(&self, mut link: Link, pattern: &str) -> Result<Vec<String>, LinkError> {
        let (cluster_id, before, mut lines) = (link.stored.cluster_id.clone(), link.stored.clone(), Vec::new());
        let streams =
            Vec::from_iter(self.linked_streams().into_iter().filter(|it| it.sources_in(&cluster_id).next().is_some()));
        if let Some(stream) = streams.iter().find(|it| it.stored.handover.is_some()) {
            return Err(refused(format_args!("`{}` is changing its writer: wait for that", stream.name())));
        }
        for patterns in [&mut link.stored.mirrors, &mut link.stored.merges] {
            patterns.retain(|it| it.pattern != pattern);
        }
        if pattern.is_empty() {
            link.stored = StoredLink::default();
        } else if link.stored == before {
            return Err(refused(format_args!("the link has no pattern `{pattern:.255}`")));
        }
        self.put_link(link).await?;
        for stream in self.linked_streams().iter().filter(|it| pattern.is_empty() && it.stored.rival.is_some()) {
            self.change_stream(stream.name(), |it| {
                it.stored.rival.take_if(|rival| rival.cluster_id == cluster_id);
                Ok(())
            })
            .await?;
        }
        let goes = |it: &StoredSource| {
            it.cluster_id == cluster_id
                && (pattern.is_empty() || it.options.as_ref().is_some_and(|it| it.pattern == pattern))
        };
        for stream in streams {
            if stream.stored.merged.iter().any(goes) {
                let changed = self.change_stream(stream.name(), |it| {
                    it.stored.merged.retain(|it| !goes(it));
                    it.stored.conflicts.truncate(if it.stored.merged.is_empty() { 0 } else { usize::MAX });
                    Ok(())
                });
                lines.push(format!("`{}` is not merged any more.", changed.await?.name()));
            } else if stream.stored.mirrored.as_ref().is_some_and(goes) {
                let advice = if pattern.is_empty() {
                    "Open it with `links takeover`, or delete it"
                } else {
                    "It copies on until it is deleted"
                };
                lines.push(format!("`{}` is still a mirror. {advice}.", stream.name()));
            }
        }
        lines.push("Removed.".to_owned());
        Ok(lines)
    }

    pub(crate) async fn describe_source(&self, link: &Link, pattern: &str) -> Result<SourceDescription, LinkError> {
        let request = DescribeSourceRequest { patterns: vec![pattern.to_owned()], known_version: 0 };
        Ok(self.remote(link).describe(request).await?)
    }

    /// Adds a pattern. A stream that it names exactly is linked at once, so the operator sees a refusal.
    async fn add_pattern(
        &self,
        mut link: Link,
        options: LinkPattern,
        is_merge: bool,
    ) -> Result<Vec<String>, LinkError> {
        check_options(&options, is_merge)?;
        let others = if is_merge { &link.stored.mirrors } else { &link.stored.merges };
        if others.iter().any(|it| it.pattern == options.pattern) {
            return Err(refused("the link has that pattern for the other kind of copy: remove it first"));
        }
        let (cluster, mut lines) = (self.describe_source(&link, &options.pattern).await?, Vec::new());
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
                self.link_stream(&name, matched, is_merge).await.map_err(|error| match error {
                    LinkError::Refused(reason) => refused(format_args!("`{name}`: {reason}")),
                    error => error,
                })?;
            }
            lines.push(format!("{}/{} -> {name}", link.name, stream.name));
        }
        if lines.is_empty() {
            lines.push("The source has no such stream that the link may read. Later ones will be copied.".to_owned());
        }
        let patterns = if is_merge { &mut link.stored.merges } else { &mut link.stored.mirrors };
        patterns.retain(|it| it.pattern != options.pattern);
        patterns.push(options);
        self.put_bounded(link).await.map(|()| lines)
    }

    async fn link_stream(&self, name: &str, matched: MatchedStream<'_>, is_merge: bool) -> Result<(), LinkError> {
        if is_merge {
            return self.add_merge(name, matched).await;
        }
        if matched.stream.name == SCHEMAS.name {
            self.local().schemas_stream().await?;
        }
        match self.stream(name) {
            Some(own) => self.adopt_mirror(own, matched).await,
            None if self.identities().contains(&matched.stream.identity) => {
                Err(refused("the stream is here under another name"))
            }
            None => self.create_mirror(name, matched).await,
        }
    }
}

fn check_options(options: &LinkPattern, is_merge: bool) -> Result<(), LinkError> {
    let is_one = !options.pattern.contains('*');
    if options.pattern.is_empty() || options.pattern == SCHEMAS.name && !options.rename.is_empty() {
        return Err(refused("name the streams of the source; `__schemas` keeps its name"));
    }
    if !options.rename.is_empty() && !options.rename.contains('%') && !is_one && !is_merge {
        return Err(refused("`--as` needs a `%` for the name in the source"));
    }
    if !options.conflicts.is_empty() && (!is_merge || ConflictPolicy::from_name(&options.conflicts).is_none()) {
        return Err(refused("`--conflicts` is for merges, and is `all`, `latest` or `report`"));
    }
    for name in &options.own_settings {
        // A check also has the names of other products, and those would still follow.
        if SettingDefinition::named(name).map_err(refused)?.section == SettingSection::SchemaChecks {
            return Err(refused(format!("`{name}` always follows the source")));
        }
    }
    Ok(())
}
