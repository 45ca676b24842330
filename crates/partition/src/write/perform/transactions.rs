//! Holds batches and markers against the transactions that this leader has joined.

use std::sync::Arc;

use liftbridge_commitlog::ProducerStamp;
use liftbridge_types::Offset;

use super::Cycle;
use crate::errors::{PublishError, TransactionError};
use crate::requests::{Acked, Duplicate};
use crate::transactions::{Marker, Outcome};
use crate::write::claims::Claims;
use crate::write::proposal::Proposal;

impl Cycle<'_> {
    /// Checked in the turn, because a marker may have overtaken the batch since its join.
    pub(super) fn check_transaction(&self, claims: &Claims) -> Result<(), PublishError> {
        let open = &self.replica.open;
        Ok(match (claims.stamp, claims.is_transactional) {
            (Some(stamp), true) => open.context.joins.lock().admit(stamp.into()),
            (None, true) => Err(TransactionError::UnknownProducer),
            (Some(stamp), false) if open.log.transaction_of(stamp.producer.get()).is_some() => {
                Err(TransactionError::StillOpen)
            }
            (_, false) => Ok(()),
        }?)
    }

    /// A marker is written even if nothing is open. Its commit proves that no other leader takes batches for it.
    pub(super) fn propose_marker(&mut self, marker: &Marker, proposal: Proposal) {
        self.append();
        match self.refusal_after_failure().map_or_else(|| self.check_marker(marker), Err) {
            // In a mirror, the marker would take the offset of a copy.
            Ok(())
                if self.policy.has_inflow()
                    && self.replica.open.log.transaction_of(marker.producer.id.get()).is_none() =>
            {
                self.answer_without_marker(proposal);
            }
            Ok(()) => self.offer(proposal),
            Err(refusal) => proposal.reply.answer(Err(refusal)),
        }
    }

    /// The answer waits for the commit of the log's end, where an earlier marker may be.
    fn answer_without_marker(&mut self, proposal: Proposal) {
        if let Some(last) = self.replica.open.log.log_end().previous() {
            self.repeat(proposal, last, Duplicate::Stamp);
            return;
        }
        let (route, at, copies) =
            (Arc::clone(&self.replica.open.context.route), self.began_at, self.replica.copies(Offset::ZERO));
        proposal.reply.answer(Ok(Acked {
            route,
            offset: Offset::ZERO,
            received_at: at,
            acked_at: at,
            copies,
            duplicate: None,
        }));
    }

    fn check_marker(&self, marker: &Marker) -> Result<(), PublishError> {
        let (leader, open) = (&self.replica.leader, &self.replica.open);
        // Damage may hide where the transaction begins. A replica that can read it will lead.
        let unread = open.log.unread_transactions();
        let damaged = unread.without(&unread.without(&open.damaged));
        if !leader.may_judge() || !damaged.is_empty() && !leader.is_lost(&damaged) {
            return Err(PublishError::NotLeader);
        }
        let is_open = open.log.transaction_of(marker.producer.id.get()).is_some();
        Ok(open.context.joins.lock().admit_marker(marker, is_open)?)
    }

    pub(super) fn append_marker(&mut self, Marker { producer, outcome, .. }: Marker) {
        let stamp = ProducerStamp { id: producer.id.get(), epoch: producer.epoch.get(), base_sequence: 0 };
        self.append_with(0, |log, _, epoch, now| log.append_marker(stamp, outcome == Outcome::Commit, epoch, now));
    }
}
