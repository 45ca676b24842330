//! Sends the messages of consumers to the clients on this server, and takes their acks.
//!
//! One task serves the pulls of one connection for one consumer, and one task serves a push consumer's subscribers on
//! this server. So a client that reads nothing delays no other consumer. A task takes messages only when its client can
//! take them, because their `ack_wait` begins then.

mod acking;
mod courier;
mod feed;
mod pulling;
mod pushing;

use liftbridge_broker::{Fetch, FetchGoal, Isolation, Record, StartPosition};
use liftbridge_types::{Offset, PartitionId, StreamId, StreamName, Subject};

pub(crate) use acking::Acks;
pub(crate) use pulling::Pulls;
pub(crate) use pushing::push;

/// A read of a stream from an offset on.
pub(crate) fn fetch_of(stream: &StreamName, stream_id: StreamId, offset: Offset, goal: FetchGoal) -> Fetch {
    Fetch {
        stream: stream.clone(),
        stream_id,
        partition: PartitionId::default(),
        start: StartPosition::Offset(i64::try_from(offset.get()).unwrap_or(i64::MAX)),
        isolation: Isolation::ReadCommitted,
        goal,
    }
}

/// The subject of a message. The leader stores only keys that are subjects, but an import may have brought others.
/// Those must not be written into a line of the protocol.
pub(crate) fn subject_of<'a>(record: &'a Record, stream: &'a StreamName) -> &'a str {
    let key = record.key.as_deref().and_then(|key| str::from_utf8(key).ok());
    key.filter(|key| Subject::is_literal(key)).unwrap_or(stream.as_str())
}
