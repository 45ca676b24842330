//! Chooses the preferred leader when replicas are added or replaced, so that each broker leads its share of a stream.

use liftbridge_types::BrokerId;

use super::stream_counts::StreamCounts;
use crate::state::Stream;

/// The number of partitions of a stream for which each broker is the preferred leader, that is, the first replica.
#[derive(Default)]
pub(crate) struct PreferredLeaders(StreamCounts);

impl PreferredLeaders {
    /// Adds `id` to the replicas. It becomes the preferred leader if it then leads no more partitions than the
    /// present one. Example: one server has created a stream and two more join. In the end each is the preferred
    /// leader of a third.
    pub(crate) fn with_another(&mut self, stream: &Stream, replicas: &[BrokerId], id: BrokerId) -> Vec<BrokerId> {
        let leads = replicas.first().is_some_and(|first| self.relieve(stream, first, &id));
        let mut replicas = replicas.to_vec();
        replicas.insert(if leads { 0 } else { replicas.len() }, id);
        replicas
    }

    /// Replaces `from` by `to`.
    pub(crate) fn with_instead(
        &mut self,
        stream: &Stream,
        replicas: &[BrokerId],
        from: &BrokerId,
        to: BrokerId,
    ) -> Vec<BrokerId> {
        self.turn_to(stream);
        if replicas.first() == Some(from) {
            self.0.transfer(from, &to);
            return replicas.iter().map(|id| if id == from { &to } else { id }).cloned().collect();
        }
        let others: Vec<BrokerId> = replicas.iter().filter(|id| *id != from).cloned().collect();
        self.with_another(stream, &others, to)
    }

    fn relieve(&mut self, stream: &Stream, first: &BrokerId, id: &BrokerId) -> bool {
        self.turn_to(stream);
        let leads = self.0.of(first) > self.0.of(id) + 1;
        if leads {
            self.0.transfer(first, id);
        }
        leads
    }

    fn turn_to(&mut self, stream: &Stream) {
        self.0.turn_to(stream, |partition| partition.replicas.first());
    }
}
