//! The port to the links. They run above the broker, because they are clients of other clusters.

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

    /// One entry for each row of the local status that needs an operator.
    fn degraded_links(&self) -> Vec<DegradedLink>;

    /// Whether the registry was taken over, and has not yet skipped the ids that its former source may have given out.
    fn has_to_skip_schema_ids(&self) -> bool;
}

/// A link that needs an operator, for itself or for one of its streams.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DegradedLink {
    /// Its name. Empty if a stream has no link to its source.
    pub link: String,
    /// The state of the fault, or else that of the warning.
    pub state: String,
    /// Whether it degrades the cluster. What one user can do to its own stream is only a warning.
    pub is_fault: bool,
}
