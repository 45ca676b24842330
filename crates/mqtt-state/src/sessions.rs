//! The machine of one partition of `__mqtt`: which connection has each session, when its will is due, and when it
//! expires.

mod entry;
mod indexes;
mod records;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use liftbridge_commitlog::Record;
use liftbridge_coordinator::{Effects, Machine, Millis, SharedTable, TableUse};

use crate::calls::{
    CloseSession, LISTED_MAX, MqttAnswer, MqttError, OpenSession, SessionList, SessionRequest, WillChoice,
};
use crate::changes::SessionChanges;
use crate::message::{RoutedMessage, SessionKey};
use crate::session::{ConnectionId, ServerRun, SessionState};
use crate::stored::{PartKey, SessionRecord};
use crate::table::{EXPIRED_AT_ONCE_MAX, Table, TableRecord};
pub use entry::SessionEntry;
use indexes::Indexes;
use records::Row;
pub use records::SessionFormat;

/// A will that has to be published.
#[derive(Clone, Debug)]
pub struct DueWill {
    /// The connection that has left it. Its message id follows from that, so the next leader stores no second copy.
    pub connection: ConnectionId,
    /// The message.
    pub will: RoutedMessage,
}

/// The sessions of one partition.
#[derive(Debug, Default)]
pub struct Sessions {
    table: Table<SessionRecord>,
    rows: BTreeMap<SessionKey, Box<Row>>,
    format: SessionFormat,
    indexes: Indexes,
    /// The entry of the index at which the next search for due wills begins.
    next_will: (Millis, SessionKey),
    /// The sessions whose clients have tried to connect while their will was due.
    returning: BTreeSet<SessionKey>,
    now: Millis,
}

impl Machine for Sessions {
    type Answer = ();
    const TABLE: &'static SharedTable = SessionRecord::MEMORY;
    const LOAD_TIMEOUT: Duration = Duration::from_secs(2);
    const FOLLOWS_LOG: bool = false;
    const NEEDS_ALL_RECORDS: bool = true;
    const NEEDS_ORDER: bool = true;

    fn replay(&mut self, record: &Record) -> Result<(), String> {
        self.table.replay(record)
    }

    fn begin(&mut self, now: Millis) {
        self.now = now;
        for row in Row::load_all(&mut self.table) {
            if let Some(older) = self.unlink(row.session.key()) {
                older.delete(&mut self.table);
            }
            self.link(Box::new(row));
        }
    }

    fn pass_time(&mut self, now: Millis) {
        self.now = now;
        let expired = self.indexes.expiries.iter().take_while(|(time, _)| *time <= now).take(EXPIRED_AT_ONCE_MAX);
        for (_, key) in Vec::from_iter(expired.cloned()) {
            self.change(&key, SessionEntry::end);
        }
    }

    fn deadline(&self) -> Option<Millis> {
        self.indexes.expiries.first().map(|(time, _)| *time)
    }

    fn effects(&mut self) -> &mut Effects<()> {
        &mut self.table.effects
    }

    fn table_use(&self) -> TableUse {
        self.table.table_use()
    }
}

impl Sessions {
    /// Sets how it writes from now on.
    pub fn set_format(&mut self, format: SessionFormat) {
        self.format = format;
    }

    /// Carries out a request.
    ///
    /// # Errors
    /// See [`MqttError`].
    pub fn handle(&mut self, request: SessionRequest) -> Result<MqttAnswer, MqttError> {
        match request {
            SessionRequest::Open(open) => return self.open(open),
            SessionRequest::Save { connection, sequence, state } => {
                let changes = self.held_by(&connection)?.changes_to(&state);
                self.save(&connection, sequence, changes)?;
            }
            SessionRequest::SaveChanges { connection, sequence, changes } => {
                self.save(&connection, sequence, changes)?
            }
            SessionRequest::MayPublish(key, connection) => {
                let session = self.get(&key).filter(|session| session.opened.connection == connection);
                session.filter(|it| it.connection().is_some() || it.will().is_some()).ok_or(MqttError::Fenced)?;
            }
            SessionRequest::Close(CloseSession { connection, save, expiry_seconds, will }) => {
                let save = self.held_by(&connection)?.changes_to(&save);
                self.close(CloseSession { connection, save, expiry_seconds, will })?;
            }
            SessionRequest::CloseWithChanges(close) => self.close(close)?,
            SessionRequest::ConnectionsOf(server) => {
                return Ok(MqttAnswer::Connections(self.indexes.connections_of(&server).collect()));
            }
            SessionRequest::Abandon(connections) => connections.iter().for_each(|it| self.abandon(it)),
            SessionRequest::Kick(key) => {
                let connection = self.get(&key).ok_or(MqttError::NotFound)?.connection().cloned();
                self.change(&key, SessionEntry::end);
                return Ok(connection.map_or(MqttAnswer::Done, MqttAnswer::Held));
            }
            SessionRequest::List(text) => return Ok(MqttAnswer::Sessions(self.list(&text))),
            SessionRequest::SharedFilters => {
                return Ok(MqttAnswer::Filters(self.indexes.member_counts.keys().cloned().collect()));
            }
            SessionRequest::Restore(open, state) => self.restore(open, state)?,
        }
        Ok(MqttAnswer::Done)
    }

    /// All sessions.
    pub fn all(&self) -> impl Iterator<Item = &SessionEntry> {
        self.rows.values().map(|row| &row.session)
    }

    /// The servers that have connections.
    pub fn servers(&self) -> Vec<ServerRun> {
        self.indexes.connected.keys().cloned().collect()
    }

    /// Counts some connections of a dead server as broken. Call it until the server has none.
    pub fn on_server_lost(&mut self, server: &ServerRun) {
        for number in Vec::from_iter(self.indexes.connections_of(server).take(EXPIRED_AT_ONCE_MAX)) {
            self.abandon(&ConnectionId { server: server.clone(), number });
        }
    }

    /// Some wills that are due, except those that are `begun`. Each call goes on after the one before, so wills that
    /// keep failing hold up no others.
    pub fn next_wills(&mut self, count_max: usize, begun: &BTreeSet<ConnectionId>) -> Vec<DueWill> {
        let is_due = |(time, _): &&(Millis, SessionKey)| *time <= self.now;
        let first = std::mem::take(&mut self.next_will);
        let later = self.indexes.wills.range(&first..).take_while(is_due);
        let mut due = Vec::new();
        for entry @ (_, key) in later.chain(self.indexes.wills.range(..&first).take_while(is_due)) {
            if due.len() == count_max {
                self.next_will = entry.clone();
                break;
            }
            if let Some(session) = self.get(key).filter(|session| !begun.contains(&session.opened.connection))
                && let Some(will) = session.will()
            {
                due.push(DueWill { connection: session.opened.connection.clone(), will: will.clone() });
            }
        }
        due
    }

    /// Whether the client of a will is back, and cannot connect because of it.
    pub fn keeps_client_out(&self, due: &DueWill) -> bool {
        self.returning.contains(&due.will.publisher)
    }

    /// Forgets a will that is committed, or that its stream will never take.
    pub fn on_will_done(&mut self, DueWill { connection, will }: &DueWill) {
        if self.get(&will.publisher).is_some_and(|session| session.opened.connection == *connection) {
            self.returning.remove(&will.publisher);
            self.change(&will.publisher, |session, _| session.remove(&PartKey::Will));
        }
    }

    fn open(&mut self, open: OpenSession) -> Result<MqttAnswer, MqttError> {
        if let Some(session) = self.get(&open.key) {
            match session.connection() {
                // The first answer was lost.
                Some(holder) if *holder == open.connection => return Ok(session.answer_to_open()),
                Some(holder) if Some(holder) != open.replaces.as_ref() => return Ok(MqttAnswer::Held(holder.clone())),
                Some(_) => self.change(&open.key, SessionEntry::disconnect),
                None => {}
            }
        }
        // An expired session stays until its will is stored. Ending it again would cost a write for each attempt.
        let must_end = |session: &SessionEntry| match session.is_expired(self.now) {
            true => session.will().is_none(),
            false => open.clean_start,
        };
        if self.get(&open.key).is_some_and(must_end) {
            self.change(&open.key, SessionEntry::end);
        }
        let before = self.get(&open.key);
        // Otherwise a device's "offline" could follow its next "online".
        if before.and_then(SessionEntry::will_due_at).is_some_and(|time| time <= self.now) {
            self.returning.insert(open.key);
            return Err(MqttError::unavailable("the will of the client's last connection is not stored yet"));
        }
        let growth = growth_by(&open, before);
        let is_resumed = before.is_some();
        self.table.check_room(open.owner.as_ref(), growth)?;
        let mut row = self.unlink(&open.key).unwrap_or_else(|| Box::new(Row::new(&mut self.table)));
        row.session.is_resumed = is_resumed;
        row.session.connect(open);
        let answer = row.session.answer_to_open();
        self.put(row);
        Ok(answer)
    }

    fn save(&mut self, connection: &ConnectionId, sequence: u64, changes: SessionChanges) -> Result<(), MqttError> {
        let before = self.held_by(connection)?;
        // The last save is applied again, because a crash may have cut off its end.
        if sequence < before.sequence() {
            return Ok(());
        }
        let key = before.key().clone();
        let owner = before.opened.owner.clone();
        // A full table still takes acks and positions. Otherwise clients would get their messages again.
        let growth = before.growth_by_filters(&changes);
        self.table.check_room(owner.as_ref(), growth)?;
        self.change(&key, |session, _| {
            session.apply(changes);
            session.set_sequence(sequence);
        });
        Ok(())
    }

    fn close(&mut self, close: CloseSession<SessionChanges>) -> Result<(), MqttError> {
        let key = self.held_by(&close.connection)?.key().clone();
        self.change(&key, |session, now| {
            session.apply(close.save);
            session.opened.expiry_seconds = close.expiry_seconds;
            if close.will == WillChoice::Discard {
                session.remove(&PartKey::Will);
            }
            session.disconnect(now);
        });
        Ok(())
    }

    fn abandon(&mut self, connection: &ConnectionId) {
        if let Some(key) = self.indexes.session_of(connection).cloned() {
            self.change(&key, SessionEntry::disconnect);
        }
    }

    fn restore(&mut self, open: OpenSession, mut state: SessionState) -> Result<(), MqttError> {
        let Some(existing) = self.get(&open.key) else {
            state.is_from_backup = true;
            let mut session = SessionEntry::default();
            session.connect(OpenSession { will: None, ..open });
            session.apply(session.changes_to(&state));
            session.disconnect(self.now);
            self.table.check_room(session.opened.owner.as_ref(), session.memory_bytes())?;
            let mut row = Box::new(Row::new(&mut self.table));
            row.session = session;
            self.put(row);
            return Ok(());
        };
        // Its client has given up the session of the backup.
        if existing.opened.expiry_seconds == 0 {
            return Ok(());
        }
        // The existing session keeps its own packet ids, so it gets these messages as new ones.
        state.rewind_to_unacknowledged();
        let present = existing.state();
        state.positions.extend(&present.positions);
        if state.positions == present.positions && present.is_from_backup {
            return Ok(());
        }
        let changes =
            existing.changes_to(&SessionState { positions: state.positions, is_from_backup: true, ..present });
        self.change(&open.key, |session, now| {
            session.apply(changes);
            // Its connection does not know these positions. So the client has to connect again.
            if session.connection().is_some() {
                session.disconnect(now);
            }
        });
        Ok(())
    }

    fn list(&self, text: &str) -> SessionList {
        let is_wanted = |key: &SessionKey| key.user.iter().chain([&key.client_id]).any(|name| name.contains(text));
        let mut found = Vec::from_iter(self.all().filter(|session| is_wanted(session.key())));
        found.sort_by_cached_key(|session| (!session.has_trouble(), !session.has_missed()));
        let sessions = found.iter().take(LISTED_MAX).map(|session| session.summary(self.now)).collect();
        SessionList { sessions, count: found.len() as u64 }
    }

    fn get(&self, key: &SessionKey) -> Option<&SessionEntry> {
        self.rows.get(key).map(|row| &row.session)
    }

    fn held_by(&self, connection: &ConnectionId) -> Result<&SessionEntry, MqttError> {
        self.indexes.session_of(connection).and_then(|key| self.get(key)).ok_or(MqttError::Fenced)
    }

    fn change(&mut self, key: &SessionKey, change: impl FnOnce(&mut SessionEntry, Millis)) {
        if let Some(mut row) = self.unlink(key) {
            change(&mut row.session, self.now);
            self.put(row);
        }
    }

    /// Stores a session, or deletes it if it has expired and owes no will.
    fn put(&mut self, mut row: Box<Row>) {
        if row.session.is_expired(self.now) && row.session.will().is_none() {
            row.delete(&mut self.table);
        } else {
            row.write(&mut self.table, self.format);
            self.link(row);
        }
    }

    fn link(&mut self, row: Box<Row>) {
        self.indexes.add(&row.session);
        self.table.holdings.add(row.session.opened.owner.as_ref(), row.session.memory_bytes());
        self.rows.insert(row.session.key().clone(), row);
    }

    fn unlink(&mut self, key: &SessionKey) -> Option<Box<Row>> {
        let row = self.rows.remove(key)?;
        self.indexes.remove(&row.session);
        self.table.holdings.remove(row.session.opened.owner.as_ref(), row.session.memory_bytes());
        Some(row)
    }
}

/// By how much a CONNECT lets the share of its owner grow.
fn growth_by(open: &OpenSession, before: Option<&SessionEntry>) -> u64 {
    let bytes_of = |will: Option<&RoutedMessage>| will.map_or(0, |will| will.message.memory_bytes() as u64);
    let will_bytes = bytes_of(open.will.as_deref());
    match before {
        None => SessionEntry::memory_bytes_without_parts(&open.key) + will_bytes,
        Some(before) if before.opened.owner == open.owner => will_bytes.saturating_sub(bytes_of(before.will())),
        Some(before) => before.memory_bytes() - bytes_of(before.will()) + will_bytes,
    }
}
