//! Holds a proposal against the limits of a JetStream stream, and against what its publisher expects. That happens in
//! the turn, so no other publish can come in between. Messages that are not committed yet count, too.

use std::collections::HashMap;

use bytes::Bytes;
use liftbridge_commitlog::OpenBatch;
use liftbridge_subject_index::{SubjectFilter, SubjectIndex};
use liftbridge_types::{DiscardPolicy, JetStreamSettings, Offset};

use super::Cycle;
use crate::errors::{JetStreamRefusal, PublishError};
use crate::replica::Leading;
use crate::state::indexing::{Described, Indexing, open_all, read_locally};
use crate::write::proposal::Proposal;
use crate::write::subject_claims::{Condition, SizedSubject, SubjectClaims};

/// The admission of publishes bounds what is not committed. This is a second bound, for a turn's time.
const UNCOMMITTED_BYTES_MAX: usize = 128 * 1024 * 1024;

/// The stream with all that its leader has accepted. The index has only the committed messages.
#[derive(Debug)]
pub(super) struct Accepted {
    count: u64,
    bytes: u64,
    /// The last message of each subject, among those that the index did not have.
    last: HashMap<Bytes, Offset>,
    /// How far the index reached then.
    indexed_end: Offset,
}

impl Accepted {
    pub(super) fn add(&mut self, first: Offset, messages: &[SizedSubject]) {
        for (position, SizedSubject { subject, bytes }) in (0..).zip(messages) {
            self.count += 1;
            self.bytes += u64::from(*bytes);
            self.last.insert(subject.clone(), first.plus(position));
        }
    }

    fn last_of(&self, filter: &SubjectFilter, index: &SubjectIndex) -> Option<Offset> {
        let uncommitted = if filter.has_wildcard() {
            let matching = self.last.iter().filter(|(subject, _)| filter.matches(&String::from_utf8_lossy(subject)));
            matching.map(|(_, offset)| *offset).max()
        } else {
            filter.0.iter().filter_map(|subject| self.last.get(subject.as_str().as_bytes()).copied()).max()
        };
        uncommitted.or_else(|| index.last_of(filter))
    }

    fn check_room(&self, settings: &JetStreamSettings, messages: &[SizedSubject]) -> Result<(), JetStreamRefusal> {
        let bytes: u64 = messages.iter().map(|message| u64::from(message.bytes)).sum();
        if settings.messages_max.is_some_and(|limit| self.count + messages.len() as u64 > limit) {
            Err(JetStreamRefusal::MessagesFull)
        } else if settings.bytes_max.is_some_and(|limit| self.bytes + bytes > limit) {
            Err(JetStreamRefusal::BytesFull)
        } else {
            Ok(())
        }
    }

    fn has_subject(&self, subject: &Bytes, index: &SubjectIndex) -> bool {
        self.last.contains_key(subject) || index.has_subject(&String::from_utf8_lossy(subject))
    }
}

impl Cycle<'_> {
    /// Returns the proposal if the stream takes it. Otherwise it is answered.
    pub(super) fn unless_beyond_limits(&mut self, proposal: Proposal) -> Option<Proposal> {
        // A leader that may not judge refuses the proposal anyway.
        if proposal.claims.subjects.messages.is_empty() || !self.replica.leader.may_judge() {
            return Some(proposal);
        }
        let Err(refusal) = self.check_limits(&proposal.claims.subjects) else { return Some(proposal) };
        let may_take_some = refusal != JetStreamRefusal::IndexNotReady.into() && !proposal.claims.is_atomic;
        if may_take_some && proposal.records.count() > 1 {
            proposal.split().into_iter().for_each(|single| self.propose(single));
        } else {
            proposal.reply.answer(Err(refusal));
        }
        None
    }

    /// The offset that the next message gets.
    pub(super) fn next_offset(&self) -> Offset {
        self.replica.open.log.log_end().plus(self.buffers.builder.record_count().into())
    }

    fn check_limits(&mut self, SubjectClaims { messages, conditions }: &SubjectClaims) -> Result<(), PublishError> {
        let context = std::sync::Arc::clone(&self.replica.open.context);
        let Some(indexing) = context.indexing.get() else { return Ok(()) };
        let settings = indexing.settings();
        let has_limit = settings.messages_max.is_some() || settings.bytes_max.is_some();
        let needs_room = has_limit && settings.discard == DiscardPolicy::New;
        let takes_new_subjects = !indexing.is_full();
        if !needs_room && takes_new_subjects && conditions.iter().all(|condition| condition.filter.is_none()) {
            return conditions.iter().try_for_each(|condition| check_condition(condition, self.next_offset()));
        }
        if self.accepted.is_none() && !self.is_index_behind {
            self.append();
            self.refusal_after_failure().map_or(Ok(()), Err)?;
            self.accepted = self.replica.accepted(indexing);
            self.is_index_behind = self.accepted.is_none();
        }
        // Another task may have begun the index anew since.
        let both = self.accepted.as_ref().zip(indexing.held());
        let Some((accepted, held)) = both.filter(|(accepted, held)| held.index.end() >= accepted.indexed_end) else {
            return Err(JetStreamRefusal::IndexNotReady.into());
        };
        for condition in conditions {
            let Some(filter) = &condition.filter else {
                check_condition(condition, self.next_offset())?;
                continue;
            };
            let last = accepted.last_of(filter, &held.index);
            if held.index.damage_after(last).is_some() {
                return Err(JetStreamRefusal::IndexNotReady.into());
            }
            check_condition(condition, last.map_or(Offset::ZERO, Offset::next))?;
        }
        if needs_room {
            accepted.check_room(&settings, messages)?;
        }
        if !takes_new_subjects && !messages.iter().all(|message| accepted.has_subject(&message.subject, &held.index)) {
            held.count_refusal();
            return Err(JetStreamRefusal::IndexFull.into());
        }
        Ok(())
    }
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
        let mut accepted = Accepted {
            count: held.index.count(),
            bytes: held.index.bytes(),
            last: HashMap::new(),
            indexed_end: held.index.end(),
        };
        let uncommitted = held.index.end()..self.open.log.log_end();
        drop(held);
        let mut budget = UNCOMMITTED_BYTES_MAX;
        let opened = open_all(&read_locally(&view, &uncommitted, &mut budget)?).ok()?;
        for record in opened.iter().flat_map(OpenBatch::records).filter(|record| uncommitted.contains(&record.offset)) {
            let subject = Bytes::copy_from_slice(record.key().unwrap_or_default());
            accepted.add(record.offset, &[SizedSubject { subject, bytes: Described::of(record).message().bytes }]);
        }
        Some(accepted)
    }
}
