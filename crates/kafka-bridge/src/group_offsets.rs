//! Reads and commits the offsets of groups, and copies those of consumers to the target.

use std::collections::{BTreeSet, HashMap};

use liftbridge_kafka_codec::ErrorCode;
use liftbridge_kafka_codec::messages::offset_commit::{self, OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use liftbridge_kafka_codec::messages::{list_groups, offset_fetch};
use liftbridge_types::HostPort;

use crate::client::Cluster;
use crate::trouble::{Postponed, Trouble};

/// The offset of a group in one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Offset {
    pub(crate) topic: String,
    pub(crate) partition: i32,
    pub(crate) offset: i64,
    pub(crate) metadata: String,
}

/// The member that commits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Membership {
    pub(crate) member_id: String,
    pub(crate) instance_id: Option<String>,
    pub(crate) generation: i32,
}

/// The ids of the groups that the client may see, from the brokers that answer.
pub(crate) async fn list_groups(cluster: &Cluster, postponed: &mut Postponed) -> Result<BTreeSet<String>, Trouble> {
    // An earlier list of brokers may have one that has left the cluster since.
    cluster.metadata(Some(&[])).await?;
    let mut groups = BTreeSet::new();
    for broker in cluster.brokers() {
        let listed = cluster
            .call(&broker, &list_groups::Request::default())
            .await
            .and_then(|listed| Trouble::check("list the groups", listed.error_code, None).map(|()| listed.groups));
        groups.extend(postponed.take(listed)?.into_iter().flatten().map(|group| group.group_id));
    }
    Ok(groups)
}

pub(crate) async fn fetch_offsets(cluster: &Cluster, group: &str) -> Result<Vec<Offset>, Trouble> {
    let request = offset_fetch::Request { group_id: group.to_owned(), topics: None, ..Default::default() };
    let found = cluster.call(&cluster.coordinator(group).await?, &request).await?;
    let (doing, mut offsets) = (format!("read the offsets of the group `{group}`"), Vec::new());
    Trouble::check(&doing, found.error_code, None)?;
    for topic in found.topics {
        for it in topic.partitions {
            Trouble::check(&doing, it.error_code, None)?;
            let (partition, offset, metadata) =
                (it.partition_index, it.committed_offset, it.metadata.unwrap_or_default());
            offsets.extend((offset >= 0).then(|| Offset { topic: topic.name.clone(), partition, offset, metadata }));
        }
    }
    Ok(offsets)
}

pub(crate) async fn commit_offsets(
    cluster: &Cluster,
    coordinator: &HostPort,
    group: &str,
    member: &Membership,
    offsets: Vec<Offset>,
) -> Result<(), Trouble> {
    let topic = |offsets: &[Offset]| OffsetCommitRequestTopic {
        name: offsets.first().map(|first| first.topic.clone()).unwrap_or_default(),
        partitions: Vec::from_iter(offsets.iter().map(|it| OffsetCommitRequestPartition {
            partition_index: it.partition,
            committed_offset: it.offset,
            committed_metadata: Some(it.metadata.clone()),
            // The epochs of the source mean nothing in the target.
            committed_leader_epoch: -1,
        })),
        ..Default::default()
    };
    let request = offset_commit::Request {
        group_id: group.to_owned(),
        generation_id_or_member_epoch: member.generation,
        member_id: member.member_id.clone(),
        group_instance_id: member.instance_id.clone(),
        topics: offsets.chunk_by(|one, other| one.topic == other.topic).map(topic).collect(),
        ..Default::default()
    };
    let committed = cluster.call(coordinator, &request).await?.topics.into_iter().flat_map(|topic| topic.partitions);
    committed
        .into_iter()
        .try_for_each(|it| Trouble::check(&format!("commit offsets of the group `{group}`"), it.error_code, None))
}

/// Gives a group in the target the offsets that `translate` makes of those in the source. An offset in the target never
/// goes back, because the group may have moved there. Returns false if the group has members there, and was left alone.
pub(crate) async fn copy_group(
    (source, target): (&Cluster, &Cluster),
    group: &str,
    translate: impl Fn(Offset) -> Option<Offset>,
) -> Result<bool, Trouble> {
    let mut offsets = Vec::from_iter(fetch_offsets(source, group).await?.into_iter().filter_map(translate));
    if offsets.is_empty() {
        return Ok(true);
    }
    let present: HashMap<_, _> =
        fetch_offsets(target, group).await?.into_iter().map(|it| ((it.topic, it.partition), it.offset)).collect();
    offsets.retain(|it| present.get(&(it.topic.clone(), it.partition)).is_none_or(|present| *present < it.offset));
    if offsets.is_empty() {
        return Ok(true);
    }
    let outsider = Membership { member_id: String::new(), instance_id: None, generation: -1 };
    match commit_offsets(target, &target.coordinator(group).await?, group, &outsider, offsets).await {
        Err(trouble) if trouble.code == Some(ErrorCode::UNKNOWN_MEMBER_ID) => Ok(false),
        outcome => outcome.map(|()| true),
    }
}
