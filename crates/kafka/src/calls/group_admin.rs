//! `DescribeGroups`, `ListGroups` and `DeleteGroups`.

use std::collections::BTreeSet;

use liftbridge_auth::{Action, Kind, Resource};
use liftbridge_gate::{ChangeKafkaGroup, GroupChange, Need};
use liftbridge_groups::kafka::{Group, Groups, Phase};
use liftbridge_kafka_codec::ErrorCode;
use liftbridge_kafka_codec::messages::delete_groups::{self, DeletableGroupResult};
use liftbridge_kafka_codec::messages::describe_groups::{self, DescribedGroup, DescribedGroupMember};
use liftbridge_kafka_codec::messages::list_groups::{self, ListedGroup};
use tokio::task::consume_budget;

use super::acl_mapping::authorized_operations;
use super::group_members::admit_question;
use super::{distinct, share_admin, share_members};
use crate::failure::Failure;
use crate::session::Client;

/// The types of groups. The second one has its own requests.
const GROUP_TYPES: [&str; 2] = ["classic", "consumer"];
/// From this version on, an unknown group is an error. Before, it is a group in the state `Dead`.
const NOT_FOUND_VERSION: i16 = 6;

pub(super) async fn describe(
    client: &Client,
    request: describe_groups::Request,
    version: i16,
) -> describe_groups::Response {
    let mut groups = Vec::new();
    for group_id in distinct(request.groups, String::clone) {
        consume_budget().await;
        let found = async {
            admit_question(client, &group_id)?;
            let find = |groups: &mut Groups| groups.get(&group_id).filter(|it| !it.consumers.is_used).map(described);
            client.context.with_groups(&group_id, find).await
        };
        let dead = || DescribedGroup { group_state: "Dead".to_owned(), ..DescribedGroup::default() };
        let group = match found.await {
            Ok(None) if version >= NOT_FOUND_VERSION => {
                let error_message = Some(format!("Group {group_id} not found."));
                DescribedGroup { error_code: ErrorCode::GROUP_ID_NOT_FOUND, error_message, ..dead() }
            }
            Ok(group) => group.unwrap_or_else(dead),
            Err(error_code) => DescribedGroup { error_code, ..DescribedGroup::default() },
        };
        let authorized_operations =
            authorized_operations(client, Resource::group(&group_id), request.include_authorized_operations);
        groups.push(DescribedGroup { group_id, authorized_operations, ..group });
    }
    describe_groups::Response { groups, throttle_time_ms: 0 }
}

/// As in Kafka, only a stable group shows its protocol and its assignments.
fn described(group: &Group) -> DescribedGroup {
    let protocol = group.protocol.as_deref().filter(|_| group.phase == Phase::Stable);
    let members = group.members.iter().map(|(id, member)| DescribedGroupMember {
        member_id: id.clone(),
        group_instance_id: member.instance_id.clone(),
        client_id: member.client_id.clone(),
        client_host: member.host.clone(),
        member_metadata: member.metadata(protocol).cloned().unwrap_or_default(),
        member_assignment: protocol.map(|_| member.assignment.clone()).unwrap_or_default(),
    });
    DescribedGroup {
        group_state: group.phase.name().to_owned(),
        protocol_type: group.protocol_type.clone(),
        protocol_data: protocol.unwrap_or_default().to_owned(),
        members: members.collect(),
        ..DescribedGroup::default()
    }
}

pub(super) async fn list(client: &Client, request: list_groups::Request, _version: i16) -> list_groups::Response {
    // A filter can be long, and is held against each group.
    let lower_case = |filter: &[String]| BTreeSet::from_iter(filter.iter().map(|it| it.trim().to_ascii_lowercase()));
    let states = lower_case(&request.states_filter);
    let types = lower_case(&request.types_filter);
    let passes =
        |filter: &BTreeSet<String>, value: &str| filter.is_empty() || filter.contains(&value.to_ascii_lowercase());
    let phases = Phase::ALL.map(|phase| passes(&states, phase.name()).then_some(phase));
    let ([classic, consumer], mut groups) = (GROUP_TYPES.map(|it| (it, passes(&types, it))), Vec::new());
    let listing = client.context.visit_groups(|group| {
        let (group_type, is_type_wanted) = if group.consumers.is_used { consumer } else { classic };
        let may_see = || client.caller.may(Need::on(Action::DescribeConsumerGroups, &group.id));
        if is_type_wanted && phases.contains(&Some(group.phase)) && may_see() {
            groups.push(ListedGroup {
                group_id: group.id.clone(),
                protocol_type: group.protocol_type.clone(),
                group_state: group.phase.name().to_owned(),
                group_type: group_type.to_owned(),
            });
        }
    });
    let listed = listing.await;
    if passes(&types, share_members::GROUP_TYPE) {
        let others = BTreeSet::from_iter(groups.iter().map(|group| group.group_id.clone()));
        let wanted = |it: &ListedGroup| passes(&states, &it.group_state) && !others.contains(&it.group_id);
        groups.extend(share_members::listed(client).filter(wanted));
    }
    match listed {
        Ok(()) => list_groups::Response { groups, ..Default::default() },
        Err(error_code) => list_groups::Response { error_code, ..Default::default() },
    }
}

pub(super) async fn delete(client: &Client, request: delete_groups::Request, _version: i16) -> delete_groups::Response {
    let mut results = Vec::new();
    for group_id in distinct(request.groups_names, String::clone) {
        let deleting = async {
            match client.context.with_groups(&group_id, |groups| groups.delete(&group_id)).await? {
                Err(ErrorCode::GROUP_ID_NOT_FOUND) => Ok(share_admin::delete_group(client, &group_id).await?),
                deleted => deleted,
            }
        };
        let change = ChangeKafkaGroup::new(&group_id, GroupChange::Delete, []);
        let error_code = ErrorCode::of(&audited(client, change, deleting).await);
        tokio::task::consume_budget().await;
        results.push(DeletableGroupResult { group_id, error_code, error_message: None });
    }
    delete_groups::Response { results, throttle_time_ms: 0 }
}

/// Checks the right for an operator's change of a group, carries the change out, and records it.
pub(super) async fn audited<T>(
    client: &Client,
    change: ChangeKafkaGroup<'_>,
    carrying_out: impl Future<Output = Result<T, ErrorCode>>,
) -> Result<T, ErrorCode> {
    let outcome = Box::pin(client.caller.change(change, |_| carrying_out)).await;
    outcome.map_err(|refusal| Failure::refused(Kind::Group, &refusal))?
}
