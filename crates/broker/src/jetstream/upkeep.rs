//! Looks after the subject indexes of the replicas on this server. It rebuilds them after a start, hides the messages
//! that expire, and frees the disk space of hidden messages. A server without a JetStream stream has no timer for this.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::FutureExt;
use liftbridge_metadata_raft::LogIndex;
use liftbridge_subject_index::SubjectIndex;
use liftbridge_types::StreamId;
use tokio::time::Instant;

use crate::broker::Broker;
use crate::node::Node;

/// Readers of other protocols see an expired message for this long at most.
const INTERVAL: Duration = Duration::from_millis(200);
/// A stream is trimmed when its limits have hidden so much since the last time. Each trim is an entry of the metadata.
const TRIM_BYTES_MIN: u64 = 16 * 1024 * 1024;
/// How often trims are considered, and the entries of idle indexes are freed.
const TRIM_INTERVAL: Duration = Duration::from_secs(10);
/// In one of this many rounds a stream is trimmed however little it hides. That also makes up for a failed trim.
const ROUNDS_PER_FULL_TRIM: u64 = 30;

/// Runs until the node is gone.
pub(crate) async fn keep_indexes(node: Weak<Node>) {
    let Some(progress) = node.upgrade().map(|node| node.member.agreement.progress().clone()) else { return };
    let mut seen = LogIndex::default();
    // For each stream, the bytes that were hidden at its last trim.
    let mut trimmed_bytes = BTreeMap::<StreamId, u64>::new();
    let mut trimmed_at = Instant::now();
    let mut round = 0;
    loop {
        if trimmed_bytes.is_empty() && progress.beyond(seen).await.is_none() {
            return;
        }
        let Some(broker) = Node::after(&node, INTERVAL).await.map(Broker::of) else { return };
        let index = broker.jetstream().metadata_index();
        if std::mem::replace(&mut seen, index) != index {
            let known = |id| (id, trimmed_bytes.get(&id).copied().unwrap_or(0));
            trimmed_bytes = broker.jetstream().streams().iter().map(|stream| known(stream.id)).collect();
        }
        let is_trim_due = trimmed_at.elapsed() >= TRIM_INTERVAL;
        if is_trim_due {
            trimmed_at = Instant::now();
            round += 1;
        }
        for (id, trimmed) in &mut trimmed_bytes {
            refresh(&broker, *id);
            if is_trim_due {
                // The streams take turns, so that their trims do not reach the metadata together.
                let is_its_turn = round % ROUNDS_PER_FULL_TRIM == id.get() % ROUNDS_PER_FULL_TRIM;
                maybe_trim(&broker, *id, trimmed, if is_its_turn { 0 } else { TRIM_BYTES_MIN });
            }
            tokio::task::consume_budget().await;
        }
    }
}

fn refresh(broker: &Broker, stream: StreamId) {
    let replica = broker.node.replicas.streams.replica(stream, Default::default());
    if let Some(replica) = replica.filter(|replica| replica.is_index_behind()) {
        tokio::spawn(async move {
            if let Err(failure) = replica.refresh_index().await {
                tracing::debug!(stream = %replica.route().stream, %failure, "the index of subjects stays behind");
            }
        });
    }
}

fn maybe_trim(broker: &Broker, stream: StreamId, trimmed_bytes: &mut u64, bytes_min: u64) {
    let Some(replica) = broker.node.replicas.streams.replica(stream, Default::default()) else { return };
    // A long search of one stream must not hold up the others.
    let looking = tokio::task::unconstrained(replica.with_index(SubjectIndex::hidden_bytes));
    let Some(hidden_bytes) = looking.now_or_never().flatten() else { return };
    let tidied = Arc::clone(&replica);
    tokio::spawn(async move { tidied.tidy_index().await });
    // An index that was rebuilt counts from 0 again.
    *trimmed_bytes = hidden_bytes.min(*trimmed_bytes);
    if hidden_bytes - *trimmed_bytes >= bytes_min && replica.has_hidden_messages() && replica.status().leads {
        *trimmed_bytes = hidden_bytes;
        let broker = Broker::of(Arc::clone(&broker.node));
        tokio::spawn(async move {
            if let Err(reason) = broker.jetstream().store_start(stream).await {
                tracing::debug!(stream = %replica.route().stream, %reason, "hidden messages stay on the disk");
            }
        });
    }
}
