//! Creates the topics in the target, and keeps their partitions and configs like those of the source.

use std::collections::BTreeMap;

use liftbridge_kafka_codec::ErrorCode;
use liftbridge_kafka_codec::messages::create_partitions::{self, CreatePartitionsTopic};
use liftbridge_kafka_codec::messages::create_topics::{self, CreatableTopic, CreatableTopicConfig};
use liftbridge_kafka_codec::messages::describe_configs::{self, DescribeConfigsResource};
use liftbridge_kafka_codec::messages::incremental_alter_configs::{self, AlterConfigsResource, AlterableConfig};
use liftbridge_types::{KeyHash, TopicConfigs};

use crate::client::Cluster;
use crate::trouble::Trouble;

const TOPIC_RESOURCE: i8 = 2;
const SET: i8 = 0;
const DELETE: i8 = 1;
const TIMEOUT_MS: i32 = 30_000;
/// The configs that decide which records a topic takes and keeps. They are copied also where the source has its
/// default, because the target may have another one. The other configs describe the servers of a cluster.
const COPIED: [&str; 10] = [
    "cleanup.policy",
    "retention.ms",
    "retention.bytes",
    "max.message.bytes",
    "min.compaction.lag.ms",
    "max.compaction.lag.ms",
    "delete.retention.ms",
    TIME_TYPE,
    BEFORE_MAX,
    AFTER_MAX,
];
const TIME_TYPE: &str = "message.timestamp.type";
const BEFORE_MAX: &str = "message.timestamp.before.max.ms";
const AFTER_MAX: &str = "message.timestamp.after.max.ms";
/// Kafka before 4.0 has this limit for both directions. Before 3.6 it has no other.
const DIFFERENCE_MAX: &str = "message.timestamp.difference.max.ms";
const NO_LIMIT: &str = "9223372036854775807";
/// To a topic that is no mirror, the bridge is a producer of old records. These values keep their times. The topic has
/// them in place of those of its source, until the bridge is finished.
const WHILE_COPYING: [(&str, &str); 2] = [(TIME_TYPE, "CreateTime"), (BEFORE_MAX, NO_LIMIT)];

/// Values by name.
pub(crate) type Configs = BTreeMap<String, String>;

/// What a new topic is like. A target that refuses one form gets the next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Form {
    Mirror,
    Plain,
    /// For Kafka before 3.6.
    WithoutTimeLimits,
}

impl Form {
    fn configs(self, of_source: &Configs) -> Configs {
        let mut configs = Configs::from_iter(copied(of_source).map(|(name, value)| (name.clone(), value.clone())));
        let own = if self == Self::Mirror { &[(TopicConfigs::MIRROR, "true")][..] } else { &WHILE_COPYING };
        configs.extend(own.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())));
        configs.retain(|name, _| self != Self::WithoutTimeLimits || ![BEFORE_MAX, AFTER_MAX].contains(&name.as_str()));
        configs
    }
}

/// All configs of a topic, with their defaults.
pub(crate) async fn configs(cluster: &Cluster, topic: &str) -> Result<Configs, Trouble> {
    let resources = vec![DescribeConfigsResource {
        resource_type: TOPIC_RESOURCE,
        resource_name: topic.to_owned(),
        configuration_keys: None,
    }];
    let found =
        Trouble::only(cluster.call_any(&describe_configs::Request { resources, ..Default::default() }).await?.results)?;
    Trouble::check(&format!("read the configs of `{topic}`"), found.error_code, found.error_message.as_deref())?;
    Ok(with_time_limits(found.configs.into_iter().filter_map(|config| Some((config.name, config.value?))).collect()))
}

fn with_time_limits(mut configs: Configs) -> Configs {
    let Some(both) = configs.remove(DIFFERENCE_MAX) else { return configs };
    for name in [BEFORE_MAX, AFTER_MAX] {
        if configs.get(name).is_none_or(|own| own == NO_LIMIT) {
            configs.insert(name.to_owned(), both.clone());
        }
    }
    configs
}

/// Whether the topic replaces the times of its producers.
pub(crate) fn stamps_records(configs: &Configs) -> bool {
    configs.get(TIME_TYPE).is_some_and(|value| value == "LogAppendTime")
}

/// The configs of the source that a copy which is no mirror has not got yet.
pub(crate) fn held_back(of_source: &Configs, of_copy: &Configs) -> Configs {
    let differs = |(name, value): &(&String, &String)| {
        WHILE_COPYING.iter().any(|(held, _)| held == name) && of_copy.get(*name).is_some_and(|own| own != *value)
    };
    of_source.iter().filter(differs).map(|(name, value)| (name.clone(), value.clone())).collect()
}

pub(crate) fn is_mirror(configs: &Configs) -> bool {
    configs.get(TopicConfigs::MIRROR).is_some_and(|value| value == "true")
}

fn copied(configs: &Configs) -> impl Iterator<Item = (&String, &String)> {
    configs.iter().filter(|(name, _)| COPIED.contains(&name.as_str()))
}

/// Creates a topic with the configs of its source. It becomes a mirror if that is wanted and the target has mirrors.
pub(crate) async fn create(
    target: &Cluster,
    (name, partitions): (&str, usize),
    of_source: &Configs,
    wants_mirror: bool,
) -> Result<(), Trouble> {
    let mut form = if wants_mirror { Form::Mirror } else { Form::Plain };
    loop {
        let config = |(name, value)| CreatableTopicConfig { name, value: Some(value) };
        let topic = CreatableTopic {
            name: name.to_owned(),
            num_partitions: count(partitions),
            replication_factor: -1,
            configs: form.configs(of_source).into_iter().map(config).collect(),
            ..Default::default()
        };
        let request = create_topics::Request { topics: vec![topic], timeout_ms: TIMEOUT_MS, validate_only: false };
        let created = Trouble::only(target.call_controller(&request).await?.topics)?;
        form = match (created.error_code, form) {
            (ErrorCode::TOPIC_ALREADY_EXISTS, _) => return Ok(()),
            (ErrorCode::INVALID_CONFIG, Form::Mirror) => Form::Plain,
            (ErrorCode::INVALID_CONFIG, Form::Plain) => Form::WithoutTimeLimits,
            (code, _) => {
                return Trouble::check(&format!("create the topic `{name}`"), code, created.error_message.as_deref());
            }
        };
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

/// Gives a topic these configs of its source.
pub(crate) async fn follow_configs(target: &Cluster, name: &str, of_source: &Configs) -> Result<(), Trouble> {
    let present = configs(target, name).await?;
    let changed = copied(of_source).filter(|(name, value)| present.get(*name) != Some(value));
    let set = |(name, value): (&String, &String)| AlterableConfig {
        name: name.clone(),
        config_operation: SET,
        value: Some(value.clone()),
    };
    alter(target, name, changed.map(set).collect()).await
}

/// Gives a topic the key hash of its source, if both are in Liftbridge. Returns a warning if the target refuses it, as
/// it does during an upgrade. That must not stop the copying.
pub(crate) async fn follow_key_hash(
    target: &Cluster,
    name: &str,
    of_source: &Configs,
) -> Result<Option<String>, Trouble> {
    let Some(hash) = of_source.get(KeyHash::CONFIG) else { return Ok(None) };
    if configs(target, name).await?.get(KeyHash::CONFIG).is_none_or(|present| present == hash) {
        return Ok(None);
    }
    let config = AlterableConfig { name: KeyHash::CONFIG.to_owned(), config_operation: SET, value: Some(hash.clone()) };
    match alter(target, name, vec![config]).await {
        Err(trouble) if trouble.code == Some(ErrorCode::INVALID_CONFIG) => {
            Ok(Some(format!("{trouble}: give it `--key-hash {hash}` later")))
        }
        altered => altered.map(|()| None),
    }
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

#[cfg(test)]
mod tests {
    use super::*;

    fn configs(pairs: &[(&str, &str)]) -> Configs {
        pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn only_a_mirror_gets_the_configs_that_would_change_or_refuse_old_times() {
        let source = configs(&[(TIME_TYPE, "LogAppendTime"), (BEFORE_MAX, "1"), (AFTER_MAX, "2")]);
        assert!(source.iter().all(|(name, value)| Form::Mirror.configs(&source)[name] == *value));
        let plain = Form::Plain.configs(&source);
        assert_eq!(plain, configs(&[(TIME_TYPE, "CreateTime"), (BEFORE_MAX, NO_LIMIT), (AFTER_MAX, "2")]));
        assert_eq!(held_back(&source, &plain), configs(&[(TIME_TYPE, "LogAppendTime"), (BEFORE_MAX, "1")]));
        assert_eq!(Form::WithoutTimeLimits.configs(&source), configs(&[(TIME_TYPE, "CreateTime")]));
    }

    #[test]
    fn the_one_limit_of_an_older_kafka_counts_for_both_directions() {
        let read = |pairs| with_time_limits(configs(pairs));
        assert_eq!(read(&[(DIFFERENCE_MAX, NO_LIMIT)]), configs(&[(BEFORE_MAX, NO_LIMIT), (AFTER_MAX, NO_LIMIT)]));
        let mixed = read(&[(DIFFERENCE_MAX, "5"), (BEFORE_MAX, NO_LIMIT), (AFTER_MAX, "2")]);
        assert_eq!(mixed, configs(&[(BEFORE_MAX, "5"), (AFTER_MAX, "2")]));
    }
}
