//! Links to other clusters, as an operator of the cluster that stores changes and watches them.

pub(crate) mod check;

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use liftbridge_access_wire::Wire;
use liftbridge_auth::{Holder, Member, Quota, Rule};
use liftbridge_proto::v1::change_link_request::Change;
use liftbridge_proto::v1::failover_terms::Kind;
use liftbridge_proto::v1::{self, LinkedStreamStatus};
use liftbridge_types::{LinkFact, LinkedStream, Offset, Timestamp};

use crate::client::Client;
use crate::cluster::LinksClient;
use crate::error::CallError;

/// The calls about links. Each fails when the server refuses, or none answers.
#[derive(Clone, Debug)]
pub struct Links(Client);

/// How to reach another cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct LinkTarget {
    /// Some of its servers, as `HOST:PORT`.
    pub servers: Vec<String>,
    /// Addresses that replace the advertised ones, by the id of the server.
    pub routes: BTreeMap<String, String>,
    /// Whether the link goes without TLS outside of loopback.
    pub is_plaintext: bool,
    /// For each server of this cluster; 0 = no limit.
    pub bytes_per_second: u64,
}

/// Which streams a link copies, and how.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct LinkOptions {
    /// Their names in the source. `*` stands for any text.
    pub pattern: String,
    /// The name here, with `%` for the name there. Empty = the same.
    pub rename: String,
    /// Patterns of the groups, cursors and queues whose positions a mirror gets. None = all.
    pub groups: Vec<String>,
    /// Settings that do not follow the source.
    pub own_settings: Vec<String>,
    /// Whether the copy waits for [`LinkChange::Accept`] when the source has lost messages.
    pub stops_at_gap: bool,
    /// Whether an encrypted stream may be stored here without encryption.
    pub is_unencrypted: bool,
    /// Whether a stream with a schema check is copied although the clusters have two registries.
    pub ignores_schemas: bool,
    /// Whether the schema ids in the messages mean the same here, although the clusters have two registries.
    pub has_same_schema_ids: bool,
    /// For a merge: `all`, `latest` or `report`. Empty = `latest` with compaction, else `all`.
    pub conflicts: String,
    /// Of the streams that the link creates; 0 = up to three.
    pub replicas: u32,
    /// Patterns of names in the source that are left out.
    pub excluded: Vec<String>,
    /// Whether a mirror removes the messages that a client has deleted in the source.
    pub follows_deletes: bool,
    /// Where new copies of the partitions that exist now begin. Later partitions are copied from their start.
    pub start: LinkStart,
}

impl LinkOptions {
    /// Whether it has an option that older servers would overlook.
    fn is_extended(&self) -> bool {
        !self.excluded.is_empty() || self.follows_deletes || self.start != LinkStart::Earliest
    }
}

/// Where a copy begins in its source.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum LinkStart {
    /// At the oldest message.
    #[default]
    Earliest,
    /// After the newest message.
    End,
    /// At the first message that was stored then or later.
    Time(Timestamp),
}

/// A change of a link or, from `Takeover` on, of the streams that fit a pattern.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum LinkChange {
    /// Adds the link, or gives it a new address.
    Add(LinkTarget),
    /// Removes one pattern, or the whole link.
    Remove(Option<String>),
    /// Mirrors streams, also later ones.
    Mirror(LinkOptions),
    /// Merges streams, also later ones.
    Merge(LinkOptions),
    /// Begins to open mirrors without their source. `None` skips the usual number of offsets.
    Takeover(Option<u64>),
    /// Begins to make mirrors the sources. A switch that takes longer than this is given up.
    Switch(Duration),
    /// Makes streams mirrors of the cluster that has taken them over.
    Rejoin,
    /// Goes on after missed messages, a parted merge, or a wrong clock.
    Accept,
    /// Deletes mirrors, and copies them anew.
    Reset,
    /// Only lists the messages that a takeover has left behind.
    ListStrays,
    /// Sends them to the present source, and hides them at their old offsets.
    PublishStrays,
    /// Hides them for good, without publishing them.
    DiscardStrays,
    /// Begins a switch or a takeover with options.
    Failover(Failover),
    /// Lets the queues that a failover has moved away deliver from these mirrors again.
    ResumeQueues,
}

/// A switch or a takeover with its options.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Failover {
    /// Which of the two it is.
    pub kind: FailoverKind,
    /// Only the mirrors of this link.
    pub link: Option<String>,
    /// Whether it leaves behind the other streams of their queues and transactional jobs, and the schema registry.
    pub only_named: bool,
    /// Whether a switch goes on although a stream or a position stays behind.
    pub is_forced: bool,
}

/// The two ways to make mirrors writable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum FailoverKind {
    /// See [`LinkChange::Switch`].
    Switch(Duration),
    /// See [`LinkChange::Takeover`].
    Takeover(Option<u64>),
}

impl Failover {
    /// One without options.
    pub fn new(kind: FailoverKind) -> Self {
        Self { kind, link: None, only_named: false, is_forced: false }
    }

    fn to_wire(&self) -> v1::FailoverTerms {
        let kind = match self.kind {
            FailoverKind::Switch(within) => Kind::SwitchWithinMs(u64::try_from(within.as_millis()).unwrap_or(u64::MAX)),
            FailoverKind::Takeover(skip_offsets) => Kind::Takeover(v1::TakeoverTerms { skip_offsets }),
        };
        v1::FailoverTerms {
            kind: Some(kind),
            link: self.link.clone().unwrap_or_default(),
            only_named: self.only_named,
            is_forced: self.is_forced,
        }
    }

    /// The same as a change that older servers know, if it has no options.
    fn without_options(&self) -> Option<LinkChange> {
        (*self == Self::new(self.kind)).then_some(match self.kind {
            FailoverKind::Switch(within) => LinkChange::Switch(within),
            FailoverKind::Takeover(skip_offsets) => LinkChange::Takeover(skip_offsets),
        })
    }
}

/// What a change has done.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LinkChanged {
    /// For people.
    pub lines: Vec<String>,
    /// For programs: one for each line. Older servers send none.
    pub facts: Vec<LinkFact>,
    /// The streams to which a change from [`LinkChange::Takeover`] on applies.
    pub streams: Vec<String>,
}

/// What a source allows on the linked streams and their groups.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LinkRules {
    /// Its rules. Those that this client cannot read are left out.
    pub rules: Vec<Rule>,
    /// The roles that they name, with their members.
    pub roles: BTreeMap<String, Vec<Member>>,
    /// The users that have a password there, and may use those streams. Older servers send none.
    pub users: Vec<String>,
    /// The quotas that can apply to their clients. Older servers send none.
    pub quotas: BTreeMap<Holder, Quota>,
}

impl Client {
    /// The calls about links to other clusters.
    pub fn links(&self) -> Links {
        Links(self.clone())
    }
}

#[expect(clippy::missing_errors_doc, reason = "the type says it for all")]
impl Links {
    /// Carries out a change. [`Self::status`] shows when a switch or a takeover has ended.
    pub async fn change(&self, name: &str, change: LinkChange) -> Result<LinkChanged, CallError> {
        self.send(change_request(name, change)).await
    }

    /// What a takeover of these streams would lose.
    pub async fn plan_takeover(&self, pattern: &str) -> Result<LinkChanged, CallError> {
        self.dry_run(pattern, LinkChange::Takeover(None)).await
    }

    /// What a failover of these streams would move and lose. It fails where the failover would be refused.
    pub async fn plan_failover(&self, pattern: &str, failover: &Failover) -> Result<LinkChanged, CallError> {
        let change = match failover.kind {
            // An older server would carry a plain switch out.
            FailoverKind::Switch(_) => Change::Failover(failover.to_wire()),
            FailoverKind::Takeover(_) => change_to_wire(LinkChange::Failover(failover.clone())),
        };
        self.send(v1::ChangeLinkRequest { name: pattern.to_owned(), is_trial: true, change: Some(change) }).await
    }

    /// What a reset of these streams would delete.
    pub async fn plan_reset(&self, pattern: &str) -> Result<LinkChanged, CallError> {
        self.dry_run(pattern, LinkChange::Reset).await
    }

    async fn dry_run(&self, pattern: &str, change: LinkChange) -> Result<LinkChanged, CallError> {
        self.send(v1::ChangeLinkRequest { is_trial: true, ..change_request(pattern, change) }).await
    }

    async fn send(&self, request: v1::ChangeLinkRequest) -> Result<LinkChanged, CallError> {
        let call = |mut it: LinksClient, request| async move { it.change_link(request).await };
        let (v1::ChangeLinkResponse { lines, streams, facts }, _) = self.0.router().call_any(request, call).await?;
        Ok(LinkChanged { lines, streams, facts: facts.into_iter().map(fact_from_wire).collect() })
    }

    /// How each link and each linked stream is doing.
    pub async fn status(&self) -> Result<Vec<LinkedStream>, CallError> {
        let call = |mut it: LinksClient, request| async move { it.link_status(request).await };
        let (answer, _) = self.0.router().call_any(v1::LinkStatusRequest {}, call).await?;
        Ok(answer.streams.into_iter().map(status_from_wire).collect())
    }

    /// The offsets that takeovers have skipped in a stream, by partition.
    pub async fn gaps(&self, stream: &str) -> Result<BTreeMap<u32, Vec<Range<Offset>>>, CallError> {
        let request = v1::DescribeSourceRequest { patterns: vec![stream.to_owned()], ..Default::default() };
        let call = |mut it: LinksClient, request| async move { it.describe(request).await };
        let streams = self.0.router().call_any(request, call).await?.0.streams;
        let mut gaps = BTreeMap::<_, Vec<_>>::new();
        for gap in streams.into_iter().filter(|it| it.name == stream).flat_map(|it| it.gaps) {
            gaps.entry(gap.partition).or_default().push(Offset::new(gap.start)..Offset::new(gap.end));
        }
        Ok(gaps)
    }

    /// Asks the source of a link for its rules.
    pub async fn rules(&self, link: &str) -> Result<LinkRules, CallError> {
        let call = |mut it: LinksClient, request| async move { it.link_rules(request).await };
        let (answer, _) = self.0.router().call_any(v1::LinkRulesRequest { link: link.to_owned() }, call).await?;
        let roles =
            answer.roles.into_iter().map(|it| (it.name, it.members.iter().filter_map(|it| it.parse().ok()).collect()));
        Ok(LinkRules {
            rules: answer.rules.into_iter().filter_map(|it| Rule::from_wire(it).ok()).collect(),
            roles: roles.collect(),
            users: answer.users,
            quotas: answer.quotas.into_iter().filter_map(|it| <(Holder, Quota)>::from_wire(it).ok()).collect(),
        })
    }
}

fn change_request(name: &str, change: LinkChange) -> v1::ChangeLinkRequest {
    v1::ChangeLinkRequest { name: name.to_owned(), is_trial: false, change: Some(change_to_wire(change)) }
}

fn change_to_wire(change: LinkChange) -> Change {
    let pattern = |options: LinkOptions| v1::LinkPattern {
        pattern: options.pattern,
        rename: options.rename,
        groups: options.groups,
        own_settings: options.own_settings,
        stops_at_gap: options.stops_at_gap,
        is_unencrypted: options.is_unencrypted,
        ignores_schemas: options.ignores_schemas,
        has_same_schema_ids: options.has_same_schema_ids,
        conflicts: options.conflicts,
        replicas: options.replicas,
        since: 0,
        excluded: options.excluded,
        follows_deletes: options.follows_deletes,
        start_time: match options.start {
            LinkStart::Time(time) => Some(time.as_nanos()),
            LinkStart::Earliest | LinkStart::End => None,
        },
        starts_at_end: options.start == LinkStart::End,
    };
    match change {
        LinkChange::Add(LinkTarget { servers, routes, is_plaintext, bytes_per_second }) => {
            Change::Add(v1::LinkAddress {
                servers,
                routes: routes.into_iter().collect(),
                is_plaintext,
                bytes_per_second,
            })
        }
        LinkChange::Remove(pattern) => Change::Remove(pattern.unwrap_or_default()),
        LinkChange::Mirror(options) if options.is_extended() => Change::ExtendedMirror(pattern(options)),
        LinkChange::Merge(options) if options.is_extended() => Change::ExtendedMerge(pattern(options)),
        LinkChange::Mirror(options) => Change::Mirror(pattern(options)),
        LinkChange::Merge(options) => Change::Merge(pattern(options)),
        LinkChange::Takeover(skip_offsets) => Change::Takeover(v1::TakeoverTerms { skip_offsets }),
        LinkChange::Switch(within) => Change::SwitchWithinMs(u64::try_from(within.as_millis()).unwrap_or(u64::MAX)),
        LinkChange::Failover(failover) => {
            failover.without_options().map_or_else(|| Change::Failover(failover.to_wire()), change_to_wire)
        }
        LinkChange::ResumeQueues => Change::ResumeQueues(true),
        LinkChange::Rejoin => Change::Rejoin(true),
        LinkChange::Accept => Change::Accept(true),
        LinkChange::Reset => Change::Reset(true),
        LinkChange::ListStrays => Change::Strays(false),
        LinkChange::PublishStrays => Change::Strays(true),
        LinkChange::DiscardStrays => Change::DiscardStrays(true),
    }
}

/// For the servers of a cluster.
pub fn status_from_wire(wire: LinkedStreamStatus) -> LinkedStream {
    let mut status = LinkedStream::default();
    status.link = wire.link;
    status.stream = wire.stream;
    status.kind = wire.kind;
    status.state = wire.state;
    status.detail = wire.detail;
    status.since = Timestamp::from_nanos(wire.since);
    status.is_degraded = wire.is_degraded;
    status.notes = wire.notes;
    status.lag = Duration::from_millis(wire.lag_ms);
    status.worst_lag = Duration::from_millis(wire.worst_lag_ms);
    status.lag_messages = wire.lag_messages;
    status.is_lag_partial = wire.is_lag_partial;
    status.lag_as_of = wire.lag_as_of.map(Timestamp::from_nanos);
    status.bytes_per_second = wire.bytes_per_second;
    status.copied_bytes = wire.copied_bytes;
    status.missed_offsets = wire.missed_offsets;
    status.conflicts = wire.conflicts;
    status.restarts = wire.restarts;
    status.facts = wire.facts.into_iter().map(fact_from_wire).collect();
    status
}

fn fact_from_wire(wire: v1::LinkFact) -> LinkFact {
    let unless_empty = |text: String| if text.is_empty() { None } else { Some(text) };
    let mut fact = LinkFact::default();
    fact.kind = wire.kind;
    fact.text = wire.text;
    fact.link = unless_empty(wire.link);
    fact.stream = unless_empty(wire.stream);
    fact.source_stream = unless_empty(wire.source_stream);
    fact.cluster_id = unless_empty(wire.cluster_id);
    fact.state = unless_empty(wire.state);
    fact.group = unless_empty(wire.group);
    fact.partition = wire.partition;
    fact.first_offset = wire.first_offset.map(Offset::new);
    fact.last_offset = wire.last_offset.map(Offset::new);
    fact.next_offset = wire.next_offset.map(Offset::new);
    fact.count = wire.count;
    fact.lag = wire.lag_ms.map(Duration::from_millis);
    fact.time = wire.time.map(Timestamp::from_nanos);
    fact.limit_bytes = wire.limit_bytes;
    fact
}
