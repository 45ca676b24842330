//! Brings one connection the messages that its filters match, each partition in its order, and knows its positions.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::StreamExt;
use liftbridge_gate::Caller;
use liftbridge_mqtt_state::{Epochs, Filter, LogPlace, MqttError, PartitionKey, Positions, SessionState};
use liftbridge_pool::Claim;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

use super::catch_up::{Behind, Found, Outcome, catch_up};
use super::log_ends::{LogEnds, Seen};
use super::mailbox::{Cursor, Mailbox, Route};
use super::router::{Partitions, Router};
use super::tail::Tail;
use super::topic_partition::{LoggedMessage, TopicPartition};

/// How long a SUBSCRIBE waits for the ends of its partitions, and how long a CONNECT does.
const SUBSCRIBE_TIMEOUT: Duration = Duration::from_secs(10);
const RESUME_TIMEOUT: Duration = Duration::from_millis(500);
const ENDS_AT_ONCE: usize = 32;
/// The pause after a read that has brought nothing. It doubles while that goes on.
const PAUSE_MIN: Duration = Duration::from_millis(5);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// Something that the state of the session has to learn.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Surprise {
    /// So many offsets were removed before the session has passed them.
    Missed(u64),
    /// From here on, a log may have other messages than those that the session has seen.
    ChangedFrom(LogPlace),
}

/// What leaders have said about their logs.
#[derive(Debug, Default)]
pub(crate) struct Ends {
    pub(crate) committed: Positions,
    /// See [`Surprise::ChangedFrom`]. The state of the session must learn these before its next save.
    pub(crate) changed_from: Vec<LogPlace>,
}

struct Followed {
    tail: Arc<Tail>,
    /// Whether the log is known to have the position. Retention may have passed it.
    is_position_checked: bool,
    read_at: Instant,
    pause: Duration,
    trouble: Option<String>,
}

struct Read {
    from: LogPlace,
    task: AbortOnDropHandle<Result<Outcome, String>>,
}

pub(crate) struct Subscriber {
    router: Arc<Router>,
    caller: Caller,
    changes: watch::Receiver<()>,
    mailbox: Arc<Mailbox>,
    filters: Arc<[Filter]>,
    /// One for each subject of a filter.
    routes: BTreeMap<Filter, Vec<Route>>,
    followed: BTreeMap<PartitionKey, Followed>,
    /// Positions in partitions that it does not follow yet.
    later: Positions,
    /// The epoch of the session's offsets in each partition, and the highest one of them besides its position.
    seen: BTreeMap<PartitionKey, Seen>,
    is_from_backup: bool,
    read: Option<Read>,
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
        let filters =
            Vec::from_iter(state.subscriptions.iter().map(|it| it.filter.clone()).filter(|it| !it.is_shared()));
        let furthest = state.furthest_offsets();
        let seen = state
            .epochs
            .iter()
            .map(|(key, &epoch)| (*key, Seen { epoch, end: furthest.get(key).copied().unwrap_or(0) }));
        let mut subscriber = Self {
            router: Arc::clone(router),
            caller,
            changes: router.changes.subscribe(),
            mailbox: Arc::new(Mailbox::new(claim)),
            filters: filters.clone().into(),
            routes: BTreeMap::new(),
            followed: BTreeMap::new(),
            later: state.positions.clone(),
            seen: seen.collect(),
            is_from_backup: state.is_from_backup,
            read: None,
        };
        subscriber.add_routes(&filters);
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
        // The routes come first, so that no tail passes a message after these ends without them.
        self.add_routes(filters);
        let partitions = self.router.partitions();
        let answers = self.ask_for_ends(partitions.for_filters(filters), SUBSCRIBE_TIMEOUT).await;
        let answers = Result::<Vec<_>, _>::from_iter(answers).map_err(MqttError::Unavailable)?;
        // A new partition that an earlier filter can match is read from its start.
        self.follow(&partitions);
        let ends = self.on_ends(answers);
        self.later.extend(&ends.committed);
        self.filters = self.routes.keys().cloned().collect();
        self.follow(&partitions);
        Ok(ends)
    }

    pub(crate) fn remove(&mut self, filters: &[Filter]) {
        self.remove_routes(filters);
        self.filters = self.routes.keys().cloned().collect();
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
        for LogPlace { partition, offset } in self.mailbox.contents.lock().messages.iter().map(|it| it.place) {
            positions.entry(partition).and_modify(|position| *position = offset.min(*position));
        }
        positions
    }

    /// The epochs of its positions, and of the messages that are in flight.
    pub(crate) fn epochs(&mut self, state: &SessionState) -> Epochs {
        self.seen.retain(|key, _| state.positions.contains_key(key) || state.window.has_message_of(*key));
        self.seen.iter().map(|(key, seen)| (*key, seen.epoch)).collect()
    }

    /// See [`Router::message_at`].
    pub(crate) async fn message_at(&self, place: LogPlace) -> Result<Option<Arc<LoggedMessage>>, String> {
        self.router.message_at(place, self.seen.get(&place.partition).map(|seen| seen.epoch)).await
    }

    /// Whether messages from before these offsets may come next. A partition that keeps failing does not count.
    pub(crate) fn is_before(&self, ends: &Positions) -> bool {
        let is_before = |key, offset| ends.get(key).is_some_and(|end| offset < *end);
        let is_moving = |key| self.followed.get(key).is_some_and(|followed| followed.pause < PAUSE_MAX);
        let contents = self.mailbox.contents.lock();
        let mut cursors = contents.cursors.iter();
        contents.messages.iter().any(|it| is_before(&it.place.partition, it.place.offset))
            || cursors.any(|(key, it)| matches!(it, Cursor::Behind(next) if is_before(key, *next)) && is_moving(key))
    }

    /// The offsets between these positions and the tails.
    pub(crate) fn lag(&self, positions: &Positions) -> Option<u64> {
        self.followed.iter().map(|(key, it)| Some(it.tail.next()?.saturating_sub(*positions.get(key)?))).sum()
    }

    pub(crate) fn trouble(&self) -> Option<String> {
        self.followed.values().find_map(|it| it.trouble.clone().or_else(|| it.tail.trouble.lock().clone()))
    }

    /// Keeps the indexes of its partitions up to date for the client's return.
    pub(crate) fn expect_return(&self, within: Duration) {
        for followed in self.followed.values() {
            let mut until = followed.tail.wanted_until.lock();
            *until = (Instant::now() + within).max(*until);
        }
    }

    /// Waits until there may be a message, or something else has happened. Cancel safe.
    pub(crate) async fn progress(&mut self) -> Option<Surprise> {
        let next_read_at = if self.read.is_none() { self.join_or_read() } else { None };
        let read = async {
            let Read { from, task } = self.read.as_mut()?;
            Some((*from, task.await.unwrap_or_else(|error| Err(error.to_string()))))
        };
        tokio::select! {
            Some((from, found)) = read => return self.on_read(from, found),
            Ok(()) = self.changes.changed() => self.follow(&self.router.partitions()),
            () = self.mailbox.filled.notified() => {}
            () = sleep_until(next_read_at) => {}
        }
        None
    }

    fn seen(&self, key: PartitionKey) -> Option<Seen> {
        // Without a position, it may still have messages in flight.
        let position = self.followed.get(&key).map_or(u64::MAX, |followed| self.searched_end(&followed.tail));
        self.seen.get(&key).map(|seen| Seen { end: seen.end.max(position), ..*seen })
    }

    async fn ask_for_ends(
        &self,
        partitions: Vec<Arc<TopicPartition>>,
        timeout: Duration,
    ) -> Vec<Result<(PartitionKey, LogEnds), String>> {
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
            all.changed_from.extend(self.adapt_to_leader(key, ends));
        }
        all
    }

    /// Returns from where the log may have changed, if the leader is new to the session.
    fn adapt_to_leader(&mut self, partition: PartitionKey, ends: LogEnds) -> Option<LogPlace> {
        self.seen
            .insert(partition, Seen { epoch: ends.epoch, end: ends.committed })
            .filter(|it| it.epoch != ends.epoch)?;
        let end = LogPlace { partition, offset: ends.unchanged };
        self.read = None;
        // As in `searched_end`, this is read first. The tail can add messages until the cursor has changed.
        let passed = self.followed.get(&partition).and_then(|followed| followed.tail.next());
        let mut contents = self.mailbox.contents.lock();
        if let Some(cursor) = contents.cursors.get_mut(&partition) {
            *cursor = Cursor::Behind(cursor.searched_end(passed).min(end.offset));
        }
        contents.cut_at(end);
        Some(end)
    }

    /// Serves the partitions in which it is behind, in turns, once the mailbox is empty. Returns when to try again.
    fn join_or_read(&mut self) -> Option<Instant> {
        let mut behind = Vec::new();
        if let Some(contents) = Some(self.mailbox.contents.lock()).filter(|contents| contents.messages.is_empty()) {
            behind.extend(contents.cursors.iter().filter_map(|(&partition, &cursor)| match cursor {
                Cursor::Behind(offset) => Some(LogPlace { partition, offset }),
                Cursor::AtTail(..) => None,
            }));
        }
        behind.sort_by_key(|place| self.followed.get(&place.partition).map(|followed| followed.read_at));
        let mut next_read_at = None;
        for from in behind {
            let seen = self.seen(from.partition);
            let Some(followed) = self.followed.get_mut(&from.partition) else { continue };
            let has_same_leader = seen.is_some_and(|seen| followed.tail.epoch() == Some(seen.epoch));
            let is_in_log = followed.is_position_checked || followed.tail.next() == Some(from.offset);
            if has_same_leader && is_in_log && followed.tail.join(&self.mailbox, from.offset, &self.filters) {
                followed.trouble = None;
                // The connection may have held something back until now.
                self.mailbox.filled.notify_one();
            } else if followed.read_at > Instant::now() {
                next_read_at.get_or_insert(followed.read_at);
            } else if self.read.is_none() {
                let filters = Arc::clone(&self.filters);
                let session = Behind { position: from.offset, seen, is_from_backup: self.is_from_backup, filters };
                let reading = catch_up(Arc::clone(&followed.tail), session);
                let task = AbortOnDropHandle::new(tokio::spawn(self.caller.in_turns(reading)));
                self.read = Some(Read { from, task });
            }
        }
        next_read_at
    }

    fn on_read(&mut self, from: LogPlace, outcome: Result<Outcome, String>) -> Option<Surprise> {
        self.read = None;
        let found = match outcome {
            Ok(Outcome::NewLeader(ends)) => {
                return self.adapt_to_leader(from.partition, ends).map(Surprise::ChangedFrom);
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
        contents.cursors.insert(from.partition, Cursor::Behind(first_left.map_or(next, |it| it.place.offset)));
        if next < from.offset {
            return Some(Surprise::ChangedFrom(LogPlace { offset: next, ..from }));
        }
        (missed > 0).then_some(Surprise::Missed(missed))
    }

    /// Follows exactly those of the partitions that a filter can match.
    fn follow(&mut self, partitions: &Partitions) {
        // It may have left out the messages of a new filter.
        self.read = None;
        let mut before = std::mem::take(&mut self.followed);
        for partition in partitions.for_filters(&self.filters) {
            let position = match before.remove(&partition.key) {
                Some(followed) if followed.tail.is_over.load(Ordering::Acquire) => self.searched_end(&followed.tail),
                Some(followed) => {
                    self.followed.insert(partition.key, followed);
                    continue;
                }
                None => self.later.get(&partition.key).copied().unwrap_or(0),
            };
            self.mailbox.contents.lock().cursors.insert(partition.key, Cursor::Behind(position));
            let tail = self.router.tail(&partition);
            let followed = Followed {
                tail,
                is_position_checked: false,
                read_at: Instant::now(),
                pause: Duration::ZERO,
                trouble: None,
            };
            self.followed.insert(partition.key, followed);
        }
        self.mailbox.contents.lock().cursors.retain(|key, _| self.followed.contains_key(key));
        self.later.retain(|key, _| partitions.may_come(*key));
    }

    /// The offset before which all matching messages of a partition have come into the mailbox.
    fn searched_end(&self, tail: &Tail) -> u64 {
        // This is read first. Only the subscriber joins a tail, so if it is there now, it was there at that moment.
        let passed = tail.next();
        self.mailbox.contents.lock().cursors.get(&tail.partition.key).map_or(0, |cursor| cursor.searched_end(passed))
    }

    fn add_routes(&mut self, filters: &[Filter]) {
        for filter in filters {
            let routes = filter.subjects().map(|subject| {
                let route = Route { mailbox: Arc::clone(&self.mailbox), place: Arc::default() };
                self.router.subscribers.tree.write().insert(&subject, route.clone());
                route
            });
            self.routes.insert(filter.clone(), routes.collect());
        }
    }

    fn remove_routes(&mut self, filters: &[Filter]) {
        for filter in filters {
            for (subject, route) in filter.subjects().zip(self.routes.remove(filter).unwrap_or_default()) {
                self.router.subscribers.tree.write().remove(&subject, &route.place);
            }
        }
    }
}

impl Drop for Subscriber {
    fn drop(&mut self) {
        self.remove_routes(&Vec::from_iter(self.routes.keys().cloned()));
    }
}
