//! Collects one sender's messages for several partitions and hands them over in bursts, one burst a partition.
//! Messages for the same partition keep their order and are admitted together. The caller chooses the partitions.

use std::sync::Arc;

use liftbridge_auth::Owner;
use liftbridge_partition::PublishReply;
use liftbridge_types::Subject;

use crate::broker::Broker;
use crate::publish::burst::{BURST_BYTES_MAX, BURST_MESSAGES_MAX, Burst};
use crate::publish::parking::Parking;
use crate::publish::publisher::Waiting;
use crate::requests::SubjectMessage;
use crate::schemas::{NotPassed, SchemaChecker};
use crate::streams::LocalPartition;
use crate::streams::forwarding_queue::Origin;

/// The number of partitions with a burst after which all bursts are handed over.
const PARTITIONS_MAX: usize = 64;

/// Messages that were taken in and not handed over yet.
#[derive(Debug)]
pub(crate) struct Bursts {
    broker: Broker,
    /// One entry for each partition. Those without messages are kept to reuse their memory.
    bursts: Vec<PartitionBurst>,
    /// The partitions whose messages wait for a schema.
    parked: Vec<Arc<Parking>>,
    message_count: usize,
    cost_bytes: usize,
}

/// The messages for one partition.
#[derive(Debug)]
struct PartitionBurst {
    partition: Arc<LocalPartition>,
    stream: Arc<str>,
    origin: Origin,
    messages: Burst,
    /// Their checks, once they are looked up. `Some(None)` = the stream has none.
    checker: Option<Option<SchemaChecker>>,
}

impl Bursts {
    /// A collection without messages.
    pub(crate) fn new(broker: Broker) -> Self {
        Self { broker, bursts: Vec::new(), parked: Vec::new(), message_count: 0, cost_bytes: 0 }
    }

    /// Takes in a message that was published on the subject `on`. Drops it if the partition does not store messages
    /// from its subject at the moment. `reply` makes the answer to the publisher.
    #[inline]
    pub(crate) fn add(
        &mut self,
        owner: Option<&Owner>,
        partition: &Arc<LocalPartition>,
        on: &Subject,
        origin: Origin,
        message: SubjectMessage<'_>,
        reply: impl FnOnce() -> PublishReply,
    ) {
        let position =
            self.bursts.iter().position(|burst| Arc::ptr_eq(&burst.partition, partition) && burst.origin == origin);
        let position = position.unwrap_or_else(|| {
            let (partition, stream) = (Arc::clone(partition), Arc::from(partition.route().stream.as_str()));
            self.bursts.push(PartitionBurst { partition, stream, origin, messages: Burst::default(), checker: None });
            self.bursts.len() - 1
        });
        let Some(burst) = self.bursts.get_mut(position) else { return };
        // Checked once a burst. A partition that is paused after this check is resumed for the messages on their
        // way to it.
        if burst.messages.is_empty() && !partition.takes_from_subject() {
            return;
        }
        let arrived_on = (partition.subject() != on).then(|| on.clone());
        let publish = message.into_publish(Arc::clone(&burst.stream), partition.route().partition, arrived_on);
        self.message_count += 1;
        let parked = self.parked.iter().rfind(|it| Arc::ptr_eq(&it.partition, partition) && it.origin == origin);
        let unparked = match parked {
            Some(parked) => parked.add(publish, reply()),
            None => Some((publish, reply())),
        };
        let Some((publish, reply)) = unparked else { return };
        let checker = burst.checker.get_or_insert_with(|| self.broker.publishing().checker_of(partition, owner));
        let checked = SchemaChecker::check_now(checker.as_mut(), &publish);
        burst.messages.belongs_to(owner);
        let cost = match checked {
            Ok(passed) => burst.messages.push(passed.for_request(publish), reply),
            Err(NotPassed::Refused(refusal)) => return reply.answer(Err(refusal)),
            Err(NotPassed::MustWait) => {
                let earlier = std::mem::take(&mut burst.messages);
                return self.parked.push(Parking::begin(
                    &self.broker,
                    partition,
                    origin,
                    earlier,
                    owner,
                    (publish, reply),
                ));
            }
        };
        self.cost_bytes = self.cost_bytes.saturating_add(cost);
    }

    /// Whether the bursts have to be handed over now, even if more messages are at hand.
    pub(crate) fn is_full(&self) -> bool {
        self.message_count >= BURST_MESSAGES_MAX
            || self.cost_bytes >= BURST_BYTES_MAX
            || self.bursts.len() >= PARTITIONS_MAX
            || self.parked.iter().any(|parked| parked.is_full())
    }

    /// Hands over all bursts. Returns what the sender has to wait for, if anything.
    pub(crate) fn hand_over(&mut self) -> Option<Waiting> {
        if self.message_count == 0 {
            self.bursts.clear();
            return None;
        }
        (self.message_count, self.cost_bytes) = (0, 0);
        let mut late = Vec::new();
        for PartitionBurst { partition, origin, messages, checker, .. } in &mut self.bursts {
            *checker = None;
            if let Some(messages) = messages.hand_over_now(&self.broker, partition, *origin) {
                late.push((Arc::clone(partition), *origin, messages));
            }
        }
        if self.bursts.len() >= PARTITIONS_MAX {
            self.bursts.clear();
        }
        self.parked.retain(|parked| !parked.is_over());
        let full = Vec::from_iter(self.parked.iter().filter(|parked| parked.is_full()).cloned());
        if late.is_empty() && full.is_empty() {
            return None;
        }
        let broker = self.broker.clone();
        Some(Waiting::on(async move {
            for (partition, origin, messages) in late {
                messages.hand_over(&broker, &partition, origin).await;
            }
            for parked in full {
                parked.room().await;
            }
        }))
    }
}
