//! `ConsumerGroupHeartbeat` and `ConsumerGroupDescribe`, for groups of the type `consumer` (KIP-848).

use std::collections::BTreeSet;
use std::time::Duration;

use liftbridge_auth::Resource;
use liftbridge_groups::kafka::{
    Catalog, Consumer, ConsumerHeartbeat, Group, Groups, HeartbeatResult, Partition, Topic,
};
use liftbridge_kafka_codec::ErrorCode;
use liftbridge_kafka_codec::messages::consumer_group_describe::{self as describe, DescribedGroup};
use liftbridge_kafka_codec::messages::consumer_group_heartbeat::{Assignment, Request, Response, TopicPartitions};
use liftbridge_types::StreamId;
use tokio::task::consume_budget;

use super::acl_mapping::authorized_operations;
use super::distinct;
use super::group_members::{admit_member, admit_question, joiner};
use crate::failure::Failure;
use crate::group_configs;
use crate::session::Client;
use crate::topics::topic_name;

/// How long a heartbeat waits for an unchanged pattern to be matched again. The matching itself has a lower limit.
const REMATCH_TIME_MAX: Duration = Duration::from_secs(6);

impl Catalog for Client {
    fn find(&self, name: &str) -> Option<Topic> {
        let stream = self.stream_or_view(topic_name(name).ok()?.as_str())?;
        let partition_count = stream.partitions.len().try_into().ok()?;
        Some(Topic { name: name.to_owned(), stream_id: stream.id.get().cast_signed(), partition_count })
    }

    fn is_visible(&self, name: &str) -> bool {
        self.sees(name)
    }
}

pub(super) async fn heartbeat(client: &Client, request: Request, version: i16, named: (String, String)) -> Response {
    let owns = request.topic_partitions.as_deref().map(|topics| reported_partitions(client, topics));
    let queue = client.broker().queues().known(&request.group_id);
    let times = group_configs::CONSUMER_TIMES.of(queue.as_deref(), &client.context.config.groups);
    // Without one of its own, a member follows the setting of whichever server coordinates it.
    let session_timeout_ms = times.own_session_ms.unwrap_or(0);
    let beat = ConsumerHeartbeat {
        request,
        joiner: joiner(client, version, named),
        owns,
        matching: Vec::new(),
        session_timeout_ms,
    };
    let HeartbeatResult { member_id, epoch, assigned } = match hear(client, beat).await {
        Ok(heard) => heard,
        Err(failure) => {
            return Response { error_code: failure.code, error_message: failure.text, ..Response::default() };
        }
    };
    let topic = |(id, partitions)| TopicPartitions { topic_id: client.context.topic_ids.of(stream_id(id)), partitions };
    let assignment = |all| Assignment { topic_partitions: Partition::by_stream(all).into_iter().map(topic).collect() };
    Response {
        member_id: Some(member_id),
        member_epoch: epoch,
        heartbeat_interval_ms: times.heartbeat_ms,
        assignment: assigned.as_ref().map(assignment),
        ..Response::default()
    }
}

async fn hear(client: &Client, mut beat: ConsumerHeartbeat) -> Result<HeartbeatResult, Failure> {
    let Request { group_id, subscribed_topic_names, .. } = &beat.request;
    admit_member(client, group_id)?;
    if client.broker().queues().known(group_id).is_some_and(|queue| queue.is_share_group) {
        return Err(Failure::new(ErrorCode::GROUP_ID_NOT_FOUND, format!("Group {group_id} is not a consumer group.")));
    }
    if let Some(rule) = beat.broken_rule() {
        return Err(Failure::new(ErrorCode::INVALID_REQUEST, rule));
    }
    if !subscribed_topic_names.iter().flatten().all(|name| client.sees(name)) {
        return Err(ErrorCode::TOPIC_AUTHORIZATION_FAILED.into());
    }
    // The pattern is matched between two visits of the groups, so that it holds up no other group.
    beat.matching = matching_topics(client, &beat).await?;
    let heard = client.context.with_groups(group_id, |groups| groups.consumer_heartbeat(&beat, client)).await?;
    heard.map_err(|code| match code {
        ErrorCode::UNSUPPORTED_ASSIGNOR => Failure::new(code, "the assignors are `uniform` and `range`"),
        ErrorCode::UNRELEASED_INSTANCE_ID => Failure::new(code, "another process has this `group.instance.id`"),
        ErrorCode::GROUP_ID_NOT_FOUND => Failure::new(code, "the group has members that need the classic protocol"),
        ErrorCode::GROUP_MAX_SIZE_REACHED => Failure::new(code, "there is no room for this member or its topics"),
        _ => code.into(),
    })
}

/// The topics that match the pattern of the member.
async fn matching_topics(client: &Client, beat: &ConsumerHeartbeat) -> Result<Vec<String>, Failure> {
    let Request { group_id, member_id, subscribed_topic_names, subscribed_topic_regex, .. } = &beat.request;
    if subscribed_topic_regex.is_some() || beat.request.member_epoch <= 0 {
        return topics_of_pattern(client, subscribed_topic_regex.clone().unwrap_or_default()).await;
    }
    let with_pattern = |groups: &Groups| {
        let profile = &groups.get(group_id)?.consumers.with_id(member_id)?.profile;
        (!profile.pattern.is_empty()).then(|| profile.clone())
    };
    let Some(known) = client.context.peek_at_groups(group_id, with_pattern).await? else { return Ok(Vec::new()) };
    let matching = topics_of_pattern(client, known.pattern);
    if subscribed_topic_names.is_some() {
        return matching.await;
    }
    // A member must stay in its group while other work of its user has the threads. It gets new topics later.
    let session_ms = u64::try_from(beat.session_timeout_ms).ok().filter(|ms| *ms > 0);
    let timeout = session_ms.map_or(REMATCH_TIME_MAX, |ms| REMATCH_TIME_MAX.min(Duration::from_millis(ms / 3)));
    tokio::time::timeout(timeout, matching)
        .await
        .unwrap_or_else(|_| Ok(known.topics.into_iter().map(|topic| topic.name).collect()))
}

/// The listed topics whose whole name matches.
async fn topics_of_pattern(client: &Client, pattern: String) -> Result<Vec<String>, Failure> {
    if pattern.is_empty() {
        return Ok(Vec::new());
    }
    let matching = client.matching(pattern, client.listed_topics()?, |stream| stream.name.as_str()).await?;
    Ok(matching.iter().map(|stream| stream.name.as_str().to_owned()).collect())
}

fn reported_partitions(client: &Client, topics: &[TopicPartitions]) -> BTreeSet<Partition> {
    let partitions = topics.iter().flat_map(|topic| {
        // A topic of another cluster gets an id that no stream has.
        let stream_id = client.context.topic_ids.stream(topic.topic_id).map_or(-1, |id| id.get().cast_signed());
        topic.partitions.iter().map(move |&number| Partition { stream_id, number })
    });
    partitions.collect()
}

fn stream_id(stored: i64) -> StreamId {
    StreamId::new(stored.cast_unsigned())
}

pub(super) async fn describe(client: &Client, request: describe::Request, _version: i16) -> describe::Response {
    let mut groups = Vec::new();
    for group_id in distinct(request.group_ids, String::clone) {
        consume_budget().await;
        // After this code, clients ask `DescribeGroups`.
        let missing = |why| Err(Failure::new(ErrorCode::GROUP_ID_NOT_FOUND, format!("Group {group_id} {why}.")));
        let find = |groups: &mut Groups| match groups.get(&group_id) {
            Some(group) if group.consumers.is_used => Ok(described(client, group)?),
            Some(_) => missing("is not a consumer group"),
            None => missing("not found"),
        };
        let found = async {
            admit_question(client, &group_id)?;
            client.context.with_groups(&group_id, find).await?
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

fn described(client: &Client, group: &Group) -> Result<DescribedGroup, ErrorCode> {
    let member = |Consumer { profile, epoch, assigned, target, .. }: &Consumer| {
        Ok(describe::Member {
            member_id: profile.id.clone(),
            instance_id: profile.instance_id.clone(),
            rack_id: profile.rack_id.clone(),
            member_epoch: *epoch,
            client_id: profile.client_id.clone(),
            client_host: profile.host.clone(),
            subscribed_topic_names: profile.names.clone(),
            subscribed_topic_regex: Some(profile.pattern.clone()),
            assignment: with_names(client, assigned.keys())?,
            target_assignment: with_names(client, target)?,
            member_type: (!profile.is_classic()).into(),
        })
    };
    Ok(DescribedGroup {
        group_state: group.phase.name().to_owned(),
        group_epoch: group.generation,
        assignment_epoch: group.generation,
        assignor_name: group.consumers.assignor().to_owned(),
        members: group.consumers.members.values().map(member).collect::<Result<_, ErrorCode>>()?,
        ..DescribedGroup::default()
    })
}

/// Leaves out deleted topics. As in Kafka, a topic that the client may not see hides the whole group.
fn with_names<'a>(
    client: &Client,
    partitions: impl IntoIterator<Item = &'a Partition>,
) -> Result<describe::Assignment, ErrorCode> {
    let mut topic_partitions = Vec::new();
    for (id, partitions) in Partition::by_stream(partitions) {
        let topic_id = client.context.topic_ids.of(stream_id(id));
        let topic_name = match client.topic_by_id(topic_id) {
            Err(ErrorCode::UNKNOWN_TOPIC_ID) => continue,
            found => found?.name.as_str().to_owned(),
        };
        topic_partitions.push(describe::TopicPartitions { topic_id, topic_name, partitions });
    }
    Ok(describe::Assignment { topic_partitions })
}
