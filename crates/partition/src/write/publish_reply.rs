//! The answer that a publisher is owed. Each reply gives exactly one: if it is dropped without an answer, the
//! publisher gets an error.

use std::fmt;

use liftbridge_types::Timestamp;
use smallvec::SmallVec;
use tokio::sync::oneshot;

use crate::errors::PublishError;
use crate::requests::Acked;
use crate::write::reply_queue::{QueuedOutcome, ReplyQueue};

/// The outcome of a publish.
pub type PublishOutcome = Result<Acked, PublishError>;

/// An answer that is pending. [`PublishReply::answer`] gives it. If the reply is dropped instead, the publisher gets
/// an error. One reply may stand for several messages in a row that are stored together.
#[must_use = "a publisher waits for this answer"]
#[derive(Debug)]
pub struct PublishReply(To);

/// Counts refused messages whose publishers get no answer.
pub trait Refusals: fmt::Debug + Sync {
    /// Notes that this many messages were refused together. Called from any thread, and must not block.
    fn note(&self, error: &PublishError, count: u64);

    /// The same for messages that were stored, so that the share of refusals is known.
    fn note_stored(&self, _count: u64) {}
}

#[derive(Debug)]
enum To {
    Discard,
    /// A counter of refusals, and how many messages the reply stands for.
    Refusals(&'static dyn Refusals, u64),
    One(oneshot::Sender<PublishOutcome>),
    /// A publisher that sends messages before the earlier ones are acknowledged.
    Queue {
        queue: ReplyQueue,
        /// The tickets of its publishes, each with the number of messages between the first one and this one.
        tickets: SmallVec<(u32, usize), 1>,
    },
    /// Several publishers, each with the number of messages between the first one and its own.
    Several(Vec<(u32, PublishReply)>),
    /// A function of this server, which forwards the answer or tries again.
    Call(Call),
}

/// The function that gets the answer.
struct Call(Box<dyn FnOnce(PublishOutcome) + Send>);

impl fmt::Debug for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Call")
    }
}

impl PublishReply {
    /// A reply that no publisher waits for.
    pub fn unheard() -> Self {
        Self(To::Discard)
    }

    /// A reply that no publisher waits for. If the message is refused, `refusals` notes that. As cheap as
    /// [`PublishReply::unheard`].
    pub fn of_refusal(refusals: &'static dyn Refusals) -> Self {
        Self(To::Refusals(refusals, 1))
    }

    /// A reply to one waiting publisher.
    pub fn one() -> (Self, oneshot::Receiver<PublishOutcome>) {
        let (sender, receiver) = oneshot::channel();
        (Self(To::One(sender)), receiver)
    }

    /// A reply to a publisher that pipelines and knows this publish by `ticket`. The publisher bounds how many
    /// publishes it has under way, and so the length of the queue.
    pub fn queued(queue: ReplyQueue, ticket: usize) -> Self {
        Self(To::Queue { queue, tickets: SmallVec::from([(0, ticket)]) })
    }

    /// A reply that calls `take` with the answer, from any thread. `take` must not block.
    pub fn calling(take: impl FnOnce(PublishOutcome) + Send + 'static) -> Self {
        Self(To::Call(Call(Box::new(take))))
    }

    /// Whether the answer reaches no publisher.
    pub fn is_unheard(&self) -> bool {
        matches!(self.0, To::Discard | To::Refusals(..))
    }

    /// Makes this reply answer for one more message, which is stored `position` messages after the first.
    pub(crate) fn answers_also(&mut self, position: u32, mut other: Self) {
        let other = std::mem::replace(&mut other.0, To::Discard);
        match (&mut self.0, other) {
            (_, To::Discard) => {}
            (To::Discard, other) if position == 0 => self.0 = other,
            (To::Refusals(refusals, count), To::Refusals(same, more)) if std::ptr::addr_eq(*refusals, same) => {
                *count += more;
            }
            (To::Queue { queue, tickets }, To::Queue { queue: same, tickets: more }) if *queue == same => {
                tickets.extend(more.into_iter().map(|(after, ticket)| (position.saturating_add(after), ticket)));
            }
            (To::Several(replies), other) => replies.push((position, Self(other))),
            (_, other) => {
                let first = Self(std::mem::replace(&mut self.0, To::Discard));
                self.0 = To::Several(vec![(0, first), (position, Self(other))]);
            }
        }
    }

    /// The replies for each of the `count` messages that this one stands for.
    pub(crate) fn split(self, count: u32) -> Vec<Self> {
        let mut singles: Vec<Self> = (0..count).map(|_| Self::unheard()).collect();
        self.spread_over(&mut singles);
        singles
    }

    /// Puts the reply for each message into its place. The first place is that of the first message.
    fn spread_over(mut self, singles: &mut [Self]) {
        let mut put =
            |position: usize, to| singles.get_mut(position).into_iter().zip([to]).for_each(|(it, to)| it.0 = to);
        match std::mem::replace(&mut self.0, To::Discard) {
            To::Discard => {}
            To::Refusals(refusals, count) => (0..count).zip(0..).for_each(|(_, at)| put(at, To::Refusals(refusals, 1))),
            To::Queue { queue, tickets } => {
                for (position, ticket) in tickets {
                    put(position as usize, To::Queue { queue: queue.clone(), tickets: SmallVec::from([(0, ticket)]) });
                }
            }
            To::Several(replies) => {
                for (position, reply) in replies {
                    reply.spread_over(singles.get_mut(position as usize..).unwrap_or_default());
                }
            }
            to @ (To::One(_) | To::Call(_)) => put(0, to),
        }
    }

    /// Gives the answer. It is no error if the publisher is gone.
    pub fn answer(mut self, outcome: PublishOutcome) {
        self.give(outcome);
    }

    fn give(&mut self, outcome: PublishOutcome) {
        match std::mem::replace(&mut self.0, To::Discard) {
            To::Discard => {}
            To::Refusals(refusals, count) => match &outcome {
                Ok(_) => refusals.note_stored(count),
                Err(error) => refusals.note(error, count),
            },
            To::One(sender) => drop(sender.send(outcome)),
            To::Queue { queue, tickets } => {
                let outcome = |(position, ticket)| QueuedOutcome { ticket, outcome: after(&outcome, position) };
                queue.push_all(tickets.into_iter().map(outcome));
            }
            To::Several(replies) => {
                for (position, reply) in replies {
                    reply.answer(after(&outcome, position));
                }
            }
            To::Call(Call(take)) => take(outcome),
        }
    }
}

/// The outcome of the message that was stored `position` messages after the one with this outcome.
fn after(outcome: &PublishOutcome, position: u32) -> PublishOutcome {
    let mut acked = outcome.clone()?;
    acked.offset = acked.offset.plus(u64::from(position));
    acked.received_at = Timestamp::from_nanos(acked.received_at.as_nanos().saturating_add(i64::from(position)));
    // Each message of a batch has its own time, and the last ones may be later than now.
    acked.acked_at = acked.acked_at.max(acked.received_at);
    Ok(acked)
}

impl Drop for PublishReply {
    fn drop(&mut self) {
        if !matches!(self.0, To::Discard) {
            self.give(Err(PublishError::Closed));
        }
    }
}

#[cfg(test)]
pub(crate) mod testing {
    use liftbridge_types::Offset;

    use super::*;
    use crate::requests::Copies;
    use crate::testing::{BEGIN, spec};

    /// The acknowledgement of a message that got this offset.
    pub(crate) fn acked(offset: u64) -> Acked {
        let (offset, copies) = (Offset::new(offset), Copies::default());
        Acked { route: spec(0).route, offset, received_at: BEGIN, acked_at: BEGIN, copies, duplicate: None }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;
    use std::sync::atomic::{AtomicU64, Ordering};
    use std::task::{Context, Poll, Waker};

    use super::*;

    /// The tickets in the queue, each with its outcome.
    fn said(queue: &ReplyQueue) -> Vec<(usize, Result<u64, PublishError>)> {
        let mut outcomes = VecDeque::new();
        assert_eq!(queue.poll_take(&mut Context::from_waker(Waker::noop()), &mut outcomes), Poll::Ready(()));
        outcomes.into_iter().map(|one| (one.ticket, one.outcome.map(|acked| acked.offset.get()))).collect()
    }

    #[test]
    fn messages_that_are_stored_together_have_an_answer_each() {
        let (queue, other) = (ReplyQueue::new(), ReplyQueue::new());
        let several = || {
            let mut reply = PublishReply::queued(queue.clone(), 50);
            reply.answers_also(1, PublishReply::queued(queue.clone(), 51));
            reply.answers_also(2, PublishReply::unheard());
            reply.answers_also(3, PublishReply::queued(queue.clone(), 53));
            reply.answers_also(4, PublishReply::queued(other.clone(), 54));
            reply
        };
        several().answer(Ok(testing::acked(10)));
        assert_eq!(said(&queue), [(50, Ok(10)), (51, Ok(11)), (53, Ok(13))]);
        assert_eq!(said(&other), [(54, Ok(14))]);
        drop(several());
        assert_eq!(said(&queue).len() + said(&other).len(), 4, "the publishers of a dropped reply are answered, too");
    }

    #[test]
    fn refusals_are_counted_for_messages_without_a_waiting_publisher() {
        #[derive(Debug, Default)]
        struct Count(AtomicU64);
        impl Refusals for Count {
            fn note(&self, error: &PublishError, count: u64) {
                assert_eq!(*error, PublishError::DiskFull);
                self.0.fetch_add(count, Ordering::Relaxed);
            }
        }
        static COUNT: Count = Count(AtomicU64::new(0));
        let three = || {
            let mut reply = PublishReply::of_refusal(&COUNT);
            reply.answers_also(1, PublishReply::of_refusal(&COUNT));
            reply.answers_also(2, PublishReply::unheard());
            reply.answers_also(3, PublishReply::of_refusal(&COUNT));
            reply
        };
        three().answer(Ok(testing::acked(10)));
        assert_eq!(COUNT.0.load(Ordering::Relaxed), 0);
        three().answer(Err(PublishError::DiskFull));
        assert_eq!(COUNT.0.load(Ordering::Relaxed), 3);
    }

    #[test]
    fn the_times_of_messages_that_are_stored_together_differ_as_in_the_log() {
        let acked = after(&Ok(testing::acked(0)), 5).unwrap();
        assert_eq!(acked.received_at.as_nanos() - testing::acked(0).received_at.as_nanos(), 5);
        assert!(acked.acked_at >= acked.received_at);
    }
}
