//! `DescribeConfigs`, `AlterConfigs`, `IncrementalAlterConfigs` and `ListConfigResources`.

use liftbridge_auth::{Action, Kind};
use liftbridge_broker::AlterStream;
use liftbridge_gate::Need;
use liftbridge_kafka_codec::ErrorCode;
use liftbridge_kafka_codec::messages::describe_configs::{
    self, DescribeConfigsResource, DescribeConfigsResourceResult, DescribeConfigsResult, DescribeConfigsSynonym,
};
use liftbridge_kafka_codec::messages::list_config_resources::{self, ConfigResource};
use liftbridge_kafka_codec::messages::{alter_configs, incremental_alter_configs};
use liftbridge_types::SettingOverrides;
use tokio::task::consume_budget;

use super::distinct;
use super::move_throttle::{self, BrokerChange};
use crate::failure::Failure;
use crate::group_configs;
use crate::session::Client;
use crate::topic_configs::{self, DEFAULT_SOURCE, Described, OwnConfigs, TOPIC_SOURCE, ValueType};

// The types of resources. The others exist, and have no configs here.
const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const GROUP: i8 = 32;
/// The sources of a value that was set through the API, for one broker or for all.
const DYNAMIC_BROKER_SOURCE: i8 = 2;
const DYNAMIC_CLUSTER_SOURCE: i8 = 3;
/// The source of a value that is in a broker's configuration file.
const STATIC_BROKER_SOURCE: i8 = 4;
// The operations of `IncrementalAlterConfigs`.
const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;

pub(super) async fn describe(
    client: &Client,
    request: describe_configs::Request,
    _version: i16,
) -> describe_configs::Response {
    let resources = distinct(request.resources, |it| (it.resource_type, it.resource_name.clone()));
    let result = |DescribeConfigsResource { resource_type, resource_name, configuration_keys }| {
        let found = match resource_type {
            TOPIC => of_topic(client, &resource_name, request.include_synonyms),
            BROKER if !resource_name.is_empty() => {
                client.ask_for(Need::on_cluster(Action::ClusterStatus)).map(|_| of_broker(client, &resource_name))
            }
            BROKER if client.caller.may(Need::on_cluster(Action::ClusterStatus)) => {
                Ok(throttles(client, DYNAMIC_CLUSTER_SOURCE))
            }
            GROUP => group_configs::describe(client, &resource_name),
            _ => Ok(Vec::new()),
        };
        let (error_code, error_message) = Failure::fields(&found);
        let mut configs = found.unwrap_or_default();
        let keys: Vec<String> = configuration_keys.unwrap_or_default();
        configs.retain(|config| keys.is_empty() || keys.contains(&config.name));
        DescribeConfigsResult { error_code, error_message, resource_type, resource_name, configs }
    };
    describe_configs::Response { results: resources.into_iter().map(result).collect(), throttle_time_ms: 0 }
}

fn of_topic(client: &Client, name: &str, with_synonyms: bool) -> Result<Vec<DescribeConfigsResourceResult>, Failure> {
    client.ask(Action::FetchMetadata, name)?;
    let stream = client.topic(name)?;
    let described = topic_configs::describe(
        &stream.overrides,
        &client.broker().kafka().stream_defaults(),
        stream.replica_count as usize,
    );
    let config = |it: Described| {
        let sources = [(it.own.clone(), TOPIC_SOURCE), (Some(it.default.clone()), DEFAULT_SOURCE)].into_iter();
        let synonyms = sources.filter(|(value, _)| with_synonyms && value.is_some());
        DescribeConfigsResourceResult {
            name: it.name.to_owned(),
            read_only: it.is_shown_read_only,
            config_source: it.source(),
            synonyms: synonyms
                .map(|(value, source)| DescribeConfigsSynonym { name: it.name.to_owned(), value, source })
                .collect(),
            config_type: it.value_type as i8,
            value: Some(it.own.unwrap_or(it.default)),
            ..Default::default()
        }
    };
    Ok(described.into_iter().map(config).collect())
}

/// The configs that tools read to decide what they do.
fn of_broker(client: &Client, number: &str) -> Vec<DescribeConfigsResourceResult> {
    let (config, kafka) = (&client.context.config, client.broker().kafka());
    let replicas = kafka.nodes().len().min(config.topics.replicas as usize);
    let of_topics = topic_configs::describe(&SettingOverrides::default(), &kafka.stream_defaults(), replicas);
    let of_topics = of_topics.into_iter().filter_map(|it| Some((it.broker_name?, it.value_type, it.default)));
    let node = kafka.nodes().into_iter().find(|node| node.number.to_string() == number);
    let addresses = node.iter().flat_map(|node| &node.addresses).zip(0..);
    let listeners = Vec::from_iter(addresses.map(|(address, position)| format!("LISTENER{position}://{address}")));
    let own = [
        ("advertised.listeners", ValueType::Text, listeners.join(",")),
        ("auto.create.topics.enable", ValueType::Boolean, config.topics.is_auto_created.to_string()),
        ("broker.id", ValueType::Int, number.to_owned()),
        ("default.replication.factor", ValueType::Int, replicas.to_string()),
        ("delete.topic.enable", ValueType::Boolean, true.to_string()),
        ("group.initial.rebalance.delay.ms", ValueType::Int, config.groups.first_rebalance_delay_ms.to_string()),
        ("group.max.session.timeout.ms", ValueType::Int, config.groups.session_timeouts_ms.end().to_string()),
        ("group.min.session.timeout.ms", ValueType::Int, config.groups.session_timeouts_ms.start().to_string()),
        ("node.id", ValueType::Int, number.to_owned()),
        ("num.partitions", ValueType::Int, config.topics.partitions.to_string()),
        ("offsets.retention.minutes", ValueType::Int, (config.groups.offsets_retention_ms / 60_000).to_string()),
        ("socket.request.max.bytes", ValueType::Int, config.request_bytes_max.to_string()),
    ];
    let described = |(name, value_type, value): (&str, ValueType, String)| DescribeConfigsResourceResult {
        name: name.to_owned(),
        value: Some(value),
        read_only: true,
        config_source: STATIC_BROKER_SOURCE,
        config_type: value_type as i8,
        ..Default::default()
    };
    own.into_iter().chain(of_topics).map(described).chain(throttles(client, DYNAMIC_BROKER_SOURCE)).collect()
}

/// As in Kafka, the rates are listed only while they are set.
fn throttles(client: &Client, config_source: i8) -> Vec<DescribeConfigsResourceResult> {
    let Some(limit) = move_throttle::limit(client) else { return Vec::new() };
    let described = |name: &str| DescribeConfigsResourceResult {
        name: name.to_owned(),
        value: Some(limit.to_string()),
        config_source,
        config_type: ValueType::Long as i8,
        ..Default::default()
    };
    move_throttle::RATES.map(described).into()
}

pub(super) async fn replace(
    client: &Client,
    request: alter_configs::Request,
    _version: i16,
) -> alter_configs::Response {
    let mut responses = Vec::new();
    for alter_configs::AlterConfigsResource { resource_type, resource_name, configs } in request.resources {
        consume_budget().await;
        let replace = |own: &mut OwnConfigs| {
            own.clear();
            configs.iter().try_for_each(|config| own.set(&config.name, config.value.as_deref()))
        };
        let replaced = match resource_type {
            GROUP => {
                let set = configs.iter().map(|config| (config.name.as_str(), config.value.as_deref()));
                let changes = Vec::from_iter(group_configs::names().map(|name| (name, None)).chain(set));
                group_configs::change(client, &resource_name, &changes, request.validate_only).await
            }
            _ => change(client, (resource_type, &resource_name), request.validate_only, replace).await,
        };
        let (error_code, error_message) = Failure::fields(&replaced);
        responses.push(alter_configs::AlterConfigsResourceResponse {
            error_code,
            error_message,
            resource_type,
            resource_name,
        });
    }
    alter_configs::Response { responses, throttle_time_ms: 0 }
}

pub(super) async fn alter(
    client: &Client,
    request: incremental_alter_configs::Request,
    _version: i16,
) -> incremental_alter_configs::Response {
    let mut responses = Vec::new();
    for incremental_alter_configs::AlterConfigsResource { resource_type, resource_name, configs } in request.resources {
        consume_budget().await;
        let apply = |own: &mut OwnConfigs| {
            configs.iter().try_for_each(|it| match it.config_operation {
                SET => own.set(&it.name, it.value.as_deref()),
                DELETE => {
                    own.delete(&it.name);
                    Ok(())
                }
                APPEND | SUBTRACT => own.change_list(&it.name, it.value.as_deref(), it.config_operation == APPEND),
                other => Err(Failure::new(ErrorCode::INVALID_REQUEST, format!("there is no operation {other}"))),
            })
        };
        let altered = match resource_type {
            BROKER => alter_broker(client, &configs, request.validate_only).await,
            GROUP if configs.iter().any(|it| ![SET, DELETE].contains(&it.config_operation)) => {
                Err(Failure::new(ErrorCode::INVALID_CONFIG, "the configs of a group can only be set or deleted"))
            }
            GROUP => {
                let changes = configs
                    .iter()
                    .map(|it| (it.name.as_str(), it.value.as_deref().filter(|_| it.config_operation == SET)));
                group_configs::change(client, &resource_name, &Vec::from_iter(changes), request.validate_only).await
            }
            _ => change(client, (resource_type, &resource_name), request.validate_only, apply).await,
        };
        let (error_code, error_message) = Failure::fields(&altered);
        responses.push(incremental_alter_configs::AlterConfigsResourceResponse {
            error_code,
            error_message,
            resource_type,
            resource_name,
        });
    }
    incremental_alter_configs::Response { responses, throttle_time_ms: 0 }
}

async fn alter_broker(
    client: &Client,
    configs: &[incremental_alter_configs::AlterableConfig],
    is_dry_run: bool,
) -> Result<(), Failure> {
    let changes = configs.iter().map(|it| match it.config_operation {
        SET => Ok(BrokerChange::Set { name: &it.name, value: it.value.as_deref().unwrap_or_default() }),
        DELETE => Ok(BrokerChange::Delete { name: &it.name }),
        _ => Err(move_throttle::fixed_config()),
    });
    let request = move_throttle::check(client, &changes.collect::<Result<Vec<_>, _>>()?)?;
    match request {
        Some(request) if !is_dry_run => move_throttle::set(client, request).await,
        _ => Ok(()),
    }
}

async fn change(
    client: &Client,
    (resource_type, name): (i8, &str),
    is_dry_run: bool,
    change: impl FnOnce(&mut OwnConfigs) -> Result<(), Failure>,
) -> Result<(), Failure> {
    if resource_type != TOPIC {
        return Err(move_throttle::fixed_config());
    }
    client
        .caller
        .confirm(&Need::on(Action::AlterStream, name))
        .map_err(|refusal| Failure::refused(Kind::Stream, &refusal))?;
    let topic = client.topic(name)?;
    let before = OwnConfigs::of(&topic.overrides, &client.broker().kafka().stream_defaults());
    let mut after = before.clone();
    change(&mut after)?;
    if client.broker().is_servers_stream(name) {
        // Its settings are fixed, but Kafka's tool sets these lists before it moves replicas with a throttle.
        after.delete_throttled_replicas();
    }
    let changes = after.changes_since(&before, &topic.overrides.topic_configs);
    if is_dry_run || changes.is_empty() {
        return Ok(());
    }
    let request = AlterStream { name: name.to_owned(), changes: changes.set, unset: changes.unset };
    Failure::of_change(client.caller.change(request, |it| client.broker().streams().alter_stream(it)).await)
}

pub(super) async fn list_resources(
    client: &Client,
    request: list_config_resources::Request,
    version: i16,
) -> list_config_resources::Response {
    // Version 0 asks only for subscriptions to client metrics.
    let kinds = distinct(request.resource_types, |kind| *kind);
    let is_wanted = |kind| version > 0 && (kinds.is_empty() || kinds.contains(&kind));
    let topics =
        client.listed_topics().unwrap_or_default().into_iter().map(|stream| (TOPIC, stream.name.as_str().to_owned()));
    let brokers = client.nodes().all.into_iter().map(|node| (BROKER, node.number.to_string()));
    let queues = client.caller.list_queues(client.broker()).unwrap_or_default().into_iter();
    let groups =
        queues.filter(|queue| queue.texts_of_clients().next().is_some()).map(|queue| (GROUP, queue.name.to_string()));
    let wanted = topics.chain(brokers).chain(groups).filter(|(kind, _)| is_wanted(*kind));
    let config_resources =
        wanted.map(|(resource_type, resource_name)| ConfigResource { resource_name, resource_type }).collect();
    list_config_resources::Response { config_resources, ..Default::default() }
}
