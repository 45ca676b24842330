//! Counts dropped messages between NATS and streams, for the embedded endpoint and for existing NATS servers.

use metrics::{Counter, counter, describe_counter};

const DROPPED: &str = "liftbridge_nats_messages_dropped_total";

/// Why a message between NATS and streams was dropped. These are the values of the label `reason`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Dropped {
    /// There is no connection to send it over.
    Disconnected,
    /// The NATS servers take messages more slowly than this server has to send them.
    Full,
    /// The message is larger than the NATS servers or the streams accept.
    TooLarge,
    /// The subject is illegal for NATS servers, or too long. Such subjects come from clients that ask for an
    /// acknowledgement.
    NoSubject,
    /// The messages come faster than streams store them.
    Overloaded,
    /// A partition did not store it, for example because its disk is full.
    Refused,
    /// The message came to a server that no longer leads the partition. The new leader may have got it.
    LeaderMoved,
    /// Its atomic batch had a gap, broke a limit, or was never committed.
    BrokenBatch,
}

/// Registers the description of the counter.
pub(crate) fn describe_dropped() {
    describe_counter!(DROPPED, "Messages between NATS and streams that were dropped, by reason.");
}

/// The counter of one reason.
pub(crate) fn dropped(reason: Dropped) -> Counter {
    let reason = match reason {
        Dropped::Disconnected => "disconnected",
        Dropped::Full => "full",
        Dropped::TooLarge => "too_large",
        Dropped::NoSubject => "no_subject",
        Dropped::Overloaded => "overloaded",
        Dropped::Refused => "refused",
        Dropped::LeaderMoved => "leader_moved",
        Dropped::BrokenBatch => "broken_batch",
    };
    counter!(DROPPED, "reason" => reason)
}
