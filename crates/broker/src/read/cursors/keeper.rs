//! Decides about the cursors in one partition of `__cursors`, on the broker that leads it: when its data can be
//! relied on, which positions count, which members may still commit, and which record to store. It has no thread,
//! clock or file, so a simulation of a whole cluster runs the same decisions as the broker. The caller reads the
//! partition, finds out the state of the stream and the group, and publishes the record.
//!
//! A new leader has every committed record, but may not know yet that it is committed. So the keeper answers
//! nothing before the log is committed up to the end that it had when the leadership began. Worked example: a
//! cursor moves from 6 to 7, the change is acknowledged, and the leader dies. The next leader has the record, but
//! does not know that the last follower had it too. It must not answer 6.
//!
//! A request that sets a cursor takes a *turn* for it, and keeps it until the outcome of its record is known.
//! Without turns, a request that was decided earlier could be stored later, and move the cursor back.

use std::collections::{BTreeSet, HashSet};

use bytes::Bytes;
use liftbridge_commitlog::Record;
use liftbridge_metadata_raft::LogIndex;
use liftbridge_types::{Message, Offset, PartitionId, StreamId, group_of_cursor};

use super::circumstances::Circumstances;
use super::errors::CursorError;
use super::group_place::{GroupPlace, next_behind, place_before, place_of_key};
use super::group_position;
use super::index::CursorIndex;
use super::record::{Cursor, Replay, message};
use super::replaying::{ConnectionId, Replaying};
use super::{CursorName, SetCursor};
use crate::peers::calls::{PartitionExtent, PositionCorrection};
use crate::requests::GroupReader;
use crate::shared_tables::TableUse;

/// The state of a partition's log on the broker that leads it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LedLog {
    /// How many times this broker has begun to lead the partition.
    pub leadership: u64,
    /// The end of the log.
    pub log_end: Offset,
    /// The high watermark: the end of the committed records.
    pub high_watermark: Offset,
}

/// The cursors of one partition that this broker leads.
///
/// Invariant: the keeper takes in committed records only, so what it knows stays true under the next leader.
#[derive(Debug)]
pub struct CursorKeeper {
    partition: PartitionId,
    index: CursorIndex,
    /// This broker's latest leadership of the partition that the keeper knows, and the end of the log when the
    /// keeper noticed it.
    leadership: Option<(u64, Offset)>,
    /// The keys of the cursors that are being set.
    turns: HashSet<Bytes>,
    replaying: Replaying,
}

impl CursorKeeper {
    /// A keeper without records.
    pub fn new(partition: PartitionId) -> Self {
        Self {
            partition,
            index: CursorIndex::default(),
            leadership: None,
            turns: HashSet::new(),
            replaying: Replaying::default(),
        }
    }

    /// The high watermark. The caller has to take in all records before it, and may then use the cursors. `None` =
    /// the cursors cannot be relied on yet, whatever was taken in.
    pub fn committed(&mut self, log: LedLog) -> Option<Offset> {
        let began = self.leadership.filter(|(leadership, _)| *leadership == log.leadership);
        if began.is_none() {
            // Another broker may have led the partition in between, and moved groups.
            self.replaying = Replaying::default();
        }
        let (_, log_end) = *self.leadership.insert(began.unwrap_or((log.leadership, log.log_end)));
        (log.high_watermark >= log_end).then_some(log.high_watermark)
    }

    /// The offset of the next record to take in.
    pub fn next(&self) -> Offset {
        self.index.next()
    }

    /// Takes in committed records. They must follow those taken in before.
    pub fn take_in(&mut self, records: &[Record]) {
        self.index.take_in(records);
    }

    /// Notes that there are no other records before `end`.
    pub fn reach(&mut self, end: Offset) {
        self.index.reach(end);
    }

    /// Notes that some records before `end` cannot be read on this broker. Another replica may have them.
    pub fn pass_damage(&mut self, end: Offset) {
        self.index.pass_damage(end);
    }

    /// Whether this is the position of a consumer group that is being replayed: it was moved, and has not yet
    /// reached the end that the partition had then.
    pub fn is_replayed(&self, name: &CursorName) -> bool {
        matches!(self.index.find(&name.key()), Ok(Some(Cursor { replay: Some(_), .. })))
    }

    /// Notes that a client asks for a position on this connection. It may be about to replay.
    pub fn note_asked(&mut self, name: &CursorName, connection_id: Option<ConnectionId>, around: &Circumstances<'_>) {
        if let Some(connection_id) = connection_id.filter(|_| self.is_replayed(name)) {
            self.replaying.note_asked(&name.key(), &connection_id, around.group.map(|group| group.epoch));
        }
    }

    /// The position of a cursor; -1 = none. `reader` is the group member that wants to read on from there, if it
    /// says so. The caller must have the turn then, so that no other request changes the position meanwhile.
    ///
    /// # Errors
    /// If this broker does not know yet what the reader knows, or if the cursor's record may be damaged.
    pub fn find(
        &self,
        name: &CursorName,
        reader: Option<&GroupReader>,
        around: &Circumstances<'_>,
    ) -> Result<i64, CursorError> {
        // Without this check, the position could be one in an earlier stream of the same name.
        around.check_heard_of(reader.map(|reader| LogIndex::new(reader.epoch.get())))?;
        let found = self.index.find(&name.key()).map_err(|_| CursorError::DataLoss { partition: self.partition })?;
        Ok(found.filter(|cursor| cursor.is_of(around.stream)).map_or(-1, |cursor| cursor.position))
    }

    /// The ids of the consumer groups that have positions here, from the first one after `after`.
    pub fn groups(&self, after: &str) -> BTreeSet<String> {
        let groups = self.index.keys().filter_map(place_of_key).filter(|(group, _)| *group > after);
        groups.map(|(group, _)| group.to_owned()).collect()
    }

    /// The partitions in which the group has positions here, including those of deleted streams.
    pub fn places(&self, group: &str) -> BTreeSet<GroupPlace> {
        let places = self.index.keys().filter_map(place_of_key).filter(|(owner, _)| *owner == group);
        places.map(|(_, place)| place).collect()
    }

    /// The next message of each group in each partition. `id_of` finds the stream that has a name now.
    pub(crate) fn positions(
        &self,
        id_of: impl Fn(&str) -> Option<StreamId>,
    ) -> impl Iterator<Item = (String, GroupPlace, Offset)> {
        self.index.entries().filter_map(move |(key, cursor)| {
            let (group, place) = place_of_key(key)?;
            let is_present = cursor.is_of(Some(id_of(&place.stream)?));
            is_present.then(|| (group.to_owned(), place, next_behind(cursor.position)))
        })
    }

    pub(super) fn table_use(&self) -> TableUse {
        self.index.table_use()
    }

    /// Takes the turn to set the cursor of this key. Returns `false` if another request has it. The caller has to
    /// end the turn with [`end_turn`](Self::end_turn).
    #[must_use = "a caller without the turn has to wait"]
    pub fn take_turn(&mut self, key: &Bytes) -> bool {
        self.turns.insert(key.clone())
    }

    /// Ends a turn: the outcome of its record is known, or there was nothing to store.
    pub fn end_turn(&mut self, key: &Bytes) {
        self.turns.remove(key);
    }

    /// The record to store, under `ALL`, to set a cursor. The caller must have the turn. `None` = nothing changes,
    /// and the request has succeeded. `extent` is the end of the partition that the position is in, from its
    /// leader; `None` = the leader did not answer.
    ///
    /// # Errors
    /// If the cursor cannot be set, or not by this client.
    pub fn decide(
        &mut self,
        set: &SetCursor,
        extent: Option<&PartitionExtent>,
        around: &Circumstances<'_>,
    ) -> Result<Option<Message>, CursorError> {
        let SetCursor { name, position, stream: read, reset, member, connection_id, owner } = set;
        let named = [read.map(StreamId::get), member.as_ref().map(|member| member.epoch.get())];
        around.check_heard_of(named.into_iter().flatten().max().map(LogIndex::new))?;
        // A client that has read a deleted stream cannot set a position in the new stream of that name.
        let is_unheard_of = |member: &GroupReader| around.stream.is_some_and(|stream| !member.has_heard_of(stream));
        if read.is_some_and(|read| around.stream != Some(read)) || member.as_ref().is_some_and(is_unheard_of) {
            return Ok(None);
        }
        let key = name.key();
        let found = self.index.find(&key);
        let is_nowhere = matches!(found, Ok(None));
        let stored = found.ok().flatten();
        let present = stored.filter(|cursor| cursor.is_of(around.stream));
        let next = match group_of_cursor(&name.cursor) {
            Some(group) => {
                let is_replayed = present.is_some_and(|present| present.replay.is_some());
                let is_read = extent.is_some_and(|extent| extent.given.is_some());
                let is_known = |connection_id| !is_replayed || self.replaying.is_known(&key, connection_id, is_read);
                let is_known = *reset || member.is_some() || connection_id.as_ref().is_none_or(is_known);
                group_position::follow(group, set, stored, extent, is_known, around)?
            }
            None => Some(Cursor { position: *position, stream: around.stream, replay: None }),
        };
        let is_there =
            |next: &Cursor| present.is_some_and(|at| (at.position, at.replay) == (next.position, next.replay));
        let Some(next) = next.filter(|next| !is_there(next)) else { return Ok(None) };
        if *position == -1 && is_nowhere {
            return Ok(None);
        }
        if !self.index.has_room(&key, owner.as_ref()) {
            return Err(CursorError::Full { partition: self.partition });
        }
        match connection_id.as_ref().filter(|_| next.replay.is_some_and(|replay| !replay.begins)) {
            Some(connection_id) => self.replaying.note_committed(&key, connection_id),
            None => self.replaying.forget(&key),
        }
        let value = if *position == -1 { Bytes::new() } else { next.encode() };
        let owner = self.index.owner_of(&key).or(owner.as_ref());
        Ok(Some(message(key, value, owner)))
    }

    /// The message at which a consumer group begins to read a partition, and the record to store for that, under
    /// `ALL`. The caller must have the turn. From then on, commits of existing clients count for the group, and a
    /// member that takes over begins where this one began.
    ///
    /// # Errors
    /// If the group's stored position may be damaged, or there is no room for a new one.
    pub fn begin(
        &self,
        name: &CursorName,
        beginning: &PositionCorrection,
    ) -> Result<(Offset, Option<Message>), CursorError> {
        let PositionCorrection { log_end, goes_on_at, stream, ref owner, .. } = *beginning;
        let key = name.key();
        let present = self.index.find(&key).map_err(|_| CursorError::DataLoss { partition: self.partition })?;
        let present = present.filter(|cursor| cursor.is_of(Some(stream)));
        let can_be = |present: &Cursor| log_end.is_none_or(|log_end| next_behind(present.position) <= log_end);
        let (position, replay) = match present.filter(can_be) {
            Some(Cursor { position, replay: Some(replay @ Replay { begins: true, .. }), .. }) => {
                (position, Some(replay))
            }
            Some(present) => return Ok((next_behind(present.position), None)),
            None => (place_before(goes_on_at), None),
        };
        let replay = replay.map(|replay| Replay { begins: false, ..replay });
        if !self.index.has_room(&key, owner.as_ref()) {
            return Err(CursorError::Full { partition: self.partition });
        }
        let value = Cursor { position, stream: Some(stream), replay }.encode();
        let owner = self.index.owner_of(&key).or(owner.as_ref());
        Ok((next_behind(position), Some(message(key, value, owner))))
    }
}

impl Circumstances<'_> {
    /// Refuses a request that refers to a newer change than this broker knows. The request may be right, so the
    /// client has to try again.
    fn check_heard_of(&self, named: Option<LogIndex>) -> Result<(), CursorError> {
        match named.filter(|named| *named > self.agreed) {
            Some(named) => Err(CursorError::Behind { named, agreed: self.agreed }),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests;
