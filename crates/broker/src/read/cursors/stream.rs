//! Creates the stream `__cursors`, if this server is the controller and the stream does not exist.

use std::sync::Weak;
use std::time::Duration;

use liftbridge_metadata_raft as metadata;
use liftbridge_metadata_raft::{Part, ReplicaCount};
use liftbridge_types::{StreamName, Subject};

use crate::config::CursorsConfig;
use crate::node::Node;
use crate::streams::{CURSORS, make_own_stream, table_settings};

/// The pause after a failed attempt to create the stream.
const RETRY: Duration = Duration::from_secs(1);

/// Waits until this server is the controller, and then creates the stream, unless it exists.
pub(crate) async fn make_cursors_stream(node: Weak<Node>, config: CursorsConfig, subject: Subject) {
    let Some(mut standing) = node.upgrade().map(|node| node.member.standing.clone()) else { return };
    while standing.wait_for(|standing| standing.part == Part::Controller).await.is_ok() {
        let Some(node) = node.upgrade().filter(|node| node.member.lifecycle.is_running()) else { return };
        match make_own_stream(&node, stream(&node, config, subject.clone())).await {
            Ok(()) => return,
            Err(error) => tracing::warn!(%error, "could not create the cursors stream; trying again"),
        }
        drop(node);
        tokio::time::sleep(RETRY).await;
    }
}

fn stream(node: &Node, config: CursorsConfig, subject: Subject) -> metadata::CreateStream {
    metadata::CreateStream {
        name: StreamName::new(CURSORS).expect("it is a legal name"),
        subject,
        group: None,
        partitions: config.partitions,
        replicas: ReplicaCount::UpTo(config.replicas),
        overrides: table_settings(),
        at: node.replicas.clock.now(),
    }
}
