//! The rules, users and quotas of a source for what a link copies. They are only shown, or the source's administrator
//! would rule here.

mod names;

use std::collections::BTreeSet;
use std::sync::Arc;

use futures_util::future::try_join;
use liftbridge_access_wire::Wire;
use liftbridge_auth::{AccessLists, AccessMode, Action, Resource, Rule, Source, Target, shell_word};
use liftbridge_boxed::boxed;
use liftbridge_broker::{LinkError, LinkRefusal, RegistrySubjects};
use liftbridge_client::{Asked, CallError};
use liftbridge_gate::stream_of;
use liftbridge_proto::v1::{DescribeSourceRequest, LinkRulesResponse, PositionsResponse, Role, SourceDescription};
use liftbridge_types::StreamName;
use liftbridge_types::internal_streams::{SCHEMAS, is_reserved};

pub(crate) use self::names::{LinkedResources, is_link};
use crate::Links;
use crate::group_names::group_name;
use crate::source::{positions_from_wire, positions_request};
use crate::stored::{Link, Stream};

/// For whom a source is asked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Asker {
    Operator,
    /// It asks again and again, so it must leave no denials in the source's audit log.
    Metric,
}

/// What a source says about the streams that a link copies.
pub(crate) struct SourceSurvey {
    pub(crate) description: SourceDescription,
    pub(crate) positions: PositionsResponse,
}

/// How a source guards its streams.
pub(crate) struct SourceAccess {
    pub(crate) mode: AccessMode,
    /// The user that the link is there. `None` without a login.
    pub(crate) login: Option<Arc<str>>,
    /// `None` if the link lacks `ViewAccess`.
    pub(crate) lists: Option<AccessLists>,
}

impl SourceAccess {
    /// The link's login as the target of `acl add`.
    pub(crate) fn target(&self) -> String {
        shell_word(&self.login.clone().map_or(Target::Anonymous, Target::User).to_string())
    }

    /// What to tell an operator when there are no lists.
    pub(crate) fn lack_of_right(&self) -> String {
        format!(
            "the link lacks the right `ViewAccess` in the source: run `acl add {} --allow ViewAccess --cluster` there",
            self.target()
        )
    }
}

impl Links {
    /// What the source has for the clients of the linked streams. The rules are narrowed to the linked names.
    ///
    /// # Errors
    /// When the source does not answer, or does not show its rules to the link.
    #[boxed]
    pub async fn rules(&self, link: &str) -> Result<LinkRulesResponse, LinkError> {
        let link = self.link(link)?;
        let streams = self.streams_copied_by(&link);
        let survey = self.survey_source(&link, &streams).await?;
        if !survey.positions.failure.is_empty() {
            return Err(LinkError::unavailable(&survey.positions.failure));
        }
        let access = self.source_access(&link, Asker::Operator).await?;
        let Some(lists) = &access.lists else { return Err(LinkRefusal::SourceRefused.because(access.lack_of_right())) };

        let resources = self.linked_resources(&link, &streams, &survey).await?;
        let AccessLists { rules, roles, users, quotas } = resources.part_of(lists, access.mode);
        let roles = roles.iter().map(|(name, members)| Role {
            name: name.to_string(),
            members: members.iter().map(ToString::to_string).collect(),
        });
        Ok(LinkRulesResponse {
            rules: resources.narrowed(&rules)?.iter().map(Rule::to_wire).collect(),
            roles: roles.collect(),
            users: users.iter().map(ToString::to_string).collect(),
            quotas: quotas.into_iter().map(|quota| quota.to_wire()).collect(),
        })
    }

    /// The mirrors and the merges of a link.
    pub(crate) fn streams_copied_by(&self, link: &Link) -> Vec<Stream> {
        let mut streams = self.linked_streams();
        streams.retain(|stream| stream.sources_in(&link.stored.cluster_id).next().is_some());
        streams
    }

    pub(crate) async fn survey_source(&self, link: &Link, streams: &[Stream]) -> Result<SourceSurvey, LinkError> {
        let remote = self.remote(link);
        let sources = streams.iter().flat_map(|stream| stream.sources_in(&link.stored.cluster_id));
        let names = Vec::from_iter(sources.map(|source| source.stream.clone()));
        let patterns = names.iter().cloned().chain([SCHEMAS.name.to_owned()]).collect();
        let request = DescribeSourceRequest { patterns, asks_about_schemas: true, ..Default::default() };
        let description = remote.describe(request).await?;
        let positions = remote.ask(|it| it.positions(positions_request(names))).await?;
        Ok(SourceSurvey { description, positions })
    }

    pub(crate) async fn source_access(&self, link: &Link, asker: Asker) -> Result<SourceAccess, LinkError> {
        if self.dialer.is_some() {
            return Err(LinkRefusal::Unsupported.because("only gRPC carries the rules of a source"));
        }
        let refusal_of = |error: CallError| {
            let refusal = if error.retryable() { LinkRefusal::SourceUnreachable } else { LinkRefusal::SourceRefused };
            refusal.because(error)
        };
        let remote = self.remote(link);
        let client = remote.builder(&remote.current_server())?.connect().await.map_err(LinkError::unavailable)?;
        let access = client.access();

        // Neither question needs a right.
        let right = access.explain(Asked::Caller, Action::ViewAccess, Resource::CLUSTER);
        let (caller, right) = Box::pin(try_join(access.who_am_i(), right)).await.map_err(refusal_of)?;
        let may_list = match caller.mode {
            AccessMode::Open => true,
            AccessMode::Observe => right.allowed || asker == Asker::Operator,
            AccessMode::Enforce => right.allowed,
        };
        let lists = if may_list { Some(Box::pin(access.lists()).await.map_err(refusal_of)?) } else { None };
        let login = if caller.source == Source::Anonymous.name() { None } else { Some(caller.name.into()) };
        Ok(SourceAccess { mode: caller.mode, login, lists })
    }

    /// What the clients of these streams need rights for. A renamed stream is left out, because the source's rules for
    /// it would mean another stream here.
    pub(crate) async fn linked_resources(
        &self,
        link: &Link,
        streams: &[Stream],
        survey: &SourceSurvey,
    ) -> Result<LinkedResources, LinkError> {
        let same_named = streams.iter().filter(|stream| !is_renamed(stream, link));
        let mut streams = BTreeSet::from_iter(same_named.map(|stream| stream.name().to_owned()));
        let positions = survey.positions.groups.iter().filter(|group| streams.contains(&group.stream));
        let groups = positions.cloned().filter_map(positions_from_wire).map(|it| group_name(&it).to_owned()).collect();

        let mut related = Vec::new();
        for source in survey.description.streams.iter().filter(|source| streams.contains(&source.name)) {
            related.extend_from_slice(&source.queue_targets);
            related.extend(self.local().chosen_subjects(&source.name).iter().map(|it| stream_of(it).to_owned()));
        }
        if streams.contains(SCHEMAS.name) {
            // Any stream may use a subject that other schemas refer to, or that is named after a record.
            let RegistrySubjects { all, referenced } = self.local().subjects().await?;
            let is_of_no_stream = |it: &&String| stream_of(it) == *it || StreamName::new(stream_of(it)).is_err();
            let shared = all.iter().filter(is_of_no_stream).chain(&referenced);
            related.extend(shared.map(|subject| stream_of(subject).to_owned()));
        }
        // The source chooses these names, so they must give no right on a stream that belongs to this cluster.
        // A rule for a name with a `*` would read like one for a prefix.
        related.retain(|name| {
            self.stream(name).is_none() && !is_reserved(name) && !name.is_empty() && !name.contains('*')
        });
        // One rule that older servers cannot read would keep all others from being added.
        if !self.local().has_link_versions_level() {
            related.retain(|name| StreamName::new(name).is_ok());
        }
        streams.extend(related);
        Ok(LinkedResources { streams, groups })
    }
}

pub(crate) fn is_renamed(stream: &Stream, link: &Link) -> bool {
    stream.sources_in(&link.stored.cluster_id).all(|source| source.stream != stream.name())
}
