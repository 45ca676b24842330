//! The port to the links. They run above the broker, because they are clients of other clusters.

use std::collections::BTreeSet;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use liftbridge_types::LinkedStream;

/// The links on this server.
pub trait LinkService: Send + Sync {
    /// Answers the links on another server of this cluster.
    fn answer(&self, question: Bytes) -> BoxFuture<'_, Bytes>;

    /// The part of the status that this server knows.
    fn local_status(&self) -> Vec<LinkedStream>;

    /// The status of the whole cluster.
    fn status(&self) -> BoxFuture<'_, Vec<LinkedStream>>;

    /// The streams with a fault that is more than what one user can do to its own stream. The empty name is a link.
    fn faulty_streams(&self) -> BTreeSet<String>;

    /// Whether the registry was taken over, and has not yet skipped the ids that its former source may have given out.
    fn has_to_skip_schema_ids(&self) -> bool;
}
