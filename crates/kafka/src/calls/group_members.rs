//! What the members of a group ask: `FindCoordinator`, `JoinGroup`, `SyncGroup`, `Heartbeat` and `LeaveGroup`.

use liftbridge_auth::{Action, Authorized};
use liftbridge_broker::{KAFKA_GROUP_BYTES_MAX, KafkaGroupsError, partition_of_kafka_group};
use liftbridge_groups::kafka::{Deferred, Joiner};
use liftbridge_kafka_codec::ErrorCode;
use liftbridge_kafka_codec::messages::find_coordinator::{self, Coordinator};
use liftbridge_kafka_codec::messages::leave_group::{self, MemberIdentity, MemberResponse};
use liftbridge_kafka_codec::messages::{heartbeat, join_group, sync_group};
use liftbridge_transactions::{TransactionError, partition_of_name};
use tokio::task::consume_budget;

use super::transactions::admit_name;
use crate::failure::Failure;
use crate::session::Client;

const GROUP_KEY: i8 = 0;
const TRANSACTION_KEY: i8 = 1;
/// From this version on, `FindCoordinator` has a list of keys.
const KEYS_VERSION: i16 = 4;
/// From this version on, `LeaveGroup` has a list of members.
const MEMBERS_VERSION: i16 = 3;

/// Lets a request of a member pass.
pub(super) fn admit_member(client: &Client, group: &str) -> Result<(), ErrorCode> {
    client.ask(Action::JoinConsumerGroup, group)?;
    if (1..=KAFKA_GROUP_BYTES_MAX).contains(&group.len()) { Ok(()) } else { Err(ErrorCode::INVALID_GROUP_ID) }
}

/// Lets a question about a group pass, from a member or from a monitor.
pub(super) fn admit_question(client: &Client, group: &str) -> Result<Authorized<()>, Failure> {
    client.ask_for(client.need_for_question(group))
}

pub(super) async fn find_coordinator(
    client: &Client,
    request: find_coordinator::Request,
    version: i16,
) -> find_coordinator::Response {
    let mut coordinators = Vec::new();
    for key in if version >= KEYS_VERSION { request.coordinator_keys } else { vec![request.key] } {
        consume_budget().await;
        let found = coordinator_of(client, &key, request.key_type, version).await;
        if found.is_err() {
            client.send_away_if_cut_off();
        }
        let (error_code, error_message) = Failure::fields(&found);
        let (node_id, host, port) = found.unwrap_or((-1, String::new(), -1));
        coordinators.push(Coordinator { key, node_id, host, port, error_code, error_message });
    }
    let Coordinator { node_id, host, port, error_code, error_message, .. } =
        coordinators.first().cloned().unwrap_or_default();
    find_coordinator::Response { error_code, error_message, node_id, host, port, coordinators, throttle_time_ms: 0 }
}

async fn coordinator_of(client: &Client, key: &str, key_type: i8, version: i16) -> Result<(i32, String, i32), Failure> {
    let (partition, stream) = match key_type {
        GROUP_KEY => {
            admit_question(client, key)?;
            let stream = client.broker().kafka().make_groups_stream().await.map_err(|error| match error {
                KafkaGroupsError::Taken => Failure::new(ErrorCode::POLICY_VIOLATION, error),
                _ => Failure::new(ErrorCode::COORDINATOR_NOT_AVAILABLE, error),
            })?;
            (partition_of_kafka_group(key, &stream), stream)
        }
        TRANSACTION_KEY => {
            admit_name(client, key)?;
            let stream = client.broker().transactions().make_stream().await.map_err(|error| match error {
                // librdkafka, which sends old versions, gives up only after this code. Java would hide the text.
                TransactionError::LevelNotReached | TransactionError::StreamTaken if version < KEYS_VERSION => {
                    Failure::new(ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED, error)
                }
                _ => error.into(),
            })?;
            (partition_of_name(key).to_wire(), stream)
        }
        _ => return Err(Failure::new(ErrorCode::INVALID_REQUEST, "only groups and transactions have coordinators")),
    };
    let partition = stream.partitions.get(partition.unsigned_abs() as usize);
    let nodes = client.nodes();
    let leader = nodes.reachable_one(partition.and_then(|partition| client.leader_of(partition)));
    let (node, address) = leader.ok_or(ErrorCode::COORDINATOR_NOT_AVAILABLE)?;
    Ok((node.number, address.host.clone(), address.port.into()))
}

pub(super) async fn join(
    client: &Client,
    request: join_group::Request,
    version: i16,
    named: (String, String),
) -> join_group::Response {
    let joiner = joiner(client, version, named);
    let joining = async {
        admit_member(client, &request.group_id)?;
        if client.broker().queues().known(&request.group_id).is_some_and(|queue| queue.is_share_group) {
            return Err(ErrorCode::INCONSISTENT_GROUP_PROTOCOL);
        }
        client
            .context
            .deferred(&request.group_id, |groups, ticket| groups.join(&request, &joiner, client, ticket))
            .await
    };
    match joining.await {
        Ok(Deferred::Join(response)) => response,
        refused => {
            let error_code = refused.err().unwrap_or(ErrorCode::REBALANCE_IN_PROGRESS);
            join_group::Response {
                error_code,
                member_id: request.member_id,
                protocol_name: Some(String::new()),
                ..Default::default()
            }
        }
    }
}

pub(super) fn joiner(client: &Client, version: i16, (client_id, host): (String, String)) -> Joiner {
    Joiner { version, client_id, host, unique: uuid_text(rand::random()), owner: Some(client.caller.owner().clone()) }
}

/// The form of Kafka's member ids. Some tools cut it off to show the client's name.
fn uuid_text(bits: u128) -> String {
    let hex = format!("{bits:032x}");
    [&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-")
}

pub(super) async fn sync(client: &Client, request: sync_group::Request, _version: i16) -> sync_group::Response {
    let syncing = async {
        admit_member(client, &request.group_id)?;
        let owner = Some(client.caller.owner());
        client.context.deferred(&request.group_id, |groups, ticket| groups.sync(&request, owner, ticket)).await
    };
    let error_code = match syncing.await {
        Ok(Deferred::Sync(response)) => return response,
        // Clients do not expect that code here. They join again, and get it there.
        Ok(Deferred::Join(_)) | Err(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS) => ErrorCode::REBALANCE_IN_PROGRESS,
        Err(code) => code,
    };
    sync_group::Response { error_code, ..Default::default() }
}

pub(super) async fn heartbeat(client: &Client, request: heartbeat::Request, _version: i16) -> heartbeat::Response {
    let heard = async {
        admit_member(client, &request.group_id)?;
        match client.context.with_groups(&request.group_id, |groups| groups.heartbeat(&request, client)).await {
            // Java fails on that code here. No session ends while the groups are loaded.
            Err(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS) => Ok(()),
            heard => heard?,
        }
    };
    heartbeat::Response { error_code: ErrorCode::of(&heard.await), ..Default::default() }
}

pub(super) async fn leave(client: &Client, request: leave_group::Request, version: i16) -> leave_group::Response {
    let leave_group::Request { group_id, member_id, members } = request;
    let members =
        if version >= MEMBERS_VERSION { members } else { vec![MemberIdentity { member_id, ..Default::default() }] };
    let leaving = async {
        admit_member(client, &group_id)?;
        let named = members.iter().map(|member| (member.member_id.as_str(), member.group_instance_id.as_deref()));
        client.context.with_groups(&group_id, |groups| groups.leave(&group_id, named)).await
    };
    let codes = leaving.await;
    let of_only_member = codes.iter().flatten().next().filter(|_| version < MEMBERS_VERSION).copied();
    let member = |(member, error_code): (MemberIdentity, ErrorCode)| MemberResponse {
        member_id: member.member_id,
        group_instance_id: member.group_instance_id,
        error_code,
    };
    leave_group::Response {
        error_code: of_only_member.unwrap_or(ErrorCode::of(&codes)),
        members: members.into_iter().zip(codes.unwrap_or_default()).map(member).collect(),
        throttle_time_ms: 0,
    }
}
