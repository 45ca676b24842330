//! Limits and measures what a server sends to the replicas that moves add. The broker says which replicas those are.
//!
//! A copy pays for its batches before it sends them, so a large batch cannot take it beyond the limit. It pays at two
//! token buckets: that of the server, and that of the receiver, which has this server's share of the receiver's limit.
//! Copies queue there, each for one push at a time. They get the same number of bytes in each round (deficit round
//! robin). The caller gives the time, and does the waiting.

mod rate_meter;
mod token_bucket;

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZero;
use std::time::Duration;

use liftbridge_types::{BrokerId, PartitionId, StreamId};

use self::rate_meter::{RATE_WINDOW, RateMeter};
use self::token_bucket::TokenBucket;

/// A copy that waits asks again after this time at the latest, and so learns of a new limit.
const WAIT_MAX: Duration = Duration::from_millis(100);
/// The limit is spent in about this many pushes a second, so that a copy does not hold up other traffic for long.
const PUSHES_PER_SECOND: u64 = 20;
/// The most bytes that a copy gets in a round, unless some copy has larger batches.
const QUANTUM_BYTES_MAX: u64 = 512 * 1024;
/// A copy yields to publishers only while it is this many times as fast as its log grows.
const RESTING_RATE_FACTOR: u64 = 2;

/// A replica that a move adds, and that is not in sync yet.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct NewReplica {
    /// The stream.
    pub stream: StreamId,
    /// The partition.
    pub partition: PartitionId,
    /// The server that receives the copy.
    pub server: BrokerId,
}

/// What the metadata says about the copies that this server sends.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AgreedCopies {
    /// The most that each server sends, and the most that each receives. `None` = no limit.
    pub bytes_per_second: Option<NonZero<u64>>,
    /// The new replicas of the partitions that this server leads.
    pub replicas: Vec<NewReplica>,
    /// How many servers send to each receiver. They share its limit equally.
    pub sender_counts: BTreeMap<BrokerId, u64>,
    /// The receivers with a slow disk. The copies may be the cause, so they wait until it has recovered.
    pub slow_receivers: BTreeSet<BrokerId>,
}

/// What a server has lately sent to new replicas.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MoveTraffic {
    /// The rate of all its copies. `None` if it has none, or has only just begun.
    pub bytes_per_second: Option<u64>,
    /// Whether a copy had to wait for the limit.
    pub is_throttled: bool,
    /// The copies that have run for long enough to be measured.
    pub copies: BTreeMap<NewReplica, CopyRates>,
}

/// The rates of one copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CopyRates {
    /// The bytes per second that were sent.
    pub sent: u64,
    /// The bytes per second by which producers made the leader's log grow.
    pub written: u64,
}

/// What a leader may read for a follower.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Allowance {
    Unlimited,
    /// This many bytes, or one batch.
    Bytes(u64),
    WaitUntil(Duration),
}

/// The batches that a leader has read for a follower.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReadPush {
    pub(crate) bytes: u64,
    pub(crate) first_batch_bytes: u64,
    pub(crate) reaches_log_end: bool,
}

/// The copies that one server sends.
#[derive(Debug, Default)]
pub(crate) struct MoveThrottle {
    copies: BTreeMap<NewReplica, Copying>,
    slow_receivers: BTreeSet<BrokerId>,
    /// `None` = no limit.
    buckets: Option<Buckets>,
    sent: RateMeter,
    sent_bytes: u64,
    sent_at: Option<Duration>,
    throttled_at: Option<Duration>,
}

#[derive(Debug)]
struct Buckets {
    own: TokenBucket,
    of_receivers: BTreeMap<BrokerId, TokenBucket>,
}

#[derive(Debug, Default)]
struct Copying {
    /// The bytes that it may send once it has no debt at the buckets.
    credit_bytes: u64,
    /// What it could not use of its last round, because batches are sent whole.
    deficit_bytes: u64,
    batch_bytes: u64,
    has_read_log_end: bool,
    log_bytes: Option<u64>,
    sent_at: Option<Duration>,
    sent: RateMeter,
    written: RateMeter,
}

impl Buckets {
    fn of(&mut self, replica: &NewReplica) -> impl Iterator<Item = &mut TokenBucket> {
        std::iter::once(&mut self.own).chain(self.of_receivers.get_mut(&replica.server))
    }
}

impl MoveThrottle {
    /// Goes by this state of the metadata from now on.
    pub(crate) fn agree(&mut self, agreed: AgreedCopies, now: Duration) {
        self.slow_receivers = agreed.slow_receivers;
        let was_idle = self.copies.is_empty();
        if was_idle && !is_recent(self.sent_at, now) {
            self.sent = RateMeter::new(now);
        }
        let mut before = std::mem::take(&mut self.copies);
        for replica in agreed.replicas {
            let begin = || Copying { sent: RateMeter::new(now), written: RateMeter::new(now), ..Copying::default() };
            let copying = before.remove(&replica).unwrap_or_else(begin);
            self.copies.insert(replica, copying);
        }
        let is_limit_new = self.buckets.as_ref().map(|buckets| buckets.own.rate()) != agreed.bytes_per_second;
        if was_idle || is_limit_new {
            // A push that was sized for a high limit would hold up all copies for long under a low one.
            for copying in self.copies.values_mut() {
                copying.credit_bytes = 0;
                copying.deficit_bytes = 0;
            }
            let empty = |limit| Buckets { own: TokenBucket::new(limit, now), of_receivers: BTreeMap::new() };
            self.buckets = agreed.bytes_per_second.map(empty);
        }
        let Some(buckets) = &mut self.buckets else { return };
        for ended in before.keys() {
            buckets.of(ended).for_each(|bucket| bucket.cancel(ended, now));
        }
        buckets.of_receivers.retain(|server, _| agreed.sender_counts.contains_key(server));
        for (server, count) in agreed.sender_counts {
            let share = NonZero::new(buckets.own.rate().get() / count.max(1)).unwrap_or(NonZero::<u64>::MIN);
            buckets.of_receivers.entry(server).or_insert_with(|| TokenBucket::new(share, now)).set_rate(share, now);
        }
    }

    /// What the leader may read for this replica now. `log_bytes` is the size of its log.
    pub(crate) fn allowance(&mut self, replica: &NewReplica, log_bytes: u64, now: Duration) -> Allowance {
        let Some(copying) = self.copies.get_mut(replica) else { return Allowance::Unlimited };
        let log_bytes_before = copying.log_bytes.replace(log_bytes).unwrap_or(log_bytes);
        copying.written.add(log_bytes.saturating_sub(log_bytes_before), now);
        if self.slow_receivers.contains(&replica.server) {
            return Allowance::WaitUntil(now.saturating_add(WAIT_MAX));
        }
        let Copying { credit_bytes, deficit_bytes, .. } = *copying;
        if let Some(until) = self.wait_until(replica, now) {
            return Allowance::WaitUntil(until);
        }
        match self.quantum_bytes() {
            None => Allowance::Unlimited,
            Some(_) if credit_bytes > 0 => Allowance::Bytes(credit_bytes),
            Some(quantum_bytes) => Allowance::Bytes(quantum_bytes.saturating_add(deficit_bytes)),
        }
    }

    /// When the copy has sent its last push, if it can afford a rest. It cannot if it gains too little on the
    /// producers, or has reached the end of the log and is about to be in sync.
    pub(crate) fn may_rest_since(&mut self, replica: &NewReplica, now: Duration) -> Option<Duration> {
        let copying = self.copies.get_mut(replica).filter(|copying| !copying.has_read_log_end)?;
        let is_gaining = copying.sent.rate(now)? > copying.written.rate(now)?.saturating_mul(RESTING_RATE_FACTOR);
        copying.sent_at.filter(|_| is_gaining)
    }

    /// Pays for a push within the allowance, and counts it as sent. The error says when to ask for the allowance
    /// again. The leader drops the batches meanwhile, so a copy that waits holds no memory.
    pub(crate) fn pay(&mut self, replica: &NewReplica, push: ReadPush, now: Duration) -> Result<(), Duration> {
        self.charge(replica, push, now);
        if let Some(until) = self.wait_until(replica, now) {
            return Err(until);
        }
        if let Some(copying) = self.copies.get_mut(replica) {
            copying.credit_bytes = copying.credit_bytes.saturating_sub(push.bytes);
            copying.sent.add(push.bytes, now);
            copying.sent_at = Some(now);
            copying.has_read_log_end |= push.reaches_log_end;
            self.sent.add(push.bytes, now);
            self.sent_bytes = self.sent_bytes.saturating_add(push.bytes);
            self.sent_at = Some(now);
        }
        Ok(())
    }

    /// Queues the copy at its buckets, unless its credit covers the push.
    fn charge(&mut self, replica: &NewReplica, push: ReadPush, now: Duration) {
        let Some(quantum_bytes) = self.quantum_bytes() else { return };
        let Some(buckets) = &mut self.buckets else { return };
        let Some(copying) = self.copies.get_mut(replica).filter(|it| it.credit_bytes < push.bytes) else { return };
        let round_bytes = quantum_bytes.saturating_add(copying.deficit_bytes);
        let lacking_bytes = push.bytes - copying.credit_bytes;
        // Producers append while a copy waits. If it paid only for what it has read, it would stay one round behind,
        // and never be in sync.
        let bytes = if copying.has_read_log_end { lacking_bytes.max(round_bytes) } else { lacking_bytes };
        buckets.of(replica).for_each(|bucket| bucket.charge(replica, bytes, now));
        copying.credit_bytes = copying.credit_bytes.saturating_add(bytes);
        copying.deficit_bytes = round_bytes.saturating_sub(bytes).min(quantum_bytes);
        copying.batch_bytes = push.first_batch_bytes;
        copying.has_read_log_end |= push.reaches_log_end;
    }

    /// When a copy that has a debt should ask again.
    fn wait_until(&mut self, replica: &NewReplica, now: Duration) -> Option<Duration> {
        let wait = self.buckets.as_mut()?.of(replica).filter_map(|bucket| bucket.wait_of(replica, now)).max()?;
        self.throttled_at = Some(now);
        Some(now.saturating_add(wait.min(WAIT_MAX)))
    }

    /// The bytes that each copy gets in a round. `None` = no limit.
    fn quantum_bytes(&self) -> Option<u64> {
        let of_limit = (self.buckets.as_ref()?.own.rate().get() / PUSHES_PER_SECOND).clamp(1, QUANTUM_BYTES_MAX);
        Some(self.copies.values().map(|copying| copying.batch_bytes).fold(of_limit, u64::max))
    }

    /// All bytes that were sent to new replicas.
    pub(crate) fn sent_bytes(&self) -> u64 {
        self.sent_bytes
    }

    pub(crate) fn traffic(&mut self, now: Duration) -> MoveTraffic {
        let copies = self.copies.iter_mut().filter_map(|(replica, copying)| {
            Some((replica.clone(), CopyRates { sent: copying.sent.rate(now)?, written: copying.written.rate(now)? }))
        });
        let copies = copies.collect();
        let is_active = !self.copies.is_empty() || is_recent(self.sent_at, now);
        MoveTraffic {
            bytes_per_second: self.sent.rate(now).filter(|_| is_active),
            is_throttled: self.buckets.is_some() && is_recent(self.throttled_at, now),
            copies,
        }
    }
}

fn is_recent(at: Option<Duration>, now: Duration) -> bool {
    at.is_some_and(|at| now.saturating_sub(at) < RATE_WINDOW)
}

#[cfg(test)]
mod tests;
