//! `ShareGroupHeartbeat` and `ShareGroupDescribe`. A share group is a queue, which gets the topics of its members.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use liftbridge_auth::{Action, Resource};
use liftbridge_broker::{PutQueue, PutQueueMode, Queue, StreamsChange, partition_of_kafka_group};
use liftbridge_gate::Need;
use liftbridge_groups::kafka::Catalog;
use liftbridge_kafka_codec::ErrorCode;
use liftbridge_kafka_codec::messages::list_groups::ListedGroup;
use liftbridge_kafka_codec::messages::share_group_describe::{self as describe, DescribedGroup};
use liftbridge_kafka_codec::messages::share_group_heartbeat::{Assignment, Request, Response, TopicPartitions};
use liftbridge_types::{KAFKA_GROUPS, NAME_BYTES_MAX, StreamId};
use tokio::task::consume_budget;
use tokio::time::Instant;

use super::acl_mapping::authorized_operations;
use super::distinct;
use super::group_members::{admit_member, admit_question};
use crate::failure::Failure;
use crate::group_configs::SHARE_TIMES;
use crate::session::Client;
use crate::share_groups::{AssignedTopic, Heartbeat};
use crate::topic_ids::TopicRole;

pub(super) const GROUP_TYPE: &str = "share";
const JOIN_EPOCH: i32 = 0;
const LEAVE_EPOCH: i32 = -1;

/// Whether Kafka's clients see a queue as a share group. One that only has configs may be any kind of group.
fn is_shown(queue: &Queue) -> bool {
    queue.is_share_group || !queue.has_kafka_defaults() && !queue.settings().reports
}

fn state_name(has_members: bool) -> String {
    if has_members { "Stable" } else { "Empty" }.to_owned()
}

/// The queue of a share group, on its coordinator. `None` if the group does not exist, and its name is free.
pub(super) async fn find(client: &Client, group: &str) -> Result<Option<Arc<Queue>>, Failure> {
    let is_other_kind = client.context.peek_at_groups(group, |groups| groups.get(group).is_some()).await?;
    match client.broker().queues().known(group).filter(|queue| is_shown(queue)) {
        queue if is_other_kind && queue.as_ref().is_none_or(|queue| !queue.is_share_group) => {
            Err(Failure::new(ErrorCode::GROUP_ID_NOT_FOUND, format!("Group {group} is not a share group.")))
        }
        queue => Ok(queue),
    }
}

pub(super) fn not_found(group: &str) -> Failure {
    Failure::new(ErrorCode::GROUP_ID_NOT_FOUND, format!("Group {group} not found."))
}

/// Makes a share group, or adds topics to it.
pub(super) async fn add_topics(client: &Client, group: &str, topics: Vec<String>) -> Result<Arc<Queue>, Failure> {
    let name = group.to_owned();
    let streams = StreamsChange::Add(topics);
    let request = PutQueue { name, mode: PutQueueMode::ShareGroup, settings: Default::default(), streams };
    Ok(client.caller.put_queue(client.broker(), &request, false).await?)
}

pub(super) async fn heartbeat(client: &Client, request: Request, named: (String, String)) -> Response {
    let heard = apply_heartbeat(client, request, named).await;
    let (error_code, error_message) = Failure::fields(&heard);
    Response { error_code, error_message, ..heard.unwrap_or_default() }
}

async fn apply_heartbeat(
    client: &Client,
    request: Request,
    (client_id, host): (String, String),
) -> Result<Response, Failure> {
    let Request { group_id: group, member_id: id, member_epoch: epoch, rack_id, subscribed_topic_names: named } =
        request;
    admit_member(client, &group)
        .map_err(|error| if error == ErrorCode::INVALID_GROUP_ID { ErrorCode::INVALID_REQUEST } else { error })?;
    let rules = [
        (id.trim().is_empty() || id.len() > NAME_BYTES_MAX, "the member's id has 1 to 200 bytes"),
        (epoch < LEAVE_EPOCH, "the member's epoch must be at least -1"),
        (epoch == JOIN_EPOCH && named.as_ref().is_none_or(Vec::is_empty), "a join needs a topic"),
    ];
    if let Some((_, rule)) = rules.iter().find(|(is_broken, _)| *is_broken) {
        return Err(Failure::new(ErrorCode::INVALID_REQUEST, rule));
    }
    if !named.iter().flatten().all(|name| client.sees(name)) {
        return Err(ErrorCode::TOPIC_AUTHORIZATION_FAILED.into());
    }
    let queue = find(client, &group).await?;
    let share_groups = &client.context.share_groups;
    let before = match epoch {
        JOIN_EPOCH => None,
        LEAVE_EPOCH => {
            share_groups.members.lock().leave(&group, &id)?;
            return Ok(Response { member_id: Some(id), member_epoch: epoch, ..Response::default() });
        }
        _ => recognize_member(client, queue.as_deref(), &id, epoch, named.as_deref())?,
    };
    let names_topics = named.is_some();
    let rack_id = rack_id.or_else(|| before.as_ref()?.rack_id.clone());
    let topics = named.or(before.map(|before| before.topics)).unwrap_or_default();
    let topics = Vec::from_iter(BTreeSet::from_iter(topics));
    let found = Vec::from_iter(topics.iter().filter_map(|name| client.find(name)));
    let is_new = |name: &String| queue.as_ref().is_none_or(|queue| !queue.streams.contains_key(name.as_str()));
    let added = Vec::from_iter(found.iter().map(|topic| topic.name.clone()).filter(is_new));
    let queue = match queue.filter(|queue| queue.is_share_group && added.is_empty()) {
        Some(queue) => queue,
        // A topic that was deleted meanwhile is left out by the next heartbeat.
        None => add_topics(client, &group, added).await.map_err(|error| match error.code {
            ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => ErrorCode::COORDINATOR_LOAD_IN_PROGRESS.into(),
            _ => error,
        })?,
    };
    let times = SHARE_TIMES.of(Some(&queue), &client.context.config.groups);
    let assigned = Vec::from_iter(
        found.iter().map(|topic| (StreamId::new(topic.stream_id.cast_unsigned()), topic.partition_count)),
    );
    let session_deadline = Instant::now() + Duration::from_millis(times.session_ms.unsigned_abs().into());
    let beat = Heartbeat { client_id, host, rack_id, topics, assigned: assigned.clone(), session_deadline };
    let memory = &share_groups.memory;
    let owner = Some(client.caller.owner());
    let claim = memory.try_take(owner, beat.bytes() + group.len() + id.len());
    let claim = claim.ok_or_else(|| Failure::new(ErrorCode::GROUP_MAX_SIZE_REACHED, memory.refuse(owner)))?;
    let heard = share_groups.members.lock().apply_heartbeat(&group, &id, epoch, beat, claim);
    let topic = |(id, count): AssignedTopic| TopicPartitions {
        topic_id: client.context.topic_ids.of(id),
        partitions: (0..count).collect(),
    };
    Ok(Response {
        member_id: Some(id),
        member_epoch: heard.epoch,
        heartbeat_interval_ms: times.heartbeat_ms,
        assignment: (heard.needs_assignment || names_topics)
            .then(|| Assignment { topic_partitions: assigned.into_iter().map(topic).collect() }),
        ..Response::default()
    })
}

/// Returns the last heartbeat of a member. `None` for one that may have joined in the other cluster of a link.
///
/// Such a member is admitted as it is. It has fetched here before its first heartbeat, and franz-go would drop the acks
/// of those records if it had to join again.
fn recognize_member(
    client: &Client,
    queue: Option<&Queue>,
    id: &str,
    epoch: i32,
    topics: Option<&[String]>,
) -> Result<Option<Heartbeat>, ErrorCode> {
    let queue = queue.ok_or(ErrorCode::UNKNOWN_MEMBER_ID)?;
    let was_asked = client.was_asked_for_topics.swap(false, Ordering::Relaxed);
    let error = match client.context.share_groups.members.lock().member(queue.name.as_str(), id, epoch, Instant::now())
    {
        Ok(member) => return Ok(Some(member.beat.clone())),
        Err(error) => error,
    };
    if queue.streams.values().all(|stream| client.context.topic_ids.role(stream.stream_id) == TopicRole::Local) {
        return Err(error);
    }
    match topics {
        Some(_) => Ok(None),
        None if was_asked => Err(error),
        None => {
            // A client leaves out what has not changed, but sends all fields again after an error.
            client.was_asked_for_topics.store(true, Ordering::Relaxed);
            Err(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS)
        }
    }
}

pub(super) async fn describe(client: &Client, request: describe::Request, _version: i16) -> describe::Response {
    let mut groups = Vec::new();
    for group_id in distinct(request.group_ids, String::clone) {
        consume_budget().await;
        let found = async {
            admit_question(client, &group_id)?;
            find(client, &group_id).await?.ok_or_else(|| not_found(&group_id))?;
            described(client, &group_id)
        };
        let found = found.await;
        let (error_code, error_message) = Failure::fields(&found);
        let authorized_operations =
            authorized_operations(client, Resource::group(&group_id), request.include_authorized_operations);
        groups.push(DescribedGroup {
            error_code,
            error_message,
            group_id,
            authorized_operations,
            ..found.unwrap_or_default()
        });
    }
    describe::Response { groups, throttle_time_ms: 0 }
}

/// As in Kafka, a topic that the client may not see hides the whole group.
fn described(client: &Client, id: &str) -> Result<DescribedGroup, Failure> {
    let mut all = client.context.share_groups.members.lock();
    let mut members = Vec::new();
    let group = all.group(id, Instant::now());
    for (member_id, member) in group.iter().flat_map(|group| &group.members) {
        let Heartbeat { client_id, host, rack_id, topics, assigned, .. } = member.beat.clone();
        let mut topic_partitions = Vec::new();
        for (stream, count) in assigned {
            let topic_id = client.context.topic_ids.of(stream);
            let topic_name = match client.topic_by_id(topic_id) {
                Err(ErrorCode::UNKNOWN_TOPIC_ID) => continue,
                found => found?.name.to_string(),
            };
            topic_partitions.push(describe::TopicPartitions { topic_id, topic_name, partitions: (0..count).collect() });
        }
        members.push(describe::Member {
            member_id: member_id.clone(),
            rack_id,
            member_epoch: member.epoch,
            client_id,
            client_host: host,
            subscribed_topic_names: topics,
            assignment: describe::Assignment { topic_partitions },
        });
    }

    let group_epoch = group.map_or(0, |group| group.epoch);
    let assignor_name = "simple".to_owned();
    let group_state = state_name(group.is_some());
    Ok(DescribedGroup {
        group_state,
        group_epoch,
        assignment_epoch: group_epoch,
        assignor_name,
        members,
        ..Default::default()
    })
}

/// The share groups that this server coordinates, and that the client may describe.
pub(super) fn listed(client: &Client) -> impl Iterator<Item = ListedGroup> {
    let kafka = client.broker().kafka();
    let led = kafka.led_group_partitions();
    let groups = kafka.stream(KAFKA_GROUPS);
    // Before the first request for a coordinator, there are none. One server lists all queues then.
    let is_first =
        groups.is_none() && kafka.nodes().iter().find(|it| it.is_live).is_some_and(|it| it.id == *client.broker().id());
    let is_own =
        move |id: &str| is_first || groups.as_ref().is_some_and(|it| led.contains(&partition_of_kafka_group(id, it)));
    let shown =
        client.broker().queues().all().into_iter().filter(|queue| is_shown(queue)).map(|queue| queue.name.to_string());
    shown.filter(move |id| is_own(id) && client.caller.may(Need::on(Action::DescribeConsumerGroups, id))).map(
        |group_id| {
            let has_members = client.context.share_groups.members.lock().group(&group_id, Instant::now()).is_some();
            let protocol_type = GROUP_TYPE.to_owned();
            let group_type = GROUP_TYPE.to_owned();
            ListedGroup { group_id, protocol_type, group_state: state_name(has_members), group_type }
        },
    )
}
