//! Publishing without waiting for each ack. A producer has its own window of outstanding messages and shares
//! everything else with the client.

use std::sync::Arc;

use liftbridge_types::{PartitionId, Sequence};
use tonic::Code;

use crate::error::{CallError, PublishError};
use crate::idempotence::{Lost, PartitionProducers};
use crate::publish::publisher::Company;
use crate::publish::window::Window;
use crate::publish::{AckFuture, Outgoing, ProducerWindow, Publisher};
use crate::retry::RetryFor;

/// A publisher that can have many messages outstanding. Cheap to clone; clones share the window.
///
/// Messages for one partition are stored in the order of the calls to [`Producer::publish`], if each call is awaited
/// before the next. A message that fails does not stop the messages behind it. While a partition has no leader, its
/// messages wait, each for at most the client's ack timeout. [`Producer::publish`] waits when the window is full.
/// Only a message under [`AckPolicy::None`](liftbridge_types::AckPolicy::None) may be stored after later ones, if the
/// leader changes meanwhile.
///
/// When a broker stops or its connection breaks, the client sends the messages that the broker certainly did not get
/// to another broker. It does the same with messages that a broker refuses because it is not the leader, but never
/// after a later message of the same partition. If a later message has its answer, or may be stored, the refused one
/// fails with [`PublishError::Internal`]. It was not stored, and you decide whether to publish it after the later one.
///
/// Messages under [`AckPolicy::All`](crate::AckPolicy::All) are idempotent: each has the client's producer id and a
/// sequence, by which the partition recognises it. So the client also sends those again that may be stored, until the
/// ack timeout is over, and leaves a broker that has been silent for two seconds. This needs a cluster that knows
/// producer ids, and a client that was not set up [`without_idempotence`](crate::ClientBuilder::without_idempotence).
/// An idempotent message is not sent again after a later message of its partition under another policy.
///
/// Other messages that the broker may have stored get [`PublishError::OutcomeUnknown`]. With
/// [`Outgoing::at_least_once`] the client sends them again instead, before the messages behind them.
///
/// Messages travel in batches where that gives the same results, unless the client was set up
/// [`without_batches`](crate::ClientBuilder::without_batches). No message waits for a batch to fill.
#[derive(Clone, Debug)]
pub struct Producer {
    publisher: Arc<Publisher>,
    window: Window,
}

impl Producer {
    pub(crate) fn new(publisher: Arc<Publisher>, window: ProducerWindow) -> Self {
        Self { publisher, window: Window::new(window) }
    }

    /// Hands a message over, and waits while the window is full. The returned future resolves to the outcome.
    ///
    /// # Errors
    /// When no broker can be found for the message, or the client is closed.
    pub async fn publish(&self, stream: &str, mut message: Outgoing) -> Result<AckFuture, PublishError> {
        crate::spans::carry_current(&mut message.headers);
        self.publisher.send(stream, message, &self.window, Company::OneOfMany).await
    }

    /// Waits until no message is outstanding. The futures that [`Producer::publish`] returned have the acks.
    pub async fn flush(&self) {
        self.window.drained().await;
    }

    /// The losses that were found since the last call. Producers without a name share them with their client.
    pub fn take_losses(&self) -> Vec<Lost> {
        self.publisher.identity().losses().take()
    }

    /// The sequence of the last message that a process with this producer's name has stored in a partition. Waits until
    /// that message is committed. `None` if the partition knows none: it forgets a producer that is idle for too long.
    ///
    /// Call this before the first message to the partition, and go on with later [sequences](Outgoing::sequence). If
    /// the former process stores a message in between, that message is not stored again.
    ///
    /// # Errors
    /// When the producer has no name, there is no such partition, or there is no answer within the request timeout.
    pub async fn last_sequence(&self, stream: &str, partition: PartitionId) -> Result<Option<Sequence>, CallError> {
        let (router, identity) = (self.publisher.router(), self.publisher.identity());
        let Some(id) = identity.named_id() else {
            return Err(CallError::unsent(&"any", Code::InvalidArgument, "the producer has no name".to_owned()));
        };
        let mut tries = router.limits().tries(RetryFor::Full);
        let last = loop {
            match PartitionProducers::fetch(router, (stream, partition), Some(id)).await?.producers.pop() {
                None => return Ok(None),
                Some(producer) if producer.committed => break producer.last_sequence,
                Some(_) if tries.go_on() => tries.pause().await,
                Some(_) => return Err(CallError::timed_out("any", "the last message was not committed in time")),
            }
        };
        if let Some(sequencer) = identity.sequencer(stream, partition).await? {
            sequencer.continue_after(last);
        }
        Ok(Some(last))
    }
}
