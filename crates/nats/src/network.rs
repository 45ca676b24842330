//! The interface to a NATS network, as streams use it. The network is either the embedded endpoint or a set of
//! existing NATS servers.

use std::fmt;
use std::pin::Pin;

use bytes::Bytes;
use liftbridge_types::{BrokerId, StreamName};

/// A network with NATS subscribers.
pub trait Network: fmt::Debug + Send + Sync + 'static {
    /// Whether `subject`, which has no wildcards, may have a subscriber. Fast. Returns `true` if this cannot be
    /// known.
    fn has_interest(&self, subject: &str) -> bool;

    /// Publishes a message to NATS subscribers only. It is not stored again, because streams already have it.
    ///
    /// Never waits. NATS delivers at most once, so a message is dropped and counted if there is no room for it.
    /// Nothing is published if `subject` is not a legal subject: it may come from any client.
    fn publish(&self, subject: &str, payload: Bytes);

    /// Tells a requester that its request has no responder. Only the built-in endpoint can do that.
    fn tell_no_responders(&self, _inbox: &str) {}

    /// Why no subscriber can be reached; `None` = subscribers can be reached.
    fn trouble(&self) -> Option<String> {
        None
    }

    /// Waits, for a short time at most, until messages published on this network reach the partitions of a new
    /// stream. These brokers lead the partitions. The default returns at once. It is for a network that consists of
    /// the cluster's own servers, which store messages as soon as they know the stream.
    fn reaches<'a>(
        &'a self,
        _stream: &'a StreamName,
        _leaders: Vec<BrokerId>,
    ) -> Pin<Box<dyn Future<Output = ()> + Send + 'a>> {
        Box::pin(std::future::ready(()))
    }
}
