//! Computes the bytes and the time that moves have left.
//!
//! While the limit holds a server back, or nothing is measured yet, the time follows from the limit. Otherwise it
//! follows from the measured rate, but never from a higher one than the limit. What producers write is subtracted.

use std::collections::BTreeMap;
use std::num::NonZero;
use std::time::Duration;

use liftbridge_metadata_raft::MoveStage;
use liftbridge_partition::{CopyRates, NewReplica};
use liftbridge_types::BrokerId;

use super::agreed::{AgreedMove, MoveWait};
use super::{MOVES_LISTED_MAX, MoveProgress, MovesReport};
use crate::reports::ServerReport;

pub(super) struct Estimate<'a> {
    moves: &'a [AgreedMove],
    reports: &'a BTreeMap<BrokerId, ServerReport>,
    limit: Option<NonZero<u64>>,
    /// The number of running copies of each sender.
    sent_counts: BTreeMap<&'a BrokerId, u64>,
    /// The same for each receiver, by sender.
    received_counts: BTreeMap<&'a BrokerId, BTreeMap<&'a BrokerId, u64>>,
}

/// What some copies have left to do.
#[derive(Clone, Copy, Debug, Default)]
struct Backlog {
    bytes: u64,
    written_per_second: u64,
}

impl Backlog {
    fn include(&mut self, other: Self) {
        self.bytes = self.bytes.saturating_add(other.bytes);
        self.written_per_second = self.written_per_second.saturating_add(other.written_per_second);
    }

    /// Rounded up to seconds. `None` if the backlog does not shrink at this rate.
    fn time_at(self, bytes_per_second: u64) -> Option<Duration> {
        if self.bytes == 0 {
            return Some(Duration::ZERO);
        }
        let gain = NonZero::new(bytes_per_second.saturating_sub(self.written_per_second))?;
        Some(Duration::from_secs(self.bytes.div_ceil(gain.get())))
    }
}

impl<'a> Estimate<'a> {
    pub(super) fn new(
        moves: &'a [AgreedMove],
        reports: &'a BTreeMap<BrokerId, ServerReport>,
        limit: Option<NonZero<u64>>,
    ) -> Self {
        let mut estimate =
            Self { moves, reports, limit, sent_counts: BTreeMap::new(), received_counts: BTreeMap::new() };
        for agreed in moves.iter().filter(|agreed| agreed.job.stage == MoveStage::Running) {
            let Some(leader) = &agreed.leader else { continue };
            for receiver in &agreed.receivers {
                *estimate.sent_counts.entry(leader).or_default() += 1;
                *estimate.received_counts.entry(receiver).or_default().entry(leader).or_default() += 1;
            }
        }
        estimate
    }

    pub(super) fn report(&self) -> MovesReport {
        let count = |stage| self.moves.iter().filter(|agreed| agreed.job.stage == stage).count() as u64;
        let time_left = self.total_time();
        MovesReport {
            moves: self.moves.iter().take(MOVES_LISTED_MAX).map(|agreed| self.progress(agreed, time_left)).collect(),
            running_count: count(MoveStage::Running),
            queued_count: count(MoveStage::Queued),
            bytes_left: sum(self.moves.iter().map(|agreed| self.bytes_left(agreed))),
            bytes_per_second: self.total_rate(),
            time_left,
        }
    }

    fn progress(&self, agreed: &AgreedMove, total_time: Option<Duration>) -> MoveProgress {
        let job = &agreed.job;
        let bytes_total = sum(job.arriving().map(|_| self.size_at(agreed, agreed.leader.as_ref()?)));
        let is_under_way = job.stage == MoveStage::Running && agreed.wait.ends_by_itself();
        let times = agreed.receivers.iter().map(|to| self.backlog(agreed, to)?.time_at(self.rate(agreed, to)?));
        MoveProgress {
            stream: job.partition.stream.clone(),
            partition: job.partition.partition,
            from: job.from.to_vec(),
            to: job.to.to_vec(),
            reason: job.reason,
            stage: job.stage,
            bytes_total,
            bytes_copied: bytes_total.zip(self.bytes_left(agreed)).map(|(total, left)| total.saturating_sub(left)),
            // The share of a large copy grows as the others end.
            time_left: longest(times).filter(|_| is_under_way).map(|time| time.min(total_time.unwrap_or(time))),
            waits_for: self.waits_for(agreed),
        }
    }

    fn waits_for(&self, agreed: &AgreedMove) -> String {
        let wait = &agreed.wait;
        let MoveWait::Copy(receivers) = wait else { return wait.to_string() };
        if let Some(silent) = agreed.leader.iter().chain(receivers).find(|id| !self.reports.contains_key(*id)) {
            return format!("`{silent}`, which does not answer");
        }
        for to in receivers {
            let Some(CopyRates { sent, written }) = self.measured(agreed, to) else { continue };
            let producers = format!("producers write {written} bytes per second");
            // A copy gets more than its share while the others do not use theirs.
            if let Some(share) = self.share(agreed, to).filter(|share| written >= sent.max(*share)) {
                return format!("a higher limit: {producers}, and the limit leaves {share} for {wait}");
            }
            if written > sent && self.unthrottled_rate(agreed, to).is_some() {
                return format!("{wait}, which falls behind: {producers}, and {sent} are copied");
            }
        }
        wait.to_string()
    }

    /// The busiest server decides how long all moves take.
    fn total_time(&self) -> Option<Duration> {
        let mut all = Backlog::default();
        let mut of_senders: BTreeMap<&BrokerId, Backlog> = BTreeMap::new();
        let mut of_receivers: BTreeMap<&BrokerId, Backlog> = BTreeMap::new();
        let mut times = Vec::new();
        for agreed in self.moves {
            let leader = agreed.leader.as_ref().filter(|_| agreed.wait.ends_by_itself())?;
            for to in &agreed.receivers {
                let backlog = self.backlog(agreed, to)?;
                all.include(backlog);
                of_senders.entry(leader).or_default().include(backlog);
                of_receivers.entry(to).or_default().include(backlog);
                times.extend(self.unthrottled_rate(agreed, to).map(|rate| backlog.time_at(rate)));
            }
        }
        if let Some(limit) = self.limit {
            times.extend(of_senders.values().chain(of_receivers.values()).map(|backlog| backlog.time_at(limit.get())));
        }
        if !self.reports.values().any(|report| report.move_traffic.is_throttled) {
            times.extend(self.total_rate().map(|rate| all.time_at(rate)));
        }
        if times.is_empty() && all.bytes > 0 { None } else { longest(times.into_iter()) }
    }

    fn total_rate(&self) -> Option<u64> {
        self.reports.values().filter_map(|report| report.move_traffic.bytes_per_second).reduce(u64::saturating_add)
    }

    fn bytes_left(&self, agreed: &AgreedMove) -> Option<u64> {
        sum(agreed.receivers.iter().map(|to| Some(self.backlog(agreed, to)?.bytes)))
    }

    fn backlog(&self, agreed: &AgreedMove, to: &BrokerId) -> Option<Backlog> {
        let total = self.size_at(agreed, agreed.leader.as_ref()?)?;
        let copied = if agreed.job.stage == MoveStage::Queued { 0 } else { self.size_at(agreed, to)? };
        let written_per_second = self.measured(agreed, to).map_or(0, |rates| rates.written);
        Some(Backlog { bytes: total.saturating_sub(copied), written_per_second })
    }

    fn size_at(&self, agreed: &AgreedMove, server: &BrokerId) -> Option<u64> {
        let name = &agreed.job.partition;
        self.reports.get(server)?.sizes.get(&(name.stream_id, name.partition)).copied()
    }

    /// The bytes per second that a copy can expect.
    fn rate(&self, agreed: &AgreedMove, to: &BrokerId) -> Option<u64> {
        self.share(agreed, to).into_iter().chain(self.unthrottled_rate(agreed, to)).min()
    }

    /// The part of the limit that a running copy gets at least.
    fn share(&self, agreed: &AgreedMove, to: &BrokerId) -> Option<u64> {
        let leader = agreed.leader.as_ref()?;
        let senders = self.received_counts.get(to)?;
        let parts = (senders.len() as u64 * senders.get(leader)?).max(*self.sent_counts.get(leader)?);
        Some((self.limit?.get() / parts).max(1))
    }

    /// The measured rate, unless the limit holds the sender back. Then the rate jumps with each large batch, and lags
    /// behind a new limit.
    fn unthrottled_rate(&self, agreed: &AgreedMove, to: &BrokerId) -> Option<u64> {
        let is_throttled = self.reports.get(agreed.leader.as_ref()?)?.move_traffic.is_throttled;
        self.measured(agreed, to).filter(|_| !is_throttled).map(|rates| rates.sent)
    }

    fn measured(&self, agreed: &AgreedMove, to: &BrokerId) -> Option<CopyRates> {
        let name = &agreed.job.partition;
        let replica = NewReplica { stream: name.stream_id, partition: name.partition, server: to.clone() };
        self.reports.get(agreed.leader.as_ref()?)?.move_traffic.copies.get(&replica).copied()
    }
}

/// `None` if one of the figures is unknown.
fn sum(mut figures: impl Iterator<Item = Option<u64>>) -> Option<u64> {
    figures.try_fold(0_u64, |sum, figure| Some(sum.saturating_add(figure?)))
}

/// `None` if one of the times is unknown.
fn longest(mut times: impl Iterator<Item = Option<Duration>>) -> Option<Duration> {
    times.try_fold(Duration::ZERO, |longest, time| Some(longest.max(time?)))
}
