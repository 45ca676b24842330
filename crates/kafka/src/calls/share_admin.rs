//! `DescribeShareGroupOffsets`, `AlterShareGroupOffsets`, `DeleteShareGroupOffsets`, and the deletion of a share group.

use std::collections::BTreeMap;
use std::sync::Arc;

use liftbridge_auth::Action;
use liftbridge_broker::{PutQueue, PutQueueMode, Queue, QueuePartition, SeekQueue, SeekTo, StreamsChange};
use liftbridge_commitlog::{kafka_epoch, kafka_offset};
use liftbridge_kafka_codec::ErrorCode;
use liftbridge_kafka_codec::messages::{
    alter_share_group_offsets as alter, delete_share_group_offsets as delete, describe_share_group_offsets as describe,
};
use liftbridge_queues::{QueueError, StreamPartition};
use liftbridge_types::{Offset, PartitionId};
use tokio::task::consume_budget;
use tokio::time::Instant;

use super::distinct;
use super::group_members::{admit_member, admit_question};
use super::share_members::{add_topics, find, not_found};
use crate::failure::Failure;
use crate::session::Client;

pub(super) async fn describe_offsets(client: &Client, request: describe::Request, _version: i16) -> describe::Response {
    let mut groups = Vec::new();
    for describe::RequestGroup { group_id, topics } in distinct(request.groups, |it| it.group_id.clone()) {
        consume_budget().await;
        let found = offsets_of(client, &group_id, topics).await;
        let (error_code, error_message) = Failure::fields(&found);
        groups.push(describe::ResponseGroup { group_id, topics: found.unwrap_or_default(), error_code, error_message });
    }
    describe::Response { groups, throttle_time_ms: 0 }
}

async fn offsets_of(
    client: &Client,
    group: &str,
    asked: Option<Vec<describe::RequestTopic>>,
) -> Result<Vec<describe::ResponseTopic>, Failure> {
    let admitted = admit_question(client, group)?;
    let described = match find(client, group).await {
        Ok(Some(queue)) => client.broker().queues().describe(&admitted, queue).await?.partitions,
        Err(failure) if failure.code != ErrorCode::GROUP_ID_NOT_FOUND => return Err(failure),
        _ => Vec::new(),
    };
    let mut known = BTreeMap::<_, BTreeMap<_, _>>::new();
    for QueuePartition { stream, progress, backlog, .. } in described {
        let partition_index = progress.head.id.stream_partition.partition.to_wire();
        // A delayed message counts only when it is due. Alerts and autoscalers take the lag for work that can be done.
        let lag = backlog.and_then(|backlog| i64::try_from(backlog + progress.pending_count()).ok()).unwrap_or(-1);
        let start_offset = kafka_offset(progress.oldest);
        let leader_epoch = kafka_epoch(progress.head.leader_epoch);
        let partition =
            describe::ResponsePartition { partition_index, start_offset, leader_epoch, lag, ..Default::default() };
        known.entry(stream.to_string()).or_default().insert(partition_index, partition);
    }

    let all = || {
        let seen = known.iter().filter(|(name, _)| client.sees(name));
        seen.map(|(name, it)| describe::RequestTopic {
            topic_name: name.clone(),
            partitions: it.keys().copied().collect(),
        })
        .collect()
    };
    let topic = |describe::RequestTopic { topic_name, partitions }| {
        let stream = client.topic(&topic_name).ok();
        let own = known.get(&topic_name);
        let partition = |partition_index| {
            let empty = describe::ResponsePartition { partition_index, ..Default::default() };
            if !client.sees(&topic_name) {
                return describe::ResponsePartition { error_code: ErrorCode::TOPIC_AUTHORIZATION_FAILED, ..empty };
            }
            own.and_then(|own| own.get(&partition_index)).cloned().unwrap_or(empty)
        };
        let partitions = partitions.into_iter().map(partition).collect();
        let topic_id = stream.map(|stream| client.context.topic_ids.of(stream.id)).unwrap_or_default();
        describe::ResponseTopic { topic_name, topic_id, partitions }
    };
    Ok(asked.unwrap_or_else(all).into_iter().map(topic).collect())
}

/// The queue of a share group that has no workers through any listener. `None` if the group does not exist.
async fn empty_group(client: &Client, group: &str) -> Result<Option<Arc<Queue>>, Failure> {
    let Some(queue) = find(client, group).await? else { return Ok(None) };
    if client.context.share_groups.members.lock().group(group, Instant::now()).is_some() {
        return Err(QueueError::HasWorkers.into());
    }
    client.broker().queues().check_no_workers(&queue).await?;
    Ok(Some(queue))
}

pub(super) async fn alter_offsets(client: &Client, request: alter::Request, _version: i16) -> alter::Response {
    let mut responses = Vec::new();
    let mut topics = Vec::new();
    let mut offsets = BTreeMap::new();
    for alter::RequestTopic { topic_name, partitions } in request.topics {
        consume_budget().await;
        let stream = client.topic(&topic_name);
        let mut partition = |alter::RequestPartition { partition_index, start_offset }| {
            let stream_partition = stream.clone().and_then(|stream| {
                let partition = PartitionId::from_wire(partition_index).filter(|id| stream.partition(*id).is_some());
                Ok(StreamPartition {
                    stream: stream.id,
                    partition: partition.ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)?,
                })
            });
            if let Ok(stream_partition) = &stream_partition {
                offsets.insert(*stream_partition, Offset::new(start_offset.try_into().unwrap_or(0)));
            }
            let (error_code, error_message) = Failure::fields(&stream_partition);
            alter::ResponsePartition { partition_index, error_code, error_message }
        };
        let partitions = Vec::from_iter(partitions.into_iter().map(&mut partition));
        if partitions.iter().any(|partition| partition.error_code == ErrorCode::NONE) {
            topics.push(topic_name.clone());
        }
        let topic_id = stream.map(|stream| client.context.topic_ids.of(stream.id)).unwrap_or_default();
        responses.push(alter::ResponseTopic { topic_name, topic_id, partitions });
    }

    let moving = async {
        admit_member(client, &request.group_id)?;
        empty_group(client, &request.group_id).await?;
        let queue = add_topics(client, &request.group_id, topics).await?;
        if offsets.is_empty() {
            return Ok(());
        }
        let request = SeekQueue { queue, stream: None, partition: None, to: SeekTo::Offsets(offsets) };
        client.caller.seek_queue(client.broker(), request).await?;
        Ok(())
    };
    let moved = moving.await;
    let (error_code, error_message) = Failure::fields(&moved);
    alter::Response {
        error_code,
        error_message,
        responses: moved.map(|()| responses).unwrap_or_default(),
        throttle_time_ms: 0,
    }
}

pub(super) async fn delete_offsets(client: &Client, request: delete::Request, _version: i16) -> delete::Response {
    let deleting = async {
        client.ask(Action::LeaveConsumerGroup, &request.group_id)?;
        let queue = empty_group(client, &request.group_id).await?.ok_or_else(|| not_found(&request.group_id))?;
        let topic = |delete::RequestTopic { topic_name }| {
            let no_offsets =
                || Failure::new(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, "the group has no offsets in the topic");
            let stream = client.topic(&topic_name);
            let stream =
                stream.and_then(
                    |stream| if queue.streams.contains_key(&stream.name) { Ok(stream) } else { Err(no_offsets()) },
                );
            let (error_code, error_message) = Failure::fields(&stream);
            let topic_id = stream.map(|stream| client.context.topic_ids.of(stream.id)).unwrap_or_default();
            delete::ResponseTopic { topic_name, topic_id, error_code, error_message }
        };
        let responses = Vec::from_iter(request.topics.into_iter().map(topic));
        let removed = responses.iter().filter(|it| it.error_code == ErrorCode::NONE).map(|it| it.topic_name.clone());
        let name = request.group_id.clone();
        let streams = StreamsChange::Remove(removed.collect());
        let change = PutQueue { name, mode: PutQueueMode::Existing, settings: BTreeMap::new(), streams };
        client.caller.put_queue(client.broker(), &change, false).await?;
        Ok(responses)
    };
    let deleted = deleting.await;
    let (error_code, error_message) = Failure::fields(&deleted);
    delete::Response { error_code, error_message, responses: deleted.unwrap_or_default(), throttle_time_ms: 0 }
}

pub(super) async fn delete_group(client: &Client, group: &str) -> Result<(), Failure> {
    empty_group(client, group).await?.ok_or_else(|| not_found(group))?;
    Ok(client.caller.remove_queue(client.broker(), group).await?)
}
