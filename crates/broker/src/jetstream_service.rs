//! The port to JetStream's API. It runs above the broker, on every server.

use bytes::Bytes;
use futures_util::future::BoxFuture;
use liftbridge_metadata_raft::Queue;
use liftbridge_queues::Exhausted;

/// JetStream's API on this server.
pub trait JetStreamService: Send + Sync {
    /// Answers the API on another server of this cluster.
    fn answer(&self, question: Bytes) -> BoxFuture<'_, Bytes>;

    /// Publishes the advisories for messages of a consumer that have run out of attempts.
    fn advise<'a>(&'a self, consumer: &'a Queue, exhausted: Vec<Exhausted>) -> BoxFuture<'a, ()>;
}
