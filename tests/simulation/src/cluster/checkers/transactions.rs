//! Rule: a transaction has one outcome. The coordinator's records, the answers to its producer, each reader, each
//! replica and its position show the same one. It commits only at its producer's request, and with each message once.
//!
//! The first witness of an outcome counts, whichever it is. So the rule does not depend on the order of reports.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use liftbridge_transactions::{Dialect, Outcome, Participant};
use liftbridge_types::Offset;

use super::Verdict;
use crate::cluster::transactor::TransactionId;
use crate::cluster::words::{PartitionKey, key_of};

#[derive(Debug, Default)]
struct Transaction {
    is_begun: bool,
    may_commit: bool,
    /// The outcome, and its first witness.
    outcome: Option<(Outcome, &'static str)>,
    /// The partitions in its coordinator's committed records.
    participants: BTreeSet<PartitionKey>,
}

#[derive(Clone, Copy, Debug)]
struct Message {
    partition: PartitionKey,
    transaction: Option<TransactionId>,
    offset: Option<Offset>,
}

/// All transactions, and all messages of their streams by their numbers.
#[derive(Debug, Default)]
pub(in crate::cluster) struct Transactions {
    transactions: BTreeMap<TransactionId, Transaction>,
    messages: BTreeMap<u64, Message>,
    /// The messages below the high watermarks, also the removed ones.
    logs: BTreeMap<(PartitionKey, Offset), u64>,
    /// A later transaction has a higher position.
    positions: BTreeMap<u64, (Dialect, TransactionId)>,
}

impl Transactions {
    pub(in crate::cluster) fn on_begun(&mut self, id: TransactionId, dialect: Dialect, position: u64) -> Verdict {
        self.positions.insert(position, (dialect, id));
        let is_taken = std::mem::replace(&mut self.transactions.entry(id).or_default().is_begun, true);
        if is_taken { Err(format!("{id:?} is given out twice")) } else { Ok(()) }
    }

    pub(in crate::cluster) fn on_message(
        &mut self,
        number: u64,
        partition: PartitionKey,
        transaction: Option<TransactionId>,
    ) {
        self.messages.insert(number, Message { partition, transaction, offset: None });
    }

    pub(in crate::cluster) fn on_commit_asked(&mut self, id: TransactionId) {
        self.transactions.entry(id).or_default().may_commit = true;
    }

    pub(in crate::cluster) fn on_joined(&mut self, id: TransactionId, participants: &BTreeSet<Participant>) {
        let keys = participants.iter().map(|it| PartitionKey { stream: it.stream, partition: it.partition });
        self.transactions.entry(id).or_default().participants.extend(keys);
    }

    /// Checks one more witness. Returns whether it is the first.
    pub(in crate::cluster) fn on_outcome(
        &mut self,
        id: TransactionId,
        outcome: Outcome,
        witness: &'static str,
    ) -> Result<bool, String> {
        let transaction = self.transactions.entry(id).or_default();
        match transaction.outcome {
            Some((known, _)) if known == outcome => Ok(false),
            Some((known, first)) => Err(format!("{id:?} is torn: {first} shows {known:?}, and {witness} {outcome:?}")),
            None if outcome == Outcome::Commit && transaction.is_begun && !transaction.may_commit => {
                Err(format!("{witness} shows a commit of {id:?}, for which its producer has not asked"))
            }
            None => Ok(transaction.outcome.replace((outcome, witness)).is_none()),
        }
    }

    /// Checks a message below a high watermark.
    pub(in crate::cluster) fn on_stored(&mut self, partition: PartitionKey, offset: Offset, number: u64) -> Verdict {
        let message = self.messages.get_mut(&number).filter(|message| message.partition == partition);
        let first = *message
            .ok_or_else(|| format!("message {number} was not sent to {partition}"))?
            .offset
            .get_or_insert(offset);
        match *self.logs.entry((partition, offset)).or_insert(number) {
            _ if first != offset => Err(format!("message {number} is at {first} and at {offset} of {partition}")),
            other if other != number => Err(format!("{offset} of {partition} has the messages {other} and {number}")),
            _ => Ok(()),
        }
    }

    /// Whether a committed record of the coordinator has the partition of a stored message, if it needs one.
    pub(in crate::cluster) fn has_joined(&self, number: u64) -> bool {
        let Message { partition, transaction, .. } = self.messages[&number];
        transaction.is_none_or(|id| self.transactions[&id].participants.contains(&partition))
    }

    /// Checks a message that a reader of committed messages gets.
    pub(in crate::cluster) fn on_read(&mut self, partition: PartitionKey, offset: Offset, number: u64) -> Verdict {
        self.on_stored(partition, offset, number)?;
        let Some(id) = self.messages[&number].transaction else { return Ok(()) };
        self.on_outcome(id, Outcome::Commit, "a read").map(drop).map_err(|broken| format!("gets {offset}: {broken}"))
    }

    /// Checks offsets that such a reader passes without a message. Returns whether compaction has to explain some.
    pub(in crate::cluster) fn on_passed(
        &mut self,
        partition: PartitionKey,
        offsets: Range<Offset>,
        is_compacted: bool,
    ) -> Result<bool, String> {
        let mut has_replaced = false;
        let passed = self.not_aborted(partition, offsets.start).take_while(|(offset, _)| *offset < offsets.end);
        for (offset, number) in Vec::from_iter(passed) {
            let has_its_key = |(_, later): (Offset, u64)| key_of(&later.to_be_bytes()) == key_of(&number.to_be_bytes());
            if is_compacted && self.not_aborted(partition, offset.next()).any(has_its_key) {
                has_replaced = true;
                continue;
            }
            let id =
                self.messages[&number].transaction.ok_or_else(|| format!("lacks the plain message at {offset}"))?;
            self.on_outcome(id, Outcome::Abort, "a gap").map_err(|broken| format!("lacks {offset}: {broken}"))?;
        }
        Ok(has_replaced)
    }

    fn not_aborted(&self, partition: PartitionKey, start: Offset) -> impl Iterator<Item = (Offset, u64)> {
        let stored = self.logs.range((partition, start)..=(partition, Offset::MAX));
        let is_aborted =
            |number: u64| self.messages[&number].transaction.is_some_and(|id| self.has(id, Outcome::Abort));
        stored.map(|((_, offset), number)| (*offset, *number)).filter(move |(_, number)| !is_aborted(*number))
    }

    fn has(&self, id: TransactionId, outcome: Outcome) -> bool {
        self.transactions[&id].outcome.is_some_and(|(known, _)| known == outcome)
    }

    /// The position of the newest committed transaction of a dialect; 0 = there is none.
    pub(in crate::cluster) fn committed_position(&self, dialect: Dialect) -> u64 {
        let newest = self.positions.iter().rfind(|(_, (of, id))| *of == dialect && self.has(*id, Outcome::Commit));
        newest.map_or(0, |(position, _)| *position)
    }

    /// Checks the answer to a question that was asked when the position `least` was committed.
    pub(in crate::cluster) fn on_position(&mut self, least: u64, found: u64) -> Verdict {
        match self.positions.get(&found) {
            _ if found < least => {
                Err(format!("a position is {found} after {:?} has committed {least}", self.positions[&least]))
            }
            Some((_, id)) => self.on_outcome(*id, Outcome::Commit, "its position").map(drop),
            None if found == 0 => Ok(()),
            None => Err(format!("no transaction has set the position {found}")),
        }
    }

    /// Checks that each message of a committed transaction was stored.
    pub(in crate::cluster) fn check_whole(&self, is_excused: impl Fn(PartitionKey) -> bool) -> Verdict {
        let is_missing =
            |it: &Message| it.offset.is_none() && it.transaction.is_some_and(|id| self.has(id, Outcome::Commit));
        let missing = self.messages.iter().find(|(_, it)| is_missing(it) && !is_excused(it.partition));
        missing.map_or(Ok(()), |missing| Err(format!("a transaction is committed without its message {missing:?}")))
    }
}
