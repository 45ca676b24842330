//! Tells which connections belong to members that replay a consumer group after it was moved. Pure.
//!
//! Existing clients do not say which member commits. But before a member begins to read, it asks for the group's
//! position, on the connection on which it commits later. Worked example: a group is at 90 when its only member
//! freezes, with a commit of 95 on its way. The group is moved back to 10. Another consumer begins there. It was
//! sent everything up to 100 and is busy with 12. The frozen member wakes up and commits 95. The new member could
//! have processed 95 as well, and the commit would skip most of the replay. But no client has asked for the
//! position on the frozen member's connection since the move, so the commit is refused.
//!
//! A member that replays may lose its connection, and go on committing on another one without asking again. A new
//! leader of the cursors does not know the connections, either. So if a member reads the partition and none of the
//! open connections is known to be its own, the next connection that commits is taken for it. A client that asks
//! several times and commits nothing only observes, as monitors do, and does not count. Members ask again, too, but
//! only after their group has changed.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use liftbridge_types::GroupEpoch;

/// How many connections are remembered for one position. The latest ones are kept.
const CONNECTIONS_MAX: usize = 256;

/// The connection of a request.
#[derive(Clone, Debug)]
pub struct ConnectionId {
    /// The number of the connection. No other connection has had it.
    connection: u64,
    /// Cannot be upgraded after the connection is closed.
    open: Weak<()>,
}

impl ConnectionId {
    /// The connection of this number. It counts as open for as long as the caller keeps `open`.
    pub fn new(connection: u64, open: &Arc<()>) -> Self {
        Self { connection, open: Arc::downgrade(open) }
    }

    fn is_open(&self) -> bool {
        self.open.strong_count() > 0
    }
}

/// The connections of members that replay, by the key of the cursor.
#[derive(Debug, Default)]
pub(super) struct Replaying(HashMap<Bytes, Vec<Known>>);

#[derive(Debug)]
struct Known {
    connection_id: ConnectionId,
    part: Part,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Part {
    /// The client has asked for the position once in this epoch of the group. `None` = the group had no members
    /// then.
    Asks(Option<GroupEpoch>),
    /// The client has asked again in the same epoch and has committed nothing, so it only observes.
    LooksOn(Option<GroupEpoch>),
    /// The client has committed.
    Commits,
}

impl Replaying {
    /// Forgets the connections for this cursor. Call it when the group is moved, and when the replay is over.
    pub(super) fn forget(&mut self, key: &Bytes) {
        self.0.remove(key);
    }

    /// Notes that a client asks for the group's position on this connection, and may be about to read. `epoch` is
    /// the epoch of the group; `None` = it has no members.
    pub(super) fn note_asked(&mut self, key: &Bytes, by: &ConnectionId, epoch: Option<GroupEpoch>) {
        let known = self.0.get(key).into_iter().flatten().find(|one| one.connection_id.connection == by.connection);
        let part = match known.map(|known| known.part) {
            Some(Part::Commits) => Part::Commits,
            Some(Part::Asks(before) | Part::LooksOn(before)) if before == epoch => Part::LooksOn(epoch),
            _ => Part::Asks(epoch),
        };
        self.note(key, by, part);
    }

    /// Notes that a member has committed a position on this connection.
    pub(super) fn note_committed(&mut self, key: &Bytes, by: &ConnectionId) {
        self.note(key, by, Part::Commits);
    }

    fn note(&mut self, key: &Bytes, by: &ConnectionId, part: Part) {
        let known = self.0.entry(key.clone()).or_default();
        known.retain(|one| one.connection_id.is_open() && one.connection_id.connection != by.connection);
        if known.len() == CONNECTIONS_MAX {
            known.remove(0);
        }
        known.push(Known { connection_id: by.clone(), part });
    }

    /// Whether a commit on this connection comes from a member that replays, as far as can be told. `is_read` says
    /// whether a member of the group reads the partition now.
    pub(super) fn is_known(&self, key: &Bytes, by: &ConnectionId, is_read: bool) -> bool {
        let known = || self.0.get(key).into_iter().flatten().filter(|one| one.connection_id.is_open());
        known().any(|one| one.connection_id.connection == by.connection)
            || is_read && known().all(|one| matches!(one.part, Part::LooksOn(_)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key() -> Bytes {
        Bytes::from_static(b"__group:g,orders,0")
    }

    #[test]
    fn a_client_that_has_asked_is_known_until_the_group_is_moved_again() {
        let (mut replaying, open) = (Replaying::default(), Arc::new(()));
        let on = |connection| ConnectionId::new(connection, &open);
        replaying.note_asked(&key(), &on(1), None);
        assert!(replaying.is_known(&key(), &on(1), false));
        assert!(!replaying.is_known(&key(), &on(2), true));
        replaying.forget(&key());
        assert!(!replaying.is_known(&key(), &on(1), false));
    }

    #[test]
    fn a_reader_that_loses_its_connection_is_known_by_its_next_commit() {
        let (mut replaying, lost, open) = (Replaying::default(), Arc::new(()), Arc::new(()));
        replaying.note_asked(&key(), &ConnectionId::new(1, &lost), None);
        let next = ConnectionId::new(2, &open);
        assert!(!replaying.is_known(&key(), &next, true), "that may be another client");
        drop(lost);
        assert!(replaying.is_known(&key(), &next, true));
        assert!(!replaying.is_known(&key(), &next, false), "no member reads");
        replaying.note_committed(&key(), &next);
        assert!(!replaying.is_known(&key(), &ConnectionId::new(3, &open), true));
    }

    #[test]
    fn a_monitor_is_not_taken_for_the_member_that_reads() {
        let (mut replaying, open) = (Replaying::default(), Arc::new(()));
        let [monitor, reader] = [1, 2].map(|connection| ConnectionId::new(connection, &open));
        replaying.note_asked(&key(), &monitor, None);
        assert!(!replaying.is_known(&key(), &reader, true));
        replaying.note_asked(&key(), &monitor, None);
        assert!(replaying.is_known(&key(), &reader, true));
        replaying.note_committed(&key(), &reader);
        replaying.note_asked(&key(), &monitor, None);
        assert!(!replaying.is_known(&key(), &ConnectionId::new(3, &open), true));
    }

    /// Members ask again each time another member has joined or left.
    #[test]
    fn a_member_that_replays_is_not_taken_for_a_monitor_when_it_asks_again() {
        let (mut replaying, open) = (Replaying::default(), Arc::new(()));
        let [reader, late] = [1, 2].map(|connection| ConnectionId::new(connection, &open));
        let at = |epoch| Some(GroupEpoch::new(epoch));
        for epoch in [5, 6] {
            replaying.note_asked(&key(), &reader, at(epoch));
            assert!(!replaying.is_known(&key(), &late, true), "epoch {epoch}");
        }
        replaying.note_asked(&key(), &reader, at(6));
        assert!(replaying.is_known(&key(), &late, true), "it only looks on");
        replaying.note_committed(&key(), &reader);
        for _ in 0..3 {
            replaying.note_asked(&key(), &reader, at(6));
            assert!(!replaying.is_known(&key(), &late, true), "a client that has committed reads");
        }
    }

    #[test]
    fn a_client_that_commits_stays_known_however_many_clients_look_on() {
        let (mut replaying, open) = (Replaying::default(), Arc::new(()));
        let on = |connection| ConnectionId::new(connection, &open);
        replaying.note_committed(&key(), &on(0));
        for looking_on in 1..1000 {
            replaying.note_asked(&key(), &on(looking_on), None);
            if looking_on % 100 == 0 {
                replaying.note_committed(&key(), &on(0));
            }
        }
        assert!(replaying.is_known(&key(), &on(0), true));
        assert_eq!(replaying.0[&key()].len(), CONNECTIONS_MAX);
    }
}
