//! Creates the stream `__cursors`, if this server is the controller and the stream does not exist.

use std::sync::Weak;
use std::time::Duration;

use liftbridge_metadata_raft::{CreateStream, Part};
use liftbridge_types::Subject;

use crate::config::CursorsConfig;
use crate::node::Node;
use crate::own_streams::make_own_stream;
use crate::streams::{CURSORS, definition_of};

/// The pause after a failed attempt to create the stream.
const RETRY: Duration = Duration::from_secs(1);

/// Waits until this server is the controller, and then creates the stream, unless it exists.
pub(crate) async fn make_cursors_stream(node: Weak<Node>, config: CursorsConfig, subject: Subject) {
    let mut stream = CURSORS;
    stream.partitions = config.partitions;
    stream.replicas = config.replicas;
    let Some(mut raft_status) = node.upgrade().map(|node| node.member.raft_status.clone()) else { return };
    while raft_status.wait_for(|raft_status| raft_status.part == Part::Controller).await.is_ok() {
        let Some(node) = node.upgrade().filter(|node| node.member.lifecycle.is_running()) else { return };
        let definition = definition_of(stream, node.replicas.clock.now());
        match make_own_stream(&node, CreateStream { subject: subject.clone(), ..definition }).await {
            Ok(()) => return,
            Err(error) => tracing::warn!(%error, "could not create the cursors stream; trying again"),
        }
        drop(node);
        tokio::time::sleep(RETRY).await;
    }
}
