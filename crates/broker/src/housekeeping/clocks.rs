//! Compares this server's clock with those of the others, and tells operators if it differs.

use std::sync::Weak;
use std::time::Duration;

use futures_util::future::join_all;
use liftbridge_coordinator::WARNING_PREFIX;
use liftbridge_metadata_raft::HOUSEKEEPING_LEVEL;
use liftbridge_partition::Clock as _;
use liftbridge_types::{BrokerId, Timestamp, readable_duration};

use crate::node::Node;
use crate::peers::calls::{AskTime, ServerTime};
use crate::rules::clocks::{Readings, agreed_time, distance};

const LOOK_INTERVAL: Duration = Duration::from_millis(500);
/// How often the other servers are asked while this server's clock agrees with them.
const ASK_INTERVAL: Duration = Duration::from_secs(5);
/// An answer that has taken longer says too little about the other clock.
const ROUND_TRIP_MAX: Duration = Duration::from_secs(1);

const CLOCK_OFFSET: &str = "liftbridge_clock_offset_seconds";
const CLOCK_CONFIRMED: &str = "liftbridge_clock_confirmed";

/// The answer of another server, and the elapsed time at which it was true.
struct Reading {
    time: ServerTime,
    at: Duration,
}

/// Runs until the node is gone or stops.
pub(crate) async fn keep_comparing_clocks(node: Weak<Node>) {
    let mut asked_at = Duration::ZERO;
    while let Some(node) = Node::after(&node, LOOK_INTERVAL).await {
        let clock = &node.replicas.cluster_clock;
        let has_doubts = !clock.is_confirmed() || clock.is_own_wrong() || clock.follows_own();
        if has_doubts || clock.elapsed().saturating_sub(asked_at) >= ASK_INTERVAL {
            asked_at = clock.elapsed();
            compare_clocks(&node).await;
        }
        node.coordinators.follow_clock();
    }
}

/// Asks the other servers once, and goes by the result.
pub(crate) async fn compare_clocks(node: &Node) {
    let feature_level = node.member.metadata.state().feature_level();
    let mut others = Vec::from_iter(node.member.metadata.state().brokers().iter().map(|(id, _)| id.clone()));
    others.retain(|id| *id != node.member.id);
    let clock = &node.replicas.cluster_clock;
    if others.is_empty() {
        return clock.follow_own();
    }
    let answers = Vec::from_iter(join_all(others.iter().map(|id| ask(node, id))).await.into_iter().flatten());
    let now = clock.elapsed();
    let at_present = |time: Timestamp, reading: &Reading| time.plus(now.saturating_sub(reading.at));
    let of_others = answers.iter().find_map(|reading| Some(at_present(reading.time.agreed?, reading)));
    let was_wrong = clock.is_own_wrong();
    let readings = Readings {
        own: clock.own_time(),
        others: answers.iter().map(|reading| at_present(reading.time.own, reading)).collect(),
        agreed_before: clock.agreed_time().or(of_others),
        server_count: others.len() + 1,
    };
    clock.set_latest_time(readings.others.iter().copied().fold(readings.own, Timestamp::max));
    // Servers of an older release do not answer. Retention must go on while they are upgraded.
    let lacks_answers = feature_level < HOUSEKEEPING_LEVEL && 2 * (answers.len() + 1) <= readings.server_count;
    match agreed_time(readings) {
        _ if lacks_answers => clock.follow_own(),
        Some(time) => clock.set_agreed_time(time),
        None => {}
    }
    if let Some(difference) = node.clock_difference().filter(|_| !was_wrong) {
        tracing::warn!("{difference}");
    }
}

async fn ask(node: &Node, server: &BrokerId) -> Option<Reading> {
    let clock = &node.replicas.cluster_clock;
    let sent_at = clock.elapsed();
    let time = tokio::time::timeout(ROUND_TRIP_MAX, node.member.ask(server, AskTime)).await.ok()?.ok()?;
    let round_trip = clock.elapsed().saturating_sub(sent_at);
    (round_trip <= ROUND_TRIP_MAX).then_some(Reading { time, at: sent_at + round_trip / 2 })
}

impl Node {
    /// The answer to [`AskTime`].
    pub(crate) fn server_time(&self) -> ServerTime {
        let clock = &self.replicas.cluster_clock;
        ServerTime { own: clock.own_time(), agreed: clock.agreed_time() }
    }

    /// A line for operators if this server's clock differs from the cluster's time, or if there is no such time.
    pub(crate) fn clock_line(&self) -> Option<String> {
        if !self.replicas.cluster_clock.is_confirmed() && self.member.has_opened() {
            return Some(
                "too few servers confirm its clock, so nothing expires here: correct the clocks, or start the missing \
                 servers"
                    .to_owned(),
            );
        }
        self.clock_difference().map(|difference| format!("{WARNING_PREFIX}{difference}"))
    }

    fn clock_difference(&self) -> Option<String> {
        let clock = &self.replicas.cluster_clock;
        let agreed = clock.agreed_time().filter(|_| clock.is_own_wrong())?;
        let own = clock.own_time();
        let side = if own > agreed { "ahead of" } else { "behind" };
        let difference = readable_duration(Duration::from_secs(distance(own, agreed).as_secs()));
        Some(format!("its clock is {difference} {side} those of most servers, so it goes by their time: correct it"))
    }

    /// Updates the gauges about the clock. The offset is not a number while the cluster's time is unknown.
    pub(crate) fn show_clock(&self) {
        let clock = &self.replicas.cluster_clock;
        let own = clock.own_time();
        let ahead = |agreed: Timestamp| own.since(agreed).as_secs_f64() - agreed.since(own).as_secs_f64();
        let offset = "How far this server's clock is ahead of those of most servers. Negative if it is behind.";
        metrics::describe_gauge!(CLOCK_OFFSET, metrics::Unit::Seconds, offset);
        metrics::gauge!(CLOCK_OFFSET).set(clock.agreed_time().map_or(f64::NAN, ahead));
        metrics::describe_gauge!(CLOCK_CONFIRMED, "1 if this server knows the time of most servers, or is alone.");
        metrics::gauge!(CLOCK_CONFIRMED).set(u8::from(clock.is_confirmed()));
    }
}
