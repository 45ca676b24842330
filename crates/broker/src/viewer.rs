//! The port through which the broker asks what a client may see of an answer that is about many things.

use liftbridge_auth::Action;

/// The client of a chart, or of the list of what needs attention. Nothing is recorded for these questions.
pub trait Viewer: Sync {
    /// Whether it has this right on the cluster.
    fn may_on_cluster(&self, action: Action) -> bool;

    /// Whether it may describe the group or the queue with this name.
    fn may_describe(&self, reader: &str) -> bool;

    /// Whether it may learn that a stream exists.
    fn sees_stream(&self, name: &str) -> bool;

    /// Whether it may also learn how much the stream holds.
    fn sees_figures_of(&self, stream: &str) -> bool;

    /// Whether it may read the messages of a stream, and so its tables.
    fn may_read_stream(&self, name: &str) -> bool;
}
