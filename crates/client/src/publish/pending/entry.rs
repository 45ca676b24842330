//! One message of a publish stream that has no outcome yet.

use liftbridge_proto::api as wire;
use liftbridge_types::{PartitionId, Sequence, Stamp};
use tokio::time::Instant;

use crate::convert;
use crate::error::PublishError;
use crate::idempotence::Sequencer;
use crate::publish::Ack;
use crate::publish::outbox::Numbered;
use crate::publish::pending::UnackedMessage;

#[derive(Debug)]
pub(super) struct Entry {
    pub(super) waiting: UnackedMessage,
    pub(super) deadline: Instant,
    /// The message, for the next broker if this one does not take it.
    pub(super) request: wire::PublishRequest,
    /// The stamp of its last try, if the message is idempotent.
    pub(super) stamp: Option<Stamp>,
    /// The error of an earlier broker that may have stored the message. The message was sent again after that.
    pub(super) doubt: Option<Box<PublishError>>,
    /// When the message is sent again. `None` if a broker has it, or will get it without a further step.
    pub(super) again: Option<Again>,
    /// The answer of the last broker that refused the message.
    pub(super) refusal: Option<Box<PublishError>>,
}

/// When a refused message is sent again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Again {
    /// Only its stamp was wrong.
    AtOnce,
    /// The cluster needs time, for example to elect a leader.
    AfterPause,
}

/// The outcome of a message.
#[derive(Debug)]
pub(super) struct Outcome {
    pub(super) result: Result<Ack, PublishError>,
    pub(super) is_sequence_stored: bool,
}

impl From<PublishError> for Outcome {
    fn from(error: PublishError) -> Self {
        Self { result: Err(error), is_sequence_stored: false }
    }
}

impl Entry {
    pub(super) fn is_refused(&self) -> bool {
        self.again.is_some()
    }

    pub(super) fn is_stamped(&self) -> bool {
        self.stamp.is_some()
    }

    pub(super) fn stamped(&self) -> Option<(&Sequencer, Stamp)> {
        self.waiting.sequencer.as_ref().zip(self.stamp)
    }

    /// Whether this answer is a reason to send the message again. A refusal leaves an earlier doubt open, so a stamped
    /// message in doubt goes on while another try may succeed.
    pub(super) fn is_repeated_after(&self, error: &PublishError) -> bool {
        let stays_in_doubt = error.outcome_unknown() || (self.doubt.is_some() && error.retryable());
        error.is_of_another_leader() || error.waits_for_replicas() || (self.is_stamped() && stays_in_doubt)
    }

    /// Keeps the message to send it again. The stamped messages behind a stamped one wait for that.
    pub(super) fn keep(&mut self, again: Again, refusal: PublishError) {
        (self.again, self.refusal) = (Some(again), Some(Box::new(refusal)));
        if self.is_stamped() {
            self.waiting.route.set_held(true);
        }
    }

    /// Prepares the next try. `previous` is the sequence of the partition's last earlier message without an outcome.
    pub(super) fn renew(&mut self, previous: Option<Sequence>) {
        self.again = None;
        if let Some(stamp) = self.stamped().map(|(sequencer, last)| sequencer.stamp_behind(previous, last.sequence)) {
            self.stamp = Some(stamp);
            // A request that has lost its stamp stays without one.
            self.request.producer = self.request.producer.map(|_| convert::stamp(stamp));
            self.waiting.route.set_held(false);
        }
    }

    /// Notes that this message, whose id is `id`, may be stored.
    pub(super) fn may_be_stored(&self, id: u64) {
        self.waiting.route.note_stored(id, self.is_stamped());
    }

    /// Whether another try could store this message after a later one. `id` is the id of this message.
    pub(super) fn is_overtaken(&self, id: u64) -> bool {
        self.waiting.route.is_overtaken(id, self.is_stamped())
    }

    pub(super) fn numbered(&self, id: u64) -> Numbered {
        let route = self.is_stamped().then(|| self.waiting.route.clone());
        Numbered { id, request: self.request.clone(), deadline: self.deadline, route }
    }

    /// Answers the publisher. Gives back the place in the window and the route first, so that they are free when the
    /// publisher gets the answer.
    pub(super) fn answer(self, outcome: impl Into<Outcome>) {
        let Outcome { result, is_sequence_stored } = outcome.into();
        if let Some((sequencer, stamp)) = self.stamped() {
            sequencer.settle(stamp.sequence, 1, is_sequence_stored);
        }
        let result = result.map_err(|error| error.or_doubt(self.doubt.map(|doubt| *doubt)));
        let UnackedMessage { reply, place, route, .. } = self.waiting;
        drop((place, route));
        let partition = PartitionId::from_wire(self.request.partition).unwrap_or_default();
        // Sending fails if the publisher dropped the future. It does not need the outcome.
        let _ = reply.send(result.map(|ack| Ack { partition, ..ack }));
    }
}
