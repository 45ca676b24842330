//! JetStream's clients, their connections, and the faults that can be planted to test the rules about them.

mod caller;
mod fault;
mod program;
mod request;
mod wire;

pub(super) use caller::Caller;
pub use caller::RemovalFault;
pub use fault::JetStreamFault;
pub(super) use program::{Program, Role, Turn};
pub(super) use request::Request;
pub(super) use wire::Wire;

/// The only stream of the world `jetstream`. Its subjects are like `orders.eu.2`.
pub(super) const STREAM: &str = "ORDERS";

/// Whether JetStream's API creates this stream, in any world.
pub(super) fn is_jetstream_stream(name: &str) -> bool {
    name == STREAM || super::checkers::removals::Stream::named(name).is_some()
}

/// A durable consumer with explicit acks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Durable {
    Pull,
    Push,
}

impl Durable {
    pub(super) const ALL: [Self; 2] = [Self::Pull, Self::Push];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Pull => "billing",
            Self::Push => "shipping",
        }
    }

    pub(super) fn filter(self) -> &'static str {
        match self {
            Self::Pull => "orders.eu.*",
            Self::Push => "orders.*.*",
        }
    }
}

/// Whether a subject matches a filter whose only wildcard is `*`.
pub(super) fn matches(filter: &str, subject: &str) -> bool {
    filter.split('.').zip(subject.split('.')).all(|(wanted, token)| wanted == "*" || wanted == token)
}
