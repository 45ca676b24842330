//! The metrics of the endpoint: names, descriptions and labels.

use metrics::{Counter, Gauge, Unit, counter, describe_counter, describe_gauge, gauge};

use crate::dropped::describe_dropped;

/// Connected clients.
const CONNECTIONS: &str = "liftbridge_nats_endpoint_connections";
/// Subscriptions of clients.
const SUBSCRIPTIONS: &str = "liftbridge_nats_endpoint_subscriptions";
/// Messages that clients published.
const MESSAGES_IN: &str = "liftbridge_nats_endpoint_messages_in_total";
/// Bytes of headers and payloads in these messages.
const BYTES_IN: &str = "liftbridge_nats_endpoint_bytes_in_total";
/// Messages handed to subscribers, counted once for each subscriber.
const MESSAGES_OUT: &str = "liftbridge_nats_endpoint_messages_out_total";
/// Bytes of headers and payloads in these messages.
const BYTES_OUT: &str = "liftbridge_nats_endpoint_bytes_out_total";
/// Messages that did not reach another server's subscribers, because there was no link or no room.
const DROPPED: &str = "liftbridge_nats_endpoint_messages_dropped_total";
/// Clients that were disconnected because they did not read fast enough.
const SLOW_CONSUMERS: &str = "liftbridge_nats_endpoint_slow_consumers_total";
/// Clients that were refused. The label `reason` is `limit`, `tls` or `authorization`.
const REFUSED: &str = "liftbridge_nats_endpoint_connections_refused_total";

/// The metrics of all clients of an endpoint. The handles are made once, so that no message needs a lookup.
#[derive(Clone, Debug)]
pub(crate) struct Traffic {
    pub(crate) connections: Gauge,
    pub(crate) subscriptions: Gauge,
    pub(crate) dropped: Counter,
    pub(crate) slow_consumers: Counter,
    messages_in: Counter,
    bytes_in: Counter,
    messages_out: Counter,
    bytes_out: Counter,
}

/// Why a client was refused.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Refused {
    Limit,
    Tls,
    Authorization,
}

impl Traffic {
    /// Registers the descriptions of the metrics and creates the handles.
    pub(crate) fn new() -> Self {
        describe_gauge!(CONNECTIONS, "Clients connected to the NATS endpoint.");
        describe_gauge!(SUBSCRIPTIONS, "Subscriptions of clients of the NATS endpoint.");
        describe_counter!(MESSAGES_IN, "Messages that NATS clients published.");
        describe_counter!(BYTES_IN, Unit::Bytes, "Headers and payloads of messages that NATS clients published.");
        describe_counter!(MESSAGES_OUT, "Messages handed to NATS subscribers, once for each.");
        describe_counter!(BYTES_OUT, Unit::Bytes, "Headers and payloads of messages handed to NATS subscribers.");
        describe_counter!(DROPPED, "Messages that did not get to another server's NATS subscribers.");
        describe_counter!(SLOW_CONSUMERS, "NATS clients cut off because they did not read fast enough.");
        describe_dropped();
        describe_counter!(REFUSED, "NATS clients turned away, by reason.");
        Self {
            connections: gauge!(CONNECTIONS),
            subscriptions: gauge!(SUBSCRIPTIONS),
            dropped: counter!(DROPPED),
            slow_consumers: counter!(SLOW_CONSUMERS),
            messages_in: counter!(MESSAGES_IN),
            bytes_in: counter!(BYTES_IN),
            messages_out: counter!(MESSAGES_OUT),
            bytes_out: counter!(BYTES_OUT),
        }
    }

    /// Counts messages that clients published.
    pub(crate) fn came_in(&self, messages: u64, bytes: u64) {
        if messages > 0 {
            self.messages_in.increment(messages);
            self.bytes_in.increment(bytes);
        }
    }

    /// Counts messages that were handed to subscribers.
    pub(crate) fn went_out(&self, messages: u64, bytes: u64) {
        if messages > 0 {
            self.messages_out.increment(messages);
            self.bytes_out.increment(bytes);
        }
    }

    /// Counts a client that was refused.
    pub(crate) fn refused(&self, reason: Refused) {
        let reason = match reason {
            Refused::Limit => "limit",
            Refused::Tls => "tls",
            Refused::Authorization => "authorization",
        };
        counter!(REFUSED, "reason" => reason).increment(1);
    }
}
