//! The settings of the listener for Kafka's clients.

use super::declaration::{MIB, unset, works};
use crate::config::key::{Key, Kind};

pub(super) const KEYS: &[Key] = &[
    unset(
        "kafka.listen",
        Kind::List,
        "Address for Kafka's clients, written like `listen`, by default with the port 9092; `on` = 127.0.0.1:9092. \
         Several addresses serve several networks. Set it on all servers, in the same order. Unset or `off` = none.",
    ),
    unset(
        "kafka.advertise",
        Kind::List,
        "Address that Kafka's clients are told, one for each of `kafka.listen`. Unset = the host of that address, or the \
         one that clients of the API are told if it listens on every interface.",
    ),
    unset(
        "kafka.tls",
        Kind::Flag,
        "Whether Kafka's clients use TLS, with the certificates of the API. Unset = `on` with `tls.cert`.",
    ),
    works(
        "kafka.topics.auto.create",
        Kind::Flag,
        "true",
        "Whether a client creates a topic by using it, if it has the right to.",
    ),
    works(
        "kafka.topics.partitions",
        Kind::Integer(1, 10_000),
        "1",
        "Partitions of a topic whose creator names no number.",
    ),
    works(
        "kafka.topics.replication.factor",
        Kind::Integer(1, 1000),
        "3",
        "Replicas of a topic whose creator names no number. In a smaller cluster, every server has one.",
    ),
    works(
        "kafka.groups.initial.rebalance.delay",
        Kind::Duration,
        "3s",
        "How long an empty group waits for more members before it assigns partitions.",
    ),
    works(
        "kafka.groups.session.timeout.min",
        Kind::Duration,
        "6s",
        "Shortest `session.timeout.ms` that a member may choose.",
    ),
    works(
        "kafka.groups.consumer.session.timeout",
        Kind::Duration,
        "45s",
        "How long a silent member with `group.protocol=consumer` keeps its partitions, at least 1s.",
    ),
    works(
        "kafka.groups.consumer.heartbeat.interval",
        Kind::Duration,
        "5s",
        "How often such a member sends a heartbeat: at least 50ms, and at most half of the session.",
    ),
    works(
        "kafka.groups.share.session.timeout",
        Kind::Duration,
        "45s",
        "How long a silent member of a share group counts as a member, at least 1s.",
    ),
    works(
        "kafka.groups.share.heartbeat.interval",
        Kind::Duration,
        "5s",
        "How often such a member sends a heartbeat: at least 50ms, and at most half of the session.",
    ),
    works(
        "kafka.groups.offsets.retention",
        Kind::Duration,
        "168h",
        "How long a group without members keeps its offsets, at least 1m.",
    ),
    works(
        "kafka.request.max.bytes",
        Kind::Size(MIB, 1024 * MIB),
        "100MiB",
        "Most bytes of one request. The connection of a larger one is closed.",
    ),
];
