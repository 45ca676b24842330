//! The stamp and the message ids of messages in a row: of a proposal, and of the batch under construction.

use std::collections::HashSet;

use liftbridge_auth::Owner;
use liftbridge_replication::{Claim, IdHash};
use liftbridge_types::{Message, Offset, Stamp, message_id};

use super::subject_claims::SubjectClaims;

/// The stamp and the ids of a proposal.
#[derive(Debug, Default)]
pub(crate) struct Claims {
    /// The stamp of the first message. The others have the next sequences.
    pub(crate) stamp: Option<Stamp>,
    /// Whose share of memory the producer counts towards, if the partition does not know it yet.
    pub(crate) owner: Option<Owner>,
    /// The ids, each with the position of its message, ascending.
    pub(crate) ids: Vec<(u32, IdHash)>,
    /// Whether the publisher wants an error if an id is known.
    pub(crate) refuses_duplicate: bool,
    /// Whether the messages must not be judged one by one.
    pub(crate) is_atomic: bool,
    /// Whether the messages are a batch from a producer of Kafka.
    pub(crate) is_kafka: bool,
    /// Whether they are part of a transaction. Then ids do not count: an aborted one would block its repetition.
    pub(crate) is_transactional: bool,
    /// See [`PublishBatch::taken_over_at`](crate::PublishBatch::taken_over_at).
    pub(crate) taken_over_at: Option<Offset>,
    pub(crate) subjects: SubjectClaims,
}

impl Claims {
    /// Whether the partition has to compare the messages with earlier ones.
    pub(crate) fn are_any(&self) -> bool {
        self.stamp.is_some() || !self.ids.is_empty()
    }

    /// Adds the id of the message at this position, if it has one.
    pub(crate) fn add_id_of(&mut self, position: u32, message: &Message) {
        if let Ok(Some(id)) = message_id(message.header_pairs()) {
            self.ids.push((position, IdHash::of(id)));
        }
    }

    /// Whether a message with this stamp can follow `count` messages in one batch. A batch has one stamp for all.
    #[inline]
    pub(crate) fn is_continued_by(&self, count: u32, next: Option<Stamp>) -> bool {
        self.stamp.map(|first| first.plus(count)) == next
    }

    /// The claims of each of `count` messages.
    pub(crate) fn split(&self, count: u32) -> impl Iterator<Item = Self> {
        let mut ids = self.ids.iter().peekable();
        (0..count).map(move |position| Self {
            stamp: self.stamp.map(|first| first.plus(position)),
            ids: Vec::from_iter(ids.next_if(|(own, _)| *own == position).map(|(_, id)| (0, *id))),
            owner: self.owner.clone(),
            subjects: self.subjects.of_one(position),
            ..*self
        })
    }

    /// The form that the rule judges.
    pub(crate) fn of(&self, count: u32) -> Claim<'_> {
        Claim { count, stamp: self.stamp, is_kafka: self.is_kafka, ids: &self.ids }
    }
}

/// The stamp and the ids of the batch under construction. The state of the partition gets them only with the append.
#[derive(Debug, Default)]
pub(crate) struct BatchClaims {
    pub(crate) claims: Claims,
    known_ids: HashSet<IdHash>,
}

impl BatchClaims {
    /// Whether a proposal can join the `count` messages of the batch. If it has one of their ids, it can only be judged
    /// when they are in the log.
    pub(crate) fn takes(&self, count: u32, next: &Claims) -> bool {
        self.claims.is_continued_by(count, next.stamp)
            && self.claims.is_transactional == next.is_transactional
            && !next.ids.iter().any(|(_, id)| self.known_ids.contains(id))
    }

    /// Adds a proposal behind `count` messages.
    pub(crate) fn add(&mut self, count: u32, next: &Claims) {
        if count == 0 {
            self.claims.stamp = next.stamp;
            self.claims.is_kafka = next.is_kafka;
            self.claims.is_transactional = next.is_transactional;
        }
        self.claims.ids.extend(next.ids.iter().map(|(position, id)| (count + position, *id)));
        self.known_ids.extend(next.ids.iter().map(|(_, id)| *id));
    }

    pub(crate) fn clear(&mut self) {
        self.claims.stamp = None;
        if !self.claims.ids.is_empty() {
            self.claims.ids.clear();
            self.known_ids.clear();
        }
    }
}
