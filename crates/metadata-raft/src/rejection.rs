//! The reasons for rejecting a command. Every server rejects a command for the same reason.

use liftbridge_auth::AccessRejection;
use liftbridge_types::{BrokerId, GroupEpoch};
use thiserror::Error;

/// Why a committed command changes nothing: one of its preconditions does not hold.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum Rejection {
    /// A stream needs at least one partition.
    #[error("stream has no partitions")]
    NoPartitions,
    /// More partitions than one stream may have.
    #[error("stream has {partitions} partitions, the limit is {limit}")]
    TooManyPartitions {
        /// How many were asked for.
        partitions: u32,
        /// The limit.
        limit: u32,
    },
    /// Partitions can only be added.
    #[error("stream has {present} partitions, and the new number must be larger")]
    NotMorePartitions {
        /// How many the stream has.
        present: u32,
    },
    /// A partition needs at least one replica.
    #[error("replication factor is {factor}")]
    NoReplicas {
        /// The number asked for, or the number of brokers if one replica for every broker was asked for.
        factor: u32,
    },
    /// More replicas than brokers.
    #[error("replication factor is {factor} in a cluster of {brokers}")]
    TooManyReplicas {
        /// What was asked for.
        factor: u32,
        /// How many brokers there are.
        brokers: u32,
    },
    /// The number of brokers named differs from the stream's number of replicas.
    #[error("the stream has a replication factor of {wanted}: name as many servers")]
    ReplicaCount {
        /// How many it has.
        wanted: u32,
    },
    /// The name is taken.
    #[error("stream exists")]
    StreamExists,
    /// The stream does not exist, and the command meant all of its partitions.
    #[error("stream of all these partitions does not exist")]
    NotFoundForAll,
    /// No such stream.
    #[error("stream does not exist")]
    StreamNotFound,
    /// No such partition of the stream.
    #[error("partition does not exist")]
    PartitionNotFound,
    /// The metadata changed since the command was proposed: the leader, the in-sync replicas or a broker's
    /// incarnation.
    #[error("the metadata has changed in the meantime")]
    Stale,
    /// The broker cannot take this role: it is fenced, is no replica or is out of sync.
    #[error("broker `{id}` is fenced, keeps no replica or is not in sync")]
    NotEligible {
        /// Which broker.
        id: BrokerId,
    },
    /// No replica of the partition sends heartbeats.
    #[error("no replica is there to lead")]
    NoCandidate,
    /// The partition has a leader, so an unclean election is not needed.
    #[error("partition has a leader")]
    HasLeader,
    /// No such broker.
    #[error("broker does not exist")]
    BrokerNotFound,
    /// The broker is running.
    #[error("broker `{id}` is running: stop it first")]
    BrokerRunning {
        /// Which broker.
        id: BrokerId,
    },
    /// The broker is the last one that has every committed record of some partitions.
    #[error(
        "broker `{id}` is the last one known to have all committed messages of {partitions} partitions: bring it back, \
         or remove it by force and go on with what the others have"
    )]
    LastInSync {
        /// Which broker.
        id: BrokerId,
        /// How many partitions.
        partitions: u32,
    },
    /// The server's data directory is not known as a member of the cluster.
    #[error("server `{id}` is not a member of this cluster with this data directory")]
    NotAMember {
        /// The server's id.
        id: BrokerId,
    },
    /// Some server does not understand this command yet.
    #[error("this needs feature level {needed} and the cluster is at {agreed}: upgrade every server first")]
    FeatureLevel {
        /// The feature level the command needs.
        needed: u32,
        /// The cluster's present feature level.
        agreed: u32,
    },
    /// No such consumer group.
    #[error("consumer group does not exist")]
    GroupNotFound,
    /// The consumer has joined already.
    #[error("consumer is already a member of the consumer group")]
    AlreadyInGroup,
    /// The consumer has not joined, or was removed because it was silent.
    #[error("consumer is not a member of the consumer group")]
    NotInGroup,
    /// The group's members, plus the streams each of them reads, exceed the limit.
    #[error("consumer group has {size} members and streams that they read, the limit is {limit}")]
    GroupTooLarge {
        /// The size that the group would have.
        size: u32,
        /// The limit.
        limit: u32,
    },
    /// The broker does not coordinate the group, or the group has another epoch.
    #[error("the consumer group has another coordinator or epoch")]
    OtherCoordinator {
        /// The present coordinator.
        coordinator: Option<BrokerId>,
        /// The group's present epoch.
        epoch: GroupEpoch,
    },
    /// No other broker can coordinate the group.
    #[error("no other broker can coordinate the consumer group")]
    NoCoordinator,
    /// Another user has opened the producer's name first.
    #[error("the name belongs to user `{owner}`: an operator can hand it over with `producers give`")]
    ProducerOfAnother {
        /// That user.
        owner: String,
    },
    /// The cluster keeps no more names of producers.
    #[error("{limit} names of producers were opened in the last 7 days, which is the limit: use the same names again")]
    TooManyProducerNames {
        /// The limit.
        limit: u32,
    },
    /// A user, or the address of a client without a name, has as many names of producers as are still free.
    #[error(
        "this client has {held} names of producers, which is its share of the cluster's {}: use the same names again, \
         or have an operator free some with `producers free`",
        crate::command::PRODUCER_NAMES_MAX
    )]
    ProducerNamesShare {
        /// How many it has.
        held: u32,
    },
    /// The cluster has all the queues that it can have, or the queue's owner has its share of them.
    #[error("there is no room for more queues")]
    TooManyQueues,
    /// Another JetStream stream takes some of the same subjects.
    #[error("subjects overlap with an existing stream")]
    SubjectsOverlap,
    /// A change of rules, users or quotas is not possible.
    #[error(transparent)]
    Access(AccessRejection),
}
