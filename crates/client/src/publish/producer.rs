//! Publishing without waiting for each ack. A producer has its own window of outstanding messages and shares
//! everything else with the client.

use std::sync::Arc;

use crate::error::PublishError;
use crate::publish::publisher::Company;
use crate::publish::window::Window;
use crate::publish::{AckFuture, Outgoing, ProducerWindow, Publisher};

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
/// Messages that the broker may have stored get [`PublishError::OutcomeUnknown`]. With [`Outgoing::at_least_once`]
/// the client sends them again instead, before the messages behind them.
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
    pub async fn publish(&self, stream: &str, message: Outgoing) -> Result<AckFuture, PublishError> {
        self.publisher.send(stream, message, &self.window, Company::OneOfMany).await
    }

    /// Waits until no message is outstanding. The futures that [`Producer::publish`] returned have the acks.
    pub async fn flush(&self) {
        self.window.drained().await;
    }
}
