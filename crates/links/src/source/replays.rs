//! Tells a mirror which dead letters were replayed or discarded.

use std::collections::{BTreeMap, BTreeSet};

use liftbridge_auth::Action;
use liftbridge_broker::{LinkError, QueueReplays};
use liftbridge_gate::{Caller, Need};
use liftbridge_proto::v1::{CopiedReplays, CopiedStreamEnds};

use super::positions::states_to_wire;
use crate::Links;
use crate::controller::SyncMode;

impl Links {
    /// Those of the queues in these streams whose letters the caller may read.
    pub(super) async fn visible_replays(
        &self,
        caller: &Caller,
        streams: &BTreeSet<String>,
    ) -> Result<Vec<QueueReplays>, LinkError> {
        let mut queues = self.local().copied_queues(streams);
        queues.retain(|queue| {
            let settings = queue.settings();
            !settings.reports
                && caller.may(Need::on(Action::DescribeConsumerGroups, queue.name.as_str()))
                && settings.dead_letter.as_ref().is_some_and(|it| caller.may(Need::on(Action::Subscribe, it.as_str())))
        });
        self.local().queue_replays(queues).await
    }

    /// Adds what a mirror needs to tell whether it has the same letters, and the replayed messages.
    pub(super) async fn replays_to_wire(
        &self,
        all: Vec<QueueReplays>,
        streams: &BTreeSet<String>,
    ) -> Vec<CopiedReplays> {
        let mut queued = BTreeSet::new();
        let mut letter_streams = BTreeMap::new();
        for QueueReplays { queue, letters, .. } in &all {
            queued.extend(queue.streams.keys().map(ToString::to_string).filter(|name| streams.contains(name)));
            letter_streams.extend(self.stream(letters.name.as_str()).map(|stream| (stream.agreed.id, stream)));
        }
        // The ends are read after the replays, so they include each message that those have published.
        let ends = self.message_ends(&queued).await;
        let mirrors = Vec::from_iter(letter_streams.values().filter(|stream| stream.stored.mirrored.is_some()));
        let in_step = self.in_sync_partitions(mirrors, SyncMode::Periodic).await;

        let mut copies = Vec::new();
        for QueueReplays { queue, letters, states } in all {
            let Some(stream) = letter_streams.get(&letters.id) else { continue };
            let source = stream.stored.mirrored.clone().unwrap_or_default();
            let own_ends = queue.streams.keys().filter_map(|name| ends.get_key_value(name.as_str()));
            copies.push(CopiedReplays {
                queue: queue.name.to_string(),
                stream: stream.name().to_owned(),
                identity: stream.stored.identity,
                states: states_to_wire(states),
                source_cluster: source.cluster_id,
                source_stream: source.stream,
                in_step: in_step.iter().filter(|(id, _)| *id == letters.id).map(|(_, it)| it.get()).collect(),
                ends: own_ends.map(|(name, ends)| (name.clone(), ends.clone())).collect(),
            });
        }
        copies
    }

    /// A stream is left out if one of its leaders does not answer.
    pub(crate) async fn message_ends(&self, names: &BTreeSet<String>) -> BTreeMap<String, CopiedStreamEnds> {
        let streams = Vec::from_iter(names.iter().filter_map(|name| Some(self.stream(name)?.agreed)));
        let mut partitions = BTreeSet::new();
        for stream in &streams {
            partitions.extend(stream.numbered_partitions().map(|(id, _)| (stream.id, id)));
        }
        let logs = self.local().committed(partitions).await;
        let mut all = BTreeMap::new();
        for stream in &streams {
            let ends = stream.numbered_partitions().map(|(id, _)| Some(logs.get(&(stream.id, id))?.message_end.get()));
            if let Some(offsets) = ends.collect::<Option<Vec<_>>>() {
                all.insert(stream.name.to_string(), CopiedStreamEnds { offsets });
            }
        }
        all
    }
}
