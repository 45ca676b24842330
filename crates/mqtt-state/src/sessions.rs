//! The machine of one partition of `__mqtt`: which connection has each session, when its will is due, and when it
//! expires.

mod indexes;
mod stored_session;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::time::Duration;

use liftbridge_commitlog::Record;
use liftbridge_coordinator::{Effects, Machine, Millis, SharedTable, TableUse};

use crate::calls::{
    CloseSession, LISTED_MAX, MqttAnswer, MqttError, OpenSession, SessionList, SessionRequest, WillChoice,
};
use crate::message::{RoutedMessage, SessionKey};
use crate::session::{ConnectionId, ServerRun, SessionState};
use crate::table::{EXPIRED_AT_ONCE_MAX, Entry, Table};
use indexes::Indexes;
pub use stored_session::StoredSession;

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
    table: Table<StoredSession>,
    indexes: Indexes,
    /// The entry of the index at which the next search for due wills begins.
    next_will: (Millis, SessionKey),
    /// The sessions whose clients have tried to connect while their will was due.
    returning: BTreeSet<SessionKey>,
    now: Millis,
}

impl Machine for Sessions {
    type Answer = ();
    const TABLE: &'static SharedTable = StoredSession::MEMORY;
    const LOAD_TIMEOUT: Duration = Duration::from_secs(2);
    const FOLLOWS_LOG: bool = false;
    const NEEDS_ALL_RECORDS: bool = true;
    const NEEDS_ORDER: bool = true;

    fn replay(&mut self, record: &Record) -> Result<(), String> {
        self.table.replay(record)
    }

    fn begin(&mut self, now: Millis) {
        self.now = now;
        self.table.begin();
        self.table.range(..).for_each(|session| self.indexes.add(session));
    }

    fn pass_time(&mut self, now: Millis) {
        self.now = now;
        let expired = self.indexes.expiries.iter().take_while(|(time, _)| *time <= now).take(EXPIRED_AT_ONCE_MAX);
        for (_, key) in Vec::from_iter(expired.cloned()) {
            self.change(&key, StoredSession::end);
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
    /// Carries out a request.
    ///
    /// # Errors
    /// See [`MqttError`].
    pub fn handle(&mut self, request: SessionRequest) -> Result<MqttAnswer, MqttError> {
        match request {
            SessionRequest::Open(open) => return self.open(open),
            SessionRequest::Save { connection, sequence, state } => self.save(&connection, sequence, state)?,
            SessionRequest::MayPublish(key, connection) => {
                let session = self.table.get(&key).filter(|session| session.opened.connection == connection);
                session.filter(|it| it.connection().is_some() || it.opened.will.is_some()).ok_or(MqttError::Fenced)?;
            }
            SessionRequest::Close(close) => self.close(close)?,
            SessionRequest::ConnectionsOf(server) => {
                return Ok(MqttAnswer::Connections(self.indexes.connections_of(&server).collect()));
            }
            SessionRequest::Abandon(connections) => connections.iter().for_each(|it| self.abandon(it)),
            SessionRequest::Kick(key) => {
                let connection = self.table.get(&key).ok_or(MqttError::NotFound)?.connection().cloned();
                self.change(&key, StoredSession::end);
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
    pub fn all(&self) -> impl Iterator<Item = &StoredSession> {
        self.table.range(..)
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
            if let Some(OpenSession { connection, will: Some(will), .. }) = self.table.get(key).map(|it| &it.opened)
                && !begun.contains(connection)
            {
                due.push(DueWill { connection: connection.clone(), will: RoutedMessage::clone(will) });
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
        if self.table.get(&will.publisher).is_some_and(|session| session.opened.connection == *connection) {
            self.returning.remove(&will.publisher);
            self.change(&will.publisher, |session, _| session.opened.will = None);
        }
    }

    fn open(&mut self, open: OpenSession) -> Result<MqttAnswer, MqttError> {
        if let Some(session) = self.table.get(&open.key) {
            match session.connection() {
                // The first answer was lost.
                Some(holder) if *holder == open.connection => return Ok(session.answer_to_open()),
                Some(holder) if Some(holder) != open.replaces.as_ref() => return Ok(MqttAnswer::Held(holder.clone())),
                Some(_) => self.change(&open.key, StoredSession::disconnect),
                None => {}
            }
        }
        // An expired session stays until its will is stored. Ending it again would cost a write for each attempt.
        let must_end = |session: &StoredSession| match session.is_expired(self.now) {
            true => session.opened.will.is_none(),
            false => open.clean_start,
        };
        if self.table.get(&open.key).is_some_and(must_end) {
            self.change(&open.key, StoredSession::end);
        }
        let before = self.table.get(&open.key);
        // Otherwise a device's "offline" could follow its next "online".
        if before.and_then(StoredSession::will_due_at).is_some_and(|time| time <= self.now) {
            self.returning.insert(open.key);
            return Err(MqttError::unavailable("the will of the client's last connection is not stored yet"));
        }
        let session = StoredSession::new(open, before.map(|before| before.state.clone()));
        self.table.check_room(&session)?;
        let answer = session.answer_to_open();
        self.put(session);
        Ok(answer)
    }

    fn save(&mut self, connection: &ConnectionId, sequence: u64, state: SessionState) -> Result<(), MqttError> {
        let before = self.held_by(connection)?;
        if sequence > before.sequence {
            // A full table still takes acks and positions. Otherwise clients would get their messages again.
            let has_more_filters = state.filter_bytes() > before.state.filter_bytes();
            let session = StoredSession { opened: before.opened.clone(), state, sequence, ..*before };
            if has_more_filters {
                self.table.check_room(&session)?;
            }
            self.put(session);
        }
        Ok(())
    }

    fn close(
        &mut self,
        CloseSession { connection, state, expiry_seconds, will }: CloseSession,
    ) -> Result<(), MqttError> {
        let before = self.held_by(&connection)?;
        let mut session = StoredSession { opened: before.opened.clone(), state, ..*before };
        session.opened.expiry_seconds = expiry_seconds;
        session.opened.will.take_if(|_| will == WillChoice::Discard);
        session.disconnect(self.now);
        self.put(session);
        Ok(())
    }

    fn abandon(&mut self, connection: &ConnectionId) {
        if let Some(key) = self.indexes.session_of(connection).cloned() {
            self.change(&key, StoredSession::disconnect);
        }
    }

    fn restore(&mut self, open: OpenSession, mut state: SessionState) -> Result<(), MqttError> {
        state.is_from_backup = true;
        if let Some(existing) = self.table.get(&open.key) {
            // Its client has given up the session of the backup.
            if existing.opened.expiry_seconds == 0 {
                return Ok(());
            }
            // The existing session keeps its own packet ids, so it gets these messages as new ones.
            state.rewind_to_unacknowledged();
            self.change(&open.key, |session, now| {
                state.positions.extend(&session.state.positions);
                // The next save of its connection would overwrite the positions. So the client has to connect again.
                let is_changed = state.positions != session.state.positions || !session.state.is_from_backup;
                if session.connection().is_some() && is_changed {
                    session.disconnect(now);
                }
                session.state.positions = state.positions;
                session.state.is_from_backup = true;
            });
        } else {
            let mut session = StoredSession::new(OpenSession { will: None, ..open }, Some(state));
            session.disconnect(self.now);
            self.table.check_room(&session)?;
            self.put(session);
        }
        Ok(())
    }

    fn list(&self, text: &str) -> SessionList {
        let is_wanted = |key: &SessionKey| key.user.iter().chain([&key.client_id]).any(|name| name.contains(text));
        let mut found = Vec::from_iter(self.all().filter(|session| is_wanted(session.key())));
        found.sort_by_key(|session| (session.state.trouble.is_none(), session.state.missed == 0));
        let sessions = found.iter().take(LISTED_MAX).map(|session| session.summary(self.now)).collect();
        SessionList { sessions, count: found.len() as u64 }
    }

    fn held_by(&self, connection: &ConnectionId) -> Result<&StoredSession, MqttError> {
        self.indexes.session_of(connection).and_then(|key| self.table.get(key)).ok_or(MqttError::Fenced)
    }

    fn change(&mut self, key: &SessionKey, change: impl FnOnce(&mut StoredSession, Millis)) {
        if let Some(mut session) = self.table.get(key).cloned() {
            change(&mut session, self.now);
            self.put(session);
        }
    }

    /// Stores a session, or deletes it if it has expired and owes no will.
    fn put(&mut self, session: StoredSession) {
        if let Some(before) = self.table.get(session.key()) {
            self.indexes.remove(before);
        }
        if session.is_expired(self.now) && session.opened.will.is_none() {
            self.table.remove(session.key());
        } else {
            self.indexes.add(&session);
            self.table.put(session);
        }
    }
}
