//! Work-queue and interest retention: the leader of a stream removes the messages that its consumers have finished.
//!
//! It goes by the saved states of their queues, and not by each ack. So a new leader finds what the one before it had
//! not removed yet.
//!
//! Finished messages must not count against the limits of the stream. So the oldest messages are discarded only after
//! the finished ones are gone, and a publish that would be refused waits for a sweep.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::join_all;
use liftbridge_boxed::boxed;
use liftbridge_metadata_raft::Queue;
use liftbridge_partition::{Partition, StartPosition};
use liftbridge_subject_index::{Erasure, OffsetSet, Share, SubjectFilter, SubjectIndex};
use liftbridge_types::{JetStreamSettings, Offset, PartitionId, RetentionPolicy, StreamId};
use tokio::time::{Instant, sleep_until, timeout, timeout_at};

use super::{IndexEffort, JetStreamUnavailable};
use crate::broker::{Broker, JetStreamCalls};
use crate::jetstream_state::{ConsumerNeeds, Sweep};
use crate::node::Node;

/// Calls such as `STREAM.INFO` ask for a sweep, and each removal record holds up the publishers.
const RECORD_INTERVAL_MIN: Duration = Duration::from_millis(100);
/// No caller waits longer for the sweeps before its own.
const QUEUE_TIME_MAX: Duration = Duration::from_secs(4);
/// A publish that waits for room is refused after this time, before its client gives up.
const ROOM_TIMEOUT: Duration = Duration::from_secs(2);
/// While the state of a consumer is unavailable, its finished messages look like needed ones. The limits wait for so
/// long before they discard by that, because the stream must not grow without a bound.
const INCOMPLETE_TIME_MAX: Duration = Duration::from_mins(1);
/// Looking at so many offsets in vain costs less than another search.
const JOINED_GAP_MAX: u64 = 1024;

/// When a sweep may begin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Pace {
    /// Not before [`RECORD_INTERVAL_MIN`] has passed since the last one has removed messages.
    Spaced,
    /// At once, because the publishers wait for it.
    Urgent,
}

/// Tells which messages no consumer needs.
#[derive(Clone)]
struct RetentionRule {
    consumers: Arc<[ConsumerNeeds]>,
    /// A message before this offset stays if no consumer has its subject.
    unclaimed_end: Offset,
}

impl RetentionRule {
    /// The offsets that each consumer of this subject needs.
    fn needs_of(&self, subject: &str) -> Vec<&OffsetSet> {
        self.consumers.iter().filter(|it| it.filter.matches(subject)).map(|it| &*it.offsets).collect()
    }

    fn removable(&self, needs: &[&OffsetSet], offsets: &Range<Offset>) -> Share {
        let is_unclaimed = needs.is_empty() && offsets.start < self.unclaimed_end;
        if is_unclaimed && offsets.end <= self.unclaimed_end || needs.iter().any(|needed| needed.covers(offsets)) {
            Share::None
        } else if is_unclaimed || needs.iter().any(|needed| needed.among(offsets.clone()).next().is_some()) {
            Share::Some
        } else {
            Share::All
        }
    }
}

impl JetStreamCalls<'_> {
    /// Removes the messages that no consumer needs any more, if the retention of a stream says so. This server must
    /// lead it. Returns whether there were any. Callers that wait at the same time share one sweep.
    ///
    /// # Errors
    /// See [`Self::remove`].
    pub async fn remove_finished(self, id: StreamId) -> Result<bool, JetStreamUnavailable> {
        self.sweep_in_task(id, Pace::Spaced).await
    }

    /// A caller that gives up must not end a sweep between the proposal of a record and its commit.
    async fn sweep_in_task(self, id: StreamId, pace: Pace) -> Result<bool, JetStreamUnavailable> {
        let broker = self.broker.clone();
        let sweeping = tokio::spawn(async move { broker.jetstream().sweep_in_turn(id, pace).await });
        sweeping.await.map_err(JetStreamUnavailable::because)?
    }

    #[boxed]
    async fn sweep_in_turn(self, id: StreamId, pace: Pace) -> Result<bool, JetStreamUnavailable> {
        let asked_at = Instant::now();
        let replica = self.leading_replica(id).await?;
        let stream = self.stream(replica.route().stream.as_str());
        let is_own = stream.is_some_and(|it| it.id == id && !it.overrides.topic_configs.has_inflow());
        if !is_own {
            return Ok(false);
        }
        let last_sweep = self.node.sweeps.of(id);
        loop {
            let mut last = timeout_at(asked_at + QUEUE_TIME_MAX, last_sweep.lock())
                .await
                .map_err(|_| JetStreamUnavailable::because("it is still removing finished messages"))?;
            let settings = replica.jetstream_settings().filter(|settings| settings.removes_finished());
            let Some(settings) = settings.filter(|_| last.began_at <= Some(asked_at)) else { return Ok(false) };
            let due_at = last.removed_at.filter(|_| pace == Pace::Spaced).map(|at| at + RECORD_INTERVAL_MIN);
            let Some(due_at) = due_at.filter(|at| *at > Instant::now()) else {
                *last = self.sweep(id, &replica, settings, &last).await?;
                return Ok(last.removed_at.is_some());
            };
            drop(last);
            sleep_until(due_at).await;
        }
    }

    async fn sweep(
        self,
        id: StreamId,
        replica: &Arc<Partition>,
        settings: Arc<JetStreamSettings>,
        last: &Sweep,
    ) -> Result<Sweep, JetStreamUnavailable> {
        let mut sweep = self.look_at_consumers(replica, last).await?;
        let mut has_removed = false;
        let changed = changed_since(last, &sweep);
        if !changed.is_empty() {
            let consumers = sweep.consumers.values().cloned().collect();
            let rule = RetentionRule { consumers, unclaimed_end: unclaimed_end(replica, &settings).await? };
            let select = move |index: &SubjectIndex, offsets: &Range<Offset>| {
                index.select(offsets, |subject| rule.needs_of(subject), |needs, part| rule.removable(needs, part))
            };
            has_removed = self.remove_selected(id, None, changed, select).await? > 0;
        }
        if sweep.incomplete_since.is_none_or(|since| since.elapsed() >= INCOMPLETE_TIME_MAX) {
            if last.end != sweep.end || last.limits.as_ref() != Some(&settings) {
                has_removed |= self.remove_excess(id, &settings, sweep.end).await?;
            }
            sweep.limits = Some(settings);
        }
        sweep.removed_at = has_removed.then(Instant::now);
        Ok(sweep)
    }

    /// Holds the messages before `end` to the limits. Later ones may be finished already. Returns whether it has
    /// removed any.
    async fn remove_excess(
        self,
        id: StreamId,
        limits: &Arc<JetStreamSettings>,
        end: Offset,
    ) -> Result<bool, JetStreamUnavailable> {
        let effort = if limits.subject_messages_max.is_some() { IndexEffort::Large } else { IndexEffort::Small };
        let mut has_removed = false;
        // The first round may find only the excess of single subjects. The next sweep finds what two rounds leave.
        for _ in 0..2 {
            let limits = Arc::clone(limits);
            let excess = self.ask_index(id, None, effort, move |index| index.excess(&limits, end)).await?;
            if excess.is_empty() {
                break;
            }
            self.remove(id, &excess, Erasure::WhenWorthwhile).await?;
            has_removed = true;
        }
        Ok(has_removed)
    }

    async fn look_at_consumers(self, replica: &Partition, last: &Sweep) -> Result<Sweep, JetStreamUnavailable> {
        let began_at = Instant::now();
        // The end comes before the list of consumers. So a consumer that was created before a message is in that list.
        let seen = replica.published_state().seen();
        let queues = self.broker.queues();
        let prefix = format!("$JS/{}/", replica.route().stream);
        let listed = queues.consumers(&prefix);
        let needs = listed.iter().map(async |queue| {
            let known = last.consumers.get(&queue.id).filter(|_| last.leadership == seen.leadership);
            let needs = queues.needs_of_consumer(queue, known).await.unwrap_or_else(|| ConsumerNeeds {
                version: queue.version,
                filter: SubjectFilter(queue.settings().subjects.clone()),
                offsets: Arc::new((Offset::ZERO..Offset::MAX).into()),
                head: None,
            });
            (queue.id, needs)
        });
        let consumers = BTreeMap::from_iter(join_all(needs).await);
        // The states are newer than the list. A consumer that has come in between may need what the others have just
        // finished.
        let is_listed = |queue: &Arc<Queue>| consumers.get(&queue.id).is_some_and(|it| it.version == queue.version);
        if !queues.consumers(&prefix).iter().all(is_listed) {
            return Err(JetStreamUnavailable::because("its consumers are changing"));
        }
        let is_incomplete = consumers.values().any(|needs| needs.head.is_none());
        let incomplete_before = last.incomplete_since.filter(|_| last.leadership == seen.leadership);
        Ok(Sweep {
            leadership: seen.leadership,
            end: seen.high_watermark,
            consumers,
            incomplete_since: is_incomplete.then(|| incomplete_before.unwrap_or(began_at)),
            limits: None,
            began_at: Some(began_at),
            removed_at: None,
        })
    }
}

/// Sweeps each stream that is full, and then lets its waiting publishes go on. Runs until the node is gone.
pub(super) async fn make_room(node: &Weak<Node>) {
    let Some(requests) = node.upgrade().map(|node| node.replicas.host.room_requests()) else { return };
    loop {
        let streams = requests.take().await;
        let Some(broker) = node.upgrade().map(Broker::of) else { return };
        for id in streams {
            tokio::spawn(make_room_in(broker.clone(), id));
        }
    }
}

async fn make_room_in(broker: Broker, id: StreamId) {
    let Some(replica) = broker.node.replicas.streams.replica(id, PartitionId::default()) else { return };
    if let Ok(Err(reason)) = timeout(ROOM_TIMEOUT, broker.jetstream().sweep_in_task(id, Pace::Urgent)).await {
        tracing::debug!(stream = id.get(), %reason, "finished messages are not removed yet");
    }
    replica.end_wait_for_room().await;
}

/// A work queue keeps its messages until a consumer comes. So does an interest stream with those that a restore or a
/// link has brought, because their consumers are created after them.
async fn unclaimed_end(replica: &Arc<Partition>, settings: &JetStreamSettings) -> Result<Offset, JetStreamUnavailable> {
    match settings.copied_before {
        _ if settings.retention != RetentionPolicy::Interest => Ok(Offset::MAX),
        Some(time) => replica.find(StartPosition::Timestamp(time)).await.map_err(JetStreamUnavailable::because),
        None => Ok(Offset::ZERO),
    }
}

/// The offsets among which a message may have become removable since the last sweep, ascending.
fn changed_since(last: &Sweep, now: &Sweep) -> Vec<Range<Offset>> {
    let versions = |sweep: &Sweep| Vec::from_iter(sweep.consumers.iter().map(|(id, needs)| (*id, needs.version)));
    let mut changed = OffsetSet::from(last.end..now.end);
    if last.leadership != now.leadership || versions(last) != versions(now) {
        changed.insert(Offset::ZERO..now.end);
    } else {
        let pairs = last.consumers.values().zip(now.consumers.values());
        for (before, after) in pairs.filter(|(before, after)| !Arc::ptr_eq(&before.offsets, &after.offsets)) {
            changed.extend(before.offsets.ranges().flat_map(|needed| after.offsets.absent_among(&needed)));
        }
    }
    let mut joined: Vec<Range<Offset>> = Vec::new();
    for offsets in changed.among(Offset::ZERO..now.end) {
        match joined.last_mut().filter(|previous| offsets.start.since(previous.end) <= JOINED_GAP_MAX) {
            Some(previous) => previous.end = offsets.end,
            None => joined.push(offsets),
        }
    }
    joined
}

#[cfg(test)]
mod tests {
    use liftbridge_types::Subject;

    use super::*;

    fn span(offsets: Range<u64>) -> Range<Offset> {
        Offset::new(offsets.start)..Offset::new(offsets.end)
    }

    /// A consumer that has not finished `pending`, and goes on at `next`.
    fn consumer(filter: &str, pending: Range<u64>, next: u64) -> ConsumerNeeds {
        let offsets = Arc::new(OffsetSet::from_iter([span(pending), span(next..u64::MAX)]));
        ConsumerNeeds { version: 1, filter: SubjectFilter(vec![Subject::new(filter).unwrap()]), offsets, head: None }
    }

    #[test]
    fn a_message_goes_when_all_consumers_of_its_subject_have_finished_it() {
        let consumers = [consumer("a.>", 2..3, 8), consumer("*.x", 0..0, 5)].into();
        let rule = RetentionRule { consumers, unclaimed_end: Offset::new(4) };
        let removed = |subject| {
            let goes = |offset: &u64| rule.removable(&rule.needs_of(subject), &span(*offset..offset + 1)) == Share::All;
            Vec::from_iter((0..9).filter(goes))
        };
        assert_eq!(removed("a.x"), [0, 1, 3, 4]);
        assert_eq!(removed("a.y"), [0, 1, 3, 4, 5, 6, 7]);
        assert_eq!(removed("b.y"), [4, 5, 6, 7, 8]);
        assert_eq!(rule.removable(&rule.needs_of("b.y"), &span(0..9)), Share::Some);
        assert_eq!(rule.removable(&rule.needs_of("a.x"), &span(5..9)), Share::None);
    }

    #[test]
    fn a_sweep_looks_only_at_what_was_finished_or_published_since_the_last_one() {
        let sweep = |needs, end| Sweep { end: Offset::new(end), consumers: [(7, needs)].into(), ..Sweep::default() };
        let last = sweep(consumer(">", 2..4, 8), 9000);
        assert!(changed_since(&last, &sweep(consumer(">", 2..4, 8), 9000)).is_empty());
        assert_eq!(changed_since(&last, &sweep(consumer(">", 2..3, 10), 9005)), [span(3..10), span(9000..9005)]);
        let updated = ConsumerNeeds { version: 2, ..consumer(">", 2..4, 8) };
        assert_eq!(changed_since(&last, &sweep(updated, 9000)), [span(0..9000)]);
    }
}
