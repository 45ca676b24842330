//! Holds a proposal against the limits of a JetStream stream, and against what its publisher expects. That happens in
//! the turn, so no other publish can come in between. Messages that are not committed yet count, too.

use std::time::Duration;

use liftbridge_commitlog::OpenBatch;
use liftbridge_subject_index::{Removal, SubjectIndex};
use liftbridge_types::{AckPolicy, DiscardPolicy, JetStreamSettings, Offset, RetentionPolicy};

use super::Cycle;
use crate::errors::{JetStreamRefusal, PublishError};
use crate::replica::Leading;
use crate::state::indexing::{Indexing, open_all, read_locally};
use crate::write::accepted::Accepted;
use crate::write::pending_replies::PendingReply;
use crate::write::proposal::Proposal;
use crate::write::publish_reply::PublishReply;
use crate::write::room_requests::RoomAnswer;
use crate::write::subject_claims::{Condition, SizedSubject, SubjectClaims};

/// The admission of publishes bounds what is not committed. This is a second bound, for a turn's time.
const UNCOMMITTED_BYTES_MAX: usize = 128 * 1024 * 1024;
/// A publish waits for room a second time only until it is this old.
const WAIT_AGAIN_TIME_MAX: Duration = Duration::from_secs(1);

impl Cycle<'_> {
    /// Returns the proposal if the stream takes it. Otherwise it is answered, or waits for room.
    pub(super) fn unless_beyond_limits(&mut self, proposal: Proposal) -> Option<Proposal> {
        if proposal.claims.subjects.removal_at.is_some_and(|offset| offset != self.next_offset()) {
            proposal.reply.answer(Err(PublishError::LeadershipMoved));
            return None;
        }
        // A leader that may not judge refuses the proposal anyway.
        if proposal.claims.subjects.messages.is_empty() || !self.replica.leader.may_judge() {
            return Some(proposal);
        }
        let Err(mut refusal) = self.check_limits(&proposal.claims.subjects) else { return Some(proposal) };
        if self.may_be_for_finished_messages(&refusal) {
            let age = self.replica.open.context.server.clock.elapsed().saturating_sub(proposal.origin.handed_over);
            match proposal.claims.subjects.room_answer {
                Some(RoomAnswer::SweptUpTo(end)) if self.is_known_to_be_full(end) => {}
                Some(RoomAnswer::Failed) => refusal = JetStreamRefusal::FullForNow.into(),
                Some(RoomAnswer::SweptUpTo(_)) if age >= WAIT_AGAIN_TIME_MAX => {
                    refusal = JetStreamRefusal::FullForNow.into();
                }
                Some(RoomAnswer::SweptUpTo(_)) | None => {
                    self.replica.open.waiting_for_room.push(proposal);
                    return None;
                }
            }
        }
        let may_take_some = refusal != JetStreamRefusal::IndexNotReady.into() && !proposal.claims.is_atomic;
        if may_take_some && proposal.records.count() > 1 {
            proposal.split().into_iter().for_each(|single| self.propose(single));
        } else if let PublishError::IncorrectOffset { next, .. } = refusal {
            self.refuse_when_committed(proposal, next, refusal);
        } else {
            proposal.reply.answer(Err(refusal));
        }
        None
    }

    fn may_be_for_finished_messages(&self, refusal: &PublishError) -> bool {
        use JetStreamRefusal::{BytesFull, FullForNow, MessagesFull, SubjectFull};
        [MessagesFull, BytesFull, SubjectFull, FullForNow].into_iter().any(|full| *refusal == full.into())
            && self.replica.open.context.indexing.get().is_some_and(|it| it.settings().removes_finished())
    }

    /// In an interest stream, a message behind the swept ones may have no consumer, and so be finished already.
    fn is_known_to_be_full(&self, swept_end: Offset) -> bool {
        let settings = self.replica.open.context.indexing.get().map(|indexing| indexing.settings());
        settings.is_some_and(|it| it.retention == RetentionPolicy::WorkQueue)
            || self.accepted.as_ref().is_some_and(|accepted| accepted.sequence_end <= swept_end)
    }

    /// A wrong expected sequence tells the publisher of the message before `end`. If it heard of that before the
    /// commit, its next read could lack that message.
    fn refuse_when_committed(&mut self, proposal: Proposal, end: Offset, refusal: PublishError) {
        let Proposal { reply, expected_offset, permit, .. } = proposal;
        let Some(last) = end.previous().filter(|last| *last >= self.replica.leader.high_watermark()) else {
            return reply.answer(Err(refusal));
        };
        self.append();
        if end > self.replica.open.log.log_end() {
            return reply.answer(Err(self.failure.clone().unwrap_or(PublishError::NotLeader)));
        }
        let reply = PublishReply::calling(move |outcome| reply.answer(outcome.and(Err(refusal))));
        let pending = PendingReply { reply, expected_offset, duplicate: None, _permit: permit };
        self.answer_like_stored(pending, last..end, AckPolicy::All);
    }

    /// The offset that the next message gets.
    pub(super) fn next_offset(&self) -> Offset {
        self.replica.open.log.log_end().plus(self.buffers.builder.record_count().into())
    }

    fn check_limits(&mut self, claims: &SubjectClaims) -> Result<(), PublishError> {
        let context = std::sync::Arc::clone(&self.replica.open.context);
        let Some(indexing) = context.indexing.get() else { return Ok(()) };
        if indexing.is_far_beyond_limits() {
            return Err(JetStreamRefusal::FullForNow.into());
        }
        let settings = indexing.settings();
        let is_full = indexing.is_full();
        // Behind a removal record, the next offset is not the sequence of the last message.
        let needs_index = |condition: &Condition| condition.filter.is_some() || settings.has_removals;
        if !refuses_when_full(&settings) && !is_full && !claims.conditions.iter().any(needs_index) {
            return claims.conditions.iter().try_for_each(|condition| check_condition(condition, self.next_offset()));
        }
        self.accepted.take_if(|accepted| indexing.held().is_none_or(|held| held.index.end() != accepted.indexed_end));
        if self.accepted.is_none() && !self.is_index_behind {
            self.append();
            self.refusal_after_failure().map_or(Ok(()), Err)?;
            self.accepted = self.replica.accepted(indexing);
            self.is_index_behind = self.accepted.is_none();
        }
        // Another task may have begun the index anew since.
        let both = self.accepted.as_mut().zip(indexing.held());
        let Some((accepted, held)) = both.filter(|(accepted, held)| held.index.end() == accepted.indexed_end) else {
            return Err(JetStreamRefusal::IndexNotReady.into());
        };
        accepted.count_added(&held.index, &settings);
        for condition in &claims.conditions {
            check_condition(condition, sequence_for(condition, accepted, &held.index)?)?;
        }
        if refuses_when_full(&settings) {
            accepted.check_room(&claims.messages, &held.index, &settings)?;
        }
        if is_full && !claims.messages.iter().all(|message| accepted.fits_full_index(message, &held.index, &settings)) {
            held.count_refusal();
            return Err(JetStreamRefusal::IndexFull.into());
        }
        Ok(())
    }
}

fn refuses_when_full(settings: &JetStreamSettings) -> bool {
    let has_limit = settings.messages_max.is_some() || settings.bytes_max.is_some();
    has_limit && settings.discard == DiscardPolicy::New || settings.subject_discard == DiscardPolicy::New
}

/// The sequence that a condition is about.
fn sequence_for(condition: &Condition, accepted: &Accepted, index: &SubjectIndex) -> Result<Offset, JetStreamRefusal> {
    let Some(filter) = &condition.filter else { return Ok(accepted.sequence_end) };
    let last = accepted.last_of(filter, index);
    if index.damage_after(last).is_some() {
        return Err(JetStreamRefusal::IndexNotReady);
    }
    Ok(last.map_or(Offset::ZERO, Offset::next))
}

/// The sequence of a message is the offset behind it.
fn check_condition(condition: &Condition, end_of_last: Offset) -> Result<(), PublishError> {
    if condition.sequence == end_of_last.get() {
        return Ok(());
    }
    Err(PublishError::IncorrectOffset {
        expected: condition.sequence.try_into().unwrap_or(i64::MAX),
        next: end_of_last,
    })
}

impl Leading<'_> {
    /// Call this after a commit is shown, and before its publishers are answered.
    pub(super) fn index_committed(&self) {
        let context = &self.open.context;
        if let Some(indexing) = context.indexing.get() {
            let seen = context.published_state.seen();
            indexing.follow_commit(context.indexed_log(
                &self.open.log.view(),
                seen.generation,
                seen.decided.decided_end,
            ));
        }
    }

    /// `None` if the index cannot be brought up to date in this turn.
    fn accepted(&self, indexing: &Indexing) -> Option<Accepted> {
        let view = self.open.log.view();
        let seen = self.open.context.published_state.seen();
        let log = self.open.context.indexed_log(&view, seen.generation, seen.decided.decided_end);
        let mut held = indexing.lock(log);
        indexing.catch_up(&mut held, log).then_some(())?;
        let mut accepted = Accepted::of(&held.index);
        let uncommitted = held.index.end()..self.open.log.log_end();
        drop(held);
        let mut budget = UNCOMMITTED_BYTES_MAX;
        let opened = open_all(&read_locally(&view, &uncommitted, &mut budget)?).ok()?;
        for record in opened.iter().flat_map(OpenBatch::records).filter(|record| uncommitted.contains(&record.offset)) {
            // Publishes wait behind a removal record until it is committed, unless that takes long or the leader is
            // new.
            if Removal::is_one(record.key(), record.headers()) {
                return None;
            }
            accepted.add(record.offset, &[SizedSubject::of_record(record)]);
        }
        Some(accepted)
    }
}
