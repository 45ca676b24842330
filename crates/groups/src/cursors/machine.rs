//! Decides about the cursors in one partition of `__cursors`: which positions count, which members may still commit,
//! and which record to store. The caller finds out the state of the stream and the group.
//!
//! Cursors that are being set are kept apart from the committed ones. So a question needs no commit, and is answered
//! even while the disk is full.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::convert::Infallible;
use std::time::Duration;

use bytes::Bytes;
use liftbridge_auth::Owner;
use liftbridge_commitlog::Record;
use liftbridge_coordinator::{Effects, Machine, Refused, SharedTable, TableUse};
use liftbridge_metadata_raft::LogIndex;
use liftbridge_partition::{Marker, Outcome};
use liftbridge_types::{Offset, PartitionId, StreamId, group_of_cursor};

use super::context::CursorContext;
use super::errors::CursorError;
use super::group_position;
use super::index::{CursorIndex, MaybeLost};
use super::position_encoding::{GroupPartition, next_behind, partition_of_cursor_key, position_before};
use super::record::{Cursor, Pending, Replay, message};
use super::replaying::{ConnectionId, Replaying};
use super::requests::{CursorName, PartitionExtent, PositionCorrection, SetCursor};
use crate::copies::{copy_header, is_copy};
use crate::members::GroupReader;
use crate::outputs::OutputIds;
use crate::pending::{KeepsPositions, Transaction};

/// The cursors of one partition.
#[derive(Debug)]
pub struct Cursors {
    partition: PartitionId,
    committed: CursorIndex,
    /// The newest value of each cursor whose record is not committed yet.
    unwritten: HashMap<Bytes, Value>,
    replaying: Replaying,
    effects: Effects<Infallible>,
}

/// What one record says.
#[derive(Clone, Debug)]
struct Value {
    /// `None` = deleted.
    cursor: Option<Cursor>,
    pending: Option<Pending>,
    is_copy: bool,
    outputs: OutputIds,
}

/// A committed cursor, for a link.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeptCursor {
    /// Its name.
    pub name: CursorName,
    /// Its position. `None` if it has only a pending one.
    pub position: Option<i64>,
    /// The outputs of the position.
    pub outputs: OutputIds,
    /// The transaction of its pending position.
    pub open_transaction: Option<Transaction>,
    /// Whether a link or a restore has stored the position.
    pub is_copy: bool,
}

impl Machine for Cursors {
    type Answer = Infallible;

    const TABLE: &'static SharedTable = &SharedTable {
        label: "cursors",
        name: "the memory for cursors in a partition of `__cursors`",
        unit: "bytes",
        remedy: "remove some with `liftbridge-admin cursors delete` or `groups delete`; the stream has their names and owners",
    };
    const LOAD_TIMEOUT: Duration = Duration::from_secs(5);
    const FOLLOWS_LOG: bool = true;

    fn replay(&mut self, record: &Record) -> Result<(), String> {
        self.committed.take_in(record);
        Ok(())
    }

    /// Requests for the keys that the damage may concern are refused from now on.
    fn on_damage(&mut self, end: Offset) {
        self.committed.pass_damage(end);
    }

    fn effects(&mut self) -> &mut Effects<Infallible> {
        &mut self.effects
    }

    fn on_committed(&mut self) {
        let waiting = self.effects.records.iter();
        self.unwritten = waiting
            .filter_map(|record| {
                let (cursor, pending) = (Cursor::decode(&record.value), Pending::in_headers(&record.headers));
                let outputs = OutputIds::in_headers(&record.headers);
                Some((record.key.clone()?, Value { cursor, pending, is_copy: is_copy(&record.headers), outputs }))
            })
            .collect();
    }

    fn rewind(&mut self) -> bool {
        self.unwritten.clear();
        true
    }

    fn table_use(&self) -> TableUse {
        self.committed.table_use()
    }
}

impl KeepsPositions for Cursors {
    fn open_transactions(&self) -> Vec<Transaction> {
        self.committed.pending.values().map(|pending| pending.transaction).collect()
    }

    fn end_transaction(&mut self, marker: &Marker, written: &OutputIds, is_deleted: impl Fn(StreamId) -> bool) {
        let ended = self.committed.pending.keys().chain(self.unwritten.keys()).filter_map(|key| {
            let Pending { transaction, cursor } = self.pending(key)?;
            let commits = transaction.outcome_by(marker)? == Outcome::Commit;
            let cursor = if commits { cursor } else { self.newest(key).ok()? };
            let mut outputs = self.outputs_for(key, cursor);
            if commits && cursor.is_some() {
                outputs = outputs.with(written, &is_deleted);
            }
            Some((key.clone(), Value { cursor, pending: None, is_copy: false, outputs }))
        });
        for (key, value) in BTreeMap::from_iter(ended) {
            self.write(key, value, None);
        }
    }
}

impl Cursors {
    /// The machine of a partition without records.
    pub fn new(partition: PartitionId) -> Self {
        let (committed, unwritten, replaying, effects) = Default::default();
        Self { partition, committed, unwritten, replaying, effects }
    }

    /// Whether the cursor has a record that is not committed. Otherwise no answer about it depends on a commit.
    pub fn is_being_set(&self, name: &CursorName) -> bool {
        !self.unwritten.is_empty() && self.unwritten.contains_key(&name.key())
    }

    fn newest(&self, key: &Bytes) -> Result<Option<Cursor>, MaybeLost> {
        self.unwritten.get(key).map_or_else(|| self.committed.find(key), |value| Ok(value.cursor))
    }

    fn pending(&self, key: &Bytes) -> Option<Pending> {
        self.unwritten.get(key).map_or_else(|| self.committed.pending.get(key).copied(), |value| value.pending)
    }

    fn is_copy(&self, key: &Bytes) -> bool {
        self.unwritten.get(key).map_or_else(|| self.committed.is_copy(key), |value| value.is_copy)
    }

    /// The outputs that the next position of a cursor inherits. They end with the cursor, and with its stream.
    fn outputs_for(&self, key: &Bytes, next: Option<Cursor>) -> OutputIds {
        let Some(next) = next else { return OutputIds::default() };
        if matches!(self.newest(key), Ok(Some(present)) if !present.is_of(next.stream)) {
            return OutputIds::default();
        }
        self.unwritten.get(key).map_or_else(|| self.committed.outputs(key), |value| value.outputs.clone())
    }

    /// While a position is pending, only its producer uses the cursor. A member that began at the position before would
    /// repeat work that is about to be committed.
    fn check_turn(&self, key: &Bytes, own: Option<Transaction>) -> Result<(), CursorError> {
        let is_own = |Pending { transaction: held, .. }| {
            own.is_some_and(|own| own.producer.id == held.producer.id && own.serial >= held.serial)
        };
        self.pending(key).is_none_or(is_own).then_some(()).ok_or(CursorError::Late { partition: self.partition })
    }

    /// Makes the record that sets or deletes a cursor, if its owner has room.
    fn store(&mut self, key: Bytes, value: Value, client: Option<&Owner>) -> Result<(), CursorError> {
        if !self.committed.has_room(&key, client) {
            self.effects.refusals.push(Refused { table: Self::TABLE, owner: client.cloned() });
            return Err(CursorError::Full { partition: self.partition });
        }
        self.write(key, value, client);
        Ok(())
    }

    fn write(&mut self, key: Bytes, value: Value, client: Option<&Owner>) {
        let owner = self.committed.owner_of(&key).or(client);
        let mut record = message(key.clone(), value.cursor.map(Cursor::encode).unwrap_or_default(), owner);
        record.headers.extend(value.pending.map(Pending::header).into_iter().chain(value.is_copy.then(copy_header)));
        record.headers.extend(value.outputs.header());
        self.effects.records.push(record);
        self.unwritten.insert(key, value);
    }

    /// Whether this is the position of a consumer group that is being replayed: it was moved, and has not yet
    /// reached the end that the partition had then.
    pub fn is_replayed(&self, name: &CursorName) -> bool {
        matches!(self.newest(&name.key()), Ok(Some(Cursor { replay: Some(_), .. })))
    }

    /// Notes that a client asks for a position on this connection. It may be about to replay.
    pub fn note_asked(&mut self, name: &CursorName, connection_id: Option<ConnectionId>, context: &CursorContext<'_>) {
        if let Some(connection_id) = connection_id.filter(|_| self.is_replayed(name)) {
            self.replaying.note_asked(&name.key(), &connection_id, context.group.map(|group| group.epoch));
        }
    }

    /// The position of a cursor; -1 = none. `reader` is the group member that wants to read on from there, if it
    /// says so. It gets the newest position, which may [not be committed](Self::is_being_set) yet. Other clients get
    /// the committed one.
    ///
    /// # Errors
    /// If this broker does not know yet what the reader knows, or if the cursor's record may be damaged.
    pub fn find(
        &self,
        name: &CursorName,
        reader: Option<&GroupReader>,
        context: &CursorContext<'_>,
    ) -> Result<i64, CursorError> {
        // Without this check, the position could be one in an earlier stream of the same name.
        context.check_heard_of(reader.map(|reader| LogIndex::new(reader.epoch.get())))?;
        let key = name.key();
        self.check_turn(&key, None)?;
        if reader.is_none() && self.committed.pending.contains_key(&key) {
            return Err(CursorError::Late { partition: self.partition });
        }
        let found = if reader.is_some() { self.newest(&key) } else { self.committed.find(&key) };
        let found = found.map_err(|_| CursorError::DataLoss { partition: self.partition })?;
        Ok(found.filter(|cursor| cursor.is_of(context.stream)).map_or(-1, |cursor| cursor.position))
    }

    /// The ids of the consumer groups that have positions here, from the first one after `after`.
    pub fn groups(&self, after: &str) -> BTreeSet<String> {
        let groups = self.committed.keys().filter_map(partition_of_cursor_key).filter(|(group, _)| *group > after);
        groups.map(|(group, _)| group.to_owned()).collect()
    }

    /// The partitions in which the group has positions here, including those of deleted streams.
    pub fn places(&self, group: &str) -> BTreeSet<GroupPartition> {
        let places = self.committed.keys().filter_map(partition_of_cursor_key).filter(|(owner, _)| *owner == group);
        places.map(|(_, place)| place).collect()
    }

    /// The next message of each group in each partition. `id_of` finds the stream that has a name now.
    pub fn positions(
        &self,
        id_of: impl Fn(&str) -> Option<StreamId>,
    ) -> impl Iterator<Item = (String, GroupPartition, Offset)> {
        self.committed.entries().filter_map(move |(key, cursor)| {
            let (group, place) = partition_of_cursor_key(key)?;
            let is_present = cursor.is_of(Some(id_of(&place.stream)?));
            is_present.then(|| (group.to_owned(), place, next_behind(cursor.position)))
        })
    }

    /// All cursors in the streams that `id_of` finds, those of groups too.
    pub fn in_streams(&self, id_of: impl Fn(&str) -> Option<StreamId>) -> impl Iterator<Item = KeptCursor> {
        let only_pending = self.committed.pending.keys().filter(|key| self.committed.find(key) == Ok(None));
        let placed = self.committed.entries().map(|(key, stored)| (key, Some(stored)));
        placed.chain(only_pending.map(|key| (&key[..], None))).filter_map(move |(key, stored)| {
            let (cursor, stream, partition) = super::record::parts_of(key)?;
            let stream_id = id_of(stream)?;
            let counts = |cursor: &Cursor| cursor.is_of(Some(stream_id));
            let stored = stored.filter(counts);
            let pending = self.committed.pending.get(key).filter(|pending| pending.cursor.as_ref().is_none_or(counts));
            if stored.is_none() && pending.is_none() {
                return None;
            }
            Some(KeptCursor {
                name: CursorName { cursor: cursor.to_owned(), stream: stream.to_owned(), partition },
                position: stored.map(|stored| stored.position),
                outputs: if stored.is_some() { self.committed.outputs(key) } else { OutputIds::default() },
                open_transaction: pending.map(|pending| pending.transaction),
                is_copy: self.committed.is_copy(key),
            })
        })
    }

    /// Sets a cursor. `extent` is the end of the partition that the position is in, from its leader; `None` = the
    /// leader did not answer. This partition has joined the `transaction` of the request.
    ///
    /// # Errors
    /// If the cursor cannot be set, or not by this client.
    pub fn set(
        &mut self,
        set: &SetCursor,
        transaction: Option<Transaction>,
        extent: Option<&PartitionExtent>,
        context: &CursorContext<'_>,
    ) -> Result<(), CursorError> {
        let SetCursor { name, position, stream: read, reset, member, connection_id, owner, copy, .. } = set;
        let named = [read.map(StreamId::get), member.as_ref().map(|member| member.epoch.get())];
        context.check_heard_of(named.into_iter().flatten().max().map(LogIndex::new))?;
        // A client that has read a deleted stream cannot set a position in the new stream of that name.
        let is_unheard_of = |member: &GroupReader| context.stream.is_some_and(|stream| !member.has_heard_of(stream));
        if read.is_some_and(|read| context.stream != Some(read)) || member.as_ref().is_some_and(is_unheard_of) {
            return transaction.map_or(Ok(()), |_| Err(group_position::stays(set)));
        }
        let key = name.key();
        self.check_turn(&key, transaction)?;
        let found = self.newest(&key);
        let is_nowhere = matches!(found, Ok(None));
        let stored = found.ok().flatten();
        let present = stored.filter(|cursor| cursor.is_of(context.stream));
        let (was_copy, is_copy) = (self.is_copy(&key), copy.is_some());
        if present.is_some() && !was_copy && copy.as_ref().is_some_and(|copy| !copy.terms.replaces_own) {
            return Ok(());
        }
        let next = match group_of_cursor(&name.cursor) {
            Some(group) => {
                let is_replayed = present.is_some_and(|present| present.replay.is_some());
                let is_read = extent.is_some_and(|extent| extent.given.is_some());
                let is_known = |connection_id| !is_replayed || self.replaying.is_known(&key, connection_id, is_read);
                let is_known = *reset || member.is_some() || connection_id.as_ref().is_none_or(is_known);
                group_position::follow(group, set, stored, extent, is_known, context)?
            }
            None => Some(Cursor { position: *position, stream: context.stream, replay: None }),
        };
        if let Some(transaction) = transaction {
            let cursor = found.map_err(|_| CursorError::DataLoss { partition: self.partition })?;
            let next = group_position::in_transaction(set, present, next, context)?;
            let pending = Some(Pending { transaction, cursor: (*position != -1).then_some(next) });
            let outputs = self.outputs_for(&key, cursor);
            return self.store(key, Value { cursor, pending, is_copy, outputs }, owner.as_ref());
        }
        let Some(next) = next else { return Ok(()) };
        let cursor = (*position != -1).then_some(next);
        let inherited = self.outputs_for(&key, cursor);
        let outputs = match copy {
            Some(copy) if cursor.is_some() => inherited.clone().with_copied(&copy.outputs),
            _ => inherited.clone(),
        };
        let is_there = present.is_some_and(|at| at.position == next.position && at.replay == next.replay);
        if (is_there && was_copy == is_copy && outputs == inherited) || (cursor.is_none() && is_nowhere) {
            return Ok(());
        }
        self.store(key.clone(), Value { cursor, pending: None, is_copy, outputs }, owner.as_ref())?;
        match connection_id.as_ref().filter(|_| next.replay.is_some_and(|replay| !replay.begins)) {
            Some(connection_id) => self.replaying.note_committed(&key, connection_id),
            None => self.replaying.forget(&key),
        }
        Ok(())
    }

    /// Stores the message at which a consumer group begins to read a partition, and returns it. From then on, commits
    /// of existing clients count for the group, and a member that takes over begins where this one began.
    ///
    /// # Errors
    /// If the group's stored position may be damaged, or there is no room for a new one.
    pub fn begin_reading(&mut self, name: &CursorName, beginning: &PositionCorrection) -> Result<Offset, CursorError> {
        let PositionCorrection { log_end, goes_on_at, stream, ref owner, .. } = *beginning;
        let key = name.key();
        self.check_turn(&key, None)?;
        let present = self.newest(&key).map_err(|_| CursorError::DataLoss { partition: self.partition })?;
        let present = present.filter(|cursor| cursor.is_of(Some(stream)));
        let can_be = |present: &Cursor| log_end.is_none_or(|log_end| next_behind(present.position) <= log_end);
        let (position, replay) = match present.filter(can_be) {
            Some(Cursor { position, replay: Some(replay @ Replay { begins: true, .. }), .. }) => {
                (position, Some(replay))
            }
            Some(present) => return Ok(next_behind(present.position)),
            None => (position_before(goes_on_at), None),
        };
        let replay = replay.map(|replay| Replay { begins: false, ..replay });
        let cursor = Some(Cursor { position, stream: Some(stream), replay });
        let outputs = self.outputs_for(&key, cursor);
        self.store(key, Value { cursor, pending: None, is_copy: false, outputs }, owner.as_ref())?;
        Ok(next_behind(position))
    }
}

impl CursorContext<'_> {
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
