//! Messages for one partition that are admitted and handed over together. Each message that a client publishes through
//! this broker goes this way, alone or with others.

use std::sync::Arc;

use liftbridge_auth::Owner;
use liftbridge_partition::{AdmissionPermit, Handover, Publish, PublishError, PublishReply, cost_bytes};

use crate::broker::Broker;
use crate::schemas::Checked;
use crate::streams::forwarding_queue::Origin;
use crate::streams::{LocalPartition, Purpose};

/// The number of messages after which a burst is handed over, even if more are at hand.
pub(crate) const BURST_MESSAGES_MAX: usize = 256;
/// The same limit in bytes of cost. This is how much a client may have waiting outside the node's admission bound.
pub(crate) const BURST_BYTES_MAX: usize = 128 * 1024;

/// Messages on their way to one partition.
///
/// Their [`Origin`] may bind them to a leadership of this broker. If that leadership is over, they are refused with
/// [`PublishError::NotLeader`]. Otherwise they go to the broker that leads the partition when they are handed over.
#[derive(Debug, Default)]
pub(crate) struct Burst {
    messages: Vec<(Publish, PublishReply)>,
    cost_bytes: usize,
    /// Whose part of the admission they use. `None` = the server's.
    owner: Option<Owner>,
    /// Whether the partition is paused and holds some of the messages. Then the broker has to resume it.
    is_held: bool,
    /// Whether one of the messages has a delay, which is not checked yet.
    has_delays: bool,
}

impl Burst {
    /// A burst of one message.
    pub(crate) fn of(owner: Option<&Owner>, request: Checked<Publish>, reply: PublishReply) -> Self {
        let mut burst = Self::default();
        burst.belongs_to(owner);
        burst.push(request, reply);
        burst
    }

    /// Names the owner before a message is added. All messages of a burst are from one client.
    pub(crate) fn belongs_to(&mut self, owner: Option<&Owner>) {
        if self.messages.is_empty() {
            self.owner = owner.cloned();
        }
    }

    /// Adds a message behind the others. Returns its cost in bytes.
    pub(crate) fn push(&mut self, request: Checked<Publish>, reply: PublishReply) -> usize {
        let request = request.into_inner();
        let cost = cost_bytes(request.payload_bytes());
        self.cost_bytes = self.cost_bytes.saturating_add(cost);
        self.has_delays |= request.asks_for_delay();
        self.messages.push((request, reply));
        cost
    }

    /// The number of messages.
    pub(crate) fn len(&self) -> usize {
        self.messages.len()
    }

    /// Whether there are no messages.
    pub(crate) fn is_empty(&self) -> bool {
        self.messages.is_empty()
    }

    /// Whether the messages have to be handed over now, even if more are at hand.
    pub(crate) fn is_full(&self) -> bool {
        self.messages.len() >= BURST_MESSAGES_MAX || self.cost_bytes >= BURST_BYTES_MAX
    }

    /// Whether the partition is paused and holds some of the messages.
    pub(crate) fn is_held(&self) -> bool {
        self.is_held
    }

    /// Frees the memory that earlier messages needed.
    pub(crate) fn shrink(&mut self) {
        self.messages.shrink_to_fit();
    }

    /// Hands the messages over if admission has room for them now. Returns what is left to do with
    /// [`Self::hand_over`], if anything.
    pub(crate) fn hand_over_now(
        &mut self,
        broker: &Broker,
        partition: &Arc<LocalPartition>,
        origin: Origin,
    ) -> Option<Self> {
        if self.messages.is_empty() {
            return None;
        }
        if let Some(permit) =
            broker.node.replicas.host.admission().try_acquire_cost(self.owner.as_ref(), self.cost_bytes)
        {
            self.pass_on(broker, partition, origin, &permit);
        }
        (!self.messages.is_empty() || self.is_held).then(|| std::mem::take(self))
    }

    /// Hands the messages over. Waits for admission first, and then for the partition to be resumed if it is paused.
    pub(crate) async fn hand_over(mut self, broker: &Broker, partition: &Arc<LocalPartition>, origin: Origin) {
        self.admit(broker, partition, origin).await;
        if self.is_held {
            broker.publishing().resume_for_held(Arc::clone(partition)).await;
        }
    }

    /// Waits for admission and hands the messages over. If the partition [holds](Self::is_held) some of them, the
    /// caller has to resume it.
    pub(crate) async fn admit(&mut self, broker: &Broker, partition: &Arc<LocalPartition>, origin: Origin) {
        if !self.messages.is_empty() {
            // A publisher that gives up while it waits here has handed nothing over. Its reply says `Closed`.
            let permit = broker.node.replicas.host.admission().acquire_cost(self.owner.as_ref(), self.cost_bytes).await;
            self.pass_on(broker, partition, origin, &permit);
        }
    }

    fn pass_on(&mut self, broker: &Broker, partition: &Arc<LocalPartition>, origin: Origin, permit: &AdmissionPermit) {
        self.cost_bytes = 0;
        if self.has_delays {
            self.check_delays(broker);
        }
        let entering = partition.enter();
        if origin.leadership().is_some_and(|epoch| !partition.is_led_here_under(epoch)) {
            return self.refuse(&PublishError::NotLeader);
        }
        match entering.replica(Purpose::Publish, &broker.node.member) {
            Ok(replica) => {
                self.is_held = replica.publish(&mut self.messages, permit) == Handover::Held;
                self.messages.clear();
            }
            Err(PublishError::NotLeader) => {
                for (request, reply) in self.messages.drain(..) {
                    broker.publishing().forward_admitted(partition, request, reply, permit.clone(), origin);
                }
            }
            Err(refusal) => self.refuse(&refusal),
        }
    }

    fn check_delays(&mut self, broker: &Broker) {
        self.has_delays = false;
        for (mut request, reply) in std::mem::take(&mut self.messages) {
            match broker.publishing().check_delays(&mut request, &reply) {
                Ok(()) => self.messages.push((request, reply)),
                Err(refusal) => reply.answer(Err(refusal)),
            }
        }
    }

    fn refuse(&mut self, refusal: &PublishError) {
        self.messages.drain(..).for_each(|(_, reply)| reply.answer(Err(refusal.clone())));
    }
}
