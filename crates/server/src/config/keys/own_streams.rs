//! The settings of streams that the server creates for its own use, and of the consumer groups that need them.

use super::declaration::{idle, works};
use crate::config::key::{Key, Kind, Status};

pub(super) const KEYS: &[Key] = &[
    works(
        "activity.stream.enabled",
        Kind::Flag,
        "false",
        "Publish events about streams, consumer groups and servers to the stream `__activity`. The controller's value \
         applies: set it the same on all servers.",
    ),
    works(
        "activity.stream.publish.timeout",
        Kind::Duration,
        "5s",
        "How long an activity event may wait for its ack before it is published again, at least 100ms.",
    ),
    works(
        "activity.stream.publish.ack.policy",
        Kind::OneOf(&["none", "leader", "all"]),
        "all",
        "Ack that an activity event waits for before the next one is published; `none` counts as `leader`.",
    ),
    works(
        "cursors.stream.partitions",
        Kind::Integer(0, 10_000),
        "8",
        "Number of partitions that the cursors stream is created with; 0 = no cursors. Consumer groups need them. Once \
         the stream exists, this has no effect.",
    ),
    works(
        "cursors.stream.replication.factor",
        Kind::Integer(-1, i32::MAX as i64),
        "3",
        "Number of replicas that the cursors stream is created with, or one on every server while there are fewer; -1 \
         = one on every server.",
    ),
    idle(
        "cursors.stream.auto.pause.time",
        Kind::Duration,
        "1m",
        Status::NoEffect("an idle partition of that stream costs nothing anyway"),
        "Idle time after which its partitions pause.",
    ),
    works(
        "groups.consumer.timeout",
        Kind::Duration,
        "15s",
        "How long a consumer may be silent before it leaves its group, at least 100ms.",
    ),
    works(
        "groups.coordinator.timeout",
        Kind::Duration,
        "15s",
        "How long consumers wait for their group's coordinator before they report it, at least 100ms. A failed \
         coordinator is replaced without reports, see `clustering.session.timeout`.",
    ),
];
