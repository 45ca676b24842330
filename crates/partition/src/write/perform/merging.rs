//! Holds a merged batch against the log. That happens in the turn, so no publish can come in between.

use std::collections::HashSet;

use liftbridge_commitlog::{CommitLog, EncodedBatch, merged_offset};
use liftbridge_types::Offset;

use super::Cycle;
use crate::errors::PublishError;
use crate::write::policy::MergeTerms;
use crate::write::proposal::Proposal;
use crate::write::publish_batch::Records;

const READ_BYTES: usize = 1024 * 1024;

impl Cycle<'_> {
    /// Returns the proposal if its terms hold. Otherwise the merge has to look at the log again.
    pub(super) fn unless_overtaken(&mut self, proposal: Proposal, terms: MergeTerms) -> Option<Proposal> {
        let (Records::Encoded(batch, _), Some(stamp)) = (&proposal.records, proposal.claims.stamp) else {
            return Some(proposal);
        };
        let open = &mut *self.replica.open;
        let loaded = open.producers.load(&open.log, &mut open.damaged);
        let refusal = match loaded.map(|held| held.with(|state| state.table.newest_of(stamp.producer))) {
            Err(error) => self.on_state_unreadable(&error.into()),
            // The damaged batches may be those of this merge, and another replica may have them.
            Ok(_) if !open.producers.unread().is_empty() && !self.replica.leader.is_lost(open.producers.unread()) => {
                PublishError::NotLeader
            }
            Ok(newest) => {
                let follows = newest.map(|run| merged_offset(run.epoch.get(), run.last().get())) == terms.after;
                if follows && !terms.compared_end.is_some_and(|start| has_key_of(&open.log, start, batch.encoded())) {
                    return Some(proposal);
                }
                PublishError::IncorrectOffset { expected: -1, next: open.log.log_end() }
            }
        };
        proposal.reply.answer(Err(refusal));
        None
    }
}

/// Whether a record from `start` on may have a key of `batch`. Those of the same merge are older, so they do not count.
fn has_key_of(log: &CommitLog, start: Offset, batch: &EncodedBatch) -> bool {
    let (mut reader, mut keys, own) = (log.view().reader(start), None, batch.producer().map(|stamp| stamp.id));
    while reader.next_offset() < log.log_end() {
        let Ok(later) = reader.read(log.log_end(), READ_BYTES) else { return true };
        if later.is_empty() {
            break;
        }
        for other in later.iter().filter(|other| other.header().producer.map(|stamp| stamp.id) != own) {
            let keys: &HashSet<Vec<u8>> =
                keys.get_or_insert_with(|| batch.open().records().filter_map(|it| Some(it.key()?.to_vec())).collect());
            let mut is_found = false;
            if other.visit_keys(|_, key| is_found |= key.is_some_and(|key| keys.contains(key))).is_err() || is_found {
                return true;
            }
        }
    }
    false
}
