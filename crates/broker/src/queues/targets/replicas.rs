//! A copy should be as safe as its original, so the streams for failed messages need as many replicas as any stream of
//! their queue.

use std::sync::Arc;

use liftbridge_metadata_raft::{Queue, ReplicaCount, Stream};

use super::{own_dead_letter_stream, own_streams_of};
use crate::broker::QueueCalls;
use crate::queues::named_streams;
use crate::{MoveReplicas, ReplicaChange, ReplicationFactor};

impl QueueCalls<'_> {
    /// The replicas of a stream that is made for a queue.
    pub(in crate::queues) fn replication_factor_for(self, queue: &Queue) -> ReplicationFactor {
        let is_everywhere = |stream: &Arc<Stream>| stream.replicas == ReplicaCount::EveryBroker;
        let inputs = self.inputs_of(queue);
        if inputs.is_empty() || inputs.iter().any(is_everywhere) {
            return ReplicationFactor::Max;
        }
        ReplicationFactor::Count(self.replicas_needed(queue))
    }

    /// The changes that give the queue's own streams enough replicas. A dead letter stream of another name may have
    /// other uses, so it is left to the operator.
    pub fn missing_replicas(self, queue: &Queue) -> Vec<MoveReplicas> {
        let count = self.replicas_needed(queue);
        let mut changes = Vec::new();
        for stream in self.with_fewer_replicas(queue, count) {
            let is_for_letters = queue.settings().dead_letter.as_ref() == Some(&stream.name);
            if !is_for_letters || stream.name.as_str() == own_dead_letter_stream(queue) {
                let change = ReplicaChange::OfStream { stream: stream.name.to_string(), count };
                changes.push(MoveReplicas { change, is_dry_run: false });
            }
        }
        changes
    }

    /// Names each stream for failed messages that has too few replicas.
    pub fn replica_troubles(self, queue: &Queue) -> Vec<String> {
        let count = self.replicas_needed(queue);
        let trouble = |stream: Arc<Stream>| {
            let name = &stream.name;
            format!(
                "`{name}` has fewer replicas than a stream of the queue: run `streams alter {name} \
                 --replication-factor {count}`"
            )
        };
        self.with_fewer_replicas(queue, count).into_iter().map(trouble).collect()
    }

    fn inputs_of(self, queue: &Queue) -> Vec<Arc<Stream>> {
        named_streams(queue).filter_map(|name| self.broker.agreed(name)).collect()
    }

    fn replicas_needed(self, queue: &Queue) -> u32 {
        let highest = self.inputs_of(queue).iter().map(|stream| stream.replica_count).max().unwrap_or(1);
        highest.min(self.node.member.metadata.state().brokers().count()).max(1)
    }

    fn with_fewer_replicas(self, queue: &Queue, count: u32) -> Vec<Arc<Stream>> {
        let names = own_streams_of(queue);
        let streams = names.iter().filter_map(|name| self.broker.agreed(name));
        streams.filter(|stream| stream.replica_count < count).collect()
    }
}
