//! `OffsetCommit`, `TxnOffsetCommit`, `OffsetFetch` and `OffsetDelete`.

use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, HashMap};
use std::hash::Hash;
use std::sync::Arc;

use liftbridge_auth::Action;
use liftbridge_broker::AgreedStream;
use liftbridge_gate::{ChangeKafkaGroup, GroupChange, NewPosition};
use liftbridge_groups::Transaction;
use liftbridge_groups::kafka::{Committed, Committer, Group, KeptOffset, METADATA_BYTES_MAX};
use liftbridge_kafka_codec::messages::offset_commit::{
    self, OffsetCommitRequestPartition, OffsetCommitRequestTopic, OffsetCommitResponsePartition,
    OffsetCommitResponseTopic,
};
use liftbridge_kafka_codec::messages::offset_delete::{self, OffsetDeleteResponsePartition, OffsetDeleteResponseTopic};
use liftbridge_kafka_codec::messages::offset_fetch::{
    self, OffsetFetchRequestGroup, OffsetFetchRequestTopics, OffsetFetchResponseGroup, OffsetFetchResponsePartition,
    OffsetFetchResponsePartitions, OffsetFetchResponseTopic, OffsetFetchResponseTopics,
};
use liftbridge_kafka_codec::messages::txn_offset_commit::{
    self, TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic, TxnOffsetCommitResponsePartition,
    TxnOffsetCommitResponseTopic,
};
use liftbridge_kafka_codec::{ErrorCode, Uuid};
use liftbridge_transactions::JoinTransaction;
use liftbridge_types::PartitionId;
use tokio::task::consume_budget;

use super::group_admin::audited;
use super::group_members::{admit_member, admit_question};
use super::transactions::{admit_name, denied, participant_of_group, producer_of};
use super::{distinct, group_moves, moved_offsets};
use crate::failure::Failure;
use crate::session::Client;

/// From this version on, `OffsetFetch` has a list of groups.
const GROUPS_VERSION: i16 = 8;
/// From this version on, topics are named by their ids.
const IDS_VERSION: i16 = 10;
/// From this version on, `OffsetCommit` may have the epoch of a member.
const EPOCH_VERSION: i16 = 9;
/// From this version on, `TxnOffsetCommit` adds its group to the transaction by itself.
const JOINS_VERSION: i16 = 5;
/// From this version on, it names topics by their ids, and has the codes of groups of the type `consumer`.
const TRANSACTION_IDS_VERSION: i16 = 6;

/// The coordinator's code for each offset, or its refusal of all.
type Codes = Result<Vec<ErrorCode>, ErrorCode>;

/// A topic of which the client may change offsets.
fn readable_topic(client: &Client, name: &str, id: Option<Uuid>) -> Result<Arc<AgreedStream>, ErrorCode> {
    let stream = id.map_or_else(|| Ok(client.topic(name)?), |id| client.topic_by_id(id))?;
    client.source_of(Action::Subscribe, stream.name.as_str())?;
    Ok(client.stream_behind(stream))
}

fn place_in(
    stream: &Result<Arc<AgreedStream>, ErrorCode>,
    partition: i32,
) -> Result<(&AgreedStream, (String, i32)), ErrorCode> {
    let stream = stream.as_ref().map_err(|code| *code)?;
    PartitionId::from_wire(partition)
        .and_then(|id| stream.partition(id))
        .ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)?;
    Ok((stream, (stream.name.as_str().to_owned(), partition)))
}

/// Gives each partition without an error so far the next of the coordinator's codes.
fn fill_in<'a>(codes: impl Iterator<Item = &'a mut ErrorCode>, outcome: Codes) {
    let mut outcomes = outcome.iter().flatten().copied();
    for code in codes.filter(|code| **code == ErrorCode::NONE) {
        *code = outcomes.next().unwrap_or(ErrorCode::of(&outcome));
    }
}

pub(super) async fn commit(client: &Client, request: offset_commit::Request, version: i16) -> offset_commit::Response {
    let committer = Committer {
        generation: request.generation_id_or_member_epoch,
        member_id: &request.member_id,
        instance_id: request.group_instance_id.as_deref(),
        owner: Some(client.caller.owner()),
        transaction: None,
        is_classic_only: version < EPOCH_VERSION,
    };
    let group = &request.group_id;
    let store = |offsets: Vec<((String, i32), Committed)>| async move {
        let is_move = committer.member_id.is_empty() && group_moves::is_move(client, group).await?;
        let positions = offsets.iter().map(|((stream, partition), committed)| NewPosition {
            stream,
            partition: *partition,
            next: Some(committed.offset),
        });
        let change = is_move.then(|| ChangeKafkaGroup::new(group, GroupChange::Move, positions));
        let codes = client.context.with_groups(group, move |groups| groups.commit(group, committer, offsets)).await?;
        if let Some(change) = change.filter(|_| codes.is_ok()) {
            client.caller.record_as_change(&change);
        }
        Ok(codes)
    };
    let topics =
        commit_topics(client, admit_member(client, group), request.topics, version >= IDS_VERSION, store).await;
    offset_commit::Response { topics, throttle_time_ms: 0 }
}

pub(super) async fn commit_in_transaction(
    client: &Client,
    mut request: txn_offset_commit::Request,
    version: i16,
) -> txn_offset_commit::Response {
    let asked = std::mem::take(&mut request.topics);
    let committer = Committer {
        generation: request.generation_id_or_member_epoch,
        member_id: &request.member_id,
        instance_id: request.group_instance_id.as_deref(),
        owner: Some(client.caller.owner()),
        ..Committer::default()
    };
    let group = &request.group_id;
    let store = |offsets| {
        client.context.with_joined_groups(group, join_transaction(client, &request, version), move |groups, joined| {
            groups.commit(group, Committer { transaction: Some(joined), ..committer }, offsets)
        })
    };
    let partition = |it: TxnOffsetCommitRequestPartition| OffsetCommitRequestPartition {
        partition_index: it.partition_index,
        committed_offset: it.committed_offset,
        committed_leader_epoch: it.committed_leader_epoch,
        committed_metadata: it.committed_metadata,
    };
    let asked = asked.into_iter().map(|TxnOffsetCommitRequestTopic { name, topic_id, partitions }| {
        OffsetCommitRequestTopic { name, topic_id, partitions: partitions.into_iter().map(partition).collect() }
    });
    let has_ids = version >= TRANSACTION_IDS_VERSION;
    let admitted = admit_name(client, &request.transactional_id).and_then(|_| admit_member(client, group));
    let topics = commit_topics(client, admitted, asked.collect(), has_ids, store).await;
    let partition = |OffsetCommitResponsePartition { partition_index, error_code }| {
        let error_code = match error_code {
            ErrorCode::GROUP_ID_NOT_FOUND | ErrorCode::STALE_MEMBER_EPOCH if !has_ids => ErrorCode::ILLEGAL_GENERATION,
            code => code,
        };
        TxnOffsetCommitResponsePartition { partition_index, error_code }
    };
    let topics = topics.into_iter().map(|OffsetCommitResponseTopic { name, topic_id, partitions }| {
        TxnOffsetCommitResponseTopic { name, topic_id, partitions: partitions.into_iter().map(partition).collect() }
    });
    txn_offset_commit::Response { topics: topics.collect(), throttle_time_ms: 0 }
}

/// The transaction's coordinator has to know the group's partition first, or no marker would come.
async fn join_transaction(
    client: &Client,
    request: &txn_offset_commit::Request,
    version: i16,
) -> Result<Transaction, ErrorCode> {
    let participants = vec![participant_of_group(client, &request.group_id).await?];
    let producer = producer_of(request.producer_id, request.producer_epoch)?;
    let grants = admit_name(client, &request.transactional_id)?;
    let join = JoinTransaction {
        producer,
        client: None,
        grants: Some(grants),
        participants,
        only_checks: version < JOINS_VERSION,
    };
    let joined = client.broker().transactions().join(client.caller.admit(join).map_err(denied)?).await;
    let serial = joined.map_err(|it| Failure::of_transactional_write(it, ErrorCode::COORDINATOR_LOAD_IN_PROGRESS))?;
    Ok(Transaction { producer, serial })
}

/// As in Kafka, the last entry for a partition counts. Only that one is written, and all get its outcome.
async fn commit_topics<F: Future<Output = Result<Codes, ErrorCode>>>(
    client: &Client,
    admitted: Result<(), ErrorCode>,
    asked: Vec<OffsetCommitRequestTopic>,
    has_ids: bool,
    store: impl FnOnce(Vec<((String, i32), Committed)>) -> F,
) -> Vec<OffsetCommitResponseTopic> {
    let (mut topics, mut offsets) = (Vec::new(), Vec::new());
    // The index in `offsets` of each partition, and of each entry that has no error so far.
    let (mut by_partition, mut by_entry) = (HashMap::new(), Vec::new());
    for topic in asked {
        consume_budget().await;
        let id = has_ids.then_some(topic.topic_id);
        let (stream, mut partitions) = (admitted.and_then(|()| readable_topic(client, &topic.name, id)), Vec::new());
        for asked in topic.partitions {
            let (offset, leader_epoch, metadata) =
                (asked.committed_offset, asked.committed_leader_epoch, asked.committed_metadata.unwrap_or_default());
            // An entry that the coordinator would refuse must not replace an earlier one.
            let fits = |place| {
                (metadata.len() <= METADATA_BYTES_MAX).then_some(place).ok_or(ErrorCode::OFFSET_METADATA_TOO_LARGE)
            };
            let place = place_in(&stream, asked.partition_index).and_then(fits);
            let (partition_index, error_code) = (asked.partition_index, ErrorCode::of(&place));
            partitions.push(OffsetCommitResponsePartition { partition_index, error_code });
            let Ok((stream, place)) = place else { continue };
            let stream_id = stream.id.get().cast_signed();
            let committed = (place, Committed { stream_id, offset, leader_epoch, metadata, at: 0 });
            let index = *by_partition.entry((stream_id, partition_index)).or_insert(offsets.len());
            match offsets.get_mut(index) {
                Some(earlier) => *earlier = committed,
                None => offsets.push(committed),
            }
            by_entry.push(index);
        }
        topics.push(OffsetCommitResponseTopic { name: topic.name, topic_id: topic.topic_id, partitions });
    }
    if !offsets.is_empty() {
        let outcome = store(offsets).await;
        fill_in(
            topics.iter_mut().flat_map(|topic| &mut topic.partitions).map(|it| &mut it.error_code),
            outcome.flatten().map(|codes| by_entry.iter().filter_map(|index| codes.get(*index).copied()).collect()),
        );
    }
    topics
}

pub(super) async fn delete(client: &Client, request: offset_delete::Request, _version: i16) -> offset_delete::Response {
    let group = &request.group_id;
    let (mut topics, mut places) = (Vec::new(), Vec::new());
    let deleting = async {
        client.ask(Action::LeaveConsumerGroup, group)?;
        for topic in request.topics {
            consume_budget().await;
            let (stream, mut partitions) = (readable_topic(client, &topic.name, None), Vec::new());
            for partition_index in topic.partitions.iter().map(|partition| partition.partition_index) {
                let place = place_in(&stream, partition_index).map(|(_, place)| place);
                partitions.push(OffsetDeleteResponsePartition { partition_index, error_code: ErrorCode::of(&place) });
                places.extend(place);
            }
            topics.push(OffsetDeleteResponseTopic { name: topic.name, partitions });
        }
        let positions =
            places.iter().map(|(stream, partition)| NewPosition { stream, partition: *partition, next: None });
        let change = ChangeKafkaGroup::new(group, GroupChange::DeletePositions, positions);
        audited(client, change, async {
            client.context.with_groups(group, |groups| groups.delete_offsets(group, places)).await?
        })
        .await
    };
    match deleting.await {
        Ok(codes) => {
            fill_in(topics.iter_mut().flat_map(|topic| &mut topic.partitions).map(|it| &mut it.error_code), Ok(codes));
            offset_delete::Response { topics, ..Default::default() }
        }
        Err(error_code) => offset_delete::Response { error_code, ..Default::default() },
    }
}

pub(super) async fn fetch(client: &Client, request: offset_fetch::Request, version: i16) -> offset_fetch::Response {
    if version >= GROUPS_VERSION {
        let mut groups = Vec::new();
        let join = |first: &mut OffsetFetchRequestGroup, later: OffsetFetchRequestGroup| {
            // `None` asks for all topics.
            first.topics = first.topics.take().zip(later.topics).map(|(mut first, later)| {
                first.extend(later);
                first
            });
        };
        for asked in joined(request.groups, |it| it.group_id.clone(), join) {
            consume_budget().await;
            let group_id = asked.group_id.clone();
            let found = offsets_of(client, asked, request.require_stable, version).await;
            groups.push(OffsetFetchResponseGroup {
                group_id,
                error_code: ErrorCode::of(&found),
                topics: found.unwrap_or_default(),
            });
        }
        return offset_fetch::Response { groups, ..Default::default() };
    }
    let named = |topic: offset_fetch::OffsetFetchRequestTopic| OffsetFetchRequestTopics {
        name: topic.name,
        partition_indexes: topic.partition_indexes,
        ..Default::default()
    };
    let asked = request.topics.map(|topics| Vec::from_iter(topics.into_iter().map(named)));
    let group = OffsetFetchRequestGroup { group_id: request.group_id, topics: asked.clone(), ..Default::default() };
    let found = offsets_of(client, group, request.require_stable, version).await;
    let error_code = ErrorCode::of(&found);
    // Version 1 has no code for the whole group. Without one in each partition, its client would see no offsets.
    let refused = |topic| answer_topic(topic, |_| Err(error_code));
    let topics = found.unwrap_or_else(|_| asked.into_iter().flatten().map(refused).collect());
    offset_fetch::Response { topics: topics.into_iter().map(in_old_form).collect(), error_code, ..Default::default() }
}

/// No list of topics asks for all.
async fn offsets_of(
    client: &Client,
    OffsetFetchRequestGroup { group_id, member_id, member_epoch, topics: asked }: OffsetFetchRequestGroup,
    requires_stable: bool,
    version: i16,
) -> Result<Vec<OffsetFetchResponseTopics>, ErrorCode> {
    admit_question(client, &group_id)?;
    let stream_of = |topic: &OffsetFetchRequestTopics| match version >= IDS_VERSION && topic.name.is_empty() {
        true => client.topic_by_id(topic.topic_id).map(|it| Some(client.stream_behind(it))),
        false if client.sees(&topic.name) => Ok(client.stream_or_view(&topic.name).map(|it| client.stream_behind(it))),
        false => Err(ErrorCode::TOPIC_AUTHORIZATION_FAILED),
    };
    let reading = client.context.with_groups(&group_id, |groups| {
        let none = Group::default();
        let group @ Group { offsets, .. } = groups.get(&group_id).unwrap_or(&none);
        group.check_fetch(member_id.as_deref().unwrap_or_default(), member_epoch)?;
        let answer = |mut topic: OffsetFetchRequestTopics| {
            let stream = stream_of(&topic);
            topic.partition_indexes = distinct(topic.partition_indexes, |index| *index);
            answer_topic(topic, |index| {
                let Some(stream) = stream.clone()? else { return Ok(None) };
                let place = (stream.name.as_str().to_owned(), index);
                if requires_stable && group.is_pending(&place) {
                    return Err(ErrorCode::UNSTABLE_OFFSET_COMMIT);
                }
                Ok(offsets.get(&place).map(|kept| &kept.committed).filter(|it| it.counts_for(Some(&stream))))
            })
        };
        let Some(asked) = asked else { return Ok(all_topics(client, offsets).into_iter().map(answer).collect()) };
        let asked = joined(
            asked,
            |it| (it.name.clone(), it.topic_id),
            |first, later| first.partition_indexes.extend(later.partition_indexes),
        );
        // Clients ask again after this code. "No offset" would make them skip their backlog.
        let awaits_offsets = |stream: Arc<AgreedStream>| client.broker().kafka().awaits_offsets(&stream);
        if asked.iter().filter_map(|topic| stream_of(topic).ok()?).any(awaits_offsets) {
            return Err(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS);
        }
        Ok(asked.into_iter().map(answer).collect())
    });
    let mut topics: Vec<_> = reading.await??;
    moved_offsets::adapt(client, &mut topics).await;
    Ok(topics)
}

/// Joins each item to the first one with its key. So a request cannot multiply the answer by repeating a name, and all
/// that it asks for is answered.
fn joined<T, K: Eq + Hash>(items: Vec<T>, key: impl Fn(&T) -> K, join: impl Fn(&mut T, T)) -> Vec<T> {
    let (mut firsts, mut indexes) = (Vec::new(), HashMap::<K, usize>::new());
    for item in items {
        match indexes.entry(key(&item)) {
            Entry::Occupied(known) => join(&mut firsts[*known.get()], item),
            Entry::Vacant(free) => {
                free.insert(firsts.len());
                firsts.push(item);
            }
        }
    }
    firsts
}

/// The partitions with offsets, as far as their topics exist and the client may see them.
fn all_topics(client: &Client, offsets: &BTreeMap<(String, i32), KeptOffset>) -> Vec<OffsetFetchRequestTopics> {
    let mut topics: Vec<OffsetFetchRequestTopics> = Vec::new();
    for ((name, partition), KeptOffset { committed, .. }) in offsets {
        let Some(stream) = client.topic(name).ok().filter(|stream| committed.counts_for(Some(stream))) else {
            continue;
        };
        match topics.last_mut().filter(|last| last.name == *name) {
            Some(last) => last.partition_indexes.push(*partition),
            None => {
                let topic_id = client.context.topic_ids.of(stream.id);
                topics.push(OffsetFetchRequestTopics {
                    name: name.clone(),
                    topic_id,
                    partition_indexes: vec![*partition],
                });
            }
        }
    }
    topics
}

fn answer_topic<'a>(
    topic: OffsetFetchRequestTopics,
    find: impl Fn(i32) -> Result<Option<&'a Committed>, ErrorCode>,
) -> OffsetFetchResponseTopics {
    let partition = |partition_index| {
        let found = find(partition_index);
        let committed = found.ok().flatten();
        OffsetFetchResponsePartitions {
            partition_index,
            committed_offset: committed.map_or(-1, |it| it.offset),
            committed_leader_epoch: committed.map_or(-1, |it| it.leader_epoch),
            metadata: Some(committed.map(|it| it.metadata.clone()).unwrap_or_default()),
            error_code: ErrorCode::of(&found),
        }
    };
    let partitions = topic.partition_indexes.into_iter().map(partition).collect();
    OffsetFetchResponseTopics { name: topic.name, topic_id: topic.topic_id, partitions }
}

fn in_old_form(topic: OffsetFetchResponseTopics) -> OffsetFetchResponseTopic {
    let partition = |it: OffsetFetchResponsePartitions| OffsetFetchResponsePartition {
        partition_index: it.partition_index,
        committed_offset: it.committed_offset,
        committed_leader_epoch: it.committed_leader_epoch,
        metadata: it.metadata,
        error_code: it.error_code,
    };
    OffsetFetchResponseTopic { name: topic.name, partitions: topic.partitions.into_iter().map(partition).collect() }
}
