//! Rule: a consumer does not get a message again after it has committed it, unless its group is moved.

use std::collections::BTreeMap;

use liftbridge_types::{ConsumerId, Offset};

use super::{GroupPartition, Verdict};

/// The commits that were confirmed to each consumer. Requests are numbered in their order.
#[derive(Debug, Default)]
pub(in crate::cluster) struct OwnCommits {
    committed: BTreeMap<(GroupPartition, ConsumerId), Vec<(u64, Offset)>>,
    count: usize,
}

impl OwnCommits {
    /// Notes a confirmed commit of everything before `next`. There had been `count` requests by then.
    pub(in crate::cluster) fn on_committed(
        &mut self,
        place: &GroupPartition,
        consumer: &ConsumerId,
        count: u64,
        next: Offset,
    ) {
        self.count += 1;
        self.committed.entry((place.clone(), consumer.clone())).or_default().push((count, next));
    }

    /// The number of commits.
    pub(in crate::cluster) fn count(&self) -> usize {
        self.count
    }

    /// Checks the message at `offset`, which a consumer gets. The consumer found out with request `asked` where to
    /// begin.
    pub(in crate::cluster) fn on_given(
        &self,
        place: &GroupPartition,
        consumer: &ConsumerId,
        asked: u64,
        offset: Offset,
    ) -> Verdict {
        let committed = self.committed.get(&(place.clone(), consumer.clone()));
        match committed.into_iter().flatten().find(|(at, next)| *at < asked && offset < *next) {
            None => Ok(()),
            Some((_, next)) => {
                Err(format!("{consumer} is given {offset} of {place} again, and has committed up to {next}"))
            }
        }
    }

    /// Forgets the commits for this partition: the group was moved.
    pub(in crate::cluster) fn on_moved(&mut self, place: &GroupPartition) {
        self.committed.retain(|(of, _), _| of != place);
    }
}
