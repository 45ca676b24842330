//! Compares a proposal's stamp and message ids with those in the log, before the leader sees the proposal.

use std::ops::Range;

use liftbridge_commitlog::{AppendError, CommitLog};
use liftbridge_replication::{Event, Producers, Proposal as LeaderProposal, ProposalId, Verdict};
use liftbridge_types::{AckPolicy, Offset, Sequence};

use super::Cycle;
use crate::errors::PublishError;
use crate::requests::Duplicate;
use crate::write::claims::Claims;
use crate::write::pending_replies::PendingReply;
use crate::write::proposal::Proposal;

impl Cycle<'_> {
    /// Returns the proposal if it goes to the leader. Otherwise it is answered, or waits for its first copy.
    pub(super) fn unless_judged(&mut self, proposal: Proposal) -> Option<Proposal> {
        if !self.replica.leader.may_judge() {
            // The leader refuses it.
            return Some(proposal);
        }
        let count = proposal.records.count();
        let verdict = self.judge(&proposal.claims, count);
        let metrics = &self.replica.open.context.server.metrics;
        let refusal = match verdict {
            Ok(Verdict::Store) => return Some(proposal),
            Ok(Verdict::RepeatsStamp(offset)) => return self.repeat(proposal, offset, Duplicate::Stamp),
            Ok(Verdict::RepeatsId(offset)) => {
                let duplicate = if proposal.claims.refuses_duplicate { Duplicate::RefusedId } else { Duplicate::Id };
                return self.repeat(proposal, offset, duplicate);
            }
            Ok(Verdict::Mixed) if proposal.claims.is_atomic => PublishError::PartlyStored,
            Ok(Verdict::Mixed) => {
                proposal.split().into_iter().for_each(|single| self.propose(single));
                return None;
            }
            // The gap comes from the same refusal of the messages before. That refusal says more.
            Ok(Verdict::OutOfSequence { .. } | Verdict::UnknownProducer) if self.would_refuse(&proposal) => {
                return Some(proposal);
            }
            Ok(Verdict::OutOfSequence { last }) => PublishError::OutOfSequence { last },
            Ok(Verdict::Forgotten { last }) => PublishError::SequenceForgotten { last },
            Ok(Verdict::UnknownProducer) => PublishError::UnknownProducer,
            Ok(Verdict::Fenced) => PublishError::Fenced,
            Ok(Verdict::InDoubt(lack)) => {
                self.replica.open.producers.warn_of(lack);
                PublishError::StampsLost
            }
            Err(refusal) => refusal,
        };
        match refusal {
            PublishError::Fenced => metrics.fenced.increment(count.into()),
            PublishError::OutOfSequence { .. } | PublishError::UnknownProducer => {
                metrics.sequence_gaps.increment(count.into());
            }
            _ => {}
        }
        proposal.reply.answer(Err(refusal));
        None
    }

    fn judge(&mut self, claims: &Claims, count: u32) -> Result<Verdict, PublishError> {
        let open = &mut *self.replica.open;
        let server = &open.context.server;
        if claims.stamp.is_some_and(|stamp| server.agreed_producers.read().fences(&stamp)) {
            return Ok(Verdict::Fenced);
        }
        let (claim, now, window) = (claims.of(count), self.began_at, open.producers.window());
        // The stamp continues that of the batch under construction, which the state does not have yet.
        let continues_batch = self.buffers.claims.claims.stamp.is_some();
        let judged = open.producers.load(&open.log, &mut open.damaged).map(|held| {
            held.with(|state| match continues_batch {
                true => (state.judge_ids(&claim, now, window), false),
                false if follows_strays(claims, state) => (state.judge_ids(&claim, now, window), false),
                false if let Some(last) = lacks_beginning(claims, state) => (Verdict::OutOfSequence { last }, false),
                false => {
                    (state.judge(&claim, now, window), claim.stamp.is_some_and(|it| !state.table.knows(it.producer)))
                }
            })
        });
        let (verdict, is_new_producer) = match judged {
            Ok(judged) => judged,
            Err(error) => return Err(self.on_state_unreadable(&error.into())),
        };
        let verdict =
            if is_new_producer { judge_by_transaction(claims, &open.log).unwrap_or(verdict) } else { verdict };
        let (leader, unread) = (&self.replica.leader, open.producers.unread());
        if !unread.is_empty() && !leader.is_lost(unread) {
            // Another replica may be able to read the damaged batches, and will lead then.
            return Err(PublishError::NotLeader);
        }
        if continues_batch && verdict != Verdict::Store {
            self.append();
            return self.refusal_after_failure().map_or_else(|| self.judge(claims, count), Err);
        }
        if let Some(stamp) = claims.stamp.filter(|_| is_new_producer && verdict == Verdict::Store) {
            if !server.producers.takes_new_producer(claims.owner.as_ref(), now) {
                return Err(PublishError::TooManyProducers);
            }
            open.producers.note_owner(stamp.producer, claims.owner.as_ref());
        }
        Ok(verdict)
    }

    /// Treats the failure like that of an append. Returns the refusal for a message that was not accepted.
    pub(super) fn on_state_unreadable(&mut self, error: &AppendError) -> PublishError {
        self.append();
        self.on_append_failed(error);
        self.carry_out();
        self.refusal_after_failure().or_else(|| self.failure.clone()).unwrap_or(PublishError::NotLeader)
    }

    fn would_refuse(&self, proposal: &Proposal) -> bool {
        let (id, ack_policy) = (ProposalId::new(0), proposal.ack_policy);
        self.replica
            .leader
            .refusal(&LeaderProposal { id, message_count: 1, ack_policy, expected_offset: None, is_marker: false })
            .is_some()
    }

    /// Has the leader answer the proposal like its first copy, which begins at `offset`.
    pub(super) fn repeat(&mut self, proposal: Proposal, offset: Offset, duplicate: Duplicate) -> Option<Proposal> {
        let Proposal { records, ack_policy, expected_offset, reply, permit, .. } = proposal;
        let count = u64::from(records.count());
        let metrics = &self.replica.open.context.server.metrics;
        if duplicate.is_by_id() { &metrics.duplicates_by_id } else { &metrics.duplicates_by_stamp }.increment(count);
        let pending = PendingReply { reply, expected_offset, duplicate: Some(duplicate), _permit: permit };
        self.answer_like_stored(pending, offset..offset.plus(count), ack_policy);
        None
    }

    /// Has the leader give the answer that the publisher of these stored messages would get.
    pub(super) fn answer_like_stored(&mut self, pending: PendingReply, offsets: Range<Offset>, ack_policy: AckPolicy) {
        let repeated = Event::Repeated { id: self.replica.open.pending.insert(pending), offsets, ack_policy };
        self.replica.leader.step(self.began_at, repeated, &mut self.buffers.effects);
        self.carry_out();
    }
}

/// The table may forget a producer in the middle of a transaction. The log still knows where that goes on.
fn judge_by_transaction(claims: &Claims, log: &CommitLog) -> Option<Verdict> {
    let stamp = claims.stamp.filter(|_| claims.is_transactional)?;
    let last = log.transaction_of(stamp.producer.get()).filter(|open| open.epoch == stamp.epoch.get())?.last_sequence;
    Some(match stamp.sequence.is_after(last) {
        true if stamp.after.map_or(stamp.sequence == last.plus(1), |after| after == last) => Verdict::Store,
        true => Verdict::OutOfSequence { last },
        false => Verdict::Forgotten { last },
    })
}

/// Sequences begin anew in each epoch of a transactional producer. If the first batch of an epoch was refused, the
/// second one must not pass because the epoch before happens to end with the same sequence. Returns that last one.
fn lacks_beginning(claims: &Claims, state: &Producers) -> Option<Sequence> {
    let stamp = claims.stamp.filter(|stamp| claims.is_transactional && stamp.after.is_some())?;
    state.table.newest_of(stamp.producer).filter(|newest| newest.epoch < stamp.epoch).map(|newest| newest.last())
}

/// Whether this is a producer's first new batch since a takeover. The former source may have acknowledged the ones
/// between, so the producer cannot send them again. A batch that names the one before it still has to follow that.
fn follows_strays(claims: &Claims, state: &Producers) -> bool {
    let Some(taken_over_at) = claims.taken_over_at else { return false };
    let Some(stamp) = claims.stamp.filter(|stamp| stamp.after.is_none()) else { return false };
    let Some(newest) = state.table.newest_of(stamp.producer) else { return false };
    let is_new = stamp.epoch > newest.epoch || (stamp.epoch == newest.epoch && stamp.sequence.is_after(newest.last()));
    is_new && newest.end() <= taken_over_at
}
