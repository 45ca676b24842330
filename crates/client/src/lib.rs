//! The Rust client of Liftbridge: connect, create streams, publish, subscribe.
//!
//! ```no_run
//! use futures_util::StreamExt;
//! use liftbridge_client::{Client, NewStream, Outgoing, Start, Subscribe};
//!
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let client = Client::builder(["127.0.0.1:9292"]).connect().await?;
//! client.create_stream(NewStream::new("orders")).await?;
//! client.publish("orders", Outgoing::new("a first one").key("customer-7").by_key()).await?;
//! let mut messages = client.subscribe(Subscribe::new("orders").start(Start::Earliest)).await?;
//! while let Some(message) = messages.next().await {
//!     let message = message?;
//!     println!("{}: {:?}", message.offset, message.value);
//! }
//! # Ok(())
//! # }
//! ```
//!
//! Without a choice of partition, a message goes to partition 0, even if it has a key. [`Outgoing::by_key`]
//! distributes messages by their keys. To share streams with other programs, and to continue where the last one
//! stopped, see [`Consumer`]. To write to several partitions at once, see [`TransactionalProducer`]. To
//! share single messages, with retries and dead letters, see [`Client::queue`]. To make a stream refuse messages that
//! do not fit a schema, see [`Client::register_schema`] and [`Client::alter_stream_checks`].
//!
//! # What the client does for you
//! * **Routing.** Subscriptions, metadata requests about a partition and publishes go to the partition's leader.
//!   While no leader is known, publishes go to any other broker. The client refreshes what it knows of the cluster
//!   when a broker says that it is out of date.
//! * **Retries.** The client repeats a call that was certainly not carried out until the call's time is over. So a
//!   call can outlast the election of a new leader. It also repeats a publish with an unknown outcome: under
//!   [`AckPolicy::All`] without storing it twice (see [`Producer`]), otherwise only on request
//!   ([`Outgoing::at_least_once`]).
//! * **Broken networks.** The client replaces a connection that has been silent for 12 s, and logs a warning. It uses
//!   a broker that has lost its cluster only if no other broker answers that has one.
//! * **Login.** The client sends its [`Credentials`] with every call, and never over a network without TLS. It does
//!   not repeat a call that was refused for its credentials or rights.
//! * **Tracing.** If the program uses OpenTelemetry, a publish puts the current context into its message. See also
//!   [`ReceivedMessage::process_span`].
//! * **Limits.** Outstanding publishes, retries, waiting times, message sizes and caches are limited.
//!   [`ClientBuilder`] sets the limits. A subscription holds up to 2 MiB that the program has not read yet. More than
//!   1,000 such subscriptions to one server hold up the client's other calls to that server.

// Programs spawn these futures, and `cargo xtask released` cannot see whether they are `Send`.
#![warn(clippy::future_not_send)]

mod access;
mod activity;
mod admin;
pub mod archive;
mod attention;
mod balancing;
mod builder;
mod client;
mod cluster;
mod connected_clients;
mod consumer;
mod convert;
mod credentials;
mod cursors;
mod error;
mod groups;
mod idempotence;
mod kafka_groups;
mod key_hashes;
mod limits;
mod links;
mod master_keys;
mod moves;
mod mqtt_sessions;
mod operations;
mod platform;
mod positions;
mod produce;
mod publish;
mod queues;
mod replicas;
mod retry;
mod schemas;
mod spans;
mod streams;
mod subscribe;
mod tables;
mod transactions;
mod trim;

#[cfg(test)]
mod testing;

pub use access::{
    Access, AccessChanged, AccessExplanation, AccessStanding, AccessStatus, AppliedLimit, Asked, Caller,
    DeniedRequests, RoleInfo, RuleList, ServerAccess, ServerDenials, Token, UserInfo, new_verifiers,
};
pub use activity::{Activity, ActivityEvent, ActivityFeed, ReassignedPartition};
pub use admin::{
    ClusterStatus, ClusterSurvey, ExplainedLog, ExplainedPartition, ExplainedReplica, HealthFindings, HealthSurvey,
    Member, MemberState, MemberVote, PartitionCounts, ReplicaStorage, StorageTroubles, Stranger, SurveyedServer,
    TroubledPage, TroubledPartition, TroubledReplica,
};
pub use attention::{Attention, AttentionItem};
pub use balancing::{BalancingChange, BalancingSettings, BalancingStatus, PlacementTrouble};
pub use builder::ClientBuilder;
pub use client::Client;
#[doc(hidden)]
pub use cluster::LinksClient;
pub use cluster::{BrokerInfo, ClusterMetadata, EventTimes, PartitionInfo, StreamInfo, TlsOptions};
pub use connected_clients::{ClientRefusal, ConnectedClient, ConnectedClients};
pub use consumer::{Consumer, ConsumerEvent, ConsumerOptions};
pub use credentials::{Credentials, InvalidCredentials};
pub use error::{
    AbortCause, CallError, ChangeStreamError, ConnectError, ConsumerError, CreateStreamError, CursorError,
    ElectLeaderError, ExplainError, MoveReplicasError, PartitionInfoError, PartitionName, PreferLeaderError,
    PublishError, QueueError, Reason, RemoveMemberError, RouteError, SchemaError, SubscribeError, TransactionError,
    TrimError,
};
pub use groups::{GroupInfo, GroupMemberInfo};
pub use idempotence::{Lost, PartitionProducers, ProducerInfo};
pub use kafka_groups::KafkaGroupInfo;
pub use liftbridge_auth::{
    AccessMode, Action, ActionSet, Holder as QuotaHolder, InvalidHolder, InvalidPassword, InvalidRule, InvalidVerifier,
    Kind as ResourceKind, Limit as QuotaLimit, Member as RoleMember, Named, Network, Password, Placeholder, Quota,
    Resource, Rule, Scope as RuleScope, Target as RuleTarget, UserWrite, Verifiers,
};
pub use liftbridge_commitlog::{OpenBatch, RecordView, RecordViews};
pub use liftbridge_types::{
    AckPolicy, AppliedSetting, Compression, Header, Offset, PartSettings, PartitionId, ProducerEpoch, ProducerId,
    QueueOrder, QueueSettings, QueueStart, RegisteredSchema, SchemaCheck, SchemaDefinition, SchemaName,
    SchemaReference, SchemaSettings, SchemaType, Sequence, SettingOverrides, StreamCompression, StreamSetting,
    SubjectVersion, SyncPolicy, Timestamp, group_of_cursor,
};
pub use liftbridge_types::{
    DescribedSetting, KeyHash, LinkFact, LinkedStream, LogPosition, Origin, SettingDefinition, TopicConfigs,
};
pub use links::check::{CheckedLink, LinkFinding, LinkReadiness, LinksCheck};
#[doc(hidden)]
pub use links::status_from_wire;
pub use links::{
    Failover, FailoverKind, LinkChange, LinkChanged, LinkOptions, LinkRules, LinkStart, LinkTarget, Links,
};
pub use master_keys::{KeysChange, ServerKeys};
pub use moves::{DrainProgress, MoveProgress, MoveSelection, MoveStage, MovesReport};
pub use mqtt_sessions::{MqttSession, MqttSessions};
pub use operations::{
    BlockedQueue, DescribedServer, DescribedServers, Diagnosis, ProducerNameInfo, ProducerNames, ServerCalls,
    ShownSetting, StreamSize, UpgradeState,
};
pub use positions::{GroupSeek, PartitionLag, PartitionMove};
pub use produce::{PendingAck, Record, Stored, StreamProducer, StreamProducerBuilder};
pub use publish::{Ack, AckFuture, Outgoing, Partitioner, Producer, ProducerWindow, RoundRobin, partition_of_key};
pub use queues::{
    DeadLetter, DeadLetterFilter, DeadLetters, Job, Queue, QueueBuilder, QueueChanges, QueueDefinition, QueueInfo,
    QueuePartitionInfo, QueueSeek, Replayed, Settled, UnfinishedJobs,
};
pub use replicas::{MovePlan, PlannedMove, ReplicaChange, ReplicaMove};
pub use schemas::{CheckChanges, NewSchema, RegisteredVersion, SubjectChanges, SubjectInfo, SubjectSettings};
pub use streams::{NewStream, Partitions, ReplicationFactor};
pub use subscribe::{BatchReader, ReceivedMessage, Start, Stop, StreamSubscription, Subscribe, Subscription};
pub use tables::{NewTable, Table, TableContents, TableDescription, TableFiles, TablePartition, TableSettings};
pub use tonic::Code;
pub use transactions::{
    Committed, MessageEnds, Transaction, TransactionInfo, TransactionState, TransactionalBuilder, TransactionalProducer,
};
pub use trim::TrimPoint;
