//! The reports of all servers about one topic, and what they lack.

use std::collections::BTreeMap;

use liftbridge_auth::{Action, Authorized, Resource};
use liftbridge_broker::{Broker, GroupLag, ReportTopic, ServerReport};
use liftbridge_gate::{Caller, Need};
use liftbridge_types::BrokerId;
use serde::Serialize;

/// No server knows all figures: a leader has those of its partitions, and a coordinator those of its groups.
pub(crate) struct Survey {
    pub(crate) reports: Vec<(BrokerId, Box<ServerReport>)>,
    pub(super) has_all_servers: bool,
    /// A sentence for each server whose figures are missing.
    pub(crate) missing: Vec<String>,
}

/// Names a group. Kafka's clients and Liftbridge's can each have one with the same id.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct GroupKey<'a> {
    pub(super) id: &'a str,
    pub(super) protocol: &'static str,
}

/// The lag of a group in several partitions.
#[derive(Clone, Copy, Default)]
pub(super) struct TotalLag {
    known_messages: u64,
    /// Whether its position is beyond the end of one of them.
    pub(super) is_beyond_end: bool,
    pub(super) time: LagTime,
}

/// The age of the oldest message that waits. Programs rely on a number, so a second field says that it is unknown.
#[derive(Clone, Copy, Default, Serialize)]
pub(super) struct LagTime {
    lag_seconds: u64,
    /// Whether the seconds are only a lower bound.
    lag_time_unknown: bool,
}

impl LagTime {
    pub(super) fn of_group(lag: &GroupLag) -> Self {
        Self { lag_seconds: lag.behind_for.as_secs(), lag_time_unknown: lag.is_age_unknown }
    }

    pub(super) fn of_backlog(seconds: Option<u64>) -> Self {
        Self { lag_seconds: seconds.unwrap_or(0), lag_time_unknown: seconds.is_none() }
    }
}

impl Survey {
    pub(crate) async fn take(broker: &Broker, question: &Authorized<()>, topic: ReportTopic) -> Self {
        let mut reports = Vec::new();
        let mut missing = Vec::new();
        for (id, reported) in broker.admin().survey(question, topic).await {
            let Ok(report) = reported else {
                missing.push(format!("Server {id} does not answer. Its figures are missing."));
                continue;
            };
            // A release without `raft` knows no topics. It reports only sizes and lags.
            if report.as_ref().is_none_or(|report| report.raft.is_none()) {
                missing.push(format!("Server {id} has an older release. Some of its figures are missing."));
            }
            reports.extend(report.map(|report| (id, report)));
        }
        let has_all_servers = missing.is_empty();
        if reports.iter().any(|(_, report)| report.lacks_lags) {
            missing.push("Some lags are missing or old: a partition has no leader, or there are too many.".to_owned());
        }
        Self { reports, has_all_servers, missing }
    }

    /// Notes that the figures of so many partitions are missing.
    pub(super) fn note_uncounted(&mut self, partitions: usize) {
        if partitions > 0 {
            self.missing.push(format!("Partitions that are not counted, for lack of a leader: {partitions}."));
        }
    }

    /// Notes that the lag of a group is not known.
    pub(super) fn note_group_beyond_end(&mut self) {
        self.missing.push("The lag of a group is unknown: its position is beyond the end of a partition.".to_owned());
    }

    /// Notes that the lag of a queue is not known.
    pub(super) fn note_unmeasured_queues(&mut self) {
        self.missing.push("The lags of some queues are missing: the list of queues says why.".to_owned());
    }

    pub(crate) fn each(&self) -> impl Iterator<Item = &ServerReport> {
        self.reports.iter().map(|(_, report)| &**report)
    }

    /// The lags of the groups and streams that the client may see.
    pub(super) fn lags<'a>(&'a self, caller: &'a Caller) -> impl Iterator<Item = &'a GroupLag> {
        self.each().flat_map(|report| &report.lags).filter(|lag| {
            caller.may(Need::on(Action::DescribeConsumerGroups, &lag.group))
                && caller.sees(Resource::stream(lag.stream.as_str()))
        })
    }
}

impl TotalLag {
    /// `None` if the lag in one partition is unknown.
    pub(super) fn messages(&self) -> Option<u64> {
        (!self.is_beyond_end).then_some(self.known_messages)
    }

    pub(super) fn add(&mut self, lag: &GroupLag) {
        self.known_messages = self.known_messages.saturating_add(lag.known_messages().unwrap_or(0));
        self.is_beyond_end |= lag.is_beyond_end;
        self.time.lag_seconds = self.time.lag_seconds.max(lag.behind_for.as_secs());
        self.time.lag_time_unknown |= lag.is_age_unknown;
    }

    pub(super) fn by_group<'a>(lags: impl IntoIterator<Item = &'a GroupLag>) -> BTreeMap<GroupKey<'a>, Self> {
        let mut totals = BTreeMap::<_, Self>::new();
        for lag in lags {
            totals.entry(GroupKey { id: &lag.group, protocol: lag.protocol() }).or_default().add(lag);
        }
        totals
    }
}

/// Adds up the rates of servers. Each series has its oldest rate first, and the sum has the newest first.
pub(crate) fn summed<S: DoubleEndedIterator<Item = f64>>(all: impl Iterator<Item = S>) -> Vec<f64> {
    let mut sums = Vec::new();
    for (age, rate) in all.flat_map(|series| series.rev().enumerate()) {
        sums.resize(sums.len().max(age + 1), 0.0);
        sums[age] += rate;
    }
    sums
}
