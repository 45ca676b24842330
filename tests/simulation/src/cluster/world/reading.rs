//! The consumers' work with their partitions: find out where to begin, read, process and commit. Also checks the
//! answers about positions.

use std::time::Duration;

use liftbridge_broker::{CursorError, CursorName, FetchCursor, SetCursor};
use liftbridge_groups::cursors::stored_cursor;
use liftbridge_types::{GroupId, Offset, PartitionId, StreamId, StreamName, cursor_of_group, group_of_cursor};
use tokio::sync::mpsc::{self, error::TryRecvError};

use super::{Step, World};
use crate::cluster::checkers::{Commit, GroupPartition};
use crate::cluster::consumer::{Asked, Consumer, Membership, Reading, Source};
use crate::cluster::excuse::Excuse;
use crate::cluster::process::Given;
use crate::cluster::server::Server;
use crate::cluster::words::{CURSORS, PartitionKey, PositionTold, Read, ReadWay, Said, Target, server};
use crate::read_back::Seen;

/// How long to wait for an answer, and the most messages that a consumer gets at once.
const TIMEOUT: Duration = Duration::from_secs(6);
const MESSAGES_MAX: usize = 6;
/// How often processed messages are committed at once. One consumer of each group commits rarely. So after it has
/// fallen silent, others have already committed a part of what it commits later.
const COMMIT_PERCENT: u64 = 35;
const SELDOM_PERCENT: u64 = 2;
const COMMITS_SELDOM: &str = "c2";
/// The most messages at once during the recovery at the end.
const MESSAGES_MAX_HEALING: usize = 100;
/// The position of a group that begins with the first message ever.
const BEFORE_THE_FIRST: i64 = -2;

/// An open request about a position.
#[derive(Clone, Debug)]
pub(super) struct Question {
    group: GroupId,
    partition: PartitionId,
    what: What,
}

#[derive(Clone, Debug)]
enum What {
    /// Asks where to begin.
    Find,
    Commit {
        stream: StreamId,
        next: Offset,
        commit: Commit,
    },
    /// Moves a group that has no members.
    Move {
        stream: StreamId,
        next: Offset,
    },
}

/// A request about a position.
enum AboutPosition {
    Fetch(FetchCursor),
    Set(SetCursor),
}

type Key = (StreamName, PartitionId);

impl World {
    /// Goes on with one of the consumer's partitions.
    pub(super) fn read_as(&mut self, consumer: &mut Consumer) -> Result<(), String> {
        if consumer.readings.is_empty() {
            return Ok(());
        }
        let at = self.dice.index(consumer.readings.len());
        let Some(key) = consumer.readings.keys().nth(at).cloned() else { return Ok(()) };
        let Some(mut reading) = consumer.readings.remove(&key) else { return Ok(()) };
        self.go_on_reading(consumer, &key, &mut reading)?;
        consumer.readings.insert(key, reading);
        Ok(())
    }

    fn go_on_reading(&mut self, consumer: &Consumer, key: &Key, reading: &mut Reading) -> Result<(), String> {
        if let Some(asked) = reading.asked {
            match self.told.remove(&asked.request) {
                Some(told) => on_answer(reading, asked, &told),
                None if self.now > asked.give_up_at => reading.asked = None,
                None => {}
            }
            return Ok(());
        }
        if let (Some(end), Some(source)) = (reading.in_hand.take(), &reading.source) {
            let place = GroupPartition { group: consumer.group.clone(), partition: source.partition };
            self.rules.processed.on_processed(&place, reading.processed..end);
            reading.processed = end;
        }
        let is_seldom = consumer.id.as_str() == COMMITS_SELDOM && !self.healing;
        if self.dice.percent(if is_seldom { SELDOM_PERCENT } else { COMMIT_PERCENT })
            && reading.committed < reading.processed
        {
            return self.commit(consumer, key, reading);
        }
        // A client notices a frozen server after a while, and leaves it.
        if reading.source.as_ref().is_some_and(|source| !self.servers[&source.server].is_moving()) {
            (reading.source, reading.begun_by) = (None, None);
        }
        match (reading.begun_by, &reading.source) {
            (None, _) => self.ask_where_to_begin(consumer, key, reading),
            (Some(_), None) => self.begin_reading(consumer, key, reading),
            (Some(asked), Some(_)) => self.get_messages(consumer, asked, reading),
        }
    }

    fn ask_where_to_begin(&mut self, consumer: &Consumer, key: &Key, reading: &mut Reading) -> Result<(), String> {
        let name = name_of(&consumer.group, key);
        let about = AboutPosition::Fetch(FetchCursor {
            name,
            reader: Some(consumer.reader(reading.epoch)),
            connection_id: None,
        });
        let question = Question { group: consumer.group.clone(), partition: key.1, what: What::Find };
        reading.asked = self.ask_about(about, question, None)?;
        Ok(())
    }

    /// Commits the processed messages, if there are new ones.
    pub(super) fn commit(&mut self, consumer: &Consumer, key: &Key, reading: &mut Reading) -> Result<(), String> {
        let Reading { processed: next, since, epoch, .. } = *reading;
        let Some(stream) = reading.stream.filter(|_| reading.committed < next) else { return Ok(()) };
        let set = SetCursor {
            name: name_of(&consumer.group, key),
            position: last_before(next),
            stream: Some(stream),
            reset: false,
            member: Some(consumer.reader(epoch)),
            connection_id: None,
            owner: None,
            transaction: None,
            copy: None,
        };
        let what = What::Commit { stream, next, commit: Commit { consumer: consumer.id.clone(), since, epoch } };
        let question = Question { group: consumer.group.clone(), partition: key.1, what };
        reading.asked = self.ask_about(AboutPosition::Set(set), question, Some(next))?;
        Ok(())
    }

    /// Moves a group without members. A former member may be frozen.
    pub(super) fn move_group(&mut self) -> Step {
        let Some(state) = self.furthest_state() else { return Ok(self.idle("nothing to act on")) };
        let is_about_to_read = |group: &GroupId| {
            let mut members = self.consumers.iter().filter(|consumer| consumer.group == *group);
            members.any(|consumer| {
                consumer.still_until <= self.now && (consumer.membership != Membership::Out || consumer.call.is_some())
            })
        };
        let places = self.rules.positions.places().filter_map(|(place, next)| {
            let stream = state.streams().iter().find(|stream| stream.id == place.partition.stream)?;
            Some((place.clone(), next, stream.name.clone()))
        });
        let is_free = |group: &GroupId| state.groups().get(group.as_str()).is_none() && !is_about_to_read(group);
        let mut places: Vec<_> = places.filter(|(place, ..)| is_free(&place.group)).collect();
        if places.is_empty() {
            return Ok(self.idle("nothing to act on"));
        }
        let (place, next, stream) = places.swap_remove(self.dice.index(places.len()));
        let next = Offset::new(self.dice.below(next.get() + 1));
        let GroupPartition { group, partition: PartitionKey { stream: id, partition } } = place.clone();
        let set = SetCursor {
            name: name_of(&group, &(stream, partition)),
            position: last_before(next),
            stream: Some(id),
            reset: true,
            member: None,
            connection_id: None,
            owner: None,
            transaction: None,
            copy: None,
        };
        // Until there is an answer, the position of the group is not known.
        let question = Question { group, partition, what: What::Move { stream: id, next } };
        if self.ask_about(AboutPosition::Set(set), question, None)?.is_some() {
            self.moving.insert(place.clone());
        }
        Ok(format!("{place} to {next}"))
    }

    /// Sends a request to the server that keeps a position, as far as any server knows, or to any server.
    fn ask_about(
        &mut self,
        about: AboutPosition,
        question: Question,
        next: Option<Offset>,
    ) -> Result<Option<Asked>, String> {
        let Some(state) = self.state_of_any_server() else { return Ok(None) };
        let Some(cursors) = state.streams().get(CURSORS) else { return Ok(None) };
        let (AboutPosition::Fetch(FetchCursor { name, .. }) | AboutPosition::Set(SetCursor { name, .. })) = &about;
        let coordinator = cursors.partitions.get(name.kept_in(cursors.partitions.len()));
        let coordinator = coordinator.and_then(|partition| partition.leader.as_ref()).map(server);
        // A move that is passed on could arrive after the next one.
        let is_direct = matches!(question.what, What::Move { .. }) || self.dice.percent(60);
        let number = if is_direct { coordinator } else { self.some_serving() };
        let Some(number) = number.filter(|number| self.servers.get(number).is_some_and(Server::serves)) else {
            return Ok(None);
        };
        self.requests += 1;
        let request = self.requests;
        self.note_sent(&question);
        self.questions.insert(request, question);
        self.serve(number, |client| async move {
            let cursors = client.broker.cursors();
            let told = match about {
                AboutPosition::Fetch(fetch) => cursors.fetch_cursor(client.admit(fetch)).await.map(PositionTold::Found),
                AboutPosition::Set(set) => cursors.set_cursor(client.admit(set)).await.map(|()| PositionTold::Set),
            };
            client.say(Said::Told { request, told: told.unwrap_or_else(PositionTold::Refused) });
        })?;
        Ok(Some(Asked { request, give_up_at: self.now + TIMEOUT, next }))
    }

    fn note_sent(&mut self, question: &Question) {
        let (stream, next, commit) = match question.what.clone() {
            What::Find => return,
            What::Commit { stream, next, commit } => (stream, next, Some(commit)),
            What::Move { stream, next } => (stream, next, None),
        };
        let partition = PartitionKey { stream, partition: question.partition };
        self.rules.memberships.on_sent(GroupPartition { group: question.group.clone(), partition }, next, commit);
    }

    /// Checks a committed record of `__cursors`.
    pub(super) fn on_cursor_stored(&mut self, seen: &Seen) -> Result<(), String> {
        let Some((name, position, Some(stream))) = stored_cursor::decode(&seen.key, &seen.value) else { return Ok(()) };
        let Some(group) = group_of_cursor(&name.cursor).and_then(|id| GroupId::new(id).ok()) else { return Ok(()) };
        let partition = PartitionKey { stream, partition: PartitionId::from_wire(name.partition).unwrap_or_default() };
        let place = GroupPartition { group, partition };
        let next = next_after(position);
        if self.rules.memberships.on_stored(&place, seen.offset, next)? && !self.is_excused(&place) {
            self.count("stored commits of members");
            self.rules.processed.check(&place, next)?;
        }
        Ok(())
    }

    fn begin_reading(&mut self, consumer: &Consumer, key: &Key, reading: &mut Reading) -> Result<(), String> {
        let (Some(state), Some(stream)) = (self.state_of_any_server(), reading.stream) else { return Ok(()) };
        let agreed = state.streams().get(key.0.as_str()).and_then(|stream| stream.partition(key.1));
        let Some(server) = agreed.and_then(|agreed| agreed.leader.as_ref()).map(server) else { return Ok(()) };
        let partition = PartitionKey { stream, partition: key.1 };
        let (target, (member, subscription)) = (Target { name: key.0.clone(), key: partition }, mpsc::channel(1));
        let (reader, from) = (consumer.reader(reading.epoch), reading.processed);
        reading.source = Some(Source { server, partition, subscription, delivered: Default::default() });
        self.serve(server, |client| client.read_for(reader, target, from, member))
    }

    fn get_messages(&mut self, consumer: &Consumer, asked: u64, reading: &mut Reading) -> Result<(), String> {
        let Some(source) = &mut reading.source else { return Ok(()) };
        let (partition, next) = (source.partition, reading.processed);
        let place = GroupPartition { group: consumer.group.clone(), partition };
        if self.is_excused(&place) {
            return Ok(());
        }
        if source.delivered.is_empty() {
            match source.subscription.try_recv() {
                Ok(Given::Records(records)) => {
                    source.delivered.extend(records.iter().map(|(offset, _)| *offset));
                    self.on_read(&Read { way: ReadWay::Group, partition, from: next, records, end: None })?;
                }
                Ok(Given::Moved(to)) => {
                    return Err(format!("{place} is at {next} for {}, and is moved to {to}", consumer.id));
                }
                // It may take a while until the consumer can read again, so it asks for the position first.
                Err(TryRecvError::Disconnected) => {
                    (reading.source, reading.begun_by) = (None, None);
                    return Ok(());
                }
                Err(TryRecvError::Empty) => return Ok(()),
            }
        }
        self.rules.own_commits.on_given(&place, &consumer.id, asked, source.delivered[0])?;
        let count = 1 + self.dice.index(if self.healing { MESSAGES_MAX_HEALING } else { MESSAGES_MAX });
        reading.in_hand = source.delivered.drain(..count.min(source.delivered.len())).next_back().map(Offset::next);
        Ok(())
    }

    /// A consumer that has not read and committed everything; `None` = all have.
    pub(super) fn who_lags_behind(&self) -> Option<String> {
        // Unreadable messages keep consumers from reaching the end.
        if self.excuses(Excuse::GivenUp, !self.given_up.is_empty()) || self.excuses(Excuse::Rot, self.rotten.is_some())
        {
            return None;
        }
        self.consumers.iter().find_map(|consumer| {
            let Consumer { group, id, membership, readings, .. } = consumer;
            if !matches!(membership, Membership::In(_)) {
                return Some(format!("{id} is no member of {group}: {membership:?}"));
            }
            let ends = |source: &Source| {
                let replica = self.replica(source.server, source.partition)?;
                Some((replica.view()?.log_start(), replica.log_end()))
            };
            // Messages that were removed before they were read do not count, nor does a gap at the end of the log.
            let is_behind = |reading: &Reading| {
                // A consumer reads nothing while the answer to a move of its group is missing.
                let place = |source: &Source| GroupPartition { group: group.clone(), partition: source.partition };
                let is_moving = reading.source.as_ref().is_some_and(|source| self.moving.contains(&place(source)));
                let has_read_all = |source: &Source| {
                    ends(source).is_some_and(|(log_start, log_end)| {
                        self.end_of_gap(source.partition, reading.committed.max(log_start)) >= log_end
                    })
                };
                !is_moving && !reading.source.as_ref().is_some_and(has_read_all)
            };
            let behind = readings.iter().find(|(_, reading)| is_behind(reading));
            behind.map(|(key, reading)| format!("{id} of {group} has not read {key:?} to its end: {reading:?}"))
        })
    }

    /// Whether the right position of a group in a partition is not known: messages or positions were given up, or
    /// the group is being moved.
    fn is_excused(&self, place: &GroupPartition) -> bool {
        self.has_given_up_positions()
            || self.is_given_up(place.partition)
            || self.excuses(Excuse::GroupMoving, self.moving.contains(place))
    }

    /// Checks the answer to a request about a position.
    pub(super) fn on_told(&mut self, request: u64, told: PositionTold) -> Result<(), String> {
        let Some(Question { group, partition, what }) = self.questions.remove(&request) else { return Ok(()) };
        let place = |stream| GroupPartition { group: group.clone(), partition: PartitionKey { stream, partition } };
        let asked = (request, self.requests);
        match (&what, &told) {
            (What::Move { stream, next }, PositionTold::Set) => {
                let place = place(*stream);
                self.moving.remove(&place);
                self.rules.positions.on_moved(&place, self.requests, *next);
                self.rules.processed.on_moved(&place, *next);
                self.rules.own_commits.on_moved(&place);
            }
            (What::Move { stream, .. }, PositionTold::Refused(refusal)) if is_certain(refusal) => {
                self.moving.remove(&place(*stream));
            }
            (What::Find, PositionTold::Found(found)) => {
                if let Some(place) = found.stream.map(place).filter(|place| !self.is_excused(place)) {
                    let next = next_after(found.position);
                    self.rules.positions.on_told(&place, asked, next)?;
                    self.rules.processed.check(&place, next)?;
                }
            }
            (What::Commit { stream, next, commit }, PositionTold::Set) => {
                let (place, consumer) = (place(*stream), &commit.consumer);
                if !self.is_excused(&place) {
                    // A commit in a deleted stream succeeds, and changes nothing.
                    if !self.deleted.contains(stream) {
                        self.rules.memberships.on_committed(&place, commit, request, self.requests)?;
                    }
                    self.rules.positions.on_committed(&place, asked, *next);
                    self.rules.own_commits.on_committed(&place, consumer, self.requests, *next);
                }
            }
            _ => {}
        }
        if !matches!(what, What::Move { .. }) {
            self.told.insert(request, told);
        }
        Ok(())
    }
}

/// Whether a refused position is certainly not stored.
fn is_certain(refusal: &CursorError) -> bool {
    !matches!(refusal, CursorError::Late { .. } | CursorError::NoAnswer { .. } | CursorError::Publish(_))
}

fn on_answer(reading: &mut Reading, asked: Asked, told: &PositionTold) {
    reading.asked = None;
    match (told, asked.next) {
        (PositionTold::Found(found), _) => {
            let next = next_after(found.position);
            // Messages of an earlier stream of the same name do not count for this one.
            if reading.stream != found.stream {
                (reading.stream, reading.processed, reading.committed) = (found.stream, next, next);
            }
            reading.processed = reading.processed.max(next);
            reading.committed = reading.committed.max(next);
            reading.begun_by = found.stream.map(|_| asked.request);
        }
        (PositionTold::Set, Some(next)) => reading.committed = next,
        _ => {}
    }
}

fn name_of(group: &GroupId, (stream, partition): &Key) -> CursorName {
    CursorName { cursor: cursor_of_group(group.as_str()), stream: stream.to_string(), partition: partition.to_wire() }
}

/// The offset at which a group with this position goes on.
fn next_after(position: i64) -> Offset {
    u64::try_from(position).map_or(Offset::ZERO, |last| Offset::new(last).next())
}

fn last_before(next: Offset) -> i64 {
    next.previous().map_or(BEFORE_THE_FIRST, |last| last.get().cast_signed())
}
