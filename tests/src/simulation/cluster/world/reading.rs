//! The consumers' work with their partitions: find out where to begin, read, process and commit. Also checks the
//! answers about positions.

use std::time::Duration;

use liftbridge_broker::{CursorError, CursorName, FetchCursor, SetCursor};
use liftbridge_types::{ConsumerId, GroupEpoch, GroupId, Offset, PartitionId, StreamId, StreamName, cursor_of_group};

use super::{Step, World};
use crate::simulation::cluster::checkers::GroupPlace;
use crate::simulation::cluster::consumer::{Asked, Consumer, Membership, Reading, Source};
use crate::simulation::cluster::server::Server;
use crate::simulation::cluster::words::{AboutPosition, CURSORS, PartitionKey, PositionTold, server};

/// How long to wait for an answer, and the most messages that a consumer gets at once.
const PATIENCE: Duration = Duration::from_secs(6);
const MESSAGES_MAX: u64 = 6;
/// How often processed messages are committed at once. One consumer of each group commits rarely. So after it has
/// fallen silent, others have already committed a part of what it commits later.
const COMMIT_PERCENT: u64 = 35;
const SELDOM_PERCENT: u64 = 2;
const COMMITS_SELDOM: &str = "c2";
/// The most messages at once during the recovery at the end.
const MESSAGES_MAX_HEALING: u64 = 100;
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
        consumer: ConsumerId,
        since: GroupEpoch,
        epoch: GroupEpoch,
    },
    /// Moves a group that has no members.
    Move {
        stream: StreamId,
        next: Offset,
    },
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
            let place = GroupPlace { group: consumer.group.clone(), partition: source.partition };
            self.rules.processed.on_processed(&place, reading.processed..end);
            reading.processed = end;
        }
        let is_seldom = consumer.id.as_str() == COMMITS_SELDOM && !self.healing;
        if self.dice.percent(if is_seldom { SELDOM_PERCENT } else { COMMIT_PERCENT })
            && reading.committed < reading.processed
        {
            return self.commit(consumer, key, reading);
        }
        let is_there = |source: &Source| {
            let server = self.servers.get(&source.server);
            server.is_some_and(|server| server.is_moving() && server.lives == source.life) && !source.place.is_lost()
        };
        if reading.source.as_ref().is_some_and(|source| !is_there(source)) {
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
        };
        let what = What::Commit { stream, next, consumer: consumer.id.clone(), since, epoch };
        let question = Question { group: consumer.group.clone(), partition: key.1, what };
        reading.asked = self.ask_about(AboutPosition::Set(set), question, Some(next))?;
        Ok(())
    }

    /// Moves a group without members. A former member may be frozen.
    pub(super) fn move_group(&mut self) -> Step {
        let Some(state) = self.furthest_state() else { return Ok(String::new()) };
        let is_about_to_read = |group: &GroupId| {
            let mut members = self.consumers.iter().filter(|consumer| consumer.group == *group);
            members.any(|consumer| consumer.still_until <= self.now && consumer.membership != Membership::Out)
        };
        let places = self.rules.positions.places().filter_map(|(place, next)| {
            let stream = state.streams().iter().find(|stream| stream.id == place.partition.stream)?;
            Some((place.clone(), next, stream.name.clone()))
        });
        let is_free = |group: &GroupId| state.groups().get(group.as_str()).is_none() && !is_about_to_read(group);
        let mut places: Vec<_> = places.filter(|(place, ..)| is_free(&place.group)).collect();
        if places.is_empty() {
            return Ok("no group can be moved".to_owned());
        }
        let (place, next, stream) = places.swap_remove(self.dice.index(places.len()));
        let next = Offset::new(self.dice.below(next.get() + 1));
        let GroupPlace { group, partition: PartitionKey { stream: id, partition } } = place.clone();
        let set = SetCursor {
            name: name_of(&group, &(stream, partition)),
            position: last_before(next),
            stream: Some(id),
            reset: true,
            member: None,
            connection_id: None,
            owner: None,
        };
        // Until there is an answer, the position of the group is not known.
        let question = Question { group, partition, what: What::Move { stream: id, next } };
        if self.ask_about(AboutPosition::Set(set), question, None)?.is_some() {
            self.moving.insert(place.clone());
        }
        Ok(format!("{place} to {next}"))
    }

    /// Sends a request to the server that keeps a position, as far as any server knows.
    fn ask_about(
        &mut self,
        about: AboutPosition,
        question: Question,
        next: Option<Offset>,
    ) -> Result<Option<Asked>, String> {
        let Some(state) = self.state_of_any_server() else { return Ok(None) };
        let Some(cursors) = state.streams().get(CURSORS) else { return Ok(None) };
        let keeper = cursors.partitions.get(about.name().kept_in(cursors.partitions.len()));
        let Some(keeper) = keeper.and_then(|partition| partition.leader.as_ref()).map(server) else { return Ok(None) };
        if !self.servers.get(&keeper).is_some_and(Server::is_moving) {
            return Ok(None);
        }
        self.requests += 1;
        let request = self.requests;
        self.questions.insert(request, question);
        self.with(keeper, |process| process.ask_about_position(request, about))?;
        Ok(Some(Asked { request, give_up_at: self.now + PATIENCE, next }))
    }

    fn begin_reading(&mut self, consumer: &Consumer, key: &Key, reading: &mut Reading) -> Result<(), String> {
        let Some(state) = self.state_of_any_server() else { return Ok(()) };
        let partition = state.streams().get(key.0.as_str()).and_then(|stream| stream.partition(key.1));
        let Some(leader) = partition.and_then(|partition| partition.leader.as_ref()).map(server) else { return Ok(()) };
        let Some(life) = self.servers.get(&leader).filter(|server| server.is_moving()).map(|server| server.lives)
        else {
            return Ok(());
        };
        let (reader, mut begun) = (consumer.reader(reading.epoch), None);
        self.with(leader, |process| begun = process.begin_reading(&reader, key.0.as_str(), key.1))?;
        reading.source = begun.map(|(partition, place)| Source { server: leader, life, partition, place });
        // It may take a while until the consumer can read, so it asks for the position again.
        if reading.source.is_none() {
            reading.begun_by = None;
        }
        Ok(())
    }

    fn get_messages(&mut self, consumer: &Consumer, asked: u64, reading: &mut Reading) -> Result<(), String> {
        let Some(Source { server, partition, .. }) = reading.source else { return Ok(()) };
        let replica = self.servers[&server].process.as_ref().and_then(|process| process.replicas().get(&partition));
        let Some((replica, log_start)) = replica.and_then(|replica| Some((replica, replica.view()?.log_start())))
        else {
            return Ok(());
        };
        let (next, committed, log_end) = (reading.processed, replica.high_watermark(), replica.log_end());
        let place = GroupPlace { group: consumer.group.clone(), partition };
        if self.is_excused(&place) {
            return Ok(());
        }
        if next > log_end {
            return Err(format!("{place} is at {next} for {}, and the log ends at {log_end}", consumer.id));
        }
        let count_max = if self.healing { MESSAGES_MAX_HEALING } else { MESSAGES_MAX };
        let end = committed.min(next.max(log_start).plus(1 + self.dice.below(count_max)));
        let Some(found) = self.stored(server, partition, next..end)? else { return Ok(()) };
        for damaged in &found.damaged {
            self.with(server, |process| process.note_damage(partition, damaged.clone()))?;
        }
        if !found.damaged.is_empty() {
            // Another server is about to lead, whose copy is not damaged.
            return Ok(());
        }
        let is_compacted = self.compacted.contains(&partition.stream);
        let Some((first, last)) = found.seen.first().zip(found.seen.last()) else {
            // All these messages were removed because later ones have their keys.
            reading.in_hand = Some(end).filter(|end| is_compacted && *end > next);
            return Ok(());
        };
        if first.offset > next.max(log_start) && !is_compacted {
            return Err(format!("{place}: {} is given {} and not {next}", consumer.id, first.offset));
        }
        self.rules.own_commits.on_given(&place, &consumer.id, asked, first.offset)?;
        reading.in_hand = Some(last.offset.next());
        Ok(())
    }

    /// A consumer that has not read and committed everything; `None` = all have.
    pub(super) fn who_lags_behind(&self) -> Option<String> {
        // Unreadable messages keep consumers from reaching the end.
        if !self.excused.is_empty() || self.rotten.is_some() {
            return None;
        }
        self.consumers.iter().find_map(|consumer| {
            let Consumer { group, id, membership, readings, .. } = consumer;
            if !matches!(membership, Membership::In(_)) {
                return Some(format!("{id} is no member of {group}: {membership:?}"));
            }
            let ends = |source: &Source| {
                let process = self.servers.get(&source.server)?.process.as_ref()?;
                let replica = process.replicas().get(&source.partition)?;
                Some((replica.view()?.log_start(), replica.log_end()))
            };
            // Messages that were removed before they were read do not count.
            let is_behind = |reading: &Reading| {
                // A consumer reads nothing while the answer to a move of its group is missing.
                let place = |source: &Source| GroupPlace { group: group.clone(), partition: source.partition };
                let is_moving = reading.source.as_ref().is_some_and(|source| self.moving.contains(&place(source)));
                let ends = reading.source.as_ref().and_then(ends);
                !is_moving && ends.is_none_or(|(log_start, log_end)| reading.committed.max(log_start) < log_end)
            };
            let behind = readings.iter().find(|(_, reading)| is_behind(reading));
            behind.map(|(key, reading)| format!("{id} of {group} has not read {key:?} to its end: {reading:?}"))
        })
    }

    /// Whether the right position of a group in a partition is not known: messages or positions were given up, or
    /// the group is being moved.
    fn is_excused(&self, place: &GroupPlace) -> bool {
        let gave_up_positions = self.excused.iter().any(|key| Some(key.stream) == self.cursors);
        gave_up_positions || self.excused.contains(&place.partition) || self.moving.contains(place)
    }

    /// Checks the answer to a request about a position.
    pub(super) fn on_told(&mut self, request: u64, told: PositionTold) -> Result<(), String> {
        let Some(Question { group, partition, what }) = self.questions.remove(&request) else { return Ok(()) };
        let place = |stream| GroupPlace { group: group.clone(), partition: PartitionKey { stream, partition } };
        let asked = (request, self.requests);
        match (&what, &told) {
            (What::Move { stream, next }, PositionTold::Set { .. }) => {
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
            (What::Commit { stream, next, consumer, since, epoch }, PositionTold::Set { stored_at }) => {
                let place = place(*stream);
                if !self.is_excused(&place) {
                    if let Some(stored_at) = stored_at {
                        self.rules.memberships.on_committed(&place, (consumer, *since, *epoch), *stored_at)?;
                        self.rules.processed.check(&place, *next)?;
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
    !matches!(refusal, CursorError::Late { .. } | CursorError::Publish(_))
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
        (PositionTold::Set { .. }, Some(next)) => reading.committed = next,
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
