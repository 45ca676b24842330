//! Messages on their way to a partition that another broker leads. Each partition has a queue for them. It keeps
//! their order while the leadership moves, and passes a message that was certainly not stored on to the next
//! leader. [`Peers`](crate::peers::Peers) carries the messages to the other broker.
//!
//! Messages are handed over in the order in which they came, to one leader at a time: all messages handed to one
//! leader must be answered before the next leader gets any. A broker that refuses a message because it does not
//! lead has not stored it. Such a message returns to its place in the queue. But if a message behind it was stored,
//! or may have been, it is refused and its publisher has to send it again. Any other answer goes to the publisher.
//! A message waits for as long as its publisher waits for the answer, but only a few seconds at most. A replaced leader
//! has a short time for its last answers. If its disk hangs, it keeps its connections and never gives them.
//!
//! The queue can be held: while this broker gives the leadership to another one, messages published here wait in
//! the queue, too.
//!
//! Each leader subscribes to the subjects of its partitions. So a message that came through a subscription of this
//! broker is not forwarded: the next leader already has its own copy. Only a message that came before another
//! leader was asked for is forwarded. What a coordinator writes is never forwarded.
//!
//! One task at a time takes messages out of the queue and hands them over. With two, messages taken first could
//! arrive second.

use std::sync::Arc;
use std::time::Duration;

use liftbridge_partition::{AdmissionPermit, Publish, PublishError, PublishReply};
use tokio::time::Instant;

use crate::broker::{Broker, PublishCalls};
use crate::cluster::{CATCHING_UP_TIMEOUT, CallTimeout};
use crate::node::Node;
use crate::streams::LocalPartition;
use crate::streams::forwarding_queue::{Attempt, Origin, QueuedMessage, RETRY};

/// How long a message waits for a leader if its publisher does not say how long it waits for the answer.
const TIMEOUT: Duration = Duration::from_secs(5);
/// How long a message waits at most if its publisher does say. While it waits, it takes up room in the server's
/// admission.
const TIMEOUT_MAX: Duration = Duration::from_secs(10);
/// How long a replaced leader may take for its last answers.
const LAST_ANSWERS_TIMEOUT: Duration = Duration::from_secs(2);

impl PublishCalls<'_> {
    /// Puts an admitted message into the queue for the leader of its partition, behind earlier messages. A message
    /// that is bound to a leadership of this broker is refused if that leadership is over. Never waits.
    pub(crate) fn forward_admitted(
        self,
        partition: &Arc<LocalPartition>,
        request: Publish,
        reply: PublishReply,
        permit: AdmissionPermit,
        origin: Origin,
    ) {
        // The leader has to know the client of a transaction, and a forwarded message carries no identity.
        if request.is_transactional {
            return reply.answer(Err(PublishError::NotLeader));
        }
        let reply = if origin == Origin::Publisher { self.naming_the_missing(reply) } else { reply };
        // No leader that this server reaches will come in time, and the publisher can try another server meanwhile.
        let is_reached = |leader| self.node.member.contact.link_to(&leader).is_some();
        let is_only_here = || partition.replica().is_some_and(|replica| !replica.is_replicated());
        if self.broker.has_lost_cluster() && !is_only_here() && !partition.leadership().0.is_some_and(is_reached) {
            return reply.answer(Err(PublishError::NotLeader));
        }
        let end =
            self.broker.end_of(if matches!(self.broker.timeout, CallTimeout::Unset) { TIMEOUT } else { TIMEOUT_MAX });
        let held = QueuedMessage { request, reply, permit, origin, end };
        let is_leading = partition.leading_replica().is_some_and(|replica| !replica.is_lapsed());
        match partition.forwarding().enter(held, is_leading) {
            Ok(()) => self.move_line(partition),
            Err(reply) => reply.answer(Err(PublishError::NotLeader)),
        }
    }

    /// Limits the wait for the earlier leaders of a partition.
    pub(crate) fn on_leader_changed(self, partition: &Arc<LocalPartition>) {
        if partition.forwarding().is_idle() {
            return;
        }
        let node = Arc::downgrade(self.node);
        let epoch = partition.leader_epoch();
        let partition = Arc::downgrade(partition);
        self.node.runtime.spawn(async move {
            if let Some(node) = Node::after(&node, LAST_ANSWERS_TIMEOUT).await
                && let Some(partition) = partition.upgrade()
            {
                partition.forwarding().abandon_before(epoch);
                Broker::of(node).publishing().move_line(&partition);
            }
        });
    }

    /// Hands over every message that can be handed over now.
    pub(crate) fn move_line(self, partition: &Arc<LocalPartition>) {
        let is_retry_due = loop {
            match partition.forwarding().take(partition.leadership()) {
                Ok((leader, taken)) if leader == self.node.member.id => return self.publish_taken(partition, taken),
                Ok((leader, taken)) => {
                    // The leader may have changed just now, when the queue was still idle.
                    if taken.first().is_some_and(|it| it.request.forwarded_to != Some(partition.leader_epoch())) {
                        self.on_leader_changed(partition);
                    }
                    for Attempt { ticket, request, .. } in taken {
                        self.node.member.peers.publish(&leader, request, self.settling(partition, ticket));
                    }
                    // Messages that came in the meantime are still queued. The next round of this loop takes them.
                    partition.forwarding().moved();
                }
                Err(is_retry_due) => break is_retry_due,
            }
        };
        if is_retry_due {
            let (broker, partition) = (self.broker.clone(), Arc::clone(partition));
            self.node.runtime.spawn(async move {
                tokio::time::sleep(RETRY).await;
                partition.forwarding().begin_retry();
                broker.publishing().move_line(&partition);
            });
        }
    }

    /// Publishes queued messages on this broker, which has become the leader while they waited.
    fn publish_taken(self, partition: &Arc<LocalPartition>, taken: Vec<Attempt>) {
        let (broker, partition) = (self.broker.clone(), Arc::clone(partition));
        self.node.runtime.spawn(async move {
            let caught_up_by = Instant::now() + CATCHING_UP_TIMEOUT;
            for Attempt { ticket, request, permit, end } in taken {
                let reply = broker.publishing().settling(&partition, ticket);
                broker.publishing().publish_here(request, reply, permit, caught_up_by.min(end)).await;
            }
            partition.forwarding().moved();
            broker.publishing().move_line(&partition);
        });
    }

    /// Wraps `reply`: if the partition has no leader because a majority of the cluster is missing, the refusal
    /// names the missing servers.
    fn naming_the_missing(self, reply: PublishReply) -> PublishReply {
        let node = Arc::clone(self.node);
        PublishReply::calling(move |outcome| {
            reply.answer(match outcome {
                Err(PublishError::NotLeader) => Err(node.member.no_leader_error()),
                outcome => outcome,
            });
        })
    }

    /// The reply for a message that is handed over: puts it back into the queue if it was not stored.
    fn settling(self, partition: &Arc<LocalPartition>, ticket: u64) -> PublishReply {
        let (broker, partition) = (self.broker.clone(), Arc::clone(partition));
        PublishReply::calling(move |outcome| {
            // The other server is stopping, so it leads no more. The message can go to the next leader.
            let outcome = match outcome {
                Err(PublishError::ShuttingDown) if broker.node.member.lifecycle.is_running() => {
                    Err(PublishError::NotLeader)
                }
                outcome => outcome,
            };
            if partition.forwarding().settle(ticket, outcome) {
                broker.publishing().move_line(&partition);
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use liftbridge_auth::Authorized;
    use liftbridge_commitlog::MemoryVolume;
    use liftbridge_types::{BrokerId, LeaderEpoch, Offset, SettingOverrides, StreamName, Subject};

    use super::*;
    use crate::config::BrokerConfig;
    use crate::requests::{CreateStream, ReplicationFactor, Shutdown};
    use crate::streams::forwarding_queue::tests::held;

    /// A broker with the stream `foo`.
    async fn broker_with_stream() -> Broker {
        let volume = Arc::new(MemoryVolume::default());
        let broker = Broker::start(BrokerConfig::new(volume, BrokerId::new("a").unwrap())).await.unwrap();
        let foo = CreateStream {
            name: StreamName::new("foo").unwrap(),
            subject: Subject::new("foo").unwrap(),
            group: None,
            partitions: 1,
            replication_factor: ReplicationFactor::Count(1),
            overrides: SettingOverrides::default(),
        };
        broker.streams().create_stream(Authorized::internal(foo)).await.unwrap();
        broker
    }

    #[tokio::test]
    async fn messages_that_fill_the_limit_together_are_stored_when_this_broker_becomes_the_leader() {
        let broker = broker_with_stream().await;
        let everything = broker.node.replicas.host.admission().acquire(usize::MAX).await;
        let mut outcomes = Vec::new();
        for _ in 0..3 {
            let (mut held, outcome) = held();
            held.permit = everything.clone();
            let partition = broker.publishing().target(&held.request.stream, held.request.partition).unwrap().partition;
            assert!(partition.forwarding().enter(held, true).is_ok());
            outcomes.push((partition, outcome));
        }
        drop(everything);
        broker.publishing().move_line(&outcomes[0].0);
        for (offset, (_, outcome)) in outcomes.into_iter().enumerate() {
            let outcome = tokio::time::timeout(TIMEOUT, outcome).await.expect("it waits for what it holds itself");
            assert_eq!(outcome.unwrap().map(|acked| acked.offset), Ok(Offset::new(offset as u64)));
        }
        broker.shutdown(Shutdown::Fast).await;
    }

    #[tokio::test]
    async fn a_message_for_an_earlier_leadership_is_refused_although_this_broker_leads() {
        let broker = broker_with_stream().await;
        let epoch = broker.publishing().target("foo", 0).unwrap().partition.leader_epoch().get();
        for (epoch, expected) in [(epoch - 1, Err(PublishError::NotLeader)), (epoch, Ok(Offset::ZERO))] {
            let (QueuedMessage { mut request, reply, permit, end, .. }, outcome) = held();
            request.forwarded_to = Some(LeaderEpoch::new(epoch));
            broker.publishing().publish_here(request, reply, permit, end).await;
            assert_eq!(outcome.await.unwrap().map(|acked| acked.offset), expected);
        }
        broker.shutdown(Shutdown::Fast).await;
    }

    #[tokio::test]
    async fn a_message_that_a_replaced_leader_never_answers_makes_way_for_the_next() {
        let broker = broker_with_stream().await;
        let partition = broker.publishing().target("foo", 0).unwrap().partition;
        let earlier_leadership =
            (Some(BrokerId::new("b").unwrap()), LeaderEpoch::new(partition.leader_epoch().get() - 1));
        let (first, first_outcome) = held();
        assert!(partition.forwarding().enter(first, true).is_ok());
        partition.forwarding().take(earlier_leadership).unwrap();
        partition.forwarding().moved();
        let (next, next_outcome) = held();
        assert!(partition.forwarding().enter(QueuedMessage { end: next.end + TIMEOUT_MAX, ..next }, true).is_ok());

        broker.publishing().on_leader_changed(&partition);
        assert_eq!(first_outcome.await.unwrap().unwrap_err(), PublishError::LeaderLost);
        assert_eq!(next_outcome.await.unwrap().map(|acked| acked.offset), Ok(Offset::ZERO));
        broker.shutdown(Shutdown::Fast).await;
    }

    #[tokio::test]
    async fn a_refusal_given_by_a_log_worker_has_the_message_handed_over_again() {
        for refusal in [PublishError::NotLeader, PublishError::ShuttingDown] {
            let broker = broker_with_stream().await;
            let (held, outcome) = held();
            let partition = broker.publishing().target(&held.request.stream, held.request.partition).unwrap().partition;
            assert!(partition.forwarding().enter(held, true).is_ok());
            let (_, taken) = partition.forwarding().take(partition.leadership()).unwrap();
            partition.forwarding().moved();
            let reply = broker.publishing().settling(&partition, taken[0].ticket);
            // Log workers are not threads of the runtime.
            std::thread::spawn(move || reply.answer(Err(refusal))).join().unwrap();
            assert_eq!(outcome.await.unwrap().map(|acked| acked.offset), Ok(Offset::ZERO));
            broker.shutdown(Shutdown::Fast).await;
        }
    }
}
