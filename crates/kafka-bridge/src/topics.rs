//! Creates the topics in the target, and keeps their partitions and configs like those of the source.

use std::collections::BTreeMap;

use liftbridge_kafka_codec::ErrorCode;
use liftbridge_kafka_codec::messages::create_partitions::{self, CreatePartitionsTopic};
use liftbridge_kafka_codec::messages::create_topics::{self, CreatableTopic, CreatableTopicConfig};
use liftbridge_kafka_codec::messages::describe_configs::{self, DescribeConfigsResource};
use liftbridge_kafka_codec::messages::incremental_alter_configs::{self, AlterConfigsResource, AlterableConfig};
use liftbridge_types::TopicConfigs;

use crate::client::Cluster;
use crate::trouble::Trouble;

const TOPIC_RESOURCE: i8 = 2;
const SET: i8 = 0;
const DELETE: i8 = 1;
const TIMEOUT_MS: i32 = 30_000;
/// The configs that decide which records a topic takes and keeps. They are copied also where the source has its
/// default, because the target may have another one. The other configs describe the servers of a cluster.
const COPIED: [&str; 7] = [
    "cleanup.policy",
    "retention.ms",
    "retention.bytes",
    "max.message.bytes",
    "min.compaction.lag.ms",
    "max.compaction.lag.ms",
    "delete.retention.ms",
];

/// All configs of a topic, with their defaults.
pub(crate) async fn configs(cluster: &Cluster, topic: &str) -> Result<BTreeMap<String, String>, Trouble> {
    let resources = vec![DescribeConfigsResource {
        resource_type: TOPIC_RESOURCE,
        resource_name: topic.to_owned(),
        configuration_keys: None,
    }];
    let found =
        Trouble::only(cluster.call_any(&describe_configs::Request { resources, ..Default::default() }).await?.results)?;
    Trouble::check(&format!("read the configs of `{topic}`"), found.error_code, found.error_message.as_deref())?;
    Ok(found.configs.into_iter().filter_map(|config| Some((config.name, config.value?))).collect())
}

pub(crate) fn is_mirror(configs: &BTreeMap<String, String>) -> bool {
    configs.get(TopicConfigs::MIRROR).is_some_and(|value| value == "true")
}

fn copied(configs: &BTreeMap<String, String>) -> impl Iterator<Item = (&String, &String)> {
    configs.iter().filter(|(name, _)| COPIED.contains(&name.as_str()))
}

/// Creates a topic with the configs of its source. It becomes a mirror if that is wanted and the target has mirrors.
pub(crate) async fn create(
    target: &Cluster,
    (name, partitions): (&str, usize),
    of_source: &BTreeMap<String, String>,
    wants_mirror: bool,
) -> Result<(), Trouble> {
    let config =
        |name: &str, value: &str| CreatableTopicConfig { name: name.to_owned(), value: Some(value.to_owned()) };
    let mut configs = Vec::from_iter(copied(of_source).map(|(name, value)| config(name, value)));
    configs.extend(wants_mirror.then(|| config(TopicConfigs::MIRROR, "true")));
    let topic = CreatableTopic {
        name: name.to_owned(),
        num_partitions: count(partitions),
        replication_factor: -1,
        configs,
        ..Default::default()
    };
    let request = create_topics::Request { topics: vec![topic], timeout_ms: TIMEOUT_MS, validate_only: false };
    let created = Trouble::only(target.call_controller(&request).await?.topics)?;
    match created.error_code {
        ErrorCode::TOPIC_ALREADY_EXISTS => Ok(()),
        ErrorCode::INVALID_CONFIG if wants_mirror => {
            Box::pin(create(target, (name, partitions), of_source, false)).await
        }
        code => Trouble::check(&format!("create the topic `{name}`"), code, created.error_message.as_deref()),
    }
}

fn count(partitions: usize) -> i32 {
    partitions.try_into().unwrap_or(i32::MAX)
}

/// Gives a topic at least this many partitions.
pub(crate) async fn grow(target: &Cluster, name: &str, partitions: usize) -> Result<(), Trouble> {
    if target.topic(name).await?.partitions.len() >= partitions {
        return Ok(());
    }
    let topics = vec![CreatePartitionsTopic { name: name.to_owned(), count: count(partitions), assignments: None }];
    let request = create_partitions::Request { topics, timeout_ms: TIMEOUT_MS, validate_only: false };
    let grown = Trouble::only(target.call_controller(&request).await?.results)?;
    Trouble::check(&format!("add partitions to `{name}`"), grown.error_code, grown.error_message.as_deref())
}

/// Gives a mirror the configs that its source has now.
pub(crate) async fn follow_configs(
    target: &Cluster,
    name: &str,
    of_source: &BTreeMap<String, String>,
) -> Result<(), Trouble> {
    let present = configs(target, name).await?;
    let changed = copied(of_source).filter(|(name, value)| present.get(*name) != Some(value));
    let set = |(name, value): (&String, &String)| AlterableConfig {
        name: name.clone(),
        config_operation: SET,
        value: Some(value.clone()),
    };
    alter(target, name, changed.map(set).collect()).await
}

/// Lets producers write to a mirror.
pub(crate) async fn end_mirror(target: &Cluster, name: &str) -> Result<(), Trouble> {
    alter(
        target,
        name,
        vec![AlterableConfig { name: TopicConfigs::MIRROR.to_owned(), config_operation: DELETE, value: None }],
    )
    .await
}

async fn alter(target: &Cluster, name: &str, configs: Vec<AlterableConfig>) -> Result<(), Trouble> {
    if configs.is_empty() {
        return Ok(());
    }
    let resources =
        vec![AlterConfigsResource { resource_type: TOPIC_RESOURCE, resource_name: name.to_owned(), configs }];
    let request = incremental_alter_configs::Request { resources, validate_only: false };
    let altered = Trouble::only(target.call_controller(&request).await?.responses)?;
    Trouble::check(&format!("change the configs of `{name}`"), altered.error_code, altered.error_message.as_deref())
}
