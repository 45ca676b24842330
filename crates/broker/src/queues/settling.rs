//! Takes verdicts at any server, and brings each to the leader of its partition. That may not be the server that has
//! delivered the message.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use liftbridge_auth::Authorized;
use liftbridge_boxed::boxed;
use liftbridge_queues::{QueueError, RangeResult, SettleTickets, Settlement, StreamPartition, Ticket, Verdict};
use tokio::time::Instant;

use super::UseQueue;
use super::taking::TakenMessage;
use super::worker::{QueueWorker, check_accepts_workers, settle};
use crate::broker::{Broker, QueueCalls};
use crate::queue_state::QueueInner;

/// The most tickets of one request.
pub const SETTLE_TICKETS_MAX: usize = 10_000;
/// How long verdicts wait for a leader to load their partitions.
const LOAD_TIMEOUT: Duration = Duration::from_secs(2);

/// What has become of the verdict for one ticket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SettleResult {
    /// It is stored.
    Ok,
    /// The ticket no longer counts.
    Expired,
    /// It may or may not count. The worker can send it again.
    Unavailable,
}

impl SettleResult {
    fn of(result: &RangeResult) -> Self {
        if result.is_in_doubt {
            Self::Unavailable
        } else if result.expired.is_empty() {
            Self::Ok
        } else {
            Self::Expired
        }
    }
}

fn in_doubt() -> RangeResult {
    RangeResult { expired: Vec::new(), is_in_doubt: true }
}

fn expired(settlement: Settlement) -> RangeResult {
    RangeResult { expired: vec![settlement.offsets], is_in_doubt: false }
}

impl QueueCalls<'_> {
    /// Hands verdicts to the leaders, and waits until they are stored.
    ///
    /// The ticket of another queue has expired. After a failover, a worker holds tickets with the ids that its queue
    /// had in the other cluster, and a refusal would end that worker.
    ///
    /// # Errors
    /// When there are too many. Then no verdict counts.
    #[boxed]
    pub async fn settle(
        self,
        request: &Authorized<UseQueue>,
        verdicts: Vec<(Ticket, Verdict)>,
    ) -> Result<Vec<SettleResult>, QueueError> {
        let UseQueue(queue) = request.request();
        check_accepts_workers(queue)?;
        if verdicts.len() > SETTLE_TICKETS_MAX {
            return Err(QueueError::Invalid(format!("one request settles at most {SETTLE_TICKETS_MAX} tickets")));
        }
        let own = verdicts.iter().filter(|(ticket, _)| ticket.queue == queue.id);
        let settlements = own.map(|(ticket, verdict)| Settlement::of(*ticket, verdict.clone()));
        let mut results = self.settle_at_leaders(queue.id, settlements.collect()).await.into_iter();
        let result_of = |(ticket, _): &(Ticket, Verdict)| {
            let result = if ticket.queue == queue.id { results.next() } else { None };
            result.as_ref().map_or(SettleResult::Expired, SettleResult::of)
        };
        Ok(verdicts.iter().map(result_of).collect())
    }

    /// Releases messages of one take that do not reach their worker. Their attempts do not count.
    pub fn release(self, messages: &[TakenMessage]) {
        if let Some(first) = messages.first() {
            let settlements = messages.iter().map(|message| Settlement::of(message.ticket, Verdict::Release));
            self.settle_in_background(first.ticket.queue, settlements.collect());
        }
    }

    pub(super) fn settle_in_background(self, queue: u64, settlements: Vec<Settlement>) {
        if !settlements.is_empty() {
            let broker = self.broker.clone();
            self.node.runtime.spawn(async move { broker.queues().settle_at_leaders(queue, settlements).await });
        }
    }

    /// Applies the verdicts of a connected worker: at once in the partitions that are served here. The future forwards
    /// the other ones, and has all results when they are stored.
    pub fn settle_for(
        self,
        worker: &QueueWorker,
        settlements: Vec<Settlement>,
    ) -> impl Future<Output = Vec<RangeResult>> + use<> {
        let local = worker.settle(&settlements);
        let queue = worker.queue_id();
        // The deadline of the worker's call is not that of these verdicts.
        let broker = Broker::of(self.node.clone());
        async move {
            let results = local.await;
            let mut elsewhere = Vec::new();
            for (settlement, result) in settlements.into_iter().zip(&results) {
                if result.is_none() {
                    elsewhere.push(settlement);
                }
            }
            let mut forwarded = broker.queues().settle_at_leaders(queue, elsewhere).await.into_iter();
            results.into_iter().filter_map(|result| result.or_else(|| forwarded.next())).collect()
        }
    }

    #[boxed]
    pub(super) async fn settle_at_leaders(self, queue: u64, settlements: Vec<Settlement>) -> Vec<RangeResult> {
        let mut results = vec![in_doubt(); settlements.len()];
        let exists = |StreamPartition { stream, partition }| {
            self.node.replicas.streams.get_by_id(stream).is_some_and(|stream| stream.partition(partition).is_some())
        };
        // A partition that stays unknown is deleted, or is one of another cluster. Its worker must not try for ever.
        let all_exist = || settlements.iter().all(|settlement| exists(settlement.stream_partition));
        if !all_exist() {
            self.node.replicas.hear_until(all_exist).await;
        }
        let mut by_leader = BTreeMap::<_, Vec<_>>::new();
        for (position, settlement) in settlements.into_iter().enumerate() {
            match self.leader_of(settlement.stream_partition) {
                Ok(leader) => by_leader.entry(leader).or_default().push((position, settlement)),
                Err(_) if !exists(settlement.stream_partition) && !self.broker.has_lost_cluster() => {
                    results[position] = expired(settlement);
                }
                Err(_) => {}
            }
        }

        let calls = by_leader.into_iter().map(|(leader, own)| async move {
            let (positions, settlements): (Vec<_>, _) = own.into_iter().unzip();
            let answer = self.node.member.ask(&leader, SettleTickets { queue, settlements }).await;
            positions.into_iter().zip(answer.unwrap_or_default())
        });
        for (position, result) in join_all(calls).await.into_iter().flatten() {
            results[position] = result;
        }
        results
    }

    /// Loads the queue if needed, because its tickets may be in the saved state.
    pub(crate) async fn settle_here(self, SettleTickets { queue, settlements }: SettleTickets) -> Vec<RangeResult> {
        let Ok(queue) = self.wait_for_version(queue, queue).await else { return vec![in_doubt(); settlements.len()] };
        let active = self.activate(&queue);
        active.change(|inner| inner.worked_at = Some(Instant::now()));
        let mut wanted = BTreeSet::from_iter(settlements.iter().map(|settlement| settlement.stream_partition));
        wanted.retain(|stream_partition| {
            let stream = self.node.replicas.streams.get_by_id(stream_partition.stream);
            stream.is_none_or(|stream| queue.streams.contains_key(&stream.name))
        });
        let are_served = |inner: &QueueInner| wanted.iter().all(|it| inner.serves(*it)).then_some(());
        active.wait_until(Instant::now() + LOAD_TIMEOUT, are_served).await;

        let results = settle(active, None, &settlements).await;
        let result = |(result, settlement): (Option<RangeResult>, Settlement)| match result {
            Some(result) => result,
            None if wanted.contains(&settlement.stream_partition) => in_doubt(),
            None => expired(settlement),
        };
        results.into_iter().zip(settlements).map(result).collect()
    }
}
