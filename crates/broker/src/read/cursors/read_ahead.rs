//! Reads the cursors of a partition before a client asks for one.

use std::sync::Arc;

use crate::node::Node;
use crate::streams::{CURSORS, LocalPartition, LocalStream};

/// Takes in the records of a partition of `__cursors` that this broker leads or is about to lead. Then the first
/// request for a cursor does not have to wait for that.
pub(crate) fn read_ahead(node: &Arc<Node>, stream: &LocalStream, partition: &LocalPartition) {
    let replica = partition.leading_replica().filter(|replica| !replica.is_paused());
    let Some(replica) = replica.filter(|_| stream.name.as_str() == CURSORS.name).cloned() else { return };
    let cursors = node.cursors.partition((stream.id, partition.route().partition));
    tokio::spawn(async move {
        if let Err(error) = cursors.catch_up(&replica).await {
            tracing::debug!(%error, "cursors are read when a client asks for one");
        }
    });
}
