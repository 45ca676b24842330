//! `GET /v1/groups` and `GET /v1/groups/{group}`, for the groups of Liftbridge's clients and of Kafka's.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use liftbridge_auth::{Action, Authorized, Kind, Resource};
use liftbridge_broker::{GroupLag, GroupName, GroupPartition, MemberView, ReportTopic};
use liftbridge_gate::Need;
use serde_json::{Value, json};

use super::survey::{Survey, TotalLag};
use super::{Page, allowed, is_found};
use crate::context::Caller;
use crate::parameters::Parameters;
use crate::refusal::{Code, Refusal, quoted};

const OWN: &str = "liftbridge";
const KAFKA: &str = "kafka";
/// The most members in the description of a group.
const MEMBERS_MAX: usize = 1000;

pub(super) async fn list(Caller { broker, gate }: &Caller, mut parameters: Parameters) -> Result<Value, Refusal> {
    let (page, find) = (Page::of(&mut parameters)?, parameters.text("find").unwrap_or_default());
    let question = gate.ask(Need::on_cluster(Action::DescribeConsumerGroups))?;
    let survey = Survey::take(broker, &question, ReportTopic::Groups).await;
    let is_wanted = |id: &str| is_found(id, &find) && gate.may(Need::on(Action::DescribeConsumerGroups, id));
    let own = broker.groups().describe_groups(&question, is_wanted, usize::MAX);
    let of_kafka = survey.each().flat_map(|report| &report.kafka_groups).filter(|group| is_wanted(&group.id));
    let own_counts = own.iter().map(|group| ((group.id.as_str(), OWN), group.member_count));
    let counts = BTreeMap::from_iter(own_counts.chain(of_kafka.map(|it| ((it.id.as_str(), KAFKA), it.member_count))));
    let mut lags = TotalLag::by_group(survey.lags(gate).filter(|lag| is_found(&lag.group, &find)));
    counts.keys().for_each(|group| _ = lags.entry(*group).or_default());
    let groups = page.rows(&lags, |(group @ (id, protocol), lag)| {
        json!({
            "id": id,
            "protocol": protocol,
            "member_count": counts.get(group).unwrap_or(&0),
            "lag": lag.messages,
            "lag_seconds": lag.behind_for.as_secs(),
        })
    });
    Ok(json!({ "count": lags.len(), "groups": groups, "missing": survey.missing }))
}

/// What the servers know of one group. It need not exist.
pub(super) struct Group {
    pub(super) name: GroupName,
    pub(super) members: Vec<MemberView>,
    pub(super) places: Vec<GroupPartition>,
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
        let named = |is_kafka| Self::survey(caller, &question, GroupName { id: id.to_owned(), is_kafka });
        let first = named(protocol == Some(KAFKA)).await;
        if protocol.is_some() || first.exists() {
            return Ok(first);
        }
        let of_kafka = named(true).await;
        let is_complete = first.is_complete && of_kafka.is_complete;
        Ok(Self { is_complete, ..if of_kafka.exists() { of_kafka } else { first } })
    }

    async fn survey(Caller { broker, .. }: &Caller, question: &Authorized<()>, name: GroupName) -> Self {
        let mut survey = Survey::take(broker, question, ReportTopic::Group(name.clone())).await;
        let is_complete = survey.has_all_servers && survey.each().all(|report| report.group.is_some());
        let own = broker.groups().describe_members(question, &name.id).filter(|_| !name.is_kafka);
        let (mut members, mut places, mut state) = (own.map(|(_, it)| it).unwrap_or_default(), Vec::new(), None);
        for kept in survey.reports.iter_mut().filter_map(|(_, report)| report.group.take()) {
            members.extend(kept.members);
            places.extend(kept.places);
            state = state.or(kept.state);
        }
        Self { name, members, places, is_complete, state, survey }
    }

    pub(super) fn exists(&self) -> bool {
        self.state.is_some() || !self.members.is_empty() || !self.places.is_empty() || self.lags().next().is_some()
    }

    pub(super) fn check_exists(&self) -> Result<(), Refusal> {
        match () {
            () if self.exists() => Ok(()),
            () if self.is_complete => {
                Err(Refusal::new(Code::NotFound, format!("there is no group {}", quoted(&self.name.id))))
            }
            () => Err(unknown_positions()),
        }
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

pub(super) async fn describe(caller: &Caller, id: &str, mut parameters: Parameters) -> Result<Value, Refusal> {
    let (page, sees) = (Page::of(&mut parameters)?, |stream: &str| caller.gate.sees(Resource::stream(stream)));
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
    lags.iter().for_each(|lag| total.add(lag));
    let partitions = page.rows(&lags, |lag| {
        json!({
            "stream": lag.stream.as_str(),
            "partition": lag.partition.get(),
            "position": lag.position.map(liftbridge_types::Offset::get),
            "end": lag.end.get(),
            "lag": lag.messages(),
            "lag_seconds": lag.behind_for.as_secs(),
            "member": readers.get(&(lag.stream.as_str(), lag.partition.to_wire())),
        })
    });
    let members = group.members.iter().take(MEMBERS_MAX).map(|MemberView { id, partitions, .. }| {
        let reads = partitions.iter().filter(|(stream, numbers)| sees(stream) && !numbers.is_empty());
        let reads = reads.map(|(stream, numbers)| json!({ "stream": stream, "partitions": numbers }));
        json!({ "id": id, "reads": Vec::from_iter(reads) })
    });
    Ok(json!({
        "id": id,
        "protocol": group.protocol(),
        "state": group.state,
        "lag": total.messages,
        "lag_seconds": total.behind_for.as_secs(),
        "streams": BTreeSet::from_iter(lags.iter().map(|lag| lag.stream.as_str())),
        "member_count": group.members.len(),
        "members": Vec::from_iter(members),
        "partition_count": lags.len(),
        "partitions": partitions,
        "allowed": allowed(caller, Kind::Group, id),
        "missing": group.survey.missing,
    }))
}
