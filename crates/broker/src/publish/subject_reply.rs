//! The answer to a message that was published on a subject. Several partitions may store such a message. This
//! module decides which of their answers the publisher gets.

use std::sync::Arc;

use liftbridge_partition::{Acked, PartitionRoute, PublishError, PublishOutcome, PublishReply};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::external_subscribers::InboxAcks;

/// The outcome of a message that was published on a subject.
pub type SubjectOutcome = Result<Acked, SubjectRefusal>;

/// The refusal of a message that was published on a subject.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SubjectRefusal {
    /// The partition that refused it; `None` = it reached no partition.
    pub route: Option<Arc<PartitionRoute>>,
    /// Why.
    pub error: PublishError,
}

/// The one answer to a publisher on a subject. If it is dropped unanswered, the publisher hears that the outcome is
/// unknown.
///
/// The first acknowledgement counts. So does the first refusal for which the acknowledgements of the API have an
/// error code, as its clients expect. Other refusals count only after every partition has refused. A publisher that
/// hears of a refusal publishes again, and partitions that did store the message would store it twice.
#[must_use = "a publisher waits for this answer"]
#[derive(Debug)]
pub struct SubjectReply {
    publisher: Option<oneshot::Sender<SubjectOutcome>>,
    /// The refusal that the publisher gets if no partition acknowledges the message.
    refusal: Option<SubjectRefusal>,
    /// The inbox that also gets the outcome of each partition.
    acks: Option<InboxAcks>,
}

impl SubjectReply {
    /// An answer, and the receiver on which the publisher waits for it.
    pub fn one() -> (Self, oneshot::Receiver<SubjectOutcome>) {
        let (publisher, outcome) = oneshot::channel();
        (Self { publisher: Some(publisher), refusal: None, acks: None }, outcome)
    }

    /// Also sends the outcome of every partition to an inbox.
    pub fn with_acks(mut self, acks: Option<InboxAcks>) -> Self {
        self.acks = acks;
        self
    }

    /// Refuses a message that reached no partition.
    pub(crate) fn refuse(mut self, error: PublishError) {
        self.tell(Err(SubjectRefusal { route: None, error }));
    }

    /// Splits the answer into one reply for each of these partitions.
    pub(crate) fn of_each<'a>(self, partitions: impl Iterator<Item = &'a Arc<PartitionRoute>>) -> Vec<PublishReply> {
        // The last partition to answer drops `shared`, and the drop sends the remaining refusal.
        let shared = Arc::new(Mutex::new(self));
        let reply_of = |route: &Arc<PartitionRoute>| {
            let (shared, route) = (Arc::clone(&shared), Arc::clone(route));
            PublishReply::calling(move |outcome| shared.lock().take(route, outcome))
        };
        partitions.map(reply_of).collect()
    }

    fn take(&mut self, route: Arc<PartitionRoute>, outcome: PublishOutcome) {
        if let Some(acks) = &self.acks {
            acks.send(&route, &outcome);
        }
        let refusal = match outcome {
            Ok(acked) => return self.tell(Ok(acked)),
            Err(error) => SubjectRefusal { route: Some(route), error },
        };
        if refusal.error.in_ack().is_some() {
            return self.tell(Err(refusal));
        }
        // "May be stored" outweighs "not stored": one partition that may have the message makes the outcome
        // unknown.
        let is_weightier = |known: &SubjectRefusal| refusal.error.may_be_stored() && !known.error.may_be_stored();
        if self.refusal.as_ref().is_none_or(is_weightier) {
            self.refusal = Some(refusal);
        }
    }

    fn tell(&mut self, outcome: SubjectOutcome) {
        if let Some(publisher) = self.publisher.take() {
            // The publisher may have stopped waiting, which is no error.
            let _ = publisher.send(outcome);
        }
    }
}

impl Drop for SubjectReply {
    fn drop(&mut self) {
        let refusal = self.refusal.take();
        self.tell(Err(refusal.unwrap_or(SubjectRefusal { route: None, error: PublishError::Closed })));
    }
}

#[cfg(test)]
mod tests {
    use liftbridge_partition::Copies;
    use liftbridge_types::{Offset, PartitionId, StreamName, Subject, Timestamp};

    use super::*;

    fn route() -> Arc<PartitionRoute> {
        let (stream, subject) = (StreamName::new("orders").unwrap(), Subject::new("foo").unwrap());
        let partition = PartitionId::new(0).unwrap();
        Arc::new(PartitionRoute { stream, partition, stream_subject: subject.clone(), partition_subject: subject })
    }

    fn acked(offset: u64) -> Acked {
        let (received_at, acked_at) = (Timestamp::EPOCH, Timestamp::EPOCH);
        Acked {
            route: route(),
            offset: Offset::new(offset),
            received_at,
            acked_at,
            copies: Copies::default(),
            duplicate: None,
        }
    }

    /// What the publisher hears when the partitions answer with these outcomes, in this order.
    fn told(outcomes: impl IntoIterator<Item = PublishOutcome>) -> Result<Offset, PublishError> {
        let outcomes: Vec<PublishOutcome> = outcomes.into_iter().collect();
        let routes: Vec<_> = (0..outcomes.len()).map(|_| route()).collect();
        let (reply, mut outcome) = SubjectReply::one();
        for (reply, outcome) in reply.of_each(routes.iter()).into_iter().zip(outcomes) {
            reply.answer(outcome);
        }
        let told = outcome.try_recv().expect("every partition has answered");
        told.map(|acked| acked.offset).map_err(|refusal| refusal.error)
    }

    #[test]
    fn a_refusal_counts_only_when_no_partition_stored_the_message() {
        let refused = || Err(PublishError::ShuttingDown);
        assert_eq!(told([refused(), Ok(acked(3))]), Ok(Offset::new(3)));
        assert_eq!(told([refused(), Err(PublishError::NotLeader)]), Err(PublishError::ShuttingDown));
        let unknown = || Err(PublishError::LeadershipMoved);
        assert_eq!(told([refused(), unknown(), refused()]), Err(PublishError::LeadershipMoved));
        assert_eq!(told([unknown(), refused()]), Err(PublishError::LeadershipMoved));
        assert_eq!(told([]), Err(PublishError::Closed));
    }

    #[test]
    fn a_refusal_that_an_ack_can_name_is_told_at_once_with_its_partition() {
        let too_large = PublishError::TooLarge { bytes: 2, limit: 1 };
        let (reply, mut outcome) = SubjectReply::one();
        let route = route();
        let mut replies = reply.of_each([&route, &route].into_iter()).into_iter();
        replies.next().unwrap().answer(Err(PublishError::DiskFull));
        assert!(outcome.try_recv().is_err(), "the other partition has not answered");
        replies.next().unwrap().answer(Err(too_large.clone()));
        let refusal = SubjectRefusal { route: Some(route), error: too_large };
        assert_eq!(outcome.try_recv().unwrap().unwrap_err(), refusal);
    }
}
