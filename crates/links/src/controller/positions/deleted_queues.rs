//! Follows the source when it deletes a queue, or takes a stream out of one. Either would return with a failover.
//!
//! The copy of a deleted queue stays until a switch. It is what remains of a queue that was deleted by mistake.

use std::collections::BTreeSet;

use liftbridge_broker::{LinkError, PositionKind, Positions};
use liftbridge_metadata_raft::{Command, Queue, QueueOwner};

use crate::Links;
use crate::controller::LinkController;
use crate::stored::Stream;

/// The positions of both clusters in some mirrors. `theirs` must be complete.
pub(crate) struct QueueComparison<'a> {
    pub(crate) link: &'a str,
    pub(crate) mirrors: &'a [&'a Stream],
    pub(crate) own: &'a [Positions],
    pub(crate) theirs: &'a [Positions],
}

impl QueueComparison<'_> {
    /// The queues here that only copy a queue which the source no longer has.
    pub(crate) fn deleted_queues(&self, links: &Links) -> Vec<Queue> {
        let names = BTreeSet::from_iter(self.mirrors.iter().map(|mirror| mirror.name().to_owned()));
        let mut deleted = Vec::new();
        for queue in links.local().copied_queues(&names) {
            let reads_others =
                queue.streams.keys().any(|it| !names.contains(it.as_str()) && links.stream(it.as_str()).is_some());
            if !reads_others && self.is_idle_copy(&queue) && !self.theirs.iter().any(|it| is_of(&queue, it)) {
                deleted.push(Queue::clone(&queue));
            }
        }
        deleted
    }

    /// The copies that read a stream which their original no longer reads, each without those streams.
    fn shrunk_queues(&self, links: &Links) -> Vec<Queue> {
        let names = BTreeSet::from_iter(self.mirrors.iter().map(|mirror| mirror.name().to_owned()));
        let mut shrunk = Vec::new();
        for queue in links.local().copied_queues(&names) {
            let read_there =
                BTreeSet::from_iter(self.theirs.iter().filter(|it| is_of(&queue, it)).map(|it| &it.stream));
            let mut rest = Queue::clone(&queue);
            for mirror in self.mirrors {
                if mirror.counterpart().is_some_and(|source| !read_there.contains(&source.stream)) {
                    rest.streams.remove(&mirror.agreed.name);
                }
            }
            // While none of its streams is left, it waits for the new ones, or counts as deleted.
            if (1..queue.streams.len()).contains(&rest.streams.len())
                && !read_there.is_empty()
                && self.is_idle_copy(&queue)
            {
                shrunk.push(rest);
            }
        }
        shrunk
    }

    /// A queue that has worked here, or that an operator has taken over, belongs to this cluster.
    fn is_idle_copy(&self, queue: &Queue) -> bool {
        let name = queue.name.as_str();
        let own = Vec::from_iter(self.own.iter().filter(|it| is_of(queue, it)));
        let mut read = self.mirrors.iter().filter(|mirror| queue.streams.contains_key(&mirror.agreed.name));
        let is_copy = |mirror: &&Stream| {
            let has_moved = mirror.stored.stopped_queues.iter().any(|stopped| stopped == name);
            let is_unused = queue.owner() == Some(QueueOwner::of_link(self.link)) && !own.iter().any(|it| it.is_own);
            mirror.copies_group(name) && (has_moved || is_unused)
        };
        !own.is_empty() && !own.iter().any(|it| it.has_members) && read.all(is_copy)
    }
}

fn is_of(queue: &Queue, positions: &Positions) -> bool {
    positions.kind == PositionKind::Queue && positions.name == queue.name.as_str()
}

impl LinkController {
    /// Call it with the last positions of a switch.
    pub(in crate::controller) async fn remove_deleted_queues(&self, streams: &[&Stream]) -> Result<(), LinkError> {
        let mirrors = self.compared_among(streams.iter().copied());
        for queue in self.comparison(&mirrors).deleted_queues(&self.links) {
            self.links.local().commit(Command::RemoveQueue(queue.id)).await?;
        }
        Ok(())
    }

    pub(super) async fn follow_removed_streams(&self) -> Result<(), LinkError> {
        let mirrors = self.compared_among(self.positions.targets.values());
        for queue in self.comparison(&mirrors).shrunk_queues(&self.links) {
            self.links.local().put_queue(queue).await?;
        }
        Ok(())
    }

    /// The mirrors of whose queues both clusters have told. The source leaves out a queue that it cannot read now, or
    /// that the link may not see.
    fn compared_among<'a>(&self, streams: impl Iterator<Item = &'a Stream>) -> Vec<&'a Stream> {
        let copied = &self.positions;
        if copied.failure().is_some() || copied.theirs.has_hidden_groups {
            return Vec::new();
        }
        let asked = BTreeSet::from_iter(copied.targets.values().map(Stream::name));
        streams.filter(|stream| stream.stored.mirrored.is_some() && asked.contains(stream.name())).collect()
    }

    fn comparison<'a>(&'a self, mirrors: &'a [&'a Stream]) -> QueueComparison<'a> {
        let copied = &self.positions;
        QueueComparison { link: &self.link.name, mirrors, own: &copied.own.groups, theirs: &copied.theirs.groups }
    }
}
