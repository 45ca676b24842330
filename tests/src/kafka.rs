//! A small client of Kafka's protocol, for tests that need what only Kafka's clients can store. It sends a request to
//! one server after the other, until it has found the leader or the coordinator.

use std::time::{SystemTime, UNIX_EPOCH};

use liftbridge_commitlog::kafka::{KafkaHead, KafkaWriter};
use liftbridge_kafka_bridge::{ClientSettings, Cluster};
use liftbridge_kafka_codec::messages::{
    create_topics, find_coordinator, incremental_alter_configs, join_group, leave_group, offset_commit, produce,
    sync_group,
};
use liftbridge_kafka_codec::{Call, ErrorCode, Records};
use liftbridge_types::HostPort;

use crate::server::{Server, next_check, within};

/// The line of configuration that gives a server a Kafka listener.
pub const KAFKA_LISTENER: &str = "kafka.listen: 127.0.0.1:0";

/// With these codes, a server has done nothing, and another one or a later try may succeed.
const ASK_AGAIN: &[ErrorCode] = &[
    ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
    ErrorCode::LEADER_NOT_AVAILABLE,
    ErrorCode::NOT_LEADER_OR_FOLLOWER,
    ErrorCode::NOT_ENOUGH_REPLICAS,
    ErrorCode::NOT_COORDINATOR,
    ErrorCode::COORDINATOR_NOT_AVAILABLE,
    ErrorCode::COORDINATOR_LOAD_IN_PROGRESS,
];
const TOPIC_RESOURCE: i8 = 2;
const TIMEOUT_MS: i32 = 60_000;

/// A record to produce.
#[derive(Clone, Copy, Debug)]
pub struct KafkaMessage<'a> {
    /// Its key.
    pub key: &'a str,
    /// Its value. `None` makes it a tombstone.
    pub value: Option<&'a str>,
}

/// A client of some servers of one cluster.
#[derive(Debug)]
pub struct Kafka {
    cluster: Cluster,
    servers: Vec<HostPort>,
}

impl Kafka {
    /// A client of these servers, which must keep running while it is used.
    pub fn of<'a>(servers: impl IntoIterator<Item = &'a Server>) -> Self {
        let addresses = servers.into_iter().map(|server| server.kafka.expect("it has a Kafka listener"));
        Self {
            cluster: Cluster::new(ClientSettings::new(&[], "").expect("no property is given")),
            servers: addresses.map(|address| HostPort::new(&address.ip().to_string(), address.port())).collect(),
        }
    }

    /// Creates a topic of one partition. `configs` is a list such as `cleanup.policy=compact segment.ms=1000`.
    pub async fn create_topic(&self, name: &str, replication_factor: i16, configs: &str) {
        let config = |text: &str| {
            let (name, value) = text.split_once('=').expect("a config has a value");
            create_topics::CreatableTopicConfig { name: name.to_owned(), value: Some(value.to_owned()) }
        };
        let topic = create_topics::CreatableTopic {
            name: name.to_owned(),
            num_partitions: 1,
            replication_factor,
            assignments: Vec::new(),
            configs: configs.split_whitespace().map(config).collect(),
        };
        let request = create_topics::Request { topics: vec![topic], ..Default::default() };
        self.call(&request, |answer| answer.topics[0].error_code).await;
    }

    /// Sets one config of a topic.
    pub async fn set_config(&self, topic: &str, name: &str, value: &str) {
        let config = incremental_alter_configs::AlterableConfig {
            name: name.to_owned(),
            value: Some(value.to_owned()),
            ..Default::default()
        };
        let resource = incremental_alter_configs::AlterConfigsResource {
            resource_type: TOPIC_RESOURCE,
            resource_name: topic.to_owned(),
            configs: vec![config],
        };
        let request = incremental_alter_configs::Request { resources: vec![resource], validate_only: false };
        self.call(&request, |answer| answer.responses[0].error_code).await;
    }

    /// Stores one batch with `acks=all`.
    pub async fn produce(&self, topic: &str, partition: i32, messages: &[KafkaMessage<'_>]) {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("it is after 1970").as_millis();
        let now = i64::try_from(now).expect("a time fits");
        let mut writer = KafkaWriter::default();
        for (delta, KafkaMessage { key, value }) in (0..).zip(messages) {
            writer.push((delta, now), (Some(key.as_bytes()), value.map(str::as_bytes)), std::iter::empty());
        }
        let head = KafkaHead { last_offset_delta: writer.record_count() - 1, ..KafkaHead::default() };
        let records = Records::Batches(vec![writer.finish(0, -1, head)]);
        let partition_data = vec![produce::PartitionProduceData { index: partition, records }];
        let topic_data =
            vec![produce::TopicProduceData { name: topic.to_owned(), partition_data, ..Default::default() }];
        let request = produce::Request { transactional_id: None, acks: -1, timeout_ms: TIMEOUT_MS, topic_data };
        self.call(&request, |answer| answer.responses[0].partition_responses[0].error_code).await;
    }

    /// Commits an offset of partition 0 without joining the group.
    pub async fn commit(&self, group: &str, topic: &str, offset: i64) {
        self.find_coordinator(group).await;
        self.send_commit(&commit_request(group, topic, offset)).await;
    }

    /// Joins a group as its only member, commits an offset of partition 0, and leaves.
    pub async fn commit_as_member(&self, group: &str, topic: &str, offset: i64) {
        self.find_coordinator(group).await;
        let mut join = join_group::Request {
            group_id: group.to_owned(),
            session_timeout_ms: TIMEOUT_MS,
            rebalance_timeout_ms: TIMEOUT_MS,
            protocol_type: "consumer".to_owned(),
            protocols: vec![join_group::JoinGroupRequestProtocol { name: "range".to_owned(), ..Default::default() }],
            ..Default::default()
        };
        // The first answer only has the id with which the member joins.
        let gives_id = |answer: &join_group::Response| match answer.error_code {
            ErrorCode::MEMBER_ID_REQUIRED => ErrorCode::NONE,
            code => code,
        };
        join.member_id = self.call(&join, gives_id).await.member_id;
        let generation_id = self.call(&join, |answer| answer.error_code).await.generation_id;
        let member_id = join.member_id;

        let sync = sync_group::Request {
            group_id: group.to_owned(),
            generation_id,
            member_id: member_id.clone(),
            ..Default::default()
        };
        self.call(&sync, |answer| answer.error_code).await;
        let commit = offset_commit::Request {
            generation_id_or_member_epoch: generation_id,
            member_id: member_id.clone(),
            ..commit_request(group, topic, offset)
        };
        self.send_commit(&commit).await;
        let members = vec![leave_group::MemberIdentity { member_id, ..Default::default() }];
        let leave = leave_group::Request { group_id: group.to_owned(), members, ..Default::default() };
        self.call(&leave, |answer| answer.members.first().map_or(answer.error_code, |it| it.error_code)).await;
    }

    /// The first such request makes the cluster create its stream of groups.
    async fn find_coordinator(&self, group: &str) {
        let request = find_coordinator::Request { key: group.to_owned(), ..Default::default() };
        self.call(&request, |answer| answer.error_code).await;
    }

    async fn send_commit(&self, request: &offset_commit::Request) {
        self.call(request, |answer| answer.topics[0].partitions[0].error_code).await;
    }

    async fn call<C: Call>(&self, request: &C, code_of: fn(&C::Response) -> ErrorCode) -> C::Response {
        within("a server that carries out a Kafka request", async {
            loop {
                for server in &self.servers {
                    let answer = self.cluster.call(server, request).await.expect("a running server answers");
                    match code_of(&answer).check() {
                        Ok(()) => return answer,
                        Err(code) => assert!(ASK_AGAIN.contains(&code), "a Kafka request is refused: {code}"),
                    }
                }
                next_check().await;
            }
        })
        .await
    }
}

fn commit_request(group: &str, topic: &str, offset: i64) -> offset_commit::Request {
    let partition = offset_commit::OffsetCommitRequestPartition { committed_offset: offset, ..Default::default() };
    let topic = offset_commit::OffsetCommitRequestTopic {
        name: topic.to_owned(),
        partitions: vec![partition],
        ..Default::default()
    };
    offset_commit::Request { group_id: group.to_owned(), topics: vec![topic], ..Default::default() }
}
