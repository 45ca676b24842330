//! The transactions that one leadership has heard of from their coordinators. Pure.
//!
//! Answers to joins and requests for markers can be late or repeated. Their serials keep them from touching another
//! transaction. A new leader knows no serial, so it asks the coordinator before it ends a transaction of its log.

use std::collections::BTreeMap;

use liftbridge_auth::Owner;
use liftbridge_types::{ProducerEpoch, ProducerId};

use super::{Marker, Producer, Serial};
use crate::errors::TransactionError;

/// The moment before a question to a coordinator. The answer counts only if nothing was forgotten since.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct JoinTicket(u64);

#[derive(Debug)]
struct Entry {
    serial: Serial,
    /// Who may write. `None` = the transaction is decided.
    writer: Option<Joined>,
    noted_at: JoinTicket,
}

#[derive(Debug)]
struct Joined {
    epoch: ProducerEpoch,
    client: Option<Owner>,
}

/// The newest transaction of each producer.
#[derive(Debug, Default)]
pub struct Joins {
    entries: BTreeMap<ProducerId, Entry>,
    now: JoinTicket,
    swept_at: JoinTicket,
    /// Entries from before this moment may be gone.
    complete_from: JoinTicket,
}

impl Joins {
    /// Call this before a coordinator is asked.
    pub fn ticket(&mut self) -> JoinTicket {
        self.now.0 += 1;
        self.now
    }

    /// Forgets everything, because a leadership begins or ends.
    pub(crate) fn clear(&mut self) {
        self.entries.clear();
        self.complete_from = self.ticket();
    }

    /// Forgets the producers from before the last sweep, unless they have an open transaction in the log.
    pub fn sweep(&mut self, is_open: impl Fn(ProducerId) -> bool) {
        self.entries.retain(|id, entry| entry.noted_at > self.swept_at || is_open(*id));
        self.complete_from = self.complete_from.max(self.swept_at);
        self.swept_at = self.ticket();
    }

    /// Whether this client may write for the producer without asking.
    pub fn has_joined(&self, producer: Producer, client: Option<&Owner>) -> bool {
        let writer = self.entries.get(&producer.id).and_then(|entry| entry.writer.as_ref());
        writer.is_some_and(|writer| writer.epoch == producer.epoch && writer.client.as_ref() == client)
    }

    /// Takes in the answer that this partition is in the producer's open transaction.
    ///
    /// # Errors
    /// When the answer is outdated.
    pub fn join(
        &mut self,
        ticket: JoinTicket,
        producer: Producer,
        serial: Serial,
        client: Option<Owner>,
    ) -> Result<(), TransactionError> {
        let is_later = |known: &Entry| known.serial > serial || known.serial == serial && known.writer.is_none();
        if ticket < self.complete_from || self.entries.get(&producer.id).is_some_and(is_later) {
            return Err(TransactionError::NotJoined);
        }
        self.note(producer.id, serial, Some(Joined { epoch: producer.epoch, client }));
        Ok(())
    }

    /// Takes in the answer that the producer's open transaction in the log ends with this marker.
    pub fn expect(&mut self, ticket: JoinTicket, marker: &Marker) {
        let id = marker.producer.id;
        if ticket >= self.complete_from && self.entries.get(&id).is_none_or(|known| known.noted_at < ticket) {
            self.note(id, marker.serial, None);
        }
    }

    /// Decides about a transactional batch. After a refusal its producer tries again, and hears the coordinator.
    pub(crate) fn admit(&self, producer: Producer) -> Result<(), TransactionError> {
        let writer = self.entries.get(&producer.id).and_then(|entry| entry.writer.as_ref());
        writer.filter(|writer| writer.epoch == producer.epoch).map(drop).ok_or(TransactionError::NotJoined)
    }

    /// Decides about a marker. `is_open` = the log has an open transaction of its producer.
    ///
    /// # Errors
    /// When the marker is, or may be, that of an earlier transaction.
    pub fn admit_marker(&mut self, marker: &Marker, is_open: bool) -> Result<(), TransactionError> {
        match self.entries.get(&marker.producer.id) {
            Some(known) if known.serial > marker.serial => return Err(TransactionError::Over),
            None if is_open => return Err(TransactionError::NotJoined),
            _ => self.note(marker.producer.id, marker.serial, None),
        }
        Ok(())
    }

    fn note(&mut self, id: ProducerId, serial: Serial, writer: Option<Joined>) {
        let noted_at = self.ticket();
        self.entries.insert(id, Entry { serial, writer, noted_at });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::transactions::Outcome;

    fn marker(serial: Serial) -> Marker {
        Marker { producer: Producer::default(), serial, outcome: Outcome::Commit }
    }

    fn join(joins: &mut Joins, serial: Serial) {
        let ticket = joins.ticket();
        joins.join(ticket, Producer::default(), serial, None).unwrap();
    }

    #[test]
    fn a_late_marker_and_a_late_answer_do_not_end_the_next_transaction() {
        let mut joins = Joins::default();
        let asked = joins.ticket();
        join(&mut joins, 2);
        joins.expect(asked, &marker(1));
        assert_eq!(joins.admit_marker(&marker(1), true), Err(TransactionError::Over));
        assert_eq!(joins.admit(Producer::default()), Ok(()));
        assert!(!joins.has_joined(Producer::default(), Some(&Owner::user("eve"))));
    }

    #[test]
    fn a_late_join_opens_nothing_even_after_its_marker_is_forgotten() {
        for sweeps in 0..4 {
            let mut joins = Joins::default();
            let asked = joins.ticket();
            joins.admit_marker(&marker(1), false).unwrap();
            (0..sweeps).for_each(|_| joins.sweep(|_| false));
            assert_eq!(joins.entries.is_empty(), sweeps >= 2);
            assert!(joins.join(asked, Producer::default(), 1, None).is_err());
            assert!(joins.admit(Producer::default()).is_err());
        }
    }

    #[test]
    fn a_new_leader_ends_a_transaction_of_its_log_only_after_it_has_asked() {
        let mut joins = Joins::default();
        join(&mut joins, 1);
        let before = joins.ticket();
        joins.clear();
        joins.expect(before, &marker(1));
        assert_eq!(joins.admit_marker(&marker(1), true), Err(TransactionError::NotJoined));
        let after = joins.ticket();
        joins.expect(after, &marker(1));
        assert_eq!(joins.admit_marker(&marker(1), true), Ok(()));
    }
}
