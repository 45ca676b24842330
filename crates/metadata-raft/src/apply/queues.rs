//! Creates and changes queues. The server that proposes a change has checked it against the version that it replaces.

use crate::cluster_state::ClusterState;
use crate::log_index::LogIndex;
use crate::rejection::Rejection;
use crate::state::Queue;

impl ClusterState {
    pub(crate) fn put_queue(&mut self, index: LogIndex, mut queue: Queue) -> Result<(), Rejection> {
        let present = self.queues.get(queue.name.as_str());
        if present.map_or(0, |present| present.version) != queue.version {
            return Err(Rejection::Stale);
        }
        // The server that has checked a consumer did not know of a deletion, or of another consumer.
        let lacks_stream = || queue.streams.keys().any(|name| self.streams.get(name.as_str()).is_none());
        if queue.is_jetstream_consumer() && (lacks_stream() || self.shares_jobs(&queue)) {
            return Err(Rejection::Stale);
        }
        let growth = queue.permits().saturating_sub(present.map_or(0, |present| present.permits()));
        if growth > 0 && !self.queues.share(queue.creator.as_ref()).allows(growth) {
            return Err(Rejection::TooManyQueues);
        }
        (queue.id, queue.version) = (present.map_or(index.get(), |present| present.id), index.get());
        for added in queue.streams.values_mut().filter(|stream| stream.generation == 0) {
            added.generation = index.get();
        }
        self.queues.insert(queue);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use liftbridge_auth::Owner;
    use liftbridge_types::{GroupId, StreamId, StreamName};

    use super::*;
    use crate::command::QUEUES_MAX;
    use crate::state::QueuedStream;

    fn queue(name: &str, user: &str) -> Queue {
        Queue::new(GroupId::new(name).unwrap(), Some(Owner::user(user)), false)
    }

    fn with_stream(mut queue: Queue, name: &str) -> Queue {
        let stream = QueuedStream { generation: 0, stream_id: StreamId::new(1), starts: Vec::new() };
        queue.streams.insert(StreamName::new(name).unwrap(), stream);
        queue
    }

    #[test]
    fn a_change_counts_only_on_top_of_the_version_that_was_checked() {
        let mut state = ClusterState::founded("c".to_owned());
        state.put_queue(LogIndex::new(5), with_stream(queue("q", "ada"), "a")).unwrap();
        assert_eq!(state.put_queue(LogIndex::new(6), queue("q", "ada")), Err(Rejection::Stale));

        let changed = with_stream(Queue::clone(state.queues.get("q").unwrap()), "b");
        state.put_queue(LogIndex::new(7), changed.clone()).unwrap();
        assert_eq!(state.put_queue(LogIndex::new(8), changed.clone()), Err(Rejection::Stale));
        let kept = state.queues.with_id(5).unwrap();
        assert_eq!(Vec::from_iter(kept.streams.values().map(|it| it.generation)), [5, 7]);

        state.queues.remove(5);
        assert_eq!(state.put_queue(LogIndex::new(9), changed), Err(Rejection::Stale));
        assert_eq!(state.queues, Default::default());
    }

    #[test]
    fn one_user_gets_half_of_the_queues() {
        let mut state = ClusterState::founded("c".to_owned());
        let mut put = |index: u32, user| state.put_queue(LogIndex::new(index.into()), queue(&index.to_string(), user));
        (1..=QUEUES_MAX / 2).for_each(|index| put(index, "ada").unwrap());
        assert_eq!(put(QUEUES_MAX, "ada"), Err(Rejection::TooManyQueues));
        assert_eq!(put(QUEUES_MAX, "bob"), Ok(()));
    }
}
