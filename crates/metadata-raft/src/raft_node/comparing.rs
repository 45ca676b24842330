//! Checks that this server and the controller have the same committed entries. A server that finds a difference stops
//! taking part and reports it.
//!
//! Raft promises that a leader has every committed entry. The promise is broken if most servers were set back, for
//! example by directories `raft` that were restored from a backup. Raft does not notice this. A server with more
//! committed entries answers with its own commit index, the leader believes that both have these entries, and the
//! server gets nothing more.

use liftbridge_types::BrokerId;
use raft::eraftpb::{Message, MessageType};

use super::{NodeFailure, RaftNode};
use crate::digest::{Differs, Stamp};
use crate::log_index::LogIndex;

impl RaftNode {
    /// The last applied index and its digest, if this server knows the digest.
    pub(super) fn stamp(&self) -> Option<Stamp> {
        let digest = self.state.read().digest?;
        Some(Stamp { index: self.applied, digest })
    }

    /// Compares the entries and the digest in a leader's message with those of this server.
    pub(super) fn check_agreement(
        &mut self,
        from: &BrokerId,
        message: &Message,
        stamp: Option<Stamp>,
    ) -> Result<(), NodeFailure> {
        // The entries of a former leader may have been replaced since.
        if message.term < self.raw.raft.term {
            return Ok(());
        }
        if let Some((index, _)) = entries_of(message).find(|(index, term)| self.contradicts(*index, *term)) {
            return Err(NodeFailure::Diverged { index: LogIndex::new(index), controller: from.clone() });
        }
        if let (MessageType::MsgHeartbeat, Some(stamp)) = (message.get_msg_type(), stamp) {
            self.digests.compare(self.applied, from, stamp).map_err(diverged)?;
        }
        Ok(())
    }

    /// Compares the digest that a leader sent for an entry that was not applied here at that time.
    pub(super) fn check_what_was_awaited(&mut self) -> Result<(), NodeFailure> {
        self.digests.reach(self.applied).map_err(diverged)
    }

    /// Whether this server has a committed entry with another term at this index. For entries within the snapshot
    /// only the last one's term is known, and no earlier entry has a later term.
    fn contradicts(&self, index: u64, term: u64) -> bool {
        let log = &self.raw.raft.raft_log;
        if index > log.committed {
            return false;
        }
        let oldest_known = log.first_index().saturating_sub(1);
        match log.term(index.max(oldest_known)) {
            Ok(known) if index < oldest_known => term > known,
            Ok(known) => term != known,
            Err(_) => false,
        }
    }
}

/// The index and term of each entry that the leader claims to have.
fn entries_of(message: &Message) -> impl Iterator<Item = (u64, u64)> {
    let snapshot = message.get_snapshot().get_metadata();
    let before = match message.get_msg_type() {
        MessageType::MsgAppend => Some((message.index, message.log_term)),
        MessageType::MsgSnapshot => Some((snapshot.index, snapshot.term)),
        _ => None,
    };
    before.into_iter().chain(message.entries.iter().map(|entry| (entry.index, entry.term)))
}

fn diverged(Differs { index, from }: Differs) -> NodeFailure {
    NodeFailure::Diverged { index, controller: from }
}
