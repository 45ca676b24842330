//! `Metadata` and `DescribeCluster`: the servers, the topics and their leaders.

use std::sync::Arc;

use liftbridge_auth::{Action, Resource};
use liftbridge_broker::{AgreedPartition, AgreedStream, KafkaNode};
use liftbridge_commitlog::kafka_epoch;
use liftbridge_gate::Need;
use liftbridge_kafka_codec::ErrorCode;
use liftbridge_kafka_codec::messages::describe_cluster::{self, DescribeClusterBroker};
use liftbridge_kafka_codec::messages::metadata::{
    MetadataRequestTopic, MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic, Request, Response,
};
use liftbridge_types::{BrokerId, HostPort, PartitionId};
use tokio::task::consume_budget;

use super::acl_mapping::authorized_operations;
use super::{create_topics, distinct};
use crate::session::Client;
use crate::topics::Nodes;

/// How many topics one request may create. The client asks again for the others.
const CREATED_MAX: usize = 32;
/// The kind of endpoint that clients use. The other kind is Kafka's controllers.
const BROKER_ENDPOINTS: i8 = 1;

pub(super) async fn metadata(client: &Client, request: Request, version: i16) -> Response {
    // Version 0 cannot say null, so it asks for all topics with an empty list.
    let found = match request.topics.filter(|topics| version > 0 || !topics.is_empty()) {
        None => client.listed_topics().unwrap_or_default().into_iter().map(Ok).collect(),
        Some(topics) => find_all(client, topics, request.allow_auto_topic_creation).await,
    };
    // A client that names no topic looks for the controller.
    if found.is_empty() || found.iter().any(Result::is_err) {
        client.send_away_if_cut_off();
    }
    let nodes = client.nodes();
    let described = |stream: Arc<AgreedStream>| MetadataResponseTopic {
        error_code: ErrorCode::NONE,
        name: Some(stream.name.as_str().to_owned()),
        topic_id: client.context.topic_ids.of(stream.id),
        is_internal: client.is_internal(&stream),
        partitions: stream
            .numbered_partitions()
            .map(|it| describe_partition(client, it, &nodes, client.fixed_epoch_of(stream.id)))
            .collect(),
        topic_authorized_operations: authorized_operations(
            client,
            Resource::stream(stream.name.as_str()),
            request.include_topic_authorized_operations,
        ),
    };
    let broker = |(node, address): (&KafkaNode, &HostPort)| MetadataResponseBroker {
        node_id: node.number,
        host: address.host.clone(),
        port: address.port.into(),
        rack: node.rack.clone(),
    };
    Response {
        brokers: nodes.reachable().map(broker).collect(),
        cluster_id: Some(client.broker().cluster_id()),
        controller_id: nodes.controller(),
        topics: found.into_iter().map(|found| found.map_or_else(|missing| missing, described)).collect(),
        cluster_authorized_operations: authorized_operations(
            client,
            Resource::CLUSTER,
            request.include_cluster_authorized_operations,
        ),
        ..Response::default()
    }
}

async fn find_all(
    client: &Client,
    topics: Vec<MetadataRequestTopic>,
    may_create: bool,
) -> Vec<Result<Arc<AgreedStream>, MetadataResponseTopic>> {
    let mut creations_left = if may_create && client.context.config.topics.is_auto_created { CREATED_MAX } else { 0 };
    let mut all = Vec::new();
    let name_or_id =
        |topic: &MetadataRequestTopic| topic.name.clone().filter(|it| !it.is_empty()).ok_or(topic.topic_id);
    for MetadataRequestTopic { topic_id, name } in distinct(topics, name_or_id) {
        consume_budget().await;
        // Java names a topic by its id with an empty name, and others with none.
        let name = name.filter(|name| !name.is_empty() || topic_id.0 == 0);
        let mut found = match &name {
            Some(name) => client.topic(name).map_err(ErrorCode::from),
            None => client.topic_by_id(topic_id),
        };
        if let (Err(_), Some(name)) = (&found, &name)
            && client.is_offsets_view(name)
        {
            // A monitor may start before the first group, and gives up if the topic is missing.
            let _ = client.broker().kafka().make_groups_stream().await;
            found = client.topic(name).map_err(|_| ErrorCode::LEADER_NOT_AVAILABLE);
        }
        if let (Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION), Some(name), 1..) = (&found, &name, creations_left)
            && client.caller.may(Need::on(Action::CreateStream, name))
        {
            creations_left -= 1;
            found = create_topics::create_for_first_use(client, name).await;
        }
        if let (Err(code @ ErrorCode::TOPIC_AUTHORIZATION_FAILED), Some(name)) = (&found, &name) {
            client.caller.note_refusal(&format_args!("{code:?}: no rule allows the topic `{name}`"));
        }
        // Only the newest versions can answer without a name.
        let name = Some(name.unwrap_or_default());
        all.push(found.map_err(|error_code| MetadataResponseTopic {
            error_code,
            name,
            topic_id,
            ..Default::default()
        }));
    }
    all
}

pub(super) fn describe_partition(
    client: &Client,
    (id, partition): (PartitionId, &AgreedPartition),
    nodes: &Nodes,
    fixed_epoch: Option<i32>,
) -> MetadataResponsePartition {
    let leader = nodes.reachable_one(client.leader_of(partition)).map(|(node, _)| node.number);
    let is_offline = |id: &&BrokerId| !nodes.all.iter().any(|node| node.id == **id && node.is_live);
    MetadataResponsePartition {
        error_code: if leader.is_some() { ErrorCode::NONE } else { ErrorCode::LEADER_NOT_AVAILABLE },
        partition_index: id.to_wire(),
        leader_id: leader.unwrap_or(-1),
        leader_epoch: fixed_epoch.unwrap_or(kafka_epoch(partition.leader_epoch)),
        replica_nodes: nodes.numbers(&*partition.replicas),
        isr_nodes: nodes.numbers(&*partition.isr),
        offline_replicas: nodes.numbers(partition.replicas.iter().filter(is_offline)),
    }
}

pub(super) async fn describe_cluster(
    client: &Client,
    request: describe_cluster::Request,
    _version: i16,
) -> describe_cluster::Response {
    if request.endpoint_type != BROKER_ENDPOINTS {
        let error_message = Some("there are no controllers apart from the brokers: use `bootstrap.servers`".to_owned());
        return describe_cluster::Response {
            error_code: ErrorCode::MISMATCHED_ENDPOINT_TYPE,
            error_message,
            ..Default::default()
        };
    }
    client.send_away_if_cut_off();
    let nodes = client.nodes();
    let broker = |node: &KafkaNode| {
        let HostPort { host, port } = node.addresses.get(nodes.listener)?.clone();
        Some(DescribeClusterBroker {
            broker_id: node.number,
            host,
            port: port.into(),
            rack: node.rack.clone(),
            is_fenced: !node.is_live,
        })
    };
    describe_cluster::Response {
        cluster_id: client.broker().cluster_id(),
        controller_id: nodes.controller(),
        brokers: nodes
            .all
            .iter()
            .filter(|node| node.is_live || request.include_fenced_brokers)
            .filter_map(broker)
            .collect(),
        cluster_authorized_operations: authorized_operations(
            client,
            Resource::CLUSTER,
            request.include_cluster_authorized_operations,
        ),
        ..Default::default()
    }
}
