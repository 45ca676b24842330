//! `GET /v1/groups` and `GET /v1/groups/{group}`, for the groups of Liftbridge's clients and of Kafka's.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use liftbridge_auth::{Action, Authorized, Kind, Resource};
use liftbridge_broker::{GroupLag, GroupName, GroupPartition, MemberView, ReportTopic};
use liftbridge_gate::Need;
use liftbridge_types::Offset;
use serde::Serialize;

use super::survey::{GroupKey, LagTime, Survey, TotalLag};
use super::{Page, allowed, is_found};
use crate::context::Caller;
use crate::parameters::Parameters;
use crate::refusal::{Code, Refusal, quoted};

const OWN: &str = "liftbridge";
const KAFKA: &str = "kafka";
/// The most members in the description of a group.
const MEMBERS_MAX: usize = 1000;

#[derive(Serialize)]
pub(super) struct GroupList {
    /// How many groups there are on all pages.
    count: usize,
    groups: Vec<ListedGroup>,
    missing: Vec<String>,
}

#[derive(Serialize)]
struct ListedGroup {
    id: String,
    protocol: &'static str,
    member_count: usize,
    lag: Option<u64>,
    beyond_end: bool,
    #[serde(flatten)]
    lag_time: LagTime,
}

#[derive(Serialize)]
pub(super) struct DescribedGroup {
    id: String,
    protocol: &'static str,
    /// Only Kafka's groups have one.
    state: Option<String>,
    lag: Option<u64>,
    beyond_end: bool,
    #[serde(flatten)]
    lag_time: LagTime,
    streams: BTreeSet<String>,
    member_count: usize,
    members: Vec<MemberRow>,
    partition_count: usize,
    partitions: Vec<PartitionRow>,
    allowed: Vec<&'static str>,
    missing: Vec<String>,
}

#[derive(Serialize)]
struct MemberRow {
    id: String,
    reads: Vec<AssignedPartitions>,
}

#[derive(Serialize)]
struct AssignedPartitions {
    stream: String,
    partitions: Vec<i32>,
}

#[derive(Serialize)]
struct PartitionRow {
    stream: String,
    partition: u32,
    position: Option<u64>,
    end: u64,
    lag: Option<u64>,
    beyond_end: bool,
    #[serde(flatten)]
    lag_time: LagTime,
    member: Option<String>,
}

pub(super) async fn list(Caller { broker, gate }: &Caller, mut parameters: Parameters) -> Result<GroupList, Refusal> {
    let page = Page::of(&mut parameters)?;
    let find = parameters.text("find").unwrap_or_default();
    let question = gate.ask(Need::on_cluster(Action::DescribeConsumerGroups))?;
    let survey = Survey::take(broker, &question, ReportTopic::Groups).await;
    let is_wanted = |id: &str| is_found(id, &find) && gate.may(Need::on(Action::DescribeConsumerGroups, id));
    let own = broker.groups().describe_groups(&question, is_wanted, usize::MAX);
    let mut member_counts = BTreeMap::new();
    for group in &own {
        member_counts.insert(GroupKey { id: group.id.as_str(), protocol: OWN }, group.member_count);
    }
    for group in survey.each().flat_map(|report| &report.kafka_groups).filter(|group| is_wanted(&group.id)) {
        member_counts.insert(GroupKey { id: &group.id, protocol: KAFKA }, group.member_count);
    }

    // A group is listed if it has members, positions, or both.
    let mut lags = TotalLag::by_group(survey.lags(gate).filter(|lag| is_found(&lag.group, &find)));
    for group in member_counts.keys() {
        lags.entry(*group).or_default();
    }
    let groups = page.rows(&lags, |(group, lag)| ListedGroup {
        id: group.id.to_owned(),
        protocol: group.protocol,
        member_count: member_counts.get(group).copied().unwrap_or(0),
        lag: lag.messages(),
        beyond_end: lag.is_beyond_end,
        lag_time: lag.time,
    });
    Ok(GroupList { count: lags.len(), groups, missing: survey.missing })
}

/// What the servers know of one group. It need not exist.
pub(super) struct Group {
    pub(super) name: GroupName,
    pub(super) members: Vec<MemberView>,
    /// The partitions in which it has a position.
    pub(super) partitions: Vec<GroupPartition>,
    /// Whether each server has reported its part.
    pub(super) is_complete: bool,
    state: Option<String>,
    survey: Survey,
}

impl Group {
    /// Without the parameter `protocol`, an id means Kafka's group only if Liftbridge's clients have none.
    pub(super) async fn find(caller: &Caller, id: &str, parameters: &mut Parameters) -> Result<Self, Refusal> {
        let allowed = format!("`{OWN}` or `{KAFKA}`");
        let protocol =
            parameters.value("protocol", &allowed, |text| [OWN, KAFKA].into_iter().find(|it| *it == text))?;
        let question = caller.gate.ask(Need::on(Action::DescribeConsumerGroups, id))?;
        let named = |protocol| GroupName { id: id.to_owned(), is_kafka: protocol == KAFKA };
        let first = Self::survey(caller, &question, named(protocol.unwrap_or(OWN))).await;
        if protocol.is_some() || first.exists() {
            return Ok(first);
        }
        let of_kafka = Self::survey(caller, &question, named(KAFKA)).await;
        // The choice between the two is only certain if both are known in full.
        let is_complete = first.is_complete && of_kafka.is_complete;
        Ok(Self { is_complete, ..if of_kafka.exists() { of_kafka } else { first } })
    }

    async fn survey(Caller { broker, .. }: &Caller, question: &Authorized<()>, name: GroupName) -> Self {
        let mut survey = Survey::take(broker, question, ReportTopic::Group(name.clone())).await;
        let is_complete = survey.has_all_servers && survey.each().all(|report| report.group.is_some());
        // The members of Liftbridge's groups are in the metadata. Those of Kafka's are known only to their coordinator.
        let mut members = match broker.groups().describe_members(question, &name.id) {
            Some((_, members)) if !name.is_kafka => members,
            _ => Vec::new(),
        };
        let mut partitions = Vec::new();
        let mut state = None;
        for kept in survey.reports.iter_mut().filter_map(|(_, report)| report.group.take()) {
            members.extend(kept.members);
            partitions.extend(kept.places);
            state = state.or(kept.state);
        }
        Self { name, members, partitions, is_complete, state, survey }
    }

    pub(super) fn exists(&self) -> bool {
        self.state.is_some() || !self.members.is_empty() || !self.partitions.is_empty() || self.lags().next().is_some()
    }

    pub(super) fn check_exists(&self) -> Result<(), Refusal> {
        if self.exists() {
            return Ok(());
        }
        // A server that has not answered may have it.
        if !self.is_complete {
            return Err(unknown_positions());
        }
        Err(Refusal::new(Code::NotFound, format!("there is no group {}", quoted(&self.name.id))))
    }

    /// An older release reports the lags of all groups.
    pub(super) fn lags(&self) -> impl Iterator<Item = &GroupLag> {
        let all = self.survey.each().flat_map(|report| &report.lags);
        all.filter(|lag| lag.group == self.name.id && lag.is_kafka == self.name.is_kafka)
    }

    pub(super) fn protocol(&self) -> &'static str {
        if self.name.is_kafka { KAFKA } else { OWN }
    }
}

pub(super) fn unknown_positions() -> Refusal {
    Refusal::unavailable("a server that keeps positions of groups does not answer, or has an older release")
}

pub(super) async fn describe(caller: &Caller, id: &str, mut parameters: Parameters) -> Result<DescribedGroup, Refusal> {
    let page = Page::of(&mut parameters)?;
    // The right to a group must not reveal the names of other teams' streams.
    let sees = |stream: &str| caller.gate.sees(Resource::stream(stream));
    let group = Group::find(caller, id, &mut parameters).await?;
    group.check_exists()?;
    let mut readers = HashMap::new();
    for MemberView { id, partitions, .. } in &group.members {
        for (stream, numbers) in partitions {
            readers.extend(numbers.iter().map(|number| ((stream.as_str(), *number), id)));
        }
    }
    let mut lags = Vec::from_iter(group.lags().filter(|lag| sees(lag.stream.as_str())));
    lags.sort_by_key(|lag| (&lag.stream, lag.partition));
    let mut total = TotalLag::default();
    for lag in &lags {
        total.add(lag);
    }

    let partitions = page.rows(&lags, |lag| PartitionRow {
        stream: lag.stream.to_string(),
        partition: lag.partition.get(),
        position: lag.position.map(Offset::get),
        end: lag.end.get(),
        lag: lag.known_messages(),
        beyond_end: lag.is_beyond_end,
        lag_time: LagTime::of_group(lag),
        member: readers.get(&(lag.stream.as_str(), lag.partition.to_wire())).copied().cloned(),
    });
    let members = group.members.iter().take(MEMBERS_MAX).map(|member| {
        let visible = member.partitions.iter().filter(|(stream, numbers)| sees(stream) && !numbers.is_empty());
        let reads =
            visible.map(|(stream, numbers)| AssignedPartitions { stream: stream.clone(), partitions: numbers.clone() });
        MemberRow { id: member.id.clone(), reads: reads.collect() }
    });
    Ok(DescribedGroup {
        id: id.to_owned(),
        protocol: group.protocol(),
        state: group.state.clone(),
        lag: total.messages(),
        beyond_end: total.is_beyond_end,
        lag_time: total.time,
        streams: lags.iter().map(|lag| lag.stream.to_string()).collect(),
        member_count: group.members.len(),
        members: members.collect(),
        partition_count: lags.len(),
        partitions,
        allowed: allowed(caller, Kind::Group, id),
        missing: group.survey.missing,
    })
}
