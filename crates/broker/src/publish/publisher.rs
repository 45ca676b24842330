//! Hands over many messages of one client in bursts. Consecutive messages for the same partition are looked up,
//! admitted and handed over together, in their order.

use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll};

use liftbridge_auth::Authorized;
use liftbridge_partition::{Publish, PublishError, PublishReply};
use liftbridge_types::{ProducerEpoch, ProducerId};
use tokio::task::JoinHandle;

use crate::broker::Broker;
use crate::publish::burst::Burst;
use crate::publish::relay::OtherReceivers;
use crate::publish::sent_stamp::{SentStamp, with_owner};
use crate::schemas::{Checked, NotPassed, SchemaChecker};
use crate::streams::forwarding_queue::Origin;
use crate::streams::{Purpose, Target};

/// Work that must end before the publisher may go on: admission of its messages, or the resumption of a paused
/// partition. It runs as a task of its own, even if this future is not polled, so that the next permit for
/// admission is always used. Dropping it aborts the task, and messages that no partition has yet are lost.
#[derive(Debug)]
pub struct Waiting(JoinHandle<()>);

impl Waiting {
    pub(crate) fn on(work: impl Future<Output = ()> + Send + 'static) -> Self {
        Self(tokio::spawn(work))
    }
}

impl Future for Waiting {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        // The task fails only when its runtime shuts down. The messages it held are answered by then.
        Pin::new(&mut self.0).poll(context).map(|_| ())
    }
}

impl Drop for Waiting {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Hands over the publishes of one client. The result is the same as with one `PublishCalls::publish` for each, but
/// this is cheaper for many messages in a row.
///
/// Messages stay here until [`Publisher::hand_over`]. Call it as soon as no more messages are at hand. A caller
/// that gets a [`Waiting`] must await it before it calls the publisher again. Use it within a tokio runtime.
pub struct Publisher {
    broker: Broker,
    /// The partition of the messages in the burst, looked up for the first of them.
    target: Option<Target>,
    /// The other receivers of these messages, looked up at the same time.
    others: OtherReceivers,
    /// The producer of these messages, if its stamps have passed the check.
    checked: Option<(ProducerId, ProducerEpoch)>,
    /// The checks of their schemas, looked up with the partition.
    checker: Option<SchemaChecker>,
    burst: Burst,
}

impl Publisher {
    /// A publisher without messages.
    pub fn new(broker: Broker) -> Self {
        Self {
            broker,
            target: None,
            others: OtherReceivers::default(),
            checked: None,
            checker: None,
            burst: Burst::default(),
        }
    }

    /// Takes in a message. Its outcome goes to `reply`, refusals included.
    #[must_use = "the publisher may have to wait"]
    pub fn publish(&mut self, request: Authorized<Publish>, reply: PublishReply) -> Option<Waiting> {
        let goes_on = self.target.as_ref().is_some_and(|target| target.is_of(request.request()));
        if !goes_on && let Some(handed_over) = self.hand_over() {
            return Some(self.publish_after(Some(handed_over), request, reply));
        }
        if request.request().is_transactional {
            return self.publish_in_transaction(request, reply);
        }
        if let Some(sent) = SentStamp::of(&request)
            && self.checked != Some((sent.stamp.producer, sent.stamp.epoch))
        {
            match self.broker.node.check_stamp(sent) {
                Ok(()) => self.checked = Some((sent.stamp.producer, sent.stamp.epoch)),
                // The name may have been opened through another server a moment ago.
                Err(PublishError::EpochAhead) => {
                    let handed_over = self.hand_over();
                    return Some(self.publish_after(handed_over, request, reply));
                }
                Err(refusal) => return refuse(reply, refusal),
            }
        }
        let is_first = self.target.is_none();
        let target = match self.target.take().map_or_else(|| self.target_of(request.request()), Ok) {
            Ok(target) => self.target.insert(target),
            // The stream may have been created through another server a moment ago.
            Err(PublishError::StreamNotFound { .. }) if !self.broker.node.member.raft_status.borrow().alone => {
                return Some(self.publish_after(None, request, reply));
            }
            Err(refusal) => return refuse(reply, refusal),
        };
        if is_first {
            self.others = self.broker.node.others(target);
            self.checker = SchemaChecker::of(&self.broker, &target.stream, request.owner());
        }
        if let Err(refusal) = target.admits_message(request.request()) {
            return refuse(reply, refusal);
        }
        // A message goes alone if its partition is paused, if other streams get it too, or if it resumes other
        // partitions. Messages for a partition that another broker leads stay in the burst: after a leader has
        // failed, many clients keep publishing through this broker until they make a pause.
        let is_alone = !self.others.streams && !target.stream.resume_all.is_due();
        if !is_alone || target.partition.replica_for(Purpose::Publish).is_some_and(|replica| replica.is_paused()) {
            let handed_over = self.hand_over();
            return Some(self.publish_after(handed_over, request, reply));
        }
        self.check_and_push(request, reply)
    }

    /// A message whose check has to wait goes alone, and the later ones wait for it.
    #[inline]
    fn check_and_push(&mut self, request: Authorized<Publish>, reply: PublishReply) -> Option<Waiting> {
        self.burst.belongs_to(request.owner());
        match SchemaChecker::check_now(self.checker.as_mut(), request.request()) {
            Ok(passed) => self.push(passed.for_request(with_owner(request)), reply),
            Err(NotPassed::Refused(refusal)) => refuse(reply, refusal),
            Err(NotPassed::MustWait) => {
                let handed_over = self.hand_over();
                Some(self.publish_after(handed_over, request, reply))
            }
        }
    }

    #[inline]
    fn push(&mut self, checked: Checked<Publish>, mut reply: PublishReply) -> Option<Waiting> {
        let request = checked.get();
        if let Some(target) = self.target.as_ref().filter(|_| self.others.external && !request.is_transactional) {
            match request.stamp {
                Some(_) => reply = self.broker.publishing().announce_with_ack(target, request, reply),
                None => self.broker.node.announce(target.partition.subject(), request),
            }
        }
        self.burst.push(checked, reply);
        if self.burst.is_full() { self.hand_over() } else { None }
    }

    /// The first message of a transaction for a partition goes alone, because the partition has to join.
    fn publish_in_transaction(&mut self, request: Authorized<Publish>, reply: PublishReply) -> Option<Waiting> {
        if self.target.is_none()
            && let Ok(target) = self.target_of(request.request())
        {
            self.checker = SchemaChecker::of(&self.broker, &target.stream, request.owner());
            self.others = self.broker.node.others(self.target.insert(target));
        }
        let place = self.target.as_ref().zip(request.request().stamp);
        if !place.is_some_and(|(target, stamp)| target.has_joined(stamp.into(), request.owner())) {
            let handed_over = self.hand_over();
            return Some(self.publish_after(handed_over, request, reply));
        }
        self.check_and_push(request, reply)
    }

    fn target_of(&self, request: &Publish) -> Result<Target, PublishError> {
        self.broker.publishing().asked_target(&request.stream, request.partition)
    }

    /// Hands over the messages taken in. For the next message the partition is looked up again.
    #[must_use = "the publisher may have to wait"]
    pub fn hand_over(&mut self) -> Option<Waiting> {
        (self.checked, self.checker) = (None, None);
        let partition = self.target.take()?.partition;
        let late = self.burst.hand_over_now(&self.broker, &partition, Origin::Publisher)?;
        let broker = self.broker.clone();
        Some(Waiting::on(async move { late.hand_over(&broker, &partition, Origin::Publisher).await }))
    }

    /// Frees the memory that earlier bursts needed.
    pub fn shrink(&mut self) {
        self.burst.shrink();
    }

    /// Publishes a single message after the work of `before` is done.
    fn publish_after(&self, before: Option<Waiting>, request: Authorized<Publish>, reply: PublishReply) -> Waiting {
        let broker = self.broker.clone();
        Waiting::on(async move {
            if let Some(before) = before {
                before.await;
            }
            broker.publishing().publish(request, reply).await;
        })
    }
}

impl fmt::Debug for Publisher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Publisher").field("burst", &self.burst.len()).finish_non_exhaustive()
    }
}

fn refuse(reply: PublishReply, refusal: PublishError) -> Option<Waiting> {
    reply.answer(Err(refusal));
    None
}
