//! Turns sessions into records and back.

use std::collections::BTreeMap;

use bytes::Bytes;
use liftbridge_coordinator::{SharedTable, Slot};

use super::entry::SessionEntry;
use crate::calls::OpenSession;
use crate::encoding::DecodeError;
use crate::stored::{Head, PartKey, PartRecord, SessionRecord, WholeSession, checksum_of};
use crate::table::{Table, TableRecord};

/// How a table writes its sessions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SessionFormat {
    /// As one record each, which release 0.1.3 can read.
    #[default]
    Whole,
    /// In parts. A whole session is split at its next change.
    Parts,
}

impl TableRecord for SessionRecord {
    const MEMORY: &'static SharedTable = &SharedTable {
        label: "mqtt_sessions",
        name: "the memory for MQTT sessions",
        unit: "bytes",
        remedy: "end unused sessions with `mqtt kick`, or lower `mqtt.session.expiry.max`",
    };
    const TABLE_BYTES_MAX: u64 = 64 << 20;

    fn from_bytes(bytes: &[u8]) -> Result<Self, DecodeError> {
        Self::decode(bytes)
    }

    fn to_bytes(&self) -> Bytes {
        self.encode()
    }
}

/// A session with the keys of its records.
#[derive(Debug)]
pub(super) struct Row {
    pub(super) session: SessionEntry,
    head_slot: Slot,
    /// The head as the log has it. `None` if the session is stored as a whole, or not yet.
    head: Option<Box<Head>>,
    part_slots: BTreeMap<PartKey, Slot>,
}

impl Row {
    pub(super) fn new(table: &mut Table<SessionRecord>) -> Self {
        Self::at(table.new_slot(), SessionEntry::default(), None)
    }

    fn at(head_slot: Slot, session: SessionEntry, head: Option<Box<Head>>) -> Self {
        Self { session, head_slot, head, part_slots: BTreeMap::new() }
    }

    /// The sessions of a replayed log, the newest last. A crash can leave parts without a head, which are deleted.
    pub(super) fn load_all(table: &mut Table<SessionRecord>) -> Vec<Self> {
        let mut rows = Vec::new();
        let mut parts = Vec::new();
        for (slot, record) in table.take_replayed() {
            match record {
                SessionRecord::Whole(whole) => rows.push(Self::at(slot, entry_of_whole(*whole), None)),
                SessionRecord::Head(head) => rows.push(Self::at(slot, entry_of_head(Head::clone(&head)), Some(head))),
                SessionRecord::Part(part) => parts.push((slot, part)),
            }
        }
        let with_head = rows.iter_mut().filter(|row| row.head.is_some());
        let mut by_head =
            BTreeMap::from_iter(with_head.map(|row| ((row.head_slot, checksum_of(row.session.key())), row)));
        for (slot, PartRecord { head, checksum, part }) in parts {
            let Some(row) = by_head.get_mut(&(head, checksum)) else {
                table.delete(slot);
                continue;
            };
            if let Some(older) = row.part_slots.insert(part.key(), slot) {
                table.delete(older);
            }
            row.session.put(part);
        }
        rows.iter_mut().for_each(|row| row.session.changed.clear());
        rows
    }

    /// Writes what has changed. The head comes last, so that it never counts on a part that a crash has cut off.
    pub(super) fn write(&mut self, table: &mut Table<SessionRecord>, format: SessionFormat) {
        let mut changed = std::mem::take(&mut self.session.changed);
        if self.head.is_none() {
            if format == SessionFormat::Whole {
                return table.write(self.head_slot, &SessionRecord::Whole(Box::new(self.whole(table))));
            }
            changed.extend(self.session.part_keys().cloned());
        }
        let checksum = checksum_of(self.session.key());
        for key in &changed {
            let Some(part) = self.session.part(key).cloned() else { continue };
            let slot = *self.part_slots.entry(key.clone()).or_insert_with(|| table.new_slot());
            table.write(slot, &SessionRecord::Part(PartRecord { head: self.head_slot, checksum, part }));
        }
        for key in changed.iter().rev().filter(|key| self.session.part(key).is_none()) {
            if let Some(slot) = self.part_slots.remove(key) {
                table.delete(slot);
            }
        }
        let head = Box::new(self.present_head(table));
        if self.head.as_ref() != Some(&head) {
            table.write(self.head_slot, &SessionRecord::Head(head.clone()));
            self.head = Some(head);
        }
    }

    /// The head goes first, so that a crash leaves no half of a session.
    pub(super) fn delete(self, table: &mut Table<SessionRecord>) {
        table.delete(self.head_slot);
        self.part_slots.into_values().for_each(|slot| table.delete(slot));
    }

    fn present_head(&self, table: &Table<SessionRecord>) -> Head {
        let SessionEntry { opened, is_resumed, disconnected_at, .. } = &self.session;
        Head {
            key: opened.key.clone(),
            owner: opened.owner.clone(),
            connection: opened.connection.clone(),
            replaces: opened.replaces.clone(),
            expiry_seconds: opened.expiry_seconds,
            will_delay_seconds: opened.will_delay_seconds,
            is_resumed: *is_resumed,
            disconnected_at: disconnected_at.map(|time| table.wall_time(time)),
        }
    }

    fn whole(&self, table: &Table<SessionRecord>) -> WholeSession {
        let session = &self.session;
        WholeSession {
            opened: OpenSession { will: session.will().cloned().map(Box::new), ..session.opened.clone() },
            state: session.state().into(),
            is_resumed: session.is_resumed,
            sequence: session.sequence(),
            disconnected_at: session.disconnected_at.map(|time| table.wall_time(time)),
        }
    }
}

fn entry_of_whole(whole: WholeSession) -> SessionEntry {
    let mut session = SessionEntry::default();
    session.connect(whole.opened);
    session.apply(session.changes_to(&whole.state.into()));
    session.set_sequence(whole.sequence);
    session.is_resumed = whole.is_resumed;
    session.disconnected_at = whole.disconnected_at;
    session
}

fn entry_of_head(head: Head) -> SessionEntry {
    let Head { key, owner, connection, replaces, expiry_seconds, will_delay_seconds, is_resumed, disconnected_at } =
        head;
    let mut session = SessionEntry::default();
    session.opened =
        OpenSession { key, owner, connection, replaces, expiry_seconds, will_delay_seconds, ..OpenSession::default() };
    session.is_resumed = is_resumed;
    session.disconnected_at = disconnected_at;
    session
}
