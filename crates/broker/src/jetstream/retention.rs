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
use liftbridge_partition::{Partition, RoomAnswer, StartPosition};
use liftbridge_subject_index::{Erasure, OffsetSet, Share, SubjectFilter, SubjectIndex};
use liftbridge_types::{DiscardPolicy, JetStreamSettings, Offset, PartitionId, RetentionPolicy, StreamId};
use tokio::time::{Instant, sleep_until, timeout, timeout_at};

use super::{IndexEffort, JetStreamUnavailable};
use crate::broker::{Broker, JetStreamCalls};
use crate::jetstream_state::{ConsumerNeeds, Sweep};
use crate::node::Node;

/// Calls such as `STREAM.INFO` ask for a sweep, and each removal record holds up the publishers.
const RECORD_INTERVAL_MIN: Duration = Duration::from_millis(100);
/// No caller waits longer for the sweeps before its own.
const QUEUE_TIME_MAX: Duration = Duration::from_secs(4);
/// A request for room fails after this time, so that a publisher has its answer before it gives up.
const ROOM_TIMEOUT: Duration = Duration::from_secs(2);
/// How often a sweep looks whether a backup still holds its stream.
const BACKUP_LOOK_INTERVAL: Duration = Duration::from_millis(20);
/// Looking at so many offsets in vain costs less than another search.
const JOINED_GAP_MAX: u64 = 1024;

/// Why finished messages are removed. It decides what a sweep waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SweepCause {
    /// A moment has passed, or the stream is described. It waits for a backup, and for a pause after the last record.
    Routine,
    /// A consumer or the retention changes. It does not wait for a backup, because finished jobs would come again.
    Change,
    /// Publishers wait for room. So it needs no pause.
    Room,
}

/// Tells which messages no consumer needs.
#[derive(Clone)]
struct RetentionRule {
    consumers: Arc<[ConsumerNeeds]>,
    /// A message before this offset stays until a consumer has finished it.
    unclaimed_end: Offset,
}

/// What keeps the messages of one subject.
struct SubjectNeeds<'a> {
    /// The offsets that each of its consumers needs.
    offsets: Vec<&'a OffsetSet>,
    /// Its messages before this offset wait for a consumer that is yet to come.
    unclaimed_end: Offset,
}

impl RetentionRule {
    fn needs_of(&self, subject: &str) -> SubjectNeeds<'_> {
        let consumers = Vec::from_iter(self.consumers.iter().filter(|it| it.filter.matches(subject)));
        SubjectNeeds {
            offsets: consumers.iter().map(|it| &*it.offsets).collect(),
            unclaimed_end: consumers.iter().map(|it| it.start).fold(self.unclaimed_end, Ord::min),
        }
    }
}

impl SubjectNeeds<'_> {
    fn removable(&self, offsets: &Range<Offset>) -> Share {
        let is_partly_needed = |needed: &&OffsetSet| needed.among(offsets.clone()).next().is_some();
        if offsets.end <= self.unclaimed_end || self.offsets.iter().any(|needed| needed.covers(offsets)) {
            Share::None
        } else if offsets.start < self.unclaimed_end || self.offsets.iter().any(is_partly_needed) {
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
    pub async fn remove_finished(self, id: StreamId, cause: SweepCause) -> Result<bool, JetStreamUnavailable> {
        // A caller that gives up must not end it between the proposal of a record and its commit.
        let broker = self.broker.clone();
        let sweeping = tokio::spawn(async move { broker.jetstream().sweep_in_turn(id, cause).await });
        sweeping.await.map_err(JetStreamUnavailable::because)?
    }

    #[boxed]
    async fn sweep_in_turn(self, id: StreamId, cause: SweepCause) -> Result<bool, JetStreamUnavailable> {
        let asked_at = Instant::now();
        let replica = self.leading_replica(id).await?;
        let stream = self.stream(replica.route().stream.as_str());
        let is_own = stream.is_some_and(|it| it.id == id && !it.overrides.topic_configs.has_inflow());
        if !is_own {
            return Ok(false);
        }
        let last_sweep = self.node.sweeps.of(id);
        let deadline = asked_at + QUEUE_TIME_MAX;
        let too_late =
            |_| JetStreamUnavailable::because("it is still removing finished messages, or is being backed up");
        loop {
            let mut last = timeout_at(deadline, last_sweep.lock()).await.map_err(too_late)?;
            let settings = replica.jetstream_settings().filter(|settings| settings.removes_finished());
            let Some(settings) = settings.filter(|_| last.began_at <= Some(asked_at)) else { return Ok(false) };
            let due_at = if cause != SweepCause::Change && self.is_held_by_backup(id) {
                Some(Instant::now() + BACKUP_LOOK_INTERVAL)
            } else {
                last.removed_at.filter(|_| cause != SweepCause::Room).map(|at| at + RECORD_INTERVAL_MIN)
            };
            let Some(due_at) = due_at.filter(|at| *at > Instant::now()) else {
                *last = self.sweep(id, &replica, settings, &last).await?;
                return Ok(last.removed_at.is_some());
            };
            drop(last);
            timeout_at(deadline, sleep_until(due_at)).await.map_err(too_late)?;
        }
    }

    fn is_held_by_backup(self, id: StreamId) -> bool {
        let backup = self.node.member.metadata.state().archive().backup_open_on(&self.node.member.id);
        backup.is_some_and(|request| self.node.backup_hold.holds(request, id))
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
                index.select(offsets, |subject| rule.needs_of(subject), SubjectNeeds::removable)
            };
            has_removed = self.remove_selected(id, None, changed, select).await? > 0;
        }
        // Without a removal record or a consumer's state, finished messages would push needed ones over a limit.
        let may_lack_record = replica.is_replicated() && self.has_damage(id).await?;
        if !may_lack_record && sweep.consumers.values().all(|needs| needs.head.is_some()) {
            let may_have_grown = last.end != sweep.end && settings.subject_discard == DiscardPolicy::Old;
            if may_have_grown || last.limits.as_ref() != Some(&settings) {
                has_removed |= self.remove_excess(id, &settings, sweep.end).await?;
            }
            sweep.limits = Some(settings);
        }
        sweep.removed_at = has_removed.then(Instant::now);
        Ok(sweep)
    }

    async fn has_damage(self, id: StreamId) -> Result<bool, JetStreamUnavailable> {
        self.ask_index(id, None, IndexEffort::Small, |index| Ok(index.damaged().next().is_some())).await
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
        let mut removed = OffsetSet::default();
        loop {
            let limits = Arc::clone(limits);
            let excess = self.ask_index(id, None, effort, move |index| index.excess(&limits, end)).await?;
            // No record names an offset that is damaged.
            if excess.is_empty() || excess == removed {
                return Ok(!removed.is_empty());
            }
            self.remove(id, &excess, Erasure::WhenWorthwhile).await?;
            removed = excess;
        }
    }

    /// Sweeps for the publishes that wait for room.
    async fn make_room(self, id: StreamId, replica: &Arc<Partition>) -> Result<RoomAnswer, JetStreamUnavailable> {
        replica.until_indexed().await.map_err(JetStreamUnavailable::because)?;
        self.remove_finished(id, SweepCause::Room).await?;
        let last_sweep = self.node.sweeps.of(id);
        let last = last_sweep.lock().await;
        Ok(if last.limits.is_some() { RoomAnswer::SweptUpTo(last.end) } else { RoomAnswer::Failed })
    }

    async fn look_at_consumers(self, replica: &Partition, last: &Sweep) -> Result<Sweep, JetStreamUnavailable> {
        let began_at = Some(Instant::now());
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
                start: Offset::ZERO,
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
        Ok(Sweep { leadership: seen.leadership, end: seen.high_watermark, consumers, began_at, ..Sweep::default() })
    }
}

/// Sweeps each stream that is full, and then lets its waiting publishes go on. Runs until the node is gone.
pub(super) async fn answer_room_requests(node: &Weak<Node>) {
    let Some(requests) = node.upgrade().map(|node| node.replicas.host.room_requests()) else { return };
    loop {
        let streams = requests.take().await;
        let Some(broker) = node.upgrade().map(Broker::of) else { return };
        for id in streams {
            tokio::spawn(answer_room_request(broker.clone(), id));
        }
    }
}

async fn answer_room_request(broker: Broker, id: StreamId) {
    let Some(replica) = broker.node.replicas.streams.replica(id, PartitionId::default()) else { return };
    let made = timeout(ROOM_TIMEOUT, broker.jetstream().make_room(id, &replica)).await;
    let answer = made.map_err(JetStreamUnavailable::because).flatten().unwrap_or_else(|reason| {
        tracing::debug!(stream = id.get(), %reason, "finished messages are not removed yet");
        RoomAnswer::Failed
    });
    replica.end_wait_for_room(answer).await;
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
        let filter = SubjectFilter(vec![Subject::new(filter).unwrap()]);
        ConsumerNeeds { version: 1, filter, start: Offset::ZERO, offsets, head: None }
    }

    #[test]
    fn a_message_goes_when_all_consumers_of_its_subject_have_finished_it() {
        let consumers = [consumer("a.>", 2..3, 8), consumer("*.x", 0..0, 5)].into();
        let rule = RetentionRule { consumers, unclaimed_end: Offset::new(4) };
        let removed = |subject| {
            let goes = |offset: &u64| rule.needs_of(subject).removable(&span(*offset..offset + 1)) == Share::All;
            Vec::from_iter((0..9).filter(goes))
        };
        assert_eq!(removed("a.x"), [0, 1, 3, 4]);
        assert_eq!(removed("a.y"), [0, 1, 3, 4, 5, 6, 7]);
        assert_eq!(removed("b.y"), [4, 5, 6, 7, 8]);
        assert_eq!(rule.needs_of("b.y").removable(&span(0..9)), Share::Some);
        assert_eq!(rule.needs_of("a.x").removable(&span(5..9)), Share::None);
    }

    #[test]
    fn a_consumer_that_begins_late_has_not_finished_the_copied_messages_before_its_start() {
        let consumers = [ConsumerNeeds { start: Offset::new(6), ..consumer(">", 0..0, 8) }].into();
        let rule = RetentionRule { consumers, unclaimed_end: Offset::new(4) };
        assert_eq!(rule.needs_of("a").removable(&span(0..4)), Share::None);
        assert_eq!(rule.needs_of("a").removable(&span(4..8)), Share::All);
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
