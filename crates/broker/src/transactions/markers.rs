//! The second phase: a coordinator sends each decision to the leaders, until all of them have committed its marker.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::join_all;
use liftbridge_coordinator::Shard;
use liftbridge_transactions::{Coordinator, Ending, Marker, Participant, Woken};
use liftbridge_types::{BrokerId, PartitionId, StreamId};
use tokio::task::JoinSet;

use crate::broker::TransactionCalls;
use crate::node::Node;
use crate::peers::calls::WriteMarkers;

/// The first and the longest pause before the missing markers are sent again.
const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_millis(500);

impl TransactionCalls<'_> {
    /// Starts the task for the markers of a coordinator, unless it runs.
    pub(super) fn keep_sending_markers(self, partition: PartitionId, shard: &Arc<Shard<Coordinator>>) {
        let task = || send_markers(Arc::downgrade(self.node), Arc::clone(shard));
        self.node.coordinators.transactions.run_beside(partition, shard, task);
    }
}

/// Ends at the first failure of the coordinator. The next task begins with all its decisions again.
async fn send_markers(node: Weak<Node>, shard: Arc<Shard<Coordinator>>) {
    if shard.apply(Coordinator::repeat_endings).await.is_err() {
        return;
    }
    let mut sending = JoinSet::new();
    while let Ok(Woken::Endings(endings)) = shard.deferred(Coordinator::next_endings).await {
        while sending.try_join_next().is_some() {}
        for ending in endings {
            sending.spawn(complete(Weak::clone(&node), Arc::clone(&shard), ending));
        }
    }
}

async fn complete(node: Weak<Node>, shard: Arc<Shard<Coordinator>>, Ending { marker, mut participants }: Ending) {
    let streams = participants.iter().map(|participant| participant.stream).collect();
    let mut pause = PAUSE_MIN;
    while let Some(node) = node.upgrade() {
        participants = node.send_marker(marker, participants, &streams).await;
        drop(node);
        if participants.is_empty()
            && let Ok((is_news, _)) = shard.apply(|it| it.complete(&marker)).await
        {
            return super::metrics::ended(marker.outcome).increment(is_news.into());
        }
        tokio::time::sleep(pause).await;
        pause = PAUSE_MAX.min(2 * pause);
    }
}

impl Node {
    /// Returns the participants that may still lack the marker.
    async fn send_marker(
        &self,
        marker: Marker,
        participants: Vec<Participant>,
        streams: &BTreeSet<StreamId>,
    ) -> Vec<Participant> {
        let (mut by_leader, mut missing) = (BTreeMap::<BrokerId, Vec<_>>::new(), Vec::new());
        for participant in participants {
            let stream = self.replicas.streams.get_by_id(participant.stream);
            match stream.and_then(|stream| stream.partition(participant.partition)?.leader()) {
                Some(leader) => by_leader.entry(leader).or_default().push(participant),
                None if self.is_stream_deleted(participant.stream) => {}
                None => missing.push(participant),
            }
        }
        let calls = by_leader.into_iter().map(|(leader, participants)| async move {
            let call = WriteMarkers { marker, participants: participants.clone(), streams: streams.clone() };
            self.member.ask(&leader, call).await.unwrap_or(participants)
        });
        missing.extend(join_all(calls).await.into_iter().flatten());
        missing
    }

    /// The id of a stream is the index of its creation, so a stream that is merely new here does not count.
    pub(crate) fn is_stream_deleted(&self, stream: StreamId) -> bool {
        self.member.agreement.carried_out().get() >= stream.get()
            && !self.member.metadata.state().streams().iter().any(|agreed| agreed.id == stream)
    }
}
