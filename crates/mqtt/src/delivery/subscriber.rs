//! Brings one connection the messages that its filters match, each partition in its order, and knows its positions.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::StreamExt;
use liftbridge_broker::LogEnds;
use liftbridge_gate::Caller;
use liftbridge_mqtt_state::{
    EpochOffset, Epochs, Filter, MqttError, PartitionKey, PartitionOffset, Positions, SessionState, Window,
};
use liftbridge_pool::Claim;
use liftbridge_types::Offset;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

use super::catch_up::{CatchUp, Found, Outcome, catch_up};
use super::mailbox::{Mailbox, ReadPosition};
use super::router::{Partitions, Router};
use super::routes::Routes;
use super::tail::Tail;
use super::topic_partition::{TopicPartition, Unreadable};
use crate::message::LoggedMessage;

/// How long a SUBSCRIBE waits for the ends of its partitions, and how long a CONNECT does.
const SUBSCRIBE_TIMEOUT: Duration = Duration::from_secs(10);
const RESUME_TIMEOUT: Duration = Duration::from_millis(500);
const ENDS_AT_ONCE: usize = 32;
/// The pause after a read that has brought nothing. It doubles while that goes on.
const PAUSE_MIN: Duration = Duration::from_millis(5);
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// How long the tails get to reach the start of a new filter. An open transaction can hold them for much longer.
const TAIL_LAG_TIME: Duration = Duration::from_millis(500);
const TAIL_LAG_PAUSE: Duration = Duration::from_millis(1);

/// What the state of the session has to learn about a log.
#[derive(Clone, Copy, Debug)]
pub(crate) enum LogChange {
    /// So many offsets were removed before the session has passed them.
    Removed(u64),
    /// From here on, a log may have other messages than those that the session has seen.
    CutAt(PartitionOffset),
}

/// What leaders have said about their logs.
#[derive(Debug, Default)]
pub(crate) struct Ends {
    pub(crate) committed: Positions,
    /// See [`LogChange::CutAt`]. The state of the session must learn these before its next save.
    pub(crate) cut_at: Vec<PartitionOffset>,
}

struct PartitionReader {
    tail: Arc<Tail>,
    /// Whether the log is known to have the position. Retention may have passed it.
    is_position_checked: bool,
    read_at: Instant,
    pause: Duration,
    trouble: Option<Unreadable>,
}

struct Read {
    from: PartitionOffset,
    task: AbortOnDropHandle<Result<Outcome, Unreadable>>,
}

pub(crate) struct Subscriber {
    router: Arc<Router>,
    caller: Caller,
    changes: watch::Receiver<()>,
    mailbox: Arc<Mailbox>,
    routes: Routes,
    followed: BTreeMap<PartitionKey, PartitionReader>,
    /// Positions in partitions that it does not follow yet.
    later: Positions,
    /// The epoch of the session's offsets in each partition, and the highest one of them besides its position.
    seen: BTreeMap<PartitionKey, EpochOffset>,
    is_from_backup: bool,
    read: Option<Read>,
    /// Set while a tail is before the start of a new filter, with the time at which the session stops waiting.
    lagging_tails: Option<(Positions, Instant)>,
}

/// Never ends without a deadline.
pub(crate) async fn sleep_until(deadline: Option<Instant>) {
    match deadline {
        Some(deadline) => tokio::time::sleep_until(deadline).await,
        None => std::future::pending().await,
    }
}

impl Subscriber {
    /// Goes on where an earlier connection has stopped.
    pub(crate) fn new(router: &Arc<Router>, caller: Caller, claim: Claim, state: &SessionState) -> Self {
        let furthest = state.furthest_offsets();
        let seen = state
            .epochs
            .iter()
            .map(|(key, &epoch)| (*key, EpochOffset { epoch, offset: furthest.get(key).copied().unwrap_or_default() }));
        let mailbox = Arc::new(Mailbox::new(claim));
        let mut subscriber = Self {
            router: Arc::clone(router),
            caller,
            changes: router.changes.subscribe(),
            routes: Routes::new(Arc::clone(&router.subscribers), Arc::clone(&mailbox)),
            mailbox,
            followed: BTreeMap::new(),
            later: state.positions.clone(),
            seen: seen.collect(),
            is_from_backup: state.is_from_backup,
            read: None,
            lagging_tails: None,
        };
        let own = state.subscriptions.iter().map(|(filter, _)| filter).filter(|filter| !filter.is_shared());
        own.for_each(|filter| subscriber.routes.add(filter));
        subscriber.follow(&router.partitions());
        subscriber
    }

    /// The ends of those of its partitions whose leaders answer soon.
    pub(crate) async fn known_ends(&mut self) -> Ends {
        let partitions = self.followed.values().map(|it| Arc::clone(&it.tail.partition)).collect();
        let answers = self.ask_for_ends(partitions, RESUME_TIMEOUT).await;
        self.on_ends(answers.into_iter().flatten())
    }

    /// Adds new filters, and returns the ends of their partitions. It brings all their messages from there on.
    pub(crate) async fn add(&mut self, filters: &[Filter]) -> Result<Ends, MqttError> {
        let partitions = self.router.partitions();
        // A new partition that an earlier filter can match is read from its start.
        self.follow(&partitions);
        // The routes come first, so that no tail passes a message after these ends without them.
        filters.iter().for_each(|filter| self.routes.add(filter));
        let answers = self.ask_for_ends(partitions.for_filters(filters.iter()), SUBSCRIBE_TIMEOUT).await;
        let answers = Result::<Vec<_>, _>::from_iter(answers).map_err(MqttError::unavailable)?;
        let ends = self.on_ends(answers);
        self.later.extend(&ends.committed);
        self.follow(&partitions);
        let (awaited, _) = self.lagging_tails.get_or_insert_with(|| (Positions::new(), Instant::now() + TAIL_LAG_TIME));
        awaited.extend(ends.committed.iter().filter(|(key, _)| self.mailbox.is_at_tail(**key)));
        Ok(ends)
    }

    pub(crate) fn remove(&mut self, filters: &[Filter]) {
        filters.iter().for_each(|filter| self.routes.remove(filter));
        self.follow(&self.router.partitions());
    }

    /// The next message. The caller must have dealt with it before it asks for the positions.
    pub(crate) fn pop(&self) -> Option<Arc<LoggedMessage>> {
        self.mailbox.contents.lock().pop()
    }

    /// For each partition, an offset before which all matching messages were taken.
    pub(crate) fn positions(&self) -> Positions {
        let mut positions = self.later.clone();
        positions.extend(self.followed.iter().map(|(key, followed)| (*key, self.searched_end(&followed.tail))));
        for PartitionOffset { partition, offset } in self.mailbox.contents.lock().messages.iter().map(|it| it.place) {
            positions.entry(partition).and_modify(|position| *position = offset.min(*position));
        }
        positions
    }

    /// The same with the epoch of each, or the lowest one if it has read nothing there.
    pub(crate) fn positions_with_epochs(&self) -> BTreeMap<PartitionKey, EpochOffset> {
        let with_epoch = |(key, offset)| {
            let epoch = self.seen.get(&key).map(|seen| seen.epoch).unwrap_or_default();
            (key, EpochOffset { epoch, offset })
        };
        self.positions().into_iter().map(with_epoch).collect()
    }

    /// The epochs of its positions, and of the messages that are in flight.
    pub(crate) fn epochs(&mut self, positions: &Positions, window: &Window) -> Epochs {
        self.seen.retain(|key, _| positions.contains_key(key) || window.has_message_of(*key));
        self.seen.iter().map(|(key, seen)| (*key, seen.epoch)).collect()
    }

    /// See [`Router::message_at`].
    pub(crate) fn message_at(
        &self,
        place: PartitionOffset,
    ) -> impl Future<Output = Result<Option<Arc<LoggedMessage>>, Unreadable>> + Send + use<> {
        let router = Arc::clone(&self.router);
        let epoch = self.seen.get(&place.partition).map(|seen| seen.epoch);
        async move { router.message_at(place, epoch).await }
    }

    /// Whether messages from before these offsets may come next. A partition that keeps failing does not count.
    pub(crate) fn is_before(&self, ends: &Positions) -> bool {
        let is_before = |key, offset| ends.get(key).is_some_and(|end| offset < *end);
        let is_moving = |key| self.followed.get(key).is_some_and(|followed| followed.pause < PAUSE_MAX);
        let contents = self.mailbox.contents.lock();
        let mut positions = contents.positions.iter();
        self.lagging_tails.is_some()
            || contents.messages.iter().any(|it| is_before(&it.place.partition, it.place.offset))
            || positions.any(|(key, it)| {
                matches!(it, ReadPosition::CatchingUp(next) if is_before(key, *next)) && is_moving(key)
            })
    }

    /// The offsets between these positions and the tails.
    pub(crate) fn lag(&self, positions: &Positions) -> Option<u64> {
        self.followed.iter().map(|(key, it)| Some(it.tail.next()?.since(*positions.get(key)?))).sum()
    }

    pub(crate) fn trouble(&self) -> Option<String> {
        self.followed
            .values()
            .find_map(|it| it.trouble.clone().or_else(|| it.tail.trouble.lock().clone()))
            .map(|it| it.to_string())
    }

    /// Keeps the indexes of its partitions up to date for the client's return.
    pub(crate) fn expect_return(&self, within: Duration) {
        for followed in self.followed.values() {
            let mut until = followed.tail.wanted_until.lock();
            *until = (Instant::now() + within).max(*until);
        }
    }

    /// Waits until there may be a message, or something else has happened. Cancel safe.
    pub(crate) async fn progress(&mut self) -> Option<LogChange> {
        let next_read_at = if self.read.is_none() { self.join_or_read() } else { None };
        let next_look_at = self.lagging_tails.is_some().then(|| Instant::now() + TAIL_LAG_PAUSE);
        let read = async {
            let Read { from, task } = self.read.as_mut()?;
            Some((*from, task.await.unwrap_or_else(|error| Err(Unreadable::because(error)))))
        };
        tokio::select! {
            Some((from, found)) = read => return self.on_read(from, found),
            Ok(()) = self.changes.changed() => self.follow(&self.router.partitions()),
            () = self.mailbox.filled.notified() => {}
            () = sleep_until(next_read_at) => {}
            // A tail tells a session only of its own messages.
            () = sleep_until(next_look_at) => {}
        }
        None
    }

    /// Call it before [`Self::is_before`].
    pub(crate) fn check_lagging_tails(&mut self) {
        let Some((mut awaited, until)) = self.lagging_tails.take() else { return };
        awaited.retain(|key, end| self.followed.get(key).is_some_and(|it| self.searched_end(&it.tail) < *end));
        self.lagging_tails = (!awaited.is_empty() && Instant::now() < until).then_some((awaited, until));
    }

    fn seen(&self, key: PartitionKey) -> Option<EpochOffset> {
        // Without a position, it may still have messages in flight.
        let position = self.followed.get(&key).map_or(Offset::MAX, |followed| self.searched_end(&followed.tail));
        self.seen.get(&key).map(|seen| EpochOffset { offset: seen.offset.max(position), ..*seen })
    }

    async fn ask_for_ends(
        &self,
        partitions: Vec<Arc<TopicPartition>>,
        timeout: Duration,
    ) -> Vec<Result<(PartitionKey, LogEnds), Unreadable>> {
        let deadline = Instant::now() + timeout;
        let ask = |it: Arc<TopicPartition>| {
            let seen = self.seen(it.key);
            async move { Ok((it.key, it.ends_by(seen, deadline).await.map_err(|error| it.trouble(error))?)) }
        };
        let questions = Vec::from_iter(partitions.into_iter().map(ask));
        futures_util::stream::iter(questions).buffer_unordered(ENDS_AT_ONCE).collect().await
    }

    fn on_ends(&mut self, answers: impl IntoIterator<Item = (PartitionKey, LogEnds)>) -> Ends {
        let mut all = Ends::default();
        for (key, ends) in answers {
            all.committed.insert(key, ends.committed);
            all.cut_at.extend(self.adapt_to_leader(key, ends));
        }
        all
    }

    /// Returns from where the log may have changed, if the leader is new to the session.
    fn adapt_to_leader(&mut self, partition: PartitionKey, ends: LogEnds) -> Option<PartitionOffset> {
        self.seen
            .insert(partition, EpochOffset { epoch: ends.epoch, offset: ends.committed })
            .filter(|it| it.epoch != ends.epoch)?;
        let end = PartitionOffset { partition, offset: ends.unchanged };
        self.read = None;
        // As in `searched_end`, this is read first. The tail can add messages until the position has changed.
        let passed = self.followed.get(&partition).and_then(|followed| followed.tail.next());
        let mut contents = self.mailbox.contents.lock();
        if let Some(position) = contents.positions.get_mut(&partition) {
            *position = ReadPosition::CatchingUp(position.searched_end(passed).min(end.offset));
        }
        contents.cut_at(end);
        Some(end)
    }

    /// Serves the partitions in which it is behind, in turns, once the mailbox is empty. Returns when to try again.
    fn join_or_read(&mut self) -> Option<Instant> {
        let mut behind = Vec::new();
        if let Some(contents) = Some(self.mailbox.contents.lock()).filter(|contents| contents.messages.is_empty()) {
            behind.extend(contents.positions.iter().filter_map(|(&partition, &position)| match position {
                ReadPosition::CatchingUp(offset) => Some(PartitionOffset { partition, offset }),
                ReadPosition::AtTail(..) => None,
            }));
        }
        behind.sort_by_key(|place| self.followed.get(&place.partition).map(|followed| followed.read_at));
        let mut next_read_at = None;
        for from in behind {
            let seen = self.seen(from.partition);
            let Some(followed) = self.followed.get_mut(&from.partition) else { continue };
            let has_same_leader = seen.is_some_and(|seen| followed.tail.epoch() == Some(seen.epoch));
            let is_in_log = followed.is_position_checked || followed.tail.next() == Some(from.offset);
            if has_same_leader && is_in_log && followed.tail.join(&self.mailbox, from.offset, self.routes.cover()) {
                followed.trouble = None;
                // The connection may have held something back until now.
                self.mailbox.filled.notify_one();
            } else if followed.read_at > Instant::now() {
                next_read_at.get_or_insert(followed.read_at);
            } else if self.read.is_none() {
                let cover = Arc::clone(self.routes.cover());
                let session = CatchUp { position: from.offset, seen, is_from_backup: self.is_from_backup, cover };
                let reading = catch_up(Arc::clone(&followed.tail), session);
                let task = AbortOnDropHandle::new(tokio::spawn(self.caller.in_turns(reading)));
                self.read = Some(Read { from, task });
            }
        }
        next_read_at
    }

    fn on_read(&mut self, from: PartitionOffset, outcome: Result<Outcome, Unreadable>) -> Option<LogChange> {
        self.read = None;
        let found = match outcome {
            Ok(Outcome::NewLeader(ends)) => {
                return self.adapt_to_leader(from.partition, ends).map(LogChange::CutAt);
            }
            Ok(Outcome::Found(found)) => Ok(found),
            Err(trouble) => Err(trouble),
        };
        let followed = self.followed.get_mut(&from.partition)?;
        let has_moved = found.as_ref().is_ok_and(|found| found.next != from.offset);
        followed.pause = if has_moved { Duration::ZERO } else { (2 * followed.pause).clamp(PAUSE_MIN, PAUSE_MAX) };
        followed.read_at = Instant::now() + followed.pause;
        followed.trouble = found.as_ref().err().cloned();
        let Found { messages, next, missed } = found.ok()?;
        followed.is_position_checked = true;
        let mut contents = self.mailbox.contents.lock();
        let first_left = messages.iter().find(|message| !contents.push(message));
        contents
            .positions
            .insert(from.partition, ReadPosition::CatchingUp(first_left.map_or(next, |it| it.place.offset)));
        if next < from.offset {
            return Some(LogChange::CutAt(PartitionOffset { offset: next, ..from }));
        }
        (missed > 0).then_some(LogChange::Removed(missed))
    }

    /// Follows exactly those of the partitions that a filter can match.
    fn follow(&mut self, partitions: &Partitions) {
        // It may have left out the messages of a new filter.
        self.read = None;
        let mut before = std::mem::take(&mut self.followed);
        for partition in partitions.for_filters(self.routes.filters()) {
            let position = match before.remove(&partition.key) {
                Some(followed) if followed.tail.is_over.load(Ordering::Acquire) => self.searched_end(&followed.tail),
                Some(followed) => {
                    self.followed.insert(partition.key, followed);
                    continue;
                }
                None => self.later.get(&partition.key).copied().unwrap_or_default(),
            };
            self.mailbox.contents.lock().positions.insert(partition.key, ReadPosition::CatchingUp(position));
            let tail = self.router.tail(&partition);
            let followed = PartitionReader {
                tail,
                is_position_checked: false,
                read_at: Instant::now(),
                pause: Duration::ZERO,
                trouble: None,
            };
            self.followed.insert(partition.key, followed);
        }
        self.mailbox.contents.lock().positions.retain(|key, _| self.followed.contains_key(key));
        self.later.retain(|key, _| partitions.may_come(*key));
    }

    /// The offset before which all matching messages of a partition have come into the mailbox.
    fn searched_end(&self, tail: &Tail) -> Offset {
        // This is read first. Only the subscriber joins a tail, so if it is there now, it was there at that moment.
        let passed = tail.next();
        self.mailbox
            .contents
            .lock()
            .positions
            .get(&tail.partition.key)
            .map_or(Offset::ZERO, |position| position.searched_end(passed))
    }
}
