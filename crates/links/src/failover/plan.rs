//! Finds the streams, groups and queues that a failover moves. It changes nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use liftbridge_broker::{LinkError, LinkRefusal, Outputs, PositionKind, Positions, own_streams_of};
use liftbridge_proto::v1::failover_terms::Kind;
use liftbridge_proto::v1::{
    DescribeSourceRequest, FailoverTerms, LinkFact, LinkedStreamStatus, PositionsRequest, SourceDescription,
};
use liftbridge_types::internal_streams::SCHEMAS;
use liftbridge_types::matches_name;
use tokio::time::timeout;

pub(crate) use super::checks::{Effect, Problem, registry_not_mirrored};
use super::own_positions;
use super::queue_streams::split_queues;
use crate::Links;
use crate::controller::choosing::Chooser;
use crate::facts::Outcome;
use crate::group_names::{group_name, label, queue_label};
use crate::rules::applications::StreamUsers;
use crate::rules::roles::OWN_GROUPS_MAX;
use crate::source::{positions_from_wire, positions_request, queue_of};
use crate::stored::{Link, Stream};

/// A takeover must work while a part of this cluster is down, too.
const LOCAL_TIMEOUT: Duration = Duration::from_secs(2);
/// The most groups that a plan names.
const LISTED_GROUPS_MAX: usize = 100;

/// What a failover would do, and what speaks against it.
#[derive(Default)]
pub(crate) struct Plan {
    /// The streams that become writable.
    pub(crate) mirrors: Vec<Stream>,
    /// The status of all links.
    pub(crate) rows: Vec<LinkedStreamStatus>,
    pub(crate) problems: Vec<Problem>,
    /// The labels of the source's queues that the link is yet to copy. Only the plan of a switch knows them.
    pub(crate) awaited_queues: BTreeSet<String>,
    /// The streams that an earlier command has made writable, and those whose switch it has begun.
    pub(super) writable: Vec<String>,
    pub(super) switching: BTreeSet<String>,
    /// What moves besides the named streams.
    pub(super) facts: Vec<LinkFact>,
    /// Both are by the name of the mirror.
    pub(super) source_generations: BTreeMap<String, u64>,
    moved_queues: BTreeMap<String, BTreeSet<String>>,
}

/// The streams here that mirror one cluster, or have done so.
pub(super) struct LinkedStreams {
    pub(super) cluster_id: String,
    pub(super) streams: Vec<Stream>,
    /// The names here, by those in the other cluster.
    pub(super) local_names: BTreeMap<String, String>,
}

/// What the source of a switch says.
pub(super) struct SourceAnswers {
    pub(super) link: Link,
    pub(super) description: SourceDescription,
    pub(super) groups: Vec<Positions>,
    pub(super) shared_subscriptions: Vec<Positions>,
    /// Why some groups are missing. It is empty if none is.
    pub(super) positions_failure: String,
    /// Whether the link lacks the right to see some groups.
    pub(super) has_hidden_groups: bool,
}

/// A group, a cursor or a queue in one stream, with the names that streams have here.
#[derive(Clone)]
struct Reader {
    label: String,
    /// The name by which `--groups` chooses it.
    name: String,
    kind: PositionKind,
    stream: String,
    /// Its outputs, or its streams for dead letters and retries.
    written: Vec<String>,
}

impl Reader {
    fn of(group: &Positions, local_name: impl Fn(&String) -> Option<String>) -> Option<Self> {
        let mut written = queue_of(group).map(|queue| own_streams_of(&queue)).unwrap_or_default();
        if let Outputs::Streams(outputs) = &group.outputs {
            written.extend(outputs.iter().cloned());
        }
        Some(Self {
            label: label(group),
            name: group_name(group).to_owned(),
            kind: group.kind,
            stream: local_name(&group.stream)?,
            written: written.iter().filter_map(local_name).collect(),
        })
    }
}

impl Plan {
    pub(super) fn queues_of(&self, mirror: &Stream) -> Vec<String> {
        self.moved_queues.get(mirror.name()).into_iter().flatten().take(OWN_GROUPS_MAX).cloned().collect()
    }

    fn add_readers(&mut self, readers: &[Reader], mirrors: &[Stream], terms: &FailoverTerms) {
        let names = BTreeSet::from_iter(mirrors.iter().map(Stream::name));
        let mut listed = BTreeSet::new();
        for Reader { label, name, kind, stream, .. } in readers.iter().filter(|it| names.contains(it.stream.as_str())) {
            let mut outcome = Outcome::GroupMoves { group: label };
            if *kind == PositionKind::Queue && !terms.only_named {
                self.moved_queues.entry(stream.clone()).or_default().insert(name.clone());
                outcome = Outcome::QueueMoves { queue: name };
            }
            if listed.len() < LISTED_GROUPS_MAX && listed.insert(label) {
                self.facts.push(outcome.to_fact());
            }
        }
    }
}

impl Links {
    /// Fails if nothing fits `pattern`, or if the source of a switch does not answer.
    pub(crate) async fn plan_failover(&self, pattern: &str, terms: &FailoverTerms) -> Result<Plan, LinkError> {
        let mut all = self.streams_by_cluster();
        if !terms.link.is_empty() {
            let link = self.link(&terms.link)?;
            all.retain(|linked| linked.cluster_id == link.stored.cluster_id);
        }
        all.retain(|linked| linked.streams.iter().any(|stream| matches_name(pattern, stream.name())));
        if all.is_empty() {
            let that_fits = if pattern.contains('*') { " that fits" } else { "" };
            let of_link = if terms.link.is_empty() { "" } else { " of that link" };
            let text = format!("no stream{that_fits} `{pattern:.255}` is a mirror{of_link}");
            return Err(LinkRefusal::NotAMirror.because(text));
        }
        let mut plan = Plan { rows: self.status().await, ..Plan::default() };
        for linked in &all {
            self.add_to_plan(&mut plan, linked, pattern, terms).await?;
        }
        Ok(plan)
    }

    fn streams_by_cluster(&self) -> Vec<LinkedStreams> {
        let mut all = BTreeMap::new();
        for stream in self.linked_streams() {
            let Some(other) = stream.counterpart() else { continue };
            let linked = all.entry(other.cluster_id.clone()).or_insert_with(|| LinkedStreams {
                cluster_id: other.cluster_id.clone(),
                streams: Vec::new(),
                local_names: BTreeMap::new(),
            });
            linked.local_names.insert(other.stream.clone(), stream.name().to_owned());
            linked.streams.push(stream);
        }
        all.into_values().collect()
    }

    async fn add_to_plan(
        &self,
        plan: &mut Plan,
        linked: &LinkedStreams,
        pattern: &str,
        terms: &FailoverTerms,
    ) -> Result<(), LinkError> {
        let source = match terms.kind {
            Some(Kind::SwitchWithinMs(_)) => self.ask_for_switch(linked).await?,
            _ => None,
        };
        let own_groups = self.positions_here(plan, linked).await;
        let readers = self.moving_readers(plan, linked, &own_groups, source.as_ref());
        let names = linked.streams.iter().map(Stream::name);
        let mut chosen = BTreeSet::from_iter(names.filter(|name| matches_name(pattern, name)).map(str::to_owned));
        if !terms.only_named {
            let added = self.add_needed_streams(&mut chosen, linked, &readers).await;
            plan.facts.extend(added);
        }

        let mut mirrors = Vec::new();
        for stream in linked.streams.iter().filter(|it| chosen.contains(it.name())) {
            if stream.stored.mirrored.is_some() {
                mirrors.push(stream.clone());
            } else {
                plan.writable.push(stream.name().to_owned());
            }
        }
        plan.add_readers(&readers, &mirrors, terms);
        for switch in self.switches_from(&linked.cluster_id, &linked.streams).iter().filter(|it| it.is_whole) {
            plan.switching.extend(switch.undecided_streams().map(|stream| stream.name().to_owned()));
        }
        let new = Vec::from_iter(mirrors.iter().filter(|it| source.is_none() || !plan.switching.contains(it.name())));
        if let Some(source) = source.filter(|_| !new.is_empty()) {
            // The plan would lack the streams that those groups need.
            if !source.positions_failure.is_empty() && !terms.is_forced {
                return Err(LinkError::unavailable(format_args!("{:.256}", source.positions_failure)));
            }
            plan.check_link(self, &new, &source);
            plan.problems.extend(self.registry_problem(&new, &source.link, terms).await?);
            plan.problems.extend(own_positions::problems(&new, &own_groups, &source.groups));
            plan.problems.extend(self.shared_subscription_problems(&new, &source.shared_subscriptions).await);
            plan.problems.extend(split_queues(&new, linked, &source, terms));
            plan.problems.extend(self.short_retention_problems(&new, &source).await);
            plan.check_deleted_queues(self, &new, &own_groups, &source);
            plan.check_sources(self, &new, linked, &source, terms);
            plan.check_unmirrored(linked, &source, pattern, &Chooser::new(self, &source.description));
        }
        plan.check_status(&new, terms);
        plan.mirrors.extend(mirrors);
        Ok(())
    }

    /// Even giving a switch up needs an answer of the source, so a switch does not begin without one. `None` if no
    /// stream mirrors that cluster any more.
    async fn ask_for_switch(&self, linked: &LinkedStreams) -> Result<Option<SourceAnswers>, LinkError> {
        let Some(source) = linked.streams.iter().find_map(|it| it.stored.mirrored.as_ref()) else { return Ok(None) };
        let link = self.link_to_source(source)?;
        let remote = self.remote(&link);
        let names = Vec::from_iter(linked.local_names.keys().cloned());
        let patterns = link.stored.mirrors.iter().map(|it| &it.pattern).chain(&names).cloned().collect();
        let request = DescribeSourceRequest { patterns, cluster_id: self.broker.cluster_id(), ..Default::default() };
        let description = remote.describe(request).await?;
        let request = PositionsRequest { with_shared_subscriptions: true, ..positions_request(names) };
        let positions = remote.ask(|server| server.positions(request)).await?;

        let groups = positions.groups.into_iter().filter_map(positions_from_wire).collect();
        Ok(Some(SourceAnswers {
            link,
            description,
            groups,
            shared_subscriptions: positions.shared_subscriptions.into_iter().filter_map(positions_from_wire).collect(),
            positions_failure: positions.failure,
            has_hidden_groups: positions.has_hidden_groups,
        }))
    }

    /// The positions that can be read here now. The plan notes what they leave unknown.
    async fn positions_here(&self, plan: &mut Plan, linked: &LinkedStreams) -> Vec<Positions> {
        let names = BTreeSet::from_iter(linked.local_names.values().cloned());
        let found = timeout(LOCAL_TIMEOUT, self.all_positions(&names)).await.ok();
        if found.as_ref().is_none_or(|found| found.failure.is_some()) {
            plan.problems.push(Problem::positions_unknown());
        }
        let groups = found.map(|found| found.groups).unwrap_or_default();
        let unlisted = groups.iter().filter(|group| group.outputs == Outputs::Any);
        plan.problems.extend(BTreeSet::from_iter(unlisted.map(label)).into_iter().map(Problem::outputs_unknown));
        groups
    }

    /// The readers that the link copies. The source may have some that are not copied yet.
    fn moving_readers(
        &self,
        plan: &mut Plan,
        linked: &LinkedStreams,
        own_groups: &[Positions],
        source: Option<&SourceAnswers>,
    ) -> Vec<Reader> {
        let names = BTreeSet::from_iter(linked.local_names.values().cloned());
        let mut readers = self.local_queues(&names);
        readers.extend(own_groups.iter().filter_map(|group| Reader::of(group, |name| names.get(name).cloned())));
        let mut awaited = Vec::new();
        let queues = readers.iter().filter(|it| it.kind == PositionKind::Queue);
        let own_queues = BTreeSet::from_iter(queues.map(|it| [it.label.clone(), it.stream.clone()]));
        for group in source.iter().flat_map(|source| &source.groups) {
            let Some(reader) = Reader::of(group, |name| linked.local_names.get(name).cloned()) else { continue };
            let is_here = || own_queues.contains(&[reader.label.clone(), reader.stream.clone()]);
            // A queue without a position has nothing to copy.
            if group.kind == PositionKind::Queue && !group.offsets.is_empty() && !is_here() {
                awaited.push(reader.clone());
            }
            readers.push(reader);
        }

        let streams = BTreeMap::from_iter(linked.streams.iter().map(|stream| (stream.name(), stream)));
        let uncopied = plan.uncopied_queues();
        let moves = |reader: &Reader| {
            let is_copied =
                |it: &&Stream| it.copies_group(&reader.name) && !it.stored.own_groups.contains(&reader.label);
            streams.get(reader.stream.as_str()).is_some_and(is_copied) && !uncopied.contains(&reader.label)
        };
        readers.retain(moves);
        awaited.retain(|queue| moves(queue) && streams[queue.stream.as_str()].stored.mirrored.is_some());
        plan.awaited_queues.extend(awaited.into_iter().map(|queue| queue.label));
        readers
    }

    /// The metadata knows these even if their positions cannot be read.
    fn local_queues(&self, streams: &BTreeSet<String>) -> Vec<Reader> {
        let mut readers = Vec::new();
        for queue in self.local().copied_queues(streams) {
            for stream in queue.streams.keys().filter(|name| streams.contains(name.as_str())) {
                readers.push(Reader {
                    label: queue_label(queue.name.as_str()),
                    name: queue.name.to_string(),
                    kind: PositionKind::Queue,
                    stream: stream.to_string(),
                    written: own_streams_of(&queue).into_iter().filter(|name| streams.contains(name)).collect(),
                });
            }
        }
        readers
    }

    /// Returns a fact for each mirror that it has added to the `chosen` streams.
    async fn add_needed_streams(
        &self,
        chosen: &mut BTreeSet<String>,
        linked: &LinkedStreams,
        readers: &[Reader],
    ) -> Vec<LinkFact> {
        let mut users = StreamUsers::default();
        for reader in readers.iter().filter(|it| it.kind == PositionKind::Queue || !it.written.is_empty()) {
            users.add(reader.label.clone(), reader.written.iter().chain([&reader.stream]).cloned());
        }
        let mirrors = linked.streams.iter().filter(|it| it.stored.mirrored.is_some()).map(Stream::name);
        let mut left = BTreeSet::from_iter(mirrors.filter(|name| !chosen.contains(*name)));
        let mut facts = Vec::new();
        for (stream, group) in users.needed_by(chosen) {
            if left.remove(stream.as_str()) {
                facts.push(Outcome::TakenAlong { stream: &stream, group: &group }.to_fact());
                chosen.insert(stream);
            }
        }
        // All applications share the registry. One without schemas must not take it from the others.
        if left.remove(SCHEMAS.name)
            && (left.is_empty() || timeout(LOCAL_TIMEOUT, self.local().uses_schemas(chosen)).await.unwrap_or(true))
        {
            facts.push(Outcome::RegistryTakenAlong.to_fact());
            chosen.insert(SCHEMAS.name.to_owned());
        }
        facts
    }
}
