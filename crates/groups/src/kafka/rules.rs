//! What the operator chooses for Kafka's groups.

use std::ops::RangeInclusive;

/// The limits and times of groups. Times are milliseconds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupRules {
    /// How long the first rebalance of an empty group waits for more members.
    pub first_rebalance_delay_ms: i64,
    /// The session timeouts that members may choose.
    pub session_timeouts_ms: RangeInclusive<i32>,
    /// The session timeout of members with `group.protocol=consumer`, which choose none.
    pub consumer_session_timeout_ms: i32,
    /// How often those members send a heartbeat.
    pub consumer_heartbeat_interval_ms: i32,
    /// The same two times for the members of share groups.
    pub share_session_timeout_ms: i32,
    pub share_heartbeat_interval_ms: i32,
    /// How long a group without members keeps its offsets.
    pub offsets_retention_ms: i64,
    /// The memory for the groups of one partition of `__kafka_groups`. One owner gets half of it at most.
    pub bytes_max: usize,
    /// The most bytes of one record there. The broker sets it to its limit for messages.
    pub record_bytes_max: usize,
}

impl Default for GroupRules {
    /// Kafka's defaults, where it has any.
    fn default() -> Self {
        Self {
            first_rebalance_delay_ms: 3000,
            session_timeouts_ms: 6000..=1_800_000,
            consumer_session_timeout_ms: 45_000,
            consumer_heartbeat_interval_ms: 5000,
            share_session_timeout_ms: 45_000,
            share_heartbeat_interval_ms: 5000,
            offsets_retention_ms: 7 * 24 * 3_600_000,
            bytes_max: 128 * 1024 * 1024,
            record_bytes_max: 1024 * 1024,
        }
    }
}

impl GroupRules {
    /// For a server without a Kafka listener. It lets no offset expire, because no consumer can reach it to use one.
    pub fn without_listener() -> Self {
        Self { offsets_retention_ms: i64::MAX, ..Self::default() }
    }
}
