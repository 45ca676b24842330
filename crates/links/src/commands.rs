//! What operators ask of links.

use liftbridge_boxed::boxed;
use liftbridge_broker::{LinkError, LinkRefusal};
use liftbridge_proto::v1::change_link_request::Change;
use liftbridge_proto::v1::failover_terms::Kind;
use liftbridge_proto::v1::{
    ChangeLinkRequest, ChangeLinkResponse, DescribeSourceRequest, FailoverTerms, LinkAddress, LinkFact,
    SourceDescription, StoredLink, StoredSource,
};
use liftbridge_types::{WrittenAddress, matches_name};

use crate::Links;
use crate::concurrently::concurrently;
use crate::facts::{FactKind, Outcome, fact};
use crate::group_names::queue_label;
use crate::rules::origins;
use crate::source::PATTERNS_MAX;
use crate::state::State;
use crate::stored::{CopyKind, Link, Stream};
use crate::strays::StrayAction;

const LINKS_MAX: usize = 1000;
/// The most streams that an error names.
const LISTED_STREAMS_MAX: usize = 10;
const NAME_BYTES_MAX: usize = 64;
/// The most bytes of a link with its patterns.
const LINK_BYTES_MAX: usize = 64 * 1024;

/// What a command tells the operator. There is no fact for a stream to which the command does not apply.
pub(crate) type CommandResult = Result<Vec<LinkFact>, LinkError>;

/// Whether a command changes anything. Only a failover and a reset have a dry run.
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

impl Links {
    /// Carries out an operator's command. A switch and a takeover have only begun when it returns.
    ///
    /// # Errors
    /// When it is refused. If it has done a part of its work, the error says what is left.
    #[boxed]
    pub async fn change(&self, request: ChangeLinkRequest) -> Result<ChangeLinkResponse, LinkError> {
        self.check_ready()?;
        let ChangeLinkRequest { name, is_trial, change } = request;
        let mode = if is_trial { RunMode::DryRun } else { RunMode::Apply };
        // Any other change would be carried out, although the client only asks what it would do.
        if mode == RunMode::DryRun
            && !matches!(change, Some(Change::Takeover(_) | Change::Failover(_) | Change::Reset(_)))
        {
            return Err(LinkRefusal::Unsupported.because("only a failover and a reset have a dry run"));
        }
        let facts = match change
            .ok_or_else(|| LinkRefusal::Unsupported.because("this server does not know the change"))?
        {
            Change::Add(address) => self.add(name, address).await?,
            Change::Remove(pattern) => self.remove(self.link(&name)?, &pattern).await?,
            Change::Mirror(options) | Change::ExtendedMirror(options) => {
                self.add_pattern(self.link(&name)?, options, CopyKind::Mirror).await?
            }
            Change::Merge(options) | Change::ExtendedMerge(options) => {
                self.add_pattern(self.link(&name)?, options, CopyKind::Merge).await?
            }
            Change::Takeover(terms) => return self.fail_over(&name, &usual_terms(Kind::Takeover(terms)), mode).await,
            Change::SwitchWithinMs(within) => {
                return self.fail_over(&name, &usual_terms(Kind::SwitchWithinMs(within)), mode).await;
            }
            Change::Failover(terms) => return self.fail_over(&name, &terms, mode).await,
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
        if streams.is_empty()
            && matches!((change, selection), (Change::Strays(_) | Change::DiscardStrays(_), Selection::ExactName))
        {
            return Err(LinkRefusal::NoStream.because(format_args!("there is no stream `{pattern:.255}`")));
        }
        let facts = match change {
            Change::Strays(false) => self.strays_of_all(&streams, StrayAction::List, selection).await?,
            Change::Strays(true) => self.strays_of_all(&streams, StrayAction::Publish, selection).await?,
            Change::DiscardStrays(_) => self.strays_of_all(&streams, StrayAction::Discard, selection).await?,
            Change::ResumeQueues(_) => {
                gather(&streams, concurrently(streams.iter().map(|it| self.resume_queues(it))).await)?
            }
            Change::Rejoin(_) => self.rejoin_all(&streams, selection).await?,
            Change::Accept(_) => {
                gather(&streams, concurrently(streams.iter().map(|it| self.accept(it, selection))).await)?
            }
            Change::Reset(_) => self.reset_all(&streams, mode, selection).await?,
            _ => Vec::new(),
        };
        if !facts.is_empty() {
            let mut affected = Vec::from_iter(facts.iter().map(|fact| fact.stream.clone()));
            affected.retain(|name| !name.is_empty());
            affected.sort();
            affected.dedup();
            return Ok(response(facts, affected));
        }

        let subject = match selection {
            Selection::Pattern => format!("no stream that fits `{pattern:.255}`"),
            Selection::ExactName => format!("no stream `{pattern:.255}`"),
        };
        match change {
            Change::Strays(_) | Change::DiscardStrays(_) => Ok(response(vec![Outcome::NoStrays.to_fact()], Vec::new())),
            Change::Accept(_) => {
                Err(LinkRefusal::NothingToAccept.because(format_args!("{subject} waits for `links accept`")))
            }
            Change::ResumeQueues(_) => {
                Err(LinkRefusal::NothingToAccept.because(format_args!("{subject} has a queue that has moved")))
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

    pub(crate) async fn put_bounded(&self, link: Link) -> Result<(), LinkError> {
        let patterns = link.stored.mirrors.iter().chain(&link.stored.merges).filter(|it| it.pattern.contains('*'));
        if patterns.count() > PATTERNS_MAX || prost::Message::encoded_len(&link.stored) > LINK_BYTES_MAX {
            return Err(LinkRefusal::TooMany.because(format_args!(
                "a link has at most {PATTERNS_MAX} patterns with a `*`, and {LINK_BYTES_MAX} bytes"
            )));
        }
        self.put_link(link).await
    }

    /// Removes a pattern, or the whole link if `pattern` is empty. Merges end. Mirrors stay read-only until a takeover.
    ///
    /// The patterns go first, so that the metadata refuses each merge that the link's controller would still add. The
    /// link goes last, so that a command which has failed in between can be repeated.
    async fn remove(&self, link: Link, pattern: &str) -> CommandResult {
        let is_whole_link = pattern.is_empty();
        let is_removed = |source: &StoredSource| {
            source.cluster_id == link.stored.cluster_id
                && (is_whole_link || source.options.as_ref().is_some_and(|it| it.pattern == pattern))
        };
        let streams = self.streams_copied_by(&link);
        // Without its link, a switch could neither finish nor open its source again.
        if let Some(stream) = streams.iter().find(|it| it.stored.handover.is_some()) {
            return Err(LinkRefusal::ChangingWriter
                .because(format_args!("`{}` is changing its writer: wait for that", stream.name())));
        }

        let mut without_patterns = link.clone();
        without_patterns.stored.mirrors.retain(|it| !is_whole_link && it.pattern != pattern);
        without_patterns.stored.merges.retain(|it| !is_whole_link && it.pattern != pattern);
        if without_patterns != link {
            self.put_link(without_patterns).await?;
        } else if !is_whole_link && !streams.iter().any(|it| it.stored.merged.iter().any(is_removed)) {
            return Err(LinkRefusal::NoPattern.because(format_args!("the link has no pattern `{pattern:.255}`")));
        }

        // It is read before the streams, so that a pattern which is added meanwhile makes the removal stale.
        let present = self.link(&link.name)?;
        let mut facts = Vec::new();
        for linked in self.streams_copied_by(&link) {
            let stream = linked.name();
            if linked.stored.merged.iter().any(is_removed) {
                self.update_stream(stream, |stored| origins::end_merges(stored, is_removed)).await?;
                facts.push(Outcome::MergeEnded { stream }.to_fact());
                facts.extend(self.jobs_left_to(&link.name, stream));
            } else if linked.stored.mirrored.as_ref().is_some_and(is_removed) {
                let outcome = if is_whole_link {
                    Outcome::MirrorWithoutLink { stream }
                } else {
                    Outcome::MirrorWithoutPattern { stream }
                };
                facts.push(outcome.to_fact());
            }
        }
        if is_whole_link {
            self.put_link(Link { stored: StoredLink::default(), ..present }).await?;
            for stream in self.linked_streams().iter().filter(|it| it.stored.rival.is_some()) {
                self.update_stream(stream.name(), |stored| self.forget_unlinked_competing_source(stored)).await?;
            }
        }
        facts.push(Outcome::Removed { link: &link.name }.to_fact());
        Ok(facts)
    }

    /// Warns for each queue that leaves the merged jobs to their own cluster. Only that knows which of them are done.
    fn jobs_left_to(&self, link: &str, stream: &str) -> Vec<LinkFact> {
        let mut facts = Vec::new();
        for queue in self.broker.queues().all() {
            if queue.settings().is_local && queue.streams.contains_key(stream) {
                let text = format!(
                    "{stream}  the queue `{}` passes over the jobs of `{link}`. If that cluster is lost, no queue runs \
                     its unfinished jobs: see \"Rebuild a lost cluster\" in links.md",
                    queue.name
                );
                let group = queue_label(queue.name.as_str());
                facts.push(LinkFact { stream: stream.to_owned(), group, ..fact(FactKind::JobsLeft, text) });
            }
        }
        facts
    }

    /// The answer also has the dead letter streams of those that fit the pattern.
    pub(crate) async fn describe_source(&self, link: &Link, pattern: &str) -> Result<SourceDescription, LinkError> {
        let request = DescribeSourceRequest { patterns: vec![pattern.to_owned()], ..Default::default() };
        Ok(self.remote(link).describe(request).await?)
    }
}

fn usual_terms(kind: Kind) -> FailoverTerms {
    FailoverTerms { kind: Some(kind), ..FailoverTerms::default() }
}

/// Joins the results of a command, one for each stream. A failure says which streams are left.
pub(crate) fn gather(streams: &[Stream], results: Vec<CommandResult>) -> CommandResult {
    let mut facts = Vec::new();
    let mut left = Vec::new();
    let mut first_error = None;
    for (stream, result) in streams.iter().zip(results) {
        match result {
            Ok(of_stream) => facts.extend(of_stream),
            Err(error) => {
                left.push(format!("`{}`", stream.name()));
                first_error.get_or_insert_with(|| error.about_stream(stream.name()));
            }
        }
    }
    match first_error {
        None => Ok(facts),
        Some(error) if streams.len() == 1 => Err(error),
        Some(error) => {
            let count = left.len();
            left.truncate(LISTED_STREAMS_MAX);
            let more = if count > left.len() { ", …" } else { "" };
            let sentence = format!("It has failed for {count} of {} streams, and only for those", streams.len());
            Err(error.followed_by(format_args!("{sentence}: {}{more}", left.join(", "))))
        }
    }
}

pub(crate) fn response(facts: Vec<LinkFact>, streams: Vec<String>) -> ChangeLinkResponse {
    ChangeLinkResponse { lines: facts.iter().map(|fact| fact.text.clone()).collect(), streams, facts }
}
